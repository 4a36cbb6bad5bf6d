"""`skiff undo` restores what tools rely on besides values: field managers and owners. It names whatever it leaves out.
tests/e2e/apimachinery/sample_operator.py tests it with an operator."""
import json
import subprocess

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster(flags=["--disable", "kubelet,network,proxy,dns,ingress"])
CHART = cluster.data / "chart"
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


def kubectl(*args, **more):
    return cluster.kubectl("-n", "app", *args, **more)


def get(name):
    return json.loads(kubectl("get", name, "-o", "json", "--show-managed-fields", "--ignore-not-found").stdout or "{}")


def undo(*args):
    return cluster.skiff_command("undo", *args, "-n", "app", "--data-dir", str(cluster.data)).stdout


def helm(*args):
    done = subprocess.run(
        [harness.tools_dir() / "helm", "--kubeconfig", cluster.kubeconfig, "-n", "app", *args],
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert done.returncode == 0, f"helm {args}: {done.stderr}"


def image():
    return get("deployment/web")["spec"]["template"]["spec"]["containers"][0]["image"]


def delete(*args):
    kubectl("delete", *args, "--timeout=60s")


def apply(kind, name, owner=None, **fields):
    metadata = {"name": name}
    if owner:
        found = get(owner)
        metadata["ownerReferences"] = [
            {
                "apiVersion": found["apiVersion"],
                "kind": found["kind"],
                "name": found["metadata"]["name"],
                "uid": found["metadata"]["uid"],
                "controller": True,
            }
        ]
    document = {"apiVersion": "v1", "kind": kind, **fields, "metadata": {**metadata, **fields.get("metadata", {})}}
    kubectl("apply", "--server-side", "-f", "-", stdin=json.dumps(document))


def is_owner(owner, dependent):
    return [o["uid"] for o in get(dependent)["metadata"].get("ownerReferences", [])] == [get(owner)["metadata"]["uid"]]


def helm_and_apply_work_after_each_kind_of_undo():
    cluster.start()
    (CHART / "templates").mkdir(parents=True)
    (CHART / "Chart.yaml").write_text("apiVersion: v2\nname: web\nversion: 1.0.0\n")
    (CHART / "templates" / "web.yaml").write_text(TEMPLATE)
    helm("install", "web", CHART, "--create-namespace", "--set", "tag=1")

    def edit():
        kubectl("set", "image", "deployment/web", "web=mistake")
        kubectl("patch", "configmap", "applied", "-p", '{"data": {"a": "mistake", "b": "mistake"}}')

    def undo_each():
        undo("deployment/web")
        undo("configmap/applied")

    for mistake, remedy in (
        (edit, undo_each),
        (lambda: delete("deployment/web", "configmap/applied", "--cascade=foreground"), undo_each),
        (edit, lambda: undo("--to-revision", str(before))),
        (lambda: delete("namespace", "app"), lambda: undo("namespace", "app")),
    ):
        apply("ConfigMap", "applied", data={"a": "1", "b": "2"})
        before = json.loads(cluster.kubectl("get", "--raw", "/skiff/v1/store").stdout)["revision"]
        mistake()
        remedy()
        helm("upgrade", "web", CHART, "--set", "tag=2")
        assert image() == "web:2"
        helm("rollback", "web")
        assert image() == "web:1"
        apply("ConfigMap", "applied", data={"a": "changed"})
        assert get("configmap/applied")["data"] == {"a": "changed"}, "a field that is no longer applied was kept"


def dependents_come_back_with_their_owner():
    apply("ConfigMap", "top")
    apply("ConfigMap", "middle", "configmap/top")
    apply("Secret", "leaf", "configmap/middle", data={"word": "YQ=="})
    for cascade in "background", "foreground", "orphan":
        delete("configmap/top", "--cascade=" + cascade)
        wait_for("the garbage collector", lambda: cascade == "orphan" or not get("secret/leaf"))
        output = undo("configmap/top")
        assert is_owner("configmap/top", "configmap/middle") and is_owner("configmap/middle", "secret/leaf"), f"{cascade}: {output}"
    apply("Secret", "leaf", data={"word": "YQ=="})
    assert "ownerReferences" not in get("secret/leaf")["metadata"], "the applied owner reference has lost its manager"


def a_garbage_collected_object_is_restored():
    apply("Secret", "collected", "configmap/top", data={"word": "YQ=="})
    delete("configmap/top")
    wait_for("the garbage collector", lambda: not get("secret/collected") and not get("configmap/middle"))
    output = undo("secret/collected")
    assert "secret/collected recreated" in output and "no longer owned by configmap/top, which does not exist" in output, output
    output = undo("configmap/top")
    assert is_owner("configmap/top", "secret/collected"), output


def every_object_is_restored_or_named():
    def objects():
        kinds = set(kubectl("api-resources", "--namespaced", "--verbs=list,create", "-o", "name").stdout.split())
        kinds -= {"events", "events.events.k8s.io", "leases.coordination.k8s.io"}  # they have no history
        return set(kubectl("get", ",".join(kinds), "-o", "name").stdout.split())

    apply("Service", "external", spec={"ports": [{"port": 80}]})
    apply("Endpoints", "external", subsets=[{"addresses": [{"ip": "192.0.2.1"}], "ports": [{"port": 80}]}])
    apply("ServiceAccount", "robot")
    apply(
        "Secret",
        "token",
        type="kubernetes.io/service-account-token",
        metadata={"annotations": {"kubernetes.io/service-account.name": "robot"}},
    )
    apply("ClusterRole", "of-app", "namespace/app", apiVersion="rbac.authorization.k8s.io/v1")
    token = wait_for("the token", lambda: get("secret/token")["data"]["token"])
    wait_for("the pod", lambda: any(name.startswith("pod/") for name in objects()))
    before = objects()
    delete("namespace", "app")
    wait_for("the garbage collector", lambda: not get("clusterrole/of-app"))
    output = undo("namespace", "app")
    wait_for("a new token", lambda: get("secret/token")["data"]["token"] != token)
    unnamed = [name for name in before - objects() if name.split("/")[1] not in output]
    assert not unnamed and "left to their controllers: " in output, f"{unnamed}: {output}"
    assert get("endpoints/external")["subsets"] and is_owner("namespace/app", "clusterrole/of-app"), output


raise SystemExit(
    harness.run_steps(
        "undo_metadata",
        [
            helm_and_apply_work_after_each_kind_of_undo,
            dependents_come_back_with_their_owner,
            a_garbage_collected_object_is_restored,
            every_object_is_restored_or_named,
        ],
        cluster,
    )
)
