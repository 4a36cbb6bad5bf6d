"""A member gets back the files that are lost together with their copies, and a lost claim gets back its data."""
import json

import pytest

from clusters import FEW_ELECTIONS, MAPS, Cluster, http_status, wait_for_status
from common import wait_for
from manifests import BUSYBOX, manifest
from nodes import API_ONLY, Server
from pods import claim_and_pod, wait_exec
from x509 import NEW_KEY, openssl

pytestmark = pytest.mark.isolated

MEMBER_KEYS = "/skiff/v1/member-keys"


def lose(server, name, content=None):
    """Returns what the file had."""
    path = server.data / name
    before = path.read_bytes()
    copy = server.data / ("pki/.copies" if name.startswith("pki/") else "copies") / path.name
    for each in path, copy:
        each.unlink() if content is None else each.write_bytes(content)
    return before


@pytest.mark.full
def test_keys_come_from_another_member():
    a, b = cluster = Cluster(*API_ONLY, *FEW_ELECTIONS, servers="ab").start()
    a.api.create(manifest("Secret", "kept", stringData={"a": "b"}))
    wait_for("the copies", (b.data / "pki/.copies/encryption.keys").exists)
    raft_id = json.loads((b.data / "server.json").read_text())["id"]
    for names, content in (
        (["pki/ca.key", "pki/encryption.keys", "server.json"], None),
        (["pki/ca.crt", "pki/service-account.key", "pki/encryption.keys", "server.json"], bytes(100)),
    ):
        b.stop()
        before = {name: lose(b, name, content) for name in names}
        b.start()
        assert all(before[name].endswith((b.data / name).read_bytes()) for name in names[:-1])  # without comments
        assert json.loads((b.data / "server.json").read_text())["id"] == raft_id
        wait_for("a read", lambda: http_status(b, MAPS) == 200)
        assert b.api.get("secret", "kept")["data"] == {"a": "Yg=="}
    wait_for_status(
        b, "pki/ca.key and its copy were lost; skiff fetched it from server a", "rewrote it from the database"
    )
    cluster.wait_for_voters(2)
    b.stop()
    for name in "pki/ca.key", "pki/peer.key":
        lose(b, name)
    assert "ca.key is missing" in b.refused()


def test_only_members_get_the_keys(tmp_path):
    server = Server(*API_ONLY, "--cluster-init", name="a").start()
    signer = "-CA", server.data / "pki/ca.crt", "-CAkey", server.data / "pki/ca.key"

    def status_for(subject):
        certificate, key = tmp_path / "client.crt", tmp_path / "client.key"
        openssl("req", "-x509", *NEW_KEY, "-subj", subject, *signer, "-out", certificate, "-keyout", key)
        return server.api.as_user(certificate=certificate, key=key).request("GET", MEMBER_KEYS).status

    assert status_for("/O=skiff:servers/CN=a") == 200
    assert status_for("/O=skiff:servers/CN=removed") == 403
    assert status_for("/O=system:nodes/CN=a") == 403
    assert server.api.request("GET", MEMBER_KEYS).status == 403
    assert server.api.as_user().request("GET", MEMBER_KEYS).status == 403


def test_a_server_that_loses_its_record_keeps_its_name():
    server = Server(*API_ONLY).start("--node-name", "chosen")
    server.stop()
    lose(server, "node.json")
    again = Server(*API_ONLY)
    again.data = server.data
    again.start()
    assert json.loads((again.data / "node.json").read_text())["nodeName"] == "chosen"


def test_a_claim_that_a_restore_has_lost_gets_its_data_back():
    server = Server().start_node()
    api, names = server.api, ("lost", "retained")
    api.expect(200, "POST", "/skiff/v1/snapshots")
    (snapshot,) = server.data.glob("snapshots/*.snapshot")

    def create(*names):
        api.create(*(one for name in names for one in claim_and_pod(name)))
        for name in names:
            api.wait_ready(name)

    def delete(name):
        volume = api.get("pvc", name)["spec"]["volumeName"]
        api.patch("pv", volume, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
        for kind, each in ("pod", name), ("pvc", name), ("pv", volume):
            api.delete(kind, each)

    create(*names)
    for name in names:
        api.sh(name, "echo precious > /v/file")
    delete("retained")
    server.stop()
    server.skiff("snapshot", "restore", snapshot)
    server.start()
    create(*names, "other")
    assert [api.sh(name, "ls /v") for name in (*names, "other")] == ["file\n", "", ""]
    delete("lost")
    create("lost")
    assert api.sh("lost", "ls /v") == ""


@pytest.mark.full
def test_a_lost_claim_returns_to_the_node_that_has_its_data():
    a, b = cluster = Cluster(servers="a", agents="b").start().wait_for_nodes()
    for node in cluster:
        node.load(name=BUSYBOX, command=["sh"])
    a.api.expect(200, "POST", "/skiff/v1/snapshots")
    (snapshot,) = a.data.glob("snapshots/*.snapshot")

    def create(name, preferred):
        volume, pod = claim_and_pod(name)
        term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [preferred]}]}
        preference = [{"weight": 100, "preference": term}]
        pod["spec"]["affinity"] = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preference}}
        a.api.create(volume, pod)

    create("lost", "b")
    assert a.api.wait_ready("lost")["spec"]["nodeName"] == "b"
    a.api.sh("lost", "echo precious > /v/file")
    a.stop()
    a.skiff("snapshot", "restore", snapshot)
    with b.paused():  # so that the scheduler decides before b has told anything
        a.start()
        for name in "lost", "other":
            create(name, "a")
            a.api.wait("pvc", name, lambda claim: "a" in claim["metadata"].get("annotations", {}).values())
    assert [a.api.wait_ready(name)["spec"]["nodeName"] for name in ("lost", "other")] == ["b", "a"]
    wait_exec(a.api, "lost")
    assert a.api.sh("lost", "cat /v/file") == "precious\n"
    a.api.wait("node", "b", lambda node: "skiff.io/lost-claims" not in node["metadata"]["annotations"])
