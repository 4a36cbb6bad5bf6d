"""Servers that joined with a pre-shared token change their addresses, or lose their Raft log."""
import pytest

from clusters import MAPS, Cluster, create_eventually, join_at, named, wait_for_endpoints
from common import run, wait_for


@pytest.fixture(scope="module")
def cluster():
    a, b, c = cluster = Cluster("--disable", "kubelet,proxy,ingress", "--token", "chosen-for-the-servers")
    b.begin(*join_at(a))
    c.begin(*join_at(a))
    a.begin("--cluster-init")
    for server in cluster:
        server.wait_until_ready()
    cluster.wait_for_voters()
    return cluster


def set_address(server, ip):
    server.stop()
    server.network.sh(f"ip address flush dev eth0 && ip address add {ip}/24 dev eth0")
    server.ip = ip


def move(server, ip):
    set_address(server, ip)
    server.start()


def test_leader_moves(cluster):
    move(cluster.leader(), "10.77.0.21")
    cluster.wait_for_voters()
    wait_for_endpoints(cluster["a"], cluster.servers)


def test_server_moves_while_another_is_down(cluster):
    a, b, c = cluster
    c.stop()
    move(b, "10.77.0.22")
    create_eventually(b, MAPS, named("written"))
    c.start()
    cluster.wait_for_voters()
    wait_for_endpoints(a, cluster.servers)


def test_all_servers_move_and_find_each_other_through_one(cluster):
    a, b, c = cluster
    for server in cluster:
        server.stop()
    for server, ip in zip(cluster, ("10.77.0.31", "10.77.0.32", "10.77.0.33")):
        set_address(server, ip)
    advice = f"restart them with --server https://{a.ip}:6443"
    a.begin()
    wait_for("the advice", lambda: advice in a.log() and advice in a.skiff("status", ok=False).stdout)
    for server in b, c:  # c comes when there is a leader, which may be b
        server.start(*join_at(a))
    a.wait_until_ready()
    cluster.wait_for_voters()
    wait_for_endpoints(a, cluster.servers)


@pytest.mark.full
def test_servers_that_exchange_their_addresses_need_no_flag(cluster):
    addresses = [server.ip for server in cluster]
    for server in cluster:
        server.stop()
    for server, ip in zip(cluster, addresses[1:] + addresses[:1]):
        set_address(server, ip)
    run("ip", "neighbour", "flush", "all")
    for server in cluster:
        server.begin()
    for server in cluster:
        server.wait_until_ready()
    cluster.wait_for_voters()


def test_lost_log_does_not_split_the_cluster(cluster, tmp_path):
    a = cluster["a"]
    a.stop()
    (a.data / "raft").rename(tmp_path / "raft")
    a.start("--cluster-init")
    create_eventually(a, MAPS, named("through-a"))
    assert cluster["b"].api.get("configmap", "through-a")
    cluster.wait_for_voters()
