"""Commands meet a full disk, a closed pipe, a slow terminal and a cut connection. The full tier runs the cases of
`skiff kubectl` with the real kubectl too, unless that exits with 0."""
import contextlib
import os
import pathlib
import re
import shlex
import signal
import socket
import subprocess
import termios
import threading
import time

import pytest

import tools
from common import SKIFF, TIMEOUT, http_get, run
from manifests import busybox_pod, manifest
from pods import start_pods, wait_logged

PIPES = dict(stdout=subprocess.PIPE, stderr=subprocess.PIPE)
IMAGE = "--image=local/busybox:1"
TICKS = "sh -c 'while echo tick; do sleep 0.2; done'"


def both(*lines):
    return [f"kubectl {line}" for line in lines] + [
        pytest.param(f"real {line}", marks=pytest.mark.full) for line in lines
    ]


def command(line):
    words = shlex.split(line.replace("UNIQUE", "u" + os.urandom(4).hex()))
    return [tools.kubectl(), *words[1:]] if words[0] == "real" else [SKIFF, *words]


class Link:
    """Relays TCP to the server until it is cut, or has delivered `budget` bytes."""

    def __init__(self, server, budget=1 << 60):
        self.budget, self.delivered, self.is_cut = budget, 0, False
        self.sockets = [socket.create_server(("127.0.0.1", 0))]
        port = self.sockets[0].getsockname()[1]
        config = re.sub(
            r"https://[\w.]+:6443", f"https://127.0.0.1:{port}", pathlib.Path(server.kubeconfig).read_text()
        )
        self.env = {**os.environ, "KUBECONFIG": str(server.write(f"link-{port}", config))}
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                pair = self.sockets[0].accept()[0], socket.create_connection(("127.0.0.1", 6443))
                self.sockets += pair
                if self.is_cut:  # perhaps before this pair was in the list
                    return self.cut()
                for ends in (*pair, False), (*pair[::-1], True):
                    threading.Thread(target=self.copy, args=ends, daemon=True).start()

    def copy(self, source, target, counted):
        with contextlib.suppress(OSError):
            while data := source.recv(4096):
                self.delivered += len(data) * counted
                if self.delivered > self.budget:
                    return self.cut()
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def cut(self):
        self.is_cut = True
        for one in self.sockets:
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)


@pytest.fixture(scope="module", autouse=True)
def pods(server):
    os.chdir(server.files)
    os.environ["KUBECONFIG"] = str(server.kubeconfig)
    labels = {"labels": {"app": "talk"}}
    script = "httpd -p 8000 -h /www; seq 20000 | tee /tmp/numbers; exec sleep 1000"
    start_pods(server.api, busybox_pod("box", script, None, labels), busybox_pod("clock", TICKS, None, labels))
    server.api.create(manifest("ConfigMap", "big", data={"a": "line\n" * 20000}))
    wait_logged(server.api, "box", "20000\n")


@pytest.mark.parametrize(
    "line",
    both(
        "get pods -o yaml",
        "get pods -w -o json",
        "get --raw /version",
        "logs box",
        "logs -f -l app=talk",
        "config view",
    )
    + [
        "kubectl get pods -w",
        "kubectl events -w",
        "kubectl describe pod box",
        "kubectl exec box -- echo a",
        "kubectl attach clock",
    ]
    + ["kubectl create cm a --dry-run=client -o yaml", "kubectl cluster-info dump", "kubectl get --help"]
    + ["help", "up --help", "version", "completion bash", "history cm/big"],
)
def test_output_to_a_full_disk_fails(line):
    done = run("sh", "-c", 'exec "$@" >/dev/full', "-", *command(line), ok=False, timeout=TIMEOUT)
    assert done.returncode == 1 and "no space left" in done.stderr.lower()


@pytest.mark.parametrize(
    "line",
    both(
        "cp box:/tmp/numbers {}/a", "cluster-info dump --output-directory {}", "config set-cluster a --kubeconfig {}/a"
    )
    + ["snapshot save {}/a", "support -o {}/a"],
)
def test_a_file_on_a_full_disk_fails(line, tmp_path):
    run("mount", "-t", "tmpfs", "-o", "size=4k", "full", tmp_path)
    (tmp_path / "filler").write_text("x")
    done = run(*command(line.format(tmp_path)), ok=False)
    run("umount", tmp_path)
    assert done.returncode == 1 and "no space left" in done.stderr.lower()


@pytest.mark.parametrize("redirection, stream", [(">&-", "output"), ("</", "input")])
def test_an_unusable_standard_stream_fails(redirection, stream):
    line = "kubectl exec -i box -- sh -c 'cat; echo 1234567'"
    done = run("sh", "-c", f'"$@" {redirection}', "-", *command(line), input="", ok=False)
    assert done.returncode == 1 and f"standard {stream}" in done.stderr


