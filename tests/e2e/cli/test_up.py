"""`skiff up` and related commands: concurrent and multi-node clusters, as root and rootless, with
complete cleanup."""
import contextlib
import json
import os
import pathlib
import signal
import socket
import subprocess
import time

import harness
from harness import check, http_get, wait_for
from local_clusters import THEIRS, LocalCluster

harness.fetch_kubectl()
harness.enter_namespace()

WEB = str(harness.ROOT / "configs" / "examples" / "web.yaml")
local_cluster = LocalCluster()


def processes(text):
    done = subprocess.run(["pgrep", "-f", text], capture_output=True, text=True)
    return done.stdout.split()


def answers(who, name):
    port = wait_for(f"a port into {name}", lambda: who.port_of(name))

    def probe():
        try:
            return http_get("127.0.0.1", port, timeout=3)[1].strip()
        except OSError:
            return None

    return wait_for(f"an answer from {name}", probe)


def two_clusters_side_by_side():
    assert '"default" is ready' in local_cluster.up("up"), "no cluster"
    older = "--emulated-version", "1.34", "--feature-gates", "HostnameOverride=true"
    assert '"other" is ready' in local_cluster.up("up", "other", "--nodes", "2", *older), "no second cluster"
    assert local_cluster.kubectl("config", "current-context").strip() == "skiff-other", "another context is current"
    assert len(local_cluster.kubectl("get", "nodes", "-o", "name").split()) == 2, "not two nodes"
    for context in ("skiff", "skiff-other"):
        local_cluster.kubectl("--context", context, "apply", "-f", WEB)
    for context, name in (("skiff", "default"), ("skiff-other", "other")):
        wait_for(f"pods of {name}", lambda c=context: len(local_cluster.ready_pods(c)) == 3, 60)
        assert answers(local_cluster, name) in local_cluster.ready_pods(context), f"{name} is answered for by another cluster"


def each_has_its_version_and_gates():
    for context, version in ("skiff", harness.KUBERNETES), ("skiff-other", "1.34"):
        nodes = local_cluster.kubectl("--context", context, "get", "nodes", "--no-headers").splitlines()
        assert all(f" v{version}." in node for node in nodes), nodes
    overrides = json.dumps({"spec": {"hostnameOverride": "h"}})
    pod = local_cluster.kubectl("run", "p", "--image=i", "--overrides", overrides, "--dry-run=server", "-o", "json")
    assert '"hostnameOverride": "h"' in pod, "the gate is off"


def nodes_report_their_own_usage(who=local_cluster):
    def summary(node):
        return json.loads(who.kubectl("get", "--raw", f"/api/v1/nodes/{node}/proxy/stats/summary"))["node"]

    def usage(node):
        stats = summary(node)
        return stats["cpu"]["usageCoreNanoSeconds"] / 1e9, stats["memory"]["workingSetBytes"] >> 20

    archive = who.home / "load.tar"
    # Holds 100 MB, after a child process has used over a second of CPU time. The limit is inexact under load.
    script = "sh -c 'ulimit -t 2; while :; do :; done'; busybox dd if=/dev/zero bs=100M count=1 | (busybox head -c 1 > /dev/null; echo loaded; sleep 1000)"
    harness.docker_archive(archive, "load:1", ["sh", "-c", script])
    archive.chmod(0o644)
    who.up("image", "import", archive)
    before = usage("node-1"), usage("node-2")
    host_cpu = sum(map(int, harness.text_of("/proc/stat").split()[1:4])) / os.sysconf("SC_CLK_TCK")
    who.kubectl(
        "run",
        "load",
        "--image=load:1",
        "--overrides",
        json.dumps({"spec": {"nodeName": "node-2", "terminationGracePeriodSeconds": 0}}),
    )
    wait_for("the load", lambda: "loaded" in who.kubectl("logs", "load", ok=False), 60)
    (idle_cpu, idle_memory), (cpu, memory) = [
        [b - a for a, b in zip(then, usage(node))] for then, node in zip(before, ("node-1", "node-2"))
    ]
    assert cpu > 0.9 and memory > 80 > idle_memory, f"node-1: {idle_cpu} s, {idle_memory} MiB; node-2: {cpu} s, {memory} MiB"
    assert before[1][0] < host_cpu / 2, f"a new agent has used {before[1][0]} of the host's {host_cpu} CPU seconds"
    assert "node-2" in who.kubectl("top", "nodes"), "the Metrics API has no data"
    who.kubectl("delete", "pod", "load")
    assert usage("node-2")[0] >= before[1][0] + cpu, "the CPU counter has fallen"


