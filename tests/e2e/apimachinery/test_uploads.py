"""Streams large requests to pods through the API's proxies, over HTTP/1.1 and HTTP/2, with
Content-Length and chunked. Backpressure must apply, and the server must buffer almost nothing."""
import contextlib
import hashlib
import http.client
import json
import os
import re
import select
import socket
import ssl
import subprocess
import sys
import threading
import time

import harness
from harness import Cluster, check, wait_for

# Runs in the pod's network. /sum returns the body's length and digest. /slow does the same, but
# reads nothing until a GET arrives. /no rejects without reading. /echo echoes each chunk
# immediately.
SINK = r"""
import hashlib, http.server, sys, threading
go = threading.Event()

class Sink(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def parts(self):
        if self.headers.get("Transfer-Encoding") != "chunked":
            left = int(self.headers.get("Content-Length", 0))
            while left > 0:
                part = self.rfile.read(min(left, 65536))
                left -= len(part)
                yield part
            return
        while size := int(self.rfile.readline(), 16):
            yield self.rfile.read(size)
            self.rfile.readline()
        self.rfile.readline()

    def answer(self, status, text):
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self):
        go.set()
        self.answer(200, "ok")

    def do_POST(self):
        if self.path == "/no":
            self.close_connection = True
            return self.answer(413, "too much")
        if self.path == "/echo":
            self.send_response(200)
            self.send_header("Transfer-Encoding", "chunked")
            self.end_headers()
            for part in self.parts():
                self.wfile.write(b"%x\r\n%s\r\n" % (len(part), part))
            return self.wfile.write(b"0\r\n\r\n")
        if self.path == "/slow":
            go.clear()
            go.wait()
        digest, length = hashlib.sha256(), 0
        for part in self.parts():
            digest.update(part)
            length += len(part)
        self.answer(200, f"{length} {digest.hexdigest()}")

http.server.ThreadingHTTPServer(("", 8000), Sink).serve_forever()
"""
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "sink", "labels": {"app": "sink"}},
    "spec": {"terminationGracePeriodSeconds": 0, "containers": [{"name": "sink", "image": "skiff/demo"}]},
}
PODS = "/api/v1/namespaces/default/pods/sink:8000/proxy"
SIZE = 150_000_000
PART = os.urandom(1_000_000)
SUM = f"{SIZE} {hashlib.sha256(PART * (SIZE // len(PART))).hexdigest()}"

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
helpers = []


def command(*args):
    return [str(harness.tools_dir() / "kubectl"), "--kubeconfig", str(cluster.kubeconfig)] + list(args)


def start():
    cluster.start()
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(POD))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/sink", "--timeout=60s")
    cluster.kubectl("expose", "pod", "sink", "--port=80", "--target-port=8000")
    inside = harness.children_of(cluster.shims()[0])[0]
    helpers.append(subprocess.Popen(["nsenter", "-t", str(inside), "-n", sys.executable, "-c", SINK]))
    wait_for("the sink", lambda: cluster.kubectl("get", f"--raw={PODS}/", ok=False).stdout == "ok")
    proxy = subprocess.Popen(command("proxy", "--port=0", "--reject-paths=^$"), stdout=subprocess.PIPE, text=True)
    helpers.append(proxy)
    proxy.port = int(re.search(r":(\d+)", proxy.stdout.readline())[1])


def connect():
    """HTTP/1.1 to the server itself."""
    pki = cluster.data / "pki"
    context = ssl.create_default_context(cafile=str(pki / "ca.crt"))
    context.load_cert_chain(str(pki / "admin.crt"), str(pki / "admin.key"))
    return http.client.HTTPSConnection("127.0.0.1", 6443, timeout=60, context=context)


def through_kubectl():
    """kubectl passes requests on over HTTP/2."""
    return http.client.HTTPConnection("127.0.0.1", helpers[1].port, timeout=60)


