"""No connection to a Service fails while its number of endpoints changes. A packet that is in the nftables rules
during a commit sees the old rules and the new map elements."""
import http.client
import json
import multiprocessing
import socket
import struct
import sys
import time

import harness
from harness import check, wait_for
from node_network import NODE, PORT, sh
from rest import RestCluster

harness.fetch_kubectl()
harness.enter_namespace()
cluster = RestCluster()
cluster.flags[1] = "kubelet,network,dns,ingress,controllers,scheduler"
CHANGES, NODE_PORT = 1000, 30080
SLICE = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
ADDRESSES = [f"198.51.100.{n}" for n in range(11, 15)]


def endpoints(count):
    return [{"addresses": [address]} for address in ADDRESSES[:count]]


def connect(listener, frontend):
    with socket.socket() as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # frees the port at once
        client.settimeout(20)
        if client.connect_ex(frontend) != 0:
            return False
        listener.accept()[0].close()
        return True


def connect_until(done, listener, frontends, results):
    attempted = failed = 0
    while not done.is_set():
        for frontend in frontends * 50:
            attempted += 1
            failed += not connect(listener, frontend)
    results.put((attempted, failed))


def no_connection_fails():
    sh(
        f"ip link add uplink type veth && ip addr add {NODE}/24 dev uplink && ip link set uplink up && ip route add default dev uplink"
    )
    for address in ADDRESSES:
        sh(f"ip addr add {address}/32 dev lo")
    cluster.start()
    service = cluster.expect(
        201,
        "POST",
        "/api/v1/namespaces/default/services",
        {"metadata": {"name": "web"}, "spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": NODE_PORT}]}},
    )
    cluster.expect(
        201,
        "POST",
        SLICE,
        {
            "metadata": {"name": "web", "labels": {"kubernetes.io/service-name": "web"}},
            "addressType": "IPv4",
            "ports": [{"port": PORT}],
            "endpoints": endpoints(3),
        },
    )
    listener = socket.create_server(("", PORT))
    frontends = [(service["spec"]["clusterIP"], 80), (NODE, NODE_PORT)]
    wait_for("the Service", lambda: "198.51.100.13" in sh("nft list ruleset"))
    done, results = multiprocessing.Event(), multiprocessing.Queue()
    client = multiprocessing.Process(target=connect_until, args=(done, listener, frontends, results), daemon=True)
    client.start()
    api = http.client.HTTPSConnection("127.0.0.1", 6443, timeout=30, context=cluster.tls)
    for change in range(CHANGES):
        api.request(
            "PATCH",
            SLICE + "/web",
            json.dumps({"endpoints": endpoints(4 - change % 2)}),
            {"Authorization": "Bearer admin", "Content-Type": "application/merge-patch+json"},
        )
        response = api.getresponse()
        assert response.read() and response.status == 200, f"status {response.status}"
        time.sleep(0.01)  # or the proxy would merge the changes
    done.set()
    attempted, failed = results.get(timeout=60)
    print(f"     {attempted} connections during {CHANGES} changes")
    assert attempted > 0 and failed == 0, f"{failed} of {attempted} connections failed"


sys.exit(harness.run_steps("endpoint_churn", [no_connection_fails], cluster))
