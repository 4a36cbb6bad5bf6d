"""The userspace proxy on a host without nftables: TCP, UDP, session affinity, and no traffic to
unready endpoints."""
import collections
import json
import socket
import subprocess
import threading
import time

import harness
from harness import check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = harness.Cluster(flags=["--proxy-mode", "userspace"])

HERE = "10.42.0.1"  # the node's address on the pods' bridge: endpoints are servers in this process
PORTS = (9001, 9002)
TCP, STICKY, UDP, EMPTY = "10.43.9.1", "10.43.9.2", "10.43.9.3", "10.43.9.4"
request_counts = collections.Counter()  # by port


def serve_tcp(port):
    server = socket.create_server((HERE, port), backlog=100)
    while True:
        client = server.accept()[0]
        request_counts[port] += 1
        client.sendall(str(port).encode())
        client.close()


def serve_udp(port):
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((HERE, port))
    while True:
        server.sendto(str(port).encode(), server.recvfrom(100)[1])


def service(name, address, protocol="TCP", **more):
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {"clusterIP": address, "ports": [{"port": 80, "protocol": protocol}], **more},
    }


def endpoint(of, port, ready=True, protocol="TCP"):
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "addressType": "IPv4",
        "metadata": {"name": f"{of}-{port}", "labels": {"kubernetes.io/service-name": of}},
        "ports": [{"name": "", "port": port, "protocol": protocol}],
        "endpoints": [{"addresses": [HERE], "conditions": {"ready": ready}}],
    }


def apply(*objects):
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def request(address):
    """Returns the port of the endpoint that responded, or 0."""
    try:
        with socket.create_connection((address, 80), 3) as connection:
            return int(connection.recv(10) or 0)
    except OSError:
        return 0


def request_udp(client):
    client.settimeout(1)
    try:
        client.sendto(b"?", (UDP, 80))
        return int(client.recv(10))
    except OSError:
        return 0


def services_route_to_all_endpoints():
    cluster.start()
    cluster.wait_for_node()
    for port in PORTS:
        for serve in (serve_tcp, serve_udp):
            threading.Thread(target=serve, args=(port,), daemon=True).start()
    apply(
        service("tcp", TCP),
        service("sticky", STICKY, sessionAffinity="ClientIP"),
        service("udp", UDP, "UDP"),
        service("empty", EMPTY),
        *(endpoint(name, port) for name in ("tcp", "sticky") for port in PORTS),
        *(endpoint("udp", port, protocol="UDP") for port in PORTS),
    )
    wait_for("both answer", lambda: {request(TCP) for _ in range(30)} == set(PORTS))
    wait_for("with affinity one does", lambda: request(STICKY))
    assert len({request(STICKY) for _ in range(30)}) == 1, "a client is led elsewhere in spite of affinity"
    try:
        socket.create_connection((EMPTY, 80), 3).close()
        assert False, "somebody answers for a service without endpoints"
    except ConnectionRefusedError:
        pass


def udp_flows_leave_removed_endpoints():
    client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    first = wait_for("an answer", lambda: request_udp(client))
    assert {request_udp(client) for _ in range(10)} == {first}, "a client's datagrams go here and there"
    apply(endpoint("udp", first, ready=False, protocol="UDP"))
    wait_for("the other answers", lambda: request_udp(client) == sum(PORTS) - first)


def the_link_to_service_ips_is_restored():
    for command in (
        "link del skiff-services",
        "link set skiff-services down",
        "addr flush dev skiff-services",
        f"route del {TCP}",
    ):
        before = cluster.log_file.read_text().count("restored the link")
        subprocess.run(["ip", *command.split()], check=True)
        wait_for(
            f"the repair after ip {command}", lambda: cluster.log_file.read_text().count("restored the link") > before
        )
        wait_for("TCP and UDP", lambda: request(TCP) and request_udp(socket.socket(socket.AF_INET, socket.SOCK_DGRAM)))


def no_request_is_lost_or_misrouted():
    responses, over = [], threading.Event()

    def visit():
        while not over.is_set():
            responses.append(request(TCP))
            time.sleep(0.002)

    traffic = [threading.Thread(target=visit) for _ in range(4)]
    for thread in traffic:
        thread.start()
    try:
        for port in PORTS * 2:
            apply(endpoint("tcp", port, ready=False))
            wait_for("the removal of the endpoint", lambda: all(request(TCP) != port for _ in range(100)))
            before = request_counts[port]
            time.sleep(1)
            assert request_counts[port] == before, f"{request_counts[port] - before} requests for an endpoint that is not ready"
            apply(endpoint("tcp", port))
            wait_for("the return of the endpoint", lambda: any(request(TCP) == port for _ in range(10)))
    finally:
        over.set()
        for thread in traffic:
            thread.join()
    assert len(responses) > 100 and all(responses), f"{responses.count(0)} of {len(responses)} requests had no answer"


raise SystemExit(
    harness.run_steps(
        "without_nftables",
        [
            services_route_to_all_endpoints,
            the_link_to_service_ips_is_restored,
            udp_flows_leave_removed_endpoints,
            no_request_is_lost_or_misrouted,
        ],
        cluster,
    )
)