@pytest.mark.parametrize("line", both("logs -f clock") + [f"kubectl exec box -- {TICKS}"])
@pytest.mark.parametrize("ignores_sigpipe", [False, True])
def test_a_closed_pipe_ends_a_stream(line, ignores_sigpipe):
    process = subprocess.Popen(command(line), restore_signals=not ignores_sigpipe, **PIPES)
    assert process.stdout.readline() == b"tick\n"
    process.stdout.close()
    assert process.wait(TIMEOUT) != 0


@pytest.mark.parametrize("line", both("exec -it box -- seq 20000", "logs box", "get cm big -o jsonpath={.data.a}"))
def test_a_slow_non_blocking_terminal_gets_everything(line):
    ours, theirs = os.openpty()
    os.set_blocking(theirs, False)
    process = subprocess.Popen(command(line), stdin=theirs, stdout=theirs)
    os.close(theirs)
    lines = 0
    with contextlib.suppress(OSError):
        while data := os.read(ours, 4096):
            lines += data.count(b"\n")
            time.sleep(0.004)
    assert (process.wait(TIMEOUT), lines) == (0, 20000)


@pytest.mark.parametrize("line", both(f"exec -it box -- {TICKS}"))
def test_a_signal_leaves_the_terminal_as_it_was(line):
    ours, theirs = os.openpty()
    before = termios.tcgetattr(theirs)
    process = subprocess.Popen(command(line), stdin=theirs, stdout=theirs)
    assert os.read(ours, 1) == b"t"
    process.terminate()
    assert process.wait(TIMEOUT) != 0
    assert os.get_blocking(theirs) and termios.tcgetattr(theirs) == before


STREAMS = [f"exec box -- {TICKS}", "attach clock", "logs -f clock", "logs -f -l app=talk", "port-forward box :8000"]


@pytest.mark.parametrize(
    "line",
    both(
        *STREAMS,
        "get --raw /api/v1/pods?watch=1",
        f"run UNIQUE -i {IMAGE} -- {TICKS}",
        f"debug box -qi {IMAGE} -- {TICKS}",
    )
    + ["kubectl get pods -w", "kubectl events -w"],
)
def test_a_cut_stream_fails(server, line):
    link = Link(server)
    process = subprocess.Popen(command(line), env=link.env, stdin=subprocess.PIPE, **PIPES)
    assert process.stdout.readline()
    link.cut()
    assert process.communicate(timeout=TIMEOUT)[1] and process.returncode == 1


@pytest.mark.isolated
def test_streams_fail_when_the_server_stops(server):
    processes = {line: subprocess.Popen(command("kubectl " + line), **PIPES) for line in STREAMS}
    assert all(process.stdout.readline() for process in processes.values())
    server.stop()
    assert {line: process.wait(TIMEOUT) for line, process in processes.items()} == dict.fromkeys(STREAMS, 1)


@pytest.mark.parametrize(
    "line",
    both(
        "get cm -o yaml",
        "get clusterroles --chunk-size=20",
        "logs box",
        "cp box:/tmp/numbers UNIQUE",
        "cluster-info",
        "version",
    )
    + [
        "kubectl api-resources",
        "kubectl describe node",
        "kubectl explain pods",
        "kubectl cluster-info dump",
        "kubectl auth whoami",
    ]
    + ["snapshot save UNIQUE", "history cm/big", "why pod/box", "why cm/kube-root-ca.crt", "status", "status -o json"],
)
def test_half_an_answer_fails(server, line):
    whole = Link(server)
    run(*command(line), env=whole.env)
    done = run(*command(line), env=Link(server, whole.delivered * 0.6).env, ok=False)
    assert done.returncode == 1 and done.stderr


def test_a_support_bundle_names_what_it_lacks(server):
    assert "the bundle lacks" in run(*command("support -o bundle"), env=Link(server, 0).env).stderr


@pytest.mark.parametrize("line", both("port-forward box :8000"))
def test_port_forward_ends_well_on_an_interrupt(line):
    process = subprocess.Popen(command(line), **PIPES)
    port = int(re.search(rb":(\d+) ->", process.stdout.readline())[1])
    assert [http_get("127.0.0.1", port, "/index.html")[0] for _ in range(2)] == [200, 200]
    process.send_signal(signal.SIGINT)
    assert process.wait(TIMEOUT) == 0


@pytest.mark.parametrize("line", both("port-forward box :9"))
def test_port_forward_fails_if_the_pod_refuses(line):
    process = subprocess.Popen(command(line), **PIPES)
    with socket.create_connection(("127.0.0.1", int(re.search(rb":(\d+) ->", process.stdout.readline())[1]))):
        assert b"lost connection to pod" in process.communicate(timeout=TIMEOUT)[1] and process.returncode == 1


@pytest.mark.parametrize("line", both(f"run UNIQUE -i --rm --restart=Never {IMAGE} -- sh -c 'echo early; cat; exit 3'"))
def test_run_prints_early_output_and_returns_the_exit_code(line):
    done = run(*command(line), input="late\n", ok=False)
    assert done.returncode == 3 and re.match(r'early\nlate\npod "\w+" deleted', done.stdout)
