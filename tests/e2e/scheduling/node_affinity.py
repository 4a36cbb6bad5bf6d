#!/usr/bin/env python3
"""The kubelet and the volume binder apply node affinity as the scheduler does."""
import json

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster(flags=["--node-name", "n1"])


def create(kind, name, api_version="v1", **fields):
    cluster.kubectl(
        "create",
        "-f",
        "-",
        stdin=json.dumps({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}),
    )


def pod_status(name, **spec):
    """Creates a pod and returns its status once it is no longer Pending."""
    create("Pod", name, spec={"containers": [{"name": "c", "image": "skiff/demo"}], **spec})
    wait_for(f"pod {name}", lambda: cluster.json("get", "pod", name)["status"]["phase"] != "Pending")
    return cluster.json("get", "pod", name)["status"]


def selector(operator):
    return {"nodeSelectorTerms": [{"matchExpressions": [{"key": "gen", "operator": operator, "values": ["3"]}]}]}


def affinity(operator):
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": selector(operator)}}


def start():
    cluster.start()
    wait_for("the node", lambda: cluster.kubectl("label", "node", "n1", "gen=5", ok=False).returncode == 0)


def pods_that_name_their_node():
    for name, spec in (("selector", {"nodeSelector": {"disk": "none"}}), ("affinity", {"affinity": affinity("Lt")})):
        status = pod_status(name, nodeName="n1", **spec)
        check((status["phase"], status.get("reason")) == ("Failed", "NodeAffinity"), f"{name}: {status['phase']}")
    status = pod_status("matching", nodeName="n1", nodeSelector={"gen": "5"}, affinity=affinity("Gt"))
    check(status["phase"] == "Running", f"{status}")


def volume_with_a_numeric_comparison():
    path = cluster.data / "volume"
    path.mkdir()
    create(
        "StorageClass",
        "static",
        "storage.k8s.io/v1",
        provisioner="kubernetes.io/no-provisioner",
        volumeBindingMode="WaitForFirstConsumer",
    )
    common = {"storageClassName": "static", "accessModes": ["ReadWriteOnce"]}
    create(
        "PersistentVolume",
        "data",
        spec={
            **common,
            "capacity": {"storage": "1Gi"},
            "local": {"path": str(path)},
            "nodeAffinity": {"required": selector("Gt")},
        },
    )
    create("PersistentVolumeClaim", "data", spec={**common, "resources": {"requests": {"storage": "1Gi"}}})
    status = pod_status("consumer", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
    check(status["phase"] == "Running", f"{status}")


raise SystemExit(
    harness.run_steps("node_affinity", [start, pods_that_name_their_node, volume_with_a_numeric_comparison], cluster)
)
