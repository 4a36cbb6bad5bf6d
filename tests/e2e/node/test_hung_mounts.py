"""A file system or a name server that does not respond stalls only the pods that use it.

`hung` is a FUSE mount whose daemon is stopped: callers block, but can be killed. `stuck` is a FUSE mount of that one, whose daemon has
accepted the requests: its callers cannot be killed."""
import concurrent.futures
import http.client
import os
import pathlib
import shutil
import signal
import socket
import subprocess

import pytest

import sandbox
from common import SKIFF, run, wait_for
from manifests import busybox_pod
from nodes import Server
from pods import KUBELET, claimed, host_path, local, pod_statistics, pod_with, start_pods, volume_and_claim
from pods import wait_evicted, wait_logged

pytestmark = pytest.mark.full  # it waits for the kubelet's timeouts
MANY = range(4)  # more than the shared pool has threads
HUNG, STUCK = pathlib.Path("/run/hung"), pathlib.Path("/run/stuck")
NEW_PODS = [f"{kind}{i}" for kind in ("checked", "plain", "part", "local") for i in MANY]
STUCK_PODS = [f"stuck{i}" for i in MANY]
FS_GROUP = {"securityContext": {"fsGroup": 7}}


def mount_fuse(source, point):
    point.mkdir()
    daemon = subprocess.Popen(
        ["bindfs", "-f", "--multithreaded", "-o", "attr_timeout=0,entry_timeout=0", source, point]
    )
    wait_for(f"the mount {point}", point.is_mount)
    return daemon


def bind_hung(point):
    os.mkdir(point)
    run("mount", "--bind", HUNG, point)


def pod_with_local_volume(api, name, path, **spec):
    api.create(*volume_and_claim(name, local(path)))
    return pod_with(name, claimed(name), **spec)


def provisioned_volume(name, path):
    volume, _ = volume_and_claim(name, local(path))
    volume["metadata"].update(labels={"skiff.io/node": "node"}, finalizers=["skiff.io/local-path"])
    return volume


def stop_between_requests(daemon):
    """The kernel cannot kill a thread whose request the daemon has already read, so the server could not exit."""
    connections = sandbox.directory()
    run("mount", "-t", "fusectl", "fusectl", connections)
    waiting = connections / str(os.minor(HUNG.stat().st_dev)) / "waiting"

    def stops_while_idle():
        daemon.send_signal(signal.SIGSTOP)
        os.waitpid(daemon.pid, os.WUNTRACED)
        if int(waiting.read_text()) == 0:
            return True
        daemon.send_signal(signal.SIGCONT)

    wait_for("an idle FUSE daemon", stops_while_idle)


@pytest.fixture(scope="module")
def daemon():
    if shutil.which("bindfs") is None or not os.path.exists("/dev/fuse"):
        pytest.skip("needs bindfs and /dev/fuse")
    files = sandbox.directory()
    for i in MANY:
        (files / f"d{i}").mkdir()
    run("truncate", "--size=1G", files / "large.log")
    daemon = mount_fuse(files, HUNG)
    mount_fuse(HUNG, STUCK)
    bind_hung("/var/log/remote")
    yield daemon
    daemon.kill()  # fails all requests, so that the server can stop


@pytest.fixture(scope="module")
def server(daemon):
    server = Server("--snapshot-dir", HUNG / "snapshots", name="node")
    resolver = server.write("resolv.conf", "nameserver 127.0.0.53\noptions timeout:30 attempts:5\n")
    run("mount", "--bind", resolver, "/etc/resolv.conf")
    with socket.socket(type=socket.SOCK_DGRAM) as name_server:
        name_server.bind(("127.0.0.53", 53))  # it never answers
        yield server.start_node()


@pytest.fixture(scope="module")
def api(server):
    """Its pods start while the mount still responds."""
    api, reader = server.api, "until test -e /tmp/go; do sleep 0.2; done; echo reading; cat /v/absent"
    start_pods(
        api,
        pod_with_local_volume(api, "healthy", sandbox.directory()),
        *(pod_with_local_volume(api, f"measured{i}", HUNG / f"d{i}") for i in MANY),
        *(pod_with(f"stuck{i}", host_path(STUCK / f"d{i}"), reader) for i in MANY),
        pod_with("limited", {"emptyDir": {"sizeLimit": "1Mi"}}),
    )
    # As a FUSE sidecar with Bidirectional propagation does.
    bind_hung(next(server.data.glob("kubelet/pods/*/volumes/kubernetes.io~empty-dir/v")) / "inner")
    return api