def moved_ports_are_shown():
    with socket.create_server(("127.0.0.1", 31000)), socket.create_server(("127.0.0.1", 7100)), socket.create_server(
        ("127.0.0.1", 7200)
    ):
        local_cluster.kubectl("create", "service", "nodeport", "moved", "--tcp=80:8080", "--node-port=31000")
        local_cluster.kubectl("set", "selector", "service/moved", "run=moved")
        container = {"name": "c", "image": "skiff/demo", "ports": [{"containerPort": 8080, "hostPort": 7100}]}
        local_cluster.kubectl(
            "run", "moved", "--image=skiff/demo", "--overrides", json.dumps({"spec": {"containers": [container]}})
        )
        manifest = local_cluster.home / "gateway.yaml"
        manifest.write_text(
            "{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: moved}, "
            "spec: {gatewayClassName: skiff, listeners: [{name: web, protocol: HTTP, port: 7200}]}}"
        )
        local_cluster.kubectl("apply", "-f", manifest)
        for kind, port in (("service", 31000), ("pod", 7100), ("gateway", 7200)):
            event = f"Port {port}/TCP is forwarded from 127.0.0.1:{port + 1} "
            wait_for(f"an Event on the {kind}", lambda: event in local_cluster.kubectl("describe", kind, "moved"))
            wait_for(
                f"the {kind} in skiff status",
                lambda: f"TCP/{port} 127.0.0.1:{port + 1}" in " ".join(local_cluster.up("status").split()),
            )
        moved = json.loads(local_cluster.up("status", "-o", "json"))["health"]["movedPorts"]
        assert {"port": "TCP/31000", "address": "127.0.0.1:31001", "target": "default/moved:80"} in moved
        local_cluster.kubectl("wait", "--for=condition=Ready", "pod/moved")

        def reaches_the_pod():
            with contextlib.suppress(OSError):  # without a probe, it is ready before it listens
                return http_get("127.0.0.1", 7101)[1].strip() == "moved"

        wait_for("a response from the pod", reaches_the_pod)
    local_cluster.kubectl("delete", "service,pod,gateway", "moved")
    wait_for("the ports to close", lambda: "moved" not in local_cluster.up("status"))


def reports_can_be_json():
    local_cluster.up("user", "add", "jane", "--role", "view")
    pod = local_cluster.ready_pods("skiff-other")[0]
    for line, key, count in (
        (f"why {pod}", "nodes", 2),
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
    ):
        done = local_cluster.run(local_cluster.skiff, *line.split(), "-o", "json", ok=not line.startswith("check"))
        document = json.loads(done.stdout)
        assert len(document[key]) >= count and document.get("ok", True) == (done.returncode == 0), f"{line}: {done.stdout}"
        refused = local_cluster.run(local_cluster.skiff, *line.split(), "-o", "xml", ok=False)
        assert refused.returncode == 1 and "expected json" in refused.stderr, f"{line} -o xml: {refused.stderr}"


def nodes_are_added():
    local_cluster.up("up", "--nodes", "2")
    assert len(local_cluster.kubectl("--context", "skiff", "get", "nodes", "-o", "name").split()) == 2, "no second node"


def paused_and_resumed():
    local_cluster.up("pause", "other")
    assert " paused " in local_cluster.up("ls"), "not paused"
    refused = local_cluster.run(local_cluster.skiff, "kubectl", "--context", "skiff-other", "get", "pods", ok=False)
    assert "skiff resume other" in refused.stderr
    time.sleep(44)  # longer than the grace period for a node's heartbeat
    local_cluster.up("resume", "other")
    assert " paused " not in local_cluster.up("ls"), "not resumed"
    assert answers(local_cluster, "other") in local_cluster.ready_pods("skiff-other"), "it does not go on"
    assert "NodeNotReady" not in local_cluster.kubectl("--context", "skiff-other", "get", "events"), "the pause counted as a node failure"


