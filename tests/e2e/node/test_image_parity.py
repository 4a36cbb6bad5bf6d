"""A container sees the same files and runs as the same user as with containerd, as root, rootless and in a copy of the image.

tests/e2e/run image_parity -k generated --image-seeds=FIRST,COUNT compares other generated images.

The reference is containerd's default snapshotter, overlayfs. The native snapshotter is used for the few layers that
overlayfs rejects or unpacks contrary to the OCI image specification."""
import gzip
import hashlib
import os
import pathlib
import random
import stat
import struct
import subprocess
import tarfile

import pytest

import sandbox
from common import text_of, wait_for
from containerd import Containerd
from file_systems import FILE_SYSTEMS
from images import build, busybox_rootfs, directory, docker_archive, entry, hard_link, layer, link
from manifests import busybox_pod
from networks import Network
from node_state import process_with
from nodes import Server
from pods import start_pods
from rootless_node import RootlessNode

pytestmark = pytest.mark.full
PASSWD = b"root:x:0:0::/root:/bin/sh\n# comment\napp:x:1000:1001::/home/app:/bin/sh\nagain:x:1000:5::/other:/bin/sh\n"
# Both names of UID 1000 have the same groups, because ctr looks them up by UID and containerd's CRI by name.
GROUP = b"root:x:0:root\napp:x:1001:\nlogs:x:7:other,app,again\nstaff:x:50:app,again,root\n"
NET_RAW = struct.pack("<5I", 0x02000001, 1 << 13, 0, 0, 0)
NAMES = ["a", "b", "c", "e\u0301", "\u00e9", "\udcff x", "L" * 110]


def base():
    return [busybox_rootfs(), layer(directory("etc"), entry("etc/passwd", PASSWD), entry("etc/group", GROUP))]


def xattrs(values):
    return {"SCHILY.xattr." + name: value.decode(errors="surrogateescape") for name, value in values.items()}


def random_layer(rng, non_directories):
    """Entries in any order on a few names, so that they collide within the layer and with other layers.

    Tracks its own entries, and the `non_directories` of all layers, to avoid most of what containerd rejects."""
    kinds, declared, declared_late, entries = {}, set(), False, []

    def path():
        return "/".join(rng.choices(NAMES, [8, 8, 4, 1, 1, 1, 1], k=rng.randint(1, 3)))

    for _ in range(rng.randint(0, 14)):
        name = path()
        parents = [name.rsplit("/", n)[0] for n in range(1, name.count("/") + 1)]
        if any(kinds.get(parent, "directory") != "directory" for parent in parents) or kinds.get(name) == "whiteout":
            continue
        kind = rng.choice(["file"] * 4 + ["directory"] * 3 + ["symlink", "hard link", "fifo", "whiteout", "opaque"])
        # containerd sets the times of directories last, even if they have been replaced.
        if kind not in ("directory", "opaque") and any((other + "/").startswith(name + "/") for other in declared):
            continue
        meta = {
            "uid": rng.choice([0, 0, 1000, 65000]),
            "gid": rng.choice([0, 7]),
            "mtime": rng.randrange(2**31),
            "mode": rng.choice([0o644, 0o755, 0o4711, 0o2750, 0o000, 0o1777]),
        }
        spelled = rng.choice(["t/", "t/", "./t/", "/t//", "t/x/../"]) + name
        files = [other for other, what in kinds.items() if what == "file" and not (other + "/").startswith(name + "/")]
        # containerd fails to create an implicit directory whose parent is no directory in a lower layer.
        implicit = [*parents, name] if kind == "opaque" else parents
        for parent in sorted(implicit, key=len):
            if parent not in kinds and any(parent.startswith(other + "/") for other in non_directories):
                entries.append(
                    entry("t/" + parent, type=tarfile.DIRTYPE, mode=0o751, pax_headers=xattrs({"user.d": b"parent"}))
                )
                kinds.update(dict.fromkeys([parent, parent.split("/")[0]], "directory"))
                declared.add(parent)
        if kind == "file":
            attributes = rng.choice([{}, {}, {"user.k": rng.randbytes(4)}, {"security.capability": NET_RAW}])
            entries.append(
                entry(spelled, rng.randbytes(rng.choice([0, 3, 512, 5000])), pax_headers=xattrs(attributes), **meta)
            )
        elif kind == "directory":
            declared_late = declared_late or (name in kinds and name not in declared)
            declared.add(name)
            meta["mode"] &= ~stat.S_ISGID
            entries.append(
                entry(spelled, type=tarfile.DIRTYPE, pax_headers=xattrs({"user.d": b"%d" % meta["mtime"]}), **meta)
            )
        elif kind == "symlink":
            entries.append(
                entry(spelled, type=tarfile.SYMTYPE, linkname=rng.choice(["/t/", "", "/nowhere/"]) + path(), **meta)
            )
        elif kind == "hard link" and files:
            entries.append(hard_link(spelled, "t/" + rng.choice(files), **meta))
            kind = "file"
        elif kind == "fifo":
            entries.append(entry(spelled, type=tarfile.FIFOTYPE, **meta))
        elif kind == "whiteout" and name not in kinds:
            entries.append(entry("t/{}/.wh.{}".format(*name.rpartition("/")[::2])))
        elif kind == "opaque" and kinds.get(name, "directory") == "directory":
            entries.append(entry(f"t/{name}/.wh..wh..opq"))
            kind = "directory"
        else:
            continue
        if kind != "directory":
            non_directories.add(name)
            kinds = {other: what for other, what in kinds.items() if not other.startswith(name + "/")}
        kinds.update({**dict.fromkeys(parents, "directory"), name: kind})
    tar_format = rng.choice([tarfile.PAX_FORMAT, tarfile.PAX_FORMAT, tarfile.GNU_FORMAT])
    # A known difference: in containerd, a directory that is listed after its content also has the lower layer's attributes.
    # With PAX, the directory's own attribute overwrites them.
    data = layer(*entries, format=tarfile.PAX_FORMAT if declared_late else tar_format)
    return data + bytes(rng.choice([0, 0, 5120]))


