"""`skiff why` explains objects of any kind by their cause, is short on 200 nodes, and its advice repairs them."""
import json
import re
import shlex

import pytest

import manifests
from common import SKIFF, run, wait_for
from manifests import busybox_pod, manifest

CAUSES = {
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
    "ingress/typo": "the Service typo, which has no ready endpoints",
    "ingress/class": "no controller serves its class absent",
    "ingress/port": "has no port 81",
    "ingress/local": "accepts no connections: connection refused",
    "ingress/annotated": "is refused by the Ingress proxy",
    "httproute/local": "accepts no connections: connection refused",
}
GIANT = busybox_pod("giant", container={"resources": {"requests": {"cpu": "500"}}})


def explained(server, name, *causes):
    def explanation():
        text = server.skiff("why", name).stdout
        return all(cause in text for cause in causes) and text

    return wait_for(f"{name}: {causes}", explanation, pause=0.3)


def follow(text, verb, ok=True):
    """Runs the advised command as it is printed, without a kubeconfig in the environment."""
    command = re.search(rf"skiff (kubectl --kubeconfig \S+ {verb} .*?)\)?$", text, re.M)
    assert command, f"no advice to {verb}: {text}"
    return run(SKIFF, *shlex.split(command[1]), env={"HOME": "/nonexistent"}, ok=ok)


def repair(server, name, cause, verb):
    follow(explained(server, name, "needs attention", cause, f" {verb} "), verb)
    explained(server, name, "shows no problem")


def deployment(name, **fields):
    return manifests.deployment(name, **busybox_pod(name, **fields)["spec"])


def job(name, script, **spec):
    template = {"spec": busybox_pod(name, script, restartPolicy="Never")["spec"]}
    return manifest("Job", name, "batch/v1", spec={"template": template, **spec})


def service(name, app, target=80):
    return manifests.service(name, app, [{"port": 80, "targetPort": target}])


def ingress(name, backend, port=80, **spec):
    spec |= {"defaultBackend": {"service": {"name": backend, "port": {"number": port}}}}
    return manifest("Ingress", name, "networking.k8s.io/v1", spec=spec)


def webhook(name, kind="Validating"):
    hook = {"name": "a.b.test", "admissionReviewVersions": ["v1"], "sideEffects": "None"}
    hook["clientConfig"] = {"service": {"namespace": "default", "name": name}}
    return manifest(kind + "WebhookConfiguration", name, "admissionregistration.k8s.io/v1", webhooks=[hook])


@pytest.fixture(scope="module", autouse=True)
def objects(server):
    listen = "httpd -p 127.0.0.1:81; httpd -f -p 80"
    annotated = ingress("annotated", "good")
    annotated["metadata"]["annotations"] = {"nginx.ingress.kubernetes.io/server-snippet": "deny all;"}
    route = {"rules": [{"backendRefs": [{"name": "local", "port": 80}]}]}
    claim = {"storageClassName": "absent", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": 1}}}
    server.api.create(
        deployment("good", script=listen, container={"ports": [{"containerPort": 80}, {"containerPort": 81}]}),
        deployment("crash", script="echo bad flag; exit 7"),
        deployment("no-account", serviceAccountName="absent"),
        deployment("no-volume", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]),
        manifest("PersistentVolumeClaim", "data", spec=claim),
        job("job", "exit 9", backoffLimit=0),
        service("good", "good"),
        service("crash", "crash"),
        service("typo", "god"),
        service("port", "good", "http"),
        service("number", "good", 8080),
        service("local", "good", 81),
        ingress("local", "local"),
        annotated,
        manifest("HTTPRoute", "local", "gateway.networking.k8s.io/v1", spec=route),
        webhook("good"),
        webhook("crash"),
        webhook("absent", "Mutating"),
        ingress("tls", "good", tls=[{"secretName": "absent"}]),
        ingress("good", "good"),
        ingress("crash", "crash"),
        ingress("nowhere", "absent"),
        ingress("port", "good", 81),
        ingress("typo", "typo"),
        ingress("class", "good", ingressClassName="absent"),
    )
    server.api.wait_rollout("deployment", "good")


@pytest.mark.parametrize("name", CAUSES)
def test_the_cause_is_found_in_related_objects(server, name):
    explained(server, name, "needs attention", CAUSES[name])


@pytest.mark.parametrize("kind", ["deployment", "service", "ingress", "validatingwebhookconfiguration"])
def test_a_healthy_object_shows_no_problem(server, kind):
    explained(server, f"{kind}/good", "shows no problem")


