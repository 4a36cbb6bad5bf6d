"""A node with --node-pod-security refuses what the API server has admitted. unit.kubelet covers what only an API server
without validation could send."""
import os

import pytest

from manifests import busybox_pod
from nodes import Server
from pods import KUBELET, PRIVILEGED, add_ephemeral, claim, claimed, container, host_path, pod_with, start_pods
from pods import volume_and_claim, wait_container, wait_exec

OUTSIDE = "/run/outside"
REFUSED = {
    "privileged": busybox_pod("pod", container={"securityContext": PRIVILEGED}),
    "SYS_ADMIN": busybox_pod("pod", container={"securityContext": {"capabilities": {"add": ["SYS_ADMIN"]}}}),
    "hostNetwork": busybox_pod("pod", hostNetwork=True),
    "hostPath": pod_with("pod", host_path(OUTSIDE, type="DirectoryOrCreate")),
    "Unconfined": busybox_pod("pod", securityContext={"seccompProfile": {"type": "Unconfined"}}),
    "NFS": busybox_pod("pod", volumes=[{"name": "v", "nfs": {"server": "127.0.0.1", "path": "/"}}]),
}


@pytest.fixture(scope="module")
def server():
    """It has run without the policy first."""
    server = Server("--disable", "ingress,helm,dns", name="node").start_node()
    start_pods(server.api, busybox_pod("before", hostPID=True), busybox_pod("plain"))
    server.api.text(f"{KUBELET}/logs/")
    server.restart("--node-pod-security", "baseline", "--seccomp-default")
    wait_exec(server.api, "plain")
    return server


def wait_for_rejection(api, name, cause):
    status = api.wait_phase(name, "Failed")["status"]
    assert status["reason"] == "PodSecurity" and cause in status["message"]


def test_running_pod_is_stopped_when_the_policy_is_set(server):
    wait_for_rejection(server.api, "before", "hostPID")
    wait_container(server.api, "before", lambda status: status["state"]["terminated"])
    assert server.api.get("pod", "plain")["status"]["phase"] == "Running"


@pytest.mark.parametrize("cause", REFUSED)
def test_access_to_the_host_is_refused(api, cause):
    api.create(REFUSED[cause])
    wait_for_rejection(api, "pod", cause)
    assert not os.path.exists(OUTSIDE)


def test_var_log_is_not_served(server):
    assert server.api.request("GET", f"{KUBELET}/logs/").status >= 400


def test_only_local_path_volumes_are_mounted(api):
    api.create(*volume_and_claim("host", host_path(OUTSIDE)), pod_with("host", claimed("host")), claim("own"))
    start_pods(api, pod_with("own", claimed("own")))
    api.wait_event("host", text="neither a CSI volume")
    assert not os.path.exists(OUTSIDE) and api.get("pod", "host")["status"]["phase"] != "Running"
    assert "Seccomp:\t2" in api.sh("own", "cat /proc/1/status")


def test_privileged_ephemeral_container_is_refused_alone(api):
    def states(pod):
        return {status["name"]: status["state"] for status in pod["status"]["ephemeralContainerStatuses"]}

    start_pods(api, busybox_pod("pod"))
    plain = container("plain", securityContext={"privileged": False})
    add_ephemeral(api, "pod", container("root", securityContext=PRIVILEGED), plain)
    api.wait("pod", "pod", lambda pod: "privileged" in states(pod)["root"]["waiting"]["message"])
    assert api.wait("pod", "pod", lambda pod: states(pod)["plain"]["running"])["status"]["phase"] == "Running"