def random_image(seed):
    rng, non_directories = random.Random(seed), set()
    layers = [random_layer(rng, non_directories) for _ in range(rng.randint(1, 5))]
    if rng.random() < 0.3:
        layers.append(rng.choice(layers))
    user = rng.choice(["", "app", "again", "1000", "2000", "1000:7", "again:logs", "0:50"])
    return {"layers": base() + layers, "User": user, "WorkingDir": rng.choice(["", "/www", "/new/directory"])}


def special_images():
    """Cases that the generator does not reach."""
    library = layer(directory("usr/lib", 0o750, 5), entry("usr/lib/old", b"old"), link("lib", "usr/lib"))
    acl = struct.pack("<I", 2) + b"".join(
        struct.pack("<HHi", *e) for e in ((1, 6, -1), (2, 4, 0), (4, 0, -1), (16, 4, -1), (32, 0, -1))
    )
    sparse = sandbox.directory() / "sparse"
    with open(sparse, "wb") as file:
        file.seek(100_000)
        file.write(b"data")
        file.truncate(300_000)
    cases = {
        "below-lower-symlink": [library, layer(entry("lib/x"))],
        "below-own-symlink": [
            library,
            layer(link("lib", "/usr/lib"), entry("lib/x"), link("l", "../../t/new"), entry("l/y")),
        ],
        "root-entry": [layer(entry("./", type=tarfile.DIRTYPE, mode=0o700, uid=9), entry("./f"))],
        "above-the-root": [layer(entry("../app"), entry("a/../../b/f"), hard_link("twin", "../../app"))],
        "replaced-directory": [layer(directory("d", 0o700, 9), directory("e", 0o711), link("d", "e"))],
        "setgid-parent": [layer(entry("d", type=tarfile.DIRTYPE, mode=0o2775, gid=7), entry("d/implicit/f"))],
        "acl": [layer(entry("f", mode=0o640, pax_headers=xattrs({"system.posix_acl_access": acl, "trusted.x": b"1"})))],
        "unpadded": [layer(entry("f", b"end"), format=tarfile.USTAR_FORMAT)[:515], b""],
        "global-header": [layer(entry("f"), pax_headers={"comment": "commit"})],
        "sparse": [
            subprocess.check_output(["tar", "--sparse", "--format=pax", "-C", sparse.parent, "-c", sparse.name])
        ],
        "device": [layer(entry("chroot/null", type=tarfile.CHRTYPE, devmajor=1, devminor=3, mode=0o666))],
    }
    native = {
        "link-to-lower": [
            library,
            layer(hard_link("x/new", "lib/old"), hard_link("x/twin", "x/new"), hard_link("gone", "usr/lib/old")),
            layer(hard_link("third", "x/new"), entry(".wh.gone")),
        ],
        "removed-and-added": [
            layer(entry("d/old"), entry("e/old")),
            layer(entry(".wh.d"), directory("d"), entry(".wh.e"), entry("e/new")),
        ],
    }
    return {
        **{name: {"layers": base() + layers} for name, layers in cases.items()},
        **{name: {"layers": base() + layers, "snapshotter": "native"} for name, layers in native.items()},
        "lowest-whiteout": {"layers": [layer(entry("d/.wh.x"), entry("d/f")), *base()]},
        "own-group": {"layers": base(), "User": "0:50"},
        "second-name": {"layers": base(), "User": "again"},
        "many-groups": {
            "layers": base() + [layer(entry("etc/group", b"".join(b"g%d:x:%d:app\n" % (n, n) for n in range(1, 300))))],
            "User": "app",
        },
    }


