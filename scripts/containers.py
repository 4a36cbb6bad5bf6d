"""containers.py COMMAND...: runs ./dev COMMAND in the Dockerfile's image. Without a command, rebuilds that image."""
from __future__ import annotations

import functools
import hashlib
import os
import pathlib
import re
import shutil
import subprocess
import sys

import packages
from commands import ROOT, Failure, call, main, output, run, say, succeeds

# The folders that a build writes are below this one, so that files of the host's tools and of the image's never mix.
STATE = ROOT / "build/container"
OUTPUTS = "build", "build-arm64", "build-armv7", "web/node_modules"
SECONDS_TO_ANSWER = 30
# The command runs as root, to install packages. Its files then get the owner of the folder `build`, which is the caller
# with any mapping of user IDs. The shell is process 1, so it has to stop the other processes on a signal.
SCRIPT = f"""trap 'chown -hR --reference=build {" ".join(OUTPUTS)}' EXIT
trap 'trap : TERM; kill 0; wait; exit 130' INT TERM HUP
./dev "$@" & wait $!"""


def installed_engines() -> list[str]:
    return [name for name in ("podman", "docker") if shutil.which(name)]


@functools.cache
def answers(engine: str) -> bool:
    try:
        quiet = subprocess.DEVNULL
        if subprocess.run([engine, "info"], stdout=quiet, stderr=quiet, timeout=SECONDS_TO_ANSWER).returncode == 0:
            return True
        say(f"{engine} is not running, or not for this user; see: {engine} info")
    except subprocess.TimeoutExpired:
        say(f"{engine} did not answer in {SECONDS_TO_ANSWER} seconds; see: {engine} info")
    return False


def working_engine() -> str | None:
    """Returns the engine that the user has chosen, or Podman or else Docker, whichever works."""
    return os.environ.get("SKIFF_CONTAINER_ENGINE") or next(filter(answers, installed_engines()), None)


def will_install_podman() -> bool:
    return not shutil.which("podman") and packages.has_apt() and working_engine() in (None, "podman")


def find_engine() -> str:
    """Installs Podman with apt if no engine works for this user."""
    if will_install_podman():
        packages.install("engine", "run")
        return "podman"
    if engine := working_engine():
        return engine
    if names := installed_engines():
        raise Failure(f"failed to build in a Debian container: {' and '.join(names)} cannot be used")
    raise Failure("failed to build in a Debian container: install Podman or Docker, or use CMake (CONTRIBUTING.md)")


def image_name() -> str:
    digest = hashlib.sha256((ROOT / "Dockerfile").read_bytes() + packages.LIST.read_bytes())
    return f"localhost/skiff-build:{digest.hexdigest()[:12]}"


def has_image(engine: str) -> bool:
    return succeeds(engine, "image", "inspect", image_name())


def plan() -> list[str]:
    """Describes what run_dev() would install. Fails if there will be no engine."""
    image = "build an image of Debian 13 with the compilers and libraries (about 2 GB), with {}"
    if will_install_podman():
        return [*packages.plan("engine", "run"), image.format("podman")]
    engine = find_engine()
    return [] if has_image(engine) else [image.format(engine)]


def build_image(engine: str, *flags: str) -> None:
    say(f"building the image {image_name()} with {engine}")
    run(engine, "build", "--network", "host", "--tag", image_name(), *flags, ".")


def git_folders() -> list[pathlib.Path]:
    """Returns the folders outside the checkout that Git needs: a worktree's repository, and borrowed objects."""
    if not (ROOT / ".git").exists():
        return []
    counts = call("git", "-c", "core.quotePath=false", "count-objects", "-v", stdout=subprocess.PIPE).stdout
    folders = [pathlib.Path(path) for path in re.findall(r"^alternate: (.*)$", counts, re.M)]
    if (ROOT / ".git").is_file():
        folders.append(pathlib.Path(output("git", "rev-parse", "--git-common-dir")).resolve())
    return folders


def run_options(command: str) -> list[str]:
    # With SELinux, the alternative to label=disable is to relabel the user's files.
    options = ["--rm", "--network", "host", "--security-opt", "label=disable", "--workdir", str(ROOT)]
    # ccache rewrites paths, which would make a release differ from its reproduction.
    variables = ["CCACHE_DISABLE=1", "CMAKE_BUILD_PARALLEL_LEVEL", "SOURCE_DATE_EPOCH"]
    volumes = [f"{path}:{path}:ro" for path in [ROOT, *git_folders()]]
    volumes += [f"{STATE / path}:{ROOT / path}" for path in OUTPUTS]
    if sys.stdin.isatty() and sys.stdout.isatty():
        options += ["--interactive", "--tty"]
    if profile := os.environ.get("SKIFF_PROFILE"):
        volumes.append(f"{profile}:/skiff.profdata:ro")
        variables.append("SKIFF_PROFILE=/skiff.profdata")
    elif command not in ("build", "image"):
        options.append("--privileged")  # the benchmarks that record the profile create network namespaces
    if command == "test":
        # Tests create whiteouts, which the container's overlayfs refuses, and use a cgroup v2 hierarchy beside v1.
        volumes += ["/tmp", "/sys/fs/cgroup:/sys/fs/cgroup"]
        options += ["--cgroupns", "host"]
    return options + [f"--volume={volume}" for volume in volumes] + [f"--env={variable}" for variable in variables]


def run_dev(command: str, *arguments: str) -> None:
    """The checkout is read-only in the container."""
    engine = find_engine()
    if not has_image(engine):
        build_image(engine)
    for path in OUTPUTS:
        (ROOT / path).mkdir(parents=True, exist_ok=True)
        (STATE / path).mkdir(parents=True, exist_ok=True)
    run(engine, "run", *run_options(command), image_name(), "bash", "-c", SCRIPT, "dev", command, *arguments)


def update_libraries() -> None:
    build_image(find_engine(), "--no-cache")
    for sysroot in STATE.glob("build-arm*/sysroot"):
        shutil.rmtree(sysroot)


if __name__ == "__main__":
    main(run_dev if sys.argv[1:] else update_libraries)
