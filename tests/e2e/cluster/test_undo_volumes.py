"""`skiff undo` restores deleted namespaces and PVCs with their data, or says beforehand that it cannot."""
import pytest

from api import ApiError, condition, objects
from clusters import store_revision
from common import SKIFF, on_terminal, wait_for
from manifests import binding, busybox_pod, manifest, service
from nodes import Server
from pods import claim, claim_and_pod, claimed, pod_with

CRD = "crd", "widgets.test.example"
WIDGET = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.test.example}
spec:
  group: test.example
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
{apiVersion: test.example/v1, kind: Widget, metadata: {name: w}}
"""
DATABASE = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: box, image: "local/busybox:1", command: [sleep, "1000"], volumeMounts: [{name: data, mountPath: /v}]}]
"""
POLICY = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: no-old}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps]}]
    namespaceSelector: {matchLabels: {tier: strict}}
  validations: [{expression: "object.metadata.name != 'old' || namespaceObject.metadata.name != 'team'", reason: Forbidden}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: no-old}
spec: {policyName: no-old, validationActions: [Deny]}
"""
PODS = "files", "kept", "db-0"


@pytest.fixture(scope="module")
def server():
    server = Server(name="node")
    # Without a disk of the sandbox's own, others may fill it, and the node would give up deleted volumes.
    server.flags += server.kubelet_config(imageGCHighThresholdPercent=100)
    return server.start_node()


@pytest.fixture
def app(api):
    """The name of the test's namespace, with three pods that have written to their volumes, and a custom resource."""
    api.apply(WIDGET)
    api.create(*claim_and_pod("files"), *claim_and_pod("kept"), DATABASE)
    for pod in PODS:
        shell(api, pod, f"echo {pod} > /v/row")
    api.patch("pv", volume_of(api, "kept"), {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    return api.namespace


def shell(api, pod, script):
    api.wait_ready(pod)
    return api.sh(pod, script).strip()


def volume_of(api, name):
    return api.get("pvc", name)["spec"]["volumeName"]


def test_namespace_comes_back_with_its_data(server, api, app):
    for _ in range(2):  # the second time, the volumes are restored ones
        api.delete("namespace", app)
        history = server.skiff("history", "-n", app).stdout
        assert f"requested the deletion of namespace/{app}" in history and "system:serviceaccount" not in history
        assert server.skiff("undo", "namespace", app, "--dry-run").stdout.count("with its data") == 3
        assert not api.find("namespace", app)
        server.skiff("undo", "namespace", app)
        for pod in PODS:
            assert shell(api, pod, "cat /v/row") == pod
        api.get("widget", "w")


def test_recreated_namespace_is_not_taken_for_the_old_one(server, api, app):
    web = service("web", "web", [{"port": 80, "nodePort": 30080}], type="NodePort")
    template = busybox_pod("once", "true", restartPolicy="Never")["spec"]
    api.create(web, manifest("Job", "once", "batch/v1", spec={"template": {"spec": template}}))
    api.wait_condition("job", "once", "Complete")
    before = store_revision(api)
    api.delete("namespace", app)
    server.api.create(web)  # takes the node port
    api.create_namespace(app).create(claim("files"))
    for args in [], ["pvc/files"]:
        refused = server.skiff("undo", "-n", app, *args, "--to-revision", before, ok=False)
        assert "persistentvolumeclaim/files cannot be restored" in refused.stderr
    advised = server.skiff("undo", "namespace", app, ok=False).stderr.split()[-2:]
    api.delete("namespace", app)
    output = server.skiff("undo", "namespace", app, *advised).stdout
    assert "job.batch/once is not recreated" in output and "service/web recreated" in output
    assert shell(api, "files", "cat /v/row") == "files"


def test_deleting_a_claim_is_confirmed(server, api):
    undo = [SKIFF, "undo", "-n", api.namespace, "--to-revision", str(store_revision(api)), "--data-dir", server.data]
    api.create(claim("newer"))
    code, output = on_terminal(undo, "\n")
    assert code == 1 and "persistentvolumeclaim/newer" in output and "[y/N]" in output
    assert "deletionTimestamp" not in api.get("pvc", "newer")["metadata"]
    code, output = on_terminal(undo, "y\n")
    assert code == 0 and "persistentvolumeclaim/newer deleted" in output


@pytest.mark.full
@pytest.mark.isolated
def test_incomplete_undo_is_refused(server, api, app):
    api.create(manifest("ConfigMap", "sealed", data={"a": "1"}), service("web", "web", [{"port": 80}], type="NodePort"))
    undo = "undo", "-n", app, "--to-revision", store_revision(api)
    api.patch("configmap", "sealed", {"data": {"a": "2"}, "immutable": True})
    api.patch("widget", "w", {"metadata": {"labels": {"a": "b"}}})
    assert "widget.test.example/w" in server.skiff("history", "-n", app).stdout
    server.skiff("undo", "widget", "w", "-n", app)
    assert "skiff-undo" in server.skiff("history", "widget", "w", "-n", app).stdout
    api.delete(*CRD)
    api.delete("service", "web")
    refused = server.skiff(*undo, ok=False).stderr
    assert "configmap/sealed" in refused and "skiff undo crd widgets.test.example" in refused
    assert not api.find("service", "web")
    server.skiff("undo", *CRD)
    api.wait_condition(*CRD, "Established")
    server.skiff(*undo, "--partial", ok=False)
    assert api.find("service", "web") and api.find("widget", "w")
    assert shell(api, "files", "cat /v/row") == "files"


@pytest.mark.full
@pytest.mark.isolated
def test_rollback_keeps_the_claims_that_have_their_data(server, api, app):
    late = manifest("ConfigMap", "late")
    policy, policy_binding = objects(POLICY)
    policy["spec"]["validations"][0]["expression"] = "object.metadata.name != 'late' || request.dryRun"
    del policy["spec"]["matchConstraints"]["namespaceSelector"]
    # As a parameter, it is recreated last.
    policy["spec"]["paramKind"] = {"apiVersion": "v1", "kind": "ConfigMap"}
    policy_binding["spec"]["paramRef"] = {"name": "late", "namespace": "default", "parameterNotFoundAction": "Allow"}
    api.create(late)
    server.api.create(late, policy, policy_binding)
    wait_for("the policy", lambda: api.request("POST", api.path("configmap"), late).status == 403)
    api.delete("namespace", app)
    failed = server.skiff("undo", "namespace", app, ok=False).stderr
    assert "persistentvolumeclaim/files stays" in failed and f"namespace/{app} stays" in failed
    assert not api.find("statefulset", "db") and not api.find("pod", "files")
    server.api.delete("configmap", "late")
    wait_for("the undo", lambda: server.skiff("undo", "namespace", app, ok=False).returncode == 0)
    for pod in PODS:
        assert shell(api, pod, "cat /v/row") == pod


def test_admission_runs_before_any_change(server):
    api = server.api.create_namespace("team", labels={"tier": "strict"})
    rules = [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]
    allowed = [
        manifest("ServiceAccount", "worker"),
        manifest("ConfigMap", "fine"),
        manifest("Secret", "token"),
        manifest("ResourceQuota", "lowered", spec={"hard": {"secrets": "0"}}),
        manifest("Role", "reader", "rbac.authorization.k8s.io/v1", rules=rules),
        binding("reader", "reader", "jane", "RoleBinding", "Role"),
    ]
    old = manifest("ConfigMap", "old")
    api.create(*allowed, old, busybox_pod("bare", serviceAccountName="worker"), POLICY)
    api.patch("namespace", "team", {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
    wait_for("the policy", lambda: api.request("POST", api.path("configmap"), old).status == 403)
    api.wait_ready("bare")
    before = store_revision(api)
    api.delete("configmap", "old", "fine")
    refused = server.skiff("undo", "-n", "team", "--to-revision", before, ok=False).stderr
    assert "configmap/old" in refused and "Nothing was changed" in refused
    api.delete("namespace", "team")
    server.restart()  # the earlier revisions are now only on disk
    undo = "undo", "namespace", "team", "--to-revision", before
    for flags in [], ["--dry-run"]:
        done = server.skiff(*undo, *flags, ok=False)
        named = [line.removeprefix("error: ").split(":")[0] for line in done.stderr.splitlines() if "forbidden" in line]
        assert done.returncode == 1 and sorted(named) == ["configmap/old", "pod/bare"] and "PodSecurity" in done.stderr
        assert not api.find("namespace", "team")
    with pytest.raises(ApiError, match='namespaces "team" not found'):
        api.create(manifest("ConfigMap", "x"), fieldManager=f"skiff-undo@{before}")
    assert "2 failed" in server.skiff(*undo, "--partial", ok=False).stdout
    for one in allowed:
        api.get(one["kind"], one["metadata"]["name"])


def test_another_namespace_cannot_take_the_data(server, api, app):
    volume, other = volume_of(api, "files"), server.api
    api.delete("pod", "files")
    api.delete("pvc", "files")
    wait_for("the retained data", (server.data / f"storage/.released/{app}_{volume}").exists)
    thief, pod = claim_and_pod("thief")
    thief["metadata"]["annotations"] = {"skiff.io/restore-from-volume": volume}
    other.create(thief, pod)
    other.wait_event("thief", text="does not retain its data")
    other.delete("pod", "thief")
    other.delete("pvc", "thief")
    server.skiff("undo", "pvc", "files", "-n", app)
    api.create(pod_with("files", claimed("files")))
    assert shell(api, "files", "cat /v/row") == "files"


@pytest.mark.isolated
def test_lost_data_is_reported_before_anything_is_done(server, api, app):
    server.restart("--deleted-volume-retention", "0")
    api.delete("namespace", app)
    api.wait_list("pv", lambda volumes: len(volumes) == 1)
    refused = server.skiff("undo", "namespace", app, ok=False)
    assert refused.returncode == 1 and "persistentvolumeclaim/data-db-0 cannot be restored" in refused.stderr
    assert not api.find("namespace", app)
    assert "cannot be restored" in server.skiff("undo", "namespace", app, "--dry-run").stdout
    server.skiff("undo", "namespace", app, "--allow-empty-volumes")
    assert shell(api, "db-0", "ls /v; echo new > /v/row") == ""


@pytest.mark.full
@pytest.mark.isolated
def test_disk_pressure_removes_retained_data_that_no_volume_names(server, api, app):
    released = server.data / "storage/.released"
    server.api.create(*claim_and_pod("live"))
    shell(server.api, "live", "true")
    api.delete("namespace", app)
    api.wait_list("pv", lambda volumes: len(volumes) == 2)
    assert list(released.glob(f"{app}_*/row"))
    referenced = released / f"default_{volume_of(server.api, 'live')}"
    referenced.mkdir()
    server.flags = server.kubelet_config(imageGCHighThresholdPercent=100, evictionHard={"nodefs.available": "99.9%"})
    server.restart()
    wait_for("its removal", lambda: not list(released.glob(f"{app}_*")))
    api.wait("node", "node", lambda node: condition(node, "DiskPressure")["reason"] == "KubeletHasDiskPressure")
    assert list(released.iterdir()) == [referenced]
