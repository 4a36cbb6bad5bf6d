"""`skiff up` and related commands: concurrent and multi-node clusters, as root and rootless, with
complete cleanup."""
import contextlib
import json
import os
import signal
import socket
import time

import pytest

import images
from api import is_ready
from common import GREEN, KUBERNETES, ROOT, SANITIZER, run, sh, text_of, wait_for
from local_clusters import THEIRS, LocalUser, fetch
from manifests import busybox_pod, manifest, service
from node_state import count_groups, state_dir
from nodes import Server

pytestmark = pytest.mark.long
WEB = ROOT / "configs/examples/web.yaml"
UNUSABLE = [
    "down other missing",
    "down other --all",
    "ls other",
    "up other extra",
    "up other --nodes 0",
    "up other --port 7000",
    "up other --address 127.0.0.2",
    "up other --sim-nodes 1",
    "up other -- --disable dns",
    "version extra",
    "up other --publish 8000:80",
    "up other --mounts /srv",
    "up other --labels node-3:a=b",
    "up new -- --data-dir /x",
    "up new -- --nonsense",
    "up new --manifests missing",
    "up new --mounts missing",
    "up new --address nowhere",
    "up new --publish 80:x",
    "up new --allow-host-ports x",
    "up new -f missing",
    "up new --labels node-1:a?=b",
    "up new --labels node-1:a!=b",
    "up new --wait soon",
    "down other -f",
    "image rm x -o json",
    "user rm jane -o json",
    "snapshot save -o json",
    "history -n default --cluster missing",
    "ls -o xml",
    "start other default",
    "status missing",
    "status other --context skiff",
    "status --context missing",
    "stop --context work",
    "image ls --context work",
    "image ls --name x",
    "check --context work",
    "support --cluster missing",
    "kubectl version extra",
    "kubectl config view extra",
    "kubectl config get-contexts missing",
    "kubectl get nodes -- missing",
    f"kubectl apply -f {WEB} extra",
    f"kubectl delete -f {WEB} pod/extra",
    f"kubectl label -f {WEB} pod/extra a=b",
]


def processes(text, *flags):
    return run("pgrep", *flags, "-f", text, ok=False).stdout.split()


def check_web_answers(user, name):
    """From a pod of this cluster."""
    pods = user.api(name).wait_list("pod", lambda pods: sum(map(is_ready, pods)) == 3, labelSelector="app=web")
    port = user.port(name, "default/web:80")
    assert wait_for(f"an answer from {name}", lambda: fetch(port)) in [pod["metadata"]["name"] for pod in pods]


def current_context(user):
    return user.kubectl("config current-context").stdout.strip()


@pytest.fixture(scope="module")
def user():
    """Has two clusters that run WEB."""
    user = LocalUser()
    assert '"default" is ready' in user.skiff("up").stdout
    older = "--emulated-version 1.34 --feature-gates HostnameOverride=true"
    assert '"other" is ready' in user.skiff(f"up other --nodes 2 {older}").stdout
    assert current_context(user) == "skiff-other"
    assert len(user.api("other").list("node")) == 2
    for name in "default", "other":
        user.api(name).create(WEB)
    for name in "default", "other":
        check_web_answers(user, name)
    user.skiff("user add jane --role view")
    return user


@pytest.fixture(scope="module")
def api(user):
    return user.api("other")


def test_each_cluster_has_its_version_and_gates(user, api):
    for name, version in ("default", KUBERNETES), ("other", "1.34"):
        for node in user.api(name).list("node"):
            assert node["status"]["nodeInfo"]["kubeletVersion"].startswith(f"v{version}.")
    assert api.create(busybox_pod("p", hostnameOverride="h"), dryRun="All")["spec"]["hostnameOverride"] == "h"


