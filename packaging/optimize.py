#!/usr/bin/env python3
"""Builds build/optimized/skiff: the release binary, with the request path compiled again using profile-guided and link-time
optimization. The profile is written to build/optimized/skiff.profile. See docs/decisions/0092-profile-guided-optimization.md."""
import argparse
import concurrent.futures
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tarfile

from make import ROOT, archive, compressed

BUILD = ROOT / "build"
# GCC identifies the functions of a profile by their source and object paths, so all paths are relative to BUILD.
OUTPUT = pathlib.Path("optimized")
BINARY, PROFILE, HEADER = OUTPUT / "skiff", OUTPUT / "skiff.profile", OUTPUT / "pch.hpp"
MODULES = re.compile(r"CMakeFiles/skiff_(base|http|api|store|client|registry|apiserver)\.dir/(unity|src)/")
# The workloads hardly run these units.
EXCLUDED = re.compile(r"\.(cel|crd|aggregator|openapi|printers|proxy|client|streaming|bootstrap)\.cxx")
WORKLOADS = (
    "upstream_bench.py --skiff-only --scale 0.4 configmaps pods get list events nodes scheduling",
    "envelope_bench.py --nodes 100 --pods 2000",
)
JOBS = int(os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL", os.cpu_count()))
GENERATE = ["-fprofile-generate", "-fprofile-update=atomic"]
# A function that the workloads never call is still optimized for speed.
USE = ["-fprofile-use", "-fprofile-partial-training", "-fprofile-correction", f"-flto={JOBS}"]


def run(*command, **options):
    if subprocess.run(command, **options).returncode != 0:
        sys.exit(f"failed to run {shlex.join(map(str, command))}")


def units():
    """Yields the source file and the compiler's command line, without input and output, of each unit to compile again."""
    for entry in json.loads(pathlib.Path("compile_commands.json").read_text()):
        words = shlex.split(entry["command"].replace(f"{BUILD}/", "").replace(f"{ROOT}/", "../"))
        *command, _, target, _, source = words
        if MODULES.match(target) and not EXCLUDED.search(target):
            command = [word for word in command if not word.startswith(("-ffile-prefix-map", "-Werror"))]
            yield pathlib.Path(source), [HEADER if word.endswith("cmake_pch.hxx") else word for word in command]


def build(options):
    commands = dict(units())
    HEADER.write_text('#pragma GCC system_header\n#include "../../src/base/pch.hpp"\n')
    run(*commands[pathlib.Path("unity/base.cxx")][:-2], *options, "-w", "-x", "c++-header", HEADER)

    def compile_unit(source):
        target = OUTPUT / f"{source.stem}.o"
        checks = ["-Werror=missing-profile", "-Werror=coverage-mismatch"]
        run(*commands[source], *options, *checks, f"-frandom-seed={source}", "-c", source, "-o", target)
        return target

    with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        objects = list(pool.map(compile_unit, commands))
    os.remove(f"{HEADER}.gch")
    # The objects come before the libraries, so the linker does not use the libraries' copies of them.
    steps = subprocess.check_output(["ninja", "-t", "commands", "-s", "skiff"], text=True).split("&&")
    link = shlex.split(next(step for step in steps if " -o skiff " in step))
    output = link.index("-o") + 1
    run(*link[:output], BINARY, *options, *objects, *link[output + 1 :])


def run_workloads():
    sudo = [] if os.geteuid() == 0 else ["sudo"]
    for workload in WORKLOADS:
        command = [*sudo, "env", f"SKIFF={BINARY.resolve()}", sys.executable, *workload.split()]
        run(*command, cwd=ROOT / "tests" / "bench", stdout=subprocess.DEVNULL)


def read_profile(path):
    try:
        with tarfile.open(path) as tar:
            return {
                os.path.basename(each.name): tar.extractfile(each).read() for each in tar if each.name.endswith(".gcda")
            }
    except (OSError, EOFError, tarfile.TarError) as error:
        sys.exit(f"failed to read the profile {path}: {error}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--profile", help="use the profile of a release of this commit, instead of recording one")
    given = parser.parse_args().profile
    counts = read_profile(given) if given else {}
    os.chdir(BUILD)
    if (
        not given
        and PROFILE.exists()
        and all(os.path.getmtime(PROFILE) > os.path.getmtime(f) for f in ("skiff", __file__))
    ):
        return
    shutil.rmtree(OUTPUT, ignore_errors=True)
    OUTPUT.mkdir()
    for name, data in counts.items():
        (OUTPUT / name).write_bytes(data)
    if not given:
        print("Building an instrumented binary, and recording its profile.", flush=True)
        build(GENERATE)
        run_workloads()
    print("Building with the profile.", flush=True)
    build(USE)
    run("objcopy", "--only-keep-debug", BINARY, f"{BINARY}.debug")
    run("strip", BINARY)
    if not given:
        run_workloads()  # as a smoke test
    # Written last, because it marks the directory as complete.
    PROFILE.write_bytes(compressed(archive({f.name: (f.read_bytes(), 0o644) for f in OUTPUT.glob("*.gcda")}, 0)))


if __name__ == "__main__":
    main()
