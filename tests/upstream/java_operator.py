#!/usr/bin/env python3
"""Runs an operator on the Java Operator SDK (clients/java/operator-sdk) as a pod, with its ServiceAccount's token. The pod
mounts this machine's Java runtime."""
import pathlib
import shutil
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import harness
import languages
from harness import busybox_pod, check, wait_for

harness.fetch_kubectl()
COMMAND = [str(pathlib.Path(shutil.which("java")).resolve()), *languages.java("operator-sdk")[1:]]
harness.enter_namespace()
for args in "link add uplink type bridge", "addr add 10.77.0.1/24 dev uplink", "link set uplink up":
    subprocess.run(["ip", *args.split()], check=True)
cluster = harness.Cluster(flags=["--node-ip", "10.77.0.1"])


def field(name, path):
    return cluster.kubectl("get", name, "-o", f"jsonpath={{{path}}}", ok=False).stdout


def log():
    return cluster.kubectl("logs", "operator").stdout


def greet(text):
    cluster.apply(
        {"apiVersion": "example.test/v1", "kind": "Greeting", "metadata": {"name": "one"}, "spec": {"text": text}}
    )
    for name, path in ("configmap/one", ".data.text"), ("greeting/one", ".status.text"):
        wait_for(f"{text} in {name}", lambda: field(name, path) == text, 120, 0.5)


def the_operator_starts_and_leads():
    cluster.start()
    cluster.import_busybox()
    text = {"type": "object", "properties": {"text": {"type": "string"}}}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": text, "status": text}}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": {"status": {}}}
    names = {"plural": "greetings", "kind": "Greeting"}
    cluster.apply(
        {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": "greetings.example.test"},
            "spec": {"group": "example.test", "scope": "Namespaced", "names": names, "versions": [version]},
        }
    )
    cluster.kubectl("wait", "--for=condition=Established", "crd/greetings.example.test")
    resources = "--resource=greetings,greetings/status,configmaps,leases"
    cluster.kubectl("create", "clusterrole", "operator", "--verb=get,list,watch,create,update,patch,delete", resources)
    cluster.kubectl(
        "create", "clusterrolebinding", "operator", "--clusterrole=operator", "--serviceaccount=default:default"
    )
    paths = ["/usr/lib", "/lib", "/lib64", *map(str, pathlib.Path("/etc").glob("java-*")), str(languages.TOOLS)]
    mounts = [{"name": f"v{i}", "mountPath": path, "readOnly": True} for i, path in enumerate(paths)]
    volumes = [{"name": f"v{i}", "hostPath": {"path": path}} for i, path in enumerate(paths)]
    cluster.apply(busybox_pod("operator", container={"command": COMMAND, "volumeMounts": mounts}, volumes=volumes))
    wait_for("the Lease", lambda: field("lease/greeter", ".spec.holderIdentity") == "operator", 120, 0.5)


def it_follows_its_resource():
    greet("hello")
    greet("good day")
    assert field("greeting/one", ".metadata.finalizers"), "no finalizer"


def it_restores_a_dependent_resource():
    cluster.kubectl("delete", "configmap/one")
    wait_for("the ConfigMap", lambda: field("configmap/one", ".data.text") == "good day")
    assert "WARN" not in log() and "ERROR" not in log(), log()


def its_watches_survive_a_restart_of_the_server():
    cluster.stop()
    cluster.start()
    greet("again")
    assert field("pod/operator", ".status.containerStatuses[0].restartCount") == "0", log()


def it_cleans_up():
    cluster.kubectl("delete", "greeting/one")
    assert "cleaned up one" in log(), log()
    wait_for("the removal of the ConfigMap", lambda: not field("configmap/one", ".metadata.name"))


STEPS = [
    the_operator_starts_and_leads,
    it_follows_its_resource,
    it_restores_a_dependent_resource,
    its_watches_survive_a_restart_of_the_server,
    it_cleans_up,
]
sys.exit(harness.run_steps("java operator", STEPS, cluster))
