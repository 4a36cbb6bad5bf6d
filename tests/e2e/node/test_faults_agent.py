"""Agent node failures: the agent, shims and server are killed at each stage of a pod's lifecycle,
and disk, inodes and PIDs are exhausted. The pod reaches the state in its spec, Events report the
problem, other pods are unaffected, and nothing leaks."""
import contextlib
import os
import signal
import time

import pytest

from api import is_ready
from clusters import Cluster
from common import wait_equal, wait_for
from manifests import BUSYBOX
from node_state import mount_tmpfs, traces_of_pods
from pods import EMPTY_DIR, container, container_status, pod_with, start_pods, wait_exec, wait_log, wait_logged


def pod(name, script="sleep 1000"):
    """With an init container, a hook and a volume, so that there are many stages."""
    hook = {"lifecycle": {"preStop": {"exec": {"command": ["sleep", "0.2"]}}}}
    spec = {"nodeName": "b", "terminationGracePeriodSeconds": 1, "initContainers": [container("init", "sleep 0.3")]}
    return pod_with(name, EMPTY_DIR, script, hook, **spec)


@pytest.fixture(scope="module")
def cluster():
    """The agent runs the pod "other", which must stay unaffected."""
    cluster = Cluster(servers="a", agents="b")
    server, agent = cluster
    mount_tmpfs(agent.data, "size=160m,nr_inodes=20k")
    thresholds = {"nodefs.available": "10%", "nodefs.inodesFree": "5%"}
    agent.flags += agent.kubelet_config(podPidsLimit=30, evictionHard=thresholds)
    cluster.start()
    agent.load(name=BUSYBOX)
    server.api.wait("serviceaccount", "default")
    start_pods(server.api, pod("other", "while true; do echo here; sleep 1; done"))
    yield cluster
    server.api.delete("pod", "other")
    wait_for("no trace", lambda: not any(traces_of_pods(agent).values()), 30)


@pytest.fixture
def api(cluster):
    api, before = cluster["a"].api, traces_of_pods(cluster["b"])
    yield api
    wait_exec(api, "other")
    assert container_status(api.wait_ready("other"))["restartCount"] == 0
    wait_equal(lambda: traces_of_pods(cluster["b"]), before, seconds=30)


def restart_agent(cluster):
    cluster["b"].kill()
    cluster["b"].begin("--server", cluster["a"].api.url)


@pytest.mark.full
def test_node_that_was_marked_unreachable_recovers(api):
    status = {"conditions": [{"type": "Ready", "status": "Unknown"}]}
    api.patch("node", "b", {"status": status}, type="strategic", subresource="status")
    api.wait_condition("node", "b", seconds=40)


@pytest.mark.parametrize("delay", [0.15, *(pytest.param(delay, marks=pytest.mark.full) for delay in (0, 0.5))])
@pytest.mark.parametrize("victim", ["agent", "server", "shim"])
def test_pod_starts_and_ends_although_a_process_is_killed(cluster, api, victim, delay):
    server, agent = cluster
    spared = set(agent.shims())

    def kill():
        time.sleep(delay)
        if victim == "agent":
            restart_agent(cluster)
        elif victim == "server":
            server.kill()
            server.start()
        else:
            for shim in set(agent.shims()) - spared:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(shim, signal.SIGKILL)

    api.create(pod("pod"))
    kill()
    api.wait_ready("pod")
    api.delete("pod", "pod", wait=False)
    kill()
    api.wait_gone("pod", "pod")


@pytest.mark.full
@pytest.mark.parametrize(
    "resource, script",
    [
        pytest.param("ephemeral-storage", "cat /dev/zero > /v/zeros", id="space"),
        pytest.param("inodes", "i=0; while echo > /v/$i; do i=$((i+1)); done 2> /dev/null", id="inodes"),
        pytest.param(
            "inodes", "i=0; while true > /$i; do i=$((i+1)); done 2> /dev/null", id="empty files in its layer"
        ),
    ],
)
def test_pod_that_fills_the_disk_is_evicted_and_new_pods_are_rejected(cluster, api, resource, script):
    api.sh("other", "cd /v && touch $(seq 100)")  # more than the hog has, unless its own files count
    api.create(pod("hog", script + "; sleep 1000"))
    api.wait_event("hog", text=f"The node was low on resource: {resource}")
    api.wait_phase("hog", "Failed")
    assert is_ready(api.get("pod", "other"))
    wait_log(api, "other", "here\n", tailLines=1, sinceSeconds=3)
    api.create(pod("next"))
    api.wait("pod", "next", lambda pod: "The node had condition: [DiskPressure]" in pod["status"]["message"])
    api.delete("pod", "hog", "next")
    wait_equal(lambda: len(os.listdir(cluster["b"].data / "kubelet/pods")), 1)  # the disk is free again
    restart_agent(cluster)  # the condition would stay for five minutes
    api.wait_condition("node", "b", "DiskPressure", "False")


def test_pod_exhausts_only_its_own_processes(api):
    api.create(pod("bomb", "while true; do sleep 1000 & done"))
    wait_logged(api, "bomb", "can't fork")
    assert api.sh("other", "true; echo fine") == "fine\n"
    api.delete("pod", "bomb")
