"""Damaged layers are replaced from their copies or by the next import or pull, and a damaged index loses no layers."""
import os
import shutil

import pytest

import sandbox
from clusters import wait_for_status
from common import run, wait_for
from images import Registry, busybox_rootfs, digest, entry, hard_link, image_config, layer, preload
from manifests import busybox_pod
from nodes import Server
from pods import start_pods, wait_output

PULLED = "127.0.0.1:5000/app:1"


def flip_bytes(file):
    """Changes the content only, as a failing disk does."""
    before = file.stat()
    file.write_bytes(b"evil")
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))


DAMAGE = {
    "emptied": lambda file: file.write_bytes(b""),
    "removed": lambda file: file.unlink(),
    "mode": lambda file: file.chmod(0),
    "whole-layer": lambda file: shutil.rmtree(file.parents[1]),
    "content": flip_bytes,
}


def layers():
    return [layer(entry("d/f", b"good")), layer(hard_link("twin", "d/f"))]


@pytest.fixture(scope="module")
def server():
    server = Server()
    preload(server, "preloaded:1")
    server.start_node().load(*layers(), name="app:1")
    start_pods(server.api, busybox_pod("running", container={"image": "app:1"}))
    return server


@pytest.fixture(scope="module")
def registry():
    Registry(sandbox.directory()).push("app", "1", ["true"], [busybox_rootfs(), *layers()])


@pytest.fixture
def unpacked(server):
    return server.data / "images/layers" / digest(layers()[0]).removeprefix("sha256:")


def test_only_a_damaged_layer_is_replaced_and_its_containers_keep_their_files(server, api, unpacked):
    start_pods(api, busybox_pod("user", container={"image": "app:1"}))
    inode = unpacked.stat().st_ino
    server.load(*layers(), name="app:1")
    assert unpacked.stat().st_ino == inode
    (unpacked / "extra").touch()
    server.load(*layers(), name="app:1")
    assert not (unpacked / "extra").exists()
    server.restart()
    wait_output(api, "user", "cat /d/f", "good")


@pytest.mark.parametrize("damage", DAMAGE)
@pytest.mark.parametrize("command", ["import", pytest.param("pull", marks=pytest.mark.full)])
def test_command_repairs_a_layer(server, registry, unpacked, command, damage):
    file = unpacked / "d/f"
    DAMAGE[damage](file)
    if command == "import":
        server.load(*layers(), name="app:1")
    else:
        server.skiff("image", "pull", PULLED)
    assert (file.read_bytes(), file.stat().st_mode & 0o777) == (b"good", 0o644)
    assert server.run_script("app:1", "cat /d/f /twin") == "goodgood"


def test_pull_for_a_pod_repairs_a_layer(server, registry, unpacked):
    server.skiff("image", "pull", PULLED)
    (unpacked / "d/f").write_bytes(b"")
    assert server.run_script(PULLED, "cat /d/f /twin", imagePullPolicy="Always") == "goodgood"
    server.stop()
    shutil.rmtree(unpacked)
    server.start()
    assert server.run_script(PULLED, "cat /d/f /twin", imagePullPolicy="IfNotPresent") == "goodgood"
    server.load(*layers(), name="app:1")


def copy_without_attributes(images):
    run("cp", "-r", images, f"{images}.copy")
    shutil.rmtree(images)
    os.rename(f"{images}.copy", images)


def damage_file(damage):
    return lambda images: damage(next(images.glob("layers/*/d/f")))


@pytest.mark.isolated
@pytest.mark.parametrize(
    "damage",
    [
        pytest.param(damage_file(flip_bytes), id="content"),
        pytest.param(lambda images: shutil.rmtree(images / "layers"), id="no-layers", marks=pytest.mark.full),
        pytest.param(lambda images: run("chmod", "-R", "o-w", images), id="chmod", marks=pytest.mark.full),
        pytest.param(copy_without_attributes, id="cp", marks=pytest.mark.full),
    ],
)
def test_imported_and_preloaded_images_are_repaired_without_their_archives(damage):
    server, shared = Server(), layer(entry("shared", b"", mode=0o666))
    preload(server, "preloaded:1", layers=[busybox_rootfs(), shared])
    server.start_node().load(layers()[0], shared, name="app:1")
    assert server.run_script("preloaded:1") == ""
    server.stop()
    shutil.rmtree(server.data / "preload")
    damage(server.data / "images")
    server.start()
    assert server.run_script("app:1", "cat /d/f; stat -c ' %a' /shared") == "good 666"
    assert server.run_script("preloaded:1", "stat -c %a /shared") == "666"
    wait_for_status(server, "repaired images")


def test_the_copy_of_an_import_is_compressed_and_goes_with_its_image(server):
    large = layer(entry("zeros", bytes(1 << 20)))
    name = server.load(large)
    (copy,) = server.data.glob(f"images/packed/{digest(large).removeprefix('sha256:')}.*")
    assert copy.stat().st_size < 1 << 16
    server.skiff("image", "rm", name)
    wait_for("the removal", lambda: not copy.exists())


def check_restarts_keep_the_layers(server, damage, *files):
    server.stop()
    images, warning = server.data / "images", "image index is damaged"
    before, warnings = set(images.glob("layers/*")), server.log().count(warning)
    for name in files:
        damage(images / name)
    for _ in range(3):  # one start must not make them garbage for the next
        server.restart()
        wait_for("the image store", lambda: server.skiff("image", "ls", ok=False).returncode == 0)
    assert set(images.glob("layers/*")) == before
    assert server.log().count(warning) == warnings + 1


@pytest.mark.parametrize(
    "damage",
    [
        pytest.param(DAMAGE["emptied"], id="emptied"),
        pytest.param(DAMAGE["removed"], id="removed", marks=pytest.mark.full),
        pytest.param(lambda file: file.write_text('{"version":1}'), id="no-images", marks=pytest.mark.full),
        pytest.param(lambda file: os.truncate(file, 200), id="truncated", marks=pytest.mark.full),
    ],
)
def test_damaged_index_is_restored_from_its_copy(server, damage):
    check_restarts_keep_the_layers(server, damage, "index.json")
    assert server.run_script("app:1", "cat /twin") == "good"


@pytest.mark.isolated
def test_images_are_recovered_without_the_index_and_its_copy(server):
    check_restarts_keep_the_layers(server, lambda file: file.write_bytes(bytes(100)), "index.json", "index.json.copy")
    server.skiff("image", "tag", digest(image_config([busybox_rootfs(), *layers()], ["true"])), "recovered:1")
    assert server.run_script("recovered:1", "cat /twin") == "good"
    assert server.run_script("preloaded:1") == ""
