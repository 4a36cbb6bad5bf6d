"""The API's intended differences (docs/reference/differences.md). Each check names upstream's result and then skiff's, so
with --upstream it shows that the difference still exists."""
import sys

import harness
import upstream
from harness import check

cluster = upstream.cluster_from_arguments(__doc__)
harness.fetch_kubectl()
harness.enter_namespace()

CORE, APPS = "/api/v1/namespaces/default/", "/apis/apps/v1/namespaces/default/"
ROLES = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles"
STRATEGIC = {"Content-Type": "application/strategic-merge-patch+json"}
CONTAINERS = [{"name": "a", "image": "a"}]


def either(theirs, ours):
    return theirs if isinstance(cluster, upstream.UpstreamCluster) else ours


def create(collection, name, code=201, **fields):
    return cluster.expect(code, "POST", collection, {"metadata": {"name": name}, **fields})


def start():
    cluster.start()
    create(CORE + "serviceaccounts", "default")
    create(CORE + "configmaps", "a")
    create("/apis/coordination.k8s.io/v1/namespaces/default/leases", "a")


def malformed_patches():
    path = CORE + "configmaps/a"
    cluster.expect(either(500, 422), "PATCH", path, {"metadata": {"resourceVersion": "x"}})
    cluster.expect(either(200, 400), "PATCH", path, b"null", headers=STRATEGIC)
    cluster.expect(either(400, 200), "PATCH", path, {"apiVersion": None})
    patch = [{"op": "add", "path": "metadata/labels", "value": {}}]
    cluster.expect(either(200, 400), "PATCH", path, patch, headers={"Content-Type": "application/json-patch+json"})


def a_create_with_a_resource_version():
    cluster.expect(either(500, 400), "POST", CORE + "configmaps", {"metadata": {"name": "c", "resourceVersion": "5"}})


def a_dry_run_of_a_deletion_with_a_body():
    create(CORE + "configmaps", "kept")
    cluster.expect(200, "DELETE", CORE + "configmaps/kept?dryRun=All", {})
    cluster.expect(either(404, 200), "GET", CORE + "configmaps/kept")


