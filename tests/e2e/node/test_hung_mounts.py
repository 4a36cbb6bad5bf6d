"""A file system or a name server that does not respond stalls only the pods that use it.

`hung` is a FUSE mount whose daemon is stopped: callers block, but can be killed. `stuck` is a FUSE mount of that one, whose daemon has
accepted the requests: its callers cannot be killed."""
import functools
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import tempfile

import harness
from harness import busybox_pod, check, wait_for

harness.fetch_kubectl()
if shutil.which("bindfs") is None or not os.path.exists("/dev/fuse"):
    harness.skip("needs bindfs and /dev/fuse")
harness.enter_namespace()
MANY = range(4)  # more than the shared pool has threads
HOME = pathlib.Path(tempfile.mkdtemp(prefix="skiff-e2e-fuse-"))
FILES, HUNG, STUCK = HOME / "files", HOME / "hung", HOME / "stuck"
daemons = []
clients = []
name_server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)


class Node(harness.Cluster):
    def remove(self):
        for daemon in daemons + clients:  # which fails all requests
            daemon.kill()
            daemon.wait()
        super().remove()
        for point in (STUCK, HUNG):
            subprocess.run(["umount", "-l", point], capture_output=True)
        shutil.rmtree(HOME)


node = Node(flags=["--snapshot-dir", str(HUNG / "snapshots")])


def mount(source, point):
    point.mkdir()
    daemons.append(
        subprocess.Popen(["bindfs", "-f", "--multithreaded", "-o", "attr_timeout=0,entry_timeout=0", source, point])
    )
    wait_for(f"the mount {point}", lambda: os.path.ismount(point))


def pod_with(name, source, script="sleep 1000", mount=None, container=None, **spec):
    fields = {"volumeMounts": [{"name": "v", "mountPath": "/v", **(mount or {})}], **(container or {})}
    return busybox_pod(name, script, fields, volumes=[{"name": "v", **source}], **spec)


def pod_with_local_volume(name, path, **spec):
    common = {"storageClassName": "", "accessModes": ["ReadWriteOnce"]}
    anywhere = {
        "required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}]}
    }
    return [
        {
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": {"name": name},
            "spec": {**common, "capacity": {"storage": "1Mi"}, "local": {"path": str(path)}, "nodeAffinity": anywhere},
        },
        {
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": {"name": name},
            "spec": {**common, "volumeName": name, "resources": {"requests": {"storage": "1Mi"}}},
        },
        pod_with(name, {"persistentVolumeClaim": {"claimName": name}}, **spec),
    ]


@functools.cache
def node_name():
    return node.json("get", "nodes")["items"][0]["metadata"]["name"]


def provisioned_volume(name, path):
    volume = pod_with_local_volume(name, path)[0]
    volume["metadata"].update(labels={"skiff.io/node": node_name()}, finalizers=["skiff.io/local-path"])
    return volume


def is_ready(*names):
    node.kubectl("wait", "--for=condition=Ready", *[f"pod/{name}" for name in names], "--timeout=100s")


def warned(names):
    events = node.json("get", "events", "--field-selector=type=Warning")["items"]
    missing = set(names) - {e["involvedObject"]["name"] for e in events if e["reason"] != "FailedScheduling"}
    warned.missing = missing
    return not missing


def check_other_work_proceeds(name):
    """Each of these blocks for ever if it shares threads with the blocked calls."""
    node.kubectl("get", "--raw=/openapi/v2", "--request-timeout=60s")
    (HOME / name).mkdir()
    node.apply(*pod_with_local_volume(name, HOME / name, securityContext={"fsGroup": 7}))
    is_ready(name)
    assert node.kubectl("exec", name, "--", "echo", "in").stdout == "in\n", "exec"
    node.kubectl("delete", "pod", name, "--timeout=60s")


