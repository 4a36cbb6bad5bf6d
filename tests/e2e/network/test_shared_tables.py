"""A client or namespace that fills a table of cluster DNS, the userspace proxy or the Ingress proxy does not keep others out.

With arguments: only the named steps."""
import concurrent.futures
import contextlib
import json
import resource as limits
import socket
import struct
import subprocess
import sys
import threading

import harness
from harness import check, wait_for
from ingress_fixtures import ingress, request, resource, serve, service
from memory_cgroup import limit_memory
from rest import RestCluster

BACKEND, HOSTILE, QUIET = "192.0.2.10", "192.0.2.20", "192.0.2.30"
DNS, TCP, UDP = ("10.43.0.10", 53), ("10.43.9.1", 80), ("10.43.9.2", 80)
INGRESSES = "/apis/networking.k8s.io/v1/namespaces/{}/ingresses"

harness.fetch_kubectl()
harness.enter_namespace()
limits.setrlimit(limits.RLIMIT_NOFILE, (limits.getrlimit(limits.RLIMIT_NOFILE)[1],) * 2)
cluster = RestCluster()
cluster.flags[:2] = ["--proxy-mode", "userspace"]  # in place of --disable
limit_memory(cluster, 256 << 20)  # makes the tables small
sockets, unanswered, held = [], [], []


def connect(source, target, kind=socket.SOCK_STREAM):
    connection = socket.socket(socket.AF_INET, kind)
    sockets.append(connection)
    connection.settimeout(harness.slowdown.scaled(10))
    connection.bind((source, 0))
    connection.connect(target)
    return connection


def close_all():
    while sockets:
        sockets.pop().close()


def query(name):
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return struct.pack(">6H", 1, 0x100, 1, 0, 0, 0) + labels + b"\0\0\1\0\1"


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
    if b"\4slow" in packet:
        return unanswered.append(packet)
    server.sendto(packet[:2] + b"\x81\x83" + packet[4:], client)


def silent_server(server):
    """Agrees to upgrades, and otherwise only collects the first bytes of each connection."""
    connection = server.accept()[0]
    with contextlib.suppress(OSError):
        held.append((connection, connection.recv(4096)))
        connection.sendall(
            b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n" if b"Upgrade" in held[-1][1] else b"H"
        )


def create(namespace, *objects):
    cluster.kubectl("create", "-n", namespace, "-f", "-", stdin="".join(map(json.dumps, objects)))


def start():
    for address in BACKEND, HOSTILE, QUIET:
        subprocess.run(["ip", "address", "add", address, "dev", "lo"], check=True)
    # `ip netns exec` gives the test a mount namespace of its own.
    (cluster.data / "resolv.conf").write_text(f"nameserver {BACKEND}\noptions timeout:1 attempts:1\n")
    subprocess.run(["mount", "--bind", cluster.data / "resolv.conf", "/etc/resolv.conf"], check=True)
    in_background(name_server, datagram_server(53))
    in_background(lambda server: server.sendto(*server.recvfrom(100)), datagram_server(7))
    in_background(silent_server, socket.create_server((BACKEND, 9), backlog=1000))
    serve(BACKEND, 8080)
    cluster.start(60)
    for namespace in "hostile", "quiet":
        cluster.kubectl("create", "namespace", namespace)
        create(namespace, *service("echo", [BACKEND], 8080), *service("silent", [BACKEND], 9))
    tcp, udp = service("tcp", [BACKEND], 9), service("udp", [BACKEND], 7, protocol="UDP")
    tcp[0]["spec"]["clusterIP"], udp[0]["spec"]["clusterIP"] = TCP[0], UDP[0]
    create("default", *tcp, *udp)


def dns_connections():
    def request(connection):
        packet = query("kubernetes.default.svc.cluster.local")
        with contextlib.suppress(ConnectionError):
            connection.sendall(struct.pack(">H", len(packet)) + packet)
            return connection.recv(1500).endswith(socket.inet_aton("10.43.0.1"))

    wait_for("cluster DNS", lambda: request(connect(QUIET, DNS)))
    for _ in range(600):
        request(connect(HOSTILE, DNS))
    assert request(connect(QUIET, DNS)), "another client's query over TCP"
    close_all()


