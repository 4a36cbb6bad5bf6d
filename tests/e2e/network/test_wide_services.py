"""The rules of Services with many ports and external IPs take little memory."""
import contextlib

import pytest

from common import http_get, wait_for
from ingress_fixtures import endpoint_slice, serve
from manifests import manifest
from memory_cgroup import peak_kib
from networks import add_local_addresses, add_uplink
from nodes import Server

pytestmark = [pytest.mark.release_build, pytest.mark.isolated, pytest.mark.full]
BACKEND = "192.0.2.80"
SERVICES, ADDRESSES, PORTS = 9, 100, 200


def answers(address, port):
    with contextlib.suppress(OSError):
        return http_get(address, port, timeout=0.5)[0] == 200


def test_a_frontend_takes_less_than_700_bytes_at_the_peak():
    add_uplink()
    add_local_addresses(BACKEND)
    serve(BACKEND, 8080)
    server = Server("--disable", "ingress,dns").start_node()
    before = peak_kib(server.process.pid)
    ports = [{"name": f"p{i}", "port": 10_000 + i, "targetPort": 8080} for i in range(PORTS)]
    for n in range(SERVICES):
        endpoints = endpoint_slice(f"s{n}", [BACKEND], 8080)
        endpoints["ports"] = [{"name": port["name"], "port": 8080} for port in ports]
        ips = [f"198.18.{n}.{i + 1}" for i in range(ADDRESSES)]
        server.api.create(endpoints, manifest("Service", f"s{n}", spec={"ports": ports, "externalIPs": ips}))
    for n in range(SERVICES):
        wait_for("the Service", lambda: answers(f"198.18.{n}.{ADDRESSES}", ports[-1]["port"]))
    growth_kib = peak_kib(server.process.pid) - before
    print(f"growth: {growth_kib >> 10} MiB")
    assert growth_kib < SERVICES * ADDRESSES * PORTS * 700 / 1024
