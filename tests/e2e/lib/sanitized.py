"""sanitized.py address|thread BINARY NAME [ARGUMENTS]: runs an end-to-end test against a sanitizer build.

The test fails if any skiff process writes a sanitizer report (cmake/sanitizer_hooks.c). Processes that do not inherit
the environment, such as shims, share one file, so their reports fail all tests that run at that time."""
import os
import pathlib
import subprocess
import sys
import tempfile

import harness

NOT_APPLICABLE = {
    "anonymous_memory": "measures resident memory, which a sanitizer multiplies",
    "memory_limit": "limits memory, and a sanitizer's shadow memory exceeds the limit",
    "hostile_streams": "limits memory, and a sanitizer's shadow memory exceeds the limit",
    "shared_tables": "limits memory, and a sanitizer's shadow memory exceeds the limit",
    "arm64": "tests the arm64 release binary",
    "custom_server": "tests the release libraries",
    "embedded": "tests the release libraries",
    "hardening": "tests the static release binary",
    "package": "packages the static release binary",
    "release_files": "packages the static release binary",
    "protobuf_files": "does not run skiff",
}


def main(sanitizer, binary, name, *arguments):
    if name in NOT_APPLICABLE:
        harness.skip(f"not with a sanitizer: it {NOT_APPLICABLE[name]}")
    shared = pathlib.Path(binary).with_name("sanitizer-reports.txt")
    shared.touch()
    with tempfile.NamedTemporaryFile("r", errors="replace", prefix="skiff-reports-") as own, open(
        shared, errors="replace"
    ) as others:
        for path in (own.name, shared):
            os.chmod(path, 0o666)  # some tests run skiff as another user
        others.seek(0, os.SEEK_END)
        env = {
            "SKIFF_E2E_SLOWDOWN": "5",
            "SKIFF_WATCHDOG_SECONDS": "150",
            **os.environ,
            "SKIFF": binary,
            "SKIFF_SANITIZER": sanitizer,
            "SKIFF_SANITIZER_REPORTS": own.name,
        }
        status = subprocess.run([harness.ROOT / "tests/e2e/run", name, *arguments], env=env).returncode
        reports = "".join([*own, *others])
    if reports.strip():
        sys.exit(f"FAIL: sanitizer reports:\n{reports}")
    sys.exit(status)


if __name__ == "__main__":
    main(*sys.argv[1:])
