"""Clients without valid credentials cannot exhaust memory through the API port, the kubelet port or the ingress proxy,
and authenticated clients and established WebSockets are served meanwhile.
Each flood is bounded and stops as soon as the limit is exceeded."""
import contextlib
import http.client
import json
import os
import resource
import select
import socket
import ssl
import struct
import time
from concurrent import futures

import pytest

from api import CONNECTION_ERRORS, tls_context
from clusters import MAPS
from common import TIMEOUT, run, wait_for
from manifests import binding, manifest
from memory_cgroup import peak_kib

pytestmark = pytest.mark.release_build
API, KUBELET, INGRESS = 6443, 10250, 80
BACKEND = "192.0.2.10"
WEB = """
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  rules:
  - host: web.example
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{name: http, port: 80}]}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: web, labels: {kubernetes.io/service-name: web}}
addressType: IPv4
ports: [{name: http, port: 8080}]
endpoints: [{addresses: [192.0.2.10]}]
"""
MAX_GROWTH_MB = 128
DATA, HEADERS, RST_STREAM, SETTINGS, GOAWAY, CONTINUATION = 0, 1, 3, 4, 7, 9
END_STREAM, END_HEADERS = 1, 4
HEAD = b"POST /api HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer bogus\r\n"
POST = b"\x83\x87\x84\x01\x01h\x0f\x08\x0cBearer bogus"  # HPACK: POST https://h/ with a token
LENGTH = b"\x0f\x0d\x0560000"  # content-length, small enough for the ingress proxy to buffer the body
LARGE_FIELD = b"\x40\x01x\x7f\xa1\x1e" + b"v" * 4000  # added to the dynamic table; b"\xbe" repeats it


def frame(kind, flags, stream, payload):
    return struct.pack(">I", len(payload))[1:] + struct.pack(">BBI", kind, flags, stream) + payload


def http2(frames_of, streams=250):
    """With a window of zero, so that no response body can be sent."""
    preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, struct.pack(">HI", 4, 0))
    return preface + b"".join(frames_of(2 * i + 1) for i in range(streams))


def amplified(stream):
    return frame(HEADERS, END_HEADERS, stream, POST + LENGTH + (LARGE_FIELD if stream == 1 else b"") + b"\xbe" * 14)


# name: (ports, connections, a function for what each of them sends)
FLOODS = {
    "hpack": ((API, KUBELET, INGRESS), 20, lambda: http2(amplified)),
    "tiny_fields": (
        (API, INGRESS),
        12,
        lambda: http2(lambda s: frame(HEADERS, END_HEADERS, s, POST + LENGTH + b"\x90" * 900)),
    ),
    "continuation": (
        (API,),
        600,
        lambda: http2(lambda s: frame(HEADERS, 0, s, POST + LARGE_FIELD) + frame(CONTINUATION, 0, s, b"\xbe" * 60), 1),
    ),
    "http2_bodies": (
        (KUBELET,),
        200,
        lambda: http2(lambda s: frame(HEADERS, END_HEADERS, s, POST) + frame(DATA, 0, s, bytes(16000)) * 3, 18),
    ),
    "zero_window": ((API, KUBELET), 30, lambda: http2(lambda s: frame(HEADERS, END_HEADERS | END_STREAM, s, POST))),
    "rapid_reset": (
        (API,),
        20,
        lambda: http2(lambda s: amplified(s) + frame(RST_STREAM, 0, s, struct.pack(">I", 8)), 900),
    ),
    "unfinished_heads": ((API,), 600, lambda: HEAD + b"X: " + b"v" * 250_000),
    "query_parameters": (
        (API, INGRESS),
        250,
        lambda: b"POST /?" + b"a&" * 30_000 + b" HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\n\r\n",
    ),
    "bodies": ((API,), 60, lambda: HEAD + b"Content-Length: 3000000\r\n\r\n" + bytes(2_900_000)),
    "chunked_bodies": (
        (KUBELET,),
        60,
        lambda: HEAD + b"Transfer-Encoding: chunked\r\n\r\n2d0000\r\n" + bytes(2_900_000),
    ),
    "tls_hellos": ((API,), 1500, lambda: b"\x16\x03\x01\x00\x04\x01\x02\x00\x00"),  # announces 128 KiB
}
SLOW = {"continuation", "http2_bodies", "unfinished_heads", "query_parameters"}  # hundreds of TLS handshakes
CASES = [
    pytest.param(name, port, marks=[pytest.mark.full] if name in SLOW and port != INGRESS else [])
    for name, (ports, _, _) in FLOODS.items()
    for port in ports
]


