#!/usr/bin/env python3
"""check_test.py SKIPPING_CASE: runs check.py on real reports of tests that ctest itself accepts."""
import pathlib
import subprocess
import sys
import tempfile

# Test name, shell command, and the reason that must be rejected.
CASES = [
    ("e2e.any", "true", None),
    ("e2e.sctp", "echo SKIP: this kernel has no SCTP; exit 77", None),
    ("e2e.sctp", "echo SKIP: needs root; exit 77", "needs root"),
    ("e2e.any", "echo SKIP: this kernel has no SCTP; exit 77", "this kernel"),
    ("e2e.any", "exit 77", "no reason given"),
    ("e2e.any", "echo ok; echo SKIP: needs age", "needs age"),
    ("e2e.any", "echo needs age: not tried", "needs age"),
    ("e2e.any", "seq 1000; echo SKIP: needs age", "test output was removed"),
    ("unit.any", f"'{sys.argv[1]}'", "needs a tool"),
]

for name, command, rejected in CASES:
    with tempfile.TemporaryDirectory() as directory:
        pathlib.Path(directory, "CTestTestfile.cmake").write_text(
            f"add_test({name} sh -c [[{command}]])\nset_tests_properties({name} PROPERTIES SKIP_RETURN_CODE 77)\n"
        )
        report = f"{directory}/results.xml"
        subprocess.run(["ctest", "--test-dir", directory, "--output-junit", report], check=True, capture_output=True)
        done = subprocess.run(
            [sys.executable, pathlib.Path(__file__).with_name("check.py"), report], capture_output=True, text=True
        )
        assert done.returncode == (1 if rejected else 0), (command, done)
        assert not rejected or f"UNEXPECTED skip in {name}: {rejected}" in done.stdout, (command, done)
