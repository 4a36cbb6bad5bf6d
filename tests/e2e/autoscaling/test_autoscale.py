"""HorizontalPodAutoscaler (HPA) through `kubectl autoscale`: a Deployment scales up under load and
down afterwards. The pods generate load while a file exists on the node."""
import pytest

from api import condition
from common import wait_for
from manifests import BUSYBOX, deployment
from nodes import Server

# Memory, not CPU: how much of that a pod gets depends on what else the machine does.
WORK = """while true; do
  if [ ! -e /load/on ]; then busybox rm -f /memory/load
  elif [ ! -e /memory/load ]; then busybox dd if=/dev/zero of=/memory/load bs=1M count=30
  fi
  sleep 1
done"""
QUEUE = """
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: queue}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  maxReplicas: 3
  metrics: [{type: External, external: {metric: {name: messages}, target: {type: Value, value: 5}}}]
"""


@pytest.fixture(scope="module")
def server():
    server = Server("--horizontal-pod-autoscaler-sync-period", "2s").start_node()
    yield server
    assert server.running
    server.stop(20)  # reading metrics must leave the autoscaler's workers cancellable


@pytest.fixture(autouse=True)
def autoscaled(server, api, tmp_path):
    volumes = [
        {"name": "load", "hostPath": {"path": str(tmp_path)}},
        {"name": "memory", "emptyDir": {"medium": "Memory"}},
    ]
    mounts = [{"name": name, "mountPath": "/" + name} for name in ("load", "memory")]
    container = {"command": ["sh", "-c", WORK], "volumeMounts": mounts}
    api.create(deployment("web", BUSYBOX, 0, container, volumes=volumes, terminationGracePeriodSeconds=0))
    server.kubectl("-n", api.namespace, "autoscale", "deployment", "web", "--min=1", "--max=3", "--cpu-percent=50")
    memory = {"name": "memory", "target": {"type": "AverageValue", "averageValue": "10Mi"}}
    behavior = {"scaleDown": {"stabilizationWindowSeconds": 0}}
    api.patch("hpa", "web", {"spec": {"metrics": [{"type": "Resource", "resource": memory}], "behavior": behavior}})
    api.patch("deployment", "web", {"spec": {"replicas": 1}})  # only now: the first CPU rate would take 15 s
    api.wait_rollout("deployment", "web")


def test_replicas_follow_the_load(server, api, tmp_path):
    def is_listed():
        line = server.kubectl("-n", api.namespace, "get", "hpa", "web", "--no-headers").stdout
        return "Deployment/web" in line and "/10Mi" in line

    (tmp_path / "on").touch()
    api.wait("deployment", "web", lambda one: one["spec"]["replicas"] == 3)
    api.wait_event("web", "SuccessfulRescale")
    (tmp_path / "on").unlink()
    api.wait("deployment", "web", lambda one: one["spec"]["replicas"] == 1)
    wait_for("what it measures", is_listed)
    assert condition(api.wait_condition("hpa", "web", "AbleToScale"), "ScalingLimited")


def test_a_second_autoscaler_and_unavailable_metrics_are_reported(api):
    api.create(QUEUE)
    api.wait("hpa", "queue", lambda one: condition(one, "ScalingActive")["reason"] == "AmbiguousSelector")
    api.delete("hpa", "web")
    api.wait("hpa", "queue", lambda one: condition(one, "ScalingActive")["reason"] == "FailedGetExternalMetric")