def check_nodes_report_their_own_usage(user, api):
    def usage(node):
        stats = api.get("node", node, subresource="proxy/stats/summary")["node"]
        return stats["cpu"]["usageCoreNanoSeconds"] / 1e9, stats["memory"]["workingSetBytes"] >> 20

    # Holds 100 MB, after a child process has used over a second of CPU time. The limit is inexact under load.
    script = "sh -c 'ulimit -t 2; while :; do :; done'; busybox dd if=/dev/zero bs=100M count=1 | (busybox head -c 1 > /dev/null; echo loaded; sleep 1000)"
    user.load()
    before = usage("node-1"), usage("node-2")
    host_cpu = sum(map(int, text_of("/proc/stat").split()[1:4])) / os.sysconf("SC_CLK_TCK")
    api.create(busybox_pod("load", script, nodeName="node-2"))
    api.wait_ready("load")
    wait_for("the load", lambda: "loaded" in api.logs("load"))
    idle_memory = usage("node-1")[1] - before[0][1]
    cpu, memory = (now - then for now, then in zip(usage("node-2"), before[1]))
    assert cpu > 0.9 and memory > 80 > idle_memory
    assert before[1][0] < host_cpu / 2, "a new agent reports the host's CPU time"
    assert "node-2" in user.kubectl("top nodes").stdout
    api.delete("pod", "load")
    assert usage("node-2")[0] >= before[1][0] + cpu, "the CPU counter has fallen"


@pytest.mark.full
def test_nodes_report_their_own_usage(user, api):
    check_nodes_report_their_own_usage(user, api)


def test_moved_ports_are_shown(user, api):
    ports = {"service": 31000, "pod": 7100, "gateway": 7200}
    container = {"name": "c", "image": "skiff/demo", "ports": [{"containerPort": 8080, "hostPort": 7100}]}
    gateway = {"gatewayClassName": "skiff", "listeners": [{"name": "web", "protocol": "HTTP", "port": 7200}]}
    with contextlib.ExitStack() as taken:
        for port in ports.values():
            taken.enter_context(socket.create_server(("127.0.0.1", port)))
        api.create(
            service("moved", "moved", [{"port": 80, "nodePort": 31000}], type="NodePort"),
            manifest("Pod", "moved", metadata={"labels": {"app": "moved"}}, spec={"containers": [container]}),
            manifest("Gateway", "moved", "gateway.networking.k8s.io/v1", spec=gateway),
        )
        for kind, port in ports.items():
            event = f"Port {port}/TCP is forwarded from 127.0.0.1:{port + 1} "
            api.wait_event("moved", text=event)
            assert event in user.kubectl(f"describe {kind} moved").stdout
            wait_for(kind, lambda: f"TCP/{port} 127.0.0.1:{port + 1}" in " ".join(user.skiff("status").stdout.split()))
        moved = json.loads(user.skiff("status -o json").stdout)["health"]["movedPorts"]
        assert {"port": "TCP/31000", "address": "127.0.0.1:31001", "target": "default/moved:80"} in moved
        api.wait_ready("moved")
        wait_for("a response from the pod", lambda: fetch(7101) == "moved")
    for kind in ports:
        api.delete(kind, "moved")
    wait_for("the ports to close", lambda: "moved" not in user.skiff("status").stdout)


@pytest.mark.parametrize(
    "line, key, count",
    [
        ("why POD", "nodes", 2),
        ("check", "checks", 5),
        ("check network", "checks", 2),
        ("check security", "checks", 5),
        ("version", "version", 5),
        ("snapshot ls", "items", 0),
        ("snapshot ls .", "items", 0),
        ("user ls", "items", 1),
        ("encryption status", "rootKeys", 1),
        ("image ls", "items", 1),
        ("status", "servers", 1),
    ],
)
def test_a_report_can_be_json(user, api, line, key, count):
    line = line.replace("POD", api.names("pod", labelSelector="app=web")[0])
    done = user.skiff(line + " -o json", ok=not line.startswith("check"))
    document = json.loads(done.stdout)
    assert len(document[key]) >= count and document.get("ok", True) == (done.returncode == 0)
    assert "expected json" in user.refused(line + " -o xml")


