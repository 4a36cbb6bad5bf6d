"""Streams between a real kubectl and pods: exec, attach, cp, port-forward, logs and proxies, each over WebSocket and
over SPDY; and a bare WebSocket, as test tools have it. The node listens on 127.0.0.1 only."""
import base64
import contextlib
import hashlib
import json
import os
import pathlib
import re
import select
import signal
import subprocess
import termios
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import websocket

import tools
from api import CONNECTION_ERRORS
from common import SANITIZER, TIMEOUT, http_get, text_of, wait_equal, wait_for
from manifests import busybox_pod, service
from node_state import memory_of, process_with
from nodes import Server
from pods import KUBELET, start_pods, wait_logged
from slowdown import scaled

# Answers every line on its stdin, and serves /www.
LISTENER = "httpd -p 8000 -h /www; echo got ready; while read line; do echo got $line; done; echo over; sleep 1000"
HELLO = "busybox says hello\n"
BOX = "/api/v1/namespaces/default/pods/box"


@pytest.fixture(scope="module")
def server():
    """Afterwards, no stream may keep a shim running."""
    server = Server("--bind-address", "127.0.0.1", name="node").start_node()
    for name in "box", "typed":
        container = {"stdin": True, "tty": name == "typed", "ports": [{"containerPort": 8000}]}
        start_pods(server.api, busybox_pod(name, LISTENER, container, {"labels": {"app": name}}))
        wait_logged(server.api, name, "got ready")
    yield server
    server.api.delete("pod", *server.api.names("pod"))
    wait_equal(server.shims, [])


@pytest.fixture(params=["websocket", "spdy"])
def protocol(request, monkeypatch):
    if request.param == "spdy":
        monkeypatch.setenv("KUBECTL_REMOTE_COMMAND_WEBSOCKETS", "false")
        monkeypatch.setenv("KUBECTL_PORT_FORWARD_WEBSOCKETS", "false")


@pytest.fixture(scope="module")
def proxy(server):
    """The port of kubectl proxy: the API without TLS."""
    process = spawn(server, "proxy", "--port=0", "--reject-paths=^$")
    yield int(re.search(r":(\d+)", process.stdout.readline())[1])


def spawn(server, *args, streams=subprocess.PIPE):
    command = [tools.kubectl(), "--kubeconfig", server.kubeconfig, *args]
    return subprocess.Popen(command, stdin=streams, stdout=streams, stderr=streams, text=True)


class Terminal:
    """Runs kubectl in a terminal of 100 x 30."""

    def __init__(self, server, *args):
        self.fd, theirs = os.openpty()
        termios.tcsetwinsize(self.fd, (30, 100))
        self.process, self.seen = spawn(server, *args, streams=theirs), ""
        os.close(theirs)

    def type(self, text, until):
        os.write(self.fd, text.encode())
        while until not in self.seen:
            assert select.select([self.fd], [], [], scaled(TIMEOUT))[0], self.seen
            self.seen += os.read(self.fd, 4096).decode(errors="replace")
        self.seen = self.seen.partition(until)[2]


def test_exec_returns_the_output_and_the_exit_code(server, protocol):
    done = server.kubectl("exec", "box", "--", "sh", "-c", "echo out; echo err >&2; exit 3", ok=False)
    assert (done.stdout, done.returncode) == ("out\n", 3)
    assert done.stderr.startswith("err\n") and "exit code 3" in done.stderr
    assert server.kubectl("exec", "box", "--", "true").stderr == ""
    assert server.kubectl("exec", "box", "--", "sh", "-c", "kill -9 $$", ok=False).returncode == 137


def test_mistakes_are_explained(server, protocol):
    wrong = server.kubectl("exec", "box", "-c", "other", "--", "true", ok=False)
    assert wrong.returncode == 1 and "container other is not valid for pod box" in wrong.stderr
    missing = server.kubectl("exec", "box", "--", "no-such-program", ok=False)
    assert missing.returncode != 0 and "no-such-program" in missing.stderr
    assert 'pods "none" not found' in server.kubectl("exec", "none", "--", "true", ok=False).stderr


def test_stdin_ends(server, protocol):
    text = "".join(f"{i}\n" for i in range(200_000))
    assert int(server.kubectl("exec", "-i", "box", "--", "wc", "-c", input=text).stdout) == len(text)
    assert server.kubectl("exec", "-i", "box", "--", "cat", input=text).stdout == text


@pytest.mark.full
def test_output_waits_for_its_reader(server, protocol):
    """A client that does not read blocks the process, and the server does not buffer its output."""
    command = "sh", "-c", "while true; do echo 0123456789abcdef; done"
    reader = spawn(server, "exec", "box", "--", *command)
    reader.stdout.read(100_000)
    writer = wait_for("the writer", lambda: process_with(*command))

    def is_blocked():
        counters = text_of(f"/proc/{writer}/io")
        time.sleep(1)
        return text_of(f"/proc/{writer}/io") == counters

    wait_for("full socket buffers", is_blocked)
    before = memory_of(server.process.pid, "RssAnon")  # pages of the executable come and go by megabytes
    time.sleep(1.5)
    assert SANITIZER or memory_of(server.process.pid, "RssAnon") - before < 2000 << 10
    reader.kill()
    with contextlib.suppress(ProcessLookupError):  # it must not spin during the other tests
        os.kill(writer, signal.SIGKILL)


