#!/usr/bin/env python3
"""./dev build and ./dev test install no package that enables a service, and never let apt remove a package."""
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
# Debian's maintainer scripts record here which systemd units they enabled.
ENABLED = pathlib.Path("/var/lib/systemd/deb-systemd-helper-enabled")


def query(*arguments):
    return subprocess.run(["dpkg-query", *arguments], capture_output=True, text=True).stdout


def problems():
    enabled = {link.name for link in ENABLED.glob("*.wants/*")}
    for package in re.findall(r"^(?:build|test) ([^\s/]+)", (ROOT / "third_party/packages.txt").read_text(), re.M):
        if query("--show", "--showformat=${Priority}", package) in ("required", "important"):
            continue  # part of every Debian installation
        for unit in re.findall(r"/systemd/system/([^/\s]+)$", query("--listfiles", package), re.M):
            if unit in enabled:
                yield f"{package} enables {unit}; list it as test-unpacked"
    for line in ((ROOT / "dev").read_text() + (ROOT / "scripts/packages.py").read_text()).splitlines():
        if re.search(r"install\W+-y", line) and "--no-remove" not in line:
            yield f"./dev lets apt remove packages: {line.strip()}"


found = list(problems())
print("\n".join(found) or "no problems")
sys.exit(bool(found))