def start():
    for i in MANY:
        (FILES / f"d{i}").mkdir(parents=True)
    mount(FILES, HUNG)
    mount(HUNG, STUCK)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/var/log"], check=True)
    os.mkdir("/var/log/remote")
    subprocess.run(["mount", "--bind", HUNG, "/var/log/remote"], check=True)
    with open(FILES / "large.log", "wb") as log:
        log.truncate(1 << 30)
    name_server.bind(("127.0.0.53", 53))  # it never answers
    (node.data / "resolv.conf").write_text("nameserver 127.0.0.53\noptions timeout:30 attempts:5\n")
    subprocess.run(["mount", "--bind", node.data / "resolv.conf", "/etc/resolv.conf"], check=True)
    node.start()
    node.import_busybox()
    wait_for("the ServiceAccount", lambda: node.kubectl("get", "sa", "default", ok=False).returncode == 0)
    (HOME / "healthy").mkdir()
    reader = "until test -e /tmp/go; do sleep 0.2; done; echo reading; cat /v/absent"
    node.apply(
        *pod_with_local_volume("healthy", HOME / "healthy"),
        *(item for i in MANY for item in pod_with_local_volume(f"measured{i}", HUNG / f"d{i}")),
        *(pod_with(f"stuck{i}", {"hostPath": {"path": str(STUCK / f"d{i}")}}, reader) for i in MANY),
        pod_with("limited", {"emptyDir": {"sizeLimit": "1Mi"}}),
    )
    is_ready("healthy", "limited", *(f"{kind}{i}" for kind in ("measured", "stuck") for i in MANY))
    # As a FUSE sidecar with Bidirectional propagation does.
    inner = next(node.data.glob("kubelet/pods/*/volumes/kubernetes.io~empty-dir/v")) / "inner"
    inner.mkdir()
    subprocess.run(["mount", "--bind", HUNG, inner], check=True)


NEW_PODS = [f"{kind}{i}" for kind in ("checked", "plain", "part", "local") for i in MANY]


