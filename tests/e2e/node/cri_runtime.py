#!/usr/bin/env python3
"""A node with --container-runtime-endpoint, on Debian's containerd and runc."""
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile

import debian
import harness
from harness import busybox_pod, check, text_of, wait_for
from image_lab import ImageLab, process_with
from private_host import Cpuset, PrivateHost, mount_hierarchy

harness.fetch_kubectl()
harness.enter_namespace()
subprocess.run(["mount", "--make-rprivate", "/"], check=True)
cpuset = Cpuset()
host = PrivateHost()
if cpuset.own:
    mount_hierarchy("cpuset", "/sys/fs/cgroup/cpuset")
tempfile.tempdir = "/var/lib"
IMAGE, SOCKET = "local/busybox:1", "/run/containerd/containerd.sock"
CONFIG = """
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/local/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
stats_collect_period = 1
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
"""
UNIQUE = ["sleep", f"{os.getpid()}000"]


class Node(ImageLab):
    containerd = registry = None

    def start_containerd(self):
        with open(self.data / "containerd.log", "ab") as log:
            self.containerd = subprocess.Popen(["containerd", "--config", self.data / "config.toml"], stderr=log)
        wait_for("containerd", lambda: os.path.exists(SOCKET) and self.ctr("version"))

    def ctr(self, *args):
        return subprocess.run(["ctr", "--namespace", "k8s.io", *args], capture_output=True, text=True).stdout

    def container(self, name):
        return self.json("get", "pod", name)["status"]["containerStatuses"][0]

    def shell(self, name, script, **options):
        return self.kubectl("exec", "-i", name, "--", "sh", "-c", script, **{"stdin": "", **options})

    def status(self):
        return self.skiff_command("status", "--data-dir", str(self.data), ok=False).stdout

    def tail(self, lines=15):
        return super().tail(lines) + "\n" + "\n".join(text_of(self.data / "containerd.log").splitlines()[-5:])

    def remove(self):
        def end_processes():
            left = host.processes()
            for pid in left:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not left

        wait_for("the end of the node's processes", end_processes)
        host.remove()
        cpuset.remove()


node = Node()


def start():
    """The node has pods in the built-in runtime before it changes to containerd."""
    os.makedirs("/opt/cni/bin", exist_ok=True)
    shutil.copy(debian.ROOT / "usr/lib/cni/loopback", "/opt/cni/bin")
    subprocess.run(["mount", "--make-rshared", "/run"], check=True)
    (node.data / "config.toml").write_text(CONFIG)
    (node.data / "kubelet.yaml").write_text("kind: KubeletConfiguration\ncontainerLogMaxSize: 16Ki\nevictionHard: {}\n")
    node.flags += ["--kubelet-config", str(node.data / "kubelet.yaml")]
    node.start_containerd()
    node.start()
    node.wait_for_service_account()
    node.import_busybox()
    web = busybox_pod(
        "web",
        f"httpd -p 8080 -h /www; echo started; exec {' '.join(UNIQUE)}",
        {
            "resources": {"limits": {"memory": "64Mi", "cpu": "500m"}},
            "readinessProbe": {"httpGet": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 30},
            "livenessProbe": {"exec": {"command": ["true"]}, "periodSeconds": 1, "timeoutSeconds": 30},
        },
    )
    web["metadata"]["labels"] = {"app": "web"}
    node.apply(web)
    node.kubectl("expose", "pod", "web", "--port=80", "--target-port=8080")
    node.wait_until_ready("web")
    built_in = process_with(*UNIQUE)
    harness.docker_archive(node.data / "pause.tar", "local/pause:1", ["sleep", "1000000"])
    for name in "busybox", "pause":
        node.ctr("images", "import", node.data / f"{name}.tar")
    node.stop()
    node.flags += ["--container-runtime-endpoint", f"unix://{SOCKET}"]
    node.start()
    wait_for("the container in containerd", lambda: node.container("web")["containerID"].startswith("containerd://"))
    node.wait_until_ready("web")
    check(not text_of(f"/proc/{built_in}/cmdline") and not node.shims(), "the built-in runtime's pod still runs")
    check(node.container("web")["containerID"].split("//")[1] in node.ctr("tasks", "ls"), "containerd lacks the task")
    version = node.json("get", "nodes")["items"][0]["status"]["nodeInfo"]["containerRuntimeVersion"]
    check(re.match(r"containerd://v?\d", version), version)


def reaches_web(name):
    return "hello" in node.shell(name, "busybox timeout 3 wget -qO- http://web", ok=False).stdout


def services_dns_and_policies():
    node.apply(busybox_pod("client", "exec cat", {"stdin": True}))
    node.wait_until_ready("client")
    wait_for("the Service, by its name", lambda: reaches_web("client"))
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "deny"}}
    node.apply({**policy, "spec": {"podSelector": {"matchLabels": {"app": "web"}}}})
    wait_for("the NetworkPolicy", lambda: not reaches_web("client"))
    node.kubectl("delete", "networkpolicy", "deny")


