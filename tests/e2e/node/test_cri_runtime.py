"""A node with --container-runtime-endpoint, on Debian's containerd and runc."""
import json
import os
import pathlib
import re
import subprocess
import sys
import threading

import harness
from cri_node import SOCKET, CriHost, CriNode
from harness import busybox_pod, check, text_of, wait_for
from image_lab import process_with
from node_network import sh
from seccomp_filter import hide_calls_after_linux_5_4

harness.fetch_kubectl()
harness.enter_namespace()
host = CriHost()
IMAGE, IMAGE_DISK = "local/busybox:1", "/var/lib/containerd"
KUBELET = """
kind: KubeletConfiguration
containerLogMaxSize: 16Ki
evictionHard: {imagefs.available: 20Mi}
"""
UNIQUE = ["sleep", f"{os.getpid()}000"]


class Node(CriNode):
    registry = None

    def remove(self):
        host.remove()


node = Node()


def start():
    """The node has pods in the built-in runtime before it changes to containerd."""
    sh(f"mkdir {IMAGE_DISK} && mount -t tmpfs -o size=100M tmpfs {IMAGE_DISK}")
    (node.data / "kubelet.yaml").write_text(KUBELET)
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
    node.import_into_containerd()
    node.stop()
    node.flags += ["--container-runtime-endpoint", f"unix://{SOCKET}"]
    node.start()
    wait_for("the container in containerd", lambda: node.container("web")["containerID"].startswith("containerd://"))
    node.wait_until_ready("web")
    assert not text_of(f"/proc/{built_in}/cmdline") and not node.shims(), "the built-in runtime's pod still runs"
    assert node.container("web")["containerID"].split("//")[1] in node.ctr("tasks", "ls"), "containerd lacks the task"
    version = node.json("get", "nodes")["items"][0]["status"]["nodeInfo"]["containerRuntimeVersion"]
    assert re.match(r"containerd://v?\d", version), version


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
    assert node.kubectl("logs", "web").stdout == "started\n", "logs"
    text = "0123456789abcde\n" * 100_000
    done = node.shell("web", "cat; echo error >&2; exit 7", stdin=text, ok=False)
    assert done.stdout == text and "error" in done.stderr and done.returncode == 7, f"exec: {done.stderr}"
    assert "not found" in node.kubectl("exec", "web", "--", "absent", ok=False).stderr, "exec of an absent program"
    kubectl = [harness.tools_dir() / "kubectl", "--kubeconfig", node.kubeconfig]
    code, output = harness.on_terminal([*kubectl, "exec", "-it", "web", "--", "sh", "-c", "test -t 0 && exit 42"], "")
    assert code == 42, f"exec with a terminal: {output}"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([*kubectl, "attach", "-qi", "client"], **pipes) as attach:
        print("echoed", file=attach.stdin, flush=True)
        assert attach.stdout.readline() == "echoed\n", "attach"
    forward = subprocess.Popen([*kubectl, "port-forward", "web", "18080:8080"], **pipes)
    forward.stdout.readline()
    for _ in range(2):
        assert "hello" in harness.http_get("127.0.0.1", 18080, timeout=60)[1], "port-forward"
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
    assert re.fullmatch("7 8 300 0+1 1 2 value value 2 .*Read-only file system", output), output
    ended = node.container("pod0")["state"]["terminated"]
    assert (ended["exitCode"], ended["message"]) == (3, "message\n"), ended
    assert "sub-paths" not in text_of("/proc/mounts"), "a subPath is still mounted on the node"
    script = "busybox grep -c ' /proc/keys ' /proc/mounts"
    node.expect("0", IMAGE, script, spec={"hostNetwork": True}, securityContext={"privileged": True})
    spec = {"shareProcessNamespace": True, "securityContext": {"runAsUser": 7, "runAsGroup": 8}}
    node.expect("7 8", IMAGE, "busybox awk '/^[UG]id:/ {print $2}' /proc/1/status", spec=spec)  # the sandbox
    node.expect("8", IMAGE, "id -g", spec={"securityContext": {"runAsGroup": 8}})
    volume = node.data / "volume"
    volume.mkdir()
    (volume / "link").symlink_to("/etc")
    spec = {"volumes": [{"name": "v", "hostPath": {"path": str(volume)}}]}
    escape = [{"name": "v", "mountPath": "/m", "subPath": "link"}]
    node.expect_refusal("escapes the volume", IMAGE, spec=spec, volumeMounts=escape)
    node.expect_refusal("image volumes", IMAGE, mounts={"/v": {"image": {"reference": IMAGE}}})
    read_only = [{"name": "v", "mountPath": "/m", "readOnly": True, "recursiveReadOnly": "Enabled"}]
    if not node.json("get", "nodes")["items"][0]["status"].get("runtimeHandlers"):  # containerd 1.x
        node.expect_refusal("recursiveReadOnly", IMAGE, spec=spec, volumeMounts=read_only)
    node.add_runtime_class("absent")
    node.apply(busybox_pod("handler", runtimeClassName="absent"))
    wait_for("the runtime's answer", lambda: 'no runtime for "absent"' in node.kubectl("get", "events").stdout)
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
        assert part["cpu"]["usageCoreNanoSeconds"] > 0 and 0 < part["memory"]["workingSetBytes"] < 64 << 20, part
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
    ids = node.kubectl("get", "pods", "-o", "jsonpath={..imageID}").stdout
    assert "127.0.0.1:5000/private@sha256:" in ids
    assert private in node.image("ls").stdout, "skiff image ls"
    assert "in use" in node.image("rm", private, ok=False).stderr, "an image in use was removed"
    assert "needed by" in node.image("rm", "local/pause:1", ok=False).stderr, "the sandbox image was removed"
    assert "ctr --namespace" in node.image("import", str(node.data / "pause.tar"), ok=False).stderr, "import"
    node.registry = harness.Registry(node.data, port=5001)
    node.registry.push("public", "1", ["false"])
    node.image("pull", "127.0.0.1:5001/public:1")
    assert "public:1" in node.ctr("images", "ls"), "skiff image pull"
    node.image("rm", "127.0.0.1:5001/public:1")
    assert "public:1" not in node.ctr("images", "ls"), "skiff image rm"


