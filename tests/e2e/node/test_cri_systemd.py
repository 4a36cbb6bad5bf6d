"""containerd with the systemd cgroup driver and another CNI plugin. Debian's systemd is process 1 of the node's PID namespace."""
import json
import os
import pathlib
import subprocess

import pytest

import debian
import sandbox
from common import run, sh, text_of, wait_equal, wait_for
from cri_node import CRI, CriRuntime, is_healthy
from manifests import busybox_pod
from networks import override_file
from node_state import find_groups
from nodes import Server
from pods import KUBELET, container_id, pod_statistics, resize, start_pods

pytestmark = pytest.mark.full
CLONE_NEWUTS = 0x4000000
CGROUPS = pathlib.Path("/sys/fs/cgroup")
# As in a container, it can change nothing of the real machine. Without /proc/cgroups, it mounts no hierarchies.
SYSTEMD = f"""
for group in /sys/fs/cgroup/cgroup.procs /sys/fs/cgroup/*/cgroup.procs; do
  case $group in */test.scope/*) ;; *) [ ! -e $group ] || echo 0 > $group;; esac
done
mount -t proc proc /proc
mount --bind -o ro /proc/sys /proc/sys
for file in /proc/cgroups /dev/console /dev/kmsg; do [ ! -e $file ] || mount --bind /dev/null $file; done
mkdir -p /run/systemd/system
echo '[Unit]' > /run/systemd/system/default.target
exec setpriv --bounding-set -sys_time,-sys_module,-sys_boot env -i container=test \\
  SYSTEMD_UNIT_PATH=/run/systemd/system.control:/run/systemd/transient:/run/systemd/system \\
  SYSTEMD_GENERATOR_PATH=/nonexistent SYSTEMD_ENVIRONMENT_GENERATOR_PATH=/nonexistent \\
  {debian.ROOT}/lib/systemd/systemd --log-target=null --show-status=false
"""
DRIVER = "options = {SystemdCgroup = true}\n"
IPAM = {"type": "host-local", "subnet": "10.42.200.0/24", "routes": [{"dst": "0.0.0.0/0"}]}
NETWORK = {"cniVersion": "1.0.0", "name": "theirs", "plugins": [{"type": "ptp", "ipam": IPAM}]}
LIMITS = {"memory": "64Mi", "cpu": "255m"}
SMALLER = {"memory": "48Mi", "cpu": "155m"}


@pytest.fixture(scope="module")
def containerd():
    containerd = CriRuntime()
    override_file("/etc/resolv.conf", "")  # the overlay shows the host's nameservers, which are out of reach
    sandbox.call("unshare", sandbox.CLONE_NEWPID | CLONE_NEWUTS)  # for all processes that this one starts
    subprocess.Popen(["unshare", "--mount", "sh", "-ec", SYSTEMD])
    sh("mount -t proc proc /proc")
    wait_for("systemd", lambda: run("systemctl", "show", ok=False).returncode == 0)
    sh("ip link add uplink type bridge && ip addr add 10.77.0.1/24 dev uplink && ip link set uplink up")
    sh("ip route add default dev uplink && mkdir -p /etc/cni/net.d")
    pathlib.Path("/etc/cni/net.d/10-theirs.conflist").write_text(json.dumps(NETWORK))
    return containerd.start(DRIVER).import_images()


@pytest.fixture(scope="module")
def server(containerd):
    server = Server(*CRI, "--pod-network", "cni", name="node", ip="10.77.0.1")
    return server.start(*server.kubelet_config(kubeReserved={"memory": "100Mi"}))


@pytest.fixture(scope="module")
def api(server):
    return server.api.create_namespace("test")


@pytest.fixture(scope="module")
def pod(api):
    return start_pods(api, busybox_pod("limited", "exec sleep 1000", {"resources": {"limits": LIMITS}}))


def slice_of(pod):
    return pod["metadata"]["uid"].replace("-", "_") + ".slice"


def limits_of(pod):
    """The memory limit in MiB and the CPU quota in microseconds of the pod's cgroup."""
    groups = find_groups(f"*/**/skiff*-kubepods*-pod{slice_of(pod)}", CGROUPS)
    names = "memory.limit_in_bytes", "memory.max", "cpu.cfs_quota_us", "cpu.max"
    values = [text_of(group / name).split()[0] for name in names for group in groups if (group / name).exists()]
    return int(values[0]) >> 20, int(values[1])


def slices():
    units = sh("systemctl list-units --type=slice --state=active --plain --no-legend 'skiff*'").split()
    return [u for u in units if u.endswith(".slice")] + list(pathlib.Path("/run/systemd").glob("system*/skiff*"))


def test_limits_survive_a_reload(api, pod):
    assert slice_of(pod) in sh(f"systemctl show --property=Slice cri-containerd-{container_id(pod)}.scope")
    for _ in range(2):
        assert limits_of(pod) == (64, 26000)
        sh("systemctl daemon-reload")
    unreserved = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE") - (100 << 20)
    assert sh("systemctl show --property=MemoryMax 'skiff*-kubepods.slice'") == f"MemoryMax={unreserved}\n"
    resize(api, "limited", limits=SMALLER, requests=SMALLER)
    wait_equal(lambda: limits_of(pod), (48, 16000))
    sh("systemctl daemon-reload")
    assert limits_of(pod) == (48, 16000)


def test_pods_are_measured(api, pod):
    usage = pod_statistics(api)["limited"]
    assert usage["cpu"]["usageCoreNanoSeconds"] > 0 and 0 < usage["memory"]["workingSetBytes"] < 48 << 20
    assert 'container_cpu_cfs_periods_total{container="box"' in api.text(f"{KUBELET}/metrics/cadvisor")


def test_dns_is_served_in_its_pod(server, api, pod):
    (dns,) = api.wait_list("pod", namespace="kube-system", labelSelector="k8s-app=kube-dns")
    dns = api.wait_ready(dns["metadata"]["name"], namespace="kube-system")
    query = f"busybox nslookup -type=a kubernetes.default.svc.cluster.local {dns['status']['podIP']}"
    wait_for("an answer", lambda: "10.43.0.1" in api.sh("limited", query, ok=False))
    wait_for("skiff status", lambda: is_healthy(server))


@pytest.mark.isolated
def test_slices_are_removed_with_their_pod_and_by_uninstall_after_the_driver_changes(server, api, containerd, pod):
    resize(api, "limited", limits=SMALLER, requests=SMALLER)  # systemd keeps that in further files
    wait_equal(lambda: limits_of(pod), (48, 16000))
    containerd.kill()
    containerd.start()
    uid = start_pods(api, busybox_pod("plain"))["metadata"]["uid"]
    assert find_groups(f"**/besteffort/pod{uid}/*/cgroup.procs", CGROUPS)
    api.delete("pod", "limited", gracePeriodSeconds=1)
    wait_for("the removal of the slice", lambda: slice_of(pod) not in str(slices()))
    server.stop()
    assert slices()
    server.skiff("uninstall", "--yes")
    assert not slices() and not find_groups("**/skiff*", CGROUPS)
