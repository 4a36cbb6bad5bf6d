#!/usr/bin/env python3
"""The output of ./dev package is reproducible and readable by dpkg, and lists arm64 libraries for
arm64."""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[3]
SKIFF = os.environ.get("SKIFF", str(ROOT / "build" / "skiff"))

sys.path.insert(0, str(ROOT / "packaging"))
import sysroot  # noqa: E402


def for_arm64(home):
    """Packages a fake cross build: the host binary with another architecture in its ELF header."""
    binary = bytearray(pathlib.Path(SKIFF).read_bytes())
    binary[18:20] = (183).to_bytes(2, "little")
    pathlib.Path(home, "skiff-arm64").write_bytes(binary)
    shutil.copy(SKIFF + ".debug", f"{home}/skiff-arm64.debug")
    pathlib.Path(home, "listed").write_text("libssl-dev 9.9-arm\n")
    subprocess.run(
        [sys.executable, str(ROOT / "packaging" / "make.py"), f"{home}/skiff-arm64", f"{home}/arm", f"{home}/listed"],
        capture_output=True,
        check=True,
    )
    package = next(pathlib.Path(home, "arm").glob("skiff_*_arm64.deb"))
    fields = subprocess.run(
        ["dpkg-deb", "-f", str(package), "Architecture"], capture_output=True, text=True, check=True
    ).stdout
    assert fields == "arm64\n", fields
    parts = json.loads(next(pathlib.Path(home, "arm").glob("*-arm64.spdx.json")).read_text())["packages"]
    assert [p["versionInfo"] for p in parts if p["supplier"] == "Organization: Debian"] == ["9.9-arm"], parts


def every_library_is_known():
    """A library that the build links and packaging/sysroot.py does not fetch would break the cross build alone."""
    cache = ROOT / "build" / "CMakeCache.txt"
    if not cache.exists():
        print("SKIP: build/ was not made by cmake")
        return
    known = {name for name, _ in sysroot.libraries()}
    linked = re.findall(r"^SKIFF_LIB_\w+:FILEPATH=.*/(\S+)$", cache.read_text(), re.MULTILINE)
    assert "libssl.a" in linked, linked
    for name in linked:
        owners = subprocess.run(["dpkg-query", "-S", f"*/{name}"], capture_output=True, text=True).stdout
        packages = {line.partition(":")[0] for line in owners.splitlines()}
        assert packages & known, f"{name} is in {packages}: add its package to third_party/packages.txt"


if shutil.which("dpkg-deb") is None:
    print("SKIP: needs dpkg-deb")
    sys.exit(77)
with tempfile.TemporaryDirectory() as home:
    made = []
    for name in ("one", "two"):
        done = subprocess.run(
            [sys.executable, str(ROOT / "packaging" / "make.py"), SKIFF, f"{home}/{name}"],
            capture_output=True,
            text=True,
            check=True,
        )
        made.append(done.stdout.replace(f"{home}/{name}", ""))
    assert made[0] == made[1], made
    package = next(pathlib.Path(home, "one").glob("*.deb"))
    subprocess.run(["dpkg-deb", "-x", str(package), f"{home}/root"], check=True)
    version = subprocess.run(
        [f"{home}/root/usr/bin/skiff", "version"], capture_output=True, text=True, check=True
    ).stdout
    assert version.startswith("skiff v1."), version
    service = pathlib.Path(home, "root/lib/systemd/system/skiff.service").read_text()
    assert "ExecStart=/usr/bin/skiff server --config /etc/skiff.yaml" in service, service
    assert pathlib.Path(home, "root/etc/skiff.yaml").exists()
    parts = json.loads(next(pathlib.Path(home, "one").glob("*.spdx.json")).read_text())["packages"]
    assert {"skiff", "libssl-dev", "libsqlite3-dev"} <= {p["name"] for p in parts}, parts
    for_arm64(home)
every_library_is_known()
print("ok   the packages are whole")