def request_of_kubelet(verb, path, *args):
    url = f"/api/v1/nodes/{node_name()}/proxy/{path}"
    kubectl = [harness.tools_dir() / "kubectl", "--kubeconfig", node.kubeconfig]
    clients.append(
        subprocess.Popen([*kubectl, verb, "--raw", url, *args], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    )
    return clients[-1].stdout


def stop_daemon_between_requests(daemon, point):
    """The kernel cannot kill a thread whose request the daemon has already read, so the server could not exit."""
    connections = HOME / "connections"
    connections.mkdir()
    waiting = connections / str(os.minor(point.stat().st_dev)) / "waiting"

    def stops_while_idle():
        daemon.send_signal(signal.SIGSTOP)
        os.waitpid(daemon.pid, os.WUNTRACED)
        if int(waiting.read_text()) == 0:
            return True
        daemon.send_signal(signal.SIGCONT)
        return False

    subprocess.run(["mount", "-t", "fusectl", "fusectl", connections], check=True)
    try:
        wait_for("an idle FUSE daemon", stops_while_idle, 60)
    finally:
        subprocess.run(["umount", connections], check=True)


def the_mount_hangs():
    downloads = [request_of_kubelet("get", "logs/remote/large.log") for _ in MANY]
    assert all(download.read(1) for download in downloads), "a log is not served"
    stop_daemon_between_requests(daemons[0], HUNG)
    for i, download in enumerate(downloads):
        clients.append(subprocess.Popen(["cat"], stdin=download, stdout=subprocess.DEVNULL))
        request_of_kubelet("create", f"images/import?path={HUNG}/{i}.tar", "-f", "/dev/null")
    for i in MANY:
        node.kubectl("exec", f"stuck{i}", "--", "sh", "-c", "echo > /tmp/go")
    node.kubectl("exec", "limited", "--", "busybox", "dd", "if=/dev/zero", "of=/v/file", "bs=1M", "count=2")
    for i in MANY:
        wait_for("the blocked read", lambda: "reading" in node.kubectl("logs", f"stuck{i}").stdout)
    node.apply(
        *(
            item
            for i in MANY
            for item in (
                pod_with(f"checked{i}", {"hostPath": {"path": str(HUNG / f"new{i}"), "type": "DirectoryOrCreate"}}),
                pod_with(f"plain{i}", {"hostPath": {"path": str(HUNG / f"d{i}")}}),
                pod_with(f"part{i}", {"hostPath": {"path": str(HUNG)}}, mount={"subPath": f"d{i}"}),
                *pod_with_local_volume(f"local{i}", HUNG / f"d{i}", securityContext={"fsGroup": 7}),
                busybox_pod(f"pulling{i}", container={"image": f"registry{i}.test/app:1"}),
            )
        )
    )
    node.apply(
        *(provisioned_volume(f"hung{i}", HUNG / f"d{i}") for i in MANY), provisioned_volume("lost", HOME / "lost")
    )
    node.kubectl("delete", "pod", "--wait=false", *(f"stuck{i}" for i in MANY))


def statistics_have_the_other_volumes():
    name = node_name()
    summary = json.loads(
        node.kubectl("get", f"--raw=/api/v1/nodes/{name}/proxy/stats/summary", "--request-timeout=60s").stdout
    )
    measured = {pod["podRef"]["name"] for pod in summary["pods"] if pod.get("volume")}
    assert measured == {"healthy"}


def other_pods_go_on():
    check_other_work_proceeds("second")


def snapshots_and_imports_wait_alone():
    commands = [["image", "import", HUNG / f"d{i}/image.tar"] for i in MANY] + [["snapshot", "save", HOME / "saved"]]
    waiting = [
        subprocess.Popen([node.skiff, *args, "--data-dir", node.data], stderr=subprocess.DEVNULL) for args in commands
    ]
    try:
        check_other_work_proceeds("beside-imports")
        check_other_work_proceeds("beside-snapshot")  # by now, all requests have arrived
        assert all(process.poll() is None for process in waiting), "a command did not wait for the mount"
    finally:
        for process in waiting:
            process.kill()
            process.wait()


def stalled_pods_get_events():
    try:
        wait_for("the Events", lambda: warned([*NEW_PODS, *(f"stuck{i}" for i in MANY)]), 40, 0.5)
    except harness.Failure:
        raise harness.Failure(f"no Warning for {sorted(warned.missing)}") from None
    check_other_work_proceeds("third")


def limits_are_enforced_beside_a_hung_mount():
    wait_for("the eviction", lambda: node.json("get", "pod", "limited")["status"].get("reason") == "Evicted", 40, 0.5)


def other_volumes_are_checked():
    wait_for("the annotation", lambda: '"missing"' in node.kubectl("get", "pv", "lost", "-o", "json").stdout, 40, 0.5)


def downloads_of_logs_fail():
    wait_for("the end of the downloads", lambda: all(client.poll() for client in clients[: len(MANY)]))


def stalled_pods_can_be_deleted():
    node.kubectl("delete", "pod", "checked0", "plain0", "part0", "local0", "--timeout=60s")


def the_node_restarts():
    node.stop(60)
    assert node.process.returncode == 0, "the server did not stop in order"
    node.start()
    check_other_work_proceeds("fourth")


def all_recover_with_the_mount():
    daemons[0].send_signal(signal.SIGCONT)
    is_ready(*(name for name in NEW_PODS if not name.endswith("0")))
    wait_for("the removal of the stuck pods", lambda: "stuck" not in node.kubectl("get", "pods").stdout, 60, 0.5)


STEPS = [
    start,
    the_mount_hangs,
    statistics_have_the_other_volumes,
    other_pods_go_on,
    snapshots_and_imports_wait_alone,
    stalled_pods_get_events,
    limits_are_enforced_beside_a_hung_mount,
    other_volumes_are_checked,
    downloads_of_logs_fail,
    stalled_pods_can_be_deleted,
    the_node_restarts,
    all_recover_with_the_mount,
]
raise SystemExit(harness.run_steps("hung_mounts", STEPS, node))
