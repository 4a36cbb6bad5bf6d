"""The rows "file system" and "resolver and network" of the host matrix. host_matrix.py has the rule."""
import gzip
import os
import re

import pytest

import file_systems
import host_matrix
import images
import sandbox
from common import run, wait_for
from file_systems import FILE_SYSTEMS
from host_matrix import assert_image_runs, assert_rule, new_user
from manifests import busybox_pod
from nodes import Server

pytestmark = pytest.mark.isolated

USERS = ["root", "rootless"]
LOCAL_REGISTRY, LOCAL_IMAGE = "http://localhost:5000", "localhost:5000/matrix:1"
COPIED = {"overlayfs", "noexec-overlayfs", "ramfs", "fuse"}


def matrix(rows, columns, *sample):
    """Only the cases in `sample` run without --full."""
    cases = [(row, column) for row in rows for column in columns]
    return [pytest.param(*case, marks=[] if case in sample else pytest.mark.full) for case in cases]


@pytest.fixture
def registry():
    registry = images.Registry(sandbox.directory())
    host_matrix.publish(registry)
    return registry


def user_on(mount, who):
    """A user whose clusters are on a new file system."""
    user = new_user(who)
    user.data.mkdir()
    mount(user.data)
    run("chown", f"{user.uid}:{user.uid}", user.data, ok=False)
    return user


def server_on(mount):
    server = Server()
    mount(server.data)
    server.data /= "skiff"
    return server


@pytest.mark.parametrize(
    "name, who", matrix(FILE_SYSTEMS, [*USERS, "server"], ("overlayfs", "rootless"), ("ramfs", "server"))
)
def test_file_system(registry, name, who):
    if who == "server":
        server = server_on(FILE_SYSTEMS[name])
        report = server.skiff("check").stdout
        assert_image_runs(server.start().api, LOCAL_IMAGE)
    elif (name, who) == ("noexec-overlayfs", "rootless"):
        assert_rule(user_on(FILE_SYSTEMS[name], who), LOCAL_REGISTRY, cause="mounted noexec")
        return
    else:
        report = assert_rule(user_on(FILE_SYSTEMS[name], who), LOCAL_REGISTRY)
    # Before Linux 6.6, tmpfs has no attributes for users.
    if (name, who) != ("tmpfs", "rootless"):
        assert bool(re.search("^note +file system: .*\n.*full copy", report, re.M)) == (name in COPIED), report


UNUSABLE = {
    "Read-only file system": lambda place: file_systems.in_memory("tmpfs", place, "ro"),
    "cannot store file modes": lambda place: file_systems.fuse(place, "--chmod-deny"),
}


@pytest.mark.parametrize("cause, who", matrix(UNUSABLE, USERS))
def test_unusable_file_system(registry, cause, who):
    assert_rule(user_on(UNUSABLE[cause], who), LOCAL_REGISTRY, cause=cause)


@pytest.mark.full
@pytest.mark.parametrize("flag", ["--chown-ignore", "--chown-deny", "--no-allow-other"])
def test_file_system_without_other_users(flag):
    user = user_on(lambda place: file_systems.fuse(place, flag), "root")
    cause = "owners of files|other users|allow_other"
    assert re.search(f"^MISS +file system: .*({cause})", user.skiff("check", ok=False).stdout, re.M)
    assert re.search(f"some images will fail.*({cause})", user.skiff("up").stderr)


@pytest.mark.full
@pytest.mark.parametrize("name", ["overlayfs", "ramfs"])
def test_cache_on_another_file_system(registry, name):
    user = new_user("root")
    (user.clusters / ".image-cache").mkdir(parents=True)
    FILE_SYSTEMS[name](user.clusters / ".image-cache")
    assert re.search("^note +file system: .*image-cache is on", assert_rule(user, LOCAL_REGISTRY), re.M)


