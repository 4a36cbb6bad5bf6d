#!/usr/bin/env python3
"""Checks JSON and protobuf encoding against the fully populated fixtures of every kind in the Go
module k8s.io/api. This script fetches them; an API server unit test does the comparison."""
import json
import os
import pathlib
import shutil
import subprocess
import sys

import harness

TESTS = harness.ROOT / "build" / "tests" / "test_apiserver"


def main():
    if shutil.which("go") is None:
        harness.skip("needs Go, to fetch k8s.io/api with")
    if not TESTS.exists():
        harness.skip(f"needs {TESTS}")
    # Uses the version that the Go clients require. `go mod download` works with an older Go too.
    required = (
        (harness.ROOT / "tests" / "e2e" / "apimachinery" / "clients" / "go" / "go.mod")
        .read_text()
        .split("k8s.io/api ")[1]
        .split()[0]
    )
    done = subprocess.run(
        ["go", "mod", "download", "-json", f"k8s.io/api@{required}"],
        capture_output=True,
        text=True,
        cwd="/",
        env=dict(os.environ, GOTOOLCHAIN="local"),
    )
    harness.check(done.returncode == 0, "failed to download k8s.io/api: " + (done.stdout + done.stderr)[-500:])
    files = pathlib.Path(json.loads(done.stdout)["Dir"]) / "testdata" / "HEAD"
    return subprocess.run([str(TESTS), "[files]"], env=dict(os.environ, SKIFF_PROTOBUF_FILES=str(files))).returncode


if __name__ == "__main__":
    sys.exit(main())
