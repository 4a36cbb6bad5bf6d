"""Under a memory limit, a tenant's log, exec, attach, port-forward and proxy streams neither end the server nor keep another tenant out."""
import contextlib
import http.client
import pathlib
import resource
import socket
import struct
import zlib

import pytest

from api import tls_context
from common import metric_value, wait_for
from manifests import binding, busybox_pod
from memory_cgroup import limit_memory
from node_state import memory_of
from nodes import Server
from pods import start_pods, wait_output

pytestmark = pytest.mark.release_build
LIMIT = 256 << 20
SESSIONS = LIMIT // 8 // (256 << 10)  # that fit: see docs/reference/limits.md
# Port 81 accepts connections and never reads; port 82 first agrees to an upgrade.
LISTENERS = r"""httpd -p 80 -h /www; busybox nc -ll -p 81 -e sleep 1000 &
busybox nc -ll -p 82 -e sh -c 'echo -ne "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n"; exec sleep 1000'"""
WEBSOCKET = "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: "
TOO_MANY = b"too many log, exec, attach and port-forward streams"


@pytest.fixture(scope="module")
def server():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    server = limit_memory(Server("--disable", "dns,ingress").with_users("hostile", "quiet"), LIMIT).start_node()
    for user in "hostile", "quiet":
        api = server.api.create_namespace(user)
        api.create(binding(user, "edit", user, "RoleBinding"))
        start_pods(api, busybox_pod("box", LISTENERS, {"stdin": True}))
        wait_output(api.as_user(user), "box", "busybox netstat -ltn | busybox grep -c ':8[012] '", "3\n")
    return server


def upgrade(user, subresource, headers):
    """Asks for a stream to the pod in the namespace that is named like the user. Returns the status and the connection."""
    connection = tls_context().wrap_socket(socket.create_connection(("127.0.0.1", 6443), 60))
    connection.sendall(
        f"GET /api/v1/namespaces/{user}/pods/{subresource} HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer {user}\r\n"
        f"Connection: Upgrade\r\n{headers}\r\n\r\n".encode()
    )
    head = b""
    while not head.endswith(b"\r\n\r\n") and (byte := connection.recv(1)):
        head += byte
    return int(head[9:12] or 0), connection


def message(payload, first=0x82):
    """A WebSocket frame, masked with zeros."""
    size = (
        bytes([0x80 | len(payload)])
        if len(payload) < 126
        else struct.pack(">BH", 0xFE, len(payload))
        if len(payload) < 65536
        else struct.pack(">BQ", 0xFF, len(payload))
    )
    return bytes([first]) + size + bytes(4) + payload


class Spdy:
    def __init__(self, user, subresource="box/portforward", protocol="portforward.k8s.io", tunneled=False):
        headers = (
            WEBSOCKET + "SPDY/3.1+" + protocol
            if tunneled
            else "Upgrade: SPDY/3.1\r\nX-Stream-Protocol-Version: " + protocol
        )
        self.status, self.connection = upgrade(user, subresource, headers)
        self.tunneled, self.compressor, self.stream = tunneled, zlib.compressobj(), -1

    def send(self, frames):
        with contextlib.suppress(OSError):  # the server may have closed it
            self.connection.sendall(message(frames) if self.tunneled else frames)

    def syn_stream(self, *fields):
        self.stream += 2
        plain = struct.pack(">I", len(fields)) + b"".join(
            struct.pack(">I", len(text)) + text for field in fields for text in field
        )
        body = (
            struct.pack(">IIH", self.stream, 0, 0)
            + self.compressor.compress(plain)
            + self.compressor.flush(zlib.Z_SYNC_FLUSH)
        )
        return struct.pack(">HHI", 0x8003, 1, len(body)) + body

    def half(self, kind, port, request):
        return self.syn_stream((b"streamtype", kind), (b"port", b"%d" % port), (b"requestid", request))

    def pair(self, port):
        request = b"%d" % self.stream
        return self.half(b"error", port, request) + self.half(b"data", port, request)

    def data(self, payload):
        return struct.pack(">II", self.stream, len(payload)) + payload


def read_until(connection, wanted=None):
    """Returns whether `wanted` arrived before the end of the connection."""
    seen = b""
    with contextlib.suppress(ConnectionError):
        while part := connection.recv(65536):
            seen += part
            if wanted and wanted in seen:
                return True
    return False


