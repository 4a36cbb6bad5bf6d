"""No connection to a Service fails while its number of endpoints changes. A packet that is in the nftables rules
during a commit sees the old rules and the new map elements."""
import multiprocessing
import socket
import struct
import time

import pytest

from common import TIMEOUT, sh, wait_for
from ingress_fixtures import endpoint_slice
from manifests import PORT, manifest
from networks import NODE, add_local_addresses, add_uplink
from nodes import Server

ADDRESSES = [f"198.51.100.{n}" for n in range(11, 15)]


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


@pytest.mark.full
def test_no_connection_fails():
    add_uplink()
    add_local_addresses(*ADDRESSES)
    api = Server("--disable", "kubelet,network,dns,ingress,controllers,scheduler").start().api
    service = api.create(
        manifest("Service", "web", spec={"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]})
    )
    api.create(endpoint_slice("web", ADDRESSES[:3], PORT))
    listener = socket.create_server(("", PORT))
    frontends = [(service["spec"]["clusterIP"], 80), (NODE, 30080)]
    wait_for("the Service", lambda: "198.51.100.13" in sh("nft list ruleset"))
    done, results = multiprocessing.Event(), multiprocessing.Queue()
    client = multiprocessing.Process(target=connect_until, args=(done, listener, frontends, results), daemon=True)
    client.start()
    for change in range(1000):
        api.patch("endpointslice", "web", endpoint_slice("web", ADDRESSES[: 4 - change % 2], PORT))
        time.sleep(0.01)  # or the proxy would merge the changes
    done.set()
    attempted, failed = results.get(timeout=TIMEOUT)
    assert attempted > 0 and failed == 0
