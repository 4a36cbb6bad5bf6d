"""Runs the tests that CMake declares, so that all tests share one queue and one report. The labels `full` and `long` are marks."""
import json
import os
import re

import pytest

from common import BUILD, run

CATCH2_SKIP = r": SKIPPED:\n(?:explicitly with messages?:\n((?:  .*\n)+))?"
CATCH2_ALL_SKIPPED = 4  # exit code


def declared_tests():
    if not (BUILD / "CTestTestfile.cmake").exists():
        return
    for test in json.loads(run("ctest", "--show-only=json-v1", cwd=BUILD).stdout)["tests"]:
        test.update({one["name"]: one["value"] for one in test["properties"]})
        marks = [getattr(pytest.mark, label) for label in test.get("LABELS", []) if label in ("full", "long")]
        yield pytest.param(test, id=test["name"], marks=marks)


@pytest.mark.parametrize("test", list(declared_tests()))
def test_program(test, record_property):
    assert "command" in test, "the program has not been built"
    before = sum(os.times()[2:4])
    done = run(*test["command"], ok=False, cwd=test["WORKING_DIRECTORY"], timeout=1800, errors="replace")
    record_property("cpu_seconds", sum(os.times()[2:4]) - before)
    skips = {" ".join(found.split()) or "no reason given" for found in re.findall(CATCH2_SKIP, done.stdout)}
    all_skipped = skips and done.returncode == CATCH2_ALL_SKIPPED and ": FAILED:" not in done.stdout
    if done.returncode != 0 and not all_skipped:
        pytest.fail(
            f"{test['command']}: exit code {done.returncode}\n{done.stderr[-8000:]}{done.stdout[-8000:]}", False
        )
    if skips:
        pytest.skip("\n".join(sorted(skips)))
