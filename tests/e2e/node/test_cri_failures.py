"""A node on Debian's containerd while containerd, a shim or a CNI plugin fails. Arguments select steps."""
import json
import os
import pathlib
import signal
import subprocess
import sys

import harness
from cri_node import SOCKET, CriHost, CriNode
from harness import busybox_pod, check, text_of, wait_for
from node_network import sh

harness.fetch_kubectl()
harness.enter_namespace()
host = CriHost()
IMAGE, SHARED, LOOPBACK = "local/busybox:1", pathlib.Path("/var/lib/shared"), pathlib.Path("/opt/cni/bin/loopback")


class Node(CriNode):
    def remove(self):
        host.remove()


node = Node(flags=["--container-runtime-endpoint", SOCKET, "--node-name", "node"])


def create(name, script="exec sleep 1000", container=None, **spec):
    container = {"volumeMounts": [{"name": "v", "mountPath": "/v"}], **(container or {})}
    node.apply(busybox_pod(name, script, container, volumes=[{"name": "v", "hostPath": {"path": str(SHARED)}}], **spec))


def sandboxes(name):
    selector = f'labels."io.kubernetes.pod.name"=={name},labels."io.cri-containerd.kind"==sandbox'
    return node.ctr("containers", "ls", "-q", selector).split()


def events(name):
    return node.kubectl("get", "events", f"--field-selector=involvedObject.name={name}").stdout


def start():
    SHARED.mkdir()
    node.start_containerd()
    node.import_into_containerd()
    node.start()
    node.wait_for_service_account()
    create("plain", initContainers=[{"name": "init", "image": IMAGE, "command": ["true"]}])
    node.wait_until_ready("plain")


def a_privileged_debug_container():
    node.kubectl("debug", "plain", f"--image={IMAGE}", "--profile=sysadmin", "-c", "debug", "--", "echo", "ran")
    wait_for("its output", lambda: node.kubectl("logs", "plain", "-c", "debug", ok=False).stdout == "ran\n")


def termination_outlasts_an_outage():
    """One pod is deleted before containerd stops, and one afterwards."""
    script = "trap 'echo >/v/{0}-term' TERM; echo >/v/{0}; until [ -e /v/end ]; do sleep .2; done; echo >/v/{0}-end"
    hook = {"lifecycle": {"preStop": {"exec": {"command": ["true"]}}}}
    names = "before", "during"
    for name in names:
        create(name, script.format(name), hook, terminationGracePeriodSeconds=1000)
    for name in names:
        node.wait_until_ready(name)
        wait_for("the signal handler", (SHARED / name).exists)
    node.kubectl("delete", "pod", "before", "--wait=false")
    wait_for("SIGTERM", (SHARED / "before-term").exists)
    node.kill_containerd()
    node.kubectl("delete", "pod", "during", "--wait=false")
    wait_for("the failures", lambda: all("FailedKillPod" in events(name) for name in names))
    node.start_containerd()
    wait_for("SIGTERM after the outage", (SHARED / "during-term").exists)
    (SHARED / "end").touch()
    wait_for("clean exits", lambda: all((SHARED / f"{name}-end").exists() for name in names))
    wait_for("the removal", lambda: not any(map(sandboxes, names)))


def an_interrupted_probe_does_not_count():
    command = ["sh", "-c", "echo >>/v/probes; exec sleep 1000"]
    probe = {"exec": {"command": command}, "timeoutSeconds": 1000, "periodSeconds": 1, "failureThreshold": 1}
    create("probed", container={"livenessProbe": probe})
    wait_for("the probe", (SHARED / "probes").exists)
    node.containerd.terminate()
    node.containerd.wait()
    node.start_containerd()
    wait_for("the next probe", lambda: len(text_of(SHARED / "probes")) > 1)
    assert "Killing" not in events("probed")
    create("errored", container={"livenessProbe": {**probe, "exec": {"command": ["absent"]}}})
    wait_for("the probe's error", lambda: "probe errored" in events("errored"))
    assert node.container("errored")["restartCount"] == 0, "an error of the runtime counted as a failure"
    node.kubectl("delete", "pods", "errored", "probed")