def status_and_check():
    node.kubectl("delete", "pods", "-l", "app!=web", "--field-selector=metadata.name!=client")
    wait_for("skiff status", lambda: "Nothing needs attention" in node.status(), 60, 1)
    report = node.skiff_command("check", "--data-dir", str(node.data), ok=False).stdout
    assert "ok    CRI runtime: containerd" in report
    logs = pathlib.Path("/var/log/pods")
    wait_for("a rotated log", lambda: list(logs.glob("default_web_*/box/*.log.*")))
    node.shell("web", "echo after > /proc/1/fd/1")
    wait_for("the new log", lambda: node.kubectl("logs", "web", "--tail=1").stdout == "after\n")


def is_node_ready():
    return "True" in node.kubectl("get", "nodes", "-o", "jsonpath={..conditions[?(@.type=='Ready')].status}").stdout


def restarts():
    """The container has an exec liveness probe, which cannot run without containerd."""
    before, pid = node.container("web"), process_with(*UNIQUE)
    node.kill_containerd()
    assert "Nothing needs attention" not in node.status(), "skiff status missed that containerd is down"
    assert "MISS  CRI runtime" in node.skiff_command("check", "--data-dir", str(node.data), ok=False).stdout, "check"
    wait_for("NotReady", lambda: not is_node_ready(), 90, 1)
    node.start_containerd()
    wait_for("Ready", is_node_ready)
    node.kill()
    assert "CRI runtime" in node.image("ls", ok=False).stderr, "skiff image used the built-in store"
    client = node.ctr("containers", "ls", "-q", 'labels."io.kubernetes.pod.name"==client').split()
    for task in client:
        node.ctr("tasks", "kill", "--signal", "KILL", task)
    node.start()
    wait_for("the new client", lambda: node.container("client")["restartCount"] == 1 and reaches_web("client"), 60)
    node.wait_until_ready("web")
    after = node.container("web")
    for field in "containerID", "restartCount", "resources":
        assert before[field] == after[field] and process_with(*UNIQUE) == pid, f"{before} became {after}"
    node.expect_refusal("ErrImageNeverPull", "127.0.0.1:5000/private:1")


def restarted(name, count):
    return node.container(name)["restartCount"] > count and node.container(name)["ready"]


