"""Servers that joined with a pre-shared token change their addresses, or lose their Raft log."""
import shutil

import harness
from harness import check, wait_for
from multinode import TestCluster, run

harness.fetch_kubectl()
harness.enter_namespace()
testbed = TestCluster(flags=["--disable", "kubelet,proxy,ingress", "--token", "chosen-for-the-servers"])
a, b, c = testbed.servers.values()


def move(server, number):
    server.stop()
    run("ip", "-n", server.space, "addr", "flush", "dev", "eth0")
    server.ip = f"10.77.0.{number}"
    run("ip", "-n", server.space, "addr", "add", f"{server.ip}/24", "dev", "eth0")


def addresses_are_known():
    testbed.wait_for_voters(seconds=60)
    wanted = {s.ip for s in testbed.servers.values()}
    path = "jsonpath={.endpoints[*].addresses[*]}"
    wait_for(
        "the endpoints",
        lambda: set(a.kubectl("get", "endpointslice", "kubernetes", "-o", path).stdout.split()) == wanted,
        60,
    )


def three_servers_start():
    for server in (b, c):
        server.begin("--server", f"https://{a.ip}:6443")
    a.start("--cluster-init")
    testbed.wait_for_voters(seconds=90)


def the_leader_moves():
    leader = testbed.leader()
    move(leader, 21)
    leader.start(seconds=60)
    addresses_are_known()


def a_server_moves_while_another_is_down():
    c.stop()
    move(b, 22)
    b.start(seconds=60)
    wait_for("a write", lambda: b.kubectl("create", "configmap", "written", ok=False).returncode == 0, 60)
    c.start(seconds=60)
    addresses_are_known()


def a_lost_log_does_not_split_the_cluster():
    a.stop()
    shutil.rmtree(a.data / "raft")
    line = a.refused("--cluster-init")
    assert "raft is missing" in line and "skiff server remove a" in line, line


raise SystemExit(
    harness.run_steps(
        "address change",
        [
            three_servers_start,
            the_leader_moves,
            a_server_moves_while_another_is_down,
            a_lost_log_does_not_split_the_cluster,
        ],
        testbed,
    )
)
