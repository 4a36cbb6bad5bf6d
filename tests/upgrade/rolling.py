#!/usr/bin/env python3
"""./dev upgrade-test OLD_BINARY [--etcd]: moves three servers and an agent from OLD_BINARY to build/skiff, back, and forward
again, and then finalizes the upgrade. Clients write and watch throughout, and their history must be linearizable. Pods that
either binary has started must keep running, and stay usable. With --etcd, the datastore is etcd instead of Raft."""
import filecmp
import json
import os
import subprocess
import sys

import harness
import languages
from harness import busybox_pod, check, named, wait_for
from multinode import SKIFF, Agent, Etcd, TestCluster

WITH_ETCD = sys.argv[2:] == ["--etcd"]
if len(sys.argv) != 2 + WITH_ETCD or not os.access(sys.argv[1], os.X_OK):
    sys.exit(__doc__)
OLD, NEW = os.path.abspath(sys.argv[1]), SKIFF
if filecmp.cmp(OLD, NEW, shallow=False):
    sys.exit(f"{OLD} and {NEW} are the same build")
CHECKER = languages.go("checker", harness.ROOT / "tests/e2e/cluster/go")
harness.fetch_kubectl()
harness.enter_namespace()


class Fleet(TestCluster):
    def __init__(self):
        super().__init__(["--disable", "ingress,helm"] + (["--datastore", Etcd.URL] if WITH_ETCD else []))
        self.etcd = Etcd(self) if WITH_ETCD else None
        self.control = list(self.servers.values())
        self.agent = self.servers["d"] = Agent(self, "d", 4)
        self.recorder = None
        self.history = self.directory / "history.json"

    def leader(self):
        """With etcd, the server that runs the controllers."""
        if not self.etcd:
            return super().leader()

        def probe():
            status, body, _ = self.control[0].get("/skiff/v1/status?local=true")
            return status == 200 and [s["name"] for s in json.loads(body)["servers"] if s["role"] == "leader"]

        return self.servers[wait_for("a leader", probe, 60)[0]]

    def remove(self):
        if self.recorder:
            self.recorder.kill()
            self.recorder.wait()
        try:
            for node in self.servers.values():
                node.stop()
        finally:
            if self.etcd:
                self.etcd.stop()
            super().remove()


fleet = Fleet()
first, agent = fleet.control[0], fleet.agent
AGENT_FLAGS = "--server", f"https://{first.ip}:6443"
containers = {}  # of the pods that must not restart, by name


def pod_status(name):
    return json.loads(first.kubectl("get", "pod", name, "-o", "json").stdout)["status"]["containerStatuses"][0]


def in_pod(name, *command):
    return first.kubectl("exec", name, "--", *command, ok=False).stdout


