#!/usr/bin/env python3
"""Builds build/optimized/skiff: the release binary, with the request path compiled again using profile-guided and link-time
optimization. The profile is written to build/optimized/skiff.profile. See docs/decisions/0092-profile-guided-optimization.md."""
import argparse
import concurrent.futures
import hashlib
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys

SCRIPT = pathlib.Path(__file__).resolve()
ROOT = SCRIPT.parents[1]
BUILD = ROOT / "build"
# Clang identifies a file-local function by the path of its unit, so the paths of units are relative to BUILD.
OUTPUT = pathlib.Path("optimized")
BINARY, PROFILE, MERGED = OUTPUT / "skiff", OUTPUT / "skiff.profile", OUTPUT / "merged.profdata"
INPUTS = OUTPUT / "inputs.sha256"
MODULES = re.compile(r"CMakeFiles/skiff_(base|http|api|store|client|registry|apiserver)\.dir/(unity|src)/")
WORKLOADS = (
    "training.py",
    "upstream_bench.py --skiff-only --scale 0.2 configmaps pods get list events nodes scheduling",
    "envelope_bench.py --nodes 100 --pods 2000",
)
JOBS = int(os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL", os.cpu_count()))
RECORDINGS = BUILD / OUTPUT / "recordings"
GENERATE = [f"-fprofile-generate={RECORDINGS}", "-fprofile-update=atomic"]
# The warning is about a function that has changed since the profile was recorded.
USE = [f"-fprofile-use={MERGED}", "-Werror=backend-plugin", "-flto=thin"]
# LTO inlines again. Calls that the profile shows as hot have a threshold of their own; inlining the others only adds code.
HOT_CALLS_ONLY = ["-Wl,-mllvm=-inline-threshold=15", "-Wl,-mllvm=-inlinehint-threshold=15"]
# LTO renames file-local functions. By default, the names have a hash of the profile, so no order of functions could list them.
STABLE_NAMES = "-Wl,-mllvm=-use-source-filename-for-promoted-locals"


def run(*command, **options):
    if subprocess.run(command, **options).returncode != 0:
        sys.exit(f"failed to run {shlex.join(map(str, command))}")


def units():
    """Yields the source file and the compiler's command line, without input and output, of each unit to compile again."""
    for entry in json.loads(pathlib.Path("compile_commands.json").read_text()):
        *command, _, target, _, source = shlex.split(entry["command"])
        if MODULES.match(target):
            yield pathlib.Path(os.path.relpath(source)), command


def build(options):
    commands = dict(units())

    def compile_unit(source):
        target = OUTPUT / f"{source.stem}.o"
        run(*commands[source], *options, "-c", source, "-o", target)
        return target

    with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        objects = list(pool.map(compile_unit, commands))
    # The objects come before the libraries, so the linker does not use the libraries' copies of them.
    steps = subprocess.check_output(["ninja", "-t", "commands", "-s", "skiff"], text=True).split("&&")
    link = shlex.split(next(step for step in steps if " -o skiff " in step))
    output = link.index("-o") + 1
    run(*link[:output], BINARY, *options, *objects, *link[output + 1 :], *HOT_CALLS_ONLY, STABLE_NAMES)


def run_workloads():
    for workload in WORKLOADS:
        command = ["env", f"SKIFF={BINARY.resolve()}", sys.executable, *workload.split()]
        run(*command, cwd=ROOT / "tests" / "bench", stdout=subprocess.DEVNULL)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--profile", help="use the profile of a release of this commit, instead of recording one")
    given = parser.parse_args().profile
    counts = pathlib.Path(given).read_bytes() if given else None
    os.chdir(BUILD)
    # No two recordings are equal, so a new one would replace a binary that may have been checked.
    inputs = hashlib.sha256(pathlib.Path("skiff").read_bytes() + SCRIPT.read_bytes()).hexdigest()
    if not given and PROFILE.exists() and INPUTS.exists() and INPUTS.read_text() == inputs:
        return
    shutil.rmtree(OUTPUT, ignore_errors=True)
    OUTPUT.mkdir()
    if given:
        MERGED.write_bytes(counts)
    else:
        print("Building an instrumented binary, and recording its profile.", flush=True)
        build(GENERATE)
        run_workloads()
        # A sparse profile omits the functions that never ran, so that they are still optimized for speed.
        run("llvm-profdata-22", "merge", "--sparse", "-o", MERGED, RECORDINGS)
    print("Building with the profile.", flush=True)
    build(USE)
    run("objcopy", "--only-keep-debug", BINARY, f"{BINARY}.debug")
    run("strip", BINARY)
    if not given:
        run_workloads()  # as a smoke test
    INPUTS.write_text(inputs)
    # Written last, because it marks the directory as complete.
    MERGED.rename(PROFILE)


if __name__ == "__main__":
    main()
