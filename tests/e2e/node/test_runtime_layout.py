"""What add-ons expect of a container runtime: cgroup paths, network namespaces and /dev/net/tun."""
import os
import re

import pytest

from common import sh, text_of, wait_equal, wait_for
from manifests import BUSYBOX, busybox_pod
from node_state import group_name, network_namespaces, process_with
from pods import PRIVILEGED, container_id, start_pods

AMOUNTS = {"cpu": "250m", "memory": "64Mi"}
PODS = {
    "guaranteed": {"command": ["sleep", "1001"], "resources": {"limits": AMOUNTS}},
    "burstable": {"command": ["sleep", "1002"], "resources": {"requests": AMOUNTS}},
    "besteffort": {"command": ["sleep", "1003"], "securityContext": PRIVILEGED},
}


@pytest.fixture(scope="module")
def pids(server):
    start_pods(server.api, *(busybox_pod(name, container=fields) for name, fields in PODS.items()))
    return {name: wait_for(name, lambda: process_with(*fields["command"])) for name, fields in PODS.items()}


@pytest.mark.parametrize("name", PODS)
def test_cgroup_has_the_upstream_path(server, pids, name):
    pod, parent = server.api.get("pod", name), "kubepods" if name == "guaranteed" else f"kubepods/{name}"
    wanted = f"/{group_name(server.state)}/{parent}/pod{pod['metadata']['uid']}/{container_id(pod)}\n"
    assert wanted in text_of(f"/proc/{pids[name]}/cgroup")


def test_with_cgroup_v2_only_a_privileged_container_shares_the_cgroup_namespace(server, pids):
    sharing = {name for name, pid in pids.items() if os.path.samefile(f"/proc/{pid}/ns/cgroup", "/proc/self/ns/cgroup")}
    assert sharing == ({"besteffort"} if text_of("/proc/self/cgroup").startswith("0::") else set(PODS))
    assert "kubepods" in server.api.sh("besteffort", "cat /proc/self/cgroup")


def test_qos_classes_have_their_cpu_shares(server, pids):
    shares = 1024 * int(server.api.get("node", *server.api.names("node"))["status"]["allocatable"]["cpu"])
    groups, classes = text_of(f"/proc/{pids['burstable']}/cgroup"), ("burstable", "besteffort")
    if v1 := re.search(r"^\d+:(cpu|cpu,cpuacct):(.*)/burstable/", groups, re.M):
        assert [int(text_of(f"/run/skiff/cgroup/{v1[1]}{v1[2]}/{name}/cpu.shares")) for name in classes] == [256, 2]
        assert int(text_of(f"/run/skiff/cgroup/{v1[1]}{v1[2]}/../cpu.shares")) == shares
    else:
        parent = re.search(r"^0::(.*)/burstable/", groups, re.M)[1]
        weights = [int(text_of(f"/run/skiff/cgroup/unified{parent}/{name}/cpu.weight")) for name in classes]
        assert weights[0] > weights[1] == 1
        assert int(text_of(f"/run/skiff/cgroup/unified{parent}/../cpu.weight")) == 1 + (shares - 2) * 9999 // 262142


@pytest.mark.isolated
def test_network_namespaces_are_pinned_while_their_pods_exist(server, pids):
    pins = network_namespaces(server.state)
    assert {pin.stat().st_ino for pin in pins} == {os.stat(f"/proc/{pid}/ns/net").st_ino for pid in pids.values()}
    assert "eth0" in sh(f"ip -n {pins[0].name} link")
    server.api.delete("pod", *PODS)
    wait_equal(lambda: network_namespaces(server.state), [])


def test_tun_device_can_be_opened_unlike_others(server):
    script = "busybox mknod /dev/tun c 10 200; busybox mknod /dev/kmsg c 1 11; cat /dev/tun /dev/kmsg"
    output = server.run_script(BUSYBOX, script, securityContext={"capabilities": {"add": ["NET_ADMIN"]}})
    assert "'/dev/kmsg': Operation not permitted" in output and "'/dev/tun': Operation not permitted" not in output
