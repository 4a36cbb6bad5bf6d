"""CRDs and admission webhooks."""
import json
from concurrent import futures

import pytest

from api import ApiError
from clusters import NO_NODE
from common import ROOT, text_of, wait_for
from extensions import ANY_OBJECT, crd, crd_version, establish, object_schema
from extensions import admission_rule, admission_webhook, patch_response, webhook_configuration
from manifests import RBAC, binding, busybox_pod, manifest, owned_by
from nodes import Server

SAILS = {"type": "integer", "minimum": 0, "default": 1, "description": "How many sails it carries."}
VERSION = crd_version(
    object_schema(spec=object_schema(sails=SAILS), status=ANY_OBJECT),
    subresources={"status": {}},
    additionalPrinterColumns=[{"name": "Sails", "type": "integer", "jsonPath": ".spec.sails"}],
)
BOATS = crd("Boat", VERSION, names={"singular": "boat", "shortNames": ["bt"]})
BUILT_IN = "Pod Service Event Namespace Node ComponentStatus ResourceClaim Binding CertificateSigningRequest Secret"


@pytest.fixture(scope="module")
def api_server():
    return Server("--bind-address", "127.0.0.1", *NO_NODE).start()


@pytest.fixture(scope="module")
def server(api_server):
    establish(api_server.api, BOATS)
    return api_server


def boat(name, **spec):
    return manifest("Boat", name, "example.com/v1", spec=spec)


def test_kubectl_knows_a_new_kind(server):
    server.kubectl("apply", "-f", "-", input=json.dumps(boat("ada")) + json.dumps(boat("bob", sails=3)))
    assert server.kubectl("get", "bt").stdout.split() == ["NAME", "SAILS", "ada", "1", "bob", "3"]
    assert "How many sails" in server.kubectl("explain", "boat.spec.sails").stdout


def test_the_schema_is_enforced(api):
    with pytest.raises(ApiError, match="spec.sails in body should be greater than or equal to 0"):
        api.create(boat("eve", sails=-1))


def test_webhooks_are_called_and_fail_closed(api):
    def decide(path, request):
        if path == "/Mutating" and request["operation"] != "DELETE":
            return patch_response({"op": "add", "path": "/metadata/labels", "value": {"seen": "yes"}})
        return (
            {"allowed": False, "status": {"message": "no bad boats", "code": 403}} if request["name"] == "bad" else {}
        )

    hook = admission_webhook(decide)
    rule = admission_rule("boats", "example.com", "*", operations=["CREATE", "UPDATE", "DELETE"])
    for kind in "Mutating", "Validating":
        api.create(webhook_configuration(kind, "boats", hook.client_config("/" + kind), rule))
    api.create(boat("cleo"))
    assert api.get("boat", "cleo")["metadata"]["labels"] == {"seen": "yes"}
    with pytest.raises(ApiError, match='admission webhook "boats.example.com" denied the request: no bad boats'):
        api.create(boat("bad"))
    api.delete("boat", "cleo")
    last = hook.requests[-1]["request"]
    assert last["operation"] == "DELETE" and last["oldObject"]["metadata"]["name"] == "cleo"

    hook.shutdown()
    hook.server_close()
    with pytest.raises(ApiError, match='failed calling webhook "boats.example.com"'):
        api.create(boat("dora"))
    for kind in "Mutating", "Validating":
        api.delete(kind + "WebhookConfiguration", "boats")
    api.create(boat("dora"))


@pytest.mark.isolated
def test_crd_deletion_removes_its_objects(server):
    api = server.api
    path = api.path("boats")
    api.create(boat("early"))
    assert "example.com" in server.kubectl("api-versions").stdout
    with futures.ThreadPoolExecutor() as pool:
        # A slow disk lets a create arrive while the deletion is being committed.
        with server.traced("--trace=fsync,fdatasync", "--inject=fsync,fdatasync:delay_exit=500ms") as trace:
            deletion = pool.submit(api.delete, "crd", "boats.example.com")
            wait_for("the commit", lambda: "sync(" in text_of(trace), pause=0.01)
            api.request("POST", path, boat("late"))
        deletion.result()
    establish(api, BOATS)
    assert not api.list("boats"), "an object has outlived its definition"
    api.delete("crd", "boats.example.com")
    wait_for("discovery without the group", lambda: "example.com" not in server.kubectl("api-versions").stdout)
    api.expect(404, "GET", path)


def test_a_disruption_budget_uses_the_scale_of_a_custom_resource(api):
    scale = {"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size"}
    establish(api, crd("Herd", crd_version(subresources={"scale": scale}), group="example.org"))
    herd = api.create(manifest("Herd", "h", "example.org/v1", spec={"size": 5}))
    api.create(busybox_pod("cow", metadata={"labels": {"run": "cow"}, **owned_by(herd, controller=True)}))
    api.post(api.path("pdb"), "herd", spec={"selector": {"matchLabels": {"run": "cow"}}, "maxUnavailable": 2})
    api.wait("pdb", "herd", lambda budget: budget["status"]["desiredHealthy"] == 3)