def test_no_snapshots_are_scheduled(user, api):
    assert json.loads(user.skiff("snapshot ls -o json").stdout)["everySeconds"] == 0


def test_nodes_are_added(user):
    user.skiff("up --nodes 2")
    assert len(user.api().list("node")) == 2
    user.skiff("kubectl config use-context skiff-other")


# 54 seconds are longer than the grace period for a node's heartbeat.
@pytest.mark.parametrize("seconds", [0, pytest.param(54, marks=pytest.mark.full)])
def test_a_pause_is_no_node_failure(user, api, seconds):
    user.skiff("pause other")
    assert " paused " in user.skiff("ls").stdout
    assert "skiff resume other" in user.refused("kubectl --context skiff-other get pods")
    time.sleep(seconds)
    user.skiff("resume other")
    assert " paused " not in user.skiff("ls").stdout
    check_web_answers(user, "other")
    events = api.list("event", fieldSelector="reason=NodeNotReady")
    assert all(event["source"]["component"] == "kubelet" for event in events)  # its own, from a start or a stop


def test_the_builtin_kubectl_agrees_with_kubectl(user, api):
    user.write("map.yaml", "{kind: ConfigMap, apiVersion: v1, metadata: {name: m}, data: {b: '<&>', a: é}}")
    user.kubectl("apply -f map.yaml")
    assert user.skiff("kubectl diff -f map.yaml").stdout == ""
    user.kubectl("create ingress web --rule=a.localhost/*=web:80,tls=secret --rule=/old=absent:http")
    api.wait("ingress", "web", lambda ingress: len(ingress["status"]["loadBalancer"].get("ingress", [])) == 2)
    assert (
        user.skiff("kubectl describe ingress web").stdout.split() == user.kubectl("describe ingress web").stdout.split()
    )


def test_a_crashed_server_is_restarted(user, api):
    def containers():
        return [pod["status"]["containerStatuses"][0]["containerID"] for pod in api.wait_list("pod")]

    def new_server():
        """Its children have the same command line until they execute their programs."""
        return set(processes(f"server --data-dir {data}", "--oldest")) - crashed

    data, before, crashed = user.clusters / "other/node-1", containers(), set()
    for _ in range(2):  # the second time just after its start
        (pid,) = wait_for("a new server", new_server, pause=0.02)
        # Until skiff has installed its handler, a sanitizer's would report SIGSEGV and exit with a code.
        os.kill(int(pid), signal.SIGKILL if SANITIZER and crashed else signal.SIGSEGV)
        crashed.add(pid)
    wait_for("a third server", new_server)
    wait_for("the agent", lambda: api.attempt("GET", "/api/v1/nodes/node-2/proxy/healthz").status == 200)
    check_web_answers(user, "other")
    assert containers() == before
    assert list(data.glob("crashes/crash-*.txt"))


def test_unusable_arguments_are_refused_and_change_nothing(user):
    before = user.skiff("ls").stdout, user.config.read_text()
    for line in UNUSABLE:
        assert user.refused(line)
    assert (user.skiff("ls").stdout, user.config.read_text()) == before


def check_down_leaves_nothing(user):
    marks = [state_dir(directory).rpartition("-")[2] for directory in user.clusters.glob("[!.]*")]

    def groups():
        return sum(count_groups(f"skiff-up-*-{mark}") for mark in marks)

    assert user.uid != 0 or groups(), "the cgroups of the running clusters are not found"
    user.skiff("down --all")
    assert "No clusters" in user.skiff("ls").stdout
    assert not list(user.clusters.glob("[!.]*"))
    user.skiff("cache prune")
    assert not user.clusters.exists()
    assert not processes(user.clusters)
    assert str(user.home) not in text_of("/proc/self/mounts")
    assert len(sh("ip -o link").splitlines()) == 1
    assert not groups()
    assert user.kubectl("config get-contexts -o name").stdout.split() == ["work"]
    assert "current-context is not set" in user.kubectl("config current-context", ok=False).stderr


