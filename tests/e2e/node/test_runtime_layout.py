"""What add-ons expect of a container runtime: cgroup paths, network namespaces and /dev/net/tun."""
import os
import re
import subprocess

import harness
from harness import check, text_of, wait_for
from image_lab import ImageLab, process_with

harness.fetch_kubectl()
harness.enter_namespace()
testbed = ImageLab()
IMAGE = "busybox:1"
CPU = {"cpu": "250m", "memory": "64Mi"}
PODS = {
    "guaranteed": {"resources": {"limits": CPU}},
    "burstable": {"resources": {"requests": CPU}},
    "besteffort": {"securityContext": {"privileged": True}},
}
pids = {}


def start():
    testbed.start()
    testbed.wait_for_service_account()
    testbed.load(name=IMAGE)
    for number, (name, fields) in enumerate(PODS.items()):
        command = ["sleep", f"{os.getpid()}00{number}"]
        testbed.create_pod(name, containers=[{"name": "c", "image": IMAGE, "command": command, **fields}])
        pids[name] = wait_for(f"the process of {name}", lambda: process_with(*command))


def cgroup_paths():
    for name, pid in pids.items():
        testbed.wait_until_ready(name)
        pod = testbed.json("get", "pod", name)
        container = pod["status"]["containerStatuses"][0]["containerID"].split("//")[1]
        parent = "kubepods" if name == "guaranteed" else f"kubepods/{name}"
        wanted = f"/{harness.group_name(testbed.state)}/{parent}/pod{pod['metadata']['uid']}/{container}\n"
        assert wanted in text_of(f"/proc/{pid}/cgroup"), f"{name}: {text_of(f'/proc/{pid}/cgroup')}"
        shared = os.readlink(f"/proc/{pid}/ns/cgroup") == os.readlink("/proc/self/ns/cgroup")
        version_1 = re.search(r"^[1-9]", text_of("/proc/self/cgroup"), re.M) is not None
        assert shared == (version_1 or name == "besteffort"), f"{name}: with cgroup v2, only a privileged container shares the host's cgroup namespace"
    assert "kubepods" in testbed.kubectl("exec", "besteffort", "--", "cat", "/proc/self/cgroup").stdout, "exec has another namespace"


def cpu_shares_of_qos_classes():
    version_1 = re.search(r"^\d+:(cpu|cpu,cpuacct):(.*)/burstable/", text_of(f"/proc/{pids['burstable']}/cgroup"), re.M)
    if version_1:
        parent = f"/run/skiff/cgroup/{version_1[1]}{version_1[2]}"
        shares = [text_of(f"{parent}/{name}/cpu.shares").strip() for name in ("burstable", "besteffort")]
        assert shares == ["256", "2"], f"{parent}: shares {shares}"
    else:
        parent = (
            "/run/skiff/cgroup/unified"
            + re.search(r"^0::(.*)/burstable/", text_of(f"/proc/{pids['burstable']}/cgroup"), re.M)[1]
        )
        weights = [int(text_of(f"{parent}/{name}/cpu.weight")) for name in ("burstable", "besteffort")]
        assert weights[0] > weights[1] == 1, f"{parent}: weights {weights}"


def network_namespaces():
    pins = harness.network_namespaces(testbed.state)
    assert {pin.stat().st_ino for pin in pins} == {os.stat(f"/proc/{pid}/ns/net").st_ino for pid in pids.values()}, f"pins: {pins}"
    assert "eth0" in subprocess.check_output(["ip", "-n", pins[0].name, "link"], text=True, stderr=subprocess.DEVNULL), "no eth0"
    testbed.kubectl("delete", "pods", "--all")
    wait_for("their removal", lambda: not harness.network_namespaces(testbed.state))


def tun_device():
    script = "busybox mknod /dev/tun c 10 200; busybox mknod /dev/kmsg c 1 11; cat /dev/tun /dev/kmsg"
    output = testbed.run(IMAGE, script, securityContext={"capabilities": {"add": ["NET_ADMIN"]}})
    assert "'/dev/kmsg': Operation not permitted" in output and "'/dev/tun': Operation not permitted" not in output, output


STEPS = [start, cgroup_paths, cpu_shares_of_qos_classes, network_namespaces, tun_device]
raise SystemExit(harness.run_steps("runtime_layout", STEPS, testbed))
