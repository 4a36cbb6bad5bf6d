"""skiff's controllers and kubelet leave the workloads of an imported k3s cluster alone, and the dry run lists what they
write. The objects of HelmCharts have the names and metadata that k3s' Helm controller gives them."""
import json
import pathlib
import shutil
import tempfile
import uuid

import harness
import k3s_data
from harness import Cluster, check, wait_for
from k3s_data import SERVER

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
work = pathlib.Path(tempfile.mkdtemp(prefix="skiff-e2e-k3s-"))
k3s = work / "k3s"
k3s_data.make_server(k3s, "kine")
ROLE = "node-role.kubernetes.io/control-plane"
STATIC = {"chart": "https://%{KUBERNETES_API}%/static/charts/a.tgz"}
uids = {}


def insert(prefix, api_version, kind, key, metadata=(), **rest):
    namespace, _, name = key.rpartition("/")
    uids[key] = str(uuid.uuid4())
    own = {"name": name, "uid": uids[key], "creationTimestamp": "2026-01-01T00:00:00Z"}
    own.update({"namespace": namespace} if namespace else {}, **dict(metadata))
    document = {"apiVersion": api_version, "kind": kind, "metadata": own, **rest}
    k3s_data.insert_object(k3s / "server/db/state.db", f"{prefix}/{key}", document)
    return {"ownerReferences": [{"apiVersion": api_version, "kind": kind, "name": name, "uid": own["uid"]}]}


def insert_crd(plural, kind, group, schema):
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    version["subresources"] = {"status": {}}
    names = {"plural": plural, "kind": kind, "singular": kind.lower(), "listKind": f"{kind}List"}
    spec = {"group": group, "scope": "Namespaced", "names": names, "versions": [version]}
    conditions = [{"type": name, "status": "True"} for name in ("NamesAccepted", "Established")]
    status = {"acceptedNames": names, "storedVersions": ["v1"], "conditions": conditions}
    api = "apiextensions.k8s.io"
    kinds = f"{api}/customresourcedefinitions", f"{api}/v1", "CustomResourceDefinition"
    insert(*kinds, f"{plural}.{group}", spec=spec, status=status)


def insert_chart(namespace, name, condition, **spec):
    owned = insert("helm.cattle.io/helmcharts", "helm.cattle.io/v1", "HelmChart", f"{namespace}/{name}", spec=spec)
    owner = {"gvk": "helm.cattle.io/v1, Kind=HelmChart", "name": name, "namespace": namespace}
    applied = {"annotations": {f"objectset.rio.cattle.io/owner-{key}": value for key, value in owner.items()}}
    labels = {"helmcharts.helm.cattle.io/chart": name}
    pod = {"restartPolicy": "OnFailure", "containers": [{"name": "helm", "image": "rancher/klipper-helm"}]}
    job = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    status = {"conditions": [{"type": condition, "status": "True"}]} if condition else {}
    metadata = {**owned, **applied, "labels": labels}
    insert("jobs", "batch/v1", "Job", f"{namespace}/helm-install-{name}", metadata, spec=job, status=status)
    insert("serviceaccounts", "v1", "ServiceAccount", f"{namespace}/helm-{name}", {**owned, **applied})
    rbac = "rbac.authorization.k8s.io"
    binding = {
        "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "ServiceAccount", "name": f"helm-{name}", "namespace": namespace}],
    }
    insert("clusterrolebindings", f"{rbac}/v1", "ClusterRoleBinding", f"helm-{namespace}-{name}", applied, **binding)
    return applied


def insert_claim(key, metadata):
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": "", "resources": {"requests": {"storage": "1Gi"}}}
    insert("persistentvolumeclaims", "v1", "PersistentVolumeClaim", key, metadata, spec=spec)


def write_chart_manifest(name, **spec):
    metadata = {"name": name, "namespace": "kube-system"}
    chart = {"apiVersion": "helm.cattle.io/v1", "kind": "HelmChart", "metadata": metadata, "spec": spec}
    k3s_data.write(k3s / f"server/manifests/{name}.yaml", json.dumps(chart))


