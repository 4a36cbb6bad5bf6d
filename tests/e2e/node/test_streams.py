"""Streams between a real kubectl and pods: exec, attach, cp, port-forward, logs and proxies, each over WebSocket and
over SPDY; and a bare WebSocket, as test tools have it. The node listens on 127.0.0.1 only."""
import base64
import contextlib
import hashlib
import json
import os
import pty
import re
import select
import signal
import socket
import struct
import subprocess
import sys
import termios
import fcntl
import threading
import time

import harness
from harness import Cluster, check, http_get, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster(flags=["--bind-address", "127.0.0.1"])

# Answers every line on its stdin, and serves /www.
LISTENER = "httpd -p 8000 -h /www; while read line; do echo got $line; done; echo over; sleep 1000"
SPDY = {"KUBECTL_REMOTE_COMMAND_WEBSOCKETS": "false", "KUBECTL_PORT_FORWARD_WEBSOCKETS": "false"}


def pod(name, **container):
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": {
            "terminationGracePeriodSeconds": 0,
            "containers": [
                {
                    "name": "box",
                    "image": "local/busybox:1",
                    "command": ["sh", "-c", LISTENER],
                    "ports": [{"containerPort": 8000}],
                    **container,
                }
            ],
        },
    }


def each_protocol(test):
    """Runs the test over WebSocket and over SPDY, which kubectl selects by environment variables."""

    def both():
        for protocol in ({}, SPDY):
            os.environ.update(protocol)
            try:
                test()
            finally:
                for name in protocol:
                    del os.environ[name]

    both.__name__ = test.__name__
    return both


def command(*args):
    return [str(harness.tools_dir() / "kubectl"), "--kubeconfig", str(cluster.kubeconfig)] + list(args)


def exec_in(*args, **kwargs):
    return cluster.kubectl("exec", "box", *args, **kwargs)


def start():
    cluster.start()
    archive = cluster.data / "busybox.tar"
    harness.docker_archive(archive, "local/busybox:1", ["sh"])
    cluster.image("import", str(archive))
    documents = [pod("box", stdin=True), pod("typed", stdin=True, tty=True)]
    cluster.kubectl("apply", "-f", "-", stdin="\n---\n".join(map(json.dumps, documents)))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/box", "pod/typed", "--timeout=60s")


@each_protocol
def a_command_runs():
    done = exec_in("--", "sh", "-c", "echo out; echo err >&2; exit 3", ok=False)
    assert (done.stdout, done.returncode) == ("out\n", 3), f"{done}"
    assert done.stderr.startswith("err\n") and "exit code 3" in done.stderr, done.stderr
    took = []
    for _ in range(5):
        began = time.monotonic()
        assert exec_in("--", "true").stderr == "", "a quiet command"
        took.append(time.monotonic() - began)
    print(f"     kubectl exec -- true: {min(took) * 1000:.0f} ms")
    assert exec_in("--", "sh", "-c", "kill -9 $$", ok=False).returncode == 137, "a killed command"


@each_protocol
def mistakes_are_explained():
    wrong = cluster.kubectl("exec", "box", "-c", "other", "--", "true", ok=False)
    assert wrong.returncode == 1 and "container other is not valid for pod box" in wrong.stderr, wrong.stderr
    missing = exec_in("--", "no-such-program", ok=False)
    assert missing.returncode != 0 and "no-such-program" in missing.stderr, missing.stderr
    assert 'pods "none" not found' in cluster.kubectl("exec", "none", "--", "true", ok=False).stderr, "no such pod"


@each_protocol
def stdin_ends():
    text = "".join(f"{i}\n" for i in range(200_000))
    done = exec_in("-i", "--", "wc", "-c", stdin=text)
    assert int(done.stdout) == len(text), done.stdout
    assert exec_in("-i", "--", "cat", stdin=text).stdout == text, "cat"


@each_protocol
def output_waits_for_its_reader():
    """A client that does not read blocks the process, and the server does not buffer its output."""
    script = f"while true; do echo 0123456789abcdef; done # {os.getpid()}"
    reader = subprocess.Popen(command("exec", "box", "--", "sh", "-c", script), stdout=subprocess.PIPE)
    reader.stdout.read(100_000)
    writer = int(subprocess.check_output(["pgrep", "-f", f"^sh -c while.* # {os.getpid()}$"]))

    def is_blocked():
        counters = harness.text_of(f"/proc/{writer}/io")
        time.sleep(1)
        return harness.text_of(f"/proc/{writer}/io") == counters

    # How long the socket buffers take to fill depends on the machine's load.
    wait_for("the writer to block", is_blocked, 60)
    before = resident()
    time.sleep(1.5)
    grown = resident() - before
    reader.kill()
    reader.wait()
    with contextlib.suppress(ProcessLookupError):  # it must not spin during the other steps
        os.kill(writer, signal.SIGKILL)
    harness.check_memory(grown < 2_000, f"the server grew by {grown} KiB while nobody read")


