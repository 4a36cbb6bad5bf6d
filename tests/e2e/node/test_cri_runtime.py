"""A node with --container-runtime-endpoint, on Debian's containerd and runc."""
import os
import pathlib
import re
import signal
import subprocess
import time

import pytest

import sandbox
import tools
from api import is_ready
from common import http_get, on_terminal, sh, text_of, wait_equal, wait_for
from cri_node import SOCKET, CriRuntime, is_healthy, reaches
from images import Registry, busybox_rootfs, layer_of
from manifests import BUSYBOX, busybox_pod, manifest, network_policy, service
from node_state import mount_tmpfs, process_with
from nodes import Server
from pods import EMPTY_DIR, KUBELET, PRIVILEGED, container_id, container_status, host_path, mounted, pod_statistics
from pods import pod_with, pull_secret, resize, runtime_class, start_pods, wait_container, wait_evicted, wait_log
from seccomp_filter import hide_calls_after_linux_5_4

pytestmark = pytest.mark.long
IMAGE_DISK, CGROUPS = pathlib.Path("/var/lib/containerd"), pathlib.Path("/sys/fs/cgroup")
PRIVATE = "127.0.0.1:5000/private:1"
WEB_PROCESS = "/bin/sleep", "100000"
WEB = {
    "resources": {"limits": {"memory": "64Mi", "cpu": "500m"}},
    "readinessProbe": {"httpGet": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 30},
    "livenessProbe": {"exec": {"command": ["true"]}, "periodSeconds": 3, "failureThreshold": 1, "timeoutSeconds": 30},
}


@pytest.fixture(scope="module")
def containerd():
    containerd = CriRuntime()
    mount_tmpfs(IMAGE_DISK, "size=100M")
    return containerd.start().import_images()


@pytest.fixture(scope="module")
def server(containerd):
    """It has the pods "client" and "web". The latter ran in the built-in runtime before the change to containerd."""
    server = Server(name="node")
    server.flags += server.kubelet_config(containerLogMaxSize="16Ki", evictionHard={"imagefs.available": "20Mi"})
    api = server.start_node().api
    api.create(service("web", "web", [{"port": 80}]))
    script = f"httpd -p 8080 -h /www; echo started; exec {' '.join(WEB_PROCESS)}"
    start_pods(api, busybox_pod("web", script, WEB, {"labels": {"app": "web"}}))
    built_in = wait_for("its process", lambda: process_with(*WEB_PROCESS))
    server.flags += ["--container-runtime-endpoint", f"unix://{SOCKET}"]
    server.restart()
    wait_container(api, "web", lambda status: status["containerID"].startswith("containerd://") and status["ready"])
    assert not text_of(f"/proc/{built_in}/cmdline") and not server.shims(), "the built-in runtime's pod still runs"
    start_pods(api, busybox_pod("client", "exec cat", {"stdin": True}, {"labels": {"app": "client"}}))
    return server


@pytest.fixture
def api(server):
    yield server.api
    if server.running:
        server.api.expect(200, "DELETE", server.api.path("pod", labelSelector="!app"))


def wait_for_service(api):
    wait_for("the Service, by its name", lambda: reaches(api, "client", "web"))


def pull_private_image(server):
    Registry(sandbox.directory(), closed=True).push("private", "1", ["true"], [busybox_rootfs(), layer_of(f=b"pulled")])
    server.api.create(pull_secret("login", "127.0.0.1:5000"))
    spec = {"imagePullSecrets": [{"name": "login"}]}
    assert server.run_script(PRIVATE, "cat /f", spec=spec, imagePullPolicy="IfNotPresent") == "pulled"


def resize_web(api):
    resize(api, "web", limits={"memory": "96Mi"}, requests={"memory": "96Mi"})
    return wait_container(api, "web", lambda status: status["resources"]["limits"]["memory"] == "96Mi")


def test_node_reports_containerd(server, api, containerd):
    assert container_id(api.get("pod", "web")) in containerd.ctr("tasks", "ls")
    assert re.match(r"containerd://v?\d", api.get("node", "node")["status"]["nodeInfo"]["containerRuntimeVersion"])
    wait_for("skiff status", lambda: is_healthy(server))
    assert "ok    CRI runtime: containerd" in server.skiff("check", ok=False).stdout


