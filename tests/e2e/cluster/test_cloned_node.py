"""A copy of an agent's disk that runs beside its original is reported."""
import pytest

from clusters import Cluster, join_at, wait_for_status
from common import sh
from nodes import Agent


@pytest.mark.full
def test_status_names_both_machines():
    cluster = Cluster(servers="a", agents="b").start()
    server, original, copy = cluster["a"], cluster["b"], cluster.add(Agent, "copy")
    original.stop()
    sh(f"cp -a {original.data}/. {copy.data}")
    copy.name = None
    for agent in original, copy:
        agent.begin(*join_at(server))
    server.api.wait_event("b", "DuplicateNode")
    wait_for_status(server, f"node b: two machines .*{original.ip} .* and {copy.ip} ")
    copy.stop()
    server.api.wait("node", "b", lambda node: "two machines" not in str(node["metadata"]["annotations"]))