def resident():
    """Anonymous memory in KiB. Pages of the executable come and go by megabytes, whatever is buffered."""
    return int(re.search(r"RssAnon:\s+(\d+)", open(f"/proc/{cluster.process.pid}/status").read())[1])


def in_terminal(args, talk):
    """Runs kubectl in a terminal of 100 x 30; talk(read_until, type_in, terminal) acts as the user."""
    child, terminal = pty.fork()
    if child == 0:
        os.execv(args[0], args)
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", 30, 100, 0, 0))
    os.kill(child, signal.SIGWINCH)
    seen = ""

    def read_until(wanted):
        nonlocal seen
        end = time.monotonic() + 20
        while wanted not in seen:
            left = end - time.monotonic()
            assert left > 0 and select.select([terminal], [], [], left)[0], f"{wanted!r} does not appear: {seen!r}"
            try:
                seen += os.read(terminal, 4096).decode(errors="replace")
            except OSError:
                assert False, f"{wanted!r} does not appear before the end: {seen!r}"
        before, seen = seen.split(wanted, 1)
        return before

    def type_in(text):
        os.write(terminal, text.encode())

    try:
        talk(read_until, type_in, terminal)
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    finally:
        os.close(terminal)


@each_protocol
def a_terminal():
    def talk(read_until, type_in, terminal):
        read_until("#")
        type_in("stty size; echo $((40+2))\n")
        read_until("30 100")
        read_until("42")
        fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", 50, 120, 0, 0))
        type_in("until [ \"$(stty size)\" != '30 100' ]; do sleep 0.05; done; stty size\n")
        read_until("50 120")
        type_in("sh -c 'echo $((40+3))rd; exec sleep 100'\n")
        read_until("43rd")
        type_in("\x03")  # Control-C reaches the program
        read_until("#")
        type_in("exit 7\n")
        read_until("exit code 7")

    assert in_terminal(command("exec", "-it", "box", "--", "sh"), talk) == 7, "the shell's exit code"


@each_protocol
def files_are_copied():
    here = cluster.data / "here"
    here.write_bytes(os.urandom(3_000_000))
    cluster.kubectl("cp", str(here), "box:/tmp/there")
    wanted = hashlib.md5(here.read_bytes()).hexdigest()
    assert exec_in("--", "md5sum", "/tmp/there").stdout.startswith(wanted), "the copy in the pod"
    back = cluster.data / "back"
    cluster.kubectl("cp", "box:/tmp/there", str(back))
    assert hashlib.md5(back.read_bytes()).hexdigest() == wanted, "the copy that came back"
    back.unlink()


@each_protocol
def a_port_is_forwarded():
    forward = subprocess.Popen(
        command("port-forward", "pod/box", ":8000", ":9"), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )
    try:
        ports = []
        while len(ports) < 2:  # a line for each address of localhost
            line = forward.stdout.readline()
            assert line, "kubectl ended: " + forward.stderr.read() if not line else ""
            ports += [int(p) for p in re.findall(r"127.0.0.1:(\d+)", line)]
        assert http_get("127.0.0.1", ports[0])[1] == "busybox says hello\n", "the page"
        statuses = []

        def request():
            statuses.append(http_get("127.0.0.1", ports[0], timeout=20)[0])

        traffic = [threading.Thread(target=request) for _ in range(30)]
        for thread in traffic:
            thread.start()
        for thread in traffic:
            thread.join()
        assert statuses == [200] * 30
        try:
            http_get("127.0.0.1", ports[1])
            assert False, "nobody listens on port 9"
        except (OSError, harness.http.client.HTTPException):
            pass
    finally:
        forward.terminate()
        errors = forward.communicate()[1]
    assert "Connection refused" in errors, f"the error is not reported: {errors!r}"


@each_protocol
def attached():
    talk = subprocess.Popen(
        command("attach", "-i", "box"),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
    )
    talk.stdin.write("hello\n")
    talk.stdin.flush()
    assert talk.stdout.readline() == "got hello\n", "the container's answer"
    talk.stdin.close()
    assert talk.wait(20) == 0, "kubectl stays attached when its input has ended"

    def type_a_line(read_until, type_in, _):
        time.sleep(0.5)
        type_in("there\n")
        read_until("got there")
        raise Detached  # kubectl has no detach key sequence

    try:
        in_terminal(command("attach", "-it", "typed"), type_a_line)
    except Detached:
        pass


