"""build.py [--on-host] [PRESET [TARGET...]]: builds a preset, in a container if the host lacks the packages."""
from __future__ import annotations

import functools
import json
import os
import pathlib
import shutil
import sys

import containers
import packages
import toolchain
from commands import Failure, call, locked, main, output, run, say

BYTES_PER_JOB = 1_800_000 * 1024
INSTRUMENTED = "asan", "tsan", "fuzz", "coverage"
PROGRESS = "[%p, step %f of %t, %e s] "
CPU_MINUTES = 15  # of a first build
SYSROOTS = {"arm64": "arm64", "armv7": "armhf"}  # Debian's name for each preset that is cross-compiled
# A precompiled header is valid only for one version of these, which are not among the linked libraries.
COMPILER_INPUTS = "clang-22", "linux-libc-dev"


def folder_of(preset: str) -> pathlib.Path:
    return pathlib.Path("build" if preset == "release" else f"build-{preset}")


def is_static(preset: str) -> bool:
    return preset == "release" or preset in SYSROOTS


def jobs() -> int:
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return max(1, min(len(os.sched_getaffinity(0)), memory // BYTES_PER_JOB))


def libraries(preset: str, *options: str) -> str:
    sysroot = ["--sysroot", f"{folder_of(preset)}/sysroot"] if preset in SYSROOTS else []
    return output(sys.executable, "packaging/libraries.py", "clang++-22", *options, *sysroot)


def install_tools(preset: str) -> None:
    packages.install("build")
    toolchain.install("build")
    if preset in INSTRUMENTED:
        packages.install("instrument")
    if preset in SYSROOTS:
        packages.install("cross")
        contents = folder_of(preset) / "sysroot/packages"
        if not contents.exists() or contents.stat().st_mtime <= packages.LIST.stat().st_mtime:
            run(sys.executable, "packaging/sysroot.py", SYSROOTS[preset], contents.parent)


def configure(preset: str) -> None:
    """CMake does not notice a change of the presets, such as another compiler."""
    folder, presets = folder_of(preset), pathlib.Path("CMakePresets.json").read_bytes()
    applied = folder / "presets.json"
    if (folder / "build.ninja").exists() and applied.exists() and applied.read_bytes() == presets:
        return
    say(f"configuring {folder}")
    with (folder / "configure.log").open("w+") as log:
        if call("cmake", "--preset", preset, "--fresh", stdout=log).returncode != 0:
            log.seek(0)
            raise Failure(f"failed to configure {folder}:\n{log.read()}")
    applied.write_bytes(presets)


def input_versions(preset: str) -> dict[str, str]:
    versions = {name: version for name, version in packages.installed().items() if name in COMPILER_INPUTS}
    versions |= {library["package"]: library["version"] for library in json.loads(libraries(preset))["libraries"]}
    if preset in SYSROOTS:  # it has kernel headers of its own
        versions["the sysroot"] = str((folder_of(preset) / "sysroot/packages").stat().st_mtime_ns)
    return versions


def clean_after_updates(preset: str) -> None:
    """dpkg keeps the original times of files, so ninja may not notice that a package was updated."""
    record, current = folder_of(preset) / "versions.json", input_versions(preset)
    earlier = json.loads(record.read_text()) if record.exists() else {}
    if updated := [name for name, version in current.items() if earlier.get(name, version) != version]:
        say(f"building everything again, for the new version of {', '.join(updated)}")
        run("cmake", "--build", folder_of(preset), "--target", "clean")
    new = record.with_suffix(".new")
    new.write_text(json.dumps(current) + "\n")
    new.replace(record)


def on_host(preset: str = "release", *targets: str) -> None:
    if not targets and is_static(preset):
        targets = ("skiff",)  # the tests share the folder of the release
    install_tools(preset)
    folder = folder_of(preset)
    folder.mkdir(exist_ok=True)
    (folder / ".lock").touch()
    with locked(folder / ".lock"):  # two runs of ninja would corrupt the folder
        configure(preset)
        clean_after_updates(preset)
        parallel = os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL") or str(jobs())
        run("cmake", "--build", folder, "-j", parallel, "--", *targets, env={"NINJA_STATUS": PROGRESS} | os.environ)


@functools.cache
def host_can_build() -> bool:
    """Whether the host's apt has all that a build needs, and the user has chosen no container engine."""
    if os.environ.get("SKIFF_CONTAINER_ENGINE") or not packages.has_apt():
        return False
    # Debian 12 gets the rest from its backports.
    if packages.is_bookworm() or os.environ.get("SKIFF_IN_CONTAINER") or os.path.exists("build/build.ninja"):
        return True
    if not containers.STATE.exists() and packages.unavailable("build"):
        packages.update_lists()  # a new system may have none yet
    if lacking := packages.unavailable("build"):
        say(f"building in a Debian container, because apt lacks {' '.join(lacking)}")
    return not lacking


def plan() -> list[str]:
    """Describes what anywhere("release") would install, and how long a first build takes."""
    if host_can_build():
        steps, folder = packages.plan("build") + toolchain.plan(), folder_of("release")
    else:
        steps, folder = containers.plan(), containers.STATE / "build"
    if not (folder / "skiff").exists():
        minutes = -(-CPU_MINUTES // jobs())
        steps.append(
            f"compile skiff, in {minutes} to {2 * minutes} minutes; later builds compile only what has changed"
        )
    return steps


def anywhere(*arguments: str) -> None:
    preset, *targets = arguments or ["release"]
    if not is_static(preset):
        on_host(*arguments)
    elif host_can_build():
        on_host(*arguments)
        if not targets:
            libraries(preset, "--warn")
    else:
        containers.run_dev("build", *arguments)
        for name in () if targets else ("skiff", "skiff.debug"):  # other targets stay in the container's folder
            path = folder_of(preset) / name
            path.unlink(missing_ok=True)  # a running binary cannot be overwritten
            shutil.copy2(containers.STATE / path, path)


def build(*arguments: str) -> None:
    if arguments[:1] == ("--on-host",):
        on_host(*arguments[1:])
    else:
        anywhere(*arguments)


if __name__ == "__main__":
    main(build)
