"""Builds a server with its own scheduler plugin and controller against the installed SDK, and runs it."""
import sys
import tempfile

import harness
import sdk
from harness import check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
home = tempfile.TemporaryDirectory(prefix="skiff-sdk-")
program = sdk.build_example("custom-server", home.name)
config = sdk.EXAMPLES / "custom-server/scheduler.yaml"
cluster = harness.Cluster(
    program, ["--scheduler-config", str(config), "--sim-nodes", "4", "--disable", "kubelet,network,proxy,dns"]
)


def pods():
    return cluster.json("get", "pods")["items"]


def it_has_only_the_features_that_it_names():
    usage = sdk.run(program, "--help")
    assert "skiff sim " in usage and "skiff server " in usage and "skiff up " not in usage, usage
    cluster.start()
    assert "helm.cattle.io" not in cluster.kubectl("api-versions").stdout, "the Helm controller runs"


def the_plugin_places_pods():
    cluster.kubectl("create", "deployment", "web", "--image=web", "--replicas=8")
    cluster.kubectl("rollout", "status", "deployment/web", "--timeout=100s")
    nodes = {pod["spec"]["nodeName"] for pod in pods()}
    assert nodes <= {"sim-0", "sim-2"}


def the_controller_annotates_them():
    def annotated(pod):
        return pod["metadata"].get("annotations", {}).get("example.com/node") == pod["spec"]["nodeName"]

    wait_for("the annotations", lambda: sum(map(annotated, pods())) == 8)


STEPS = [it_has_only_the_features_that_it_names, the_plugin_places_pods, the_controller_annotates_them]
with home:
    sys.exit(harness.run_steps("custom server", STEPS, cluster))
