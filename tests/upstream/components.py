#!/usr/bin/env python3
"""Runs upstream's kube-controller-manager, kubelet and kube-proxy with skiff, as docs/guides/upstream-components.md says.

    components.py DIR        DIR has the three programs (conda-forge: kubernetes-server, kubernetes-node)

The cluster has a skiff server (a), a skiff agent (b), and a node with upstream's kubelet and Debian's containerd (c), each
in a network namespace. The last also has its own files and cgroups, and cannot change the kernel's settings.
"""
import multiprocessing
import pathlib
import re
import shlex
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import debian
import sandbox
from clusters import BRIDGE_IP, Cluster, new_token
from common import ROOT, run, sh, wait_for
from images import docker_archive
from kubeconfig_agent import kubeconfig
from manifests import BUSYBOX, busybox_pod, deployment, manifest, service
from private_host import HOME, PrivateHost, complete_cgroup_mounts

PROGRAMS = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else sys.exit(__doc__)).resolve()
GUIDE = (ROOT / "docs/guides/upstream-components.md").read_text()
# What the kubelet would otherwise write.
KERNEL_SETTINGS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}
# The guide's KubeletConfiguration is followed by these.
TEST_KUBELET = """
protectKernelDefaults: true
failSwapOn: false
failCgroupV1: false
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
"""
CONTAINERD = f"""
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "local/busybox:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "{debian.ROOT}/usr/lib/cni"
"""


def documented(start):
    """The guide's code block that begins with `start`."""
    return next(block for block in re.findall(r"^```\w*\n(.*?)^```", GUIDE, re.M | re.S) if block.startswith(start))


def documented_command(program):
    return [PROGRAMS / program, *shlex.split(documented(program).replace("\\\n", ""))[1:]]


sandbox.enter()
a, b, c = cluster = Cluster(servers="a", agents="bc")
api = a.api


def pod_cidr(node):
    return api.wait("node", node.name, lambda one: one["spec"]["podCIDR"], seconds=120)["spec"]["podCIDR"]


def spawn(*command):
    with open(c.log_file, "ab") as log:
        subprocess.Popen(command, stdout=log, stderr=log)


def start_upstream_node():
    """Call in a child process, which becomes the machine c."""
    api.close()  # the connection is the parent's
    sandbox.call("setns", c.network.fd, sandbox.CLONE_NEWNET)
    sandbox.call("unshare", sandbox.CLONE_NEWNS)
    sh("mount --make-rprivate / && umount -l /sys && mount -t sysfs sysfs /sys")
    PrivateHost()
    complete_cgroup_mounts()
    for name, value in KERNEL_SETTINGS.items():
        sh(f"echo {value} > {HOME}/{value}; mount --bind {HOME}/{value} /proc/sys/{name}")
    sh(f"mkdir -p /etc/kubernetes /etc/cni/net.d && cp {c.files}/* /etc/kubernetes/ && mount --make-rshared /var/lib")
    spawn("containerd", "--config", "/etc/kubernetes/containerd.toml")
    load = ["ctr", "--namespace", "k8s.io", "images", "import", "/etc/kubernetes/busybox.tar"]
    wait_for("containerd", lambda: run(*load, ok=False).returncode == 0)
    spawn(*documented_command("kubelet"), "--hostname-override=c", f"--node-ip={c.ip}")
    # Connection tracking is sized for the whole machine.
    spawn(*documented_command("kube-proxy"), "--hostname-override=c", "--conntrack-max-per-core=0")
    pathlib.Path("/etc/cni/net.d/10-pods.conflist").write_text(documented("{").replace("POD_CIDR", pod_cidr(c)))


def an_agent_joins_under_kube_controller_manager():
    a.start("--disable", "controllers")
    command = documented_command("kube-controller-manager")
    spawn(*a.prefix, *(str(word).replace("/var/lib/skiff", str(a.data)) for word in command))
    cluster.join(b)
    assert api.get("node", "b")["spec"]["podCIDR"]


