"""A single-node cluster in namespaces and cgroups of its own, and the programs of upstream Kubernetes for it, from PATH."""
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile

import container_view
import debian
import sandbox
from common import IN_VM, SKIFF, wait_for
from images import docker_archive, entry, layer
from upstream import KUBECONFIG

NAMESPACE_SETUP = """
ip link set lo up; ip link add eth0 type veth peer name peer; ip addr add 192.0.2.1/24 dev eth0
ip link set eth0 up; ip link set peer up; ip route add default via 192.0.2.2
mount -t tmpfs run /run; mkdir lib log; mount --bind lib /var/lib; mount --bind log /var/log
# The kubelet must not change the host's settings.
for f in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys \
    kernel/keys/root_maxbytes; do cat /proc/sys/$f > ${f##*/}; mount --bind ${f##*/} /proc/sys/$f; done
# A user namespace may mount these only if they are fully visible somewhere.
mkdir proc sys; mount -t proc proc proc; mount -t sysfs sysfs sys
openssl genrsa -out account.key 2048
"""
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "clusterDNS": ["10.43.0.10"],
    "clusterDomain": "cluster.local",
    "failSwapOn": False,
    "authorization": {"mode": "AlwaysAllow"},
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "evictionHard": {"nodefs.available": "1%", "imagefs.available": "1%"},
    "imageGCHighThresholdPercent": 100,
}
NETWORK = {"type": "bridge", "isGateway": True, "ipam": {"type": "host-local", "subnet": "10.42.0.0/16"}}
CONTAINERD = """version = 3
[plugins."io.containerd.cri.v1.images".pinned_images]
sandbox = "local.test/pause:1"
[plugins."io.containerd.cri.v1.runtime"]
disable_hugetlb_controller = false
restrict_oom_score_adj = true
[plugins."io.containerd.cri.v1.runtime".containerd.runtimes]
runc.runtime_type = "io.containerd.runc.v2"
skiff.runtime_type = "io.containerd.runc.v2"
[plugins."io.containerd.cri.v1.runtime".cni]
bin_dirs = ["{plugins}"]
conf_dir = "{scratch}/cni"
[plugins."io.containerd.internal.v1.opt"]
path = "{scratch}/opt"
"""
CONTAINERD_1 = """version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "local.test/pause:1"
restrict_oom_score_adj = true
cni.bin_dir = "{plugins}"
cni.conf_dir = "{scratch}/cni"
[plugins."io.containerd.internal.v1.opt"]
path = "{scratch}/opt"
"""


def cgroup_mounts():
    """The hierarchies to isolate. A virtual machine's need no protection."""
    return [] if IN_VM else container_view.cgroup_mounts()


def run_isolated(pass_fds=(), **env):
    """Runs this program again in new namespaces, and in a new cgroup of each hierarchy."""
    own = dict(line.strip().split(":", 2)[1:] for line in open("/proc/self/cgroup"))
    groups = []
    for place, kind, options in cgroup_mounts():
        name = "" if kind == "cgroup2" else next(n for n in own if n.split(",")[0] in options.split(","))
        groups.append(pathlib.Path(place + own[name]) / f"isolated-node-{os.getpid()}")
        groups[-1].mkdir()
        for file in "cpuset.cpus", "cpuset.mems":
            if "cpuset" in name:
                (groups[-1] / file).write_text((groups[-1].parent / file).read_text())
    try:
        with tempfile.TemporaryDirectory() as scratch:
            return subprocess.call(
                ["unshare", "-Cimnpuf", "--mount-proc", "--kill-child", sys.executable, *sys.argv],
                env={**os.environ, **env, "SCRATCH": scratch},
                pass_fds=pass_fds,
                preexec_fn=lambda: [(group / "cgroup.procs").write_text("0") for group in groups],
            )
    finally:
        for group in groups:
            subprocess.run(["find", group, "-depth", "-type", "d", "-delete"])


def spawn(*argv):
    log = os.path.abspath(os.path.basename(argv[0]) + ".log")
    sandbox.logs.append(log)
    return subprocess.Popen(argv, stdout=open(log, "w"), stderr=subprocess.STDOUT)


def answers(path):
    return container_view.admin().attempt("GET", path).status == 200


def set_up_namespaces(scratch):
    """Call inside run_isolated(). `scratch` becomes the working directory, and holds /var/lib and /var/log."""
    os.chdir(scratch)
    subprocess.run(["sh", "-ec", NAMESPACE_SETUP], check=True)
    for place, kind, options in cgroup_mounts():  # again, with the new cgroups as their roots
        subprocess.run(["umount", place], check=True)
        subprocess.run(["mount", "-t", kind, "-o", options, kind, place], check=True)
    if IN_VM:  # in the root cgroup, the kubelet would not detect the swap controller
        leave_root = "echo +memory > cgroup.subtree_control; mkdir node; echo $PPID > node/cgroup.procs"
        subprocess.run(["sh", "-ec", leave_root], cwd="/sys/fs/cgroup", check=True)
    subprocess.run(["mount", "--make-rshared", "/"], check=True)
    container_view.set_up_host(scratch)


def start_api_server(etcd_flags, gates):
    if IN_VM:  # where kube-apiserver would take most of the time
        disabled = "scheduler,controllers,kubelet,network,proxy,dns,ingress,helm,servicelb,local-storage,metrics-server"
        return spawn(SKIFF, "server", "--data-dir=data", "--token-auth-file=tokens", f"--disable={disabled}")
    spawn("etcd", *etcd_flags)
    spawn(
        *"kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=certificates --token-auth-file=tokens".split(),
        *"--service-account-key-file=account.key --service-account-signing-key-file=account.key".split(),
        *"--service-account-issuer=issuer --service-cluster-ip-range=10.43.0.0/16 --allow-privileged".split(),
        "--kubelet-preferred-address-types=InternalIP",
        *(f"--feature-gates={name}={value}" for name, value in gates.items()),
    )


def start_upstream(scratch, archives, etcd_flags=(), **kubelet):
    """Starts containerd with these images, etcd, kube-apiserver and the kubelet, whose process it returns.

    Call after container_view.write_images()."""
    old = re.search(r" v?1\.", subprocess.check_output(["containerd", "--version"], text=True))
    containerd = CONTAINERD_1 if old else CONTAINERD
    (scratch / "cni").mkdir()
    for name, text in {
        "cni/pods.conflist": json.dumps({"cniVersion": "1.0.0", "name": "pods", "plugins": [NETWORK]}),
        "containerd.toml": containerd.format(scratch=scratch, plugins=debian.ROOT / "usr/lib/cni"),
        "kubelet.json": json.dumps({**KUBELET, **kubelet}),
        "kubeconfig": json.dumps(KUBECONFIG),
    }.items():
        (scratch / name).write_text(text)
    spawn("containerd", "--config=containerd.toml")
    start_api_server(etcd_flags, kubelet.get("featureGates", {}))
    wait_for("the API server", lambda: answers("/api/v1/namespaces/default/services/kubernetes"), 180, 1)
    pause = layer(entry("pause", (scratch / "probe").read_bytes(), mode=0o755))
    docker_archive(scratch / "pause.tar", "local.test/pause:1", ["/pause"], layers=[pause], User="65535")
    for archive in [scratch / "pause.tar", *archives]:
        subprocess.run(["ctr", "-n", "k8s.io", "images", "import", archive], check=True, stdout=subprocess.DEVNULL)
    return spawn(
        "kubelet",
        "--kubeconfig=kubeconfig",
        "--config=kubelet.json",
        "--hostname-override",
        container_view.NODE,
        f"--volume-plugin-dir={scratch}/plugins",
    )