def test_services_dns_and_policies_apply(api):
    wait_for_service(api)
    api.create(network_policy("deny", "web"))
    wait_for("the NetworkPolicy", lambda: not reaches(api, "client", "web"))
    api.delete("networkpolicy", "deny")


def test_streams_reach_the_containers(server, api):
    assert api.logs("web") == "started\n"
    text = "0123456789abcde\n" * 100_000
    done = server.kubectl("exec", "-i", "web", "--", "sh", "-c", "cat; echo error >&2; exit 7", input=text, ok=False)
    assert done.stdout == text and "error" in done.stderr and done.returncode == 7
    assert "not found" in api.exec("web", "absent", ok=False).stderr
    kubectl = [tools.kubectl(), "--kubeconfig", server.kubeconfig]
    assert on_terminal([*kubectl, "exec", "-it", "web", "--", "sh", "-c", "test -t 0 && exit 42"], "")[0] == 42
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([*kubectl, "attach", "-qi", "client"], **pipes) as attach:
        print("echoed", file=attach.stdin, flush=True)
        assert attach.stdout.readline() == "echoed\n"
    forward = subprocess.Popen([*kubectl, "port-forward", "web", "18080:8080"], **pipes)
    forward.stdout.readline()
    for _ in range(2):
        assert "hello" in http_get("127.0.0.1", 18080, timeout=60)[1]
    forward.kill()


