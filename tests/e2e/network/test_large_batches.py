"""In a user namespace, an nftables batch cannot exceed net.core.wmem_max. Many small Services that together do so are all programmed."""
import pytest

from common import text_of, wait_equal, wait_for
from manifests import manifest
from networks import Network
from nodes import Server

RANGES, RANGE_BYTES = 3800, 40  # source ranges of each Service


@pytest.mark.full
def test_all_services_are_programmed_again_after_a_flush():
    def programmed():
        return server.network.sh("nft -nn list set ip skiff-proxy refused || true").count("198.18.")

    count = 2 * int(text_of("/proc/sys/net/core/wmem_max")) // (RANGES * RANGE_BYTES) + 2
    server = Server("--disable", "kubelet,network,dns,ingress,controllers,scheduler,servicelb")
    server.prefix = ["unshare", "-Urn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    wait_for("the server", server.begin().kubeconfig.exists)
    server.network = Network(f"/proc/{server.process.pid}/ns/net")
    api = server.wait_until_ready().api
    for n in range(count):
        ranges = [f"{11 + n % 100}.{n // 100}.{i // 128}.{i % 128 * 2}/32" for i in range(RANGES)]
        spec = {"type": "LoadBalancer", "ports": [{"port": 80}], "loadBalancerSourceRanges": ranges}
        api.create(manifest("Service", f"s{n}", spec=spec))
    for n in range(count):
        status = {"loadBalancer": {"ingress": [{"ip": f"198.18.{n // 256}.{n % 256}"}]}}
        api.apply(manifest("Service", f"s{n}", status=status), subresource="status")
    wait_equal(programmed, count, seconds=120, pause=1)
    server.network.nft("flush ruleset")
    wait_equal(programmed, count, seconds=120, pause=1)