def only_a_client_with_input_closes_stdin_once():
    script = "while sleep 0.1; do echo tick; done & read line; echo got $line; cat"
    cluster.apply(harness.busybox_pod("once", script, {"stdin": True, "stdinOnce": True}, restartPolicy="Never"))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/once", "--timeout=60s")
    with subprocess.Popen(command("attach", "-q", "once"), stdout=subprocess.PIPE) as observer:
        observer.stdout.readline()
        observer.kill()
    cluster.kubectl("attach", "-qi", "once", stdin="input\n")
    wait_for("the input", lambda: "got input" in cluster.kubectl("logs", "once").stdout)
    cluster.kubectl("delete", "pod", "once")


class Detached(Exception):
    pass


def logs_follow():
    follower = subprocess.Popen(command("logs", "-f", "--tail=1", "box"), stdout=subprocess.PIPE, text=True)
    follower.stdout.readline()
    talk = subprocess.Popen(
        command("attach", "-i", "box"),
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        text=True,
    )
    talk.stdin.write("news\n")
    talk.stdin.flush()
    assert follower.stdout.readline() == "got news\n", "a new line"
    for process in (talk, follower):
        process.kill()
        process.wait()


class Proxy:
    """kubectl proxy: the API without TLS."""

    def __enter__(self):
        self.process = subprocess.Popen(
            command("proxy", "--port=0", "--reject-paths=^$"), stdout=subprocess.PIPE, text=True
        )
        self.port = int(re.search(r":(\d+)", self.process.stdout.readline())[1])
        return self

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait()

    def websocket(self, path, protocol):
        """Reads the server's messages until its close frame."""
        sock = socket.create_connection(("127.0.0.1", self.port), 20)
        key = base64.b64encode(os.urandom(16)).decode()
        sock.sendall(
            (
                f"GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
                f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {key}\r\n"
                f"Sec-WebSocket-Protocol: {protocol}\r\n\r\n"
            ).encode()
        )
        file = sock.makefile("rb")
        head = b"".join(iter(file.readline, b"\r\n")).decode()
        assert " 101 " in head and f"sec-websocket-protocol: {protocol}" in head.lower(), head
        messages = []
        while True:
            first, size = file.read(2)
            if first & 15 == 8:
                return messages
            if size > 125:
                size = int.from_bytes(file.read(2 if size == 126 else 8), "big")
            messages.append(file.read(size))


def bare_websockets():
    exec_path = "/api/v1/namespaces/default/pods/box/exec?stdout=1&stderr=1&command=echo&command=hi"
    with Proxy() as proxy:
        out = b"".join(m[1:] for m in proxy.websocket(exec_path, "channel.k8s.io") if m[:1] == b"\1")
        assert out == b"hi\n"
        text = b"".join(
            base64.b64decode(m[1:]) for m in proxy.websocket(exec_path, "base64.channel.k8s.io") if m[:1] == b"1"
        )
        assert text == b"hi\n"
        status = [m[1:] for m in proxy.websocket(exec_path, "v4.channel.k8s.io") if m[:1] == b"\3"]
        assert json.loads(status[-1])["status"] == "Success", f"{status}"
        log = proxy.websocket("/api/v1/namespaces/default/pods/box/log?tailLines=1", "binary.k8s.io")
        assert b"".join(log).startswith(b"got "), f"{log}"


def proxied():
    cluster.kubectl("expose", "pod", "box", "--port=80", "--target-port=8000")
    pods = "/api/v1/namespaces/default/pods/"
    hello = "busybox says hello\n"
    for name in ("box", "box:8000", "http:box:8000"):
        assert cluster.kubectl("get", f"--raw={pods}{name}/proxy/index.html").stdout == hello, name
    for name in ("box", "box:80", "http:box:80"):
        path = f"/api/v1/namespaces/default/services/{name}/proxy/"
        wait_for(path, lambda: cluster.kubectl("get", f"--raw={path}", ok=False).stdout == hello)
    node = cluster.json("get", "nodes")["items"][0]["metadata"]["name"]
    assert cluster.kubectl("get", f"--raw=/api/v1/nodes/{node}/proxy/healthz").stdout == "ok", "the node"
    with Proxy() as proxy:
        assert http_get("127.0.0.1", proxy.port, f"{pods}box/proxy")[0] == 301, "the way to the root"
        assert http_get("127.0.0.1", proxy.port, f"{pods}box/proxy/none")[0] == 404, "the program's own answers"


def nothing_is_left():
    cluster.kubectl("delete", "pod", "box", "typed", "--timeout=30s")
    wait_for("no shim", lambda: not cluster.shims())


sys.exit(
    harness.run_steps(
        "streams",
        [
            start,
            a_command_runs,
            mistakes_are_explained,
            stdin_ends,
            output_waits_for_its_reader,
            a_terminal,
            files_are_copied,
            a_port_is_forwarded,
            attached,
            only_a_client_with_input_closes_stdin_once,
            logs_follow,
            bare_websockets,
            proxied,
            nothing_is_left,
        ],
        cluster,
    )
)
