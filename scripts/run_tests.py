"""run_tests.py PRESET REGEX [PYTEST_OPTION...]: builds what the matching tests need, and runs them."""
from __future__ import annotations

import dataclasses
import os
import re
import subprocess

import build
import packages
import toolchain
from commands import call, main, run, say

PYTEST_USAGE_ERROR = 4


@dataclasses.dataclass(frozen=True)
class Selection:
    pattern: str
    target: str
    workers: int  # 0 runs the tests in pytest's own process


def select(pattern: str, cpus: int) -> Selection:
    if module := re.fullmatch(r"unit\.([a-z0-9]+)", pattern):
        return Selection(pattern + "$", f"test_{module[1]}", 0)
    workers = min(3 * cpus, 24)  # most end-to-end tests spend more time waiting than computing
    outer = re.sub(r"\([^()]*\)", "", pattern.removeprefix("^"))  # alternatives within parentheses share the prefix
    for prefix, target in ("unit", "unit_tests"), ("e2e", "skiff"):
        if outer.startswith(prefix) and "|" not in outer:
            return Selection(pattern, target, workers)
    return Selection(pattern, "all", workers)


def install_packages(*kinds: str) -> None:
    if os.geteuid() == 0:
        packages.install(*kinds)
    elif not packages.try_to_install(*kinds):
        say("continuing without these packages; the tests that need them will fail")
    toolchain.install(*kinds)


def run_tests(preset: str, pattern: str, *options: str) -> None:
    selection = select(pattern, len(os.sched_getaffinity(0)))
    install_packages("test", *(["full"] if "--full" in options else []))
    if selection.target != "skiff":
        build.on_host(preset, selection.target)
    elif not os.environ.get("SKIFF"):
        build.on_host(preset, "skiff", *(["test_apiserver"] if preset == "release" else []))  # for e2e.protobuf_files
    environment = os.environ | {"SKIFF_BUILD": str(build.folder_of(preset))}
    pytest = toolchain.HOME / "bin/python3", "-m", "pytest", "tests", "--quiet", f"--match={selection.pattern}"
    if selection.workers:
        # Otherwise each worker would compile the test modules. The run itself reports all other errors.
        done = call(*pytest, *options, "-n", "0", "--collect-only", env=environment, stdout=subprocess.DEVNULL)
        if done.returncode == PYTEST_USAGE_ERROR:
            done.check_returncode()
    run(*pytest, "-n", str(selection.workers), *options, env=environment)


if __name__ == "__main__":
    main(run_tests)
