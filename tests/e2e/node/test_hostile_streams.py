"""Under a memory limit, a tenant's exec, attach, port-forward and proxy streams neither end the server nor keep another tenant out.

With arguments: only the named steps."""
import contextlib
import pathlib
import re
import resource
import socket
import struct
import sys
import zlib

import harness
from harness import busybox_pod, check, wait_for
from memory_cgroup import limit_memory
from rest import RestCluster

LIMIT = 256 << 20
SESSIONS = LIMIT // 8 // (256 << 10)  # that fit: see docs/reference/limits.md
# Port 81 accepts connections and never reads; port 82 first agrees to an upgrade.
LISTENERS = r"""httpd -p 80 -h /www; busybox nc -ll -p 81 -e sleep 1000 &
busybox nc -ll -p 82 -e sh -c 'echo -ne "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n"; exec sleep 1000'"""
WEBSOCKET = "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: "

harness.fetch_kubectl()
harness.enter_namespace()
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
cluster = RestCluster(users=["hostile", "quiet"])
cluster.flags[1] = "dns,ingress"  # the value of --disable
limit_memory(cluster, LIMIT)
connections = []


def upgrade(user, subresource, headers):
    """Asks for a stream to the pod in the namespace that is named like the user. Returns the status and the connection."""
    connection = cluster.tls.wrap_socket(socket.create_connection(("127.0.0.1", 6443), 60))
    connections.append(connection)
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


def others_are_served():
    assert cluster.process.poll() is None, "the server ended"
    status, connection = upgrade(
        "quiet", "box/exec?command=echo&command=served&stdout=1", WEBSOCKET + "v5.channel.k8s.io"
    )
    assert status == 101 and read_until(connection, b"served"), f"another tenant's exec: status {status}"
    forward = Spdy("quiet")
    forward.send(forward.pair(80) + forward.data(b"GET / HTTP/1.0\r\n\r\n"))
    assert read_until(forward.connection, b"busybox says hello"), "another tenant's port-forward"
    peak = int(re.search(r"VmHWM:\s*(\d+)", harness.text_of(f"/proc/{cluster.process.pid}/status"))[1]) << 10
    harness.check_memory(peak < LIMIT * 3 // 4, f"the server used {peak >> 20} MiB")
    while connections:
        connections.pop().close()


def start():
    cluster.start(60)
    cluster.import_busybox()
    for user in "hostile", "quiet":
        cluster.kubectl("create", "namespace", user)
        cluster.kubectl("create", "rolebinding", user, "-n", user, "--clusterrole=edit", f"--user={user}")
        wait_for(
            "a ServiceAccount",
            lambda: cluster.kubectl("get", "serviceaccount/default", "-n", user, ok=False).returncode == 0,
        )
        cluster.apply(busybox_pod("box", LISTENERS, {"stdin": True}, user))
    cluster.kubectl("wait", "pods", "--all", "-A", "--for=condition=Ready", "--timeout=120s")


def repeated_header_names():
    for options in (
        {},
        {"tunneled": True},
        {"subresource": "box/attach?stdout=1", "protocol": "v4.channel.k8s.io"},
        {"subresource": "box/exec?command=true&stdout=1", "protocol": "v4.channel.k8s.io"},
    ):
        for size in 32000, 4000:
            spdy = Spdy("hostile", **options)
            assert spdy.status == 101, f"{options}: status {spdy.status}"
            spdy.send(spdy.syn_stream((b"n" * size, bytes(size))))
            read_until(spdy.connection)
    others_are_served()


def unpaired_streams():
    for size, refusal in (8000, b"request ID is too long"), (200, b"too many exec, attach and port-forward streams"):
        spdy = Spdy("hostile")
        spdy.send(b"".join(spdy.half(b"error", 80, b"%d" % i + b"x" * size) for i in range(1000)))
        assert read_until(spdy.connection, refusal), f"request IDs of {size} bytes were not refused"
    others_are_served()


def stalled_connections():
    spdy = Spdy("hostile")
    spdy.send(b"".join(spdy.pair(81) + spdy.data(bytes(1000)) for _ in range(400)))
    assert read_until(spdy.connection, b"too many exec, attach and port-forward streams"), "no connection was refused"
    others_are_served()
    status, _ = upgrade(
        "hostile", "box/portforward?ports=" + ",".join(["80"] * 20_000), WEBSOCKET + "v4.channel.k8s.io"
    )
    assert status == 400, f"20,000 ports: status {status}"


def unfinished_messages():
    """The process never reads, so these sessions do not notice that their clients leave. Only another tenant's need ends them."""
    for _ in range(2 * SESSIONS):
        status, connection = upgrade(
            "hostile", "box/exec?command=sleep&command=1000&stdin=1", WEBSOCKET + "v4.base64.channel.k8s.io"
        )
        if status != 101:
            break
        connection.sendall(message(b"0", first=0x01))
        fill(connection, message(b"A" * 60_000, first=0x00))
    assert status == 429, f"status {status}"
    descriptors = open_pipes()
    others_are_served()
    wait_for("a displaced session to end", lambda: open_pipes() < descriptors)


def open_pipes():
    count = 0
    for entry in pathlib.Path(f"/proc/{cluster.process.pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            count += str(entry.readlink()).startswith("pipe:")
    return count


def proxied_upgrades():
    def evictions():
        return harness.metric_value(cluster.expect(200, "GET", "/metrics").decode(), "skiff_http_evictions_total")

    before = evictions()
    for _ in range(LIMIT // 4 // (96 << 10)):
        with contextlib.suppress(OSError):
            upgrade("hostile", "box:82/proxy/", "Upgrade: x")
    wait_for(
        "relays to count against the budget for connections",
        lambda: upgrade("hostile", "box:82/proxy/", "Upgrade: x") and evictions() > before,
    )
    others_are_served()


STEPS = [repeated_header_names, unpaired_streams, stalled_connections, unfinished_messages, proxied_upgrades]
sys.exit(
    harness.run_steps(
        "hostile_streams", [start] + [s for s in STEPS if s.__name__ in sys.argv or not sys.argv[1:]], cluster
    )
)