def fill(connection, chunk):
    """Sends until the connection takes no more, or a megabyte."""
    connection.settimeout(0)
    with contextlib.suppress(OSError):
        for _ in range((1 << 20) // len(chunk)):
            connection.sendall(chunk)


def check_others_are_served(server):
    assert server.running
    assert server.api.as_user("quiet").sh("box", "echo served", namespace="quiet") == "served\n"
    forward = Spdy("quiet")
    forward.send(forward.pair(80) + forward.data(b"GET / HTTP/1.0\r\n\r\n"))
    assert read_until(forward.connection, b"busybox says hello")
    assert memory_of(server.process.pid, "VmHWM") < LIMIT * 3 // 4


def open_pipes(server):
    count = 0
    for entry in pathlib.Path(f"/proc/{server.process.pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            count += str(entry.readlink()).startswith("pipe:")
    return count


@pytest.mark.parametrize("size", [32000, 4000])
@pytest.mark.parametrize(
    "options",
    [
        pytest.param({}, id="port-forward"),
        pytest.param({"tunneled": True}, id="tunneled"),
        pytest.param({"subresource": "box/attach?stdout=1", "protocol": "v4.channel.k8s.io"}, id="attach"),
        pytest.param({"subresource": "box/exec?command=true&stdout=1", "protocol": "v4.channel.k8s.io"}, id="exec"),
    ],
)
def test_repeated_header_names_end_the_connection(server, options, size):
    spdy = Spdy("hostile", **options)
    assert spdy.status == 101
    spdy.send(spdy.syn_stream((b"n" * size, bytes(size))))
    read_until(spdy.connection)
    check_others_are_served(server)


@pytest.mark.isolated
def test_unpaired_streams_are_limited(server):
    sessions = Spdy("hostile"), Spdy("hostile")
    for spdy, size, refusal in zip(sessions, (8000, 200), (b"request ID is too long", TOO_MANY)):
        spdy.send(b"".join(spdy.half(b"error", 80, b"%d" % i + b"x" * size) for i in range(1000)))
        assert read_until(spdy.connection, refusal)
    check_others_are_served(server)


def test_thousands_of_ports_are_refused(server):
    ports = ",".join(["80"] * 20_000)
    assert upgrade("hostile", f"box/portforward?ports={ports}", WEBSOCKET + "v4.channel.k8s.io")[0] == 400


@pytest.mark.isolated
def test_log_streams_are_limited(server):
    hostile = server.api.in_namespace("hostile").as_user("hostile")

    def send(path):
        connection = stack.enter_context(contextlib.closing(hostile.connect()))
        connection.request("GET", path, headers=hostile.headers)
        return connection

    def follow():
        return send(hostile.path("pod", "box", subresource="log", follow="true")).getresponse()

    with contextlib.ExitStack() as stack:
        *served, refused = [follow() for _ in range(SESSIONS + 1)]
        assert {response.status for response in served} == {200}
        assert refused.status == 429 and TOO_MANY in refused.read()
        hostile.wait_event("box", "TooManyStreams")
        # The server counts them too, together with proxied requests.
        for _ in range((LIMIT >> 20) - SESSIONS):
            send(hostile.path("pod", "box:81", subresource="proxy/"))
        wait_for("the user's limit", lambda: b"this user has too many" in follow().read())
        check_others_are_served(server)
        with pytest.raises(http.client.IncompleteRead):
            served[0].read()


def stall_connections(server):
    spdy = Spdy("hostile")
    spdy.send(b"".join(spdy.pair(81) + spdy.data(bytes(1000)) for _ in range(400)))
    assert read_until(spdy.connection, TOO_MANY)
    check_others_are_served(server)


def leave_messages_unfinished(server):
    """The process never reads, so these sessions do not notice that their clients leave. Only another tenant's need ends them."""
    request, held = ("box/exec?command=sleep&command=1000&stdin=1", WEBSOCKET + "v4.base64.channel.k8s.io"), []
    wait_for("the end of earlier sessions", lambda: upgrade("hostile", *request)[0] == 101)
    for _ in range(2 * SESSIONS):
        status, connection = upgrade("hostile", *request)
        if status != 101:
            break
        held.append(connection)
        connection.sendall(message(b"0", first=0x01))
        fill(connection, message(b"A" * 60_000, first=0x00))
    assert status == 429
    server.api.in_namespace("hostile").wait_event("box", "TooManyStreams")
    before = open_pipes(server)
    check_others_are_served(server)
    wait_for("a displaced session to end", lambda: open_pipes(server) < before, 30)


def hold_proxied_upgrades(server):
    def evictions():
        return metric_value(server.api.text("/metrics"), "skiff_http_evictions_total")

    def hold():
        held.append(upgrade("hostile", "box:82/proxy/", "Upgrade: x"))

    before, held = evictions(), []
    for _ in range(LIMIT // 4 // (96 << 10)):
        with contextlib.suppress(OSError):
            hold()
    wait_for("relays to count against the budget for connections", lambda: hold() or evictions() > before)
    check_others_are_served(server)


@pytest.mark.full
@pytest.mark.isolated
def test_memory_suffices_while_the_budgets_for_sessions_and_connections_fill_up(server):
    stall_connections(server)
    leave_messages_unfinished(server)
    hold_proxied_upgrades(server)


@pytest.mark.full
@pytest.mark.isolated
def test_server_stops_cleanly_although_a_process_does_not_read_its_input(server):
    _, connection = upgrade("hostile", "box/exec?command=sleep&command=1000&stdin=1", WEBSOCKET + "v4.channel.k8s.io")
    connection.settimeout(5)
    with pytest.raises(TimeoutError):
        for _ in range(10_000):
            connection.sendall(message(bytes(60_000)))
    server.stop()