@pytest.fixture(scope="module", autouse=True)
def downloads(api, daemon):
    """Stops the daemon, and starts work of every kind that blocks. Returns the futures of unfinished log downloads."""
    responses = []
    for connection in (api.connect() for _ in MANY):
        connection.request("GET", f"{KUBELET}/logs/remote/large.log")
        responses.append(connection.getresponse())
        assert responses[-1].read(1) == b"\0"
    stop_between_requests(daemon)
    pool = concurrent.futures.ThreadPoolExecutor(2 * len(MANY))
    futures = [pool.submit(response.read) for response in responses]
    for i in MANY:
        pool.submit(api.request, "POST", f"{KUBELET}/images/import?path={HUNG}/{i}.tar", timeout=900)
        api.sh(f"stuck{i}", "echo > /tmp/go")
    api.sh("limited", "busybox dd if=/dev/zero of=/v/file bs=1M count=2")
    for i in MANY:
        wait_logged(api, f"stuck{i}", "reading")
        api.create(
            pod_with(f"checked{i}", host_path(HUNG / f"new{i}", type="DirectoryOrCreate")),
            pod_with(f"plain{i}", host_path(HUNG / f"d{i}")),
            pod_with(f"part{i}", host_path(HUNG), mount={"subPath": f"d{i}"}),
            pod_with_local_volume(api, f"local{i}", HUNG / f"d{i}", **FS_GROUP),
            busybox_pod(f"pulling{i}", container={"image": f"registry{i}.test/app:1"}),
            provisioned_volume(f"hung{i}", HUNG / f"d{i}"),
        )
    api.create(provisioned_volume("lost", sandbox.directory() / "lost"))
    api.delete("pod", *STUCK_PODS, wait=False)
    return futures


def check_other_work_proceeds(api, name):
    """Each of these blocks for ever if it shares threads with the blocked calls."""
    api.text("/openapi/v2")
    start_pods(api, pod_with_local_volume(api, name, sandbox.directory(), **FS_GROUP))
    assert api.sh(name, "echo in") == "in\n"
    api.delete("pod", name)


def wait_for_warnings(api):
    for name in NEW_PODS + STUCK_PODS:
        api.wait_list("event", fieldSelector=f"involvedObject.name={name},type=Warning,reason!=FailedScheduling")


def test_statistics_have_the_other_volumes(api):
    measured = {name for name, pod in pod_statistics(api).items() if any("pvcRef" in v for v in pod.get("volume", []))}
    assert measured & set(api.names("pod")) == {"healthy"}


def test_other_pods_run_before_and_after_the_stalled_ones_get_events(api):
    check_other_work_proceeds(api, "before")
    wait_for_warnings(api)
    check_other_work_proceeds(api, "after")


def check_commands_wait_alone(server):
    commands = [["image", "import", HUNG / f"d{i}/image.tar"] for i in MANY]
    commands.append(["snapshot", "save", server.files / "saved"])
    waiting = [subprocess.Popen([SKIFF, *args, "--data-dir", server.data]) for args in commands]
    check_other_work_proceeds(server.api, "beside-imports")
    wait_for_warnings(server.api)
    check_other_work_proceeds(server.api, "beside-snapshot")  # by now, all requests have arrived
    for process in waiting:
        assert process.poll() is None
        process.kill()


def test_limits_are_enforced_beside_a_hung_mount(api):
    wait_evicted(api, "limited")


def test_other_volumes_are_checked(api):
    api.wait("pv", "lost", lambda volume: "missing" in volume["metadata"]["annotations"].values())


def test_downloads_of_logs_fail(downloads):
    for download in downloads:
        assert isinstance(download.exception(), (http.client.IncompleteRead, ConnectionError))


@pytest.mark.isolated
def test_node_with_blocked_commands_deletes_pods_restarts_and_recovers(server, api, daemon):
    check_commands_wait_alone(server)
    api.delete("pod", "checked0", "plain0", "part0", "local0")
    server.stop(60)
    server.start()
    check_other_work_proceeds(api, "after-restart")
    daemon.send_signal(signal.SIGCONT)
    for name in NEW_PODS:
        if not name.endswith("0"):
            api.wait_ready(name)
    for name in STUCK_PODS:
        api.wait_gone("pod", name)
