#!/usr/bin/env python3
"""Builds the last commit again, and compares the result with the directory `build`, byte for byte.

The second build has another path, time zone and umask, and does not use ccache. Without arguments, it compares the binary
and all files of a release. Arguments are files that ninja can build, such as libskiff_base.a; only those are compared."""
import filecmp
import os
import pathlib
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[1]
ENVIRONMENT = dict(os.environ, TZ="Pacific/Kiritimati", GLIBC_TUNABLES="glibc.malloc.hugetlb=1")


def run(directory, *command, **options):
    if subprocess.run(command, cwd=directory, **options).returncode != 0:
        sys.exit(f"failed to run {' '.join(map(str, command))} in {directory}")


def main():
    if any(argument.startswith("-") for argument in sys.argv[1:]):
        sys.exit(__doc__)
    if subprocess.run(["git", "diff", "--quiet", "HEAD"], cwd=ROOT).returncode != 0:
        sys.exit("failed to reproduce the build: the checkout has changes; commit them first")
    names = sys.argv[1:] or ["skiff"]
    with tempfile.TemporaryDirectory(prefix="skiff-reproduce-") as home:
        clone = pathlib.Path(home, "another", "checkout")
        other = {"env": ENVIRONMENT, "umask": 0o077}
        run(home, "git", "clone", "--quiet", "--config", "advice.detachedHead=false", ROOT, clone, **other)
        no_ccache = ["-DCMAKE_CXX_COMPILER_LAUNCHER=", "-DCMAKE_C_COMPILER_LAUNCHER="]
        run(clone, "cmake", "--preset", "release", "-DSKIFF_TESTS=OFF", *no_ccache, **other)
        jobs = os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL", str(os.cpu_count()))
        run(clone, "cmake", "--build", "build", "-j", jobs, "--", "--quiet", *names, **other)
        pairs = [(ROOT / "build" / name, clone / "build" / name) for name in names]
        if len(sys.argv) == 1:
            first, second = pathlib.Path(home, "first"), pathlib.Path(home, "second")
            make = [sys.executable, "packaging/make.py", "--allow-outdated", "build/skiff"]
            run(ROOT, *make, first)
            run(clone, *make, second, **other)
            pairs += [(path, second / path.name) for path in sorted(first.iterdir())]
        same = [filecmp.cmp(*pair, shallow=False) for pair in pairs]
    for (path, _), identical in zip(pairs, same):
        print("identical" if identical else "DIFFERENT", path.name)
    return 0 if all(same) else 1


if __name__ == "__main__":
    sys.exit(main())