def dns_forwarding():
    hostile, quiet = (connect(source, DNS, socket.SOCK_DGRAM) for source in (HOSTILE, QUIET))
    # Queries expire, so the other client asks repeatedly while the table fills up.
    for batch in range(60):
        for i in range(50):
            hostile.send(query(f"{batch}-{i}.slow"))
        quiet.send(query(f"{batch}.example"))
        assert quiet.recv(1500)[3] & 15 == 3, f"another client's query failed after {batch * 50} slow ones"
    close_all()


def service_connections():
    def is_relayed(source):
        with contextlib.suppress(OSError):
            connection = connect(source, TCP)
            connection.sendall(b"?")
            return connection.recv(1) == b"H"

    wait_for("the Service", lambda: is_relayed(QUIET))
    assert not all(is_relayed(HOSTILE) for _ in range(1000)), "connections are not limited"
    assert is_relayed(QUIET), "another client's connection"
    close_all()


def service_datagrams():
    def is_echoed(connection):
        with contextlib.suppress(OSError):
            connection.send(b"?")
            return connection.recv(1) == b"?"

    wait_for("the Service", lambda: is_echoed(connect(QUIET, UDP, socket.SOCK_DGRAM)))
    for port in range(10_000, 15_000):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as connection:
            connection.settimeout(harness.slowdown.scaled(10))
            connection.bind((HOSTILE, port))
            connection.connect(UDP)
            assert is_echoed(connection), f"flow {port - 10_000} was not relayed"
    assert is_echoed(connect(QUIET, UDP, socket.SOCK_DGRAM)), "another client's datagram"


def external_names():
    def many(name, urls):
        objects = [ingress(f"{name}{i}", {"auth-url": url}) for i, url in enumerate(urls)]
        with concurrent.futures.ThreadPoolExecutor(40) as pool:
            list(pool.map(lambda one: cluster.expect(201, "POST", INGRESSES.format("hostile"), one), objects))

    many("port", (f"http://echo.quiet.svc:{port}/" for port in range(1000, 1300)))
    many("name", (f"http://a{i}.slow/" for i in range(1010)))
    create(
        "quiet",
        ingress("outside", {"auth-url": f"http://{BACKEND}:8080/"}),
        ingress("inside", {"auth-url": "http://echo.quiet.svc/"}),
    )
    for host in "outside", "inside":
        wait_for(f"another namespace's auth-url {host} the cluster", lambda: request(host).status == 200)
    cluster.expect(200, "DELETE", INGRESSES.format("hostile"))


def mirrored_requests():
    create(
        "default",
        resource(
            "gateway.networking.k8s.io/v1",
            "Gateway",
            "web",
            spec={
                "gatewayClassName": "skiff",
                "listeners": [
                    {"name": "web", "port": 80, "protocol": "HTTP", "allowedRoutes": {"namespaces": {"from": "All"}}}
                ],
            },
        ),
    )
    for namespace in "hostile", "quiet":
        mirror = {"type": "RequestMirror", "requestMirror": {"backendRef": {"name": "silent", "port": 80}}}
        create(
            namespace,
            resource(
                "gateway.networking.k8s.io/v1",
                "HTTPRoute",
                "web",
                spec={
                    "parentRefs": [{"name": "web", "namespace": "default"}],
                    "hostnames": [namespace],
                    "rules": [{"filters": [mirror], "backendRefs": [{"name": "echo", "port": 80}]}],
                },
            ),
        )
        wait_for("the route", lambda: request(namespace).status == 200)
    for _ in range(210):
        request("hostile")
    request("quiet", "/copied")
    wait_for("another namespace's copy", lambda: any(b"/copied" in start for _, start in held))


def upgraded_connections():
    def tunnel(host):
        connection = connect("127.0.0.1", ("127.0.0.1", 80))
        connection.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n".encode())
        return connection if b" 101 " in connection.recv(4096) else None

    for namespace in "hostile", "quiet":
        create(namespace, ingress(f"{namespace}-tunnel", backend="silent"))
    oldest = wait_for("the Ingress", lambda: tunnel("hostile-tunnel"))
    for _ in range(350):
        tunnel("hostile-tunnel")
    wait_for("another namespace's tunnel", lambda: tunnel("quiet-tunnel"))
    assert oldest.recv(1) == b"", "no slot was freed for it"
    close_all()


STEPS = [
    dns_connections,
    dns_forwarding,
    service_connections,
    service_datagrams,
    external_names,
    mirrored_requests,
    upgraded_connections,
]
sys.exit(
    harness.run_steps(
        "shared_tables", [start] + [s for s in STEPS if s.__name__ in sys.argv or not sys.argv[1:]], cluster
    )
)
