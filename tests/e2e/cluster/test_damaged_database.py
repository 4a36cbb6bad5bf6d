"""A single server repairs its database, and says so. What it cannot repair costs no other data."""
import json
import os
import pathlib
import re
import shutil
import time

import pytest

from clusters import FEW_ELECTIONS, MAPS, Cluster, join_at, new_token, status_of, wait_for_status
from common import run, wait_for
from disk_faults import BLOCK, overwrite
from manifests import BUSYBOX, busybox_pod, manifest
from node_state import reset_as_by_reboot
from nodes import Server
from paging import create_large_secret, wait_until_paged_out
from pods import claim_and_pod

SUSPECT = "the disk that holds .* may be failing"
WIDGET_PATH = "/apis/example.com/v1/namespaces/default/widgets"
WIDGET_VERSION = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
WIDGETS = {
    "group": "example.com",
    "scope": "Namespaced",
    "names": {"plural": "widgets", "kind": "Widget"},
    "versions": [WIDGET_VERSION],
}


@pytest.fixture
def server():
    """An Event, a Lease and a ConfigMap are in state.db, and no later write touches their pages."""
    server = Server("--disable", "kubelet,network,proxy,dns,ingress").start()
    padding = "x" * 9000
    server.api.create(
        manifest("Secret", "kept", stringData={"a": "b"}),
        manifest("ConfigMap", "kept", data={"a": padding + "MAP-TEXT" * 2 + padding}),
        manifest("Event", "e", involvedObject={"namespace": "default"}, message=padding + "EVENT-TEXT" * 2 + padding),
    )
    server.api.post(
        "/apis/coordination.k8s.io/v1/namespaces/default/leases", "l", spec={"holderIdentity": "LEASE-TEXT"}
    )
    server.stop()
    yield server
    server.remove()


def damage(server, text, fill=None):
    with open(server.data / "state.db", "r+b") as file:
        content = file.read()
        assert text in content
        file.seek(0)
        file.write(content.replace(text, fill * len(text) if fill else text.lower()))


def check_reported(server, pattern):
    wait_for_status(server, "repaired state.db .*" + pattern, SUSPECT)
    wait_for("the Event", lambda: any(e.get("reason") == "DataRepaired" for e in server.api.list("event")))
    assert 'skiff_data_repairs_total{file="state.db"} 1' in server.api.text("/metrics")
    assert (server.data / "damaged/1/state.db").exists()


def check_intact(server):
    assert "MAP-TEXT" * 2 in server.api.get("configmap", "kept")["data"]["a"]
    assert server.api.get("secret", "kept")["data"] == {"a": "Yg=="}


def test_a_start_drops_damaged_events_and_leases(server):
    damage(server, b"EVENT-TEXT")
    damage(server, b"LEASE-TEXT")
    check_reported(server.start(), "2 of its Events and Leases .*/core/events/default/e")
    assert not server.api.find("event", "e") and not server.api.find("lease", "l")
    server.restart()
    check_intact(server)
    wait_for_status(server, SUSPECT)


def test_the_dependents_of_a_dropped_lease_are_not_collected(server):
    api = server.start().api
    api.post("/apis/coordination.k8s.io/v1/namespaces/default/leases", "intact")
    for name in "l", "intact":
        uid = api.get("lease", name)["metadata"]["uid"]
        owner = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "name": name, "uid": uid}
        api.post(MAPS, f"of-{name}", metadata={"ownerReferences": [owner]})
    server.stop()
    damage(server, b"LEASE-TEXT")
    server.start()
    api.wait_list("event", lambda events: any(event.get("reason") == "OwnerMissing" for event in events))
    api.delete("lease", "intact")
    wait_for("the collection", lambda: not api.find("configmap", "of-intact"))
    assert api.find("configmap", "of-l")


def test_a_start_refuses_a_damaged_object(server):
    damage(server, b"MAP-TEXT")
    assert re.search("state.db is corrupt .* run: skiff snapshot salvage --data-dir", server.refused())


def test_a_start_refuses_a_database_of_one_byte(server):
    os.truncate(server.data / "state.db", 1)
    assert "state.db is corrupt" in server.refused()


