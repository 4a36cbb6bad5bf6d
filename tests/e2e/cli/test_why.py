"""`skiff why` explains objects of any kind by their cause, is short on 200 nodes, and its advice repairs them."""
import json
import re
import shlex

import harness
from harness import Cluster, busybox_pod, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()


def why(*args, ok=True):
    done = cluster.skiff_command("why", *args, "--data-dir", str(cluster.data), ok=ok)
    return done.stdout + done.stderr


def explained(name, *causes):
    def explanation():
        text = why(name)
        return all(cause in text for cause in causes) and text

    return wait_for(f"{name}: {causes}", explanation, 60, 0.3)


def follow(text, verb):
    """Runs the advised command as it is printed, without a kubeconfig in the environment."""
    command = re.search(rf"skiff (kubectl --kubeconfig \S+ {verb} .*?)\)?$", text, re.M)
    assert command, f"no advice to {verb}: {text}"
    return cluster.skiff_command(*shlex.split(command[1]), env={"HOME": "/nonexistent"}, ok=False)


def repair(name, cause, verb):
    done = follow(explained(name, "needs attention", cause, f" {verb} "), verb)
    assert done.returncode == 0, done.stderr
    explained(name, "shows no problem")


def document(api_version, kind, name, spec, **metadata):
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name, **metadata}, "spec": spec}


def deployment(name, **spec):
    template = {"metadata": {"labels": {"app": name}}, "spec": busybox_pod(name, **spec)["spec"]}
    return document("apps/v1", "Deployment", name, {"selector": {"matchLabels": {"app": name}}, "template": template})


def service(name, app, target=80):
    return document("v1", "Service", name, {"selector": {"app": app}, "ports": [{"port": 80, "targetPort": target}]})


def ingress(name, backend, port=80, **spec):
    spec |= {"defaultBackend": {"service": {"name": backend, "port": {"number": port}}}}
    return document("networking.k8s.io/v1", "Ingress", name, spec)


def webhook(name, kind="Validating"):
    hook = {"name": "a.b.test", "admissionReviewVersions": ["v1"], "sideEffects": "None"}
    hook["clientConfig"] = {"service": {"namespace": "default", "name": name}}
    head = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind + "WebhookConfiguration"}
    return head | {"metadata": {"name": name}, "webhooks": [hook]}


def causes_are_found_in_related_objects():
    cluster.start()
    cluster.import_busybox()
    claim = {"storageClassName": "absent", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": 1}}}
    failing = busybox_pod("job", "exit 9", restartPolicy="Never")["spec"]
    cluster.apply(
        deployment("good", container={"ports": [{"containerPort": 80}]}),
        deployment("crash", script="echo bad flag; exit 7"),
        deployment("no-account", serviceAccountName="absent"),
        deployment("no-volume", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]),
        document("v1", "PersistentVolumeClaim", "data", claim),
        document("batch/v1", "Job", "job", {"backoffLimit": 0, "template": {"spec": failing}}),
        service("good", "good"),
        service("crash", "crash"),
        service("typo", "god"),
        service("port", "good", "http"),
        service("number", "good", 8080),
        webhook("good"),
        webhook("crash"),
        webhook("absent", "Mutating"),
        ingress("tls", "good", tls=[{"secretName": "absent"}]),
        ingress("good", "good"),
        ingress("crash", "crash"),
        ingress("nowhere", "absent"),
        ingress("port", "good", 81),
        ingress("class", "good", ingressClassName="absent"),
    )
    for name, cause in {
        "deployment/crash": "exited with code 7",
        "svc/crash": "exited with code 7",
        "ingress/crash": "exited with code 7",
        "namespace/default": "exited with code 7",
        "deployment/no-account": 'serviceaccount "absent" not found',
        "deployment/no-volume": "pvc default/data has no volume",
        "pvc/data": '"absent" not found',
        "job/job": "exited with code 9",
        "service/typo": "none that runs has the labels app=god",
        "service/port": "has the target port http",
        "service/number": "has the target port 8080, but its pods declare only 80",
        "validatingwebhookconfiguration/crash": "exited with code 7",
        "mutatingwebhookconfiguration/absent": "calls the Service default/absent, which does not exist",
        "ingress/tls": "names the TLS Secret absent, which does not exist",
        "ingress/nowhere": "the Service absent, which does not exist",
        "ingress/class": "no controller serves its class absent",
        "ingress/port": "has no port 81",
    }.items():
        explained(name, "needs attention", cause)
    for name in "deployment/good", "service/good", "ingress/good", "validatingwebhookconfiguration/good":
        explained(name, "shows no problem")
    status = cluster.skiff_command("status", "--data-dir", str(cluster.data)).stdout
    assert "ingress default/nowhere leads to" in status and "ingress default/good" not in status, status


