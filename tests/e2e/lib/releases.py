"""Makes and signs the files of a release."""
import os
import pathlib
import shutil
import subprocess
import sys

import harness
from harness import check


def make(binary, directory, *flags, **environment):
    """Runs packaging/make.py, which may fail."""
    return subprocess.run(
        [sys.executable, harness.ROOT / "packaging/make.py", binary, directory, *flags],
        env={"SOURCE_DATE_EPOCH": "1700000000", "SKIFF_GZIP_LEVEL": "1", **os.environ, **environment},
        capture_output=True,
        text=True,
    )


def package(binary, directory):
    """Returns the checksums. No test may depend on whether Debian has updated a library today."""
    done = make(binary, directory, "--allow-outdated")
    assert done.returncode == 0, done.stderr
    return done.stdout


def new_key(path):
    """Returns the public key."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "test", "-f", path], check=True)
    return pathlib.Path(f"{path}.pub").read_text().strip()


def sign(directory, *arguments, **environment):
    """Runs ./dev sign, in a copy whose build/package is `directory`."""
    checkout = directory.with_name("signing-checkout")
    (checkout / "build").mkdir(parents=True)
    shutil.copy(harness.ROOT / "dev", checkout)
    (checkout / "build/package").symlink_to(directory)
    done = subprocess.run(
        [checkout / "dev", "sign", *arguments], env={**os.environ, **environment}, capture_output=True, text=True
    )
    shutil.rmtree(checkout)
    assert done.returncode == 0, done.stdout + done.stderr
