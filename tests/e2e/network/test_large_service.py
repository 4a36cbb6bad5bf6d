"""The proxy computes a Service with more than 1,000 endpoints on a worker thread, and pauses after it. No change is lost."""
import re

from common import sh, wait_for
from ingress_fixtures import endpoint_slice
from manifests import manifest
from nodes import Server

SLICES, PER_SLICE = 30, 100


def programmed():
    return sorted(re.findall(r"10\.20\d\.\d+\.\d+", sh("nft -nn list map ip skiff-proxy endpoints", ok=False)))


def has_picker(size):
    return f"chain service-ips/{size} " in sh("nft list chains ip")


def test_no_change_is_lost():
    api = Server("--disable", "kubelet,network,dns,ingress,controllers,scheduler,servicelb").start().api
    api.create(manifest("Service", "large", spec={"ports": [{"port": 80}]}))
    slices = {}
    for version in range(3):
        for n in range(0, SLICES, version + 1):
            slices[n] = [f"10.{200 + version}.{n}.{i + 1}" for i in range(PER_SLICE)]
            api.apply(endpoint_slice("large", slices[n], 80, f"-{n}"))
        wait_for(f"version {version} of the endpoints", lambda: programmed() == sorted(sum(slices.values(), [])))
    # Beside so many endpoints, the chain for a small pool is kept for its next use.
    api.create(manifest("Service", "small", spec={"ports": [{"port": 80}]}))
    for size in 7, 6, 7, 6:
        api.apply(endpoint_slice("small", [f"10.209.0.{i + 1}" for i in range(size)], 80, "-0"))
        wait_for(f"{size} more endpoints", lambda: len(programmed()) == SLICES * PER_SLICE + size)
        assert has_picker(7)
    api.delete("service", "small")
    api.delete("service", "large")
    wait_for("the removal of the endpoints", lambda: not programmed())
    assert not has_picker(7)