def causes_name_the_invalid_fields():
    fields = lambda status: {cause["field"] for cause in status["details"]["causes"]}
    found = fields(create("/api/v1/nodes", "tainted", 422, spec={"taints": [{"key": "a"}]}))
    assert found == {either("metadata", "spec") + ".taints[0].effect"}
    container = {**CONTAINERS[0], "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    spec = {"containers": [container], "volumes": [{"name": "v", "secret": {}}]}
    found = fields(create(CORE + "pods", "mounts", 422, spec=spec)) - {"spec.volumes[0].secret.secretName"}
    assert found == either({"spec.containers[0].volumeMounts[0].name"}, set())


def values_that_would_change():
    lease = "/apis/coordination.k8s.io/v1/namespaces/default/leases/a"
    cluster.expect(either(200, 422), "PATCH", lease, {"spec": {"leaseTransitions": 2**32 + 1}}, headers=STRATEGIC)
    cluster.expect(either(201, 400), "POST", CORE + "configmaps", b'{"metadata":{"name":"b"},"data":{"a":"\xff"}}')


def a_directive_in_a_new_map():
    patch = {"data": {"$patch": "replace", "a": "b"}}
    data = cluster.expect(200, "PATCH", CORE + "configmaps/a", patch, headers=STRATEGIC).get("data")
    assert data == either(None, {"a": "b"})


def empty_is_not_a_change():
    create("/apis/storage.k8s.io/v1/storageclasses", "a", provisioner="a")
    cluster.expect(either(422, 200), "PATCH", "/apis/storage.k8s.io/v1/storageclasses/a", {"parameters": {}})
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": "unset"}, "rules": []}
    headers = {"Content-Type": "application/apply-patch+yaml"}
    cluster.expect(201, "PATCH", ROLES + "/unset?fieldManager=first", role, headers=headers)
    cluster.expect(either(409, 200), "PATCH", ROLES + "/unset?fieldManager=other", role, headers=headers)


def an_empty_list_stays_a_list():
    rules = create(ROLES, "empty", rules=[])["rules"]
    assert rules == either(None, [])


def embedded_json_is_compared_by_value():
    revision = create(APPS + "controllerrevisions", "a", revision=1, data={"a": 1, "b": 2})
    cluster.expect(either(422, 200), "PUT", APPS + "controllerrevisions/a", {**revision, "data": {"b": 2, "a": 1}})


def the_status_of_a_new_service_cidr():
    condition = {
        "type": "A",
        "status": "True",
        "reason": "A",
        "message": "",
        "lastTransitionTime": "2030-01-01T00:00:00Z",
    }
    fields = {"spec": {"cidrs": ["192.0.2.0/24"]}, "status": {"conditions": [condition]}}
    status = create("/apis/networking.k8s.io/v1/servicecidrs", "a", **fields)["status"]
    assert status == either(fields["status"], {})


def an_init_container_runs_again():
    spec = {"restartPolicy": "OnFailure", "initContainers": [{"name": "init", "image": "a"}], "containers": CONTAINERS}
    create(CORE + "pods", "a", spec=spec)
    for status, state in (200, {"terminated": {"exitCode": 0}}), (either(422, 200), {"running": {}}):
        patch = {"status": {"initContainerStatuses": [{"name": "init", "state": state}]}}
        cluster.expect(status, "PATCH", CORE + "pods/a/status", patch)


def a_dry_run_checks_node_ports():
    spec = {"type": "NodePort", "ports": [{"port": 80, "nodePort": 80}]}
    create(CORE + "services?dryRun=All", "a", either(201, 422), spec=spec)


def a_dropped_field_is_reported():
    create(CORE + "pods", "b", spec={"containers": [{**CONTAINERS[0], "lifecycle": {"stopSignal": "SIGUSR1"}}]})
    assert len(cluster.warnings) == either(0, 1), cluster.warnings


def a_ready_node_is_not_tainted():
    node = create("/api/v1/nodes", "a")
    assert node["spec"]["taints"], "a node that is not ready has no taint"
    ready = {"metadata": {"name": "b"}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}
    taints = cluster.expect(201, "POST", "/api/v1/nodes", ready)["spec"].get("taints", [])
    assert len(taints) == either(1, 0), taints


def the_job_controller_may_write_any_status():
    jobs = "/apis/batch/v1/namespaces/default/jobs"
    create(jobs, "a", spec={"template": {"spec": {"restartPolicy": "Never", "containers": CONTAINERS}}})
    job = {**cluster.expect(200, "GET", jobs + "/a"), "status": {"ready": 1}}
    cluster.expect(422, "PUT", jobs + "/a/status", job)
    controller = {"Impersonate-User": "system:serviceaccount:kube-system:job-controller"}
    cluster.expect(either(422, 200), "PUT", jobs + "/a/status", job, headers=controller)


def anonymous_requests():
    cluster.expect(either(403, 401), "GET", "/api/v1/pods", headers={"Authorization": ""})


sys.exit(
    harness.run_steps(
        "differences",
        [
            start,
            malformed_patches,
            a_create_with_a_resource_version,
            a_dry_run_of_a_deletion_with_a_body,
            causes_name_the_invalid_fields,
            values_that_would_change,
            a_directive_in_a_new_map,
            empty_is_not_a_change,
            an_empty_list_stays_a_list,
            embedded_json_is_compared_by_value,
            the_status_of_a_new_service_cidr,
            an_init_container_runs_again,
            a_dry_run_checks_node_ports,
            a_dropped_field_is_reported,
            a_ready_node_is_not_tainted,
            the_job_controller_may_write_any_status,
            anonymous_requests,
        ],
        cluster,
    )
)