def the_builtin_kubectl_agrees_with_kubectl():
    manifest = local_cluster.home / "map.yaml"
    manifest.write_text("{kind: ConfigMap, apiVersion: v1, metadata: {name: m}, data: {b: '<&>', a: é}}")
    local_cluster.kubectl("apply", "-f", manifest)
    assert local_cluster.up("kubectl", "diff", "-f", manifest) == "", "diff finds a change in what kubectl applied"
    local_cluster.kubectl(
        "create", "ingress", "web", "--rule=a.localhost/*=web:80,tls=secret", "--rule=/old=absent:http"
    )
    wait_for("an address", lambda: "127.0.0.1" in local_cluster.kubectl("get", "ingress", "web"))
    ours, theirs = local_cluster.up("kubectl", "describe", "ingress", "web"), local_cluster.kubectl(
        "describe", "ingress", "web"
    )
    assert ours.split() == theirs.split(), ours + theirs


def crashed_server_is_restarted():
    data = local_cluster.data / "skiff" / "clusters" / "other" / "node-1"
    containers = ["--context", "skiff-other", "get", "pods", "-o", "jsonpath={..containerID}"]
    before = local_cluster.kubectl(*containers)
    crashed = set()
    for _ in range(2):  # the second time just after its start
        (pid,) = wait_for("a new server", lambda: set(processes(f"server --data-dir {data}")) - crashed, pause=0.02)
        os.kill(int(pid), signal.SIGSEGV)
        crashed.add(pid)
    wait_for("the API", lambda: local_cluster.kubectl(*containers, ok=False) == before, 60)
    assert answers(local_cluster, "other") in local_cluster.ready_pods("skiff-other"), "the pods do not answer"
    assert local_cluster.kubectl(*containers) == before, "containers were replaced"
    assert list(data.glob("crashes/crash-*.txt")), "no crash report"


def unusable_arguments_are_refused():
    before = local_cluster.up("ls"), local_cluster.config.read_text()
    for line in (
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
    ):
        done = local_cluster.run(local_cluster.skiff, *line.split(), ok=False)
        assert done.returncode == 1 and done.stderr, f"skiff {line} was accepted"
    assert (local_cluster.up("ls"), local_cluster.config.read_text()) == before, "a refused command changed something"


def commands_follow_the_current_context():
    local_cluster.kubectl("config", "use-context", "work")
    for command in ("pause", "resume", "down"):
        assert "name one of: default other" in local_cluster.run(local_cluster.skiff, command, ok=False).stderr, f"{command} guessed a cluster"
    # Here the context is called "skiff", like that of the cluster "default".
    own = local_cluster.data / "skiff/clusters/other/node-1/kubeconfig"
    assert '"other"' in local_cluster.run("env", f"KUBECONFIG={own}", local_cluster.skiff, "resume").stdout, "the context was matched by name"
    local_cluster.kubectl("config", "use-context", "skiff-other")
    for command in ("pause", "resume", "down --context skiff-other"):
        assert '"other"' in local_cluster.up(*command.split()), f"{command} chose another cluster"
    assert "default " in local_cluster.up("ls"), "the default cluster is gone"
    assert local_cluster.kubectl("config", "current-context").strip() == "skiff", "kubectl turned to a remote cluster"


def foreign_entries_are_kept():
    def view():
        return json.loads(local_cluster.kubectl("config", "view", "--raw", "-o", "json"))

    local_cluster.config.write_text(THEIRS.replace("work", "skiff").replace(": me", ": skiff-tour"))
    before = view()
    local_cluster.up("up")
    local_cluster.kubectl("config", "set-context", "--current", "--namespace=mine")
    local_cluster.up("up", "--kubeconfig", "second")
    local_cluster.up("up")
    local_cluster.up("kubectl", "config", "set-context", "--current")
    assert "in mine namespace" in local_cluster.run(local_cluster.kubectl_file, "get", "pods").stderr, "the namespace was reset"
    local_cluster.up("up", "tour")
    assert "already exists" in local_cluster.run(local_cluster.skiff, "tour", ok=False).stderr, "the tour took over a cluster"
    local_cluster.up("down", "default", "tour")
    assert view() == before and not (local_cluster.home / "second").exists(), f"the kubeconfigs were not restored: {view()}"

    local_cluster.up("up")
    local_cluster.kubectl("config", "set-cluster", "skiff_2", "--server=https://edge:6443")
    before = view()
    local_cluster.up("down", "default")
    assert view() == before, "entries that now refer to another cluster were removed"

    server = harness.Cluster(
        flags=["--disable", "kubelet,network,proxy", "--write-kubeconfig", str(local_cluster.config)]
    )
    try:
        for _ in range(2):
            server.start()
            local_cluster.kubectl("--context", "skiff_3", "get", "namespaces")
            server.stop()
            (server.data / "pki/admin.crt").unlink()  # the entry must be recognized after a renewal
    finally:
        server.remove()
    for kind in ("clusters", "users", "contexts"):
        assert [e for e in view()[kind] if e["name"] != "skiff_3"] == before[kind], f"--write-kubeconfig changed other {kind}"