def test_the_scrubber_repairs_a_running_server(server):
    damage(server.start(), b"MAP-TEXT")
    check_reported(server, "from memory")
    server.api.create(manifest("Secret", "later", stringData={"a": "b"}))
    server.kill()
    check_intact(server.start())
    assert server.api.get("event", "e") and server.api.get("secret", "later")


def test_a_stop_repairs_what_the_scrubber_has_not_seen(server):
    damage(server.start(), b"MAP-TEXT")
    server.restart()
    check_intact(server)
    check_reported(server, "from memory")


@pytest.mark.full
def test_damage_to_the_page_file_is_blamed_on_the_disk(server):
    data = create_large_secret(server.start().api, "large")
    wait_until_paged_out(server.api)
    for descriptor in pathlib.Path(f"/proc/{server.process.pid}/fd").iterdir():
        if re.fullmatch(f"{server.data}/.* .deleted.", os.path.realpath(descriptor)):
            overwrite(descriptor, 1000, bytes(100))
    server.api.attempt("GET", server.api.path("secret", "large"))
    server.process.wait()
    assert "as a bug" not in wait_for_status(server.start(), "failed to read the page file", SUSPECT)
    assert server.api.get("secret", "large")["data"] == data


def take_snapshot(server):
    assert server.api.attempt("POST", "/skiff/v1/snapshots").status == 200
    return sorted(server.data.glob("snapshots/*.snapshot"))[-1]


@pytest.mark.full
@pytest.mark.parametrize("flags", [[], ["--cluster-init"]], ids=["single", "member"])
def test_snapshots_are_taken_by_default_and_only_after_changes(server, flags):
    server.start(*flags)
    server.api.create(manifest("Secret", "private", data={"a": "PLAINTEXTSECRET0"}))
    (first,) = wait_for("the first snapshot", lambda: list(server.data.glob("snapshots/*.snapshot")), 120)
    assert (first.stat().st_mode & 0o777, first.parent.stat().st_mode & 0o777) == (0o600, 0o700)
    content = first.read_bytes()
    assert b"/core/secrets/default/private" in content and b"PLAINTEXTSECRET0" not in content
    for keys in "encryption.keys", "ca.key", "service-account.key":
        assert max((server.data / "pki" / keys).read_bytes().split(), key=len) not in content
    server.restart("--snapshot-schedule", "1s", "--snapshot-retention", "100")

    def skips_a_snapshot():
        before = sorted(server.data.glob("snapshots/*"))
        for _ in range(3):
            server.api.create(manifest("Event", os.urandom(8).hex(), involvedObject={"namespace": "default"}))
            time.sleep(1)
        return before if before == sorted(server.data.glob("snapshots/*")) else None

    snapshots = wait_for("an idle schedule", skips_a_snapshot)
    os.truncate(snapshots[-1], 100)
    server.restart()
    wait_for_status(server, "repaired snapshots .*is truncated.*took the new snapshot")


