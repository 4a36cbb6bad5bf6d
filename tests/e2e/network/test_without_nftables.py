"""The userspace proxy on a host without nftables: TCP, UDP, session affinity, and no traffic to
unready endpoints."""
import socket
import threading

import pytest

from common import sh, wait_equal, wait_for
from ingress_fixtures import endpoint_slice
from manifests import manifest
from networks import exchange, traffic
from nodes import Server

HERE = "10.42.0.1"  # the node's address on the pods' bridge: endpoints are servers in this process
PORTS = (9001, 9002)
TCP, STICKY, UDP, EMPTY = "10.43.9.1", "10.43.9.2", "10.43.9.3", "10.43.9.4"


def serve_tcp(port):
    server = socket.create_server((HERE, port), backlog=100)
    while True:
        with server.accept()[0] as client:
            client.sendall(str(port).encode())


def serve_udp(port):
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((HERE, port))
    while True:
        server.sendto(str(port).encode(), server.recvfrom(100)[1])


def service(name, address, protocol="TCP", **more):
    return manifest("Service", name, spec={"clusterIP": address, "ports": [{"port": 80, "protocol": protocol}], **more})


def endpoint(of, port, ready=True):
    return endpoint_slice(of, [HERE], port, f"-{port}", ready, protocol="UDP" if of == "udp" else "TCP")


def request(address):
    """Returns the port of the endpoint that responded, or 0."""
    try:
        with socket.create_connection((address, 80), 3) as connection:
            connection.settimeout(30)
            return int(connection.recv(10) or 0)
    except OSError:
        return 0


def request_udp(timeout=1, client=None):
    return int(exchange(client or socket.socket(type=socket.SOCK_DGRAM), (UDP, 80), timeout=timeout) or 0)


@pytest.fixture(scope="module", autouse=True)
def server():
    server = Server("--proxy-mode", "userspace").start_node()
    for port in PORTS:
        for serve in (serve_tcp, serve_udp):
            threading.Thread(target=serve, args=(port,), daemon=True).start()
    server.api.create(
        service("tcp", TCP),
        service("sticky", STICKY, sessionAffinity="ClientIP"),
        service("udp", UDP, "UDP"),
        service("empty", EMPTY),
        *(endpoint(name, port) for name in ("sticky", "udp", "tcp") for port in PORTS),
    )
    wait_for("the Services", lambda: request(TCP) and request(STICKY) and request_udp())
    wait_equal(lambda: {request(TCP) for _ in range(30)}, set(PORTS))
    return server


def test_affinity_keeps_a_client_at_one_endpoint():
    first = wait_for("an answer", lambda: request(STICKY))
    assert {request(STICKY) for _ in range(30)} == {first}


def test_a_service_without_endpoints_refuses_connections():
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((EMPTY, 80), 3)


@pytest.mark.parametrize(
    "damage",
    ["link del veth-skiff-svc", "link set veth-skiff-svc down", "addr flush dev veth-skiff-svc", f"route del {TCP}"],
)
def test_the_link_to_service_ips_is_restored(server, damage):
    before = server.log().count("restored the link")
    sh("ip " + damage)
    wait_for("the repair", lambda: server.log().count("restored the link") > before)
    wait_for("TCP and UDP", lambda: request(TCP) and request_udp())


def test_udp_flows_leave_removed_endpoints(server):
    client = socket.socket(type=socket.SOCK_DGRAM)
    first = wait_for("an answer", lambda: request_udp(client=client))
    assert {request_udp(10, client) for _ in range(10)} == {first}
    server.api.apply(endpoint("udp", first, ready=False))
    wait_equal(lambda: request_udp(client=client), sum(PORTS) - first)


@pytest.mark.full
def test_no_request_is_lost_or_misrouted(server):
    with traffic(lambda: request(TCP) in PORTS, True, threads=4, pause=0.002):
        for port in PORTS * 2:
            server.api.apply(endpoint("tcp", port, ready=False))
            wait_for("the removal of the endpoint", lambda: all(request(TCP) != port for _ in range(100)))
            assert {request(TCP) for _ in range(500)} == set(PORTS) - {port}
            server.api.apply(endpoint("tcp", port))
            wait_for("the return of the endpoint", lambda: any(request(TCP) == port for _ in range(10)))
