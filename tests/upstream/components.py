#!/usr/bin/env python3
"""Runs upstream's kube-controller-manager, kubelet and kube-proxy with skiff, as docs/guides/upstream-components.md says.

    components.py DIR        DIR has the three programs (conda-forge: kubernetes-server, kubernetes-node)

The cluster has a skiff server (a), a skiff agent (b), and a node with upstream's kubelet and Debian's containerd (c), each
in a network namespace. The last also has its own files and cgroups, and cannot change the kernel's settings.
"""
import base64
import contextlib
import json
import os
import pathlib
import re
import shlex
import signal
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import debian
import harness
from harness import busybox_pod, check, wait_for
from multinode import TestCluster, run
from node_network import sh
from private_host import HOME, Cpuset, PrivateHost, mount_hierarchy

PROGRAMS = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else sys.exit(__doc__)).resolve()
GUIDE = (harness.ROOT / "docs/guides/upstream-components.md").read_text()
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


def run_node(files):
    """Runs node c with the configuration in the directory `files`, until its input is closed."""
    sh("mount --make-rprivate /")
    cpuset = Cpuset()
    host = PrivateHost()
    try:
        if cpuset.own:
            mount_hierarchy("cpuset", "/sys/fs/cgroup/cpuset")
        for name, value in KERNEL_SETTINGS.items():
            sh(f"echo {value} > {HOME}/{value}; mount --bind {HOME}/{value} /proc/sys/{name}")
        sh(
            f"mkdir -p /etc/kubernetes /etc/cni/net.d && cp {files}/*.* /etc/kubernetes/ && mount --make-rshared /var/lib"
        )
        subprocess.Popen(["containerd", "--config", "/etc/kubernetes/containerd.toml"])
        load = ["ctr", "--namespace", "k8s.io", "images", "import", "/etc/kubernetes/busybox.tar"]
        wait_for("containerd", lambda: subprocess.run(load).returncode == 0, 60, 0.5)
        subprocess.Popen([*documented_command("kubelet"), "--hostname-override=c", "--node-ip=10.77.0.3"])
        # Connection tracking is sized for the whole machine.
        subprocess.Popen([*documented_command("kube-proxy"), "--hostname-override=c", "--conntrack-max-per-core=0"])
        pod_cidr = sys.stdin.readline().strip()
        pathlib.Path("/etc/cni/net.d/10-pods.conflist").write_text(documented("{").replace("POD_CIDR", pod_cidr))
        sys.stdin.read()
    finally:

        def end_processes():
            left = host.processes()
            for pid in left:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not left

        wait_for("the end of the node's processes", end_processes)
        host.remove()
        cpuset.remove()


if sys.argv[2:3] == ["--node"]:
    sys.exit(run_node(sys.argv[3]))
harness.fetch_kubectl()
harness.enter_namespace()


class MixedCluster(TestCluster):
    manager = node = None

    def remove(self):
        if self.node:
            self.node.communicate(b"")
        if self.manager:
            self.manager.kill()
            self.manager.wait()
        super().remove()


testbed = MixedCluster(agents="bc")
a, b, c = (testbed.servers[name] for name in "abc")
ARCHIVE = testbed.directory / "node" / "busybox.tar"


def get(*args):
    return json.loads(a.kubectl("get", *args, "-o", "json").stdout)


def apply(document):
    return a.kubectl("apply", "-f", "-", stdin=json.dumps(document))


def wait_until_ready(name):
    ready = ["wait", "--for=condition=Ready", "--timeout=2s", name]
    wait_for(name, lambda: a.kubectl(*ready, ok=False).returncode == 0, 120, 0.5)


def in_pod(pod, *command):
    return a.kubectl("exec", pod, "--", *command, ok=False).stdout


def fetch(url):
    return subprocess.run(["curl", "-s", "-m", "3", url], capture_output=True, text=True).stdout


def join_token():
    return testbed.command("token", "create", "--agent").stdout.strip()


def an_agent_joins_under_kube_controller_manager():
    a.start("--disable", "controllers")
    command = [
        str(word).replace("/var/lib/skiff", str(a.data)) for word in documented_command("kube-controller-manager")
    ]
    testbed.manager = subprocess.Popen(["ip", "netns", "exec", a.space, *command], stdout=b.log, stderr=b.log)
    b.begin("--server", f"https://{a.ip}:6443", "--token", join_token())
    wait_until_ready("node/b")
    assert get("node/b")["spec"]["podCIDR"], "the agent has no pod CIDR"


