"""The files of a release work as docs/guides/install-and-upgrade.md says: the install script against a local web server."""
import functools
import http.server
import shutil
import threading

import pytest

import releases
import sandbox
from common import SKIFF, run, sh

pytestmark = [pytest.mark.full, pytest.mark.release_build]


@pytest.fixture(scope="module")
def release():
    directory = sandbox.directory() / "release"
    releases.package(SKIFF, directory)
    return directory


def test_the_checksums_cover_every_file(release):
    assert sh("sha256sum --check SHA256SUMS", cwd=release).count("OK") == len(list(release.iterdir())) - 1


def test_the_install_script_verifies_the_binary(release, tmp_path):
    release = shutil.copytree(release, tmp_path / "release")
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=release)
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url, target = f"http://127.0.0.1:{server.server_port}", tmp_path / "bin"

    key, other_key = releases.new_key(tmp_path / "key"), releases.new_key(tmp_path / "other")

    def install(*flags):
        script = f'curl -fsSL {url}/install.sh | sh -s -- "$@" {url} {target}'
        return run("sh", "-c", script, "sh", *flags, env={"PATH": "/usr/bin:/bin"}, ok=False)

    def installs(*flags):
        done = install(*flags)
        assert done.returncode == 0 and "Installed skiff v1." in done.stdout, done.stderr

    def refuses(message, *flags):
        done = install(*flags)
        assert done.returncode == 1 and message in done.stderr, f"expected {message}: {done.stderr}"
        assert [path.name for path in target.iterdir()] == ["skiff"]
        assert (target / "skiff").read_bytes() == installed

    installs("--unsigned")
    installed = (target / "skiff").read_bytes()
    refuses("usage")
    refuses("usage", "--key", "")
    refuses("failed to download", "--key", key)
    releases.sign(release, RELEASE_KEY=(tmp_path / "key").read_text())
    installs("--key", key)
    installs("--key", tmp_path / "key.pub")
    for wrong in (other_key, "/dev/null", tmp_path / "missing.pub"):
        refuses("is not signed with this key", "--key", wrong)
    binary = next(path for path in release.glob("skiff-linux-*") if not path.suffix)
    binary.write_bytes(installed + b"changed")
    refuses("does not match", "--key", key)
    refuses("does not match", "--unsigned")
    # Whoever controls the server can replace the checksums too, and reuse what the key has signed for another purpose.
    (release / "SHA256SUMS").write_text(run("sha256sum", binary.name, cwd=release).stdout)
    refuses("is not signed with this key", "--key", key)
    (release / "SHA256SUMS.sig").unlink()
    run("ssh-keygen", "-Y", "sign", "-n", "git", "-f", tmp_path / "key", release / "SHA256SUMS")
    refuses("is not signed with this key", "--key", key)
