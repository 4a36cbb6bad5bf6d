"""A client or namespace that fills a table of cluster DNS, the userspace proxy or the Ingress proxy does not keep others out."""
import concurrent.futures
import contextlib
import resource
import socket
import struct
import threading

import pytest

from common import wait_equal, wait_for
from ingress_fixtures import gateway, ingress, request, route, serve, service, status
from manifests import manifest
from memory_cgroup import limit_memory
from networks import add_local_addresses, dns_query, exchange, override_file
from nodes import Server
from slowdown import scaled

pytestmark = pytest.mark.release_build
BACKEND, HOSTILE, QUIET = "192.0.2.10", "192.0.2.20", "192.0.2.30"
DNS, TCP, UDP = ("10.43.0.10", 53), ("10.43.9.1", 80), ("10.43.9.2", 80)


@pytest.fixture
def connect():
    """Its sockets stay open until the end of the test."""

    def connect(source, target, kind=socket.SOCK_STREAM):
        connection = sockets.enter_context(socket.socket(socket.AF_INET, kind))
        connection.settimeout(scaled(30))
        connection.bind((source, 0))
        connection.connect(target)
        return connection

    with contextlib.ExitStack() as sockets:
        yield connect


def in_background(loop, server):
    def forever():
        while True:
            loop(server)

    threading.Thread(target=forever, daemon=True).start()


def datagram_server(port):
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((BACKEND, port))
    return server


def name_server(server):
    """Never answers for the domain "slow", and knows no other name."""
    packet, client = server.recvfrom(1500)
    if b"\4slow" not in packet:
        server.sendto(packet[:2] + b"\x81\x83" + packet[4:], client)


def silent_server(server, held):
    """Agrees to upgrades, and otherwise only collects the first bytes of each connection."""
    connection = server.accept()[0]
    with contextlib.suppress(OSError):
        held.append((connection, connection.recv(4096)))
        connection.sendall(
            b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n" if b"Upgrade" in held[-1][1] else b"H"
        )


@pytest.fixture(scope="module")
def held():
    """The silent server's connections, each with its first bytes."""
    return []


@pytest.fixture(scope="module", autouse=True)
def api(held):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    add_local_addresses(BACKEND, HOSTILE, QUIET)
    override_file("/etc/resolv.conf", f"nameserver {BACKEND}\noptions timeout:5 attempts:1\n")
    in_background(name_server, datagram_server(53))
    in_background(lambda server: server.sendto(*server.recvfrom(100)), datagram_server(7))
    in_background(lambda server: silent_server(server, held), socket.create_server((BACKEND, 9), backlog=1000))
    serve(BACKEND, 8080)
    server = Server("--proxy-mode", "userspace")
    limit_memory(server, 256 << 20)  # makes the tables small
    api = server.start_node().api
    for namespace in "hostile", "quiet":
        api.create_namespace(namespace).create(*service("silent", [BACKEND], 9), *service("echo", [BACKEND], 8080))
    tcp, udp = service("tcp", [BACKEND], 9), service("udp", [BACKEND], 7, protocol="UDP")
    tcp[0]["spec"]["clusterIP"], udp[0]["spec"]["clusterIP"] = TCP[0], UDP[0]
    api.create(*tcp, *udp)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        wait_for("cluster DNS", lambda: exchange(client, DNS, dns_query()))
        wait_for("the Services", lambda: exchange(client, UDP) == b"?")
    return api


def test_dns_connections(connect):
    def resolves(source):
        connection, packet = connect(source, DNS), dns_query()
        with contextlib.suppress(ConnectionError):
            connection.sendall(struct.pack(">H", len(packet)) + packet)
            return connection.recv(1500).endswith(socket.inet_aton("10.43.0.1"))

    wait_for("cluster DNS", lambda: resolves(QUIET))
    for _ in range(600):
        resolves(HOSTILE)
    assert resolves(QUIET)


def test_dns_forwarding(connect):
    hostile, quiet = (connect(source, DNS, socket.SOCK_DGRAM) for source in (HOSTILE, QUIET))
    # Queries expire, so the other client asks repeatedly while the table fills up.
    for batch in range(60):
        for i in range(50):
            hostile.send(dns_query(f"{batch}-{i}.slow"))
        quiet.send(dns_query(f"{batch}.example"))
        assert quiet.recv(1500)[3] & 15 == 3, f"another client's query failed after {batch * 50} slow ones"


