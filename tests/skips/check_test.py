"""check_test.py SKIPPING_CASE: only --strict-skips fails for a skip, and only if allowed.txt does not list it for that test."""
import os
import pathlib
import re
import subprocess
import sys
import tempfile

TESTS = f"""
add_test(passes "{sys.argv[1]}" runs)
add_test(fails sh -c "exit 4")
add_test(skips_one "{sys.argv[1]}" runs,skips)
add_test(skips_all "{sys.argv[1]}" skips)
add_test(unit.linux "{sys.argv[1]}" skips)
"""


def failures(*options):
    with tempfile.TemporaryDirectory() as build:
        pathlib.Path(build, "CTestTestfile.cmake").write_text(TESTS)
        command = [sys.executable, "-m", "pytest", pathlib.Path(__file__).parents[1] / "test_programs.py", *options]
        done = subprocess.run(command, env={**os.environ, "SKIFF_BUILD": build}, stdout=subprocess.PIPE, text=True)
    print(done.stdout.replace("SKIPPED", "skipped"))
    assert "left out (needs transparent huge pages)" in done.stdout
    return re.findall(r"^FAILED .*?\[(.*?)\]", done.stdout, re.M)


assert failures() == ["fails"]
assert failures("--strict-skips") == ["fails", "skips_one", "skips_all"]
