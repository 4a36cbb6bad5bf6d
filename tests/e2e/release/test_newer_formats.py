"""Each stored format states its version, and a newer one is refused and left as it is."""
import ctypes
import io
import json
import pathlib
import re
import tarfile

import pytest

from common import ROOT, wait_for
from local_clusters import LocalUser
from manifests import busybox_pod, manifest
from nodes import API_ONLY, Server

NEWER = "was written by a newer skiff (format 2; this one reads up to 1)"
NEWER_RECORD = '{"formatVersion":2,"nodeName":[]}'


def version_of(path):
    return json.loads(path.read_text())["formatVersion"]


def cache_export(version):
    """An empty export. It ends with a frame that has the checksum of the archive."""
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w") as archive:
        notes, marker = tarfile.TarInfo("notes"), tarfile.TarInfo("notes/format-version")
        notes.type, notes.mode, marker.size = tarfile.DIRTYPE, 0o700, len(version)
        archive.addfile(notes)
        archive.addfile(marker, io.BytesIO(version))
    data, xxh3 = stream.getvalue(), ctypes.CDLL("libxxhash.so.0").XXH3_64bits
    xxh3.restype = ctypes.c_uint64
    return data + b"\x50\x2a\x4d\x18\x1d\0\0\0skiff-export-%016x" % xxh3(data, ctypes.c_size_t(len(data)))


def test_the_manual_lists_each_version():
    header = (ROOT / "include/skiff/lib/base/stored_formats.hpp").read_text()
    declared = dict(re.findall(r'StoredFormat k\w+\{"(.*)", (\d+)\}', header))
    page = (ROOT / "docs/reference/formats.md").read_text()
    section = page.partition("stored_formats.hpp")[2].partition("Two more formats")[0]
    assert declared and dict(re.findall(r"^\| `?([^|`]+)`? \| [^|]+ \| (\d+) \|", section, re.M)) == declared


@pytest.mark.parametrize("name", ["server.json", "agent.json", "node.json", "owner.json", "manifests.json"])
def test_a_newer_record_keeps_a_server_from_changing_anything(name):
    server = Server(*API_ONLY)
    server.data.mkdir(exist_ok=True)
    (server.data / name).write_text(NEWER_RECORD)
    assert f"{name} {NEWER}" in server.refused()
    assert {path.name: path.read_text() for path in server.data.iterdir()} == {name: NEWER_RECORD}


def test_a_damaged_version_is_repaired():
    server = Server(*API_ONLY).start()
    wait_for("the copy", (server.data / "copies/node.json").exists)
    server.stop()
    record = server.data / "node.json"
    record.write_text(record.read_text().replace('"formatVersion":1', '"formatVersion":3'))
    server.start()
    assert version_of(record) == 1


@pytest.mark.isolated
def test_a_node_states_its_versions_and_refuses_newer_ones():
    server = Server("--cluster-init")
    (server.data / "manifests").mkdir(parents=True)
    (server.data / "manifests/one.json").write_text(json.dumps(manifest("ConfigMap", "one")))
    server.start_node().api.create(busybox_pod("one", "sleep 1000"))
    checkpoint = wait_for("a checkpoint", lambda: list(server.data.glob("kubelet/pods/*/container-statuses.json")))[0]
    server.api.wait("configmap", "one")
    server.stop()
    records = [server.data / name for name in ("server.json", "node.json", "owner.json", "manifests.json")]
    assert {version_of(path) for path in [*records, checkpoint]} == {1}
    assert pathlib.Path(server.state, "host-changes/format-version").read_text() == "1\n"

    checkpoint.write_text(NEWER_RECORD)
    assert f"container-statuses.json {NEWER}" in server.refused()
    assert checkpoint.read_text() == NEWER_RECORD
    (server.data / "host-changes").mkdir(exist_ok=True)
    (server.data / "host-changes/format-version").write_text("2\n")
    assert f"host-changes {NEWER}" in server.refused()


def test_a_local_cluster_states_its_versions_and_refuses_newer_ones():
    user = LocalUser()
    user.skiff("up kept")
    user.skiff("stop kept")
    assert version_of(user.clusters / "kept/node-1/images/local-node.json") == 1
    for path, old, new in (
        (user.clusters / "kept/cluster.yaml", "formatVersion: 1", "formatVersion: 2"),
        (user.clusters / ".image-cache/format-version", "1", "2"),
    ):
        text = path.read_text()
        path.write_text(text.replace(old, new))
        assert NEWER in user.refused("up kept")
        assert NEWER in user.refused("cache prune")
        path.write_text(text)

    user.skiff("cache export cache.skiff")
    assert (user.clusters / ".image-cache/notes/format-version").read_text() == "1\n"
    (user.home / "newer.skiff").write_bytes(cache_export(b"2\n"))
    assert NEWER in user.refused("cache import newer.skiff")
    user.skiff("cache import cache.skiff")
    user.skiff("down kept --yes")