def view(pid, from_host=lambda number: number, listed_whiteouts=False):
    """What the process sees, except for what runtimes mount."""
    root = f"/proc/{pid}/root"
    status = dict(line.split(":", 1) for line in open(f"/proc/{pid}/status"))
    seen = {key: sorted({from_host(int(n)) for n in status[key].split()}) for key in ("Uid", "Gid", "Groups")}
    seen["HOME"] = [v for v in open(f"/proc/{pid}/environ").read().split("\0") if v.startswith("HOME=")]
    seen["cwd"] = os.readlink(f"/proc/{pid}/cwd")
    pending, inodes = ["/"], {}
    while pending:
        path = pending.pop()
        if path in ("/proc", "/sys", "/dev", "/run", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf"):
            continue
        try:
            st = os.lstat(root + path)
        except FileNotFoundError:
            if not listed_whiteouts:
                seen[path] = "listed, but missing"
            continue
        item = seen[path] = {"mode": stat.filemode(st.st_mode), "owner": (from_host(st.st_uid), from_host(st.st_gid))}
        for name in os.listxattr(root + path, follow_symlinks=False):
            value = os.getxattr(root + path, name, follow_symlinks=False)
            # In a user namespace, the kernel adds the root's UID to capabilities, and maps the IDs in ACLs.
            item[name] = (
                value[4:20] if name == "security.capability" else len(value) if name.startswith("system.") else value
            )
        if stat.S_ISDIR(st.st_mode):
            pending += sorted(os.path.join(path, name) for name in os.listdir(root + path))
            continue
        item.update(mtime=st.st_mtime, device=st.st_rdev, first_link=inodes.setdefault((st.st_dev, st.st_ino), path))
        if stat.S_ISLNK(st.st_mode):
            item["target"] = os.readlink(root + path)
        elif stat.S_ISREG(st.st_mode):
            item["content"] = hashlib.md5(pathlib.Path(root + path).read_bytes()).hexdigest()
    return seen


@pytest.fixture(scope="module")
def reference():
    return Containerd()


@pytest.fixture(scope="module")
def rootless():
    return RootlessNode()


@pytest.fixture(scope="module")
def copying():
    """Its file system has no extended attributes, so its layers have marker files."""
    server = Server(network=Network.create())
    FILE_SYSTEMS["ramfs"](server.data)
    return server.start_node()


def without_attributes(seen):
    return {
        path: {key: item[key] for key in item if "." not in key} if isinstance(item, dict) else item
        for path, item in seen.items()
    }


def views_in_containerd(reference, archives):
    views = {}
    for name, (archive, snapshotter) in archives.items():
        pid = reference.run(archive, f"example.test/{name}:1", snapshotter)
        if isinstance(pid, int):
            wait_for("containerd's process", lambda: text_of(f"/proc/{pid}/cmdline").startswith("sleep"))
            views[name] = view(pid, listed_whiteouts=True)
        else:
            print(f"containerd rejects {name}: {pid[-100:]}")
    reference.remove_containers()
    return views


def views_in_skiff(node, archives, **options):
    commands = {name: ["sleep", f"1000{number}"] for number, name in enumerate(archives)}  # to identify the processes
    for archive in archives.values():
        archive.parent.chmod(0o755)
        node.skiff("image", "import", archive)
    containers = [{"name": name, "image": f"example.test/{name}:1", "command": commands[name]} for name in archives]
    start_pods(node.api, busybox_pod("pod", containers=containers, automountServiceAccountToken=False))
    views = {name: view(wait_for(name, lambda: process_with(*commands[name])), **options) for name in archives}
    node.api.delete("pod", "pod", gracePeriodSeconds=1)
    return views


@pytest.fixture
def compare(reference, server, rootless, copying):
    """A function that takes an archive of example.test/NAME:1 and a snapshotter by NAME. It returns how many containerd ran."""

    def compare(archives):
        expected = views_in_containerd(reference, archives)
        accepted = {name: archives[name][0] for name in expected}
        for name, actual in views_in_skiff(server, accepted).items():
            assert actual == expected[name], f"{name} as root"
        for name, actual in views_in_skiff(rootless, accepted, from_host=rootless.id_in_container).items():
            devices = {path for path, item in expected[name].items() if isinstance(item, dict) and item.get("device")}
            assert actual == {key: expected[name][key] for key in expected[name].keys() - devices}, f"{name} rootless"
        for name, actual in views_in_skiff(copying, accepted).items():
            assert actual == without_attributes(expected[name]), f"{name} copied"
        for archive, _ in archives.values():
            archive.unlink()
        return len(expected)

    return compare


def write_archives(images):
    archives, place = {}, sandbox.directory()
    for name, settings in images.items():
        archives[name] = place / f"{name}.tar", settings.pop("snapshotter", "overlayfs")
        docker_archive(archives[name][0], f"example.test/{name}:1", ["sleep", "9999"], **settings)
    return archives


def test_special_cases_agree(compare):
    images = special_images()
    assert compare(write_archives(images)) == len(images)


def test_image_from_buildah_agrees(compare, tmp_path):
    for number, data in enumerate(base()):
        (tmp_path / f"{number}.tar.gz").write_bytes(gzip.compress(data, 1))
    (tmp_path / "Containerfile").write_text(
        """FROM scratch
ADD 0.tar.gz 1.tar.gz /
RUN busybox mkdir -p /usr/lib/x /old/sub && echo a > /usr/lib/x/f && busybox ln /usr/lib/x/f /twin && busybox ln -s usr/lib /lib
COPY --chown=1000:7 --chmod=4750 Containerfile /lib/copied
RUN busybox rm -r /old /twin && busybox mkdir /old && busybox mv /usr/lib/x /usr/y && busybox ln /usr/y/f /new && busybox mkfifo /p
WORKDIR /home/app
USER app
CMD ["sleep", "9999"]
"""
    )
    assert compare({"built": (build(tmp_path, "example.test/built:1", "--layers"), "overlayfs")}) == 1


def test_generated_images_agree(compare, pytestconfig):
    first, count = map(int, pytestconfig.option.image_seeds.split(","))
    seeds, compared = range(first, first + count), 0
    for at in range(0, count, 20):
        compared += compare(write_archives({f"seed-{seed}": random_image(seed) for seed in seeds[at : at + 20]}))
    assert compared * 3 >= count, "containerd rejected too many of the images"
