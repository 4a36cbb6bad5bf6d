"""A member's repair gets no server killed, although the objects take half of each server's memory."""
import os

import pytest

from clusters import FEW_ELECTIONS, MAPS, Cluster, create_eventually, named
from common import SANITIZER, run
from memory_cgroup import limit_memory, peak_kib

pytestmark = [pytest.mark.full, pytest.mark.isolated, pytest.mark.release_build]


def write_objects(server, prefix, size, total=60 << 20):
    value = os.urandom(size // 2).hex()
    for i in range(total // size):
        create_eventually(server, MAPS, named(f"{prefix}-{i}", data={"v": value}))


def small_cluster(servers):
    cluster = Cluster("--disable", "kubelet,network,proxy,dns,ingress,helm", *FEW_ELECTIONS, servers=servers)
    for server in cluster:
        limit_memory(server, 128 << 20)
    return cluster.start()


def check_growth(server, before):
    assert server.running
    assert SANITIZER or peak_kib(server.process.pid) < before + (25 << 10)


@pytest.mark.parametrize("size", [30_000, 900_000])
def test_two_members_lose_their_databases(size):
    a, *others = cluster = small_cluster("abc")
    write_objects(a, "m", size)
    before = peak_kib(a.process.pid)
    for server in others:
        server.stop()
        run("rm", *server.data.glob("state.db*"))
    for server in [server.begin() for server in others]:
        server.wait_until_ready(120)
    cluster.wait_for_voters()
    check_growth(a, before)


def test_a_member_that_lags_needs_no_room_for_two_states():
    a, b, c = cluster = small_cluster("abc")
    write_objects(a, "m", 30_000)
    c.stop()
    value = os.urandom(450_000).hex()
    create_eventually(a, MAPS, named("changing"))
    for i in range(100):
        a.api.attempt("PUT", MAPS + "/changing", named("changing", data={"v": f"{i}{value}"}))
    c.begin()
    cluster.wait_for_voters(seconds=120)
    assert all(server.running for server in cluster) and "snapshot installed" in c.log()
