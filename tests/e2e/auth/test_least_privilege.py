"""Narrow permissions do not imply wider ones: mirror pods, CSR and ResourceClaim statuses, and the encryption status."""
import pytest

import seeds
from manifests import RBAC, binding, manifest, owned_by
from nodes import API_ONLY, Server
from x509 import CSRS

PODS = "/api/v1/namespaces/default/pods"


@pytest.fixture(scope="module")
def api_server():
    return Server(*API_ONLY).with_users("jane").start()


@pytest.fixture(scope="module")
def api(api_server):
    return api_server.api


@pytest.fixture(scope="module")
def node(api):
    return api.create(manifest("Node", "one"))


@pytest.fixture
def nodes_are_admins(api, node):
    """The restrictions also hold for what a role grants."""
    api.create({**binding("nodes", "cluster-admin", ""), "subjects": [{"kind": "Group", "name": "system:nodes"}]})
    yield
    api.delete("clusterrolebinding", "nodes")


def grant(api, verb, resource):
    name, rule = resource.replace("/", "-"), {"apiGroups": ["*"], "resources": [resource], "verbs": [verb]}
    api.apply(manifest("ClusterRole", name, RBAC + "/v1", rules=[rule]), binding(name, name, "jane"))


def as_node(api, status, method, path, body=None, node="one"):
    api.impersonating("system:node:" + node, "system:nodes").expect(status, method, path + "?dryRun=All", body)


def mirror(metadata, **spec):
    metadata = {"name": "a", "annotations": {"kubernetes.io/config.mirror": "a"}, **metadata}
    return {"metadata": metadata, "spec": {"nodeName": "one", "containers": [{"name": "a", "image": "a"}], **spec}}


def test_a_mirror_pod_must_be_owned_by_its_node(api, node):
    as_node(api, 403, "POST", PODS, mirror({}))
    for change in {"uid": "a"}, {"controller": False}, {"blockOwnerDeletion": True}, {"apiVersion": "a.io/v1"}:
        as_node(api, 403, "POST", PODS, mirror(owned_by(node, **{"controller": True, **change})))


def test_a_mirror_pod_has_no_resource_claims(api, node):
    claims = [{"name": "a", "resourceClaimTemplateName": "a"}]
    as_node(api, 403, "POST", PODS, mirror(owned_by(node, controller=True), resourceClaims=claims))


@pytest.mark.parametrize(
    "status, volume",
    [
        (201, {"cinder": {"volumeID": "a"}}),
        (201, {"projected": {"sources": [{"downwardAPI": {}}]}}),
        (403, {"cinder": {"volumeID": "a", "secretRef": {"name": "a"}}}),
        (403, {"csi": {"driver": "a"}}),
        (403, {"glusterfs": {"endpoints": "a", "path": "a"}}),
        (403, {"projected": {"sources": [{}]}}),
    ],
    ids=str,
)
def test_the_volumes_of_a_mirror_pod_refer_to_no_objects(api, node, status, volume):
    as_node(api, status, "POST", PODS, mirror(owned_by(node, controller=True), volumes=[{"name": "a", **volume}]))


def test_a_node_evicts_only_its_own_pods_and_changes_none(api, nodes_are_admins):
    pod = api.expect(201, "POST", PODS, mirror({}))
    for node, status in ("one", 201), ("two", 403):
        as_node(api, status, "POST", PODS + "/a/eviction", {"metadata": {"name": "a"}}, node)
    as_node(api, 403, "DELETE", PODS + "/a", node="")
    del pod["metadata"]["resourceVersion"]
    pod["spec"]["containers"][0]["image"] = "b"
    as_node(api, 403, "PUT", PODS + "/a", pod)
    api.delete("pod", "a", gracePeriodSeconds=0)


def test_a_node_deletes_only_its_own_objects(api, nodes_are_admins):
    devices = {"nodeName": "one", "driver": "a.io", "pool": {"name": "a", "generation": 1, "resourceSliceCount": 1}}
    for kind, spec in ("leases", {}), ("csinodes", {"drivers": []}), ("resourceslices", devices):
        path = api.path(kind, namespace="kube-node-lease")
        api.post(path, "one", spec=spec)
        as_node(api, 200, "DELETE", path + "/one")
        as_node(api, 403, "DELETE", path + "/one", node="two")


def test_a_node_creates_no_claims_and_no_leases_in_other_namespaces(api, nodes_are_admins):
    as_node(api, 403, "POST", api.path("leases"), {"metadata": {"name": "one"}})
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}}
    as_node(api, 403, "POST", api.path("pvc"), manifest("PersistentVolumeClaim", "a", spec=claim))


def test_csr_conditions_require_sign(api):
    spec = {"request": seeds.signing_request(), "signerName": "example.com/a", "usages": ["client auth"]}
    api.post(CSRS, "a", spec=spec)
    jane, failed = api.as_user("jane"), {"status": {"conditions": [{"type": "Failed", "status": "True"}]}}
    grant(api, "patch", "certificatesigningrequests/status")
    jane.expect(200, "PATCH", CSRS + "/a/status", {})
    jane.expect(403, "PATCH", CSRS + "/a/status", failed)
    grant(api, "sign", "signers")
    jane.expect(200, "PATCH", CSRS + "/a/status", failed)


@pytest.mark.parametrize("operator, status", [("In", 200), ("NotIn", 422)])
def test_claim_status_requires_the_selected_node(api, node, operator, status):
    grant(api, "patch", "resourceclaims/status")
    grant(api, "associated-node:patch", "resourceclaims/driver")
    claims, name = api.path("resourceclaims"), operator.lower()
    api.post(claims, name, spec={"devices": {"requests": [{"name": "a", "exactly": {"deviceClassName": "a"}}]}})
    device = {"driver": "example.com", "pool": "a", "device": "a"}
    term = {"matchFields": [{"key": "metadata.name", "operator": operator, "values": ["one"]}]}
    allocation = {"devices": {"results": [{"request": "a", **device}]}, "nodeSelector": {"nodeSelectorTerms": [term]}}
    api.expect(200, "PATCH", f"{claims}/{name}/status", {"status": {"allocation": allocation}})
    headers = {"Impersonate-User": "jane", "Impersonate-Extra-authentication.kubernetes.io%2Fnode-name": "one"}
    api.expect(status, "PATCH", f"{claims}/{name}/status", {"status": {"devices": [device]}}, headers)


@pytest.mark.isolated
def test_the_encryption_status_omits_the_command(api_server, api):
    keys = api.expect(200, "GET", "/skiff/v1/encryption")["from"]
    api_server.restart("--encryption-keys-command", f"env TOKEN=canary cat {keys}")
    status = api.expect(200, "GET", "/skiff/v1/encryption")
    assert status["source"] == "command" and "canary" not in str(status)
