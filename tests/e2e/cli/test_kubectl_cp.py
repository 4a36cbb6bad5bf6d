"""`skiff kubectl cp` with busybox's tar, and with a container whose tar emits a hostile archive."""
import io
import os
import tarfile

import pytest

from common import SKIFF, run
from manifests import busybox_pod


def cp(server, source, destination, ok=True):
    return run(SKIFF, "kubectl", "--kubeconfig", server.kubeconfig, "cp", source, destination, ok=ok)


def entry(name, kind=tarfile.REGTYPE, link=""):
    info = tarfile.TarInfo(name)
    info.type, info.linkname, info.mode, info.size = kind, str(link), 0o7755, 4 if kind == tarfile.REGTYPE else 0
    return info


@pytest.fixture(scope="module", autouse=True)
def pods(server):
    for name in "box", "hostile":
        server.api.create(busybox_pod(name, container={"env": [{"name": "PATH", "value": "/tmp:/bin"}]}))
    for name in "box", "hostile":
        server.api.wait_ready(name)
    tar = server.write("tar", '#!/bin/sh\n[ "$1" = cf ] && exec cat /tmp/archive\nexec /bin/tar "$@"\n')
    tar.chmod(0o755)
    cp(server, tar, "hostile:/tmp/tar")


@pytest.fixture
def outside(tmp_path):
    (tmp_path / "outside").mkdir()
    (tmp_path / "outside/canary").write_text("intact")
    return tmp_path / "outside"


@pytest.fixture
def target(tmp_path):
    (tmp_path / "d").mkdir()
    return tmp_path / "d"


@pytest.fixture
def copy_archive(server, tmp_path, outside):
    def copy(*entries, source="/d", into=tmp_path, length=None):
        """Returns whether cp succeeded; nothing outside the target may have changed either way."""
        archive = server.files / "archive"
        with tarfile.open(archive, "w") as tar:
            for info in entries:
                tar.addfile(info, io.BytesIO(b"evil"))
        if length:
            os.truncate(archive, length)
        cp(server, archive, "hostile:/tmp/archive")
        done = cp(server, f"hostile:{source}", into, ok=False)
        assert {p.name: p.read_text() for p in outside.iterdir()} == {"canary": "intact"}
        assert done.returncode in (0, 1)
        return done.returncode == 0

    return copy


def test_a_tree_makes_the_round_trip(server, tmp_path, outside):
    files = {"empty": b"", "sub/" + "n" * 200: b"long", "grüße": os.urandom(1_000_001)}
    (tmp_path / "tree/sub").mkdir(parents=True)
    for name, data in files.items():
        (tmp_path / "tree" / name).write_bytes(data)
    (tmp_path / "tree/link").symlink_to("../outside/canary")
    cp(server, tmp_path / "tree", "box:/tmp")
    server.api.exec("box", "test", "-L", "/tmp/tree/link")
    for n, source in enumerate(("/tmp/tree", "./tmp//tree/", "/tmp/tree/.", "/www/../tmp/tree", "/tmp/tree/sub/..")):
        back = tmp_path / f"back{n}"
        cp(server, f"box:{source}", back)
        assert {str(p.relative_to(back)): p.read_bytes() for p in back.rglob("*") if not p.is_dir()} == files, source
    assert cp(server, "box:/missing", tmp_path / "missing", ok=False).returncode != 0


def test_only_plain_files_are_created(copy_archive, tmp_path, outside):
    assert copy_archive(
        entry(f"d/{outside}/absolute"),
        entry("d/ü"),
        entry("d/link", tarfile.SYMTYPE, outside),
        entry("d/link/canary"),
        entry("d/hard", tarfile.LNKTYPE, outside / "canary"),
        entry("d/hard"),
        entry("d/device", tarfile.CHRTYPE),
        entry("d/fifo", tarfile.FIFOTYPE),
        entry("d/dir", tarfile.DIRTYPE),
    )
    assert (tmp_path / "d/ü").read_text() == "evil"
    for path in (tmp_path / "d").rglob("*"):
        assert path.lstat().st_mode & ~0o777 in (0o100000, 0o040000)


@pytest.mark.parametrize("name", ["d/../outside/canary", "../outside/canary", "{}/canary", "dx{}/canary"])
def test_a_path_outside_the_target_is_refused(copy_archive, outside, target, name):
    assert not copy_archive(entry(name.format(outside)))


def test_a_truncated_archive_is_refused(copy_archive, target):
    assert not copy_archive(entry("d/short"), length=514)


def test_the_parent_directory_is_copied_into_the_target(copy_archive, target):
    assert copy_archive(entry("outside/canary"), source="..", into=target)


def test_existing_links_are_not_followed(copy_archive, outside, target):
    (target / "to-directory").symlink_to(outside)
    (target / "to-file").symlink_to(outside / "canary")
    os.mkfifo(target / "pipe")
    for name in ("d/to-directory/new/file", "d/to-file", "d/pipe"):
        assert not copy_archive(entry(name)), f"accepted {name}"
    os.link(outside / "canary", target / "shared")
    (target / "setuid").touch(0o4755)
    assert copy_archive(entry("d/shared"), entry("d/setuid")), "failed to replace files"
    assert not (target / "setuid").stat().st_mode & 0o4000, "the setuid bit was kept"
