"""Failed members of a three-server cluster are reported, and the advice of each message works when it is followed."""
import contextlib
import json
import re
import shutil
import sqlite3
import subprocess

import harness
from harness import check, wait_for
from multinode import SKIFF, TestCluster, run

harness.fetch_kubectl()
harness.enter_namespace()

MAPS = "/api/v1/namespaces/default/configmaps"
HEALTHY = "Nothing needs attention"

testbed = TestCluster(["--disable", "kubelet,network,proxy"])
a, b, c = (testbed.servers[n] for n in "abc")


def write(server, name, size=1):
    return server.request("POST", MAPS, {"metadata": {"name": name}, "data": {"k": "x" * size}})[0] == 201


def status(at):
    return testbed.command("status", at=at.name).stdout


def wait_for_status(at, *patterns):
    """Returns the first status that matches all patterns."""

    def matches():
        output = status(at)
        return all(re.search(pattern, output) for pattern in patterns) and output

    return wait_for(f"{patterns} in the status of {at.name}", matches)


def join(*servers):
    token = testbed.command("token", "create").stdout.strip()
    for server in servers:
        server.start("--server", f"https://{a.ip}:6443", "--token", token)
    testbed.wait_for_voters()


def three_servers_start():
    c.data.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", str(c.data))
    a.start("--cluster-init")
    join(b, c)
    assert write(a, "kept"), "write"


def a_full_disk_is_reported_by_every_server():
    with open(c.data / "filler", "wb", buffering=0) as filler:
        try:
            while filler.write(bytes(1 << 20)):
                pass
        except OSError:
            pass
    for i in range(6):  # more than a segment of the Raft log
        wait_for("a write", lambda: write(a, f"large-{i}", 900_000) or a.get(f"{MAPS}/large-{i}")[0] == 200)
    wait_for("/readyz fails", lambda: c.get("/readyz")[0] == 500)
    assert c.get("/livez")[0] == 200, "/livez fails"
    for server in (a, c):
        output = wait_for_status(server, "! server c is unhealthy: .*the disk is full")
        assert HEALTHY not in output
    (c.data / "filler").unlink()
    wait_for("/readyz recovers", lambda: c.get("/readyz")[0] == 200)
    wait_for("the warning ends", lambda: "unhealthy" not in status(a))


def a_removal_cannot_destroy_the_quorum():
    b.kill()
    wait_for("a leader", lambda: a.get("/readyz")[0] == 200)
    refused = testbed.command("server", "remove", "c", ok=False)
    assert refused.returncode != 0 and "would lose its quorum" in refused.stderr and b.ip in refused.stderr, refused.stderr
    assert write(a, "still-writable"), "the quorum is lost"
    wait_for_status(c, "! server b is unhealthy", "skiff server remove b")
    testbed.command("server", "remove", "b")
    b.wipe()
    join(b)


def a_server_that_removed_itself_joins_again():
    testbed.command("server", "remove", "b", at="b")
    wait_for("b ends", lambda: b.process.poll() is not None)
    b.move_out_as_advised(b.refused())
    join(b)


def delete_row(server):
    with contextlib.closing(sqlite3.connect(server.data / "state.db")) as database, database:
        assert database.execute("DELETE FROM records WHERE key LIKE '%/kept'").rowcount == 1, "no such row"


def check_repaired(server, kept_databases):
    """From its start on, the server either refuses a read or answers it correctly."""

    def serves():
        code, body, _ = server.get(f"{MAPS}/kept?resourceVersion=0")
        assert code in (0, 200, 503), f"{server.name} serves its wrong database: {body}"
        return code == 200

    wait_for(f"the repair of {server.name}", serves, 30, 0.01)
    kept = sorted(path.parent.name for path in server.data.glob("damaged/*/state.db"))
    assert kept == kept_databases, f"{server.name} has kept the databases {kept}"


def a_database_that_lacks_a_row_is_repaired():
    b.stop()
    delete_row(b)
    b.begin()
    check_repaired(b, ["1"])
    testbed.wait_for_voters()


def the_database_of_another_cluster_is_repaired():
    """It is consistent in itself and newer than the Raft log, so only the comparison finds it."""
    revision = int(json.loads(a.get(MAPS)[1])["metadata"]["resourceVersion"])
    b.stop()
    own = b.data.rename(testbed.directory / "b-own")
    shutil.copytree(own / "pki", b.data / "pki")
    b.start()
    connection = b.connect(10)
    for i in range(revision):
        b.request("POST", MAPS, {"metadata": {"name": f"foreign-{i}"}}, connection=connection)
    b.stop()
    shutil.copy(b.data / "state.db", own)
    b.wipe()
    own.rename(b.data)
    b.begin()
    check_repaired(b, ["1", "2"])
    assert "differ from the majority" in b.tail(50), "the database was not compared"
    testbed.wait_for_voters()


