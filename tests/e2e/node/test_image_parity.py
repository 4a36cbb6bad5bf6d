"""A container sees the same files and runs as the same user as with containerd, as root and rootless.

tests/e2e/run image_parity [FIRST_SEED COUNT] compares that many generated images instead of the default set.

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
import sys
import tarfile

import harness
from containerd import Containerd
from harness import check, wait_for
from image_lab import BUSYBOX, ImageLab, RootlessLab, Testbeds, directory, entry, hard_link, layer, link, process_with

harness.fetch_kubectl()
harness.enter_namespace()
reference, as_root, rootless = Containerd(), ImageLab(), RootlessLab()

PASSWD = b"root:x:0:0::/root:/bin/sh\n# comment\napp:x:1000:1001::/home/app:/bin/sh\nagain:x:1000:5::/other:/bin/sh\n"
# Both names of UID 1000 have the same groups, because ctr looks them up by UID and containerd's CRI by name.
GROUP = b"root:x:0:root\napp:x:1001:\nlogs:x:7:other,app,again\nstaff:x:50:app,again,root\n"
BASE = [BUSYBOX, layer(directory("etc"), entry("etc/passwd", PASSWD), entry("etc/group", GROUP))]
NET_RAW = struct.pack("<5I", 0x02000001, 1 << 13, 0, 0, 0)
NAMES = ["a", "b", "c", "e\u0301", "\u00e9", "\udcff x", "L" * 110]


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
    return {"layers": BASE + layers, "User": user, "WorkingDir": rng.choice(["", "/www", "/new/directory"])}


def special_images():
    """Cases that the generator does not reach."""
    library = layer(directory("usr/lib", 0o750, 5), entry("usr/lib/old", b"old"), link("lib", "usr/lib"))
    acl = struct.pack("<I", 2) + b"".join(
        struct.pack("<HHi", *e) for e in ((1, 6, -1), (2, 4, 0), (4, 0, -1), (16, 4, -1), (32, 0, -1))
    )
    sparse = pathlib.Path(as_root.data / "sparse")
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
        **{name: {"layers": BASE + layers} for name, layers in cases.items()},
        **{name: {"layers": BASE + layers, "snapshotter": "native"} for name, layers in native.items()},
        "lowest-whiteout": {"layers": [layer(entry("d/.wh.x"), entry("d/f")), *BASE]},
        "own-group": {"layers": BASE, "User": "0:50"},
        "second-name": {"layers": BASE, "User": "again"},
        "many-groups": {
            "layers": BASE + [layer(entry("etc/group", b"".join(b"g%d:x:%d:app\n" % (n, n) for n in range(1, 300))))],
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


def compare(archives):
    """`archives` maps names to an archive of example.test/NAME:1 and a snapshotter. Returns how many containerd ran."""
    expected = {}
    for name, (archive, snapshotter) in archives.items():
        pid = reference.run(archive, f"example.test/{name}:1", snapshotter)
        if isinstance(pid, int):
            wait_for(
                "containerd's process", lambda: pathlib.Path(f"/proc/{pid}/cmdline").read_bytes().startswith(b"sleep")
            )
            expected[name] = view(pid, listed_whiteouts=True)
        else:
            print(f"     containerd rejects {name}: {pid[-100:]}")
    reference.remove_containers()
    differences = []
    for label, testbed in (("root", as_root), ("rootless", rootless)):
        # The argument identifies the process.
        commands = {name: ["sleep", f"{os.getpid()}{next(testbed.numbers):03}"] for name in expected}
        for name in expected:
            testbed.image("import", str(archives[name][0]))
        pod = f"pod{next(testbed.numbers)}"
        testbed.create_pod(
            pod,
            containers=[
                {"name": name, "image": f"example.test/{name}:1", "command": commands[name]} for name in expected
            ],
        )
        testbed.wait_until_ready(pod)
        from_host = {testbed.host_id(n): n for n in range(65536)}.get
        for name, wanted in expected.items():
            actual = view(wait_for(name, lambda: process_with(*commands[name])), from_host)
            if testbed is rootless:  # cannot create devices
                wanted = {
                    path: item for path, item in wanted.items() if not (isinstance(item, dict) and item.get("device"))
                }
            differences += [
                f"{name} as {label}: {key!a}\n  containerd: {wanted.get(key)!a}\n  skiff:      {actual.get(key)!a}"
                for key in sorted({*wanted, *actual})
                if wanted.get(key) != actual.get(key)
            ]
        testbed.kubectl("delete", "pod", pod, "--wait=false")
    assert not differences, f"{len(differences)} differences:\n" + "\n".join(differences[:30])
    return len(expected)


def compare_images(images):
    archives = {}
    for name, settings in images.items():
        archives[name] = rootless.data / f"{name}.tar", settings.pop("snapshotter", "overlayfs")
        harness.docker_archive(archives[name][0], f"example.test/{name}:1", ["sleep", "9999"], **settings)
    try:
        return compare(archives)
    finally:
        for archive, _ in archives.values():
            archive.unlink()


def start():
    reference.start()
    for testbed in (as_root, rootless):
        testbed.start()
        testbed.wait_for_service_account()


def special_cases():
    images = special_images()
    assert compare_images(images) == len(images), "containerd rejected a special case"


def built_by_buildah():
    context = as_root.data / "context"
    context.mkdir()
    for number, data in enumerate(BASE):
        (context / f"{number}.tar.gz").write_bytes(gzip.compress(data, 1))
    (context / "Containerfile").write_text(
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
    archive = rootless.data / "built.tar"
    # RUN mounts /sys, so it needs a mount namespace of its own.
    done = subprocess.run(
        [
            "unshare",
            "--mount",
            "buildah",
            "--root",
            context / "../buildah",
            "--runroot",
            context / "../buildah-run",
            "--storage-driver=vfs",
            "bud",
            "-q",
            "--layers",
            "--isolation=chroot",
            "-t",
            f"oci-archive:{archive}:example.test/built:1",
            context,
        ],
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr
    assert compare({"built": (archive, "overlayfs")}) == 1, "containerd rejected the image"


def generated_images():
    first, count = map(int, sys.argv[1:] or (1, 8))
    seeds = range(first, first + count)
    compared = sum(
        compare_images({f"seed-{seed}": random_image(seed) for seed in seeds[at : at + 20]})
        for at in range(0, count, 20)
    )
    print(f"     compared {compared} of {count} images")
    assert compared * 3 >= count, "containerd rejected too many of the images"


STEPS = [start, generated_images] if sys.argv[1:] else [start, special_cases, built_by_buildah, generated_images]
raise SystemExit(harness.run_steps("image_parity", STEPS, Testbeds([reference, as_root, rootless])))