def create_pods(generation):
    """On each node, a pod that runs throughout, and one whose container the test ends."""
    pods = [
        busybox_pod(f"{kind}-{generation}-{node}", "echo started; exec httpd -f -h /www", nodeName=node)
        for node in fleet.servers
        for kind in ("steady", "restarted")
    ]
    for pod in pods[1::2]:
        pod["spec"]["containers"][0]["command"][2] = "until test -e /tmp/end; do sleep 0.5; done"
    first.kubectl("create", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": pods}))
    for name in (pod["metadata"]["name"] for pod in pods):
        wait_for(name, lambda: pod_status(name)["ready"], 120, 0.5)
        containers[name] = pod_status(name)["containerID"]


def check_pods():
    for name, container in containers.items():
        if name.startswith("steady"):
            served = lambda: "hello" in in_pod(name, "wget", "-qO-", "127.0.0.1")  # noqa: E731
            wait_for(f"a command in {name}", served, 60, 0.5)
            assert first.kubectl("logs", name).stdout == "started\n", f"{name} has another log"
        status = pod_status(name)
        assert status["containerID"] == container and "running" in status["state"], f"{name} was restarted: {status}"


def restart_a_container_in_each_old_shim():
    """The running binary gives a start plan to the shims of the other one. Each pod does it once, to avoid a back-off."""
    for name in [name for name in containers if name.startswith("restarted")]:
        before = containers.pop(name)
        wait_for(f"the end of {name}", lambda: in_pod(name, "sh", "-c", "echo ok; : >/tmp/end") == "ok\n", 60, 0.5)
        wait_for(name, lambda: (now := pod_status(name))["containerID"] != before and now["ready"], 120, 0.5)
        first.kubectl("delete", "pod", name, "--now")


def start():
    for node in fleet.servers.values():
        node.binary = OLD
    if fleet.etcd:
        wait_for("etcd", fleet.etcd.is_healthy, 60)
    first.start(*([] if fleet.etcd else ["--cluster-init"]), seconds=120)
    token = fleet.command("token", "create").stdout.strip()
    for server in fleet.control[1:]:
        server.start("--server", f"https://{first.ip}:6443", "--token", token, seconds=120)
    agent.begin(*AGENT_FLAGS, "--token", token)
    if not fleet.etcd:
        fleet.wait_for_voters(seconds=120)
    archive = str(fleet.directory / "busybox.tar")
    harness.docker_archive(archive, "local/busybox:1", ["sh"])
    wait_for("the agent", lambda: first.get("/api/v1/nodes/d/proxy/healthz")[0] == 200, 120)
    for name in fleet.servers:
        wait_for("the import", lambda: fleet.command("image", "import", archive, at=name, ok=False).returncode == 0, 60)
    create_pods("old")
    first.kubectl("create", "namespace", "history")
    urls = [f"https://{server.ip}:6443" for server in fleet.control]
    fleet.recorder = subprocess.Popen(
        [*CHECKER, "record", fleet.history, first.data / "pki", *urls], stdin=subprocess.PIPE
    )


def replace(node, binary):
    node.stop()
    node.binary = binary
    if node is agent:
        node.begin(*AGENT_FLAGS)
        wait_for("the agent", lambda: first.get("/api/v1/nodes/d/proxy/healthz")[0] == 200, 120)
    else:
        node.start(seconds=120)
        await_replication()
    assert fleet.recorder.poll() is None, "the load has ended"


def await_replication():
    """All servers are healthy voters, and apply what is written from now on."""

    def healthy():
        status, body, _ = fleet.leader().get("/skiff/v1/status?local=true")
        return status == 200 and [s["healthy"] for s in json.loads(body)["servers"]] == [True] * 3

    def revision(server):
        status, body, _ = server.get("/skiff/v1/status?local=true")
        return json.loads(body)["revision"] if status == 200 else 0

    wait_for("three healthy servers", healthy, 120)
    target = max(map(revision, fleet.control)) + 20
    wait_for("replication", lambda: min(map(revision, fleet.control)) >= target, 120, 0.3)


def roll(nodes, binary):
    for node in nodes:
        replace(node, binary)
        # Both builds must lead a mixed cluster, whichever way the elections go.
        if len({server.binary for server in fleet.control}) == 2:
            lead_with(NEW if fleet.leader().binary == OLD else OLD)


def lead_with(binary):
    for _ in range(20):
        leader = fleet.leader()
        if leader.binary == binary:
            return
        replace(leader, leader.binary)
    raise harness.Failure(f"{binary} was never elected")


def upgrade_status():
    return json.loads(fleet.command("upgrade", "status", "-o", "json").stdout)


def versions_of(name):
    return next(member for member in upgrade_status()["members"] if member["name"] == name)["clusterVersions"]


def has_new_formats():
    return int(versions_of(first.name).split("-")[1]) > upgrade_status()["clusterVersion"]


def check_cannot_finalize(obstacle):
    version = upgrade_status()["clusterVersion"]
    done = fleet.command("upgrade", "finalize", ok=False)
    assert done.returncode == 1 and obstacle in done.stderr, done.stdout + done.stderr
    assert upgrade_status()["clusterVersion"] == version, "the cluster version has changed"


def upgrade():
    roll(fleet.control[:1], NEW)
    if has_new_formats():
        check_cannot_finalize("server b supports")
    roll(fleet.control[1:], NEW)
    if has_new_formats():
        check_cannot_finalize("agent d supports")
    check_pods()
    roll([agent], NEW)
    check_pods()
    restart_a_container_in_each_old_shim()


def roll_back():
    create_pods("new")
    roll([agent, *reversed(fleet.control)], OLD)
    check_pods()
    restart_a_container_in_each_old_shim()


def finalize():
    if not has_new_formats():
        print("     both builds have the same cluster version")
        return
    last = fleet.control[-1]
    last.stop()
    wait_for("a quorum", lambda: fleet.command("upgrade", "status", ok=False).returncode == 0)
    check_cannot_finalize("server c is in an unknown state")
    replace(last, NEW)
    wait_for("the agent's version", lambda: versions_of("d") == versions_of(first.name))
    print(fleet.command("upgrade", "finalize").stdout)
    assert not has_new_formats(), "the cluster version is unchanged"
    await_replication()
    last.stop()
    last.binary = OLD
    assert "a finalized upgrade is permanent" in last.refused(), "the old binary gave another reason"
    replace(last, NEW)
    # The new format is replayed from the log.
    for server in fleet.control:
        server.kill()
        replace(server, NEW)
    joining = fleet.servers["e"] = type(first)(fleet, "e", 5)
    joining.binary = OLD
    flags = "--server", f"https://{first.ip}:6443", "--token", fleet.command("token", "create").stdout.strip()
    assert "install a newer skiff" in joining.refused(*flags), "the old binary was refused for another reason"
    check_pods()


def the_history_is_linearizable():
    fleet.recorder.stdin.close()
    assert fleet.recorder.wait(300) == 0, "the recorder failed"
    for server in fleet.control:
        assert not (server.data / "damaged").exists(), f"the database of {server.name} was replaced"
    assert subprocess.run([*CHECKER, "check", fleet.history]).returncode == 0, "the checker has found a violation"


def pods_can_be_deleted():
    first.kubectl("delete", "pods", "--all", "--now")
    wait_for("the end of the shims", lambda: not any(harness.shims_of(n.state) for n in fleet.servers.values()), 60)


STEPS = [
    start,
    upgrade,
    roll_back,
    named("upgrade again", upgrade),
    finalize,
    the_history_is_linearizable,
    pods_can_be_deleted,
]
sys.exit(harness.run_steps("upgrade", STEPS, fleet))