def with_alpn(protocol):
    context = tls_context()
    context.set_alpn_protocols([protocol])
    return context


def connect(port):
    if port == INGRESS:
        return http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)
    return http.client.HTTPSConnection("127.0.0.1", port, timeout=TIMEOUT, context=with_alpn("http/1.1"))


def status_of(connection, *request):
    with contextlib.suppress(*CONNECTION_ERRORS):
        connection.request(*request)
        response = connection.getresponse()
        response.read()
        return response.status


def is_served(connection, credentials):
    if connection.port == API:
        large = json.dumps(manifest("ConfigMap", "large", data={"a": "x" * 900_000}))
        return status_of(connection, "POST", MAPS + "?dryRun=All", large, credentials) == 201
    return status_of(connection, "GET", "/healthz", None, credentials) == (200 if connection.port == KUBELET else 404)


@pytest.fixture(scope="module", autouse=True)
def many_files():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


@pytest.fixture(scope="module", autouse=True)
def one_arena():
    """As with a memory limit of up to 1 GiB. Otherwise the peak includes what each thread has freed after earlier floods."""
    os.environ["MALLOC_ARENA_MAX"] = "1"


@pytest.fixture(scope="module")
def credentials(server):
    """The headers of a client that all three ports serve."""
    run("ip", "address", "add", BACKEND, "dev", "lo")
    server.api.create(WEB, binding("client", "cluster-admin", "system:serviceaccount:default:default"))
    headers = {"Content-Type": "application/json", "Authorization": "Bearer " + server.api.token("default")}
    for port in API, KUBELET, INGRESS:
        wait_for(f"port {port}", lambda: is_served(connect(port), headers))
    return headers


@pytest.fixture(scope="module")
def check_memory(server, credentials):
    proxy = int(run("pgrep", "-P", server.process.pid, "-f", "ingress-proxy").stdout)
    baseline = {pid: peak_kib(pid) for pid in (server.process.pid, proxy)}

    def check():
        assert server.running
        for pid, before in baseline.items():
            assert peak_kib(pid) - before < MAX_GROWTH_MB * 1024

    return check


@pytest.fixture
def keep():
    """Takes a socket, and keeps it open until the end of the test."""
    with contextlib.ExitStack() as sockets:
        yield sockets.enter_context


@pytest.fixture
def flood(server, credentials, check_memory, keep):
    def flood(port, count, payload):
        established = [connect(API), connect(KUBELET)]
        assert all(is_served(one, credentials) for one in established)
        tls = with_alpn("h2" if payload.startswith(b"PRI") else "http/1.1")
        for _ in range(count):
            client = keep(socket.create_connection(("127.0.0.1", port), TIMEOUT))
            with contextlib.suppress(ConnectionError, ssl.SSLError):  # the server may close it at any time
                if port != INGRESS and not payload.startswith(b"\x16"):
                    client = keep(tls.wrap_socket(client))
                client.sendall(payload)
            check_memory()
        server.kubectl("get", "--raw=/api")  # a new HTTP/2 client with a certificate
        assert all(is_served(one, credentials) for one in established), "an authenticated connection was dropped"
        wait_for("a new client to be served", lambda: is_served(connect(port), credentials), 10)
        check_memory()

    return flood


