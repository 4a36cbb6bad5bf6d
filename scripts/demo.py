"""demo.py [--in-container]: serves a page and the dashboard from a local cluster, until Ctrl-C deletes the cluster."""
from __future__ import annotations

import os
import pathlib
import re
import shutil
import subprocess
import sys
import time
from typing import Callable

import build
import containers
import packages
from commands import ROOT, Failure, call, main, output, run, succeeds

CLUSTER = "dev-run"  # a name of its own, so that no cluster of the user is deleted
MANIFEST = "configs/examples/web.yaml"
SECONDS_TO_START = 120
# The name of a sysctl, its value that forbids user namespaces, and one that allows them.
SYSCTLS = [
    ("kernel.apparmor_restrict_unprivileged_userns", "1", "0"),
    ("kernel.unprivileged_userns_clone", "0", "1"),
    ("user.max_user_namespaces", "0", "10000"),
]


def check_host() -> None:
    """Fails before the long build if no local cluster could start."""
    release = os.uname().release
    if [int(number) for number in re.findall(r"\d+", release)[:2]] < [5, 10]:
        raise Failure(f"skiff needs Linux 5.10 or later, but this is {release}")
    # Without unshare, skiff up reports the same later.
    if os.geteuid() == 0 or not shutil.which("unshare") or succeeds("unshare", "-Urn", "true"):
        return
    for name, forbidding, allowing in SYSCTLS:
        path = pathlib.Path("/proc/sys", *name.split("."))
        if os.access(path, os.R_OK) and path.read_text().strip() == forbidding:
            raise Failure(
                "unprivileged user namespaces are disabled; "
                f"to enable them until the next boot, run: sudo sysctl -w {name}={allowing}"
            )
    raise Failure("failed to create a user namespace; run as root: sudo ./dev run")


def wait_for_match(pattern: str, read: Callable[[], str], seconds_between: float) -> str | None:
    deadline = time.monotonic() + SECONDS_TO_START
    while time.monotonic() < deadline:
        if found := re.search(pattern, read(), re.M):
            return found[1]
        time.sleep(seconds_between)
    return None


def build_skiff() -> str:
    if os.geteuid() != 0 and not os.path.exists("/usr/bin/newuidmap") and packages.has_apt():
        packages.try_to_install("run")  # skiff up says what does not work without these packages
    build.anywhere("release")
    return str(ROOT / "build/skiff")


def on_host() -> None:
    check_host()
    skiff = os.environ.get("SKIFF") or build_skiff()
    kubectl = skiff, "kubectl", "--context", f"skiff-{CLUSTER}"
    run(skiff, "up", CLUSTER)
    try:
        run(*kubectl, "apply", "-f", MANIFEST)
        run(*kubectl, "rollout", "status", "deployment/web")
        # Another port is forwarded if 30080 is in use.
        page = wait_for_match(rf"^{CLUSTER} .* ([\d.:]+)=default/web:", lambda: output(skiff, "ls"), 0.1)
        if page is None:
            raise Failure("failed to serve the demo page: its port was not forwarded")
        print(f"\nThe demo page is at http://{page}. Ctrl-C deletes the cluster.\n", flush=True)
        run(skiff, "open", CLUSTER)
    finally:
        run(skiff, "down", CLUSTER, "--yes")


def load_image(engine: str) -> str:
    """Builds skiff's container image, and returns its name."""
    archive = containers.STATE / "build/skiff.oci.tar"
    if binary := os.environ.get("SKIFF"):
        archive.parent.mkdir(parents=True, exist_ok=True)
        run(sys.executable, "packaging/make.py", "--image", binary, archive)
    else:
        containers.run_dev("image")
    run(engine, "load", "--input", archive)
    (version,) = re.findall(r"^project\(skiff VERSION ([\d.]+)", (ROOT / "CMakeLists.txt").read_text(), re.M)
    return f"localhost/skiff:{version}"


def wait_for_link(engine: str, container: str) -> str:
    def log() -> str:
        return output(engine, "logs", container, stderr=subprocess.STDOUT)

    def log_while_running() -> str:
        if output(engine, "inspect", "--format", "{{.State.Running}}", container) != "true":
            raise Failure(f"failed to start the cluster:\n{log()}")
        return log()

    link = wait_for_match(r"(http://.*#key=.*)", log_while_running, 1)
    if link is None:
        raise Failure(f"failed to start the cluster in {SECONDS_TO_START} seconds:\n{log()}")
    return link


def in_container() -> None:
    """For hosts without a Linux kernel (docs/guides/docker.md)."""
    engine = containers.find_engine()
    ports = [f"--publish=127.0.0.1:{port}:{port}" for port in (30080, 9800)]
    container = output(engine, "create", "--privileged", *ports, load_image(engine))
    try:
        output(engine, "start", container)
        link = wait_for_link(engine, container)
        with open(MANIFEST) as manifest:
            run(engine, "exec", "--interactive", container, "kubectl", "apply", "-f", "-", stdin=manifest)
        run(engine, "exec", container, "kubectl", "rollout", "status", "deployment/web")
        print(f"\nThe demo page is at http://127.0.0.1:30080, and the dashboard at {link}")
        print("Ctrl-C deletes the cluster.", flush=True)
        if browser := shutil.which(os.environ.get("BROWSER") or "open"):
            call(browser, link)
        run(engine, "wait", container)
    finally:
        output(engine, "rm", "--force", "--volumes", container)


def demo(*options: str) -> None:
    if options == ("--in-container",):
        in_container()
    else:
        on_host()


if __name__ == "__main__":
    main(demo)