def a_half_created_sandbox_is_removed():
    LOOPBACK.rename("/opt/loopback")
    LOOPBACK.write_text(
        f"#!/bin/sh\n[ $CNI_COMMAND = ADD ] || exec /opt/loopback\necho >{SHARED}/called\nexec sleep 1000\n"
    )
    LOOPBACK.chmod(0o755)
    create("half")
    wait_for("the CNI call", (SHARED / "called").exists)
    node.kill_containerd()
    os.rename("/opt/loopback", LOOPBACK)
    node.kubectl("delete", "pod", "half")
    node.start_containerd()
    wait_for("the removal", lambda: not sandboxes("half") and sh("ip -o link show type veth").count("\n") == 1)


def a_lost_process_ends_with_its_pod():
    """containerd leaves such a process if it is killed while it starts a sandbox."""
    create("lost")
    node.wait_until_ready("lost")
    groups = list(pathlib.Path("/sys/fs/cgroup").glob(f"**/pod{node.get_pod('lost')['metadata']['uid']}"))
    process = subprocess.Popen(["sleep", "1000"])
    for group in groups:
        if "cpuset" not in group.parts:
            (group / "lost").mkdir(exist_ok=True)
            (group / "lost/cgroup.procs").write_text(str(process.pid))
    node.kubectl("delete", "pod", "lost")
    wait_for("its end", lambda: process.poll() and not any(group.exists() for group in groups))


def statistics_despite_a_hung_shim():
    (sandbox,) = sandboxes("plain")
    shim = next(pid for pid, args in host.host.processes().items() if "shim" in args and sandbox in args)
    os.kill(shim, signal.SIGSTOP)
    summary = json.loads(node.kubectl("get", "--raw", "/api/v1/nodes/node/proxy/stats/summary", seconds=60).stdout)
    os.kill(shim, signal.SIGCONT)
    pod = next(pod for pod in summary["pods"] if pod["podRef"]["name"] == "plain")
    assert pod["containers"][0]["memory"]["workingSetBytes"] > 0 and pod["network"]["name"] == "eth0", pod


def a_removed_init_container_stays_completed():
    (before,) = node.get_pod("plain")["status"]["initContainerStatuses"]
    node.kill()
    node.ctr("containers", "rm", before["containerID"].split("//")[1])
    node.kill_containerd()
    node.start_containerd()
    node.start()
    pod = node.json("patch", "pod", "plain", "-p", '{"spec": {"activeDeadlineSeconds": 100000}}')
    generation = pod["metadata"]["generation"]
    wait_for("a new status", lambda: node.get_pod("plain")["status"]["observedGeneration"] == generation)
    (after,) = node.get_pod("plain")["status"]["initContainerStatuses"]
    assert after == before, f"{before} became {after}"


def check_names_another_plugin_directory():
    """Debian configures /usr/lib/cni."""
    sh(f"mkdir /opt/other && cp {LOOPBACK} /opt/other")
    node.kill_containerd()
    node.start_containerd('[plugins."io.containerd.grpc.v1.cri".cni]\nbin_dir = "/opt/other"\n')
    command = "check", "--data-dir", str(node.data)
    wait_for("the advice", lambda: "--cni-bin-dir /opt/other" in node.skiff_command(*command, ok=False).stdout, 30, 1)
    node.stop()
    node.flags += ["--cni-bin-dir", "/opt/other"]
    node.start()
    node.expect("ran", IMAGE, "echo ran")


STEPS = [a_privileged_debug_container, termination_outlasts_an_outage, an_interrupted_probe_does_not_count]
STEPS += [a_half_created_sandbox_is_removed, a_lost_process_ends_with_its_pod, statistics_despite_a_hung_shim]
STEPS += [a_removed_init_container_stays_completed, check_names_another_plugin_directory]
selected = [step for step in STEPS if step.__name__ in sys.argv] or STEPS
sys.exit(harness.run_steps("cri_failures", [start, *selected], node))