def a_killed_sandbox_is_replaced():
    count = node.container("client")["restartCount"]
    sandbox = 'labels."io.kubernetes.pod.name"==client,labels."io.cri-containerd.kind"==sandbox'
    for task in node.ctr("containers", "ls", "-q", sandbox).split():
        node.ctr("tasks", "kill", "--signal", "KILL", task)
    wait_for("the new client", lambda: restarted("client", count) and reaches_web("client"), 90)


def a_power_cut():
    """At the next boot, skiff starts before containerd."""
    count = node.container("web")["restartCount"]
    host.end_processes()
    sh("findmnt -Rno TARGET --list /run | tail -n +2 | sort -r | xargs -r umount --lazy; rm -rf /run/*")
    sh("ip link del skiff0 && nft flush ruleset")
    late = threading.Timer(1, node.start_containerd)
    late.start()
    node.start(60)
    late.join()
    wait_for("the pods", lambda: restarted("web", count) and reaches_web("client"), 120)


def the_system_calls_of_linux_5_4_suffice():
    """skiff recommends a CRI runtime for such a kernel. The remaining steps run with these calls too."""
    node.stop()
    node.before_exec = hide_calls_after_linux_5_4
    node.start()
    node.kubectl("create", "ingress", "web", "--rule=/*=web:80")
    request = ["curl", "-sm", "5", "http://127.0.0.1/"]
    wait_for("the Ingress", lambda: b"hello" in subprocess.run(request, capture_output=True).stdout)
    node.expect("ran", IMAGE, "echo ran")


def the_runtimes_disk_fills_up():
    """The pod with the largest writable layer is evicted, although another has more on the node's own disk."""
    name = node.json("get", "nodes")["items"][0]["metadata"]["name"]
    summary = json.loads(node.kubectl("get", "--raw", f"/api/v1/nodes/{name}/proxy/stats/summary").stdout)["node"]
    assert summary["runtime"]["imageFs"]["capacityBytes"] == 100 << 20 != summary["fs"]["capacityBytes"], summary
    fill = "busybox dd if=/dev/zero of={} bs=1M count={}; exec sleep 1000".format
    mount, volumes = {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}, [{"name": "v", "emptyDir": {}}]
    node.apply(busybox_pod("volume", fill("/v/file", 60), mount, volumes=volumes))
    node.apply(busybox_pod("layer", fill("/file", 30)))

    def is_measured():
        pods = json.loads(node.kubectl("get", "--raw", f"/api/v1/nodes/{name}/proxy/stats/summary").stdout)["pods"]
        return any(p["podRef"]["name"] == "layer" and p["ephemeral-storage"]["usedBytes"] >= 30 << 20 for p in pods)

    wait_for("the layer's size", is_measured, 60, 0.5)
    disk = os.statvfs(IMAGE_DISK)
    pathlib.Path(IMAGE_DISK, "other").write_bytes(bytes(disk.f_bavail * disk.f_frsize - (15 << 20)))
    wait_for("the eviction", lambda: node.json("get", "pod", "layer")["status"].get("reason") == "Evicted", 60, 0.5)
    assert node.json("get", "pod", "volume")["status"]["phase"] == "Running", "the wrong pod was evicted first"


def uninstall():
    """It removes the node's pods from containerd, and no others."""
    node.ctr("containers", "create", f"docker.io/{IMAGE}", "foreign")
    node.stop()
    node.skiff_command("uninstall", "--yes", "--data-dir", str(node.data))
    assert node.ctr("containers", "ls", "-q") == "foreign\n" and not process_with(*UNIQUE), node.ctr("containers", "ls")
    left = list(pathlib.Path("/sys/fs/cgroup").glob("*/skiff*/kubepods/**/pod*"))
    assert not left, f"cgroups are left: {left}"


STEPS = [start, services_dns_and_policies, streams, container_settings, probes_and_log_rotation, stats_and_resize]
STEPS += [images, status_and_check, restarts, a_killed_sandbox_is_replaced, a_power_cut]
STEPS += [the_system_calls_of_linux_5_4_suffice, the_runtimes_disk_fills_up, uninstall]
sys.exit(harness.run_steps("cri_runtime", STEPS, node))
