"""Exhausts the node's disk and inodes and a pod's PIDs, with eviction disabled. Events report it,
running pods are unaffected, and waiting pods start once resources are free."""
import contextlib
import itertools
import shutil

import pytest

from images import docker_archive, layer_of
from manifests import busybox_pod
from node_state import mount_tmpfs
from nodes import Server
from pods import container_status, start_pods, wait_logged


@pytest.fixture(scope="module")
def server():
    server = Server()
    for disk in "images", "runtime":
        mount_tmpfs(server.data / disk, "size=128m,nr_inodes=5000")
    no_eviction = {"imageGCHighThresholdPercent": 100, "evictionHard": {"memory.available": "1Mi"}}
    server.start_node(*server.kubelet_config(podPidsLimit=20, **no_eviction))
    start_pods(server.api, busybox_pod("bystander"))
    return server


def check_bystander(server):
    assert server.api.sh("bystander", "echo well") == "well\n"
    assert container_status(server.api.get("pod", "bystander"))["restartCount"] == 0


@contextlib.contextmanager
def filled(server, disk, content):
    filler = server.data / disk / "filler"
    filler.mkdir()
    with contextlib.suppress(OSError):
        for number in itertools.count():
            (filler / str(number)).write_bytes(content)
    yield
    check_bystander(server)
    shutil.rmtree(filler)


def test_import_fails_until_there_is_space(server, tmp_path):
    archive = tmp_path / "more.tar"
    docker_archive(archive, "local/more:1", ["sh"], layers=[layer_of(large=bytes(1 << 20))])
    with filled(server, "images", bytes(1 << 20)):
        refused = server.skiff("image", "import", archive, ok=False)
        assert refused.returncode != 0 and "space" in refused.stderr
    server.skiff("image", "import", archive)


@pytest.mark.isolated  # the removal of another test's pod would free inodes
def test_container_waits_for_inodes(server, api):
    with filled(server, "runtime", b""):
        api.create(busybox_pod("late"))
        api.wait_event("late", text="No space left")
    api.wait_ready("late")


def test_pod_exhausts_only_its_own_processes(server, api):
    api.create(busybox_pod("greedy", "(for i in $(seq 50); do sleep 1000 & done); exec sleep 1000"))
    wait_logged(api, "greedy", "can't fork")
    check_bystander(server)
    api.delete("pod", "greedy", gracePeriodSeconds=1)
