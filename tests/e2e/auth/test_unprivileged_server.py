"""A server without a kubelet runs as an ordinary user without capabilities, and controls an agent."""
import json
import os
import pathlib
import shutil
import subprocess

import harness
from harness import check, wait_for
from multinode import SKIFF, TestCluster

harness.fetch_kubectl()
harness.enter_namespace()

UID = 12345
testbed = TestCluster(agents="bc")
a, b = (testbed.servers[n] for n in "ab")


def start():
    testbed.directory.chmod(0o755)
    binary = shutil.copy(SKIFF, testbed.directory / "skiff")  # the user may not be able to read the build directory
    a.data.mkdir(0o700)
    os.chown(a.data, UID, UID)
    a.command = lambda *flags: [
        "ip",
        "netns",
        "exec",
        a.space,
        "setpriv",
        f"--reuid={UID}",
        f"--regid={UID}",
        "--clear-groups",
        "--no-new-privs",
        "--bounding-set=-all",
        binary,
        "server",
        "--data-dir",
        str(a.data),
        "--disable",
        "kubelet",
        "--node-ip",
        a.ip,
        *flags,
    ]
    a.start("--cluster-init", seconds=60)
    status = pathlib.Path(f"/proc/{a.process.pid}/status").read_text()
    assert f"Uid:\t{UID}\t{UID}" in status and "CapEff:\t0000000000000000" in status, status


def an_agent_runs_a_deployment():
    b.begin("--server", f"https://{a.ip}:6443", "--token", testbed.command("token", "create", "--agent").stdout.strip())
    a.kubectl("apply", "-f", str(harness.ROOT / "configs/examples/web.yaml"))
    a.kubectl("create", "ingress", "web", "--rule=web.example/*=web:80")
    wait_for(
        "the pods",
        lambda: json.loads(a.kubectl("get", "deployment", "web", "-o", "json").stdout)["status"].get("readyReplicas")
        == 3,
        90,
    )
    assert "listening" in a.kubectl("logs", "deployment/web").stdout, "no log"
    wait_for(
        "the Ingress on the agent",
        lambda: subprocess.run(
            ["curl", "-sf", "-m", "3", "-H", "Host: web.example", f"http://{b.ip}/"], capture_output=True
        ).returncode
        == 0,
        60,
    )


def snapshots_and_restarts_work():
    assert a.request("POST", "/skiff/v1/snapshots", timeout=60)[0] == 200, "no snapshot"
    a.stop()
    a.start(seconds=60)
    a.kubectl("get", "deployment", "web")
    denied = [
        line
        for line in a.tail(1000).splitlines()
        if any(text in line for text in ("not permitted", "Permission denied", "as root"))
    ]
    assert not denied, "\n".join(denied)


raise SystemExit(
    harness.run_steps("unprivileged_server", [start, an_agent_runs_a_deployment, snapshots_and_restarts_work], testbed)
)
