"""A disk that completes no write fails /readyz, and stops neither Leases nor Events."""
import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest

import loop_disks
from api import ApiError
from clusters import FEW_ELECTIONS, NO_NODE, Cluster, http_status, wait_for_status
from common import run, wait_equal, wait_for
from manifests import manifest

pytestmark = pytest.mark.isolated


def lease(name):
    return manifest("Lease", name, "coordination.k8s.io/v1")


def renew(api, holder):
    return api.patch("lease", "leader", {"spec": {"holderIdentity": holder}})


def revision(one):
    return int(one["metadata"]["resourceVersion"])


def give_disk(server, directory):
    directory.mkdir()
    loop_disks.mount_new(directory)
    server.data = directory / "data"


@contextlib.contextmanager
def stalled(server):
    run("fsfreeze", "--freeze", server.data.parent)
    try:
        yield
    finally:
        run("fsfreeze", "--unfreeze", server.data.parent)


def test_leases_pass_a_write_that_waits_for_the_disk(tmp_path):
    cluster = Cluster(*NO_NODE, servers="a")
    give_disk(cluster["a"], tmp_path / "disk")
    server = cluster.start()["a"]
    api = server.api
    api.create(lease("leader"))
    with ThreadPoolExecutor() as pool, stalled(server):
        pending = pool.submit(api.create, manifest("ConfigMap", "pending"))
        holders = map(str, range(10_000))
        wait_for("a failing /readyz", lambda: renew(api, next(holders)) and http_status(server, "/readyz") == 500)
        assert "the disk has not completed a write" in api.request("GET", "/readyz").text
        last = api.create(lease("new"))
        assert not pending.done() and not api.find("configmap", "pending")
    assert revision(pending.result()) > revision(last)
    wait_equal(lambda: http_status(server, "/readyz"), 200)
    server.kill()
    assert server.start().api.get("configmap", "pending") == pending.result()


@pytest.mark.full
def test_nodes_send_heartbeats_meanwhile(tmp_path):
    cluster = Cluster(servers="a", agents="b")
    give_disk(cluster["a"], tmp_path / "disk")
    server = cluster.start()["a"]
    api = server.api
    cluster.wait_for_nodes()
    with ThreadPoolExecutor() as pool, stalled(server):
        pending = pool.submit(api.create, manifest("ConfigMap", "pending"))
        wait_equal(lambda: http_status(server, "/readyz"), 500)
        now = revision(api.get("configmap", None))
        api.wait_list("lease", lambda leases: all(revision(one) > now for one in leases), "kube-node-lease")
        wait_for_status(server, "the disk has not completed a write")
    assert pending.result()


@pytest.mark.full
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_other_servers_take_over(tmp_path, role):
    cluster = Cluster(*NO_NODE, *FEW_ELECTIONS)
    for server in cluster:
        give_disk(server, tmp_path / server.name)
    leader = cluster.start().leader()
    failing = leader if role == "leader" else cluster.others(leader)[0]
    other = cluster.others(failing)[0]
    other.api.create(lease("leader"))
    holders = map(str, range(10_000))

    def is_renewed():
        with contextlib.suppress(ApiError):  # while the leadership moves
            return renew(other.api, next(holders))

    with stalled(failing):
        for _ in range(3):
            renew(other.api, next(holders))
        wait_for("a failing /readyz", lambda: is_renewed() and http_status(failing, "/readyz") != 200)
        wait_for_status(other, f"server {failing.name} is unhealthy: .*disk")
        wait_for("a renewal", is_renewed)
    wait_equal(lambda: http_status(failing, "/readyz"), 200)
