"""containerd with the systemd cgroup driver and another CNI plugin. Debian's systemd is process 1 of the test's PID namespace."""
import json
import os
import pathlib
import signal
import subprocess
import sys

import debian
import harness
from cri_node import SOCKET, CriHost, CriNode
from harness import busybox_pod, check, text_of, wait_for
from node_network import libc, sh

harness.fetch_kubectl()
harness.enter_namespace()
host = CriHost()

CLONE_NEWNS, CLONE_NEWUTS, CLONE_NEWPID = 0x20000, 0x4000000, 0x20000000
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


class Node(CriNode):
    def remove(self):
        """Everything ends with the PID namespace."""


def pod_slice(name):
    return node.json("get", "pod", name)["metadata"]["uid"].replace("-", "_") + ".slice"


def limits_of(pod):
    """The memory limit in MiB and the CPU quota in microseconds of the pod's cgroup."""
    groups = list(pathlib.Path("/sys/fs/cgroup").glob(f"**/skiff*-kubepods*-pod{pod_slice(pod)}"))
    names = "memory.limit_in_bytes", "memory.max", "cpu.cfs_quota_us", "cpu.max"
    values = [text_of(group / name).split()[0] for name in names for group in groups if (group / name).exists()]
    return int(values[0]) >> 20, int(values[1])


def slices():
    units = sh("systemctl list-units --type=slice --state=active --plain --no-legend 'skiff*'").split()
    return [u for u in units if u.endswith(".slice")] + list(pathlib.Path("/run/systemd").glob("system*/skiff*"))


def start():
    wait_for("systemd", lambda: subprocess.run(["systemctl", "show"], capture_output=True).returncode == 0, 60)
    sh("ip link add uplink type bridge && ip addr add 10.77.0.1/24 dev uplink && ip link set uplink up")
    sh("ip route add default dev uplink && mkdir -p /etc/cni/net.d")
    pathlib.Path("/etc/cni/net.d/10-theirs.conflist").write_text(json.dumps(NETWORK))
    node.start_containerd(DRIVER)
    node.import_into_containerd()
    node.flags += ["--container-runtime-endpoint", SOCKET, "--pod-network", "cni", "--node-ip", "10.77.0.1"]
    (node.data / "kubelet.yaml").write_text("kind: KubeletConfiguration\nkubeReserved: {memory: 100Mi}\n")
    node.flags += ["--kubelet-config", str(node.data / "kubelet.yaml")]
    node.start(60)
    node.wait_for_service_account()
    node.apply(busybox_pod("limited", "exec sleep 1000", {"resources": {"limits": LIMITS}}))
    node.wait_until_ready("limited")


def limits_survive_a_reload():
    cgroups = node.shell("limited", "cat /proc/self/cgroup").stdout
    scope = f"cri-containerd-{node.container('limited')['containerID'].split('//')[1]}.scope"
    assert pod_slice("limited") in sh(f"systemctl show --property=Slice {scope}"), cgroups
    for _ in range(2):
        assert limits_of("limited") == (64, 26000)
        sh("systemctl daemon-reload")
    unreserved = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE") - (100 << 20)
    shown = sh("systemctl show --property=MemoryMax 'skiff*-kubepods.slice'")
    assert shown == f"MemoryMax={unreserved}\n"
    smaller = {"memory": "48Mi", "cpu": "155m"}
    patch = {"spec": {"containers": [{"name": "box", "resources": {"limits": smaller, "requests": smaller}}]}}
    node.kubectl("patch", "pod", "limited", "--subresource=resize", "-p", json.dumps(patch))
    wait_for("the resize", lambda: limits_of("limited") == (48, 16000), 60)
    sh("systemctl daemon-reload")
    assert limits_of("limited") == (48, 16000)


def pods_are_measured():
    name = node.json("get", "nodes")["items"][0]["metadata"]["name"]
    summary = json.loads(node.kubectl("get", "--raw", f"/api/v1/nodes/{name}/proxy/stats/summary").stdout)
    pod = next(pod for pod in summary["pods"] if pod["podRef"]["name"] == "limited")
    assert pod["cpu"]["usageCoreNanoSeconds"] > 0 and 0 < pod["memory"]["workingSetBytes"] < 48 << 20, pod
    metrics = node.kubectl("get", "--raw", f"/api/v1/nodes/{name}/proxy/metrics/cadvisor").stdout
    assert 'container_cpu_cfs_periods_total{container="box"' in metrics, "the container's cgroup was not read"


def dns_is_served_in_its_pod():
    node.kubectl("wait", "--for=condition=Ready", "-n", "kube-system", "pods", "-l", "k8s-app=kube-dns")
    (pod,) = node.json("get", "pods", "-n", "kube-system", "-l", "k8s-app=kube-dns")["items"]
    query = f"busybox nslookup -type=a kubernetes.default.svc.cluster.local {pod['status']['podIP']}"
    wait_for("an answer", lambda: "10.43.0.1" in node.shell("limited", query, ok=False).stdout)
    wait_for("skiff status", lambda: "Nothing needs attention" in node.status(), 60, 1)


def pods_keep_their_driver_when_it_changes():
    node.kill_containerd()
    node.start_containerd()
    node.apply(busybox_pod("plain", "exec sleep 1000"))
    node.wait_until_ready("plain")
    uid = node.json("get", "pod", "plain")["metadata"]["uid"]
    assert list(pathlib.Path("/sys/fs/cgroup").glob(f"**/besteffort/pod{uid}/*/cgroup.procs")), "no cgroupfs cgroup"
    unit = pod_slice("limited")
    node.kubectl("delete", "pod", "limited", "--grace-period=1")
    wait_for("the removal of the slice", lambda: unit not in str(slices()))


def uninstall_removes_all_slices():
    node.stop()
    assert slices(), "there were none"
    node.skiff_command("uninstall", "--yes", "--data-dir", str(node.data))
    left = slices() + list(pathlib.Path("/sys/fs/cgroup").glob("**/skiff*"))
    assert not left, f"left: {left}"


STEPS = [start, limits_survive_a_reload, pods_are_measured, dns_is_served_in_its_pod]
STEPS += [pods_keep_their_driver_when_it_changes, uninstall_removes_all_slices]

assert libc.unshare(CLONE_NEWPID | CLONE_NEWUTS) == 0, "unshare"
systemd = subprocess.Popen(["unshare", "--mount", "sh", "-ec", SYSTEMD], stdin=subprocess.DEVNULL)
test = os.fork()
if test == 0:
    assert libc.unshare(CLONE_NEWNS) == 0, "unshare"
    sh("mount -t proc proc /proc")
    node = Node()
    sys.exit(harness.run_steps("cri_systemd", STEPS, node))
try:
    code = os.waitstatus_to_exitcode(os.waitpid(test, 0)[1])
finally:
    systemd.send_signal(signal.SIGKILL)
    systemd.wait()
    host.remove()
sys.exit(code)
