"""Simulated nodes beside a real one, and a whole cluster in virtual time."""
import pytest

from api import ApiError, is_ready
from common import ROOT, SKIFF, run
from manifests import deployment, manifest
from nodes import Server

SIMULATED, REGION = "skiff.io/simulated", {"topology.kubernetes.io/region": "sim"}


@pytest.fixture(scope="module")
def server():
    server = Server(name="node").start("--sim-nodes", "50")
    wait_for_nodes(server.api, 51, ["false"])
    return server


def wait_for_nodes(api, ready, taint_values):
    def holds(nodes):
        values = [t["value"] for node in nodes for t in node["spec"].get("taints", []) if t["key"] == SIMULATED]
        return sum(map(is_ready, nodes)) == ready and values == taint_values

    api.wait_list("node", holds)


def nodes_of(api, name, replicas, **fields):
    """Runs a Deployment, and returns the node of each pod."""
    api.create(deployment(name, replicas=replicas, **fields))
    api.wait_rollout("deployment", name)
    return [pod["spec"]["nodeName"] for pod in api.list("pod", labelSelector=f"app={name}")]


def test_a_deployment_spreads_over_them(api):
    container = {"resources": {"requests": {"cpu": "16"}}}
    nodes = nodes_of(api, "big", 100, image="not/there:1", container=container, nodeSelector=REGION)
    assert (len(nodes), len(set(nodes))) == (100, 50)
    with pytest.raises(ApiError, match="is virtual"):
        api.logs(api.names("pod")[0])


def test_a_job_ends(api):
    pod = {"restartPolicy": "Never", "nodeSelector": REGION, "containers": [{"name": "c", "image": "i"}]}
    api.create(
        manifest("Job", "work", "batch/v1", spec={"completions": 5, "parallelism": 5, "template": {"spec": pod}})
    )
    api.wait_condition("job", "work", "Complete")


def test_each_kind_of_node_keeps_to_its_pods(api):
    assert "node" not in nodes_of(api, "ordinary", 200)
    real = {"nodeSelector": {SIMULATED: "false"}, "tolerations": [{"key": SIMULATED, "value": "false"}]}
    assert nodes_of(api, "real", 2, **real) == ["node"] * 2


@pytest.mark.isolated
def test_restarts_remove_nodes_and_one_added_by_hand_takes_no_ordinary_pods(server, api):
    nodes_of(api, "running", 20, nodeSelector=REGION)
    server.restart("--sim-nodes", "2")
    wait_for_nodes(api, 3, ["false"])
    server.restart()
    wait_for_nodes(api, 1, [])
    api.create(manifest("Node", "sim-by-hand", metadata={"annotations": {SIMULATED: "true"}}))
    wait_for_nodes(api, 2, ["true"])
    assert nodes_of(api, "web", 3) == ["node"] * 3


def test_the_same_seed_is_deterministic(tmp_path):
    scenario, page = ROOT / "configs/examples/simulation/scenario.yaml", tmp_path / "report.html"
    outputs = [run(SKIFF, "sim", scenario, "--html", page).stdout for _ in range(2)]
    assert len({text.split("outcome ")[1].split(".")[0] for text in outputs}) == 1
    assert "app.yaml is applied" in outputs[0] and "100%" not in outputs[0].splitlines()[3]
    assert "<svg" in page.read_text()
    header, *rows = [line.split() for line in outputs[0].split("\n\n")[1].splitlines()]
    samples = [dict(zip(header, row)) for row in rows]
    failure = next(s for s in samples if s["NODES"] == "4")
    assert int(failure["UNREACHABLE"]) > int(failure["STARTING"]), f"pods of failed nodes are starting: {outputs[0]}"
    assert samples[-1]["UNREACHABLE"] == "0", outputs[0]
