"""Damaged layers are replaced by the next import or pull, and a damaged index loses no layers."""
import os
import shutil

import harness
from harness import check, wait_for
from image_lab import BUSYBOX, ImageLab, entry, hard_link, layer

harness.fetch_kubectl()
harness.enter_namespace()
testbed = ImageLab()
IMAGES = testbed.data / "images"
TOP = layer(entry("d/f", b"good"))
LAYERS = [TOP, layer(hard_link("twin", "d/f"))]
TOP_PATH = IMAGES / "layers" / harness.digest(TOP).removeprefix("sha256:")
FILE = TOP_PATH / "d/f"


def flip_bytes():
    """Changes the content only, as a failing disk does."""
    before = FILE.stat()
    FILE.write_bytes(b"evil")
    os.utime(FILE, ns=(before.st_atime_ns, before.st_mtime_ns))


DAMAGE = [
    lambda: FILE.write_bytes(b""),
    FILE.unlink,
    lambda: FILE.chmod(0),
    lambda: shutil.rmtree(TOP_PATH),
    flip_bytes,
]


def check_repaired():
    assert FILE.exists() and FILE.read_bytes() == b"good" and FILE.stat().st_mode & 0o777 == 0o644, "the layer is still damaged"


def start():
    (testbed.data / "preload").mkdir()
    harness.docker_archive(testbed.data / "preload/first.tar", "preloaded:1", ["true"])
    testbed.start()
    testbed.wait_for_service_account()
    testbed.load(*LAYERS, name="app:1")
    testbed.create_pod("running", containers=[{"name": "c", "image": "app:1", "command": ["sleep", "1000"]}])
    testbed.wait_until_ready("running")


def import_repairs():
    inode = TOP_PATH.stat().st_ino
    testbed.load(*LAYERS, name="app:1")
    assert TOP_PATH.stat().st_ino == inode, "an intact layer was replaced"
    (TOP_PATH / "extra").touch()
    testbed.load(*LAYERS, name="app:1")
    assert not (TOP_PATH / "extra").exists(), "the layer is still damaged"
    testbed.stop()
    testbed.start()
    wait_for(
        "the running container's files",
        lambda: testbed.kubectl("exec", "running", "--", "cat", "/d/f", ok=False).stdout == "good",
    )
    for damage in DAMAGE:
        damage()
        testbed.load(*LAYERS, name="app:1")
        check_repaired()
    testbed.expect("goodgood", "app:1", "cat /d/f /twin")


def pull_repairs():
    registry = harness.Registry(testbed.data)
    try:
        name = f"127.0.0.1:{registry.port}/app:1"
        registry.push("app", "1", ["true"], [BUSYBOX, *LAYERS])
        for damage in DAMAGE:
            damage()
            testbed.image("pull", name)
            check_repaired()
        DAMAGE[0]()
        testbed.expect("goodgood", name, "cat /d/f /twin", imagePullPolicy="Always")
        testbed.stop()
        shutil.rmtree(TOP_PATH)
        testbed.start()
        testbed.expect("goodgood", name, "cat /d/f /twin", imagePullPolicy="IfNotPresent")
    finally:
        registry.stop()


def restart_with(content, *files):
    testbed.stop()
    layers, warnings = set((IMAGES / "layers").iterdir()), testbed.log_file.read_text().count("image index is damaged")
    for name in files:
        (IMAGES / name).unlink() if content is None else (IMAGES / name).write_bytes(content)
    for _ in range(2):  # the first start must not make them garbage for the second
        testbed.start()
        wait_for("the image store", lambda: testbed.image("ls", ok=False).returncode == 0)
        testbed.stop()
    testbed.start()
    assert set((IMAGES / "layers").iterdir()) == layers, f"layers were deleted with an index of {content!r}"
    assert testbed.log_file.read_text().count("image index is damaged") == warnings + 1, "expected one warning"


def damaged_index():
    testbed.load(*LAYERS, name="app:1")
    for content in (b"", None, b'{"version":1}', (IMAGES / "index.json").read_bytes()[:200]):
        restart_with(content, "index.json")
    testbed.expect("good", "app:1", "cat /twin")


def damaged_index_and_copy():
    restart_with(bytes(100), "index.json", "index.json.copy")
    testbed.image("tag", harness.digest(harness.image_config([BUSYBOX, *LAYERS], ["true"])), "recovered:1")
    testbed.expect("good", "recovered:1", "cat /twin")
    testbed.expect("", "preloaded:1")


raise SystemExit(
    harness.run_steps(
        "image_repair", [start, import_repairs, pull_repairs, damaged_index, damaged_index_and_copy], testbed
    )
)
