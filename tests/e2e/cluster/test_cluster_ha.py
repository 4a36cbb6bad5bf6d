"""Three servers as docs/guides/high-availability.md says: setup, use and faults. No acknowledged write may be lost."""
import contextlib
import shutil
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from api import Api
from cluster_load import Load
from clusters import FEW_ELECTIONS, MAPS, NO_NODE, Cluster, join_at, local_status, named, new_token, status_of
from common import TIMEOUT, run, sh, wait_for
from manifests import manifest

pytestmark = pytest.mark.long

PASSWORD = {"password": "c3dvcmRmaXNo"}


@pytest.fixture(scope="module")
def cluster():
    """It began as a single server."""
    cluster = Cluster(*NO_NODE, *FEW_ELECTIONS, "--service-node-port-range", "30000-30199")
    cluster["a"].start().api.create(manifest("Secret", "before", data=PASSWORD), manifest("ConfigMap", "before"))
    cluster["a"].stop()
    return cluster.start()


@pytest.fixture(scope="module")
def spare(cluster):
    return cluster.spare()


@pytest.fixture
def written(cluster):
    """The names of the ConfigMaps that must never be lost."""
    return {"before", *cluster["a"].api.names("configmap")}


def write(server, name, written):
    server.api.create(manifest("ConfigMap", name, data={"k": name}))
    written.add(name)


@contextlib.contextmanager
def under_load(servers, written):
    """Writes must succeed before the block and after it. unit.raft bounds the pause between, in virtual time."""
    with Load([servers] * 4, timeout=1) as load:
        load.continues()
        yield load
        load.continues()
    written.update(load.acknowledged)


def fill(cluster, written):
    for number, server in enumerate(cluster.servers * 30):
        write(server, f"filler-{number}", written)


def check_nothing_lost(cluster, written):
    for server in cluster:
        if server.running:
            assert not written - set(server.api.names("configmap")), server
            assert server.api.get("secret", "before")["data"] == PASSWORD


def members(server):
    return [one["name"] for one in status_of(server)["servers"]]


def test_single_server_converts_to_three_voters(cluster, written):
    check_nothing_lost(cluster, written)
    table = cluster["a"].skiff("status").stdout
    assert table.count("voter") == 2 and "leader" in table


def test_member_restarts_with_or_without_its_join_flags(cluster):
    cluster["b"].restart()
    cluster["b"].restart(*cluster.join_flags())
    cluster.wait_for_voters()


@pytest.mark.parametrize(
    "flags, reason",
    [
        ("", "--token"),
        ("--token hello", "not a valid join token"),
        ("--token {prefix}::{zeros}::{secret}", "CA that does not match the token"),
        ("--token {prefix}::{ca}::aaaaaa.bbbbbbbbbbbbbbbb", "unknown or was deleted"),
        ("--token {token} --service-cidr 10.96.0.0/16", "--service-cidr"),
        ("--token {token} --node-name b", "named b already"),
    ],
)
def test_wrong_join_is_refused(cluster, spare, flags, reason):
    token = new_token(cluster["a"])
    prefix, ca, secret = token.split("::")
    flags = flags.format(token=token, prefix=prefix, ca=ca, secret=secret, zeros="0" * 64).split()
    line = spare.refused(*join_at(cluster["a"]), *flags)
    assert reason in line and secret.split(".")[1] not in line
    assert len(members(cluster["a"])) == 3
    spare.remove()


@pytest.mark.full
def test_join_at_an_unreachable_address_fails(cluster, spare):
    line = spare.refused("--server", "https://10.77.0.99:6443", "--token", new_token(cluster["a"]))
    assert "cannot join at https://10.77.0.99:6443" in line
    spare.remove()


def test_server_that_waits_to_join_exits_cleanly(cluster, spare):
    with spare.network.entered():
        silent = socket.create_server(("127.0.0.1", 7443))
    silent.settimeout(TIMEOUT)
    spare.begin("--server", "https://127.0.0.1:7443", "--token", new_token(cluster["a"]))
    with silent, silent.accept()[0]:
        spare.stop()
    spare.remove()


