"""`skiff kubectl cp` with busybox's tar, and with a container whose tar emits a hostile archive."""
import io
import os
import tarfile

import harness
from harness import Cluster, check

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
work = cluster.data / "work"
outside, target = work / "outside", work / "d"


def cp(source, destination, ok=True):
    return cluster.skiff_command(
        "kubectl", "--kubeconfig", str(cluster.kubeconfig), "cp", str(source), str(destination), ok=ok, timeout=60
    )


def entry(name, kind=tarfile.REGTYPE, link=""):
    info = tarfile.TarInfo(name)
    info.type, info.linkname, info.mode, info.size = kind, str(link), 0o7755, 4 if kind == tarfile.REGTYPE else 0
    return info


def copy_archive(*entries, source="/d", into=work, length=None):
    """Returns whether cp succeeded; nothing outside the target may have changed either way."""
    with tarfile.open(cluster.data / "archive", "w") as tar:
        for info in entries:
            tar.addfile(info, io.BytesIO(b"evil"))
    if length:
        os.truncate(cluster.data / "archive", length)
    cp(cluster.data / "archive", "box:/tmp/archive")
    done = cp(f"box:{source}", into, ok=False)
    assert {p.name: p.read_text() for p in outside.iterdir()} == {"canary": "intact"}, f"{entries} wrote outside the target"
    assert done.returncode in (0, 1), done
    return done.returncode == 0


def start():
    outside.mkdir(parents=True)
    (outside / "canary").write_text("intact")
    cluster.start()
    harness.docker_archive(cluster.data / "image.tar", "local/busybox:1", ["sleep", "1000"], search="/tmp:/bin")
    cluster.image("import", str(cluster.data / "image.tar"))
    cluster.kubectl("run", "box", "--image=local/busybox:1")
    cluster.kubectl("wait", "--for=condition=Ready", "pod/box", "--timeout=60s")


def a_tree_makes_the_round_trip():
    files = {"empty": b"", "sub/" + "n" * 200: b"long", "grüße": os.urandom(1_000_001)}
    (work / "tree/sub").mkdir(parents=True)
    for name, data in files.items():
        (work / "tree" / name).write_bytes(data)
    (work / "tree/link").symlink_to("../outside/canary")
    cp(work / "tree", "box:/tmp")
    cluster.kubectl("exec", "box", "--", "test", "-L", "/tmp/tree/link")
    for number, source in enumerate(
        ("/tmp/tree", "./tmp//tree/", "/tmp/tree/.", "/www/../tmp/tree", "/tmp/tree/sub/..")
    ):
        back = work / f"back{number}"
        cp(f"box:{source}", back)
        assert {str(p.relative_to(back)): p.read_bytes() for p in back.rglob("*") if not p.is_dir()} == files, f"{source} differs"
    assert cp("box:/missing", work / "missing", ok=False).returncode != 0, "copied a missing file"


def replace_tar():
    (work / "tar").write_text('#!/bin/sh\n[ "$1" = cf ] && exec cat /tmp/archive\nexec /bin/tar "$@"\n')
    (work / "tar").chmod(0o755)
    cp(work / "tar", "box:/tmp/tar")


def only_plain_files_are_created():
    assert (copy_archive(
            entry(f"d/{outside}/absolute"),
            entry("d/ü"),
            entry("d/link", tarfile.SYMTYPE, outside),
            entry("d/link/canary"),
            entry("d/hard", tarfile.LNKTYPE, outside / "canary"),
            entry("d/hard"),
            entry("d/device", tarfile.CHRTYPE),
            entry("d/fifo", tarfile.FIFOTYPE),
            entry("d/dir", tarfile.DIRTYPE),
        )), "failed"
    assert (target / "ü").read_text() == "evil", "a pax entry was not extracted"
    for path in target.rglob("*"):
        assert path.lstat().st_mode & ~0o777 in (0o100000, 0o040000), f"{path} has mode {path.lstat().st_mode:o}"


def bad_archives_are_refused():
    for name in ("d/../outside/canary", "../outside/canary", f"{outside}/canary", f"dx{outside}/canary"):
        assert not copy_archive(entry(name)), f"accepted {name}"
    assert not copy_archive(entry("d/short"), length=514), "accepted a truncated archive"
    assert copy_archive(entry("outside/canary"), source="..", into=target), "failed to copy .."


def existing_links_are_not_followed():
    (target / "to-directory").symlink_to(outside)
    (target / "to-file").symlink_to(outside / "canary")
    os.mkfifo(target / "pipe")
    for name in ("d/to-directory/new/file", "d/to-file", "d/pipe"):
        assert not copy_archive(entry(name)), f"accepted {name}"
    os.link(outside / "canary", target / "shared")
    (target / "setuid").touch(0o4755)
    assert copy_archive(entry("d/shared"), entry("d/setuid")), "failed to replace files"
    assert not (target / "setuid").stat().st_mode & 0o4000, "the setuid bit was kept"


STEPS = [
    start,
    a_tree_makes_the_round_trip,
    replace_tar,
    only_plain_files_are_created,
    bad_archives_are_refused,
    existing_links_are_not_followed,
]
raise SystemExit(harness.run_steps("kubectl cp", STEPS, cluster))