def its_pods_run_and_users_get_credentials():
    labels, container = {"app": "demo"}, {"name": "a", "image": "skiff/demo", "imagePullPolicy": "Never"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    apply({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "demo"}, "spec": spec})
    wait_for("a pod on each node", lambda: get("daemonset/demo")["status"]["numberReady"] == 2, 120, 0.5)
    a.kubectl("delete", "daemonset/demo")
    assert "client-certificate-data" in testbed.command("user", "add", "ali", "--role", "view").stdout, "no certificate"
    metadata = {"name": "token", "annotations": {"kubernetes.io/service-account.name": "default"}}
    apply({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "kubernetes.io/service-account-token"})
    wait_for("the token", lambda: get("secret/token")["data"]["token"])


def kubeconfig(token):
    authority = base64.b64encode((a.data / "pki/ca.crt").read_bytes()).decode()
    cluster = {"server": f"https://{a.ip}:6443", "certificate-authority-data": authority}
    return json.dumps(
        {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "a",
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
            "clusters": [{"name": "a", "cluster": cluster}],
            "users": [{"name": "a", "user": {"token": token}}],
        }
    )


def a_kubelet_joins():
    files = ARCHIVE.parent
    files.mkdir()
    harness.docker_archive(ARCHIVE, "local/busybox:1", ["sleep", "100000"])
    proxy = testbed.command(
        "user", "add", "kube-proxy", "--role", "system:node-proxier", "--server", f"https://{a.ip}:6443"
    ).stdout
    for name, text in {
        "ca.crt": (a.data / "pki/ca.crt").read_text(),
        "bootstrap.kubeconfig": kubeconfig(join_token().rpartition("::")[2]),
        "kube-proxy.kubeconfig": proxy,
        "kubelet.yaml": documented("apiVersion: kubelet") + TEST_KUBELET,
        "containerd.toml": CONTAINERD,
    }.items():
        (files / name).write_text(text)
    run("ip", "-n", c.space, "route", "add", "default", "via", "10.77.0.254")
    run("ip", "netns", "exec", c.space, "sysctl", "-w", "net.ipv4.ip_forward=1")
    for node in a, b:
        run("ip", "-n", c.space, "route", "add", get("node", node.name)["spec"]["podCIDR"], "via", node.ip)
    command = ["ip", "netns", "exec", c.space, sys.executable, __file__, PROGRAMS, "--node", files]
    testbed.node = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=c.log, stderr=c.log)
    pod_cidr = ["get", "node/c", "-o", "jsonpath={.spec.podCIDR}"]
    testbed.node.stdin.write(wait_for("node c", lambda: a.kubectl(*pod_cidr, ok=False).stdout, 120, 1).encode() + b"\n")
    testbed.node.stdin.flush()
    wait_until_ready("node/c")


def logs_and_exec():
    testbed.command("image", "import", str(ARCHIVE))
    for node in "ac":
        pod = busybox_pod("on-" + node, "echo started; httpd -f -p 8080 -h /www", nodeName=node)
        pod["metadata"]["labels"] = {"node": node}
        apply(pod)
        a.kubectl(
            "expose", "pod", "on-" + node, "--port=8080", "--type=" + ("LoadBalancer" if node == "c" else "ClusterIP")
        )
    wait_until_ready("pod/on-a")
    wait_until_ready("pod/on-c")
    wait_for("the log", lambda: a.kubectl("logs", "on-c", ok=False).stdout == "started\n")
    assert in_pod("on-c", "hostname") == "on-c\n", "exec"


def services_and_dns_in_both_directions():
    for pod, other in ("on-c", "on-a"), ("on-a", "on-c"):
        request = "wget", "-qO-", f"http://{other}.default.svc.cluster.local:8080"
        wait_for(f"{other} from {pod}", lambda: "hello" in in_pod(pod, *request), 60, 1)


def metrics():
    for args in ["node", "c"], ["pod", "on-c"]:
        wait_for(f"top {args}", lambda: a.kubectl("top", *args, ok=False).returncode == 0, 120, 2)


def every_published_address_answers():
    addresses = lambda name: {entry["ip"] for entry in get(name)["status"]["loadBalancer"]["ingress"]}
    wait_for("the load balancer", lambda: addresses("service/on-c") == {a.ip, b.ip, c.ip})
    a.kubectl("create", "ingress", "web", "--rule=/*=on-c:8080")
    assert wait_for("the Ingress", lambda: addresses("ingress/web")) == {a.ip, b.ip}, "the Ingress has node c's address"
    for url in [f"http://{node.ip}:8080/" for node in (a, b, c)] + [f"http://{node.ip}/" for node in (a, b)]:
        wait_for(url, lambda: "hello" in fetch(url))


sys.exit(
    harness.run_steps(
        "upstream components",
        [
            an_agent_joins_under_kube_controller_manager,
            its_pods_run_and_users_get_credentials,
            a_kubelet_joins,
            logs_and_exec,
            services_and_dns_in_both_directions,
            metrics,
            every_published_address_answers,
        ],
        testbed,
    )
)