def test_single_server_neither_admits_nor_joins_another(cluster, spare):
    single = cluster.spare("single").start()
    assert "--cluster-init" in spare.refused(*join_at(single, new_token(single)))
    single.stop()
    assert "already contains a cluster" in single.refused(*cluster.join_flags())
    assert len(members(cluster["a"])) == 3
    spare.remove()


def test_join_with_a_wrong_clock_is_refused(cluster):
    body = {
        "token": new_token(cluster["a"]).rpartition("::")[2],
        "name": "d",
        "id": "7",
        "address": "https://10.77.0.4:6443",
        "time": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 3600)),
        "settings": {},
    }
    assert "clock is 1 h 0 min ahead" in str(cluster["a"].api.expect(409, "POST", "/skiff/v1/join", body))
    assert len(members(cluster["a"])) == 3


@pytest.mark.parametrize("path", ["status", "encryption"])
def test_anonymous_request_is_refused(cluster, path):
    cluster["a"].api.as_user().expect(401, "GET", "/skiff/v1/" + path)


def test_every_server_serves_with_the_credentials_of_the_first(cluster):
    a, b, c = cluster
    clients = [Api(server.api.url, a.api.tls) for server in cluster]
    for number, writer in enumerate(clients):
        writer.expect(201, "POST", MAPS, named(f"by-{number}"))
        for reader in clients:
            reader.expect(200, "GET", f"{MAPS}/by-{number}")
    assert a.kubectl("--server", c.api.url, "get", "configmaps", "-o", "name").stdout.count("by-") == 3
    assert b.api.get("endpoints", "kubernetes")["subsets"]
    b.api.wait("endpoints", "kubernetes", lambda found: len(found["subsets"][0]["addresses"]) == 3)


@pytest.mark.full
def test_servers_allocate_each_address_and_node_port_once(cluster):
    def create(number):
        for i in range(15):
            spec = {"type": "NodePort", "ports": [{"port": 80}]}
            cluster.servers[number % 3].api.create(manifest("Service", f"svc-{number}-{i}", spec=spec))

    with ThreadPoolExecutor(6) as pool:
        list(pool.map(create, range(6)))
    specs = [service["spec"] for service in cluster["a"].api.list("service")]
    assert len({spec["clusterIP"] for spec in specs}) == len(specs) == 91
    assert len({spec["ports"][0]["nodePort"] for spec in specs if spec["type"] == "NodePort"}) == 90


@pytest.mark.parametrize("how", ["kill", "stop"])
def test_leader_ends_under_load(cluster, written, how):
    leader = cluster.leader()
    with under_load(cluster.others(leader), written):
        getattr(leader, how)()
    check_nothing_lost(cluster, written)
    leader.start()
    cluster.wait_for_voters()
    check_nothing_lost(cluster, written)


def test_leader_is_partitioned(cluster, written):
    leader = cluster.leader()
    with under_load(cluster.others(leader), written):
        cluster.cut(leader)
    beside = Api.from_kubeconfig(leader.kubeconfig, network=leader.network)
    wait_for("the old leader to notice", lambda: beside.request("GET", "/readyz").status != 200)
    assert "nothing was written" in beside.expect(503, "POST", MAPS, named("lonely"))["message"]
    cluster.cut(leader, False)
    leader.wait_until_ready()
    cluster.wait_for_voters()
    check_nothing_lost(cluster, written)
    assert not cluster["a"].api.find("configmap", "lonely")


@pytest.mark.full
def test_leader_is_paused_and_resumed(cluster, written):
    leader = cluster.leader()
    with under_load(cluster.others(leader), written) as load, leader.paused():
        load.continues()
    cluster.wait_for_voters()
    check_nothing_lost(cluster, written)


