"""`skiff status` names each kind of broken workload with its cause, and the commands that it advises work."""
import json

import harness
from harness import Cluster, busybox_pod, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()


def workload(kind, name, replicas=2, **spec):
    template = {"metadata": {"labels": {"app": name}}, "spec": busybox_pod(name, **spec)["spec"]}
    return {
        "apiVersion": "apps/v1",
        "kind": kind,
        "metadata": {"name": name},
        "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template},
    }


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


def warnings():
    """Returns the advice for each warning."""
    lines = cluster.skiff_command("status", "--data-dir", str(cluster.data)).stdout.splitlines()
    return {line: lines[i + 1].strip() for i, line in enumerate(lines) if line.startswith("! ")}


def a_healthy_pod_is_no_warning():
    cluster.start()
    cluster.import_busybox()
    cluster.apply(busybox_pod("healthy"))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/healthy", "--timeout=60s")
    assert not [w for w in warnings() if "healthy" in w], str(warnings())


def every_broken_workload_is_named():
    cluster.apply(*[document for document, _ in BROKEN])
    for document, cause in BROKEN:
        name = " default/" + document["metadata"]["name"]
        wait_for(f"{name}: {cause}", lambda: any(name in w and cause in w for w in warnings()), 60, 0.5)
    health = json.loads(cluster.skiff_command("status", "-o", "json", "--data-dir", str(cluster.data)).stdout)["health"]
    assert any("no-map" in w["what"] for w in health["warnings"]), f"the JSON lacks the diagnosis: {health}"


def the_advised_log_commands_show_the_cause():
    def advised_output(name):
        advice = next((a for w, a in warnings().items() if name in w), "")
        args = advice.split()[1:] + ["--kubeconfig", str(cluster.kubeconfig)]
        return cluster.skiff_command(*args, ok=False).stdout if advice.startswith("skiff kubectl logs") else ""

    wait_for("the crashed container's log", lambda: "bad flag" in advised_output("default/crash"), pause=0.5)
    wait_for("the init container's log", lambda: "no database" in advised_output("default/init"), pause=0.5)


raise SystemExit(
    harness.run_steps(
        "diagnosis",
        [a_healthy_pod_is_no_warning, every_broken_workload_is_named, the_advised_log_commands_show_the_cause],
        cluster,
    )
)