def test_service_connections(connect):
    def is_relayed(source):
        with contextlib.suppress(OSError):
            connection = connect(source, TCP)
            connection.sendall(b"?")
            return connection.recv(1) == b"H"

    wait_for("the Service", lambda: is_relayed(QUIET))
    assert not all(is_relayed(HOSTILE) for _ in range(1000)), "connections are not limited"
    assert is_relayed(QUIET), "another client's connection"


@pytest.mark.full
def test_service_datagrams():
    def is_echoed(source, port=0):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
            client.bind((source, port))
            client.connect(UDP)
            return exchange(client, UDP, timeout=10) == b"?"

    assert is_echoed(QUIET)
    for port in range(10_000, 15_000):
        assert is_echoed(HOSTILE, port)
    assert is_echoed(QUIET)


@pytest.mark.full
def test_external_names(api):
    hostile, quiet = api.in_namespace("hostile"), api.in_namespace("quiet")
    ports = [ingress(f"port{i}", {"auth-url": f"http://echo.quiet.svc:{1000 + i}/"}) for i in range(300)]
    names = [ingress(f"name{i}", {"auth-url": f"http://a{i}.slow/"}) for i in range(1010)]
    with concurrent.futures.ThreadPoolExecutor(40) as pool:
        list(pool.map(hostile.create, ports + names))
    quiet.create(ingress("outside", {"auth-url": f"http://{BACKEND}:8080/"}))
    quiet.create(ingress("inside", {"auth-url": "http://echo.quiet.svc/"}))
    for host in "outside", "inside":
        wait_equal(lambda: status(host), 200, seconds=30)  # sooner than the slow lookups end
    api.expect(200, "DELETE", hostile.path("ingress"))


def test_mirrored_requests(api, held):
    api.create(gateway("web", {"port": 80, "allowedRoutes": {"namespaces": {"from": "All"}}}))
    mirror = {"type": "RequestMirror", "requestMirror": {"backendRef": {"name": "silent", "port": 80}}}
    parents = [{"name": "web", "namespace": "default"}]
    for name in "hostile", "quiet":
        api.create(route("web", "web", "echo", filters=[mirror], parentRefs=parents, hostnames=[name]), namespace=name)
        wait_equal(lambda: status(name), 200)
    for _ in range(210):
        request("hostile")
    request("quiet", "/copied")
    wait_for("another namespace's copy", lambda: any(b"/copied" in start for _, start in held))
    api.in_namespace("hostile").wait_event("web", "TooManyMirroredRequests")


def test_upgraded_connections(api, connect):
    def tunnel(host):
        connection = connect("127.0.0.1", ("127.0.0.1", 80))
        connection.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n".encode())
        return connection if b" 101 " in connection.recv(4096) else None

    for namespace in "hostile", "quiet":
        api.create(ingress(f"{namespace}-tunnel", backend="silent"), namespace=namespace)
    wait_for("the proxy", lambda: status("other"))
    oldest = wait_for("the Ingress", lambda: tunnel("hostile-tunnel"))
    for _ in range(350):
        tunnel("hostile-tunnel")
    wait_for("another namespace's tunnel", lambda: tunnel("quiet-tunnel"), 30)  # sooner than idle tunnels end
    assert oldest.recv(1) == b"", "no slot was freed for it"
    api.in_namespace("hostile").wait_event("hostile-tunnel", "TooManyConnections")


@pytest.mark.full
@pytest.mark.isolated
def test_gateway_ports(api):
    def wide(name):
        listeners = [{"name": f"l{i}", "port": 8000 + i, "protocol": "HTTP"} for i in range(50)]
        spec = {"gatewayClassName": "skiff", "infrastructure": {"labels": {"a": "b"}}, "listeners": listeners}
        return manifest("Gateway", name, "gateway.networking.k8s.io/v1", spec=spec)

    def has_ports(one):
        return str(one.get("status")).count("skiff.io/OwnPort") == 50

    hostile, quiet = api.in_namespace("hostile"), api.in_namespace("quiet")
    api.wait("gatewayclass", "skiff", lambda one: "TLSRoute" in str(one))
    # On this small server, the proxy configuration of one namespace holds only half of the 2,000 listeners.
    for tenant, count in (hostile, 20), (api.create_namespace("second"), 19), (api.create_namespace("third"), 1):
        tenant.create(*(wide(f"g{i:02}") for i in range(count)))
        tenant.wait_list("gateway", lambda all_: sum(map(has_ports, all_)) == count, seconds=120)
    quiet.create(wide("g"))
    hostile.wait_event("g19", "TooManyPorts", seconds=120)
    quiet.wait("gateway", "g", has_ports, seconds=120)
    hostile.create(wide("g20"))
    hostile.wait_event("g20", "TrafficRefused", seconds=120)