def two_damaged_servers_wait_for_the_intact_one():
    for server in (a, b, c):
        server.stop()
    delete_row(b)
    (c.data / "state.db").unlink()
    for server in (b, c):
        server.begin()
    for server in (b, c):
        wait_for("the explanation", lambda: "waiting to repair the database" in server.get(MAPS)[1])
    assert (b.data / "state.db").exists(), "the database is gone before its replacement has arrived"
    a.begin()
    check_repaired(b, ["1", "2", "3"])
    check_repaired(c, [])
    check_repaired(a, [])
    testbed.wait_for_voters()


def a_reset_beside_running_servers_is_reported():
    def endpoints(at):
        code, body, _ = at.get("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes")
        return code == 200 and [e["addresses"][0] for e in json.loads(body)["endpoints"]]

    wait_for("three endpoints", lambda: endpoints(a) == [a.ip, b.ip, c.ip])
    a.stop()
    run(*a.command("--cluster-reset"))
    a.start()
    wait_for("the warning", lambda: "before a reset or restore" in status(a))
    wait_for("the endpoints of the reset cluster", lambda: endpoints(a) == [a.ip])
    wait_for("the former cluster's warning", lambda: "! server a is unhealthy" in status(b))
    wait_for("the endpoints of the former cluster", lambda: endpoints(b) == [b.ip, c.ip])
    for server in (b, c):  # as the warning advises
        server.kill()
        server.wipe()
    join(b, c)


def a_snapshot_of_three_servers_is_restored():
    """All servers are lost, and a has kept its keys and a snapshot that was saved after it crashed."""
    (a.data / "snapshots").mkdir(exist_ok=True)
    assert write(a, "last"), "the last write"
    assert a.get(f"{MAPS}/last")[0] == 200, "a does not have the last write"
    for server in (b, c):
        server.kill()
        server.wipe()
    output = wait_for_status(a, "NO QUORUM", "! server b is unhealthy", "! server c is unhealthy")
    assert "skiff server remove" not in output
    a.kill()
    testbed.command("snapshot", "save", str(a.data / "snapshots" / "skiff-20260101T000000Z-r1.snapshot"))
    (a.data / "state.db").unlink()
    a.begin()
    advice = wait_for("the advice", lambda: re.search("this server cannot start yet.*", a.tail(5)))[0]
    a.kill()
    for path in re.search(r"move (\S+) and (\S+) away", advice).groups():
        shutil.move(path, testbed.directory)
    run(SKIFF, *re.search(r"run: skiff (snapshot restore \S+ --data-dir \S+)", advice)[1].split())
    a.start("--cluster-init")
    join(b, c)
    assert c.get(f"{MAPS}/kept")[0] == 200, "the data is lost"
    assert c.get(f"{MAPS}/last")[0] == 200, "the write that was only in the Raft log is lost"
    assert [s["name"] for s in testbed.status()["servers"]] == ["a", "b", "c"], status(a)


def slow_disks_elect_a_leader():
    """Each fdatasync of the Raft log takes a second."""
    for server in (a, b, c):
        server.kill()
    for server in (a, b, c):
        segments = [word for path in (server.data / "raft").glob("entries-*") for word in ("-P", str(path))]
        strace = [
            "strace",
            "-D",
            "-f",
            "--seccomp-bpf",
            "-o",
            "/dev/null",
            *segments,
            "-e",
            "trace=fdatasync",
            "-e",
            "inject=fdatasync:delay_exit=1000000",
        ]
        server.process = subprocess.Popen(strace + server.command(), stdout=server.log, stderr=server.log)
    wait_for("a write", lambda: write(b, "slow") or b.get(f"{MAPS}/slow")[0] == 200, 40)
    for server in (a, b, c):
        server.kill()


def the_election_timeout_can_be_set():
    assert "100ms to 60s" in a.refused("--raft-election-timeout", "5"), "a duration without a unit"

    def state(server):
        code, body, _ = server.get("/skiff/v1/status?local=true")
        return code == 200 and json.loads(body)["state"]

    a.begin("--raft-election-timeout", "60s")
    wait_for("the API of a", lambda: state(a))
    a.cut(True)
    b.begin()
    wait_for("an election after the default timeout", lambda: state(b) == "candidate")
    b.kill()
    a.cut(False)
    assert wait_for("the API of a", lambda: state(a)) == "follower", "a has started an election"


raise SystemExit(
    harness.run_steps(
        "ha_operations",
        [
            three_servers_start,
            a_full_disk_is_reported_by_every_server,
            a_removal_cannot_destroy_the_quorum,
            a_server_that_removed_itself_joins_again,
            a_database_that_lacks_a_row_is_repaired,
            the_database_of_another_cluster_is_repaired,
            two_damaged_servers_wait_for_the_intact_one,
            a_reset_beside_running_servers_is_reported,
            a_snapshot_of_three_servers_is_restored,
            slow_disks_elect_a_leader,
            the_election_timeout_can_be_set,
        ],
        testbed,
    )
)
