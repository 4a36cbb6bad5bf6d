"""`skiff history secret NAME --erase`. Encryption is off, so that the files can be searched."""
import base64
import re

import pytest

from clusters import NO_ELECTIONS, Cluster, store_revision
from common import wait_for
from manifests import RBAC, binding, manifest
from nodes import API_ONLY, Server

FLAGS = [*API_ONLY, "--encrypt", "none"]
WORD = b"marlin-1234-"  # a multiple of three bytes, so that repetitions encode alike
ENCODED = base64.b64encode(WORD)
ERASE = "history", "secret", "leaked", "--erase"


def leak(api):
    """Creates, changes and deletes the Secret. Returns a revision at which it existed."""
    api.create(manifest("ConfigMap", "other", data={"v": "old"}))
    for count in 1, 5000, 2:  # within a page, and in overflow pages
        api.apply(manifest("Secret", "leaked", stringData={"word": WORD.decode() * count}))
    revision = store_revision(api)
    api.patch("configmap", "other", {"data": {"v": "new"}})
    api.delete("secret", "leaked")
    return revision


def answers_with_value(server, revision):
    api, exact = server.api, {"resourceVersion": revision, "resourceVersionMatch": "Exact"}
    paths = [
        "/skiff/v1/history",
        "/skiff/v1/history?resource=secrets&namespace=default&name=leaked",
        f"/skiff/v1/state?revision={revision}",
        api.path("secret", "leaked", **exact),
        api.path("secret", **exact),
    ]
    return [path for path in paths if ENCODED.decode() in api.request("GET", path).text]


def files_with_value(server):
    return [path.name for path in server.data.glob("state.db*") if ENCODED in path.read_bytes()]


def check_erased(server, revision):
    assert answers_with_value(server, revision) == [] and files_with_value(server) == []
    watch = server.api.path("secret", watch=True, resourceVersion=revision, timeoutSeconds=1)
    assert '"code":410' in server.api.request("GET", watch).text, "a watch would miss the deletion"
    assert server.skiff("undo", "secret", "leaked", "--to-revision", revision, ok=False).returncode == 1


@pytest.fixture(scope="module")
def server():
    return Server(*FLAGS).start()


def test_only_that_secret_is_erased(server):
    api, revision = server.api, leak(server.api)
    api.create(manifest("Secret", "leaked", stringData={"word": "rotated"}))
    assert len(answers_with_value(server, revision)) == 5 and files_with_value(server)
    output = server.skiff(*ERASE).stdout
    assert "snapshots" in output and "the current Secret" in output
    check_erased(server, revision)
    server.kill()
    server.start()
    check_erased(server, revision)
    assert server.skiff(*ERASE).stdout == output
    server.skiff("snapshot", "save", server.files / "new.snapshot")
    assert ENCODED not in (server.files / "new.snapshot").read_bytes()
    assert "secret/leaked is left as it is" in server.skiff("undo", "-n", "default", "--to-revision", revision).stdout
    assert api.get("configmap", "other")["data"] == {"v": "old"}
    assert api.get("secret", "leaked")["data"] == {"word": "cm90YXRlZA=="}


def test_erasure_needs_a_deleted_secret_and_a_permission(server):
    api = server.api
    api.create(manifest("Secret", "live"), manifest("Secret", "gone"))
    api.delete("secret", "gone")
    for command, reason in {
        "secret live": "delete it first",
        "secret never": "no deletion of secret/never",
        "configmap gone": "only a Secret",
        "secrets": "specify one object",
        "secret gone --since 1h": "excludes --since",
    }.items():
        assert reason in server.skiff("history", *command.split(), "--erase", ok=False).stderr
    for user, resources, verbs, status in (
        ("editor", ["secrets"], ["*"], 403),
        ("reader", ["*"], ["get", "list"], 403),
        ("eraser", ["secrets/history"], ["delete"], 200),
    ):
        rules = [{"apiGroups": [""], "resources": resources, "verbs": verbs}]
        api.create(manifest("Role", user, RBAC + "/v1", rules=rules), binding(user, user, user, "RoleBinding", "Role"))
        api.impersonating(user).expect(status, "POST", "/skiff/v1/erasures?namespace=default&name=gone")
    api.impersonating("eraser").expect(403, "POST", "/skiff/v1/erasures?namespace=kube-system&name=gone")


@pytest.mark.full
@pytest.mark.isolated
def test_every_raft_member_erases_it():
    cluster = Cluster(*FLAGS, *NO_ELECTIONS).start()
    asked, absent = cluster.others(cluster.leader())
    revision = leak(asked.api)
    wait_for("replication", lambda: answers_with_value(absent, revision))
    absent.stop()
    done = asked.skiff(*ERASE, ok=False)
    assert done.returncode == 1 and re.search(f"not yet erased on these servers: {absent.name}[.]", done.stderr)
    absent.start()
    assert "Raft log" in asked.skiff(*ERASE).stdout
    for server in cluster:
        check_erased(server, revision)
        assert '"old" → "new"' in server.skiff("history", "configmap", "other").stdout
    cluster.wait_for_voters()


@pytest.mark.full
@pytest.mark.isolated
def test_etcd_is_compacted_after_consent():
    cluster = Cluster(*FLAGS, servers="ab", datastore="etcd").start()
    asked = cluster["a"]
    revision = leak(asked.api)
    assert "add --yes" in asked.skiff(*ERASE, ok=False).stderr and answers_with_value(asked, revision)
    rules = [{"apiGroups": [""], "resources": ["*"], "verbs": ["*"]}]
    asked.api.create(
        manifest("Role", "all", RBAC + "/v1", rules=rules), binding("t", "all", "t", "RoleBinding", "Role")
    )
    asked.api.impersonating("t").expect(403, "POST", "/skiff/v1/erasures?namespace=default&name=leaked&discardAll=true")
    assert "etcdctl defrag" in asked.skiff(*ERASE, "--yes").stdout
    for server in cluster:
        check_erased(server, revision)
