"""The result of a patch is judged as upstream judges it, which is not always as it judges an update."""
import pytest

from extensions import crd, crd_version, establish
from manifests import RBAC, deployment, manifest

DEPLOYMENT = "/apis/apps/v1/namespaces/default/deployments/a"
BOAT = "/apis/x.io/v1/namespaces/default/boats/a"
ROLE = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles/a"
STRATEGIC, MERGE, JSON, APPLY = "strategic-merge-patch+json", "merge-patch+json", "json-patch+json", "apply-patch+yaml"


@pytest.fixture(scope="module", autouse=True)
def objects(admin):
    scale = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    establish(admin, crd("Boat", crd_version(subresources={"scale": scale}), group="x.io"))
    admin.create(deployment("a"), manifest("Boat", "a", "x.io/v1", spec={"replicas": 1}))


@pytest.fixture
def patch(admin):
    def send(status, path, kind, body):
        return admin.expect(status, "PATCH", path + "?fieldManager=test", body, {"Content-Type": "application/" + kind})

    return send


def test_a_strategic_merge_patch_may_name_any_kind(patch):
    """Ansible's k8s_scale sends the Deployment's kind to its scale subresource."""
    for replicas, (path, version, kind) in enumerate(
        [(DEPLOYMENT + "/scale", "autoscaling/v1", "Scale"), (DEPLOYMENT, "apps/v1", "Deployment")], 2
    ):
        for names in {"kind": "Deployment"}, {"apiVersion": "apps/v1"}, {"apiVersion": "v1", "kind": "Secret"}:
            result = patch(200, path, STRATEGIC, {**names, "spec": {"replicas": replicas}})
            assert (result["apiVersion"], result["kind"], result["spec"]["replicas"]) == (version, kind, replicas)
    assert patch(200, DEPLOYMENT + "/status", STRATEGIC, {"kind": "Secret"})["kind"] == "Deployment"


def test_other_patches_may_not_change_the_kind(patch):
    for path in DEPLOYMENT, DEPLOYMENT + "/scale", DEPLOYMENT + "/status", BOAT, BOAT + "/scale":
        for field, value in ("kind", "Secret"), ("apiVersion", "y.io/v1"), ("kind", 5):
            patch(422, path, MERGE, {field: value})
            patch(422, path, JSON, [{"op": "replace", "path": "/" + field, "value": value}])
    patch(422, DEPLOYMENT, STRATEGIC, {"kind": 5})
    patch(200, DEPLOYMENT, MERGE, {"kind": None})
    patch(422, BOAT, MERGE, {"kind": None})


def test_another_uid_is_invalid(patch):
    """kube-controller-manager and the kubelet tell by this status that an object was replaced."""
    other = {"metadata": {"uid": "other"}}
    for path, kind in (DEPLOYMENT, STRATEGIC), (DEPLOYMENT, MERGE), (DEPLOYMENT + "/status", STRATEGIC), (BOAT, MERGE):
        causes = patch(422, path, kind, other)["details"]["causes"]
        assert {cause["field"] for cause in causes} == {"metadata.uid"}
    patch(422, DEPLOYMENT, APPLY, {"apiVersion": "apps/v1", "kind": "Deployment", **other})
    patch(409, DEPLOYMENT, MERGE, {"metadata": {"uid": "other", "resourceVersion": "1"}})
    patch(409, DEPLOYMENT + "/scale", MERGE, other)


def test_a_custom_resource_keeps_its_resource_version(patch):
    patch(200, DEPLOYMENT, MERGE, {"metadata": {"resourceVersion": None}})
    patch(422, BOAT, MERGE, {"metadata": {"resourceVersion": None}})


def test_replica_counts_are_integers(patch):
    assert patch(200, DEPLOYMENT, STRATEGIC, {"spec": {"replicas": 5.0}})["spec"]["replicas"] == 5
    patch(422, DEPLOYMENT, STRATEGIC, {"spec": {"replicas": 5.5}})
    patch(422, DEPLOYMENT, MERGE, {"spec": {"replicas": 5.0}})
    patch(422, BOAT, MERGE, {"spec": {"replicas": "5"}})
    patch(422, DEPLOYMENT + "/scale", MERGE, {"metadata": {"labels": {"!": "a"}}})


def test_a_json_patch_finds_null_fields(admin, patch):
    admin.create(manifest("Role", "a", RBAC + "/v1"))
    before = admin.expect(200, "GET", ROLE)
    assert patch(200, ROLE, JSON, [{"op": "remove", "path": "/rules"}]) == before, "removing null changed the object"
    rules = [{"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}]
    operations = [{"op": "test", "path": "/rules", "value": None}, {"op": "replace", "path": "/rules", "value": rules}]
    assert patch(200, ROLE, JSON, operations)["rules"] == rules


def test_a_load_balancer_gives_up_its_node_ports(admin):
    admin.create(manifest("Service", "balanced", spec={"type": "LoadBalancer", "ports": [{"port": 80}]}))
    for allocate in True, False:
        patch = {"spec": {"allocateLoadBalancerNodePorts": allocate, "ports": [{"port": 80}]}}
        assert ("nodePort" in admin.patch("service", "balanced", patch)["spec"]["ports"][0]) == allocate
