"""The passphrase of a snapshot is the text that the user sees, however an editor has saved the file."""
import codecs

import pytest

from nodes import Server

TEXT = "correct horse battery stäple"
FILES = {
    "utf-8-mark": codecs.BOM_UTF8 + f"{TEXT}\r\n".encode(),
    "utf-16le": codecs.BOM_UTF16_LE + f"{TEXT}\r\n\r\n".encode("utf-16le"),
    "utf-16be": codecs.BOM_UTF16_BE + TEXT.encode("utf-16be"),
}
pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def server():
    return Server("--disable", "kubelet,network,proxy,dns,ingress,helm").start()


def passphrase_flags(server, content):
    (server.files / "passphrase").write_bytes(content)
    return "--passphrase-file", server.files / "passphrase"


def opens(server, directory, content):
    listing = server.skiff("snapshot", "ls", directory, *passphrase_flags(server, content), ok=False).stdout
    return listing.split()[-1] == "yes"


@pytest.mark.parametrize("encoding", FILES)
def test_the_written_down_passphrase_opens_the_snapshot(server, encoding, tmp_path):
    server.skiff("snapshot", "save", tmp_path / "a.snapshot.age", *passphrase_flags(server, FILES[encoding]))
    assert opens(server, tmp_path, TEXT.encode())


def test_a_snapshot_whose_passphrase_begins_with_the_mark_still_opens(server, tmp_path):
    """Release 0.2.0 wrote those. Only the first of two marks is dropped now."""
    twice = codecs.BOM_UTF8 + FILES["utf-8-mark"]
    server.skiff("snapshot", "save", tmp_path / "a.snapshot.age", *passphrase_flags(server, twice))
    assert opens(server, tmp_path, FILES["utf-8-mark"]) and opens(server, tmp_path, TEXT.encode())
    assert not opens(server, tmp_path, b"another passphrase")
