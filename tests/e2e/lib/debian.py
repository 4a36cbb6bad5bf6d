"""The Debian packages that ./dev unpacks instead of installing (third_party/packages.txt). Importing this module puts their
programs first in PATH."""
import os
import pathlib
import subprocess
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[3] / "build" / "tools" / "debian"
BUSYBOX = ROOT / "usr/bin/busybox"
_PROGRAMS = f"{ROOT}/usr/sbin:{ROOT}/usr/bin:"

if _PROGRAMS not in os.environ["PATH"]:
    os.environ["PATH"] = _PROGRAMS + os.environ["PATH"]


def mount_over_host():
    """Makes the packages appear installed in /usr and /etc, for programs that use absolute paths. Changes to both directories stay
    in memory. Call in a sandbox."""
    assert "SKIFF_E2E_SANDBOX" in os.environ, "not in a sandbox"
    with tempfile.TemporaryDirectory(prefix="skiff-overlay-") as scratch:
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", scratch], check=True)
        for name in ("etc", "usr"):
            upper, work = f"{scratch}/{name}", f"{scratch}/{name}.work"
            os.mkdir(upper, 0o755)
            os.mkdir(work)
            subprocess.run(
                [
                    "mount",
                    "-t",
                    "overlay",
                    "-o",
                    f"lowerdir={ROOT / name}:/{name},upperdir={upper},workdir={work}",
                    "overlay",
                    f"/{name}",
                ],
                check=True,
            )
        subprocess.run(["umount", "-l", scratch], check=True)
    os.environ["PATH"] = os.environ["PATH"].replace(_PROGRAMS, "")
