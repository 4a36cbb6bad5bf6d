"""Custom objects with two versions in controllers, in history and undo, and in the data of 0.1.0."""
import concurrent.futures

import pytest

from api import ApiError
from clusters import NO_NODE
from common import ROOT, run, wait_for
from manifests import manifest, owned_by
from nodes import Server
from widgets import Widgets, conversion_webhook

MIGRATED = b"/skiff/migrations/stored-versions"


@pytest.fixture(scope="module")
def server(hook):
    """With what tests/upgrade/custom_versions.py has recorded."""
    server = Server("--node-name", "one", *NO_NODE)
    run("tar", "-xf", ROOT / "tests/upgrade/formats/1/custom_versions.tar.xz", "-C", server.data)
    recorded = Widgets(server.start().api, "example.com")
    assert recorded.spec("v1") == {"size": 3}, "the recorded webhook is gone, and is not needed"
    recorded.define(hook)  # the garbage collector waits for it
    return server


@pytest.fixture(scope="module")
def hook():
    return conversion_webhook()


@pytest.fixture
def w(api, hook):
    yield Widgets(api, api.namespace + ".example.com").define(hook)
    hook.works = lambda: True


def migrate(w):
    w.api.apply(ROOT / "configs/storage-migration.yaml")
    spec = {"resource": {"group": w.group, "resource": "widgets"}}
    w.api.create(manifest("StorageVersionMigration", w.group, "storagemigration.k8s.io/v1beta1", spec=spec))
    w.api.wait_condition("storageversionmigration", w.group, "Succeeded")


def test_the_objects_of_0_1_0_are_listed_in_stored_versions_until_they_are_migrated(server, hook):
    w = Widgets(server.api, "example.com")
    wait_for("v1", lambda: w.stored_versions() == ["v1", "v2"])
    assert w.spec("v2")["replicas"] == 3
    wait_for("the record", lambda: any(MIGRATED in file.read_bytes() for file in server.data.glob("state.db*")))
    server.api.patch("crd", w.crd, {"status": {"storedVersions": ["v2"]}}, subresource="status")
    w = Widgets(server.restart().api, "example.com")
    assert w.spec("v2")["replicas"] == 3 and w.stored_versions() == ["v2"], "the migration runs once"
    with pytest.raises(ApiError, match="422.*storedVersions"):
        w.define(versions=["v2"])
    migrate(w)
    assert w.define(versions=["v2"]).spec("v2")["replicas"] == 3


def test_an_object_that_0_1_0_has_left_in_a_removed_version_can_be_recovered(server, hook):
    w = Widgets(server.api, "removed.example.com")
    assert server.api.names(w.v2) == ["a"]
    assert w.define(hook).spec("v2")["replicas"] == 3 and w.stored_versions() == ["v1", "v2"]


def test_objects_migrate_to_a_version_that_is_not_served(api, w, hook):
    api.create(w.new("v2", replicas=3))
    migrate(w.define(hook, storage="v1", unserved=["v1"]))
    assert w.define(storage="v1", versions=["v1"]).spec("v1")["size"] == 3


def test_quota_and_garbage_collection_work_without_the_webhook(api, w, hook):
    owner = api.create(manifest("ConfigMap", "owner"))
    api.create(manifest("Widget", "a", w.group + "/v1", owned_by(owner), spec={"size": 1}))
    hook.works = lambda: False
    api.create(manifest("ResourceQuota", "one", spec={"hard": {"count/" + w.crd: "1"}}))
    api.wait("quota", "one", lambda quota: quota["status"]["used"] == quota["spec"]["hard"])
    api.delete("cm", "owner")
    wait_for("the collection", lambda: api.request("GET", api.path(w.v2, "a")).status == 404)


def test_a_scale_can_be_applied_in_either_version(api, w):
    def scale(status, kind, count, **query):
        body = manifest("Scale", "a", "autoscaling/v1", spec={"replicas": count})
        path = api.path(kind, "a", subresource="scale", fieldManager="scaler", **query)
        api.expect(status, "PATCH", path, body, {"Content-Type": "application/apply-patch+yaml"})

    api.apply(w.new("v2", replicas=1, tier="gold", color="red"))
    scale(409, w.v1, 2)
    scale(200, w.v1, 2, force=True)
    scale(200, w.v2, 3)
    found = api.get(w.v2, "a")
    owned = {one["manager"]: set(one["fieldsV1"]["f:spec"]) for one in found["metadata"]["managedFields"]}
    # A manager that keeps the count also keeps its version.
    assert found["spec"]["replicas"] == 3 and owned == {"e2e": {"f:color", "f:tier"}, "scaler": {"f:size"}}


def test_concurrent_writers_in_two_versions_lose_nothing(api, w):
    api.apply(w.new("v1", size=1))
    label = lambda i: api.apply(w.new(f"v{i % 2 + 1}", labels={f"l{i}": ""}, color="red"), fieldManager=f"m{i}")
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        list(pool.map(label, range(6)))
    assert len(api.get(w.v2, "a")["metadata"]["labels"]) == 6 and w.spec("v2")["replicas"] == 1


def test_history_has_each_change_once_in_the_requested_version(api, w):
    def specs(query=""):
        changes = api.expect(200, "GET", f"/skiff/v1/history?namespace={api.namespace}{query}")["changes"]
        return [one["object"]["spec"] for one in changes if one["object"]["kind"] == "Widget"]

    api.create(w.new("v1", size=1, mode="m"))
    assert specs() == [{"replicas": 1, "mode": "m"}]
    assert specs(f"&group={w.group}&version=v1&resource=widgets") == [{"size": 1, "mode": "m"}]


@pytest.mark.parametrize("whole_namespace", [False, True])
def test_undo_restores_what_the_preferred_version_lacks(server, api, w, hook, whole_namespace):
    created = api.create(w.define(hook, storage="v1").new("v1", size=1, old="x"))
    api.patch(w.v2, "a", {"spec": {"replicas": 2}})
    target = ["--to-revision", created["metadata"]["resourceVersion"], "--yes"] if whole_namespace else [w.crd, "a"]
    server.skiff("undo", *target, "-n", api.namespace)
    assert w.spec("v1") == created["spec"]


def test_undo_refuses_a_revision_whose_version_is_removed(server, api, w, hook):
    created = api.create(w.define(hook, storage="v1").new("v1", size=1))
    migrate(w.define(hook))
    w.define(versions=["v2"])
    for flags in [], ["--to-revision", created["metadata"]["resourceVersion"]]:
        assert server.skiff("undo", w.crd, "a", *flags, "-n", api.namespace, ok=False).returncode == 1
        assert w.spec("v2")["replicas"] == 1
