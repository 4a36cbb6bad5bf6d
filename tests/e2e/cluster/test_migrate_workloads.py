"""skiff's controllers and kubelet leave the workloads of an imported k3s cluster alone, and the dry run lists what they
write. The objects of HelmCharts have the names and metadata that k3s' Helm controller gives them."""
import json
import uuid

import pytest

import k3s_data
import sandbox
from common import SKIFF, run
from k3s_data import SERVER
from manifests import busybox_pod, deployment, manifest
from nodes import Server

ROLE = "node-role.kubernetes.io/control-plane"
CHARTS = "helm.cattle.io/helmcharts", "helm.cattle.io/v1", "HelmChart"
STATIC = {"chart": "https://%{KUBERNETES_API}%/static/charts/a.tgz"}


def uid_of(key):
    return str(uuid.uuid5(uuid.NAMESPACE_URL, key))


def insert(k3s, prefix, api_version, kind, key, metadata=(), **rest):
    namespace, _, name = key.rpartition("/")
    own = {"name": name, "uid": uid_of(key), "creationTimestamp": "2026-01-01T00:00:00Z"}
    own.update({"namespace": namespace} if namespace else {}, **dict(metadata))
    document = {"apiVersion": api_version, "kind": kind, "metadata": own, **rest}
    k3s_data.insert_object(k3s / "server/db/state.db", f"{prefix}/{key}", document)
    return {"ownerReferences": [{"apiVersion": api_version, "kind": kind, "name": name, "uid": own["uid"]}]}


def insert_crd(k3s, plural, kind, group, schema):
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    version["subresources"] = {"status": {}}
    names = {"plural": plural, "kind": kind, "singular": kind.lower(), "listKind": f"{kind}List"}
    spec = {"group": group, "scope": "Namespaced", "names": names, "versions": [version]}
    conditions = [{"type": name, "status": "True"} for name in ("NamesAccepted", "Established")]
    status = {"acceptedNames": names, "storedVersions": ["v1"], "conditions": conditions}
    api = "apiextensions.k8s.io"
    kinds = f"{api}/customresourcedefinitions", f"{api}/v1", "CustomResourceDefinition"
    insert(k3s, *kinds, f"{plural}.{group}", spec=spec, status=status)


def insert_chart(k3s, namespace, name, condition, **spec):
    owned = insert(k3s, *CHARTS, f"{namespace}/{name}", spec=spec)
    owner = {"gvk": "helm.cattle.io/v1, Kind=HelmChart", "name": name, "namespace": namespace}
    applied = {"annotations": {f"objectset.rio.cattle.io/owner-{key}": value for key, value in owner.items()}}
    labels = {"helmcharts.helm.cattle.io/chart": name}
    pod = {"restartPolicy": "OnFailure", "containers": [{"name": "helm", "image": "rancher/klipper-helm"}]}
    job = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    status = {"conditions": [{"type": condition, "status": "True"}]} if condition else {}
    metadata = {**owned, **applied, "labels": labels}
    insert(k3s, "jobs", "batch/v1", "Job", f"{namespace}/helm-install-{name}", metadata, spec=job, status=status)
    insert(k3s, "serviceaccounts", "v1", "ServiceAccount", f"{namespace}/helm-{name}", {**owned, **applied})
    rbac = "rbac.authorization.k8s.io"
    binding = {
        "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "ServiceAccount", "name": f"helm-{name}", "namespace": namespace}],
    }
    insert(
        k3s, "clusterrolebindings", f"{rbac}/v1", "ClusterRoleBinding", f"helm-{namespace}-{name}", applied, **binding
    )
    return applied


def insert_claim(k3s, key, metadata):
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": "", "resources": {"requests": {"storage": "1Gi"}}}
    insert(k3s, "persistentvolumeclaims", "v1", "PersistentVolumeClaim", key, metadata, spec=spec)


def write_chart_manifest(k3s, name, **spec):
    metadata = {"name": name, "namespace": "kube-system"}
    chart = {"apiVersion": "helm.cattle.io/v1", "kind": "HelmChart", "metadata": metadata, "spec": spec}
    k3s_data.write(k3s / f"server/manifests/{name}.yaml", json.dumps(chart))