def its_pods_run_and_users_get_credentials():
    spec = deployment("demo", container={"imagePullPolicy": "Never"})["spec"]
    del spec["replicas"]
    api.create(manifest("DaemonSet", "demo", "apps/v1", spec=spec))
    api.wait("daemonset", "demo", lambda one: one["status"]["numberReady"] == 2)
    api.delete("daemonset", "demo")
    assert "client-certificate-data" in a.skiff("user", "add", "ali", "--role", "view").stdout, "no certificate"
    metadata = {"annotations": {"kubernetes.io/service-account.name": "default"}}
    api.create(manifest("Secret", "token", metadata=metadata, type="kubernetes.io/service-account-token"))
    api.wait("secret", "token", lambda secret: secret["data"]["token"])


def a_kubelet_joins():
    docker_archive(c.files / "busybox.tar", BUSYBOX, ["sleep", "100000"])
    proxy = a.skiff("user", "add", "kube-proxy", "--role", "system:node-proxier", "--server", api.url).stdout
    c.write("kube-proxy.kubeconfig", proxy)
    authority = c.write("ca.crt", (a.data / "pki/ca.crt").read_text())
    c.write("bootstrap.kubeconfig", kubeconfig(a.ip, authority, token=new_token(a, "--agent").rpartition("::")[2]))
    c.write("kubelet.yaml", documented("apiVersion: kubelet") + TEST_KUBELET)
    c.write("containerd.toml", CONTAINERD)
    c.network.sh(f"ip route add default via {BRIDGE_IP} && sysctl -w net.ipv4.ip_forward=1")
    for node in a, b:
        c.network.sh(f"ip route add {pod_cidr(node)} via {node.ip}")
    child = multiprocessing.get_context("fork").Process(target=start_upstream_node)
    child.start()
    child.join()
    assert child.exitcode == 0, "failed to start node c"
    api.wait_condition("node", "c")


def logs_and_exec():
    a.load(name=BUSYBOX)
    for node, kind in ("a", "ClusterIP"), ("c", "LoadBalancer"):
        name, script = "on-" + node, "echo started; httpd -f -p 8080 -h /www"
        api.create(busybox_pod(name, script, metadata={"labels": {"app": name}}, nodeName=node))
        api.create(service(name, name, [{"port": 8080}], type=kind))
        api.wait_ready(name)
    wait_for("the log", lambda: a.kubectl("logs", "on-c", ok=False).stdout == "started\n")
    assert in_pod("on-c", "hostname") == "on-c\n", "exec"


def in_pod(pod, *command):
    return a.kubectl("exec", pod, "--", *command, ok=False).stdout


def services_and_dns_in_both_directions():
    for pod, other in ("on-c", "on-a"), ("on-a", "on-c"):
        request = "wget", "-qO-", f"http://{other}.default.svc.cluster.local:8080"
        wait_for(f"{other} from {pod}", lambda: "hello" in in_pod(pod, *request), 60, 1)


def metrics():
    for args in ["node", "c"], ["pod", "on-c"]:
        wait_for(f"top {args}", lambda: a.kubectl("top", *args, ok=False).returncode == 0, 120, 2)


def every_published_address_answers():
    addresses = lambda *name: {entry["ip"] for entry in api.get(*name)["status"]["loadBalancer"]["ingress"]}
    wait_for("the load balancer", lambda: addresses("service", "on-c") == {a.ip, b.ip, c.ip})
    a.kubectl("create", "ingress", "web", "--rule=/*=on-c:8080")
    assert wait_for("the Ingress", lambda: addresses("ingress", "web")) == {
        a.ip,
        b.ip,
    }, "the Ingress has node c's address"
    for url in [f"http://{node.ip}:8080/" for node in (a, b, c)] + [f"http://{node.ip}/" for node in (a, b)]:
        wait_for(url, lambda: "hello" in run("curl", "-s", "-m", "3", url, ok=False).stdout)


sandbox.run_steps(
    an_agent_joins_under_kube_controller_manager,
    its_pods_run_and_users_get_credentials,
    a_kubelet_joins,
    logs_and_exec,
    services_and_dns_in_both_directions,
    metrics,
    every_published_address_answers,
)