def the_tour():
    output = local_cluster.up("tour", seconds=300)
    assert "Tour complete" in output and "deployment.apps/web recreated" in output, output


def nothing_is_left(who=None):
    who = who or local_cluster
    clusters = who.data / "skiff" / "clusters"
    marks = [harness.state_dir(directory).rpartition("-")[2] for directory in clusters.iterdir()]

    def groups():
        return sum(harness.count_groups(f"skiff-up-*-{mark}") for mark in marks)

    assert who.uid != 0 or groups(), "the cgroups of the running clusters are not found"
    who.up("down", "--all")
    assert "No clusters" in who.up("ls"), "a cluster is left"
    assert not clusters.exists(), f"files are left: {list(clusters.rglob('*'))[:5]}"
    assert not processes(str(clusters)), "processes are left"
    mounts = [line for line in open("/proc/self/mounts") if str(who.home) in line]
    assert not mounts, f"mounts are left: {mounts}"
    links = subprocess.run(["ip", "-o", "link"], capture_output=True, text=True).stdout.splitlines()
    assert len(links) == 1, f"links are left: {links}"
    assert not groups(), "cgroups are left"
    assert who.kubectl("config", "get-contexts", "-o", "name").split() == ["work"], "contexts are left"
    assert who.kubectl("config", "current-context").strip() == "work", "another context than before is current"


def without_root():
    uid = 12345
    able = subprocess.run(["unshare", "-Ur", "true"], capture_output=True, user=uid, group=uid, extra_groups=[])
    if able.returncode != 0:
        harness.skip_case("this machine gives users no namespaces")
        return
    user = LocalCluster(uid)
    try:
        output = user.up("up", "mine", "--nodes", "2")
        assert "Rootless mode:" in output
        user.kubectl("apply", "-f", readable(user))
        wait_for("pods", lambda: len(user.ready_pods("skiff-mine")) == 3, 60)
        assert answers(user, "mine") in user.ready_pods("skiff-mine"), "no answer"
        wait_for("a green status", lambda: "Nothing needs attention" in user.up("status", "mine"), 120, 0.5)
        overlay_without_root(user)
        nodes_report_their_own_usage(user)
        nothing_is_left(user)
    finally:
        user.remove()


def overlay_without_root(user):
    """Opaque directories, in the image and made by the container, depend on the mount option userxattr."""
    archive = user.home / "image.tar"
    layers = [
        harness.layer_of(**dict.fromkeys(names, b"")) for names in (["app/old", "d/f"], ["app/.wh..wh..opq", "app/new"])
    ]
    harness.docker_archive(
        archive,
        "opaque:1",
        ["sh", "-c", "ls /app; ls /v/app; busybox rm -r /d && busybox mkdir /d && ls /d"],
        layers=[harness.busybox_rootfs(), *layers],
    )
    archive.chmod(0o644)
    user.up("image", "import", archive)
    spec = {
        "volumes": [{"name": "v", "image": {"reference": "opaque:1"}}],
        "containers": [{"name": "c", "image": "opaque:1", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}],
    }
    user.kubectl("run", "opaque", "--image=opaque:1", "--restart=Never", "--overrides", json.dumps({"spec": spec}))
    wait_for(
        "the pod's end",
        lambda: user.kubectl("get", "pod/opaque", "-o=jsonpath={.status.phase}") in ("Succeeded", "Failed"),
    )
    output = user.kubectl("logs", "opaque")
    assert output == "new\nnew\n"


def readable(user):
    copy = user.home / "web.yaml"
    copy.write_text(pathlib.Path(WEB).read_text())
    copy.chmod(0o644)
    return copy


STEPS = [
    two_clusters_side_by_side,
    each_has_its_version_and_gates,
    nodes_report_their_own_usage,
    moved_ports_are_shown,
    reports_can_be_json,
    nodes_are_added,
    paused_and_resumed,
    the_builtin_kubectl_agrees_with_kubectl,
    crashed_server_is_restarted,
    unusable_arguments_are_refused,
    commands_follow_the_current_context,
    nothing_is_left,
    foreign_entries_are_kept,
    the_tour,
    without_root,
]
raise SystemExit(harness.run_steps("up", STEPS, local_cluster))