@pytest.fixture(scope="module")
def k3s():
    k3s = sandbox.directory()
    k3s_data.make_server(k3s, "kine")
    labels = {ROLE: "true", "kubernetes.io/hostname": SERVER, "node.kubernetes.io/instance-type": "k3s", "tier": "new"}
    k3s_data.insert_node(k3s / "server/db/state.db", SERVER, 0, "server --node-label tier=old", "v1.34.1+k3s1", labels)
    anything = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    insert_crd(k3s, "helmcharts", "HelmChart", "helm.cattle.io", anything)
    insert_crd(k3s, "addons", "Addon", "k3s.cattle.io", {"type": "object", "properties": {"spec": anything}})
    # The recording has a release and claims for the first.
    insert_chart(
        k3s, "default", "web", "Complete", chart="web", valuesSecrets=[{"name": "password", "keys": ["password"]}]
    )
    insert_chart(k3s, "default", "unused", "Failed", chart="a")
    k3s_data.write(k3s / "server/static/charts/a.tgz", "archive")
    applied = insert_chart(k3s, "kube-system", "same", "Complete", timeout="5m0s", **STATIC)
    insert(k3s, "configmaps", "v1", "ConfigMap", "default/copied", applied)
    # The ClusterRoleBinding of this chart would have the same name.
    insert(k3s, "namespaces", "v1", "Namespace", "kube", status={"phase": "Active"})
    finalizer = {"finalizers": ["helmcharts.helm.cattle.io/uninstall"]}
    insert(k3s, *CHARTS, "kube/system-same", finalizer, spec=STATIC)
    write_chart_manifest(k3s, "same", timeout="300s", **STATIC)
    insert_chart(k3s, "kube-system", "edited", "Complete", chart="a", version="1")
    write_chart_manifest(k3s, "edited", chart="a", version="2")
    insert_chart(k3s, "kube-system", "interrupted", None, chart="a", failurePolicy="reinstall")
    release = {"meta.helm.sh/release-name": "interrupted", "meta.helm.sh/release-namespace": "kube-system"}
    insert_claim(k3s, "default/of-chart", {"labels": {"app.kubernetes.io/managed-by": "Helm"}, "annotations": release})
    of_addon = insert(k3s, "k3s.cattle.io/addons", "k3s.cattle.io/v1", "Addon", "kube-system/own")
    insert_claim(k3s, "kube-system/owned-claim", of_addon)
    insert(k3s, "configmaps", "v1", "ConfigMap", "kube-system/owned-map", of_addon)
    backend = {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}
    insert(k3s, "ingress", "networking.k8s.io/v1", "Ingress", "default/no-class", spec=backend)
    guarded = {"annotations": {"traefik.ingress.kubernetes.io/router.middlewares": "auth@file"}}
    insert(k3s, "ingress", "networking.k8s.io/v1", "Ingress", "default/guarded", guarded, spec=backend)
    default = {"annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}}
    insert(
        k3s,
        "ingressclasses",
        "networking.k8s.io/v1",
        "IngressClass",
        "own",
        default,
        spec={"controller": "a.example/b"},
    )
    default = {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    insert(k3s, "storageclasses", "storage.k8s.io/v1", "StorageClass", "fast", default, provisioner="a.example/b")
    k3s_data.delete_object(k3s / "server/db/state.db", "storageclasses/local-path")
    k3s_data.write(k3s / "server/manifests/metrics-server/pod.yaml", json.dumps(busybox_pod("packaged")))
    return k3s


def migrate(k3s, data, *flags):
    return run(SKIFF, "migrate", "--from", k3s, "-d", data, "--config", f"{data}.yaml", *flags).stdout


@pytest.fixture(scope="module")
def api(k3s):
    """Of the imported cluster, once its kubelet, manifests, charts and garbage collector have been at work."""
    server = Server("--default-registry", "none")
    migrate(k3s, server.data)
    api = server.start("--config", f"{server.data}.yaml").api
    api.wait("node", SERVER, lambda node: "+skiff" in node["status"]["nodeInfo"]["kubeletVersion"])
    api.wait("helmchart", "same", lambda chart: chart["spec"]["timeout"] == "300s", "kube-system")
    for namespace, name in ("default", "web"), ("default", "unused"), ("kube-system", "same"):
        api.wait("helmchart", name, lambda chart: "status" in chart, namespace)
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "absent", "uid": uid_of("absent")}
    api.create(manifest("ConfigMap", "garbage", metadata={"ownerReferences": [owner]}))
    api.wait_gone("configmap", "garbage")
    return api


def check_imported(api, kind, key):
    """Returns the metadata."""
    metadata = api.get(kind, *reversed(key.split("/")))["metadata"]
    assert metadata["uid"] == uid_of(key) and "deletionTimestamp" not in metadata
    return metadata


def policy_of_new_job(api, key):
    namespace, name = key.split("/")
    job = api.wait("job", name, lambda job: job["metadata"]["uid"] != uid_of(key), namespace)
    variables = job["spec"]["template"]["spec"]["containers"][0]["env"]
    return next(v["value"] for v in variables if v["name"] == "FAILURE_POLICY")


def test_dry_run_lists_the_writes(k3s, tmp_path):
    def section(heading):
        return report.partition(heading)[2].split("\n\n")[0]

    report = migrate(k3s, tmp_path, "--dry-run")
    changes = section("Changes to workloads")
    assert "create Job kube-system/helm-install-interrupted, kube/helm-install-system-same\n" in changes
    assert "replace Job kube-system/helm-install-edited\n" in changes
    assert "spec.version, status of HelmChart kube-system/edited" in changes
    assert "delete" not in changes and "packaged" not in report
    assert "create StorageClass local-path" in section("Other writes")
    assert "Ingress default/guarded" in section("Warnings")
    assert "Ingress default/no-class" in section("Ingresses that get the class")
    assert "helm-default-web" in section("Permissions") and "kube-system" not in section("Permissions")


def test_skipped_add_ons_stay_off(tmp_path):
    k3s_data.make_server(tmp_path, "beta")
    k3s_data.write(tmp_path / "server/manifests/traefik.yaml.skip", "")
    report = migrate(tmp_path, sandbox.directory(), "--dry-run", "--datastore", tmp_path / "server/db/snapshot")
    assert "--disable=ingress\n" in report and "Changes to workloads when skiff starts:\n  none" in report


def test_node_keeps_its_labels(api):
    labels = api.get("node", SERVER)["metadata"]["labels"]
    assert (labels[ROLE], labels["tier"], labels["node.kubernetes.io/instance-type"]) == ("true", "new", "k3s")


def test_helm_runs_again_only_after_a_change_and_never_reinstalls_a_release_with_claims(api):
    assert policy_of_new_job(api, "kube-system/helm-install-edited") == "reinstall", "a release without data"
    assert policy_of_new_job(api, "kube-system/helm-install-interrupted") == "retry", "a claim of the chart"
    check_imported(api, "job", "default/helm-install-web")
    api.patch("helmchart", "web", {"spec": {"version": "2"}})
    assert policy_of_new_job(api, "default/helm-install-web") == "retry", "a claim in the release's namespace"
    check_imported(api, "job", "kube-system/helm-install-same")
    api.impersonating("system:serviceaccount:default:helm-web").create(deployment("allowed"), dryRun="All")


def test_generated_objects_stay_as_long_as_their_chart(api):
    check_imported(api, "job", "default/helm-install-unused")
    api.delete("helmchart", "unused")
    api.delete("helmchart", "system-same", namespace="kube")
    assert not api.find("clusterrolebinding", "helm-default-unused")
    check_imported(api, "clusterrolebinding", "helm-kube-system-same")
    check_imported(api, "configmap", "default/copied")


def test_dependents_of_dropped_objects_stay(api):
    assert "ownerReferences" not in check_imported(api, "pvc", "kube-system/owned-claim")
    assert "ownerReferences" not in check_imported(api, "configmap", "kube-system/owned-map")


def test_default_classes_stay_the_default(api):
    assert "is-default-class" not in json.dumps(api.wait("ingressclass", "skiff"))
    assert "is-default-class" not in json.dumps(api.wait("storageclass", "local-path"))


def test_ingress_without_a_class_is_still_served(api):
    api.wait("ingress", "no-class", lambda ingress: ingress["status"]["loadBalancer"])


def test_status_of_addons_is_not_pruned(api):
    api.wait("addon", "same", lambda addon: "status" in addon, "kube-system")
