"""Three servers on Debian's etcd answer as one: see lib/consistency.py."""
import json
import shutil

import consistency
import harness
from harness import wait_for
from multinode import Etcd, TestCluster

if shutil.which("etcd") is None:
    harness.skip("needs etcd (Debian's etcd-server)")
harness.enter_namespace()

testbed = TestCluster(consistency.FLAGS + ["--datastore", Etcd.URL])
a, b, c = testbed.servers.values()


def leader():
    def probe():
        servers = json.loads(a.get("/skiff/v1/status", timeout=15)[1])["servers"]
        return next((testbed.servers[s["name"]] for s in servers if s["role"] == "leader"), None)

    return wait_for("a leader", probe)


def three_servers():
    wait_for("etcd", etcd.is_healthy)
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
            etcd.stop()
            testbed.remove()


etcd = Etcd(testbed)
checks = consistency.Checks(testbed, leader, [Etcd.IP])
raise SystemExit(harness.run_steps("consistency_etcd", [three_servers] + checks.steps(), Everything()))
