#!/usr/bin/env python3
"""Three servers on Debian's etcd answer as one: see lib/consistency.py."""
import http.client
import json
import shutil
import subprocess

import consistency
import harness
from harness import wait_for
from multinode import TestCluster, run

if shutil.which("etcd") is None:
    harness.skip("needs etcd (Debian's etcd-server)")
harness.enter_namespace()

ETCD = "10.77.0.253"  # not the address of the test's own requests, so that it can be blocked alone
testbed = TestCluster(consistency.FLAGS + ["--datastore", f"http://{ETCD}:2379"])
a, b, c = testbed.servers.values()
run("ip", "addr", "add", ETCD + "/24", "dev", "ha-bridge")


def etcd_is_healthy():
    try:
        link = http.client.HTTPConnection(ETCD, 2379, timeout=5)
        link.request("GET", "/health")
        return link.getresponse().status == 200
    except OSError:
        return False


def leader():
    def probe():
        servers = json.loads(a.get("/skiff/v1/status", timeout=15)[1])["servers"]
        return next((testbed.servers[s["name"]] for s in servers if s["role"] == "leader"), None)

    return wait_for("a leader", probe)


def three_servers():
    wait_for("etcd", etcd_is_healthy)
    a.start()
    token = testbed.command("token", "create").stdout.strip()
    for server in (b, c):
        server.start("--server", f"https://{a.ip}:6443", "--token", token)


class Everything:
    """Stops etcd after the servers."""

    tail = testbed.tail

    def remove(self):
        try:
            for server in (a, b, c):
                server.stop()
        finally:
            etcd.kill()
            etcd.wait()
            testbed.remove()


etcd = subprocess.Popen(
    [
        "etcd",
        "--data-dir",
        str(testbed.directory / "etcd"),
        "--listen-client-urls",
        f"http://{ETCD}:2379",
        "--advertise-client-urls",
        f"http://{ETCD}:2379",
    ],
    stdout=subprocess.DEVNULL,
    stderr=subprocess.DEVNULL,
)
checks = consistency.Checks(testbed, leader, [ETCD])
raise SystemExit(harness.run_steps("consistency_etcd", [three_servers] + checks.steps(), Everything()))