def streams():
    check(node.kubectl("logs", "web").stdout == "started\n", "logs")
    text = "0123456789abcde\n" * 100_000
    done = node.shell("web", "cat; echo error >&2; exit 7", stdin=text, ok=False)
    check(done.stdout == text and "error" in done.stderr and done.returncode == 7, f"exec: {done.stderr}")
    check("not found" in node.kubectl("exec", "web", "--", "absent", ok=False).stderr, "exec of an absent program")
    kubectl = [harness.tools_dir() / "kubectl", "--kubeconfig", node.kubeconfig]
    code, output = harness.on_terminal([*kubectl, "exec", "-it", "web", "--", "sh", "-c", "test -t 0 && exit 42"], "")
    check(code == 42, f"exec with a terminal: {output}")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([*kubectl, "attach", "-qi", "client"], **pipes) as attach:
        print("echoed", file=attach.stdin, flush=True)
        check(attach.stdout.readline() == "echoed\n", "attach")
    forward = subprocess.Popen([*kubectl, "port-forward", "web", "18080:8080"], **pipes)
    forward.stdout.readline()
    for _ in range(2):
        check("hello" in harness.http_get("127.0.0.1", 18080, timeout=60)[1], "port-forward")
    forward.kill()


def container_settings():
    script = (
        "id -u; id -G; busybox awk '/^(Seccomp|NoNewPrivs|CapBnd):/ {print $2}' /proc/self/status; cat /file /d/key;"
        "busybox grep -cE ' /proc/(keys|sys) ' /proc/mounts; echo > /x; echo message > /dev/termination-log; exit 3"
    )
    security = {"runAsUser": 7, "runAsGroup": 8, "allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True}
    security |= {"capabilities": {"drop": ["ALL"], "add": ["CHOWN"]}, "seccompProfile": {"type": "RuntimeDefault"}}
    node.kubectl("create", "configmap", "settings", "--from-literal=key=value ")
    output = node.run(
        IMAGE,
        f"exec 2>&1; {script}",
        spec={
            "securityContext": {"supplementalGroups": [300]},
            "volumes": [{"name": "v", "configMap": {"name": "settings"}}],
        },
        volumeMounts=[{"name": "v", "mountPath": "/file", "subPath": "key"}, {"name": "v", "mountPath": "/d"}],
        securityContext=security,
    )
    check(re.fullmatch("7 8 300 0+1 1 2 value value 2 .*Read-only file system", output), output)
    ended = node.container("pod0")["state"]["terminated"]
    check((ended["exitCode"], ended["message"]) == (3, "message\n"), ended)
    check("sub-paths" not in text_of("/proc/mounts"), "a subPath is still mounted on the node")
    script = "busybox grep -c ' /proc/keys ' /proc/mounts"
    node.expect("0", IMAGE, script, spec={"hostNetwork": True}, securityContext={"privileged": True})
    volume = node.data / "volume"
    volume.mkdir()
    (volume / "link").symlink_to("/etc")
    spec = {"volumes": [{"name": "v", "hostPath": {"path": str(volume)}}]}
    escape = [{"name": "v", "mountPath": "/m", "subPath": "link"}]
    node.expect_refusal("escapes the volume", IMAGE, spec=spec, volumeMounts=escape)
    node.expect_refusal("image volumes", IMAGE, mounts={"/v": {"image": {"reference": IMAGE}}})
    read_only = [{"name": "v", "mountPath": "/m", "readOnly": True, "recursiveReadOnly": "Enabled"}]
    node.expect_refusal("recursiveReadOnly", IMAGE, spec=spec, volumeMounts=read_only)
    node.apply(busybox_pod("users", hostUsers=False))
    wait_for("the refusal", lambda: "hostUsers: false requires" in node.kubectl("get", "events").stdout)


def probes_and_log_rotation():
    probe = {"exec": {"command": ["sleep", "1000"]}, "periodSeconds": 1, "failureThreshold": 1}
    node.apply(busybox_pod("hung", container={"livenessProbe": probe}))
    node.shell("web", "seq 3000 > /proc/1/fd/1")
    wait_for("a restart", lambda: node.container("hung")["restartCount"] > 0, 60)
    node.kubectl("delete", "pod", "hung", "--wait=false")


def stats_and_resize():
    name = node.json("get", "nodes")["items"][0]["metadata"]["name"]
    summary = json.loads(node.kubectl("get", "--raw", f"/api/v1/nodes/{name}/proxy/stats/summary").stdout)
    pod = next(pod for pod in summary["pods"] if pod["podRef"]["name"] == "web")
    for part in pod, pod["containers"][0]:
        check(part["cpu"]["usageCoreNanoSeconds"] > 0 and 0 < part["memory"]["workingSetBytes"] < 64 << 20, part)
    patch = {
        "spec": {"containers": [{"name": "box", "resources": {k: {"memory": "96Mi"} for k in ("limits", "requests")}}]}
    }
    node.kubectl("patch", "pod", "web", "--subresource=resize", "-p", json.dumps(patch))
    uid = node.json("get", "pod", "web")["metadata"]["uid"]
    container = node.container("web")["containerID"].split("//")[1]

    def limits():
        groups = pathlib.Path("/sys/fs/cgroup").glob(f"*/skiff*/kubepods/pod{uid}")
        files = [g / d / f for g in groups for d in ("", container) for f in ("memory.limit_in_bytes", "memory.max")]
        return [int(file.read_text()) for file in files if file.exists()]

    wait_for("the limits of the pod and the container", lambda: limits() == [96 << 20] * 2)


def images():
    node.registry = harness.Registry(node.data, closed=True)
    node.registry.push("private", "1", ["true"], [harness.busybox_rootfs(), harness.layer_of(secret=b"pulled")])
    private = "127.0.0.1:5000/private:1"
    login = ["--docker-server=127.0.0.1:5000", "--docker-username=ali", "--docker-password=open sesame"]
    node.kubectl("create", "secret", "docker-registry", "login", *login)
    spec = {"imagePullSecrets": [{"name": "login"}]}
    node.expect("pulled", private, "cat /secret", spec=spec, imagePullPolicy="IfNotPresent")
    node.expect_refusal("ErrImageNeverPull", private)
    check(private in node.image("ls").stdout, "skiff image ls")
    check("in use" in node.image("rm", private, ok=False).stderr, "an image in use was removed")
    check("ctr --namespace" in node.image("import", str(node.data / "pause.tar"), ok=False).stderr, "import")
    node.registry = harness.Registry(node.data, port=5001)
    node.registry.push("public", "1", ["false"])
    node.image("pull", "127.0.0.1:5001/public:1")
    check("public:1" in node.ctr("images", "ls"), "skiff image pull")
    node.image("rm", "127.0.0.1:5001/public:1")
    check("public:1" not in node.ctr("images", "ls"), "skiff image rm")


def status_and_check():
    node.kubectl("delete", "pods", "-l", "app!=web", "--field-selector=metadata.name!=client")
    wait_for("skiff status", lambda: "Nothing needs attention" in node.status(), 60, 1)
    report = node.skiff_command("check", "--data-dir", str(node.data), ok=False).stdout
    check("ok    CRI runtime: containerd" in report, report)
    logs = pathlib.Path("/var/log/pods")
    wait_for("a rotated log", lambda: list(logs.glob("default_web_*/box/*.log.*")))
    node.shell("web", "echo after > /proc/1/fd/1")
    wait_for("the new log", lambda: node.kubectl("logs", "web", "--tail=1").stdout == "after\n")


def is_node_ready():
    return "True" in node.kubectl("get", "nodes", "-o", "jsonpath={..conditions[?(@.type=='Ready')].status}").stdout


def restarts():
    """The container has an exec liveness probe, which cannot run without containerd."""
    before, pid = node.container("web"), process_with(*UNIQUE)
    node.containerd.kill()
    node.containerd.wait()
    check("Nothing needs attention" not in node.status(), "skiff status missed that containerd is down")
    check("MISS  CRI runtime" in node.skiff_command("check", "--data-dir", str(node.data), ok=False).stdout, "check")
    wait_for("NotReady", lambda: not is_node_ready(), 90, 1)
    node.start_containerd()
    wait_for("Ready", is_node_ready)
    node.kill()
    check("CRI runtime" in node.image("ls", ok=False).stderr, "skiff image used the built-in store")
    client = node.ctr("containers", "ls", "-q", 'labels."io.kubernetes.pod.name"==client').split()
    for task in client:
        node.ctr("tasks", "kill", "--signal", "KILL", task)
    node.start()
    wait_for("the new client", lambda: node.container("client")["restartCount"] == 1 and reaches_web("client"), 60)
    node.wait_until_ready("web")
    after = node.container("web")
    for field in "containerID", "restartCount", "resources":
        check(before[field] == after[field] and process_with(*UNIQUE) == pid, f"{before} became {after}")
    node.expect_refusal("ErrImageNeverPull", "127.0.0.1:5000/private:1")


def uninstall():
    """It removes the node's pods from containerd, and no others."""
    node.ctr("containers", "create", f"docker.io/{IMAGE}", "foreign")
    node.stop()
    node.skiff_command("uninstall", "--yes", "--data-dir", str(node.data))
    check(node.ctr("containers", "ls", "-q") == "foreign\n" and not process_with(*UNIQUE), node.ctr("containers", "ls"))
    left = list(pathlib.Path("/sys/fs/cgroup").glob("*/skiff*/kubepods/**/pod*"))
    check(not left, f"cgroups are left: {left}")


STEPS = [start, services_dns_and_policies, streams, container_settings, probes_and_log_rotation, stats_and_resize]
STEPS += [images, status_and_check, restarts, uninstall]
sys.exit(harness.run_steps("cri_runtime", STEPS, node))
