"""An idle cluster writes nothing but Leases, in every mode. envtest_go checks the same for `skiff envtest`."""
import time

import pytest

from api import ALL
from clusters import NO_NODE, Cluster

pytestmark = pytest.mark.isolated

QUIET_SECONDS = 2


def check_becomes_idle(server):
    def revision():
        return int(server.api.get("configmap", None)["metadata"]["resourceVersion"])

    kinds = server.kubectl("api-resources", "--verbs=watch", "-o", "name").stdout.split()
    kinds.remove("leases.coordination.k8s.io")
    for _ in range(10):
        before = revision()
        time.sleep(QUIET_SECONDS)
        writes = revision() - before
        listed = [(kind, one["metadata"]) for kind in kinds for one in server.api.list(kind, ALL)]
        changed = [(kind, one["name"]) for kind, one in listed if int(one["resourceVersion"]) > before]
        # The count also catches objects that are created and deleted, and Leases that are renewed in a loop.
        if not changed and writes <= len(server.api.list("lease", ALL)):
            return
    pytest.fail(f"{writes} writes in {QUIET_SECONDS} s; changed: {changed}")


def test_idle_with_an_agent_and_simulated_nodes():
    server = Cluster("--sim-nodes", "2", servers="a", agents="c").start()["a"]
    server.api.wait_list("node", lambda nodes: len(nodes) == 4)
    check_becomes_idle(server)


@pytest.mark.full
def test_idle_with_raft():
    a, b = cluster = Cluster(*NO_NODE, servers="ab")
    a.start("--cluster-init")
    b.start(*cluster.join_flags())
    check_becomes_idle(a)


@pytest.mark.full
def test_idle_with_etcd():
    check_becomes_idle(Cluster(*NO_NODE, servers="a", datastore="etcd").start()["a"])
