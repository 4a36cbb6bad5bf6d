"""Checks JSON and protobuf encoding against the fully populated fixtures of every kind in the Go
module k8s.io/api, for each emulated version. This script fetches them; an API server unit test does the comparison."""
import json
import os
import pathlib
import shutil
import subprocess
import sys

import harness

TESTS = harness.ROOT / "build" / "tests" / "test_apiserver"
MODULES = {"1.34": "v0.34.3", "1.35": "v0.35.12", "1.36": "v0.36.0", "1.37": "v0.37.4"}


def main():
    if shutil.which("go") is None:
        harness.skip("needs Go, to fetch k8s.io/api with")
    if not TESTS.exists():
        harness.skip(f"needs {TESTS}")
    return max(compare(release, module) for release, module in MODULES.items())


def compare(release, module):
    # `go mod download` works with an older Go too.
    done = subprocess.run(
        ["go", "mod", "download", "-json", f"k8s.io/api@{module}"],
        capture_output=True,
        text=True,
        cwd="/",
        env=dict(os.environ, GOTOOLCHAIN="local"),
    )
    assert done.returncode == 0, "failed to download k8s.io/api: " + (done.stdout + done.stderr)[-500:]
    files = pathlib.Path(json.loads(done.stdout)["Dir"]) / "testdata" / "HEAD"
    print("Kubernetes", release, flush=True)
    env = dict(os.environ, SKIFF_PROTOBUF_FILES=str(files), SKIFF_PROTOBUF_RELEASE=release)
    return abs(subprocess.run([str(TESTS), "[files]"], env=env).returncode)


if __name__ == "__main__":
    sys.exit(main())