def populate():
    labels = {ROLE: "true", "kubernetes.io/hostname": SERVER, "node.kubernetes.io/instance-type": "k3s", "tier": "new"}
    k3s_data.insert_node(k3s / "server/db/state.db", SERVER, 0, "server --node-label tier=old", "v1.34.1+k3s1", labels)
    anything = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    insert_crd("helmcharts", "HelmChart", "helm.cattle.io", anything)
    insert_crd("addons", "Addon", "k3s.cattle.io", {"type": "object", "properties": {"spec": anything}})
    # The recording has a release and claims for the first.
    insert_chart("default", "web", "Complete", chart="web", valuesSecrets=[{"name": "password", "keys": ["password"]}])
    insert_chart("default", "unused", "Failed", chart="a")
    k3s_data.write(k3s / "server/static/charts/a.tgz", "archive")
    applied = insert_chart("kube-system", "same", "Complete", timeout="5m0s", **STATIC)
    insert("configmaps", "v1", "ConfigMap", "default/copied", applied)
    # The ClusterRoleBinding of this chart would have the same name.
    insert("namespaces", "v1", "Namespace", "kube", status={"phase": "Active"})
    finalizer = {"finalizers": ["helmcharts.helm.cattle.io/uninstall"]}
    insert("helm.cattle.io/helmcharts", "helm.cattle.io/v1", "HelmChart", "kube/system-same", finalizer, spec=STATIC)
    write_chart_manifest("same", timeout="300s", **STATIC)
    insert_chart("kube-system", "edited", "Complete", chart="a", version="1")
    write_chart_manifest("edited", chart="a", version="2")
    insert_chart("kube-system", "interrupted", None, chart="a", failurePolicy="reinstall")
    release = {"meta.helm.sh/release-name": "interrupted", "meta.helm.sh/release-namespace": "kube-system"}
    insert_claim("default/of-chart", {"labels": {"app.kubernetes.io/managed-by": "Helm"}, "annotations": release})
    of_addon = insert("k3s.cattle.io/addons", "k3s.cattle.io/v1", "Addon", "kube-system/own")
    insert_claim("kube-system/owned-claim", of_addon)
    insert("configmaps", "v1", "ConfigMap", "kube-system/owned-map", of_addon)
    backend = {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}
    insert("ingress", "networking.k8s.io/v1", "Ingress", "default/no-class", spec=backend)
    guarded = {"annotations": {"traefik.ingress.kubernetes.io/router.middlewares": "auth@file"}}
    insert("ingress", "networking.k8s.io/v1", "Ingress", "default/guarded", guarded, spec=backend)
    default = {"annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}}
    insert("ingressclasses", "networking.k8s.io/v1", "IngressClass", "own", default, spec={"controller": "a.example/b"})
    default = {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    insert("storageclasses", "storage.k8s.io/v1", "StorageClass", "fast", default, provisioner="a.example/b")
    k3s_data.delete_object(k3s / "server/db/state.db", "storageclasses/local-path")
    k3s_data.write(k3s / "server/manifests/metrics-server/pod.yaml", json.dumps(harness.busybox_pod("packaged")))


def migrate(*flags, source=k3s):
    args = ["migrate", "--from", source, "-d", cluster.data, "--config", work / "skiff.yaml", *flags]
    return cluster.skiff_command(*map(str, args), timeout=120).stdout


def get(kind, key):
    namespace, _, name = key.rpartition("/")
    return json.loads(cluster.kubectl("get", kind, name, f"-n={namespace}", "-ojson", ok=False).stdout or "{}")


def is_imported(kind, key):
    metadata = get(kind, key).get("metadata", {})
    return metadata.get("uid") == uids[key] and "deletionTimestamp" not in metadata


def policy_of_new_job(key):
    job = wait_for(f"a new {key}", lambda: (j := get("job", key)) and j["metadata"]["uid"] != uids[key] and j, 60)
    variables = job["spec"]["template"]["spec"]["containers"][0]["env"]
    return next(v["value"] for v in variables if v["name"] == "FAILURE_POLICY")


def the_dry_run_lists_the_writes():
    report = migrate("--dry-run")

    def section(heading):
        return report.partition(heading)[2].split("\n\n")[0]

    changes = section("Changes to workloads")
    for line in (
        "create Job kube-system/helm-install-interrupted, kube/helm-install-system-same\n",
        "replace Job kube-system/helm-install-edited\n",
        "spec.version, status of HelmChart kube-system/edited",
    ):
        assert line in changes, f"{line}: {report}"
    assert "delete" not in changes and "packaged" not in report, report
    assert "create StorageClass local-path" in section("Other writes"), report
    assert "Ingress default/guarded" in section("Warnings"), report
    assert "Ingress default/no-class" in section("Ingresses that get the class"), report
    assert "helm-default-web" in section("Permissions") and "kube-system" not in section("Permissions"), report


def skipped_add_ons_stay_off():
    root = work / "skipped"
    k3s_data.make_server(root, "beta")
    k3s_data.write(root / "server/manifests/traefik.yaml.skip", "")
    report = migrate("--dry-run", "--datastore", root / "server/db/snapshot", source=root)
    assert "--disable=ingress\n" in report and "Changes to workloads when skiff starts:\n  none" in report, report


def the_node_keeps_its_labels():
    migrate()
    cluster.flags = ["--config", str(work / "skiff.yaml"), "--default-registry", "none"]
    cluster.start()
    wait_for("the kubelet", lambda: "+skiff" in get("node", SERVER)["status"]["nodeInfo"]["kubeletVersion"], 60)
    labels = get("node", SERVER)["metadata"]["labels"]
    assert (labels[ROLE], labels["tier"], labels["node.kubernetes.io/instance-type"]) == ("true", "new", "k3s"), labels


def helm_does_not_run_again():
    wait_for("the manifest", lambda: get("helmchart", "kube-system/same")["spec"]["timeout"] == "300s", 60)
    for key in "default/web", "default/unused", "kube-system/same":
        wait_for(f"the status of {key}", lambda: "status" in get("helmchart", key), 60)
        assert is_imported("job", key.replace("/", "/helm-install-")), f"the Job of {key} was replaced"


def a_release_with_claims_is_never_reinstalled():
    assert policy_of_new_job("kube-system/helm-install-edited") == "reinstall", "a release without data"
    assert policy_of_new_job("kube-system/helm-install-interrupted") == "abort", "a claim of the chart"
    cluster.kubectl("patch", "helmchart", "web", "--type=merge", "-p", '{"spec":{"version":"2"}}')
    assert policy_of_new_job("default/helm-install-web") == "abort", "a claim in the release's namespace"


def a_binding_stays_as_long_as_its_chart():
    cluster.kubectl("auth", "can-i", "create", "deployments", "--as=system:serviceaccount:default:helm-web")
    cluster.kubectl("delete", "helmchart", "unused", "--timeout=60s")
    cluster.kubectl("delete", "helmchart", "-n=kube", "system-same", "--timeout=60s")
    assert is_imported("clusterrolebinding", "helm-kube-system-same"), "another chart has deleted the binding"
    assert not get("clusterrolebinding", "helm-default-unused"), "the binding is left"


def dependents_of_dropped_objects_stay():
    for kind, key in ("pvc", "kube-system/owned-claim"), ("configmap", "kube-system/owned-map"):
        assert is_imported(kind, key) and "ownerReferences" not in get(kind, key)["metadata"], key


def a_copy_of_a_generated_object_stays():
    assert is_imported("configmap", "default/copied"), "it was taken for the chart's"


def default_classes_stay_the_default():
    for kind, name in ("ingressclass", "skiff"), ("storageclass", "local-path"):
        built_in = wait_for(f"the {kind}", lambda: get(kind, name))
        assert "is-default-class" not in json.dumps(built_in), built_in


def an_ingress_without_a_class_is_still_served():
    wait_for("its address", lambda: get("ingress", "default/no-class").get("status", {}).get("loadBalancer"))


def addons_have_a_status():
    assert "status" in wait_for("the Addon", lambda: get("addon", "kube-system/same")), "it was pruned"


try:
    populate()
    steps = [
        the_dry_run_lists_the_writes,
        skipped_add_ons_stay_off,
        the_node_keeps_its_labels,
        helm_does_not_run_again,
        a_release_with_claims_is_never_reinstalled,
        a_binding_stays_as_long_as_its_chart,
        dependents_of_dropped_objects_stay,
        a_copy_of_a_generated_object_stays,
        default_classes_stay_the_default,
        an_ingress_without_a_class_is_still_served,
        addons_have_a_status,
    ]
    raise SystemExit(harness.run_steps("migrate_workloads", steps, cluster))
finally:
    shutil.rmtree(work)