@pytest.mark.isolated
def test_commands_follow_the_current_context_and_down_leaves_nothing(user):
    user.skiff("up --nodes 2")
    user.kubectl("config use-context work")
    for command in "pause", "resume", "down":
        assert "name one of: default other" in user.refused(command)
    # Here the context is called "skiff", like that of the cluster "default".
    assert (
        '"other"'
        in user.run("env", f"KUBECONFIG={user.clusters}/other/node-1/kubeconfig", user.binary, "resume").stdout
    )
    user.kubectl("config use-context skiff-other")
    for command in "pause", "resume", "down --context skiff-other":
        assert '"other"' in user.skiff(command).stdout
    assert "default " in user.skiff("ls").stdout
    assert current_context(user) == "skiff", "kubectl turned to a remote cluster"
    check_down_leaves_nothing(user)


class TestForeignEntriesInTheKubeconfig:
    @pytest.fixture
    def user(self):
        user = LocalUser()
        user.config.write_text(THEIRS.replace("work", "skiff").replace(": me", ": skiff-tour"))
        return user

    @staticmethod
    def view(user):
        return json.loads(user.kubectl("config view --raw -o json").stdout)

    def test_up_and_down_keep_them(self, user):
        before = self.view(user)
        user.skiff("up")
        user.kubectl("config set-context --current --namespace=mine")
        for line in "up --kubeconfig second", "up", "kubectl config set-context --current":
            user.skiff(line)
        assert "in mine namespace" in user.kubectl("get pods").stderr
        user.skiff("up tour")
        assert "already exists" in user.refused("tour")
        user.skiff("down default tour")
        assert self.view(user) == {**before, "current-context": ""} and not (user.home / "second").exists()

    @pytest.mark.full
    def test_down_and_a_server_keep_an_entry_that_now_refers_to_another_cluster(self, user):
        user.skiff("up")
        user.kubectl("config set-cluster skiff_2 --server=https://edge:6443")
        before = self.view(user)
        user.skiff("down default")
        assert self.view(user) == before

        server = Server("--disable", "kubelet,network,proxy", "--write-kubeconfig", user.config)
        for _ in range(2):
            server.start()
            user.kubectl("--context skiff_3 get namespaces")
            server.stop()
            (server.data / "pki/admin.crt").unlink()  # the entry must be recognized after a renewal
        after = self.view(user)
        for kind in "clusters", "users", "contexts":
            assert [entry for entry in after[kind] if entry["name"] != "skiff_3"] == before[kind]

    def test_the_tour_completes_beside_them(self, user):
        output = user.skiff("tour", timeout=300).stdout
        assert "Tour complete" in output and "deployment.apps/web recreated" in output


def check_opaque_directories(user, api):
    """In the image and made by the container, they depend on the mount option userxattr."""
    layers = ["app/old", "d/f"], ["app/.wh..wh..opq", "app/new"]
    image = user.load(*(images.layer(*map(images.entry, names)) for names in layers), name="opaque:1")
    script = "ls /app; ls /v/app; busybox rm -r /d && busybox mkdir /d && ls /d"
    container = {"image": image, "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    volumes = [{"name": "v", "image": {"reference": image}}]
    api.create(busybox_pod("opaque", script, container, volumes=volumes, restartPolicy="Never"))
    api.wait_phase("opaque", "Succeeded", "Failed")
    assert api.logs("opaque") == "new\nnew\n"


@pytest.mark.full
@pytest.mark.isolated
def test_a_rootless_cluster_works_and_leaves_nothing():
    user = LocalUser(12345)
    assert "Rootless mode:" in user.skiff("up mine --nodes 2").stdout
    api = user.api("mine")
    api.create(WEB)
    check_web_answers(user, "mine")
    wait_for("a green status", lambda: GREEN.search(user.skiff("status mine").stdout), 120)
    check_opaque_directories(user, api)
    check_nodes_report_their_own_usage(user, api)
    check_down_leaves_nothing(user)
