"""A data directory whose disk is not mounted never becomes a new cluster."""
import os
import re
import shutil

import pytest

import loop_disks
import sandbox
from common import run, wait_for
from manifests import manifest
from nodes import API_ONLY, Agent, Server
from pods import claim_and_pod
from systemd_machines import SystemdMachine


def mount(disk):
    run("mount", "-o", "loop", f"{disk}.img", disk)


@pytest.fixture
def disk(tmp_path):
    (tmp_path / "disk").mkdir()
    loop_disks.mount_new(tmp_path / "disk")
    return tmp_path / "disk"


def used_server(data):
    server = Server(*API_ONLY)
    server.data = data
    server.start().api.create(manifest("ConfigMap", "kept"))
    server.stop()
    return server


def has_its_data(server):
    found = server.start().api.find("configmap", "kept")
    server.stop()
    return bool(found)


def record_in(error):
    return re.search(r"or remove (\S+) to start", error)[1]


@pytest.mark.parametrize("layout", ["whole disk", "subdirectory", "link"])
def test_a_server_starts_only_once_its_disk_is_mounted(disk, layout):
    data = disk if layout == "whole disk" else disk / "sub/skiff"
    if layout == "link":
        data.mkdir(parents=True)
        disk.with_name("link").symlink_to(data)
    server = used_server(disk.with_name("link") if layout == "link" else data)
    loop_disks.unmount(disk)
    agent = Agent("--server", "https://127.0.0.1:1", "--token", "chosen-for-the-agents")
    agent.data = data
    for error in server.refused(), agent.refused(), server.skiff("uninstall", ok=False).stderr:
        assert f"its disk is not mounted at {disk};" in error
    assert not os.listdir(disk)
    mount(disk)
    assert has_its_data(server)


def test_a_move_to_a_disk_and_back_never_uses_the_older_copy(disk):
    server = Server(*API_ONLY).start()
    server.stop()
    run("cp", "-a", f"{server.data}/.", disk)
    run("mount", "--bind", disk, server.data)
    used_server(server.data)
    run("umount", server.data)
    assert "not mounted" in server.refused()
    shutil.rmtree(server.data)
    run("cp", "-a", disk, server.data)
    assert has_its_data(server)
    shutil.rmtree(server.data)
    assert not has_its_data(server), "the record has outlived the move"


def test_a_directory_that_was_deleted_or_uninstalled_starts_anew(disk):
    server = used_server(disk / "skiff")
    shutil.rmtree(server.data)
    assert not has_its_data(server)
    server.skiff("uninstall", "--keep-data")
    loop_disks.unmount(disk)
    record = record_in(server.refused())
    mount(disk)
    server.skiff("uninstall")
    assert not os.path.exists(record) and os.listdir(disk) == ["lost+found"]


def test_another_disk_needs_consent(disk):
    server = used_server(disk)
    loop_disks.unmount(disk)
    loop_disks.mount_new(disk)
    assert "but another file system is" in (error := server.refused())
    os.unlink(record_in(error))
    assert not has_its_data(server)


def test_a_temporary_directory_leaves_no_record():
    server = used_server(sandbox.directory())
    assert not any(str(server.data) in record.read_text() for record in sandbox.DISK_RECORDS.iterdir())


@pytest.mark.full
def test_a_service_waits_for_a_late_mount():
    box, mounting = SystemdMachine("box"), "mount --bind /var/lib/volume /media/disk"
    box.shell(f"mkdir /var/lib/volume /media/disk; {mounting}")
    box.shell(
        f"skiff install -- --data-dir /media/disk/skiff {' '.join(API_ONLY)}; skiff kubectl create configmap kept"
    )
    box.shell("systemctl stop skiff; umount /media/disk; systemctl start skiff")
    wait_for("the cause", lambda: "not mounted" in box.shell("skiff status 2>&1 || true"))
    assert "not mounted" in box.shell("skiff install 2>&1 || true")
    assert not box.shell(f"ls -A /media/disk; {mounting}")
    wait_for("the server", lambda: box.shell("skiff kubectl get configmap kept || true"))


def test_a_server_also_waits_for_the_disk_of_its_images(disk):
    server = Server(*API_ONLY).start()
    server.stop()
    (server.data / "images").symlink_to(disk)
    used_server(server.data)
    loop_disks.unmount(disk)
    assert f"its disk is not mounted at {disk};" in server.refused()
    loop_disks.mount_new(disk)  # a blank one will do
    assert has_its_data(server)


@pytest.mark.full
@pytest.mark.isolated
def test_a_new_volume_waits_for_its_disk(disk):
    server = Server("--default-local-storage-path", disk / "volumes").start_node()
    wait_for("the record", lambda: list(server.data.glob("kubelet/storage-disks/*")))
    server.stop()
    loop_disks.unmount(disk)
    api = server.start().api
    api.create(*claim_and_pod("app"))
    api.wait_list("event", lambda events: f"is not mounted at {disk};" in str(events))
    assert not os.listdir(disk)
    mount(disk)
    api.wait_ready("app")
    assert list(disk.glob("volumes/pvc-*"))


def test_a_machine_from_a_disk_image_waits_for_any_disk(disk):
    server = used_server(disk / "skiff")
    server.skiff("generalize")
    loop_disks.unmount(disk)
    assert f"its disk is not mounted at {disk};" in server.refused()
    loop_disks.mount_new(disk)
    assert not has_its_data(server)
