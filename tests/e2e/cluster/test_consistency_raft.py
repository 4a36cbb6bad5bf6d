"""Three servers with Raft answer as one: see lib/consistency.py."""
import consistency
import harness
from multinode import TestCluster

harness.enter_namespace()

testbed = TestCluster(consistency.FLAGS)
a, b, c = testbed.servers.values()


def three_servers():
    a.start("--cluster-init")
    token = testbed.command("token", "create").stdout.strip()
    for server in (b, c):
        server.start("--server", f"https://{a.ip}:6443", "--token", token)
    testbed.wait_for_voters()


checks = consistency.Checks(testbed, testbed.leader, [a.ip, b.ip, c.ip])
raise SystemExit(harness.run_steps("consistency_raft", [three_servers] + checks.steps(), testbed))
