"""The result of a patch is judged as upstream judges it, which is not always as it judges an update."""
import sys

import harness
import upstream
from harness import check, wait_for

cluster = upstream.cluster_from_arguments(__doc__)
harness.fetch_kubectl()
harness.enter_namespace()

DEPLOYMENT = "/apis/apps/v1/namespaces/default/deployments/a"
BOAT = "/apis/x.io/v1/namespaces/default/boats/a"
ROLE = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles/a"
STRATEGIC, MERGE, JSON, APPLY = "strategic-merge-patch+json", "merge-patch+json", "json-patch+json", "apply-patch+yaml"


def create(path, **fields):
    collection, _, name = path.rpartition("/")
    cluster.expect(201, "POST", collection, {"metadata": {"name": name}, **fields})


def patch(status, path, kind, body):
    headers = {"Content-Type": "application/" + kind}
    return cluster.expect(status, "PATCH", path + "?fieldManager=test", body, headers=headers)


def start():
    cluster.start()
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
    create(DEPLOYMENT, spec={"selector": {"matchLabels": {"a": "b"}}, "template": template})
    create(ROLE)
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "subresources": {"scale": {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}},
        "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
    }
    definition = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/boats.x.io"
    names = {"kind": "Boat", "plural": "boats"}
    create(definition, spec={"group": "x.io", "scope": "Namespaced", "names": names, "versions": [version]})

    def established():
        conditions = cluster.expect(200, "GET", definition)["status"]["conditions"] or []
        return any(c["type"] == "Established" and c["status"] == "True" for c in conditions)

    wait_for("the CRD", established)
    create(BOAT, apiVersion="x.io/v1", kind="Boat", spec={"replicas": 1})


def a_strategic_merge_patch_may_name_any_kind():
    """Ansible's k8s_scale sends the Deployment's kind to its scale subresource."""
    for replicas, (path, version, kind) in enumerate(
        [(DEPLOYMENT + "/scale", "autoscaling/v1", "Scale"), (DEPLOYMENT, "apps/v1", "Deployment")], 2
    ):
        for names in {"kind": "Deployment"}, {"apiVersion": "apps/v1"}, {"apiVersion": "v1", "kind": "Secret"}:
            result = patch(200, path, STRATEGIC, {**names, "spec": {"replicas": replicas}})
            assert (result["apiVersion"], result["kind"], result["spec"]["replicas"]) == (version, kind, replicas), result
    assert patch(200, DEPLOYMENT + "/status", STRATEGIC, {"kind": "Secret"})["kind"] == "Deployment", "status"


def other_patches_may_not():
    for path in DEPLOYMENT, DEPLOYMENT + "/scale", DEPLOYMENT + "/status", BOAT, BOAT + "/scale":
        for field, value in ("kind", "Secret"), ("apiVersion", "y.io/v1"), ("kind", 5):
            patch(422, path, MERGE, {field: value})
            patch(422, path, JSON, [{"op": "replace", "path": "/" + field, "value": value}])
    patch(422, DEPLOYMENT, STRATEGIC, {"kind": 5})
    patch(200, DEPLOYMENT, MERGE, {"kind": None})
    patch(422, BOAT, MERGE, {"kind": None})


def another_uid_is_invalid():
    """kube-controller-manager and the kubelet tell by this status that an object was replaced."""
    other = {"metadata": {"uid": "other"}}
    for path, kind in (DEPLOYMENT, STRATEGIC), (DEPLOYMENT, MERGE), (DEPLOYMENT + "/status", STRATEGIC), (BOAT, MERGE):
        causes = patch(422, path, kind, other)["details"]["causes"]
        assert {cause["field"] for cause in causes} == {"metadata.uid"}, causes
    patch(422, DEPLOYMENT, APPLY, {"apiVersion": "apps/v1", "kind": "Deployment", **other})
    patch(409, DEPLOYMENT, MERGE, {"metadata": {"uid": "other", "resourceVersion": "1"}})
    patch(409, DEPLOYMENT + "/scale", MERGE, other)


def a_custom_resource_keeps_its_resource_version():
    patch(200, DEPLOYMENT, MERGE, {"metadata": {"resourceVersion": None}})
    patch(422, BOAT, MERGE, {"metadata": {"resourceVersion": None}})


def replica_counts():
    assert patch(200, DEPLOYMENT, STRATEGIC, {"spec": {"replicas": 5.0}})["spec"]["replicas"] == 5, "5.0"
    patch(422, DEPLOYMENT, STRATEGIC, {"spec": {"replicas": 5.5}})
    patch(422, DEPLOYMENT, MERGE, {"spec": {"replicas": 5.0}})
    patch(422, BOAT, MERGE, {"spec": {"replicas": "5"}})
    patch(422, DEPLOYMENT + "/scale", MERGE, {"metadata": {"labels": {"!": "a"}}})


def a_json_patch_finds_null_fields():
    before = cluster.expect(200, "GET", ROLE)
    assert patch(200, ROLE, JSON, [{"op": "remove", "path": "/rules"}]) == before, "removing null changed the object"
    rules = [{"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}]
    operations = [{"op": "test", "path": "/rules", "value": None}, {"op": "replace", "path": "/rules", "value": rules}]
    assert patch(200, ROLE, JSON, operations)["rules"] == rules, "the rules"


sys.exit(
    harness.run_steps(
        "patches",
        [
            start,
            a_strategic_merge_patch_may_name_any_kind,
            other_patches_may_not,
            another_uid_is_invalid,
            a_custom_resource_keeps_its_resource_version,
            replica_counts,
            a_json_patch_finds_null_fields,
        ],
        cluster,
    )
)
