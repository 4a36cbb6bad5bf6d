"""Builds a server with its own scheduler plugin and controller against the installed SDK, and runs it."""
import pytest

import sdk
from common import run
from manifests import deployment
from nodes import Server

pytestmark = [pytest.mark.full, pytest.mark.release_build]


@pytest.fixture(scope="module")
def server():
    config = sdk.EXAMPLES / "custom-server/scheduler.yaml"
    server = Server("--scheduler-config", config, "--sim-nodes", "4", "--disable", "kubelet,network,proxy,dns")
    server.binary = sdk.build_example("custom-server")
    server.start().api.create(deployment("web", "web", replicas=8))
    server.api.wait_rollout("deployment", "web")
    return server


def test_it_has_only_the_features_that_it_names(server):
    usage = run(server.binary, "help", "all").stdout
    assert "skiff sim " in usage and "skiff server " in usage and "skiff up " not in usage
    assert "helm.cattle.io" not in server.api.text("/apis")


def test_the_plugin_places_pods(server):
    assert {pod["spec"]["nodeName"] for pod in server.api.list("pods")} <= {"sim-0", "sim-2"}


def test_the_controller_annotates_pods(server):
    def annotated(pod):
        return pod["metadata"]["annotations"]["example.com/node"] == pod["spec"]["nodeName"]

    server.api.wait_list("pods", lambda pods: sum(map(annotated, pods)) == 8)
