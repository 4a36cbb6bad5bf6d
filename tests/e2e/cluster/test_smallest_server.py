"""A cluster stores no more than fits its smallest voting server, whichever server takes the writes."""
import pytest

from clusters import MAPS, NO_ELECTIONS, NO_NODE, Cluster
from common import wait_for
from manifests import manifest
from memory_cgroup import limit_memory

pytestmark = [pytest.mark.release_build, pytest.mark.full]
LIMIT_MIB = 192


def test_a_large_server_refuses_what_the_smallest_cannot_hold():
    cluster = Cluster(*NO_NODE, *NO_ELECTIONS)
    large, small = cluster["a"], limit_memory(cluster["c"], LIMIT_MIB << 20)
    cluster.start()
    wait_for("the limit to be known", lambda: "the smallest voting server" in large.log())

    def create(name):
        return large.api.request("POST", MAPS, manifest("ConfigMap", name, data={"k": "x" * 900_000}))

    responses = (create(f"fill-{i}") for i in range(2 * LIMIT_MIB))
    refusal = next((response.body for response in responses if response.status != 201), None)
    assert refusal and refusal["code"] == 429 and "low on memory" in refusal["message"]
    cluster.wait_for_voters()
    assert small.api.get("configmap", "fill-40")

    large.api.expect(200, "DELETE", MAPS)
    wait_for("a create", lambda: create("afterwards").status == 201)