def test_a_policy_must_admit_the_proxy(server):
    def admit(*rules):
        server.api.apply(manifests.network_policy("good", "good", ingress=list(rules)))

    admit()
    explained(server, "service/good", "NetworkPolicy default/good", "from any client")
    admit({"from": [{"podSelector": {}}]})
    explained(server, "service/good", "shows no problem", "Not tested: whether NetworkPolicies admit")
    explained(server, "ingress/good", "closed to the Ingress proxy")
    admit({"from": [{"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "skiff-ingress"}}}]})
    explained(server, "ingress/good", "shows no problem")
    admit({"from": [{"ipBlock": {"cidr": "10.42.0.0/16"}}]})
    explained(server, "ingress/good", "shows no problem")
    server.api.delete("networkpolicy", "good")


def test_status_names_only_broken_ingresses(server):
    explained(server, "ingress/good", "shows no problem")
    status = server.skiff("status").stdout
    assert "ingress default/nowhere leads to" in status and "ingress default/good" not in status
    assert "ingress default/local leads to the Service local, which leads to port 81 of pod" in status
    assert "httproute default/local is not served" in status


def test_a_crashing_pod_gets_its_log_and_no_scores(server):
    pod = "pod/" + server.api.wait_list("pod", labelSelector="app=crash")[0]["metadata"]["name"]
    assert "SCORE" not in explained(server, pod, "exited with code 7", "\n    | bad flag\n")
    wait_for("the log", lambda: "bad flag" in follow(explained(server, pod, " logs "), "logs", ok=False).stdout)


def test_a_viewer_learns_what_the_scheduler_may_not_read(server):
    server.api.create(busybox_pod("viewed", container=GIANT["spec"]["containers"][0]))
    for command in (
        "serviceaccount viewer",
        "clusterrole nodes --verb=list --resource=nodes",
        "clusterrolebinding viewer-nodes --clusterrole=nodes --serviceaccount=default:viewer",
        "clusterrolebinding viewer --clusterrole=view --serviceaccount=default:viewer",
    ):
        server.kubectl("create", *command.split())
    config = json.loads(server.kubectl("config", "view", "--raw", "-o", "json").stdout)
    config["users"][0]["user"] = {"token": server.api.token("viewer")}
    path = server.write("viewer.json", config)
    done = run(*server.prefix, SKIFF, "why", "viewed", "--kubeconfig", path)
    assert "where the pod fits" in done.stderr and "cannot list" in done.stderr
    done = run(*server.prefix, SKIFF, "why", "service/local", "--kubeconfig", path)
    assert "Not tested: whether the pods on node node accept connections" in done.stdout
    server.api.delete("pod", "viewed")


def test_the_output_can_be_json(server):
    done = server.skiff("why", "deployment", "good", "-o", "json")
    assert json.loads(done.stdout + done.stderr) == {"healthy": True, "warnings": []}


@pytest.mark.parametrize(
    "args, error", [("pod/absent", "not found"), ("nonsense/x", "resource type"), ("pod/a pod/b", "one object")]
)
def test_wrong_arguments_are_refused(server, args, error):
    assert error in server.skiff("why", *args.split(), ok=False).stderr


def test_advice_relabels_a_node(server):
    server.api.patch("node", "node", {"metadata": {"labels": {"disk": "slow"}}})
    server.api.create(deployment("fast", nodeSelector={"disk": "fast"}))
    repair(server, "deployment/fast", "didn't match", "label")


def test_advice_uncordons_a_node(server):
    server.api.patch("node", "node", {"spec": {"unschedulable": True}})
    explained(server, "node/node", "is cordoned")
    server.api.wait("node", "node", lambda node: node["spec"]["taints"])
    server.api.create(busybox_pod("waiting"))
    repair(server, "waiting", "were unschedulable", "uncordon")


def test_advice_resumes_and_undoes_a_rollout(server):
    server.api.apply(deployment("rolling"))
    server.api.wait_rollout("deployment", "rolling")
    server.api.patch("deployment", "rolling", {"spec": {"paused": True}})
    repair(server, "deployment/rolling", "is paused", "rollout resume")
    server.api.apply(deployment("rolling", container={"image": "127.0.0.1:1/absent:1"}))
    repair(server, "deployment/rolling", "127.0.0.1:1/absent:1", "rollout undo")


def test_advice_resumes_a_job(server):
    server.api.create(job("held", "true", suspend=True))
    repair(server, "job/held", "is suspended", "patch")


def test_advice_removes_a_finalizer(server):
    server.api.create(manifest("ConfigMap", "stuck", metadata={"finalizers": ["a.test/b"]}))
    server.api.delete("configmap", "stuck", wait=False)
    follow(explained(server, "configmap/stuck", "waits for the finalizers a.test/b"), "patch")
    assert "not found" in server.skiff("why", "configmap/stuck", ok=False).stderr


def test_custom_resources_are_explained(server):
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    spec = {"group": "a.test", "scope": "Namespaced", "names": {"plural": "apps", "kind": "App"}, "versions": versions}
    server.api.create(manifest("CustomResourceDefinition", "apps.a.test", "apiextensions.k8s.io/v1", spec=spec))
    server.api.wait_condition("crd", "apps.a.test", "Established")
    condition = {"type": "Ready", "status": "False", "message": "no licence"}
    app = server.api.create(manifest("App", "shop", "a.test/v1", spec={}, status={"conditions": [condition]}))
    owner = {"apiVersion": "a.test/v1", "kind": "App", "name": "shop", "uid": app["metadata"]["uid"]}
    server.api.patch("deployment", "crash", {"metadata": {"ownerReferences": [owner]}})
    explained(server, "app/shop", "Ready=False: no licence", "exited with code 7")


@pytest.mark.full
@pytest.mark.isolated
def test_it_is_short_on_200_nodes(server):
    server.api.create(GIANT, busybox_pod("placed"))
    server.api.wait_ready("placed")
    server.restart("--sim-nodes", "200")
    server.api.wait_list("node", lambda nodes: len(nodes) == 201)
    for name, expected in ("giant", "Insufficient cpu"), ("placed", "is on"):
        assert len(explained(server, name, expected, " more").splitlines()) < 25
        assert len(server.skiff("why", name, "--all-nodes").stdout.splitlines()) > 200


@pytest.mark.isolated
def test_status_names_a_claim_that_waits_for_a_default_class(server):
    server.api.delete("storageclass", "local-path")
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": 1}}}
    server.api.create(manifest("PersistentVolumeClaim", "classless", spec=claim))
    problem = "pvc default/classless has no volume: there is no default StorageClass"
    wait_for("the warning", lambda: problem in server.skiff("status").stdout, pause=0.3)
