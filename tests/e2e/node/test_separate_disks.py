"""Volumes, images and logs on disks of their own are watched, reported and freed, without evictions that free nothing."""
import os
import pathlib

import pytest

import sandbox
from api import condition
from clusters import wait_for_status
from common import sh, wait_for
from manifests import busybox_pod, manifest
from nodes import Server
from pods import claim, claimed, pod_with, start_pods

pytestmark = pytest.mark.full
LOGS, CLASS_DISK = pathlib.Path("/var/log/pods"), pathlib.Path("/run/disk")


@pytest.fixture(scope="module")
def server():
    server, linked = Server("--local-storage-paths", CLASS_DISK, name="node"), sandbox.directory()
    for directory in linked, CLASS_DISK, LOGS, server.data / "images":
        sh(f"mkdir -p {directory} && mount -t tmpfs -o size=100m tmpfs {directory}")
    (server.data / "storage").symlink_to(linked)
    server.start_node(*server.kubelet_config(containerLogMaxSize="10Ki"))
    fields = {"provisioner": "skiff.io/local-path", "volumeBindingMode": "WaitForFirstConsumer"}
    parameters = {"nodePath": str(CLASS_DISK)}
    server.api.create(manifest("StorageClass", "other", "storage.k8s.io/v1", parameters=parameters, **fields))
    return server


def fill(directory):
    sh(f"! cat /dev/zero > {directory}/filler")


def use_claim(api, storage_class):
    api.create(claim(storage_class, storageClassName=storage_class))
    start_pods(api, pod_with(storage_class, claimed(storage_class)))
    return api.get("pvc", storage_class)["spec"]["volumeName"]


@pytest.mark.parametrize("full, spare", [("local-path", "other"), ("other", "local-path")])
def test_a_deleted_claim_frees_only_its_full_disk(server, api, full, spare):
    disks = {"local-path": server.data / "storage", "other": CLASS_DISK}
    volumes = {name: use_claim(api, name) for name in (spare, full)}
    fill(disks[full] / volumes[full])
    wait_for_status(server, f"volumes in {disks[full]} is low on space")
    assert condition(api.get("node", "node"), "DiskPressure")["status"] == "False"
    for name, volume in volumes.items():
        api.delete("pod", name)
        api.delete("pvc", name)
        api.wait_gone("pv", volume)
    wait_for("free space", lambda: os.statvfs(disks[full]).f_bavail)
    api.wait("node", "node", lambda node: "low on space" not in str(node["metadata"]["annotations"]))
    assert list(disks[spare].glob(f".released/*{volumes[spare]}"))


def test_a_full_log_disk_loses_its_rotated_logs(server, api):
    start_pods(api, busybox_pod("talker", "busybox seq 600; exec sleep 1000"))
    wait_for("the output", lambda: "600" in api.logs("talker"))
    assert list(LOGS.glob("*/box/0.log.*"))
    fill(LOGS)
    wait_for_status(server, f"logs in {LOGS} is low on space")
    assert not list(LOGS.glob("*/box/0.log.*")) and "600" in api.logs("talker")
    (LOGS / "filler").unlink()


@pytest.mark.isolated
def test_a_full_image_disk_loses_its_unused_images(server, api):
    def image_bytes():
        return api.expect(200, "GET", "/api/v1/nodes/node/proxy/stats/summary")["node"]["runtime"]["imageFs"]

    start_pods(api, busybox_pod("bystander"))
    for command in "old", "new":
        server.load(name="replaced:1", command=[command])
    assert image_bytes()["capacityBytes"] == 100 << 20
    fill(server.data / "images")
    wait_for_status(server, "images is low on space", "DiskPressure")
    wait_for("the minimum age of an image", lambda: "removed image to free disk space" in server.log(), 300)
    assert api.get("pod", "bystander")["status"]["phase"] == "Running"
