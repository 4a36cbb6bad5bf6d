"""`skiff save` and `reset` copy only the files that have changed, and are exact all the same, also after a kill or a
power cut."""
import os
import pathlib
import signal

import pytest

import loop_disks
from local_clusters import LocalUser
from pods import claim_and_pod, start_pods, wait_exec

pytestmark = pytest.mark.full

UNTOUCHED = {"same", "closed/same"}
OLD_TIME = "busybox touch -d '2020-01-01 00:00'"
FILL = f"""cd /v && busybox mkdir closed &&
    for name in same closed/same content owner mode attribute linked removed; do echo old > $name; done &&
    {OLD_TIME} * && busybox chown -R 70:70 closed && busybox chmod 700 closed"""
CHANGE = f"""cd /v && echo new > content && {OLD_TIME} content && busybox chown 71:72 owner && busybox chmod 600 mode &&
    busybox ln linked closed/link && busybox rm removed && echo new > added"""


def describe(root: pathlib.Path) -> dict[str, tuple]:
    """What a copy must keep. The files of saves have further links, so this names those within the tree."""
    out, found = {}, inodes(root)
    for path in root.rglob("*"):
        s = path.stat()
        links = sorted(name for name, inode in found.items() if inode == s.st_ino)
        xattrs = {name: os.getxattr(path, name) for name in os.listxattr(path)}
        content = path.read_bytes() if path.is_file() else None
        out[str(path.relative_to(root))] = s.st_mode, s.st_uid, s.st_gid, s.st_mtime_ns, links, xattrs, content
    return out


def inodes(root: pathlib.Path) -> dict[str, int]:
    files = (path for path in root.rglob("*") if path.is_file() and not path.is_symlink())
    return {str(path.relative_to(root)): path.stat().st_ino for path in files}


def uncopied(root: pathlib.Path, before: dict[str, int]) -> set[str]:
    return {name for name, inode in inodes(root).items() if before.get(name) == inode}


def volume_of(user: LocalUser, directory: str) -> pathlib.Path:
    (volume,) = user.clusters.glob(f"{directory}/node-1/storage/pvc-*")
    return volume


def change(user: LocalUser, cluster: str) -> None:
    api = user.api(cluster)
    wait_exec(api, "data")
    api.sh("data", CHANGE)
    os.setxattr(volume_of(user, cluster) / "attribute", "user.note", b"new")


def check_reset(user: LocalUser, line: str, expected: dict[str, tuple], kept: set[str]) -> None:
    volume = volume_of(user, line.split()[1])
    before = inodes(volume)
    user.skiff(line)
    assert describe(volume) == expected and uncopied(volume, before) == kept
    assert all((volume / name).stat().st_nlink == len(expected[name][4]) for name in inodes(volume)), "it is shared"


@pytest.mark.isolated
@pytest.mark.parametrize("ids", [(0,), (23005, 7_000_000)], ids=["root", "rootless"])
def test_only_the_changes_of_a_pod_are_copied(ids: tuple[int, ...]) -> None:
    user = LocalUser(*ids)
    mount_clusters(user)
    user.skiff("up one")
    user.load()
    claim, pod = claim_and_pod("data")
    user.api("one").create(claim)
    start_pods(user.api("one"), pod)
    user.api("one").sh("data", FILL)
    live = volume_of(user, "one")
    old, everything = describe(live), set(inodes(live))
    assert old["closed/same"][1] == (user.subuid + 69 if user.subuid else 70)

    user.skiff("save one --as old")
    first = inodes(volume_of(user, ".save-old/saved"))
    user.skiff("save one")
    saved = volume_of(user, "one/saved")
    assert describe(saved) == old and uncopied(saved, first) == everything
    change(user, "one")
    check_reset(user, "reset one", old, UNTOUCHED)
    check_reset(user, "reset one", old, everything)

    change(user, "one")
    new = describe(live)
    user.skiff("save one")
    assert describe(saved) == new and uncopied(saved, first) == UNTOUCHED
    check_reset(user, "reset one --to old", old, UNTOUCHED)
    check_reset(user, "reset one", new, UNTOUCHED)

    user.skiff("up two --from old")
    change(user, "two")
    check_reset(user, "reset two", old, UNTOUCHED)
    assert describe(live) == describe(saved) == new and describe(volume_of(user, ".save-old/saved")) == old


def mount_clusters(user: LocalUser) -> pathlib.Path:
    """The temporary directory may be on a file system where everything is copied."""
    disk = user.home / "disk"
    disk.mkdir()
    loop_disks.mount_new(disk, "4G")
    os.chown(disk, user.uid, user.uid)
    user.clusters = disk / "clusters"
    user.env["SKIFF_CLUSTERS"] = str(user.clusters)
    return disk


def write_in_place(path: pathlib.Path, content: bytes) -> None:
    """Flushes the content, but not the file's times."""
    with open(path, "r+b", buffering=0) as file:
        file.write(content)
        os.fdatasync(file.fileno())


@pytest.mark.isolated
@pytest.mark.parametrize("cuts_power", [False, True], ids=["kill", "power-cut"])
def test_an_interrupted_save_or_reset_leaves_whole_trees(cuts_power: bool) -> None:
    user = LocalUser()
    disk = mount_clusters(user)
    user.skiff("up one")
    user.skiff("stop one")
    live, saved = (user.clusters / name / "node-1/root/data" for name in ("one", "one/saved"))
    live.mkdir()
    for n in range(1000):  # more than a cluster has itself
        (live / str(n)).write_bytes(b"old")

    # strace kills the command before the given call. renameat2 puts the new tree in place.
    for command in "save", "reset":
        for call, number in ("linkat", 500), ("renameat2", 1), ("unlinkat", 500):
            user.skiff("save one")
            old = describe(saved)
            write_in_place(live / "7", os.urandom(3))
            os.sync()
            new = describe(live)
            inject = f"inject={call}:signal=KILL:when={number}"
            done = user.run("strace", "-o", os.devnull, "-e", inject, user.binary, command, "one", ok=False)
            assert done.returncode == -signal.SIGKILL, done
            if cuts_power:
                loop_disks.shut_down(disk)
                loop_disks.mount_copy(disk)
            after = new if command == "save" else old
            assert (describe(live), describe(saved)) == ((after, after) if call == "unlinkat" else (new, old))
            assert not set(inodes(live).values()) & set(inodes(saved).values())

    user.skiff("save one")
    old = describe(saved)
    write_in_place(live / "8", b"new")
    if cuts_power:  # the file gets its old times back
        loop_disks.shut_down(disk)
        loop_disks.mount_copy(disk)
    assert (live / "8").read_bytes() == b"new"
    user.skiff("reset one")
    assert describe(live) == old and not list(user.clusters.glob(".skiff-*"))
