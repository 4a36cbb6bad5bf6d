"""Streams large requests to pods through the API's proxies, over HTTP/1.1 and HTTP/2, with
Content-Length and chunked. Backpressure must apply, and the server must buffer almost nothing."""
import contextlib
import hashlib
import http.client
import http.server
import os
import re
import select
import socket
import subprocess
import threading
import time
from concurrent import futures

import pytest

import tools
from common import SANITIZER, TIMEOUT, wait_for
from manifests import busybox_pod, service
from memory_cgroup import peak_kib

PODS = "/api/v1/namespaces/default/pods/sink:8000/proxy"
SERVICES = "/api/v1/namespaces/default/services/sink:80/proxy"
SIZE, PART_SIZE = 150_000_000, 1_000_000


class Sink(http.server.BaseHTTPRequestHandler):
    """/sum returns the body's length and digest. /slow does the same, but reads nothing until a GET of /go.
    /no rejects without reading. /echo echoes each chunk immediately."""

    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def parts(self):
        if self.headers.get("Transfer-Encoding") != "chunked":
            left = int(self.headers.get("Content-Length", 0))
            while part := self.rfile.read(min(left, 65536)):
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
        if self.path == "/go":
            self.server.go.set()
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
            self.server.go.wait()
            self.server.go.clear()
        digest, length = hashlib.sha256(), 0
        for part in self.parts():
            digest.update(part)
            length += len(part)
        self.answer(200, f"{length} {digest.hexdigest()}")


@pytest.fixture(scope="module")
def parts():
    return [os.urandom(PART_SIZE)] * (SIZE // PART_SIZE)


@pytest.fixture(scope="module")
def checksum(parts):
    digest = hashlib.sha256()
    for part in parts:
        digest.update(part)
    return f"{SIZE} {digest.hexdigest()}"


@pytest.fixture(scope="module", autouse=True)
def sink(server, parts):
    server.api.create(busybox_pod("sink", metadata={"labels": {"app": "sink"}}))
    server.api.create(service("sink", "sink", [{"port": 80, "targetPort": 8000}]))
    with server.pod_network(server.api.wait_ready("sink")).entered():
        sink = http.server.ThreadingHTTPServer(("", 8000), Sink)
    sink.go = threading.Event()
    sink.handle_error = lambda *_: None  # some clients disconnect on purpose
    threading.Thread(target=sink.serve_forever, daemon=True).start()
    wait_for("the sink", lambda: server.api.request("GET", SERVICES + "/").text == "ok")
    post(server.api.connect(), PODS + "/sum", parts[:10])  # warms up the allocations that persist


@pytest.fixture(scope="module")
def memory_stays_flat(server, sink):
    """Returns a check against the peak before the first large upload."""
    before = peak_kib(server.process.pid)
    return lambda: SANITIZER or peak_kib(server.process.pid) - before < 8_000


@pytest.fixture(scope="module")
def proxy_port(server):
    command = [tools.kubectl(), "--kubeconfig", server.kubeconfig, "proxy", "--port=0", "--reject-paths=^$"]
    proxy = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    yield int(re.search(r":(\d+)", proxy.stdout.readline())[1])


@pytest.fixture(params=["http1", "http2"])
def connection(request, server, proxy_port):
    """kubectl passes requests on over HTTP/2."""
    direct = request.param == "http1"
    connection = server.api.connect() if direct else http.client.HTTPConnection("127.0.0.1", proxy_port, TIMEOUT)
    yield connection
    connection.close()


def post(connection, path, parts, chunked=True):
    connection.request("POST", path, parts, {} if chunked else {"Content-Length": str(SIZE)}, encode_chunked=chunked)
    response = connection.getresponse()
    return response.status, response.read().decode()


def begin_post(connection, path):
    connection.request("POST", path, bytes(PART_SIZE), {"Content-Length": str(SIZE)})


@pytest.mark.full
@pytest.mark.parametrize("path", [PODS, SERVICES], ids=["pod", "service"])
@pytest.mark.parametrize("chunked", [True, False], ids=["chunked", "length"])
def test_a_large_body_arrives(connection, path, chunked, parts, checksum, memory_stays_flat):
    assert post(connection, path + "/sum", parts, chunked) == (200, checksum)
    assert memory_stays_flat()


@pytest.mark.full
def test_connections_are_reused(server, parts, checksum, memory_stays_flat):
    connection = server.api.connect()
    sock = connection.sock
    for chunked in True, False, True:
        assert post(connection, PODS + "/sum", parts, chunked) == (200, checksum)
        connection.request("GET", "/readyz")
        assert connection.getresponse().read() == b"ok" and connection.sock is sock
    assert memory_stays_flat()


def test_a_slow_pod_slows_its_client(server, connection, parts, checksum):
    before, sent = peak_kib(server.process.pid), 0

    def counted():
        nonlocal sent
        for part in parts:
            yield part
            sent += len(part)

    def is_stalled():
        was = sent
        time.sleep(1)
        return 0 < was == sent

    with futures.ThreadPoolExecutor() as pool:
        upload = pool.submit(post, connection, PODS + "/slow", counted())
        wait_for("the client to wait", is_stalled)
        assert sent < SIZE / 2, "they are on their way to a pod that reads nothing"
        server.api.text(PODS + "/go")
        assert upload.result() == (200, checksum)
    assert SANITIZER or peak_kib(server.process.pid) - before < 8_000


def test_an_early_response_is_delivered(connection, proxy_port):
    begin_post(connection, PODS + "/no")
    # kubectl cannot write a response that it has received while it is blocked reading the request's body.
    for _ in range(300 if connection.port == proxy_port else 0):
        if select.select([connection.sock], [], [], 0.2)[0]:
            break
        connection.send(b"x")
    response = connection.getresponse()
    assert (response.status, response.read()) == (413, b"too much")


def test_streams_are_bidirectional(server):
    connection = server.api.connect()
    connection.putrequest("POST", PODS + "/echo")
    connection.putheader("Transfer-Encoding", "chunked")
    connection.endheaders()
    response = None
    for word in (b"one", b"two", b"three"):
        connection.send(b"%x\r\n%s\r\n" % (len(word), word))
        response = response or connection.response_class(connection.sock, method="POST")
        if response.fp and response.headers is None:
            response.begin()
        assert response.read(len(word)) == word
    connection.send(b"0\r\n\r\n")
    assert response.read() == b""


def test_a_client_disconnect_is_cleaned_up(server):
    files = f"/proc/{server.process.pid}/fd"

    def open_sockets():
        count = 0
        for name in os.listdir(files):
            with contextlib.suppress(FileNotFoundError):  # closed since it was listed
                count += os.readlink(f"{files}/{name}").startswith("socket")
        return count

    before = open_sockets()
    for _ in range(5):
        connection = server.api.connect()
        begin_post(connection, PODS + "/sum")
        connection.sock.shutdown(socket.SHUT_RDWR)
        connection.close()
    wait_for("its connections are closed", lambda: open_sockets() <= before, seconds=30)
