"""SCTP through a Service's cluster IP and node port. If the kernel lacks SCTP, use ./dev vm
sctp."""
import socket
import subprocess
import sys

import harness
from harness import Cluster, wait_for

try:
    socket.socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_SCTP).close()
except OSError:
    harness.skip("this kernel has no SCTP: ./dev vm sctp runs the test under one that has")
harness.fetch_kubectl()
harness.enter_namespace()

# No image here speaks SCTP: this listens in the pod's network for it.
LISTEN = """
import socket
server = socket.socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_SCTP)
server.bind(("", 9000))
server.listen()
while True:
    server.accept()[0].send(b"hello")
"""
cluster = Cluster()


def answers(address, port):
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_SCTP) as client:
        client.settimeout(3)
        try:
            client.connect((address, port))
            return client.recv(16) == b"hello"
        except OSError:
            return False


def a_service_routes_to_its_pod():
    cluster.start(90)
    cluster.kubectl("create", "deployment", "far", "--image=skiff/demo")
    service = cluster.json(
        "expose", "deployment", "far", "--protocol=SCTP", "--port=80", "--target-port=9000", "--type=NodePort"
    )
    cluster.kubectl("rollout", "status", "deployment/far")
    node = cluster.json("get", "pods")["items"][0]["status"]["hostIP"]
    inside = harness.children_of(cluster.shims()[0])[0]
    listener = subprocess.Popen(["nsenter", "-t", str(inside), "-n", sys.executable, "-c", LISTEN])
    try:
        wait_for("the Service's address", lambda: answers(service["spec"]["clusterIP"], 80))
        wait_for("its node port", lambda: answers(node, service["spec"]["ports"][0]["nodePort"]))
    finally:
        listener.kill()


sys.exit(harness.run_steps("sctp", [a_service_routes_to_its_pod], cluster))