@pytest.mark.full
def test_one_packet_in_ten_is_lost(cluster, written):
    """By netem, or by nftables where the kernel has no netem."""
    rules = "table ip loss { chain in { type filter hook input priority 0; numgen random mod 10 0 drop; }; }"
    for server in cluster:
        server.network.sh(f"tc qdisc add dev eth0 root netem loss 10% delay 5ms || nft '{rules}'")
    with Load([cluster.servers] * 4, timeout=1) as load:
        time.sleep(8)
        wait_for("more than 10 writes", lambda: len(load.acknowledged) > 10)
    for server in cluster:
        server.network.sh("tc qdisc del dev eth0 root netem || nft delete table ip loss")
    cluster.wait_for_voters()
    check_nothing_lost(cluster, written | set(load.acknowledged))


def lose_the_quorum(a, b, c):
    b.kill()
    c.kill()
    wait_for("no quorum", lambda: not status_of(a)["quorum"])
    a.api.expect(503, "GET", f"{MAPS}/before")
    a.api.expect(200, "GET", f"{MAPS}/before?resourceVersion=0")
    # Only a refusal that did not wait for the other servers has this message.
    assert "nothing was written: this server has no quorum" in a.api.expect(503, "POST", MAPS, named("no"))["message"]
    assert "NO QUORUM" in a.skiff("status").stdout


def reset_the_last_server(cluster, written):
    a, b, _ = cluster
    line = a.refused("--cluster-reset")
    assert "in use" in line or "another" in line or "locked" in line
    a.stop()
    assert "now the only member" in run(*a.command_line("--cluster-reset", *join_at(b))).stdout
    write(a.start(), "after-reset", written)
    assert members(a) == ["a"]
    check_nothing_lost(cluster, written)
    b.begin()  # with stale data, which must have no effect
    wait_for("the old server", lambda: local_status(b))
    time.sleep(3)  # longer than an election
    write(a, "after-return", written)
    assert members(a) == ["a"]
    b.kill()


def grow_and_shrink(cluster, written):
    a, b, c = cluster
    b.remove()
    c.remove()
    cluster.join(b, c)
    write(c, "three-again", written)
    check_nothing_lost(cluster, written)
    for server in c, b:
        a.skiff("server", "remove", server.name)
        wait_for(f"the end of {server}", lambda: not server.running)
        assert "was removed from its cluster" in server.refused()
    cluster.wait_for_voters(1)
    write(a, "alone-again", written)
    a.restart()
    check_nothing_lost(cluster, written)


@pytest.mark.isolated
def test_last_server_recovers_from_quorum_loss(cluster, written):
    fill(cluster, written)
    check_nothing_lost(cluster, written)
    lose_the_quorum(*cluster)
    reset_the_last_server(cluster, written)
    grow_and_shrink(cluster, written)


@pytest.mark.full
@pytest.mark.isolated
def test_snapshot_is_restored_on_new_machines_and_then_in_place(cluster, written, tmp_path):
    """As docs/guides/backup-and-restore.md says."""
    a, b, c = cluster
    fill(cluster, written)
    shutil.copytree(a.data / "pki", tmp_path / "pki")
    a.skiff("snapshot", "save", tmp_path / "all.snapshot")
    for server in cluster:
        server.remove()
    shutil.copytree(tmp_path / "pki", a.data / "pki")
    assert "restored" in a.skiff("snapshot", "restore", tmp_path / "all.snapshot").stdout
    cluster.start()
    write(b, "later", written)
    check_nothing_lost(cluster, written)

    for server in cluster:  # the directories also hold volumes, so only some entries go
        server.stop()
        sh("rm -r raft server.json state.db*" + ("" if server is a else " node.json pki"), cwd=server.data)
    a.skiff("snapshot", "restore", tmp_path / "all.snapshot")
    cluster.start()
    check_nothing_lost(cluster, written - {"later"})
    assert not c.api.find("configmap", "later")
