"""State that has gone back in time counts as a restore, and a salvage uses whatever is newer."""
import os

import pytest

from clusters import FEW_ELECTIONS, MAPS, Cluster, create_eventually, named, store_revision, wait_for_status
from common import run, wait_for
from manifests import BUSYBOX, busybox_pod, manifest
from nodes import Server

API_ONLY = "--disable", "kubelet,network,proxy,dns,ingress,helm"
RESTORED = "skiff.io/state-restored"
ONLY_MEMBER = ["--cluster-init"]
full = pytest.mark.full
pytestmark = pytest.mark.isolated


class Backup:
    """A copy of what matches the patterns in a node's data directory."""

    def __init__(self, node, *patterns):
        self.node, self.patterns, self.copy = node, patterns or ("state.db*", "raft"), node.files / "backup"
        self.copy.mkdir()
        run("cp", "-a", *self.present(), self.copy)

    def present(self):
        return [path for pattern in self.patterns for path in self.node.data.glob(pattern)]

    def put_back(self):
        run("rm", "-r", *self.present())
        run("cp", "-a", f"{self.copy}/.", self.node.data)


def take_snapshot(server):
    assert server.api.attempt("POST", "/skiff/v1/snapshots").status == 200


def start_pod_with_data(api, name, node):
    mounts = {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    volumes = [{"name": "v", "emptyDir": {}}]
    api.create(busybox_pod(name, "trap exit TERM; sleep 3600 & wait", mounts, volumes=volumes, nodeName=node.name))
    uid = api.wait_ready(name)["metadata"]["uid"]
    next(node.data.glob(f"kubelet/pods/{uid}/volumes/*/v")).joinpath("file").write_text("precious")
    return uid


def kept_data(node, uid):
    """Waits until the node has removed the pod."""
    wait_for("the removal of the pod", lambda: not (node.data / "kubelet/pods" / uid).exists())
    return [file.read_text() for file in node.data.glob(f"kubelet/lost/{uid}/v/file")]


def check_announced(server, seen):
    """`seen` is a revision of the lost state."""
    wait_for("the fork", lambda: store_revision(server.api) > seen + 1_000_000, 30)
    assert all(RESTORED in node["metadata"]["annotations"] for node in server.api.list("node"))
    assert '"code":410' in server.api.text(f"{MAPS}?watch=1&timeoutSeconds=1&resourceVersion={seen}")


@pytest.mark.parametrize(
    "flags,copied",
    [([], "running"), pytest.param([], "stopped", marks=full), pytest.param(ONLY_MEMBER, "stopped", marks=full)],
)
def test_a_newer_snapshot_shows_that_the_database_went_back(flags, copied):
    server = Server(*API_ONLY, *flags).start()
    server.api.create(manifest("Node", "n"), manifest("Event", "e", involvedObject={"namespace": "default"}))
    server.kill() if copied == "running" else server.stop()
    backup = Backup(server)
    server.start().api.create(manifest("ConfigMap", "later"))
    take_snapshot(server)
    seen = store_revision(server.api)
    server.stop()
    backup.put_back()
    check_announced(server.start(), seen)
    wait_for_status(server, "gone back in time.*configmaps default/later.*snapshots/skiff-")
    assert server.restart().log().count("gone back in time") == 1


def test_events_that_a_crash_loses_are_no_restore():
    server = Server(*API_ONLY).start()
    for name in "ab":
        server.api.create(manifest("Event", name, involvedObject={"namespace": "default"}))
    take_snapshot(server)
    server.kill()
    assert "no object is lost" in server.skiff("snapshot", "salvage").stdout
    server.start().api.create(manifest("Event", "c", involvedObject={"namespace": "default"}))
    take_snapshot(server)
    server.kill()
    assert "gone back in time" not in server.start().log()


@full
def test_the_servers_own_node_shows_that_the_database_went_back():
    server = Server("--snapshot-schedule", "0", name="a").start_node()
    server.stop()
    backup = Backup(server)
    uid = start_pod_with_data(server.start().api, "later", server)
    seen = store_revision(server.api)
    server.stop()
    backup.put_back()
    check_announced(server.start(), seen)
    assert kept_data(server, uid) == ["precious"]
    wait_for_status(server, "gone back in time.*pods default/later")


@full
@pytest.mark.parametrize("agent_was,end", [("running", "stop"), ("running", "kill"), ("stopped", "stop")])
def test_an_agent_tells_a_lost_pod_from_a_deleted_one(agent_was, end):
    server, agent = Cluster("--disable", "kubelet", "--snapshot-schedule", "0", servers="a", agents="b").start()
    agent.load(name=BUSYBOX, command=["sh"])
    api = server.api
    deleted = start_pod_with_data(api, "deleted", agent)
    getattr(server, end)()
    backup = Backup(server, "*")
    server.start()
    for i in range(200):  # more revisions than the older server issues before the agent is back
        api.create(manifest("ConfigMap", f"later-{i}"))
    lost = start_pod_with_data(api, "lost", agent)
    seen = store_revision(api)
    if agent_was == "stopped":
        agent.stop()
    server.stop()
    backup.put_back()
    server.start()
    if agent_was == "stopped":
        while store_revision(api) <= seen:
            api.create(manifest("ConfigMap", os.urandom(8).hex()))
        agent.begin("--server", f"https://{server.ip}:6443")
    assert kept_data(agent, lost) == ["precious"]
    api.wait_list("event", lambda events: any("default/lost" in e.get("message", "") for e in events))
    api.delete("pod", "deleted", gracePeriodSeconds=0)
    assert kept_data(agent, deleted) == []


@full
@pytest.mark.parametrize("end,writes", [("stop", 1), ("kill", 1), ("stop", 300)])
def test_two_older_servers_overrule_the_third_as_a_restore(end, writes):
    a, b, c = cluster = Cluster("--snapshot-schedule", "0", *FEW_ELECTIONS).start().wait_for_nodes()
    c.load(name=BUSYBOX, command=["sh"])

    def end_all():
        """The leader goes last, so that no election follows."""
        leader = cluster.leader()
        for server in *cluster.others(leader), leader:
            if server.running:
                getattr(server, end)()

    def start(*servers):
        for server in [server.begin() for server in servers]:
            server.wait_until_ready()

    end_all()
    backups = Backup(a), Backup(b)
    start(a, b, c)
    create_eventually(a, MAPS, named("later"))
    uid = start_pod_with_data(a.api, "later", c)
    seen = store_revision(a.api)
    end_all()
    for backup in backups:
        backup.put_back()
    start(a, b)
    if end == "stop":  # otherwise both branches end in the same term
        end_all()
        start(a, b)
    for i in range(writes):
        create_eventually(a, MAPS, named(f"other-{i}"))
    start(c)
    assert kept_data(c, uid) == ["precious"]
    for server in cluster:
        check_announced(server, seen)
    wait_for_status(c, "gone back in time.*configmaps default/later.*pods default/later.*damaged/1")
    assert (c.data / "damaged/1/state.db").exists() and list(c.data.glob("damaged/1/raft/entries-*"))
    cluster.wait_for_voters()
    assert c.restart().api.get("configmap", "other-0") and c.log().count("repaired a") == 1


@full
def test_a_reset_counts_as_a_restore():
    a, b, c, d = Cluster("--disable", "kubelet", *FEW_ELECTIONS, agents="d").start()
    d.load(name=BUSYBOX, command=["sh"])
    a.api.wait("serviceaccount", "default")
    c.stop()
    create_eventually(a, MAPS, named("later"))
    uid = start_pod_with_data(a.api, "later", d)
    seen = store_revision(a.api)
    for node in d, a, b:
        node.kill()
    run(*c.command_line("--cluster-reset"))
    check_announced(c.start(), seen)
    d.begin("--server", f"https://{c.ip}:6443")
    assert kept_data(d, uid) == ["precious"]


@pytest.mark.parametrize(
    "flags,fault",
    [
        (ONLY_MEMBER, "no log"),
        pytest.param(ONLY_MEMBER, "older files", marks=full),
        pytest.param([], "older files", marks=full),
        pytest.param([], "older database", marks=full),
    ],
)
def test_a_salvage_continues_from_a_newer_snapshot(flags, fault):
    server = Server(*API_ONLY, *flags).start()
    api = server.api
    api.create(manifest("Secret", "deleted"), manifest("ConfigMap", "changed"))
    server.stop()
    backup = Backup(server, *(["state.db"] if fault == "older database" else []))
    server.start().api.create(manifest("Secret", "later"))
    api.replace(manifest("ConfigMap", "changed", data={"a": "b"}))
    api.delete("secret", "deleted")
    take_snapshot(server)
    server.kill() if fault == "no log" else server.stop()
    run("rm", *server.data.glob("raft/entries-*")) if fault == "no log" else backup.put_back()
    output = server.skiff("snapshot", "salvage").stdout
    assert "may be missing" in output and "unreadable" not in output
    assert server.start().api.names("secret") == ["later"]
    assert api.get("configmap", "changed")["data"] == {"a": "b"}


@full
def test_a_snapshot_and_the_log_replace_the_database_of_the_only_member():
    server = Server(*API_ONLY).start()
    server.api.create(manifest("Secret", "saved"))
    take_snapshot(server.restart(*ONLY_MEMBER))
    server.api.create(manifest("Secret", "logged"))
    server.kill()
    run("rm", *server.data.glob("state.db*"))
    assert "no object is lost" in server.skiff("snapshot", "salvage").stdout
    assert server.start().api.names("secret") == ["logged", "saved"]


@full
def test_a_salvage_looks_into_older_snapshots_and_names_an_unusable_newer_one():
    server = Server(*API_ONLY).start()
    server.api.create(manifest("ConfigMap", "old", data={"a": "MAP-TEXT"}))
    take_snapshot(server)
    server.api.delete("configmap", "old")
    take_snapshot(server)
    server.stop()
    server.skiff("snapshot", "restore", min(server.data.glob("snapshots/*")))
    server.start().stop()
    backup = Backup(server)
    server.start().api.create(manifest("ConfigMap", "later"))
    take_snapshot(server)
    server.stop()
    backup.put_back()
    newest, database = max(server.data.glob("snapshots/*")), server.data / "state.db"
    os.truncate(newest, 5000)
    database.write_bytes(database.read_bytes().replace(b"MAP-TEXT", b"map-text"))
    output = server.skiff("snapshot", "salvage").stdout
    assert f"{newest} is newer" in output and "no object is lost" not in output
    assert server.start().api.get("configmap", "old")["data"] == {"a": "MAP-TEXT"}


def test_a_salvage_changes_nothing_without_the_passphrase_of_a_newer_snapshot():
    server = Server(*API_ONLY).start()
    server.stop()
    backup = Backup(server)
    right, wrong = (server.write(name, f"the {name} passphrase of the snapshots") for name in ("right", "wrong"))
    server.start("--snapshot-schedule=6h", "--snapshot-passphrase-file", right).api.create(manifest("Secret", "later"))
    take_snapshot(server)
    server.stop()
    backup.put_back()
    for flags in [], ["--passphrase-file", wrong]:
        assert "the database is unchanged" in server.skiff("snapshot", "salvage", *flags, ok=False).stderr
    server.skiff("snapshot", "salvage", "--passphrase-file", right)
    assert server.start().api.names("secret") == ["later"]
