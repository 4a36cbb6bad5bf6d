"""Simulated nodes beside a real one, and a whole cluster in virtual time."""
import json
import sys
import tempfile

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster(flags=["--sim-nodes", "50"])


def ready_nodes():
    lines = cluster.kubectl("get", "nodes", "--no-headers").stdout.splitlines()
    return len([line for line in lines if " Ready " in line])


def fifty_nodes_are_ready():
    cluster.start()
    wait_for("51 nodes", lambda: ready_nodes() == 51)


def a_deployment_spreads_over_them():
    pod = {
        "nodeSelector": {"topology.kubernetes.io/region": "sim"},
        "containers": [{"name": "c", "image": "not/there:1", "resources": {"requests": {"cpu": "16"}}}],
    }
    labels = {"app": "big"}
    cluster.kubectl(
        "apply",
        "-f",
        "-",
        stdin=json.dumps(
            {
                "apiVersion": "apps/v1",
                "kind": "Deployment",
                "metadata": {"name": "big"},
                "spec": {
                    "replicas": 100,
                    "selector": {"matchLabels": labels},
                    "template": {"metadata": {"labels": labels}, "spec": pod},
                },
            }
        ),
    )
    cluster.kubectl("rollout", "status", "deployment/big", "--timeout=60s")
    places = cluster.kubectl("get", "pods", "-o", "jsonpath={.items[*].spec.nodeName}").stdout.split()
    assert len(places) == 100 and len(set(places)) == 50, str(sorted(places))
    refused = cluster.kubectl("logs", "deployment/big", ok=False)
    assert "is simulated" in refused.stderr


def a_job_ends():
    cluster.kubectl(
        "apply",
        "-f",
        "-",
        stdin=json.dumps(
            {
                "apiVersion": "batch/v1",
                "kind": "Job",
                "metadata": {"name": "work"},
                "spec": {
                    "completions": 5,
                    "parallelism": 5,
                    "template": {
                        "spec": {
                            "restartPolicy": "Never",
                            "nodeSelector": {"topology.kubernetes.io/region": "sim"},
                            "containers": [{"name": "c", "image": "i"}],
                        }
                    },
                },
            }
        ),
    )
    cluster.kubectl("wait", "--for=condition=complete", "job/work", "--timeout=30s")


def taints():
    nodes = json.loads(cluster.kubectl("get", "nodes", "-o", "json").stdout)["items"]
    return [t["value"] for n in nodes for t in n["spec"].get("taints", []) if t["key"] == "skiff.io/simulated"]


def nodes_of(name, replicas, **spec):
    cluster.kubectl("create", "deployment", name, "--image=skiff/demo", "--replicas=0")
    patch = {"spec": {"replicas": replicas, "template": {"spec": spec}}}
    cluster.kubectl("patch", "deployment", name, "-p", json.dumps(patch))
    cluster.kubectl("rollout", "status", f"deployment/{name}", "--timeout=60s")
    found = cluster.kubectl("get", "pods", "-l", f"app={name}", "-o", "jsonpath={.items[*].spec.nodeName}").stdout
    cluster.kubectl("delete", "deployment", name)
    return {"simulated" if node.startswith("sim-") else "real" for node in found.split()}


def each_kind_of_node_keeps_to_its_pods():
    wait_for("the real node's taint", lambda: taints() == ["false"])
    assert nodes_of("ordinary", 200) == {"simulated"}, "the real node took pods"
    real = {
        "nodeSelector": {"skiff.io/simulated": "false"},
        "tolerations": [{"key": "skiff.io/simulated", "value": "false"}],
    }
    assert nodes_of("real", 2, **real) == {"real"}, "a simulated node took a real pod"


def a_node_that_is_added_by_hand_takes_no_ordinary_pods():
    cluster.stop()
    cluster.flags = []
    cluster.start()
    wait_for("one node without a taint", lambda: ready_nodes() == 1 and not taints())
    metadata = {"name": "sim-by-hand", "annotations": {"skiff.io/simulated": "true"}}
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "Node", "metadata": metadata}))
    wait_for("the simulated node's taint", lambda: ready_nodes() == 2 and taints() == ["true"])
    assert nodes_of("web", 3) == {"real"}, "the simulated node took pods"


def fewer_are_left_after_a_restart():
    cluster.stop()
    cluster.flags = ["--sim-nodes", "2"]
    cluster.start()
    wait_for("3 nodes", lambda: ready_nodes() == 3)


def the_same_seed_is_deterministic():
    scenario = str(harness.ROOT / "configs" / "examples" / "simulation" / "scenario.yaml")
    with tempfile.NamedTemporaryFile(suffix=".html") as page:
        outputs = [cluster.skiff_command("sim", scenario, "--html", page.name).stdout for _ in range(2)]
        outcomes = [text.split("outcome ")[1].split(".")[0] for text in outputs]
        assert outcomes[0] == outcomes[1], str(outcomes)
        assert "app.yaml is applied" in outputs[0] and "100%" not in outputs[0].splitlines()[3], outputs[0]
        assert "<svg" in page.read().decode(), "no charts"
    header, *rows = [line.split() for line in outputs[0].split("\n\n")[1].splitlines()]
    samples = [dict(zip(header, row)) for row in rows]
    failure = next(s for s in samples if s["NODES"] == "4")
    assert int(failure["UNREACHABLE"]) > int(failure["STARTING"]), f"pods of failed nodes are starting: {outputs[0]}"
    assert samples[-1]["UNREACHABLE"] == "0", outputs[0]


STEPS = [
    fifty_nodes_are_ready,
    a_deployment_spreads_over_them,
    a_job_ends,
    each_kind_of_node_keeps_to_its_pods,
    fewer_are_left_after_a_restart,
    a_node_that_is_added_by_hand_takes_no_ordinary_pods,
    the_same_seed_is_deterministic,
]
sys.exit(harness.run_steps("simulated", STEPS, cluster))