def test_objects_are_migrated_to_another_version(api):
    def define(*names):
        establish(api, crd("Raft", *({**VERSION, "name": name, "storage": name == names[-1]} for name in names)))

    def migrate(name, plural, end):
        spec = {"resource": {"group": "example.com", "resource": plural}}
        api.create(manifest("StorageVersionMigration", name, "storagemigration.k8s.io/v1beta1", spec=spec))
        api.wait_condition("storageversionmigration", name, end)

    def revision():
        return api.get("example.com/v2/raft", "old")["metadata"]["resourceVersion"]

    api.apply(ROOT / "configs/storage-migration.yaml")
    define("v1")
    api.create(manifest("Raft", "old", "example.com/v1", spec={}))
    define("v1", "v2")
    before = revision()
    migrate("first", "rafts", "Succeeded")
    after = revision()
    migrate("again", "rafts", "Succeeded")
    assert before != after == revision(), "it was not written exactly once"
    assert api.get("crd", "rafts.example.com")["status"]["storedVersions"] == ["v2"]
    define("v2")
    migrate("wrong", "submarines", "Failed")


def test_owners_outlive_their_versions(api):
    def serve(served):
        versions = (
            {**VERSION, "name": name, "served": name == served, "storage": name == "v1"} for name in ("v1", "v2")
        )
        establish(api, crd("Dock", *versions))
        for name in "v1", "v2":
            status = 200 if name == served else 404
            wait_for(name, lambda: api.request("GET", f"/apis/example.com/{name}/docks").status == status)

    def add_dependent(name):
        api.create(manifest("ConfigMap", name, metadata=owned_by(owner)))

    def expect_kept(*names):
        absent = manifest("Secret", "absent", metadata={"uid": "1"})
        api.create(manifest("ConfigMap", "canary", metadata=owned_by(absent)))
        api.wait_gone("configmap", "canary")
        assert set(api.names("configmaps")) - {"kube-root-ca.crt"} == set(names)

    def wait_for_usage(count):
        api.wait("quota", "docks", lambda quota: quota["status"]["used"]["count/docks.example.com"] == count)

    serve("v1")
    api.create(manifest("ResourceQuota", "docks", spec={"hard": {"count/docks.example.com": 5}}))
    wait_for_usage("0")
    owner = api.create(manifest("Dock", "north", "example.com/v1"))
    add_dependent("first")
    serve("v2")
    add_dependent("second")
    expect_kept("first", "second")
    serve(None)
    add_dependent("third")
    expect_kept("first", "second", "third")
    serve("v2")
    api.create(manifest("Dock", "south", "example.com/v2"))
    wait_for_usage("2")
    api.delete("example.com/v2/dock", "north")
    for name in "first", "second", "third":
        api.wait_gone("configmap", name)
    wait_for_usage("1")


def test_an_annotation_applied_with_a_status_has_an_owner(api):
    api.create(busybox_pod("cow"))
    api.apply(manifest("Pod", "cow", metadata={"annotations": {"seen": "yes"}}), subresource="status", force=False)
    assert "f:seen" in str(api.get("pod", "cow")["metadata"]["managedFields"])


@pytest.fixture(scope="module")
def alike(server):
    """A namespace without room for built-in objects. At the end, its deletion must complete."""
    api = server.api.create_namespace("alike")
    api.create(manifest("ResourceQuota", "none", spec={"hard": {"pods": 0, "services": 0, "requests.cpu": 0}}))
    api.wait("quota", "none", lambda quota: quota["status"]["used"])
    yield api
    api.delete("namespace", "alike")


@pytest.mark.parametrize("kind", BUILT_IN.split())
def test_a_kind_may_be_called_like_a_built_in_one(alike, kind):
    plural = kind.lower() + ("es" if kind.endswith("s") else "s")
    rule = {"apiGroups": ["alike.example"], "resources": [plural, plural + "/status"], "verbs": ["*"]}
    alike.create(manifest("Role", plural, RBAC + "/v1", rules=[rule]))
    alike.create(binding(plural, plural, "operator", "RoleBinding", "Role"))
    establish(alike, crd(kind, VERSION, group="alike.example", names={"plural": plural}))
    operator, one = alike.impersonating("operator"), manifest(kind, "a.b", "alike.example/v1")
    status = {"allocation": {"to": "me"}, "conditions": [{"type": "Approved"}]}
    operator.apply({**one, "spec": {"sails": 7}}, force=False)
    operator.apply({**one, "status": status}, subresource="status", force=False)
    kept = alike.get(f"{plural}.alike.example", "a.b")
    assert kept["status"] == status and "f:conditions" in str(kept["metadata"])
    as_table = {"Accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}
    table = alike.expect(200, "GET", alike.path(f"{plural}.alike.example"), headers=as_table)
    assert [column["name"] for column in table["columnDefinitions"]] == ["Name", "Sails"]
    assert [row["cells"] for row in table["rows"]] == [["a.b", 7]]
