#!/usr/bin/env python3
"""Builds the last commit again, and compares the result with the directory `build`, byte for byte.

The second build has another path, time zone and umask, and does not use ccache. Without arguments, it compares the binary
and all files of a release, using the profile of the first build.
Arguments are files that ninja can build, such as libskiff_base.a; only those are compared."""
import filecmp
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[1]
FILES = sys.argv[1:]
ENVIRONMENT = dict(os.environ, TZ="Pacific/Kiritimati", GLIBC_TUNABLES="glibc.malloc.hugetlb=1")


def run(directory, *command, **options):
    if subprocess.run(command, cwd=directory, **options).returncode != 0:
        sys.exit(f"failed to run {' '.join(map(str, command))} in {directory}")


def collect(checkout, target, **options):
    """Writes the files to compare to the new directory `target`."""
    target.mkdir()
    if FILES:
        run(checkout / "build", "cp", "--parents", *FILES, target)
    else:
        run(
            checkout,
            sys.executable,
            "packaging/make.py",
            "--allow-outdated",
            "build/optimized/skiff",
            target,
            **options,
        )


def main():
    if any(argument.startswith("-") for argument in FILES):
        sys.exit(__doc__)
    if subprocess.run(["git", "diff", "--quiet", "HEAD"], cwd=ROOT).returncode != 0:
        sys.exit("failed to reproduce the build: the checkout has changes; commit them first")
    home = pathlib.Path(tempfile.mkdtemp(prefix="skiff-reproduce-"))
    print(f"Building in {home}, which is kept unless all files are identical.", flush=True)
    clone, first, second = home / "another" / "checkout", home / "first", home / "second"
    other = {"env": ENVIRONMENT, "umask": 0o077}
    run(home, "git", "clone", "--quiet", "--config", "advice.detachedHead=false", ROOT, clone, **other)
    collect(ROOT, first)  # now, because the checkout may change during the second build
    no_ccache = ["-DCMAKE_CXX_COMPILER_LAUNCHER=", "-DCMAKE_C_COMPILER_LAUNCHER="]
    run(clone, "cmake", "--preset", "release", "-DSKIFF_TESTS=OFF", *no_ccache, **other)
    jobs = os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL", str(os.cpu_count()))
    run(clone, "cmake", "--build", "build", "-j", jobs, "--", "--quiet", *(FILES or ["skiff"]), **other)
    if not FILES:
        run(clone, sys.executable, "packaging/optimize.py", "--profile", *first.glob("*.profdata"), **other)
    collect(clone, second, **other)
    names = FILES or sorted(os.listdir(first))
    same, _, _ = filecmp.cmpfiles(first, second, names, shallow=False)
    for name in names:
        print("identical" if name in same else "DIFFERENT", name)
    if same != names:
        return 1
    shutil.rmtree(home)
    return 0


if __name__ == "__main__":
    sys.exit(main())
