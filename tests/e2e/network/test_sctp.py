"""SCTP through a Service's cluster IP and node port."""
import socket

import pytest

from common import wait_for
from manifests import PORT, busybox_pod, service
from nodes import Server

SCTP = socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_SCTP


def reaches(listener, address, port):
    with socket.socket(*SCTP) as client:
        client.settimeout(3)
        try:
            client.connect((address, port))
            listener.accept()[0].send(b"hello")
            return client.recv(16) == b"hello"
        except OSError:
            return False


def test_a_service_routes_to_its_pod():
    try:
        socket.socket(*SCTP).close()
    except OSError:
        pytest.skip("this kernel has no SCTP: ./dev vm sctp runs the test under one that has")
    server = Server().start_node()
    server.api.create(busybox_pod("far", metadata={"labels": {"app": "far"}}))
    spec = server.api.create(service("far", "far", [{"port": 80, "protocol": "SCTP"}], type="NodePort"))["spec"]
    pod = server.api.wait_ready("far")
    listener = server.pod_network(pod).socket(*SCTP)  # no image here speaks SCTP
    listener.bind(("", PORT))
    listener.listen()
    wait_for("the Service's address", lambda: reaches(listener, spec["clusterIP"], 80))
    wait_for("its node port", lambda: reaches(listener, pod["status"]["hostIP"], spec["ports"][0]["nodePort"]))
