"""Failed members of a three-server cluster are reported, and the advice of each message works when it is followed."""
import contextlib
import re
import shutil
import sqlite3
import time

import pytest

from clusters import MAPS, NO_NODE, Cluster, create_eventually, http_status, local_status, move_out_as_advised, named
from clusters import status_of, store_revision, wait_for_endpoints, wait_for_status
from common import GREEN, SKIFF, run, wait_for
from paging import create_large_secret, wait_until_paged_out


@pytest.fixture(scope="module")
def cluster():
    cluster = Cluster(*NO_NODE).start()
    cluster["a"].api.expect(201, "POST", MAPS, named("kept"))
    return cluster


@pytest.mark.full
@pytest.mark.isolated
def test_full_disk_is_reported_by_every_server():
    a, _, c = cluster = Cluster(*NO_NODE)
    run("mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", c.data)
    cluster.start()
    assert "No space left" in run("cp", "--sparse=never", "/dev/zero", c.data / "filler", ok=False).stderr
    for i in range(6):  # more than a segment of the Raft log
        create_eventually(a, MAPS, named(f"large-{i}", data={"k": "x" * 900_000}))
    wait_for("/readyz to fail", lambda: http_status(c, "/readyz") == 500)
    assert http_status(c, "/livez") == 200
    for server in a, c:
        assert not GREEN.search(wait_for_status(server, "! server c is unhealthy: .*the disk is full"))
    (c.data / "filler").unlink()
    c.wait_until_ready()
    wait_for("the end of the warning", lambda: "unhealthy" not in a.skiff("status").stdout)
    cluster.wait_for_voters()


@pytest.mark.full
@pytest.mark.isolated
def test_paged_out_values_survive_a_snapshot_and_a_restart(cluster):
    leader = cluster.leader()
    behind, other = (server for server in cluster if server is not leader)
    data = {name: create_large_secret(leader.api, name) for name in ("kept", "replaced")}
    for server in cluster:
        wait_until_paged_out(server.api, 2)
    seen = len(behind.log())
    cluster.cut(behind)
    time.sleep(10)  # until then, the leader retains far more entries for a silent server
    wait_for_status(leader, f"! server {behind.name} is unhealthy")
    for _ in range(40):  # more than the Raft log retains
        leader.api.delete("secret", "replaced", wait=False)
        data["replaced"] = create_large_secret(leader.api, "replaced")
    cluster.cut(behind, False)
    wait_for("the snapshot", lambda: "snapshot installed" in behind.log()[seen:])
    cluster.wait_for_voters()
    wait_until_paged_out(behind.api, 2)
    other.kill()
    other.start()
    for server in cluster:
        assert all(server.api.get("secret", name)["data"] == data[name] for name in data), server


def test_removal_cannot_destroy_the_quorum(cluster):
    a, b, c = cluster
    b.kill()
    create_eventually(a, MAPS, named("with-a-leader"))
    refused = a.skiff("server", "remove", "c", ok=False)
    assert refused.returncode != 0 and "would lose its quorum" in refused.stderr and b.ip in refused.stderr
    a.api.expect(201, "POST", MAPS, named("still-writable"))
    wait_for_status(c, "! server b is unhealthy", "skiff server remove b")
    a.skiff("server", "remove", "b")
    b.remove()
    cluster.join(b)


def test_server_that_removed_itself_joins_again(cluster):
    b = cluster["b"]
    b.skiff("server", "remove", "b")
    wait_for("the end of b", lambda: not b.running)
    move_out_as_advised(b, b.refused())
    cluster.join(b)


def stop_and_delete_row(server):
    server.api.get("configmap", "kept")
    server.stop()
    with contextlib.closing(sqlite3.connect(server.data / "state.db")) as database, database:
        assert database.execute("DELETE FROM records WHERE key LIKE '%/kept'").rowcount == 1


def kept_databases(server):
    return sorted(int(path.parent.name) for path in server.data.glob("damaged/*/state.db"))


def check_repaired(server, kept):
    """From its start on, the server either refuses a read or answers it correctly."""

    def serves():
        status = http_status(server, f"{MAPS}/kept?resourceVersion=0")
        assert status in (0, 200, 503), f"{server} serves its wrong database"
        return status == 200

    wait_for(f"the repair of {server}", serves, pause=0.01)
    assert kept_databases(server) == list(range(1, kept + 1))


def test_database_that_lacks_a_row_is_repaired(cluster):
    b = cluster["b"]
    kept = len(kept_databases(b))
    stop_and_delete_row(b)
    check_repaired(b.begin(), kept + 1)
    cluster.wait_for_voters()


