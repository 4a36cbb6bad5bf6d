"""HorizontalPodAutoscaler (HPA) through `kubectl autoscale`: a Deployment scales up under load and
down afterwards. The pods generate load while a file exists on the node."""
import json
import sys

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster(flags=["--horizontal-pod-autoscaler-sync-period", "2s"])
IMAGE = "busybox:e2e"
LOAD = cluster.data / "load"

# Memory, not CPU: how much of that a pod gets depends on what else the machine does.
WORK = """while true; do
  if [ ! -e /load/on ]; then busybox rm -f /memory/load
  elif [ ! -e /memory/load ]; then busybox dd if=/dev/zero of=/memory/load bs=1M count=30
  fi
  sleep 1
done"""
DEPLOYMENT = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "web"},
    "spec": {
        "replicas": 1,
        "selector": {"matchLabels": {"app": "web"}},
        "template": {
            "metadata": {"labels": {"app": "web"}},
            "spec": {
                "terminationGracePeriodSeconds": 0,
                "volumes": [
                    {"name": "load", "hostPath": {"path": str(LOAD)}},
                    {"name": "memory", "emptyDir": {"medium": "Memory"}},
                ],
                "containers": [
                    {
                        "name": "c",
                        "image": IMAGE,
                        "command": ["sh", "-c", WORK],
                        "volumeMounts": [
                            {"name": "load", "mountPath": "/load"},
                            {"name": "memory", "mountPath": "/memory"},
                        ],
                    }
                ],
            },
        },
    },
}
# A target of 10 MiB per pod, and no stabilization window for scaling down.
RULES = {
    "spec": {
        "metrics": [
            {
                "type": "Resource",
                "resource": {"name": "memory", "target": {"type": "AverageValue", "averageValue": "10Mi"}},
            }
        ],
        "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}},
    }
}


def start_server():
    cluster.start()
    LOAD.mkdir()
    archive = cluster.data / "busybox.tar"
    harness.docker_archive(archive, IMAGE, ["sleep", "1"])
    cluster.image("import", str(archive))
    wait_for(
        "the service account", lambda: cluster.kubectl("get", "serviceaccount", "default", ok=False).returncode == 0
    )
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(DEPLOYMENT))
    cluster.kubectl("rollout", "status", "deployment/web", "--timeout=30s")


def replicas():
    return cluster.json("get", "deployment", "web")["spec"]["replicas"]


def scales_up_under_load():
    (LOAD / "on").touch()
    cluster.kubectl("autoscale", "deployment", "web", "--min=1", "--max=3", "--cpu-percent=50")
    cluster.kubectl("patch", "hpa", "web", "-p", json.dumps(RULES))
    wait_for("three replicas", lambda: replicas() == 3, 60, 0.5)
    wait_for("the event", lambda: "SuccessfulRescale" in cluster.kubectl("get", "events").stdout)


def scales_down_without_load():
    (LOAD / "on").unlink()
    wait_for("one replica", lambda: replicas() == 1, 60, 0.5)

    def is_listed():
        line = cluster.kubectl("get", "hpa", "web", "--no-headers").stdout
        return "Deployment/web" in line and "/10Mi" in line

    wait_for("what it measures", is_listed)
    conditions = {c["type"]: c["status"] for c in cluster.json("get", "hpa", "web")["status"]["conditions"]}
    assert conditions.get("AbleToScale") == "True" and "ScalingLimited" in conditions, str(conditions)


def reports_unavailable_metrics():
    cluster.kubectl(
        "apply",
        "-f",
        "-",
        stdin="""
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: queue}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  maxReplicas: 3
  metrics: [{type: External, external: {metric: {name: messages}, target: {type: Value, value: 5}}}]
""",
    )

    def conditions():
        status = cluster.json("get", "hpa", "queue").get("status", {})
        return {c["type"]: c["reason"] for c in status.get("conditions", [])}

    # Two autoscalers that select the same pods both stop scaling.
    wait_for("the selector conflict", lambda: conditions().get("ScalingActive") == "AmbiguousSelector")
    cluster.kubectl("delete", "hpa", "web")
    wait_for("the metric's absence", lambda: conditions().get("ScalingActive") == "FailedGetExternalMetric")


def the_server_stops_cleanly():
    """Reading metrics must leave the autoscaler's workers cancellable."""
    cluster.stop()
    assert cluster.process.returncode == 0, cluster.tail(1)


sys.exit(
    harness.run_steps(
        "autoscale",
        [
            start_server,
            scales_up_under_load,
            scales_down_without_load,
            reports_unavailable_metrics,
            the_server_stops_cleanly,
        ],
        cluster,
    )
)