def test_security_context_and_mounts_apply(api):
    script = """exec 2>&1
        id -u; id -G; busybox awk '/^(Seccomp|NoNewPrivs|CapBnd):/ {print $2}' /proc/self/status; cat /file /v/key
        busybox grep -cE ' /proc/(keys|sys) ' /proc/mounts; echo > /x; echo message > /dev/termination-log; exit 3"""
    security = {"runAsUser": 7, "runAsGroup": 8, "allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True}
    security |= {"capabilities": {"drop": ["ALL"], "add": ["CHOWN"]}, "seccompProfile": {"type": "RuntimeDefault"}}
    container = {"securityContext": security, "volumeMounts": [mounted("/file", subPath="key"), mounted()]}
    spec = {"restartPolicy": "Never", "securityContext": {"supplementalGroups": [300]}}
    api.create(manifest("ConfigMap", "settings", data={"key": "value "}))
    api.create(pod_with("confined", {"configMap": {"name": "settings"}}, script, container, **spec))
    ended = container_status(api.wait_phase("confined", "Failed"))["state"]["terminated"]
    assert re.fullmatch("7 8 300 0+1 1 2 value value 2 .*Read-only file system", " ".join(api.logs("confined").split()))
    assert (ended["exitCode"], ended["message"]) == (3, "message\n")
    assert "sub-paths" not in text_of("/proc/mounts")


@pytest.mark.full
def test_privileges_and_identity_apply_to_the_sandbox(server, api):
    script = "busybox grep -c ' /proc/keys ' /proc/mounts"
    assert server.run_script(BUSYBOX, script, spec={"hostNetwork": True}, securityContext=PRIVILEGED) == "0"
    spec = {"shareProcessNamespace": True, "securityContext": {"runAsUser": 7, "runAsGroup": 8}}
    assert server.run_script(BUSYBOX, "busybox awk '/^[UG]id:/ {print $2}' /proc/1/status", spec=spec) == "7 8"
    assert server.run_script(BUSYBOX, "id -g", spec={"securityContext": {"runAsGroup": 8}}) == "8"


def test_sub_path_cannot_leave_its_volume(server, api, tmp_path):
    (tmp_path / "link").symlink_to("/etc")
    spec = {"volumes": [{"name": "v", **host_path(tmp_path)}]}
    assert "escapes the volume" in server.run_script(BUSYBOX, spec=spec, volumeMounts=[mounted(subPath="link")])


@pytest.mark.full
def test_unsupported_features_are_refused(server, api, tmp_path):
    assert "image volumes" in server.run_script(BUSYBOX, mounts={"/v": {"image": {"reference": BUSYBOX}}})
    if not api.get("node", "node")["status"].get("runtimeHandlers"):  # containerd 1.x
        spec = {"volumes": [{"name": "v", **host_path(tmp_path)}]}
        mounts = [mounted(readOnly=True, recursiveReadOnly="Enabled")]
        assert "recursiveReadOnly" in server.run_script(BUSYBOX, spec=spec, volumeMounts=mounts)
    api.create(runtime_class("absent"), busybox_pod("handler", runtimeClassName="absent"))
    api.wait_event("handler", text='no runtime for "absent"')
    api.create(busybox_pod("users", hostUsers=False))
    api.wait_event("users", text="hostUsers: false requires")


@pytest.mark.full
def test_probe_times_out(api):
    probe = {"exec": {"command": ["sleep", "1000"]}, "periodSeconds": 1, "failureThreshold": 1}
    api.create(busybox_pod("hung", container={"livenessProbe": probe}))
    wait_container(api, "hung", lambda status: status["restartCount"] > 0)


@pytest.mark.full
def test_log_is_rotated(api):
    start_pods(api, busybox_pod("verbose", "seq 3000; exec sleep 1000"))
    wait_for("a rotated log", lambda: list(pathlib.Path("/var/log/pods").glob("default_verbose_*/box/*.log.*")))
    wait_for("a new log", lambda: list(pathlib.Path("/var/log/pods").glob("default_verbose_*/box/0.log")))
    api.sh("verbose", "echo after > /proc/1/fd/1")
    wait_log(api, "verbose", "after\n", tailLines=1)


def test_pod_is_measured(api):
    pod = pod_statistics(api)["web"]
    for part in pod, pod["containers"][0]:
        assert part["cpu"]["usageCoreNanoSeconds"] > 0 and 0 < part["memory"]["workingSetBytes"] < 64 << 20


def test_resize_changes_the_cgroups_of_pod_and_container(api):
    pod = api.get("pod", "web")
    groups = CGROUPS.glob(f"*/skiff*/kubepods/pod{pod['metadata']['uid']}")
    files = [
        g / d / f for g in groups for d in ("", container_id(pod)) for f in ("memory.limit_in_bytes", "memory.max")
    ]
    resize_web(api)
    wait_equal(lambda: [int(file.read_text()) for file in files if file.exists()], [96 << 20] * 2)


@pytest.mark.full
def test_private_image_needs_credentials_and_is_kept_while_in_use(server, api):
    pull_private_image(server)
    assert "ErrImageNeverPull" in server.run_script(PRIVATE)
    assert any("127.0.0.1:5000/private@sha256:" in container_status(pod)["imageID"] for pod in api.list("pod"))
    assert PRIVATE in server.skiff("image", "ls").stdout
    start_pods(api, busybox_pod("user", "sleep 600", {"image": PRIVATE}, imagePullSecrets=[{"name": "login"}]))
    assert "in use" in server.skiff("image", "rm", PRIVATE, ok=False).stderr
    api.delete("pod", "user")


def test_image_commands_use_containerd(server, containerd, tmp_path):
    assert "needed by" in server.skiff("image", "rm", "local/pause:1", ok=False).stderr
    assert "ctr --namespace" in server.skiff("image", "import", containerd.files / "pause.tar", ok=False).stderr
    Registry(tmp_path, port=5001).push("public", "1", ["false"])
    server.skiff("image", "pull", "127.0.0.1:5001/public:1")
    assert "public:1" in containerd.ctr("images", "ls")
    server.skiff("image", "rm", "127.0.0.1:5001/public:1")
    assert "public:1" not in containerd.ctr("images", "ls")


def restarts(api, pod):
    return container_status(api.get("pod", pod))["restartCount"]


def wait_for_restart(api, pod, before):
    wait_container(api, pod, lambda status: status["restartCount"] > before and status["ready"], seconds=120)
    wait_for_service(api)


def kill_client(containerd, *kinds):
    for task in [task for kind in kinds for task in containerd.containers("client", kind)]:
        containerd.ctr("tasks", "kill", "--signal", "KILL", task, ok=False)  # it may have ended


@pytest.mark.full
class TestRestarts:
    def test_pods_outlast_containerd_and_skiff(self, server, api, containerd):
        """The container of "web" has an exec liveness probe, which cannot run without containerd."""
        pull_private_image(server)
        before, pid, count = resize_web(api), process_with(*WEB_PROCESS), restarts(api, "client")
        containerd.kill()
        assert not is_healthy(server)
        assert "MISS  CRI runtime" in server.skiff("check", ok=False).stdout
        api.wait("node", "node", lambda node: not is_ready(node))
        containerd.start()
        api.wait_condition("node", "node")
        server.kill()
        assert "CRI runtime" in server.skiff("image", "ls", ok=False).stderr
        kill_client(containerd, "sandbox", "container")
        server.start()
        wait_for_restart(api, "client", count)
        assert restarts(api, "client") == count + 1
        after = container_status(api.wait_ready("web"))
        for field in "containerID", "restartCount", "resources":
            assert after[field] == before[field]
        assert process_with(*WEB_PROCESS) == pid
        assert "ErrImageNeverPull" in server.run_script(PRIVATE)

    def test_killed_sandbox_is_replaced(self, api, containerd):
        count = restarts(api, "client")
        kill_client(containerd, "sandbox")
        wait_for_restart(api, "client", count)

    def test_pods_return_after_a_power_cut_if_skiff_starts_before_containerd(self, server, api, containerd):
        counts = {pod: restarts(api, pod) for pod in ("web", "client")}
        server.kill()
        containerd.end_all_processes()
        sh("findmnt -Rno TARGET --list /run | tail -n +2 | sort -r | xargs -r umount --lazy; rm -rf /run/*")
        sh("ip link del skiff0 && nft flush ruleset")
        server.begin()
        time.sleep(1)
        containerd.start()
        server.wait_until_ready()
        for pod, count in counts.items():
            wait_for_restart(api, pod, count)


@pytest.mark.full
@pytest.mark.isolated
class TestWithTheSystemCallsOfLinux54:
    """skiff recommends a CRI runtime for such a kernel."""

    @pytest.fixture(autouse=True)
    def old_kernel(self, server):
        server.options["preexec_fn"] = hide_calls_after_linux_5_4
        assert server.restart().run_script(BUSYBOX, "echo ran") == "ran"

    def test_ingress_is_served(self, server):
        server.kubectl("create", "ingress", "web", "--rule=/*=web:80")
        wait_for("the Ingress", lambda: "hello" in sh("curl -sm 5 http://127.0.0.1/ || true"))

    def test_full_image_disk_evicts_the_pod_with_the_largest_writable_layer(self, api):
        """Another pod has more on the node's own disk."""
        summary = api.expect(200, "GET", f"{KUBELET}/stats/summary")["node"]
        assert summary["runtime"]["imageFs"]["capacityBytes"] == 100 << 20 != summary["fs"]["capacityBytes"]
        fill = "busybox dd if=/dev/zero of={} bs=1M count={}; exec sleep 1000".format
        start_pods(api, pod_with("volume", EMPTY_DIR, fill("/v/file", 60)), busybox_pod("layer", fill("/file", 30)))
        wait_for("its size", lambda: pod_statistics(api)["layer"]["ephemeral-storage"]["usedBytes"] >= 30 << 20)
        disk = os.statvfs(IMAGE_DISK)
        (IMAGE_DISK / "other").write_bytes(bytes(disk.f_bavail * disk.f_frsize - (15 << 20)))
        wait_evicted(api, "layer")
        assert api.get("pod", "volume")["status"]["phase"] == "Running"

    def test_uninstall_removes_only_the_pods_of_the_node(self, server, containerd):
        containerd.ctr("containers", "create", f"docker.io/{BUSYBOX}", "foreign")
        server.stop()
        server.skiff("uninstall", "--yes")
        assert containerd.ctr("containers", "ls", "-q") == "foreign\n" and not process_with(*WEB_PROCESS)
        assert not list(CGROUPS.glob("*/skiff*/kubepods/**/pod*"))


@pytest.mark.full
@pytest.mark.isolated
def test_a_test_pod_in_a_hung_runtime_does_not_fail_the_shutdown(server, api, containerd):
    uid = api.expect(200, "POST", "/api/v1/nodes/node/proxy/test-pods", b"")["id"]
    query = "containers", "ls", "--quiet", f'labels."io.kubernetes.pod.uid"=={uid}'
    assert containerd.ctr(*query)
    containerd.process.send_signal(signal.SIGSTOP)
    try:
        server.stop()
    finally:
        containerd.process.send_signal(signal.SIGCONT)
    server.start()
    wait_for("the removal of the test pod", lambda: not containerd.ctr(*query))
