"""`skiff status` names each kind of broken workload with its cause, and the commands that it advises work."""
import json

import pytest

from common import SKIFF, run, wait_for
from manifests import busybox_pod, deployment


def workload(kind, name, **fields):
    return deployment(name, replicas=2, **busybox_pod(name, **fields)["spec"]) | {"kind": kind}


FAILING_INIT = {"name": "setup", "image": "local/busybox:1", "command": ["sh", "-c", "echo no database; exit 3"]}
BROKEN = [
    (workload("Deployment", "crash", script="echo bad flag; exit 7"), "container box exited with code 7 (and 1 more"),
    (busybox_pod("init", initContainers=[FAILING_INIT]), "init container setup exited with code 3"),
    (
        busybox_pod("image", container={"image": "local/absent:1", "imagePullPolicy": "Never"}),
        "failed to pull its image",
    ),
    (busybox_pod("giant", container={"resources": {"requests": {"cpu": "500"}}}), "Insufficient cpu"),
    (busybox_pod("env", container={"envFrom": [{"secretRef": {"name": "no-secret"}}]}), "no-secret"),
    (
        busybox_pod(
            "volume",
            container={"volumeMounts": [{"name": "v", "mountPath": "/v"}]},
            volumes=[{"name": "v", "configMap": {"name": "no-map"}}],
        ),
        "no-map",
    ),
    (
        busybox_pod("unready", container={"readinessProbe": {"tcpSocket": {"port": 1}, "periodSeconds": 1}}),
        "Readiness probe failed",
    ),
    (
        busybox_pod(
            "killed", container={"livenessProbe": {"tcpSocket": {"port": 1}, "periodSeconds": 1, "failureThreshold": 1}}
        ),
        "Liveness probe failed",
    ),
    (busybox_pod("pull", container={"image": "127.0.0.1:1/absent:1"}), "image 127.0.0.1:1/absent:1: dial tcp"),
    (
        busybox_pod(
            "memory", "x=0123456789; while true; do x=$x$x; done", {"resources": {"limits": {"memory": "16Mi"}}}
        ),
        "OOMKilled",
    ),
    (workload("Deployment", "no-account", serviceAccountName="absent"), "cannot create"),
    (workload("StatefulSet", "no-class", priorityClassName="absent"), "cannot create pods"),
]


@pytest.fixture(scope="module", autouse=True)
def workloads(server):
    server.api.create(busybox_pod("healthy"), *(document for document, _ in BROKEN))


def warnings(server):
    """Returns the advice for each warning."""
    lines = server.skiff("status").stdout.splitlines()
    return {line: lines[i + 1].strip() for i, line in enumerate(lines) if line.startswith("! ")}


def test_a_healthy_pod_is_no_warning(server):
    server.api.wait_ready("healthy")
    assert not [warning for warning in warnings(server) if "healthy" in warning]


@pytest.mark.parametrize("name, cause", [(document["metadata"]["name"], cause) for document, cause in BROKEN])
def test_a_broken_workload_is_named(server, name, cause):
    wait_for(cause, lambda: any(f" default/{name}" in w and cause in w for w in warnings(server)), pause=0.5)


def test_the_json_has_the_diagnosis(server):
    wait_for("the warning", lambda: any("no-map" in warning for warning in warnings(server)), pause=0.5)
    health = json.loads(server.skiff("status", "-o", "json").stdout)["health"]
    assert any("no-map" in warning["what"] for warning in health["warnings"])


@pytest.mark.parametrize("name, cause", [("crash", "bad flag"), ("init", "no database")])
def test_the_advised_log_command_shows_the_cause(server, name, cause):
    def shows_the_cause():
        advice = next((a for w, a in warnings(server).items() if f"default/{name}" in w), "")
        if advice.startswith("skiff kubectl logs"):
            return cause in run(SKIFF, *advice.split()[1:], "--kubeconfig", server.kubeconfig, ok=False).stdout

    wait_for(cause, shows_the_cause, pause=0.5)