@pytest.fixture
def open_stream(credentials, keep):
    """Sends headers through the ingress proxy, and the head of a response back. Returns the sockets at both ends."""
    listener = keep(socket.create_server((BACKEND, 8080)))

    def open_stream(headers, response):
        client = keep(socket.create_connection(("127.0.0.1", INGRESS), TIMEOUT))
        client.sendall(b"GET / HTTP/1.1\r\nHost: web.example\r\n%s\r\n\r\n" % headers)
        poll = select.poll()
        for one in listener, client:
            poll.register(one, select.POLLIN)
        if listener.fileno() not in dict(poll.poll(TIMEOUT * 1000)):
            return None
        backend = keep(listener.accept()[0])
        backend.recv(65536)
        backend.sendall(b"HTTP/1.1 %s\r\n\r\n" % response)
        assert client.recv(4096).startswith(b"HTTP/1.1 " + response[:3])
        return client, backend

    wait_for("the proxy to know the endpoint", lambda: open_stream(b"A: b", b"204 No Content\r\nConnection: close"))
    return open_stream


@pytest.mark.parametrize("name, port", CASES)
def test_a_flood_stays_within_the_budget(flood, name, port):
    _, count, payload = FLOODS[name]
    flood(port, count, payload())


def test_websockets_survive_a_flood(flood, open_stream):
    upgrade = b"\r\nConnection: Upgrade\r\nUpgrade: websocket"
    # With its cookie, the tunnel is both the largest and the longest idle connection.
    client, backend = open_stream(b"Cookie: " + b"c" * 12_000 + upgrade, b"101 Switching Protocols" + upgrade)
    flood(INGRESS, 3000, HEAD + b"X: " + b"v" * 20_000)
    backend.sendall(b"x")
    assert client.recv(1) == b"x"


@pytest.mark.full
def test_many_event_streams_stay_open(open_stream):
    streams = [open_stream(b"Cookie: " + b"c" * 1000, b"200 OK\r\nTransfer-Encoding: chunked") for _ in range(4000)]
    assert all(streams)
    for client, backend in streams:
        backend.sendall(b"1\r\nx\r\n")
        assert b"x" in client.recv(4096)


@pytest.mark.full
def test_many_clients_can_authenticate_late(server, credentials, keep):
    """The server closes a connection that is idle for 120 s, and the handshakes can take longer. So after every 45 s of
    handshakes, each client sends a request without credentials, after which it is still anonymous."""
    anonymous, clients = server.api.as_user(), []

    def request_on_all(headers):
        for start in range(0, len(clients), 50):  # on a busy machine, single round trips are slow
            batch = clients[start : start + 50]
            for client in batch:
                client.request("GET", "/version", None, headers)
            for client in batch:
                response = client.getresponse()
                assert response.status == 200 and response.read() and not response.will_close

    refreshed = time.monotonic()
    with futures.ThreadPoolExecutor(10) as pool:
        while len(clients) < 5000:
            if time.monotonic() - refreshed > 45:
                request_on_all({})
                refreshed = time.monotonic()
            clients += [keep(contextlib.closing(one)) for one in pool.map(anonymous.connect, [TIMEOUT] * 50)]
    request_on_all(credentials)


@pytest.mark.parametrize("fields", [POST, b"\x82\x87\x04\x08/version\x01\x01h"], ids=["refused", "public"])
def test_an_http2_connection_ends_after_an_anonymous_request(server, fields):
    request = frame(HEADERS, END_HEADERS | END_STREAM, 1, fields)
    with with_alpn("h2").wrap_socket(socket.create_connection(("127.0.0.1", API), TIMEOUT)) as connection:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, b"") + request)
        received, kinds = connection.makefile("rb").read(), set()
    while received:
        kinds.add(received[3])
        received = received[9 + int.from_bytes(received[:3], "big") :]
    assert {HEADERS, DATA, GOAWAY} <= kinds