@pytest.mark.full
@pytest.mark.parametrize("origin, destination", [("ext4", "ramfs"), ("overlayfs", "ext4")])
def test_export_moves_between_file_systems(registry, origin, destination):
    user = user_on(FILE_SYSTEMS[origin], "rootless")
    user.skiff("up")
    assert_image_runs(user.api(), LOCAL_IMAGE)
    registry.stop()
    user.skiff("save")
    user.skiff("export default", user.home / "cluster.skiff")
    user.skiff("cache export", user.home / "cache.skiff")
    user.skiff("down")
    FILE_SYSTEMS[destination](user.data)
    os.chown(user.data, user.uid, user.uid)
    user.skiff("cache import", user.home / "cache.skiff")
    user.skiff("clone", user.home / "cluster.skiff", "default")
    assert_image_runs(user.api(), LOCAL_IMAGE, "again")
    assert "damaged" not in user.log()


@pytest.mark.full
def test_copied_image_behaves_as_a_mounted_one(registry):
    server = server_on(FILE_SYSTEMS["overlayfs"]).start_node()
    volume = {"/image": {"image": {"reference": LOCAL_IMAGE}}}
    script = "ls -A /image/srv /image/srv/opaque; echo >/image/new"
    output = server.run_script("local/busybox:1", script, volume)
    assert output.startswith("/image/srv: kept opaque own twin /image/srv/opaque: new ") and "Read-only" in output

    links = images.layer(images.entry("a", bytes(8 << 20)), images.hard_link("b", "a"))
    server.api.create(busybox_pod("large", container={"image": server.load(links)}))
    server.api.wait_ready("large")
    assert server.api.sh("large", "test /a -ef /b && echo linked") == "linked\n"
    node = server.api.names("node")[0]

    def written_bytes():
        pods = server.api.expect(200, "GET", f"/api/v1/nodes/{node}/proxy/stats/summary")["pods"]
        return [pod["containers"][0]["rootfs"]["usedBytes"] for pod in pods if pod["podRef"]["name"] == "large"]

    assert wait_for("the statistics", written_bytes)[0] < 1 << 20


def push_zeros(registry, repository, megabytes):
    layers = [images.busybox_rootfs(), images.layer_of(lastlog=bytes(megabytes << 20))]
    registry.push(repository, "1", ["true"], layers, [gzip.compress(layer, 9) for layer in layers])
    return f"localhost:5000/{repository}:1"


@pytest.mark.full
def test_only_the_disk_bounds_a_layer(registry):
    server = server_on(lambda place: file_systems.in_memory("tmpfs", place, "size=200m")).start_node()
    server.skiff("image", "pull", push_zeros(registry, "fits", 100))  # a thousandth of that when compressed
    server.api.create(busybox_pod("large", container={"image": push_zeros(registry, "large", 120)}))
    server.api.wait_event("large", text="No space left")
    explanation = wait_for(
        "the cause", lambda: re.search("the layer needs.*\n.*", server.skiff("why", "pod/large", ok=False).stdout)
    )
    assert "free disk space" in explanation[0] and "name" not in explanation[0]


@pytest.mark.full
def test_a_download_that_does_not_fit_leaves_nothing_behind(registry):
    server = server_on(lambda place: file_systems.in_memory("tmpfs", place, "size=100m")).start_node()
    large = images.layer_of(lastlog=bytes(100 << 20))
    registry.push("download", "1", ["true"], [large], [gzip.compress(large, 0)])
    assert "the layer needs" in server.skiff("image", "pull", "localhost:5000/download:1", ok=False).stderr
    assert not list(server.data.glob("images/ingest/*.part"))


@pytest.mark.full
def test_zstd_with_a_large_window():
    def compress(data):
        return run("zstd", "--long=28", input=data, text=False).stdout

    server, layers = Server().start_node(), [images.busybox_rootfs(), images.layer(images.entry("../app", b"app"))]
    files = {"config.json": images.image_config(layers, ["true"]), "0": layers[0], "1": compress(layers[1])}
    files["manifest.json"] = b'[{"Config": "config.json", "RepoTags": ["wide:1"], "Layers": ["0", "1"]}]'
    (server.files / "image").write_bytes(compress(images.layer_of(**files)))
    server.skiff("image", "import", server.files / "image")
    assert server.run_script("wide:1", "cat /app") == "app"