@pytest.mark.full
def test_database_of_another_cluster_is_repaired(cluster):
    """It is consistent in itself and newer than the Raft log, so only the comparison finds it."""
    a, b, _ = cluster
    kept, other = len(kept_databases(b)), cluster.spare()
    b.stop()
    shutil.copytree(b.data / "pki", other.data / "pki")
    other.start()
    for i in range(store_revision(a.api)):
        other.api.expect(201, "POST", MAPS, named(f"foreign-{i}"))
    other.stop()
    shutil.copy(other.data / "state.db", b.data)
    seen = len(b.log())
    check_repaired(b.begin(), kept + 1)
    assert "differ from the majority" in b.log()[seen:]
    cluster.wait_for_voters()


def test_two_damaged_servers_wait_for_the_intact_one(cluster):
    a, b, c = cluster
    kept = len(kept_databases(b))
    stop_and_delete_row(b)
    a.stop()
    c.stop()
    (c.data / "state.db").unlink()
    for server in b.begin(), c.begin():
        wait_for("the explanation", lambda: "waiting to repair the database" in server.api.attempt("GET", MAPS).text)
    assert (b.data / "state.db").exists(), "the database is gone before its replacement has arrived"
    a.begin()
    check_repaired(b, kept + 1)
    check_repaired(c, 0)
    check_repaired(a, 0)
    cluster.wait_for_voters()


def lose(*servers):
    for server in servers:
        server.kill()
        server.remove()


@pytest.mark.full
class TestRecovery:
    """These raise the revision by far."""

    def test_reset_beside_running_servers_is_reported(self, cluster):
        a, b, c = cluster
        wait_for_endpoints(a, [a, b, c])
        a.stop()
        run(*a.command_line("--cluster-reset"))
        wait_for_status(a.start(), "before a reset or restore")
        wait_for_endpoints(a, [a])
        wait_for_status(b, "! server a is unhealthy")
        wait_for_endpoints(b, [b, c])
        lose(b, c)  # as the warning advises
        cluster.join(b, c)
        c.api.get("configmap", "kept")

    def test_snapshot_of_a_crashed_server_restores_the_cluster(self, cluster, tmp_path):
        a, b, c = cluster
        (a.data / "snapshots").mkdir(exist_ok=True)
        a.api.expect(201, "POST", MAPS, named("last"))  # it is only in the Raft log
        a.api.get("configmap", "last")
        lose(b, c)
        output = wait_for_status(a, "NO QUORUM", "! server b is unhealthy", "! server c is unhealthy")
        assert "skiff server remove" not in output
        a.kill()
        a.skiff("snapshot", "save", a.data / "snapshots/skiff-20260101T000000Z-r1.snapshot")
        (a.data / "state.db").unlink()
        a.begin()
        advice = wait_for("the advice", lambda: re.search("this server cannot start yet.*", a.log()))[0]
        a.kill()
        for path in re.search(r"move (\S+) and (\S+) away", advice).groups():
            shutil.move(path, tmp_path)
        run(SKIFF, *re.search(r"run: skiff (snapshot restore \S+ --data-dir \S+)", advice)[1].split())
        cluster.start()
        assert {"kept", "last"} <= set(c.api.names("configmap"))
        assert [server["name"] for server in status_of(a)["servers"]] == ["a", "b", "c"]


@pytest.mark.full
@pytest.mark.isolated
def test_leader_is_elected_if_each_sync_of_the_log_takes_a_second(cluster):
    strace = "strace -D -f --seccomp-bpf -o /dev/null --trace=fdatasync --inject=fdatasync:delay_exit=1s".split()
    for server in cluster:
        server.kill()
    for server in cluster:
        server.prefix += [*strace, *(f"--trace-path={path}" for path in server.data.glob("raft/entries-*"))]
        server.begin()
    write = cluster["b"].api.attempt
    wait_for("a write", lambda: write("POST", MAPS, named("slow"), timeout=10).status in (201, 409), 40)
    for server in cluster:
        server.kill()


@pytest.mark.full
@pytest.mark.isolated
def test_election_timeout_can_be_set(cluster):
    a, b, _ = cluster
    for server in cluster:
        server.kill()
    assert "100ms to 1m" in a.refused("--raft-election-timeout", "5")
    a.begin("--raft-election-timeout", "60s")
    wait_for("the API of a", lambda: local_status(a))
    cluster.cut(a)
    b.begin()
    wait_for("an election after the default timeout", lambda: local_status(b)["state"] == "candidate", 30)
    b.kill()
    cluster.cut(a, False)
    assert wait_for("the API of a", lambda: local_status(a))["state"] == "follower"


@pytest.mark.full
@pytest.mark.isolated
def test_servers_that_start_together_all_update_the_default_roles():
    cluster = Cluster(*NO_NODE).start()
    api = cluster["a"].api
    roles = [name for name in api.names("clusterrole") if name.startswith("system:aggregate-to-")]
    for _ in range(3):
        for name in roles:
            api.patch("clusterrole", name, {"rules": []})
        for server in cluster:
            server.kill()
        for server in cluster:
            server.begin()
        for server in cluster:
            server.wait_until_ready()
        api = cluster["a"].api
        for name in roles:
            api.wait("clusterrole", name, lambda role: role["rules"])
