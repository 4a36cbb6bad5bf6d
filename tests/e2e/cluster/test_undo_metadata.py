"""`skiff undo` restores what tools rely on besides values: field managers and owners. It names whatever it leaves out.
e2e.sample_operator tests it with an operator."""
import pytest

import tools
from clusters import store_revision
from common import run
from manifests import RBAC, manifest
from nodes import Server

TOP, MIDDLE, LEAF = ("ConfigMap", "top"), ("ConfigMap", "middle"), ("Secret", "leaf")
WORD = {"word": "YQ=="}
TEMPLATE = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:{{ .Values.tag }}"}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
"""


@pytest.fixture(scope="module")
def server():
    return Server("--disable", "kubelet,network,proxy,dns,ingress").start()


@pytest.fixture
def undo(server, api):
    return lambda *args: server.skiff("undo", *args, "-n", api.namespace).stdout


@pytest.fixture
def helm(server, api, tmp_path):
    """Installs the chart "." as the release "web", and returns a function that runs Helm."""

    def helm(command):
        run(tools.helm(), "--kubeconfig", server.kubeconfig, "-n", api.namespace, *command.split(), cwd=tmp_path)

    (tmp_path / "templates").mkdir()
    (tmp_path / "Chart.yaml").write_text("apiVersion: v2\nname: web\nversion: 1.0.0\n")
    (tmp_path / "templates/web.yaml").write_text(TEMPLATE)
    helm("install web . --set tag=1")
    return helm


def apply(api, kind, name, owner=None, **fields):
    """Fails if another manager owns a field."""
    if owner:
        reference = {"apiVersion": "v1", "kind": owner[0], "name": owner[1], "uid": api.get(*owner)["metadata"]["uid"]}
        fields["metadata"] = {"ownerReferences": [{**reference, "controller": True}]}
    return api.apply(manifest(kind, name, **fields), force=False)


def is_owner(api, owner, dependent):
    references = api.get(*dependent)["metadata"].get("ownerReferences", [])
    return [one["uid"] for one in references] == [api.get(*owner)["metadata"]["uid"]]


def edit(api):
    spec = {"template": {"spec": {"containers": [{"name": "web", "image": "mistake"}]}}}
    api.patch("deployment", "web", {"spec": spec}, type="strategic", fieldManager="editor")
    api.patch("configmap", "applied", {"data": {"a": "mistake", "b": "mistake"}}, fieldManager="editor")


def delete_objects(api):
    api.delete("deployment", "web", propagationPolicy="Foreground")
    api.delete("configmap", "applied", propagationPolicy="Foreground")


def delete_namespace(api):
    api.delete("namespace", api.namespace)


@pytest.mark.parametrize(
    "mistake, remedies",
    [
        (edit, "deployment/web, configmap/applied"),
        pytest.param(delete_objects, "deployment/web, configmap/applied", marks=pytest.mark.full),
        pytest.param(edit, "--to-revision {before}", marks=pytest.mark.full),
        pytest.param(delete_namespace, "namespace {namespace}", marks=pytest.mark.full),
    ],
)
def test_helm_and_apply_work_after_an_undo(api, undo, helm, mistake, remedies):
    apply(api, "ConfigMap", "applied", data={"a": "1", "b": "2"})
    remedies = remedies.format(before=store_revision(api), namespace=api.namespace)
    mistake(api)
    for remedy in remedies.split(","):
        undo(*remedy.split())
    for command, image in ("upgrade web . --set tag=2", "web:2"), ("rollback web", "web:1"):
        helm(command)
        assert api.get("deployment", "web")["spec"]["template"]["spec"]["containers"][0]["image"] == image
    assert apply(api, "ConfigMap", "applied", data={"a": "changed"})["data"] == {"a": "changed"}


def test_dependents_come_back_with_their_owner(api, undo):
    apply(api, *TOP)
    apply(api, *MIDDLE, TOP)
    apply(api, *LEAF, MIDDLE, data=WORD)
    for policy in "Background", "Foreground", "Orphan":
        api.delete(*TOP, propagationPolicy=policy)
        if policy != "Orphan":
            api.wait_gone(*LEAF)
        output = undo("configmap/top")
        assert is_owner(api, TOP, MIDDLE) and is_owner(api, MIDDLE, LEAF), f"{policy}: {output}"
    assert "ownerReferences" not in apply(api, *LEAF, data=WORD)["metadata"], "the reference has lost its manager"


def test_garbage_collected_object_is_restored(api, undo):
    apply(api, *TOP)
    apply(api, *MIDDLE, TOP)
    apply(api, *LEAF, TOP, data=WORD)
    api.delete(*TOP)
    api.wait_gone(*LEAF)
    api.wait_gone(*MIDDLE)
    output = undo("secret/leaf")
    assert "secret/leaf recreated" in output and "no longer owned by configmap/top, which does not exist" in output
    undo("configmap/top")
    assert is_owner(api, TOP, LEAF)


def test_every_object_is_restored_or_named(server, api, undo, helm):
    kinds = set(server.kubectl("api-resources", "--namespaced", "--verbs=list,create", "-o", "name").stdout.split())
    kinds -= {"events", "events.events.k8s.io", "leases.coordination.k8s.io"}  # they have no history
    namespace, role = ("Namespace", api.namespace), ("ClusterRole", "of-app")
    apply(api, "Service", "external", spec={"ports": [{"port": 80}]})
    apply(api, "Endpoints", "external", subsets=[{"addresses": [{"ip": "192.0.2.1"}], "ports": [{"port": 80}]}])
    apply(api, "ServiceAccount", "robot")
    of_robot = {"annotations": {"kubernetes.io/service-account.name": "robot"}}
    apply(api, "Secret", "token", type="kubernetes.io/service-account-token", metadata=of_robot)
    apply(api, *role, namespace, api_version=RBAC + "/v1")
    token = api.wait("secret", "token", lambda secret: secret["data"]["token"])["data"]["token"]
    api.wait_list("pod")
    api.wait_list("endpointslice", lambda slices: len(slices) == 2)
    before = [(kind, name) for kind in kinds for name in api.names(kind)]
    api.delete(*namespace)
    api.wait_gone(*role)
    output = undo("namespace", api.namespace)
    assert "left to their controllers: " in output
    api.wait("secret", "token", lambda secret: secret["data"]["token"] != token)
    for kind, name in before:
        if name not in output:
            api.wait(kind, name)
    assert api.get("endpoints", "external")["subsets"] and is_owner(api, namespace, role)