@pytest.mark.parametrize("flags", [[], pytest.param(["--snapshot-auto-restore"], marks=pytest.mark.full)], ids=repr)
@pytest.mark.parametrize("fault", ["a record", "a page"])
def test_a_start_takes_an_unchanged_object_from_a_snapshot(server, fault, flags):
    snapshot = take_snapshot(server.start())
    server.api.create(*(manifest("ConfigMap", f"later-{i}", data={"a": "x" * 3000}) for i in range(3)))
    server.api.delete("secret", "kept")
    server.stop()
    if fault == "a record":
        damage(server, b"MAP-TEXT")
    else:
        for match in re.finditer(b"/core/namespaces/default", (server.data / "state.db").read_bytes()):
            overwrite(server.data / "state.db", match.start() // BLOCK * BLOCK, bytes(BLOCK))
    check_reported(server.start(*flags), f"the snapshot {snapshot}, and has all objects")
    assert "MAP-TEXT" * 2 in server.api.get("configmap", "kept")["data"]["a"]
    assert server.api.get("configmap", "later-2") and not server.api.find("secret", "kept")


@pytest.mark.parametrize("moved", [False, True], ids=["before", "after"])
def test_a_start_resolves_an_interrupted_repair(server, moved):
    """The new database takes effect when the old one has been moved away."""
    shutil.copy(server.data / "state.db", server.data / "state.db-next")
    server.start().api.create(manifest("ConfigMap", "later"))
    assert not (server.data / "state.db-next").exists()
    server.stop()
    if moved:
        (server.data / "state.db").rename(server.data / "state.db-next")
    assert server.start().api.get("configmap", "later")


def test_auto_restore_goes_back_only_for_what_is_damaged(server):
    take_snapshot(server.start())
    server.api.create(manifest("ConfigMap", "later"), manifest("ConfigMap", "lost", data={"a": "LOST-TEXT"}))
    server.stop()
    damage(server, b"LOST-TEXT")
    server.refused()
    check_reported(server.start("--snapshot-auto-restore"), "with losses .configmaps default/lost: lost")
    check_intact(server)
    assert server.api.get("configmap", "later")


def test_going_back_to_the_newest_intact_snapshot(server):
    good = take_snapshot(server.start())
    server.api.create(manifest("ConfigMap", "later"))
    os.truncate(take_snapshot(server), 5000)
    server.stop()
    (server.data / "state.db").write_bytes(b"")
    server.refused()
    server.start("--snapshot-auto-restore")
    check_reported(server, f"went back to the snapshot {good}, so all changes since .* are lost")
    check_intact(server)
    assert not server.api.find("configmap", "later")


def test_salvage_lists_what_is_lost_and_nothing_is_collected(server):
    api = server.start().api
    take_snapshot(server)
    lost = {"annotations": {"a": "LOST-TEXT"}}
    crd = manifest("CustomResourceDefinition", "widgets.example.com", "apiextensions.k8s.io/v1", lost, spec=WIDGETS)
    volume = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    claim = manifest(
        "PersistentVolumeClaim", "c", "v1", lost, spec={**volume, "resources": {"requests": {"storage": "1"}}}
    )
    volume.update(capacity={"storage": "1"}, hostPath={"path": "/v"}, persistentVolumeReclaimPolicy="Delete")
    api.create(
        crd,
        manifest("Namespace", "gone", "v1", lost),
        manifest("ConfigMap", "owner", "v1", lost),
        manifest("ConfigMap", "nameless"),
        manifest("PersistentVolume", "v", spec=volume),
        claim,
    )
    for name in "owner", "nameless":
        uid = api.get("configmap", name)["metadata"]["uid"]
        owners = [{"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid}]
        api.create(manifest("Secret", f"of-{name}", metadata={"ownerReferences": owners}))
    api.post("/api/v1/namespaces/gone/configmaps", "inside")
    wait_for("the CRD", lambda: api.attempt("GET", WIDGET_PATH).status == 200)
    api.post(WIDGET_PATH, "w", apiVersion="example.com/v1", kind="Widget")
    api.wait("persistentvolumeclaim", "c", lambda claim: claim["status"]["phase"] == "Bound")
    server.stop()
    for text in b"LOST-TEXT", b"MAP-TEXT":
        damage(server, text)
    damage(server, b"/core/configmaps/default/nameless", b"\0")

    assert run("sh", "-c", '"$0" snapshot salvage -d "$1" >/dev/full', server.binary, server.data, ok=False).returncode
    assert not (server.data / "damaged/1").exists()
    output = server.skiff("snapshot", "salvage").stdout
    for line in (
        "configmaps default/owner: lost",
        "persistentvolumeclaims default/c: lost",
        "secrets default/of-nameless: kept without its owner ConfigMap nameless",
        "persistentvolumes v: retained for a new claim default/c",
        "namespaces gone: missing",
        "widgets.example.com: missing",
    ):
        assert line in output
    assert "default/kept" not in output
    check_intact(server.start())
    check_reported(server, "salvaged")
    api.create(crd, claim, manifest("Namespace", "gone"))
    bound = api.wait("persistentvolumeclaim", "c", lambda claim: claim["status"]["phase"] == "Bound")
    assert bound["spec"]["volumeName"] == "v"
    # The garbage collector has seen the others once it has collected this one.
    api.create(manifest("Secret", "garbage", metadata={"ownerReferences": owners}))
    wait_for("the garbage collector", lambda: not api.find("secret", "garbage"))
    assert api.get("secret", "of-owner") and api.get("secret", "of-nameless")
    assert api.attempt("GET", "/api/v1/namespaces/gone/configmaps/inside").status == 200
    wait_for("the custom resource", lambda: api.attempt("GET", WIDGET_PATH + "/w").status == 200)


def test_objects_that_name_a_lost_one_stay_until_it_is_really_deleted(server):
    api, lost = server.start().api, {"annotations": {"a": "LOST-TEXT"}}
    service = manifest("Service", "db", "v1", lost, spec={"ports": [{"port": 1}]})
    account = manifest("ServiceAccount", "robot", "v1", lost)
    token = {"annotations": {"kubernetes.io/service-account.name": "robot"}}
    # The controller also examines such Endpoints at its start.
    managed = {"labels": {"endpoints.kubernetes.io/managed-by": "endpoint-controller"}}
    subsets = [{"addresses": [{"ip": "192.0.2.1"}], "ports": [{"port": 1}]}]
    api.create(service, account)
    api.create(
        manifest("Endpoints", "db", "v1", managed, subsets=subsets),
        manifest("Secret", "token", "v1", token, type="kubernetes.io/service-account-token"),
        manifest("Pod", "bound", spec={"nodeName": "gone", "containers": [{"name": "c", "image": "i"}]}),
    )
    first = api.wait("secret", "token", lambda secret: "token" in secret.get("data", {}))["data"]["token"]
    wait_for("the mirrored slice", lambda: "192.0.2.1" in str(api.list("endpointslice")))
    (mirrored,) = (one["metadata"]["name"] for one in api.list("endpointslice") if "192.0.2.1" in str(one))
    server.stop()
    damage(server, b"LOST-TEXT")
    output = server.skiff("snapshot", "salvage").stdout
    for line in (
        "endpoints default/db: kept without its Service db",
        f"default/{mirrored}: kept without its Service db",
        "secrets default/token: kept without its ServiceAccount robot",
        "pods default/bound: kept without its Node gone",
    ):
        assert line in output
    server.start()
    # The controllers have seen the others once they have deleted these.
    api.create(
        manifest("Endpoints", "garbage", "v1", managed),
        manifest("Secret", "garbage", "v1", token, type="kubernetes.io/service-account-token"),
    )
    wait_for("the controllers", lambda: not api.find("endpoints", "garbage") and not api.find("secret", "garbage"))
    dependents = ("endpoints", "db"), ("endpointslice", mirrored), ("secret", "token"), ("pod", "bound")
    assert all("skiff.io/lost-dependency" in api.get(*one)["metadata"]["annotations"] for one in dependents)
    api.create(service, account, manifest("Node", "gone"))
    for dependent in dependents:
        api.wait(*dependent, lambda one: "skiff.io/lost-dependency" not in one["metadata"].get("annotations", {}))
    api.wait("secret", "token", lambda secret: secret["data"].get("token") not in (None, first))
    api.delete("service", "db")
    api.delete("serviceaccount", "robot")
    wait_for("the deletions", lambda: not any(api.find(*one) for one in dependents[:3]))


def test_the_only_member_repairs_what_it_can_at_its_start(server):
    """Its Raft log has only what was written after the conversion."""
    server.start("--cluster-init").api.create(manifest("ConfigMap", "logged", data={"a": "LOGGED-TEXT"}))
    server.stop()
    for text in b"EVENT-TEXT", b"LEASE-TEXT", b"LOGGED-TEXT":
        damage(server, text)
    check_reported(server.start(), "2 of its Events and Leases .*events default/e")
    assert not server.api.find("event", "e") and not server.api.find("lease", "l")
    server.restart()
    check_intact(server)
    assert server.api.get("configmap", "logged")["data"] == {"a": "LOGGED-TEXT"}


@pytest.mark.full
def test_the_salvage_of_the_only_member_has_the_writes_of_its_raft_log(server):
    api = server.start("--cluster-init").api
    api.create(manifest("Secret", "logged", stringData={"a": "b"}))
    api.delete("secret", "kept")
    server.kill()
    damage(server, b"MAP-TEXT")
    assert re.search("state.db is corrupt .* run: skiff snapshot salvage --data-dir", server.refused())
    output = server.skiff("snapshot", "salvage").stdout
    assert "configmaps default/kept: lost" in output and "may be missing" not in output
    check_reported(server.start(), "salvaged")
    assert api.get("secret", "logged")["data"] == {"a": "Yg=="} and not api.find("secret", "kept")
    assert list(server.data.glob("damaged/1/raft/entries-*"))


@pytest.mark.full
def test_a_snapshot_makes_up_for_a_damaged_entry_of_the_only_member(server):
    server.start("--cluster-init").api.create(manifest("ConfigMap", "logged", data={"a": "LOGGED-TEXT"}))
    take_snapshot(server)
    server.api.delete("secret", "kept")
    server.kill()
    segment = max(server.data.glob("raft/entries-*"))
    overwrite(segment, segment.read_bytes().index(b"LOGGED-TEXT"), bytes(8))
    check_reported(server.start(), "has all objects")
    assert server.api.get("configmap", "logged") and not server.api.find("secret", "kept")


@pytest.mark.full
def test_the_only_member_does_not_take_an_older_database_for_intact(server):
    older = (server.data / "state.db").read_bytes()
    server.start().api.create(manifest("ConfigMap", "later"))
    server.restart("--cluster-init")
    snapshot = take_snapshot(server)
    server.stop()
    (server.data / "state.db").write_bytes(older)
    (server.data / "state.db-mark").unlink(missing_ok=True)
    wait_for_status(server.start(), "older than the Raft log.* has all objects")  # the snapshot reaches the log
    server.api.delete("configmap", "later")
    server.stop()
    server.skiff("snapshot", "restore", snapshot)
    assert server.start().api.get("configmap", "later")


@pytest.mark.full
@pytest.mark.isolated
def test_a_cluster_that_has_shrunk_to_one_member_is_salvaged_and_grows_again():
    a, b, c = cluster = Cluster("--disable", "kubelet,network,proxy,dns,ingress", *FEW_ELECTIONS)
    a.start("--cluster-init")
    cluster.join(b)
    a.api.create(manifest("ConfigMap", "kept"))

    def has_schedule(server):
        return bool(server.api.expect(200, "GET", "/skiff/v1/snapshots")["everySeconds"])

    assert has_schedule(a) and has_schedule(b)
    a.stop()
    assert "high-availability cluster" in a.skiff("snapshot", "salvage", ok=False).stderr
    a.start()
    cluster.wait_for_voters(2)
    b.skiff("server", "remove", "a")
    wait_for("the only member", lambda: "onlyMember" in (b.data / "server.json").read_text())
    b.stop()
    shutil.rmtree(b.data / "raft")
    wait_for_status(b.start(), "raft is missing, and no other server has .* has all objects")
    c.start(*join_at(b, new_token(b)))
    assert c.api.get("configmap", "kept")


@pytest.mark.full
@pytest.mark.isolated
def test_a_member_does_not_recover_alone_by_an_outdated_record():
    """Release 0.1.0 adds servers without updating server.json."""
    a, b, c = cluster = Cluster("--disable", "kubelet,network,proxy,dns,ingress", *FEW_ELECTIONS)
    snapshot = take_snapshot(a.start("--cluster-init"))
    record = a.data / "server.json"
    alone = record.read_text()
    assert json.loads(alone)["onlyMember"]
    cluster.join(b, c)
    a.api.create(manifest("ConfigMap", "later"))
    a.stop()

    def check_refused(*command):
        record.write_text(alone)
        assert "high-availability cluster" in a.skiff("snapshot", *command, ok=False).stderr

    check_refused("restore", snapshot)
    shutil.rmtree(a.data / "raft")
    check_refused("restore", snapshot)
    check_refused("salvage")
    record.write_text(alone)
    a.start("--snapshot-auto-restore")
    cluster.wait_for_voters()
    assert a.api.get("configmap", "later") and "onlyMember" not in json.loads(record.read_text())


@pytest.mark.full
@pytest.mark.isolated
def test_a_copy_from_before_the_cluster_grew_is_reported_on_both_sides(tmp_path):
    a, b, c = cluster = Cluster("--disable", "kubelet,network,proxy,dns,ingress", *FEW_ELECTIONS)
    a.start("--cluster-init").stop()
    run("cp", "-a", a.data, tmp_path / "copy")
    a.start()
    cluster.join(b, c)
    a.stop()
    shutil.rmtree(a.data)
    run("cp", "-a", tmp_path / "copy", a.data)
    a.start()
    wait_for_status(a, "as it was before a reset or restore")
    wait_for("the unhealthy member", lambda: [s["name"] for s in status_of(b)["servers"] if not s["healthy"]] == ["a"])


@pytest.mark.full
@pytest.mark.isolated
@pytest.mark.parametrize("member", [False, True], ids=["single", "member"])
def test_static_pods_run_without_the_database_and_other_pods_keep_their_data(member):
    server = Server().start_node()
    server.api.create(manifest("ConfigMap", "kept", data={"a": "old"}))
    take_snapshot(server)
    server.api.patch("configmap", "kept", {"data": {"a": "MAP-TEXT"}})  # which has no other copy
    if member:
        server.restart("--cluster-init")
    scratch = {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    script = "echo precious > /v/file; trap exit TERM; sleep 3600 & wait"
    server.api.create(busybox_pod("later", script, scratch, volumes=[{"name": "v", "emptyDir": {}}]))
    uid = server.api.wait_ready("later")["metadata"]["uid"]
    wait_for("the file", lambda: list(server.data.glob(f"kubelet/pods/{uid}/volumes/*/v/file")))
    server.stop()
    shims = set(server.shims())
    damage(server, b"MAP-TEXT")
    (server.data / "static-pods").mkdir(exist_ok=True)
    host = [{"name": "v", "hostPath": {"path": str(server.files)}}]
    for name in "host", "pod":
        pod = busybox_pod(name, f"touch /v/{name}; exec sleep 3600", scratch, volumes=host, hostNetwork=name == "host")
        (server.data / f"static-pods/{name}.json").write_text(json.dumps(pod))

    server.begin()
    wait_for("the static pods", lambda: (server.files / "host").exists() and (server.files / "pod").exists())
    status = server.skiff("status", ok=False)
    assert status.returncode == 1 and "skiff snapshot salvage" in status.stderr
    assert server.running and "skiff is ready" not in server.log().rpartition("without the API")[2]
    server.stop()
    assert shims < set(server.shims())
    reset_as_by_reboot(server.state)
    shutil.rmtree(server.data / "offline")
    (server.files / "pod").unlink()
    server.begin()
    wait_for("the static pod after a reboot", (server.files / "pod").exists)
    server.stop()

    server.start("--snapshot-auto-restore")
    assert server.api.get("configmap", "kept")["data"] == {"a": "old"}
    assert server.api.wait_ready("later")["metadata"]["uid"] == uid
    assert [path.read_text() for path in server.data.glob(f"kubelet/pods/{uid}/volumes/*/v/file")] == ["precious\n"]


@pytest.mark.full
@pytest.mark.isolated
@pytest.mark.parametrize("node", ["KEPT", "LOST"])
def test_a_running_agent_keeps_the_data_of_what_a_salvage_has_lost(node):
    server, agent = cluster = Cluster("--disable", "kubelet", "--snapshot-schedule", "0", servers="a", agents="b")
    agent.flags += ["--node-label", f"a={node}-TEXT"]
    cluster.start()
    agent.load(name=BUSYBOX, command=["sh"])
    api, uids = server.api, {}
    scratch = {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    for name in "lost", "forced":
        pod = busybox_pod(name, f"trap exit TERM; sleep 3600 & wait # {name.upper()}-TEXT", scratch)
        pod["spec"]["volumes"] = [{"name": "v", "emptyDir": {}}]
        api.create(pod)
    claim, pod = claim_and_pod("claimed")
    claim["metadata"]["annotations"] = {"a": "LOST-TEXT"}
    api.create(claim, pod)
    for name in "lost", "forced", "claimed":
        uids[name] = api.wait_ready(name)["metadata"]["uid"]
        api.sh(name, "echo precious > /v/file")
    server.stop()
    damage(server, b"LOST-TEXT")
    output = server.skiff("snapshot", "salvage").stdout
    assert "pods default/lost: lost" in output and ("nodes b: lost" in output) == (node == "LOST")
    server.start()

    def wait_for_removal(name):
        wait_for(f"the removal of {name}", lambda: not (agent.data / "kubelet/pods" / uids[name]).exists())

    wait_for_removal("lost")
    api.delete("pod", "forced", gracePeriodSeconds=0)
    wait_for_removal("forced")
    assert list(agent.data.glob("kubelet/lost/*/*/*")) == [agent.data / f"kubelet/lost/{uids['lost']}/v/file"]
    api.delete("pod", "claimed", gracePeriodSeconds=0)
    api.create(claim, pod)
    api.wait_ready("claimed")
    assert api.sh("claimed", "cat /v/file") == "precious\n"
