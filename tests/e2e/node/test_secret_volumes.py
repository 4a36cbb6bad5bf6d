"""Secrets and tokens of pods stay in memory on a host whose /run is on a disk."""
import pathlib

import pytest

import sandbox
from api import is_ready
from common import run, sh, wait_for
from cri_node import CRI, CriRuntime
from local_clusters import LocalUser
from manifests import busybox_pod, manifest
from node_state import end_pods
from nodes import Server

VOLUMES = {
    "secret": {"secret": {"secretName": "words"}},
    "projected": {"projected": {"sources": [{"secret": {"name": "words"}}, {"serviceAccountToken": {"path": "t"}}]}},
    "memory": {"emptyDir": {"medium": "Memory"}},
}


def put_run_on_disk():
    """Returns the directory below the /run that it mounts, without the mounts in that."""
    directory = sandbox.directory()
    assert sh(f"stat -fc %T {directory}").strip() != "tmpfs", "the sandbox has no disk, so this test proves nothing"
    run("mount", "--bind", directory, "/run")
    run("mount", "--make-private", "/run")
    return directory


@pytest.fixture
def disk():
    return put_run_on_disk()


def start_reader(api):
    api.create(manifest("Secret", "words", stringData={"word": "canary-first"}))
    return start_pod(api)


def start_pod(api):
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in VOLUMES]
    container = {"envFrom": [{"secretRef": {"name": "words"}}], "volumeMounts": mounts}
    volumes = [{"name": name, **source} for name, source in VOLUMES.items()]
    api.create(busybox_pod("reader", "cp /secret/word /memory; exec sleep 1000", container, volumes=volumes))
    return api.wait_ready("reader")


def check_update(api):
    api.patch("secret", "words", {"stringData": {"word": "canary-second"}})
    read = "reader", "cat", "/secret/word", "/projected/word"
    wait_for("the update", lambda: api.exec(*read, ok=False).stdout == "canary-second" * 2)
    assert api.sh("reader", "echo $word") == "canary-first\n"
    assert api.get("pod", "reader")["status"]["containerStatuses"][0]["restartCount"] == 0


def files_with_secrets(*roots):
    """Tokens start with eyJ."""
    search = "-xdev", "-type", "f", "-exec", "grep", "-lE", "canary-|^eyJ", "{}", "+"
    return run("find", *roots, *search, ok=False).stdout.split()


@pytest.mark.isolated
def test_nothing_reaches_the_disk_across_a_restart(disk):
    server = Server().start_node()
    start_reader(server.api)
    assert not files_with_secrets(disk, server.data / "kubelet", server.data / "runtime")
    assert files_with_secrets(f"{server.state}/volumes"), "the search does not work"
    check_update(server.restart().api)
    assert not files_with_secrets(disk, server.data / "kubelet", server.data / "runtime")
    server.api.delete("pod", "reader", gracePeriodSeconds=0)
    wait_for("the removal", lambda: not files_with_secrets(f"{server.state}/volumes"))


@pytest.mark.full
def test_a_failed_start_does_not_quote_a_secret(server, api):
    api.create(manifest("Secret", "words", stringData={"word": "canary-first"}))
    server.load(name="no-entrypoint:1", command=[])
    cases = {
        "searched": {"command": ["login $(word)"]},
        "path": {"command": ["/bin/login $(word)"]},
        "argument": {"image": "no-entrypoint:1", "command": None, "args": ["login $(word)"]},
    }
    for name, fields in cases.items():
        container = {"envFrom": [{"secretRef": {"name": "words"}}], **fields}
        api.create(busybox_pod(name, "", container, restartPolicy="Never"))
    for name in cases:
        pod = api.wait("pod", name, lambda pod: pod["status"]["phase"] == "Failed")
        event = api.wait_event(name, "Failed")
        assert "canary" not in f"{pod} {event}" and "login $(word)" in event["message"]
    assert not files_with_secrets(server.state + "/sandboxes", server.data / "runtime") and "canary" not in server.log()


@pytest.mark.full
@pytest.mark.isolated
@pytest.mark.parametrize("uid", [0, 65534])
def test_nothing_reaches_the_disk_of_a_local_cluster(disk, uid):
    user = LocalUser(uid)
    user.skiff("up")
    user.load()
    api = user.api()
    start_reader(api)
    assert api.sh("reader", "stat -fc %T /secret /projected /memory").split() == ["tmpfs"] * 3
    kubelets, runtimes = (list(user.clusters.glob(f"default/*/{name}")) for name in ("kubelet", "runtime"))
    assert kubelets and runtimes
    assert not files_with_secrets(disk, *kubelets, *runtimes)


@pytest.mark.full
@pytest.mark.isolated
def test_a_node_without_a_place_for_the_tmpfs_runs_no_pods(disk):
    server = Server()
    pathlib.Path(server.state).mkdir()
    pathlib.Path(server.state, "volumes").touch()
    server.start()
    wait_for("the warning", lambda: f"{server.state}/volumes" in server.skiff("status", ok=False).stdout)
    assert not server.api.list("nodes")


def is_reported(server):
    return "Secret volumes on disk" in str(server.api.list("nodes")[0]["metadata"]["annotations"])


def as_earlier_release(server, disk):
    """Leaves a stopped server with a running pod as 0.2.0 would, which mounted no tmpfs."""
    volumes = pathlib.Path(server.state) / "volumes"
    on_disk = disk / volumes.relative_to("/run") / "pods"
    on_disk.mkdir()
    run("mount", "--mkdir", "--bind", on_disk, volumes / "pods")
    start_reader(server.api)
    server.stop()
    for config in volumes.parent.glob("sandboxes/*/containers/*/config.json"):
        run("cp", "--remove-destination", config.resolve(), config)
    run("umount", "--lazy", volumes)
    assert files_with_secrets(on_disk)


@pytest.mark.full
@pytest.mark.isolated
def test_running_pods_keep_the_volumes_of_an_earlier_release(disk):
    server = Server().start_node()
    as_earlier_release(server, disk)
    check_update(server.start().api)
    wait_for("the warning", lambda: is_reported(server))
    server.api.delete("pod", "reader", gracePeriodSeconds=0)
    start_pod(server.api)
    wait_for("the removal", lambda: not files_with_secrets(disk))
    wait_for("the end of the warning", lambda: not is_reported(server))


@pytest.mark.full
@pytest.mark.isolated
def test_a_pod_that_starts_again_leaves_the_disk(disk):
    server = Server().start_node()
    as_earlier_release(server, disk)
    end_pods(server.state)
    api = server.start().api
    api.wait("pod", "reader", lambda pod: pod["status"]["containerStatuses"][0]["restartCount"] and is_ready(pod))
    assert api.sh("reader", "cat /secret/word") == "canary-first"
    assert not files_with_secrets(disk)


@pytest.mark.full
@pytest.mark.isolated
def test_a_cri_runtime_gets_volumes_in_memory():
    containerd = CriRuntime()
    disk = put_run_on_disk()
    run("mount", "--make-shared", "/run")
    containerd.start().import_images()
    api = Server(*CRI).start().api
    api.wait("serviceaccount", "default")
    start_reader(api)
    assert api.sh("reader", "stat -fc %T /secret /projected /memory").split() == ["tmpfs"] * 3
    assert not files_with_secrets(*disk.glob("skiff*"))
