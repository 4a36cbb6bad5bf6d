"""demo.py [--in-container]: serves a page and the dashboard from a local cluster, until Ctrl-C deletes the cluster."""
from __future__ import annotations

import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import time
from typing import Callable

import build
import containers
import packages
from commands import ROOT, Failure, as_root, call, main, output, run, say, succeeds

CLUSTER = "dev-run"  # a name of its own, so that no cluster of the user is deleted
MANIFEST = "configs/examples/web.yaml"
SECONDS_TO_START = 120
# The name of a sysctl, its value that forbids user namespaces, and one that allows them.
SYSCTLS = [("kernel.unprivileged_userns_clone", "0", "1"), ("user.max_user_namespaces", "0", "10000")]


def sysctl(name: str) -> str | None:
    path = pathlib.Path("/proc/sys", *name.split("."))
    return path.read_text().strip() if os.access(path, os.R_OK) else None


def apparmor_restricts_namespaces() -> bool:
    return os.geteuid() != 0 and sysctl("kernel.apparmor_restrict_unprivileged_userns") == "1"


def check_host() -> None:
    """Fails before the long build if no local cluster could start, even after skiff prepare."""
    release = os.uname().release
    if [int(number) for number in re.findall(r"\d+", release)[:2]] < [5, 10]:
        raise Failure(f"skiff needs Linux 5.10 or later, but this is {release}")
    if os.geteuid() == 0:
        return
    for name, forbidding, allowing in SYSCTLS:
        if sysctl(name) == forbidding:
            raise Failure(
                f"user namespaces are disabled for all programs; enable them with: sudo sysctl -w {name}={allowing}, "
                "or run as root: sudo ./dev run"
            )
    # AppArmor decides for each program, so the result of unshare would say nothing about skiff.
    if not apparmor_restricts_namespaces() and shutil.which("unshare") and not succeeds("unshare", "-Urn", "true"):
        raise Failure("failed to create a user namespace; run as root: sudo ./dev run")


def needs_preparation(skiff: str) -> bool:
    if not apparmor_restricts_namespaces():
        return False
    if not os.path.exists(skiff):
        return True
    report = call(skiff, "check", stdout=subprocess.PIPE).stdout
    return re.search("^MISS +namespaces: AppArmor", report, re.M) is not None


def prepare(skiff: str) -> None:
    """Changes the host's security policy, and so only with the user's consent."""
    command = shlex.join(["sudo", skiff, "prepare"])
    if sys.stdin.isatty():
        run(skiff, "prepare", "--dry-run")
        say(f"run {command} now? [y/N]")
        if sys.stdin.readline().strip().lower() in ("y", "yes"):
            return as_root(skiff, "prepare")
    raise Failure(f"AppArmor restricts user namespaces; allow them for skiff with: {command}, then run ./dev run again")


def lacks_uidmap() -> bool:
    return os.geteuid() != 0 and not os.path.exists("/usr/bin/newuidmap") and packages.has_apt()


def announce(steps: list[str]) -> None:
    lines = [*steps, f"start the cluster {CLUSTER} with a demo page, until Ctrl-C deletes it"]
    say("this command will" + "".join(f"\n  {number}. {line}" for number, line in enumerate(lines, 1)))


def plan(skiff: str) -> list[str]:
    steps = []
    if not os.environ.get("SKIFF"):
        steps = build.plan()
        if lacks_uidmap() and not any("uidmap" in step.split() for step in steps):
            steps = packages.plan("run") + steps
    if needs_preparation(skiff):
        steps.append(f"ask you to run sudo {shlex.quote(skiff)} prepare, because AppArmor restricts user namespaces")
    return steps


def wait_for_match(pattern: str, read: Callable[[], str], seconds_between: float) -> str | None:
    deadline = time.monotonic() + SECONDS_TO_START
    while time.monotonic() < deadline:
        if found := re.search(pattern, read(), re.M):
            return found[1]
        time.sleep(seconds_between)
    return None


def build_skiff() -> None:
    if lacks_uidmap():
        packages.try_to_install("run")  # skiff up says what does not work without these packages
    build.anywhere("release")


def on_host() -> None:
    check_host()
    skiff = os.environ.get("SKIFF") or str(ROOT / "build/skiff")
    announce(plan(skiff))
    if not os.environ.get("SKIFF"):
        build_skiff()
    if needs_preparation(skiff):
        prepare(skiff)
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
    announce([] if os.environ.get("SKIFF") else build.plan())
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
