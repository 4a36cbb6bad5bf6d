"""A node on Debian's containerd while containerd, a shim or a CNI plugin fails."""
import os
import pathlib
import signal
import subprocess

import pytest

from common import sh, text_of, wait_for
from cri_node import CRI, CriRuntime
from manifests import BUSYBOX, busybox_pod
from nodes import Server
from pods import container, container_status, events_of, host_path, pod_statistics, pod_with, start_pods, wait_log
from pods import write_script

pytestmark = pytest.mark.full
LOOPBACK = pathlib.Path("/opt/cni/bin/loopback")
PROBE = {"timeoutSeconds": 1000, "periodSeconds": 1, "failureThreshold": 1}


@pytest.fixture(scope="module")
def containerd():
    return CriRuntime().start().import_images()


@pytest.fixture(scope="module")
def server(containerd):
    return Server(*CRI, name="node").start()


@pytest.fixture(scope="module")
def api(server):
    """It has the pod "plain". Tests delete their other pods."""
    server.api.wait("serviceaccount", "default")
    start_pods(server.api, busybox_pod("plain", initContainers=[container("init", "true")]))
    return server.api


def test_privileged_debug_container_runs(server, api):
    server.kubectl("debug", "plain", f"--image={BUSYBOX}", "--profile=sysadmin", "-c", "debug", "--", "echo", "ran")
    wait_log(api, "plain", "ran\n", container="debug")


def test_termination_outlasts_an_outage(api, containerd, tmp_path):
    """One pod is deleted before containerd stops, and one afterwards."""
    script = "trap 'echo >/v/{0}-term' TERM; echo >/v/{0}; until [ -e /v/end ]; do sleep .2; done; echo >/v/{0}-end"
    hook = {"lifecycle": {"preStop": {"exec": {"command": ["true"]}}}}
    names = "before", "during"
    for name in names:
        start_pods(
            api, pod_with(name, host_path(tmp_path), script.format(name), hook, terminationGracePeriodSeconds=1000)
        )
        wait_for("the signal handler", (tmp_path / name).exists)
    api.delete("pod", "before", wait=False)
    wait_for("SIGTERM", (tmp_path / "before-term").exists)
    containerd.kill()
    api.delete("pod", "during", wait=False)
    for name in names:
        api.wait_event(name, "FailedKillPod")
    containerd.start()
    wait_for("SIGTERM after the outage", (tmp_path / "during-term").exists)
    (tmp_path / "end").touch()
    for name in names:
        wait_for("a clean exit", (tmp_path / f"{name}-end").exists)
        wait_for("the removal", lambda: not containerd.containers(name))


def test_interrupted_probe_does_not_count(api, containerd, tmp_path):
    probe = {**PROBE, "exec": {"command": ["sh", "-c", "echo >>/v/probes; exec sleep 1000"]}}
    api.create(pod_with("probed", host_path(tmp_path), container={"livenessProbe": probe}))
    wait_for("the probe", (tmp_path / "probes").exists)
    containerd.kill(signal.SIGTERM)
    containerd.start()
    wait_for("the next probe", lambda: len(text_of(tmp_path / "probes")) > 1)
    assert "Killing" not in events_of(api, "probed")
    api.delete("pod", "probed")


def test_probe_that_the_runtime_cannot_start_does_not_count(api):
    start_pods(api, busybox_pod("errored", container={"livenessProbe": {**PROBE, "exec": {"command": ["absent"]}}}))
    api.wait_event("errored", text="probe errored")
    api.exec("errored", "sleep", "1")  # a restart would end it
    assert container_status(api.get("pod", "errored"))["restartCount"] == 0
    api.delete("pod", "errored")


def test_half_created_sandbox_is_removed(api, containerd, tmp_path):
    def has_one_link():
        return sh("ip -o link show type veth").count("\n") == 1

    wait_for("the removal of earlier pods", has_one_link)
    real = LOOPBACK.rename("/opt/loopback")
    write_script(LOOPBACK, f"[ $CNI_COMMAND = ADD ] || exec {real}; echo >{tmp_path}/called; exec sleep 1000")
    api.create(busybox_pod("half"))
    wait_for("the CNI call", (tmp_path / "called").exists)
    containerd.kill()
    real.rename(LOOPBACK)
    api.delete("pod", "half")
    containerd.start()
    wait_for("the removal", lambda: not containerd.containers("half") and has_one_link())


def test_lost_process_ends_with_its_pod(api):
    """containerd leaves such a process if it is killed while it starts a sandbox."""
    uid = start_pods(api, busybox_pod("lost"))["metadata"]["uid"]
    found = sh(f"find /sys/fs/cgroup -name pod{uid} || true")  # others may disappear meanwhile
    groups, process = list(map(pathlib.Path, found.split())), subprocess.Popen(["sleep", "1000"])
    for group in groups:
        if "cpuset" not in group.parts:
            (group / "lost").mkdir(exist_ok=True)
            (group / "lost/cgroup.procs").write_text(str(process.pid))
    api.delete("pod", "lost")
    wait_for("its end", lambda: process.poll() and not any(group.exists() for group in groups))


def test_statistics_are_served_despite_a_hung_shim(api, containerd):
    (sandbox,) = containerd.containers("plain")
    shim = next(pid for pid, args in containerd.host.processes().items() if "shim" in args and sandbox in args)
    os.kill(shim, signal.SIGSTOP)
    pod = pod_statistics(api)["plain"]
    os.kill(shim, signal.SIGCONT)
    assert pod["containers"][0]["memory"]["workingSetBytes"] > 0 and pod["network"]["name"] == "eth0"


def test_removed_init_container_stays_completed(server, api, containerd):
    (before,) = api.get("pod", "plain")["status"]["initContainerStatuses"]
    server.kill()
    containerd.ctr("containers", "rm", before["containerID"].split("//")[1])
    containerd.kill()
    containerd.start()
    server.start()
    generation = api.patch("pod", "plain", {"spec": {"activeDeadlineSeconds": 100000}})["metadata"]["generation"]
    pod = api.wait("pod", "plain", lambda pod: pod["status"]["observedGeneration"] == generation)
    assert pod["status"]["initContainerStatuses"] == [before]


@pytest.mark.isolated
def test_check_names_another_plugin_directory(server, api, containerd):
    """Debian configures /usr/lib/cni."""
    sh(f"mkdir /opt/other && cp {LOOPBACK} /opt/other")
    containerd.kill()
    containerd.start('[plugins."io.containerd.grpc.v1.cri".cni]\nbin_dir = "/opt/other"\n')
    wait_for("the advice", lambda: "--cni-bin-dir /opt/other" in server.skiff("check", ok=False).stdout, pause=1)
    server.restart("--cni-bin-dir", "/opt/other")
    assert server.run_script(BUSYBOX, "echo ran") == "ran"


@pytest.mark.isolated
def test_server_stops_cleanly_while_it_waits_for_the_runtime():
    server = Server(*CRI).begin()
    wait_for("the wait", lambda: "waiting for the CRI runtime" in server.log())
    server.stop()
