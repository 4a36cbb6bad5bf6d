"""The proxy computes a Service with more than 1,000 endpoints on a worker thread, and pauses after it. No change is lost."""
import re
import subprocess
import sys

import harness
from harness import wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = harness.Cluster(flags=["--disable", "kubelet,network,dns,ingress,controllers,scheduler,servicelb"])
SLICES, PER_SLICE = 30, 100
expected = {}  # the addresses of each slice


def endpoint_slice(n, version):
    expected[n] = [f"10.{200 + version}.{n}.{i + 1}" for i in range(PER_SLICE)]
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "addressType": "IPv4",
        "metadata": {"name": f"large-{n}", "labels": {"kubernetes.io/service-name": "large"}},
        "ports": [{"name": "", "port": 80}],
        "endpoints": [{"addresses": [address]} for address in expected[n]],
    }


def is_programmed():
    listed = subprocess.run(
        ["nft", "-nn", "list", "map", "ip", "skiff-proxy", "endpoints"], capture_output=True, text=True
    ).stdout
    return sorted(re.findall(r"10\.20\d\.\d+\.\d+", listed)) == sorted(sum(expected.values(), []))


def changes():
    cluster.start()
    cluster.apply(
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "large"}, "spec": {"ports": [{"port": 80}]}}
    )
    for version in range(3):
        cluster.apply(*(endpoint_slice(n, version) for n in range(0, SLICES, version + 1)))
        wait_for(f"version {version} of the endpoints", is_programmed)
    cluster.kubectl("delete", "service", "large")
    expected.clear()
    wait_for("the removal of the endpoints", is_programmed)


sys.exit(harness.run_steps("large_service", [changes], cluster))
