#!/usr/bin/env python3
"""Runs an operator on the Java Operator SDK (clients/java/operator-sdk) as a pod, with its ServiceAccount's token. The pod
mounts this machine's Java runtime."""
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import languages
import sandbox
import tools
from common import wait_for
from manifests import binding, busybox_pod, manifest
from networks import NODE, add_uplink
from nodes import Server

COMMAND = [str(pathlib.Path(shutil.which("java")).resolve()), *languages.java("operator-sdk")[1:]]
sandbox.enter()
add_uplink()
server = Server("--node-ip", NODE)
api = server.api


def log():
    return api.logs("operator")


def greet(text):
    api.apply(manifest("Greeting", "one", "example.test/v1", spec={"text": text}))
    api.wait("configmap", "one", lambda one: one["data"]["text"] == text, seconds=120)
    api.wait("greeting", "one", lambda one: one["status"]["text"] == text)


def the_operator_starts_and_leads():
    server.start_node()
    text = {"type": "object", "properties": {"text": {"type": "string"}}}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": text, "status": text}}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": {"status": {}}}
    names = {"plural": "greetings", "kind": "Greeting"}
    spec = {"group": "example.test", "scope": "Namespaced", "names": names, "versions": [version]}
    api.create(manifest("CustomResourceDefinition", "greetings.example.test", "apiextensions.k8s.io/v1", spec=spec))
    api.wait_condition("crd", "greetings.example.test", "Established")
    resources = "--resource=greetings,greetings/status,configmaps,leases"
    server.kubectl("create", "clusterrole", "operator", "--verb=get,list,watch,create,update,patch,delete", resources)
    api.create(binding("operator", "operator", "system:serviceaccount:default:default"))
    paths = [
        "/usr/lib",
        "/lib",
        "/lib64",
        *map(str, pathlib.Path("/etc").glob("java-*")),
        str(tools.tools_dir("clients")),
    ]
    mounts = [{"name": f"v{i}", "mountPath": path, "readOnly": True} for i, path in enumerate(paths)]
    volumes = [{"name": f"v{i}", "hostPath": {"path": path}} for i, path in enumerate(paths)]
    api.create(busybox_pod("operator", container={"command": COMMAND, "volumeMounts": mounts}, volumes=volumes))
    api.wait("lease", "greeter", lambda lease: lease["spec"]["holderIdentity"] == "operator", seconds=120)


def it_follows_its_resource():
    greet("hello")
    greet("good day")
    assert api.get("greeting", "one")["metadata"]["finalizers"]


def it_restores_a_dependent_resource():
    api.delete("configmap", "one")
    api.wait("configmap", "one", lambda one: one["data"]["text"] == "good day")
    assert "WARN" not in log() and "ERROR" not in log(), log()


def its_watches_survive_a_restart_of_the_server():
    server.restart()
    greet("again")
    assert api.get("pod", "operator")["status"]["containerStatuses"][0]["restartCount"] == 0, log()


def it_cleans_up():
    api.delete("greeting", "one")
    wait_for("the clean-up", lambda: "cleaned up one" in log())
    api.wait_gone("configmap", "one")


sandbox.run_steps(
    the_operator_starts_and_leads,
    it_follows_its_resource,
    it_restores_a_dependent_resource,
    its_watches_survive_a_restart_of_the_server,
    it_cleans_up,
)
