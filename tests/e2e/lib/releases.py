"""Makes and signs the files of a release."""
import os
import pathlib
import shutil
import sys

from common import ROOT, run


def make(binary, directory, *flags, ok=True, **environment):
    """Runs packaging/make.py."""
    environment = {"SOURCE_DATE_EPOCH": "1700000000", "SKIFF_GZIP_LEVEL": "1", **os.environ, **environment}
    return run(
        sys.executable, ROOT / "packaging/make.py", binary, directory, *flags, env=environment, ok=ok, timeout=None
    )


def package(binary, directory):
    """Returns the checksums. No test may depend on whether Debian has updated a library today."""
    return make(binary, directory, "--allow-outdated").stdout


def new_key(path):
    """Returns the public key."""
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "test", "-f", path)
    return pathlib.Path(f"{path}.pub").read_text().strip()


def sign(directory, *arguments, **environment):
    """Runs ./dev sign, in a copy whose build/package is `directory`."""
    checkout = directory.with_name("signing-checkout")
    (checkout / "build").mkdir(parents=True)
    shutil.copy(ROOT / "dev", checkout)
    (checkout / "build/package").symlink_to(directory)
    run(checkout / "dev", "sign", *arguments, env={**os.environ, **environment})
    shutil.rmtree(checkout)