def post(connection, path, chunked, size=SIZE):
    headers = {} if chunked else {"Content-Length": str(size)}
    connection.request("POST", path, (PART for _ in range(size // len(PART))), headers, encode_chunked=chunked)
    response = connection.getresponse()
    return response.status, response.read().decode()


def peak():
    return int(re.search(r"VmHWM:\s+(\d+)", open(f"/proc/{cluster.process.pid}/status").read())[1])


def large_bodies_arrive():
    post(connect(), PODS + "/sum", True, 10_000_000)  # warms up the allocations that persist
    before = peak()
    for open_one in (connect, through_kubectl):
        for path in (PODS + "/sum", "/api/v1/namespaces/default/services/sink:80/proxy/sum"):
            for chunked in (True, False):
                result = post(open_one(), path, chunked)
                assert result == (200, SUM), f"{open_one.__name__} {path} chunked={chunked}: {result}"
    harness.check_memory(peak() - before < 8_000, f"the server grew by {peak() - before} KiB")


def connections_are_reused():
    connection = connect()
    for chunked in (True, False, True):
        assert post(connection, PODS + "/sum", chunked) == (200, SUM), "a second request on the connection"
        sock = connection.sock
        assert sock is not None, "the server closed the connection"
        connection.request("GET", "/readyz")
        assert connection.getresponse().read() == b"ok" and connection.sock is sock, "another request after it"


def a_slow_pod_slows_its_client():
    for open_one in (connect, through_kubectl):
        before, sent, result = peak(), [0], []

        def parts():
            for _ in range(SIZE // len(PART)):
                yield PART
                sent[0] += len(PART)

        def send(connection):
            connection.request("POST", PODS + "/slow", parts(), encode_chunked=True)
            result.append(connection.getresponse().read().decode())

        thread = threading.Thread(target=send, args=[open_one()])
        thread.start()

        def is_stalled():
            was = sent[0]
            time.sleep(1)
            return was > 0 and sent[0] == was

        wait_for("the client waits", is_stalled)
        assert sent[0] < SIZE / 2, f"{sent[0]} bytes are on their way to a pod that reads nothing"
        cluster.kubectl("get", f"--raw={PODS}/")
        thread.join(60)
        assert result == [SUM], f"{result}, sent {sent[0]}"
        harness.check_memory(peak() - before < 8_000, f"the server grew by {peak() - before} KiB")


def an_early_response_is_delivered():
    for open_one in (connect, through_kubectl):
        connection = open_one()
        connection.putrequest("POST", PODS + "/no")
        connection.putheader("Content-Length", str(SIZE))
        connection.endheaders()
        connection.send(PART)
        # kubectl cannot write a response that it has received while it is blocked reading the request's body.
        for _ in range(300 if open_one is through_kubectl else 0):
            if select.select([connection.sock], [], [], 0.2)[0]:
                break
            connection.send(b"x")
        response = connection.getresponse()
        assert (response.status, response.read()) == (413, b"too much"), f"{open_one.__name__}: {response.status}"


def streams_are_bidirectional():
    connection = connect()
    connection.putrequest("POST", PODS + "/echo")
    connection.putheader("Transfer-Encoding", "chunked")
    connection.endheaders()
    response = None
    for word in (b"one", b"two", b"three"):
        connection.send(b"%x\r\n%s\r\n" % (len(word), word))
        response = response or connection.response_class(connection.sock, method="POST")
        if response.fp and response.headers is None:
            response.begin()
        assert response.read(len(word)) == word, f"{word} does not come back"
    connection.send(b"0\r\n\r\n")
    assert response.read() == b"", "the end"


def a_client_disconnect_is_cleaned_up():
    files = f"/proc/{cluster.process.pid}/fd"

    def open_sockets():
        count = 0
        for name in os.listdir(files):
            with contextlib.suppress(FileNotFoundError):  # closed since it was listed
                count += os.readlink(f"{files}/{name}").startswith("socket")
        return count

    before = open_sockets()
    for _ in range(5):
        connection = connect()
        connection.putrequest("POST", PODS + "/sum")
        connection.putheader("Content-Length", str(SIZE))
        connection.endheaders()
        connection.send(PART)
        connection.sock.shutdown(socket.SHUT_RDWR)
        connection.close()
    wait_for("its connections are closed", lambda: open_sockets() <= before)


STEPS = [
    start,
    large_bodies_arrive,
    connections_are_reused,
    a_slow_pod_slows_its_client,
    an_early_response_is_delivered,
    streams_are_bidirectional,
    a_client_disconnect_is_cleaned_up,
]
try:
    code = harness.run_steps("uploads", STEPS, cluster)
finally:
    for helper in helpers:
        helper.terminate()
        helper.wait()
sys.exit(code)