@pytest.mark.full
@pytest.mark.isolated
def test_output_that_is_delayed_after_the_exit_arrives(server):
    """It waits in the server's sockets while kubectl sends a ping every five seconds."""
    pathlib.Path("/proc/sys/net/ipv4/tcp_rmem").write_text("4096 65536 65536")
    reader = spawn(server, "exec", "box", "--", "busybox", "head", "-c", "300000", "/dev/zero")
    reader.stdout.read(1)
    time.sleep(22)
    assert (1 + len(reader.stdout.read()), reader.stderr.read(), reader.wait(TIMEOUT)) == (300_000, "", 0)


def test_terminal_passes_its_size_and_control_c(server, protocol):
    terminal = Terminal(server, "exec", "-it", "box", "--", "sh")
    terminal.type("", until="#")
    # Sizes arrive on a stream of their own.
    terminal.type("until stty size | busybox grep ^3; do sleep 0.05; done; echo $((40+2))\n", until="30 100")
    terminal.type("", until="42")
    termios.tcsetwinsize(terminal.fd, (50, 120))
    terminal.process.send_signal(signal.SIGWINCH)
    terminal.type("until [ \"$(stty size)\" != '30 100' ]; do sleep 0.05; done; stty size\n", until="50 120")
    terminal.type("sh -c 'echo $((40+3))rd; exec sleep 1000'\n", until="43rd")
    terminal.type("\x03", until="#")
    terminal.type("exit 7\n", until="exit code 7")
    assert terminal.process.wait(TIMEOUT) == 7


def test_files_are_copied(server, protocol, tmp_path):
    data = os.urandom(3_000_000)
    (tmp_path / "here").write_bytes(data)
    server.kubectl("cp", tmp_path / "here", "box:/tmp/there")
    server.kubectl("cp", "box:/tmp/there", tmp_path / "back")
    inside = server.api.sh("box", "md5sum /tmp/there").split()[0]
    assert hashlib.md5(data).hexdigest() == inside == hashlib.md5((tmp_path / "back").read_bytes()).hexdigest()


def test_ports_are_forwarded(server, protocol):
    forward = spawn(server, "port-forward", "--address=127.0.0.1", "pod/box", ":8000", ":9")
    served, closed = (int(re.search(r"127.0.0.1:(\d+)", forward.stdout.readline())[1]) for _ in range(2))
    with ThreadPoolExecutor(30) as pool:
        assert set(pool.map(lambda _: http_get("127.0.0.1", served, timeout=TIMEOUT), range(30))) == {(200, HELLO)}
    with pytest.raises(CONNECTION_ERRORS):
        http_get("127.0.0.1", closed)
    forward.terminate()
    assert "Connection refused" in forward.communicate()[1]


def test_attach_ends_with_its_input(server, protocol):
    attach = spawn(server, "attach", "-i", "box")
    print("hello", file=attach.stdin, flush=True)
    assert attach.stdout.readline() == "got hello\n"
    attach.stdin.close()
    assert attach.wait(TIMEOUT) == 0


def test_attach_with_a_terminal_is_answered(server, protocol):
    terminal = Terminal(server, "attach", "-it", "typed")
    terminal.type("there\n", until="got there")
    terminal.process.kill()  # kubectl has no detach key sequence


def test_only_a_client_with_input_closes_stdin_once(server):
    script = "while sleep 0.1; do echo tick; done & read line; echo got $line; cat"
    start_pods(server.api, busybox_pod("once", script, {"stdin": True, "stdinOnce": True}, restartPolicy="Never"))
    with spawn(server, "attach", "-q", "once") as observer:
        observer.stdout.readline()
        observer.kill()
    server.kubectl("attach", "-qi", "once", input="input\n")
    wait_logged(server.api, "once", "got input")


def test_logs_are_followed(server):
    follower = spawn(server, "logs", "-f", "--tail=1", "box")
    follower.stdout.readline()
    server.api.sh("box", "echo got news > /proc/1/fd/1")
    assert follower.stdout.readline() == "got news\n"
    follower.kill()


def test_bare_websockets_are_served(proxy):
    def receive(path, protocol, channel=b""):
        stream = websocket.create_connection(f"ws://127.0.0.1:{proxy}{BOX}/{path}", TIMEOUT, subprotocols=[protocol])
        while (message := stream.recv_data())[0] != websocket.ABNF.OPCODE_CLOSE:
            if message[1].startswith(channel):
                yield message[1].removeprefix(channel)

    echo = "exec?stdout=1&stderr=1&command=echo&command=hi"
    assert b"".join(receive(echo, "channel.k8s.io", b"\1")) == b"hi\n"
    assert b"".join(map(base64.b64decode, receive(echo, "base64.channel.k8s.io", b"1"))) == b"hi\n"
    assert json.loads(b"".join(receive(echo, "v4.channel.k8s.io", b"\3")))["status"] == "Success"
    assert b"".join(receive("log?tailLines=1", "binary.k8s.io")).startswith(b"got ")


def test_pods_services_and_nodes_are_proxied(server, proxy):
    api = server.api
    api.create(service("box", "box", [{"port": 80, "targetPort": 8000}]))
    for name in "box", "box:8000", "http:box:8000":
        assert api.text(api.path("pod", name, subresource="proxy/index.html")) == HELLO
    for name in "box", "box:80", "http:box:80":
        wait_equal(lambda: api.request("GET", api.path("service", name, subresource="proxy/")).text, HELLO)
    assert api.text(f"{KUBELET}/healthz") == "ok"
    assert http_get("127.0.0.1", proxy, f"{BOX}/proxy", TIMEOUT)[0] == 301
    assert http_get("127.0.0.1", proxy, f"{BOX}/proxy/none", TIMEOUT)[0] == 404