def a_crashing_pod_gets_its_log_and_no_scores():
    pod = cluster.kubectl("get", "pods", "-l", "app=crash", "-o", "name").stdout.strip()
    assert "SCORE" not in explained(pod, "exited with code 7"), "node scores for a crash"
    wait_for("the log", lambda: "bad flag" in follow(explained(pod, " logs "), "logs").stdout, pause=0.5)
    assert json.loads(why("deployment", "good", "-o", "json")) == {"healthy": True, "warnings": []}, "JSON"
    for args, expected in (("pod/absent", "not found"), ("nonsense/x", "resource type"), ("pod/a pod/b", "one object")):
        assert expected in why(*args.split(), ok=False), args


def advice_repairs():
    node = cluster.json("get", "nodes")["items"][0]["metadata"]["name"]
    cluster.kubectl("label", "node", node, "disk=slow")
    cluster.apply(deployment("fast", nodeSelector={"disk": "fast"}))
    repair("deployment/fast", "didn't match", "label")

    cluster.kubectl("cordon", node)
    explained("node/" + node, "is cordoned")
    cluster.apply(busybox_pod("waiting"))
    repair("waiting", "were unschedulable", "uncordon")

    cluster.kubectl("rollout", "pause", "deployment/good")
    repair("deployment/good", "is paused", "rollout resume")
    cluster.kubectl("set", "image", "deployment/good", "box=127.0.0.1:1/absent:1")
    repair("deployment/good", "127.0.0.1:1/absent:1", "rollout undo")

    done = busybox_pod("held", "true", restartPolicy="Never")["spec"]
    cluster.apply(document("batch/v1", "Job", "held", {"suspend": True, "template": {"spec": done}}))
    repair("job/held", "is suspended", "patch")

    cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "stuck", "finalizers": ["a.test/b"]}})
    cluster.kubectl("delete", "configmap/stuck", "--wait=false")
    follow(explained("configmap/stuck", "waits for the finalizers a.test/b"), "patch")
    assert "not found" in why("configmap/stuck", ok=False), "the object is still there"


def custom_resources_are_explained():
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    spec = {"group": "a.test", "scope": "Namespaced", "names": {"plural": "apps", "kind": "App"}, "versions": versions}
    cluster.apply(document("apiextensions.k8s.io/v1", "CustomResourceDefinition", "apps.a.test", spec))
    cluster.kubectl("wait", "--for=condition=Established", "crd/apps.a.test")
    condition = {"type": "Ready", "status": "False", "message": "no licence"}
    cluster.apply(document("a.test/v1", "App", "shop", {}) | {"status": {"conditions": [condition]}})
    uid = cluster.json("get", "app/shop")["metadata"]["uid"]
    owner = {"apiVersion": "a.test/v1", "kind": "App", "name": "shop", "uid": uid}
    cluster.kubectl("patch", "deployment/crash", "-p", json.dumps({"metadata": {"ownerReferences": [owner]}}))
    explained("app/shop", "Ready=False: no licence", "exited with code 7")


def it_is_short_on_200_nodes():
    cluster.apply(busybox_pod("giant", container={"resources": {"requests": {"cpu": "500"}}}))
    cluster.stop()
    cluster.flags = ["--sim-nodes", "200"]
    cluster.start()
    wait_for("the nodes", lambda: len(cluster.kubectl("get", "nodes", "-o", "name").stdout.split()) == 201, 60)
    for name, expected in ("giant", "Insufficient cpu"), ("waiting", "is on"):
        text = explained(name, expected, " more")
        assert len(text.splitlines()) < 25, text
        assert len(why(name, "--all-nodes").splitlines()) > 200, "--all-nodes"


STEPS = [
    causes_are_found_in_related_objects,
    a_crashing_pod_gets_its_log_and_no_scores,
    advice_repairs,
    custom_resources_are_explained,
    it_is_short_on_200_nodes,
]
raise SystemExit(harness.run_steps("why", STEPS, cluster))
