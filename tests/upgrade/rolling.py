#!/usr/bin/python3
"""./dev upgrade-test OLD_BINARY [--etcd]: moves three servers and an agent from OLD_BINARY to build/skiff, back, and forward
again, and then finalizes the upgrade. Clients write and watch throughout, and their history must be linearizable. Pods that
either binary has started must keep running, and stay usable. With --etcd, the datastore is etcd instead of Raft."""
import filecmp
import json
import os
import sys

import sandbox
from cluster_load import History
from clusters import Cluster, join_at, local_status, wait_for_kubelet
from common import SKIFF, wait_for
from manifests import BUSYBOX, busybox_pod

WITH_ETCD = sys.argv[2:] == ["--etcd"]
if len(sys.argv) != 2 + WITH_ETCD or not os.access(sys.argv[1], os.X_OK):
    sys.exit(__doc__)
OLD, NEW = os.path.abspath(sys.argv[1]), SKIFF
if filecmp.cmp(OLD, NEW, shallow=False):
    sys.exit(f"{OLD} and {NEW} are the same build")
sandbox.enter()

history = History()
cluster = Cluster("--disable", "ingress,helm", agents="d", datastore="etcd" if WITH_ETCD else "raft")
first, agent, api = cluster["a"], cluster["d"], cluster["a"].api
containers = {}  # of the pods that must not restart, by name


def container_of(pod):
    return pod["status"]["containerStatuses"][0]


def create_pods(generation):
    """On each node, a pod that runs throughout, and one whose container the test ends."""
    scripts = {
        "steady": "echo started; exec httpd -f -h /www",
        "restarted": "until test -e /tmp/end; do sleep 0.5; done",
    }
    for node in cluster.nodes:
        for kind, script in scripts.items():
            name = f"{kind}-{generation}-{node}"
            api.create(busybox_pod(name, script, nodeName=node))
            containers[name] = container_of(api.wait_ready(name))["containerID"]


def check_pods():
    for name, container in containers.items():
        if name.startswith("steady"):
            wait_for(f"a command in {name}", lambda: "hello" in api.sh(name, "wget -qO- 127.0.0.1", ok=False))
            assert api.logs(name) == "started\n", f"{name} has another log"
        status = container_of(api.get("pod", name))
        assert status["containerID"] == container and "running" in status["state"], f"{name} was restarted: {status}"


def restart_a_container_in_each_old_shim():
    """The running binary gives a start plan to the shims of the other one. Each pod does it once, to avoid a back-off."""
    for name in [name for name in containers if name.startswith("restarted")]:
        before = containers.pop(name)
        wait_for(f"the end of {name}", lambda: api.sh(name, "echo ok; : >/tmp/end", ok=False) == "ok\n")
        api.wait("pod", name, lambda pod: container_of(pod)["containerID"] != before and container_of(pod)["ready"])
        api.delete("pod", name, gracePeriodSeconds=1)


def start():
    for node in cluster:
        node.binary = OLD
    for node in cluster.start():
        wait_for_kubelet(first, node)
        node.load(name=BUSYBOX)
    create_pods("old")
    history.record(cluster.servers)


def replace(node, binary):
    node.stop()
    node.binary = binary
    if node is agent:
        wait_for_kubelet(first, node.begin(*join_at(first)))
    else:
        node.start()
        await_replication()
    assert history.recorder.poll() is None, "the load has ended"


def await_replication():
    """All servers are healthy, and apply what is written from now on."""

    def revisions():
        return [local_status(server)["revision"] for server in cluster.servers]

    wait_for("healthy servers", lambda: [s["healthy"] for s in local_status(cluster.leader())["servers"]] == [True] * 3)
    target = max(wait_for("the revisions", revisions)) + 20
    wait_for("replication", lambda: min(revisions()) >= target)


def roll(nodes, binary):
    for node in nodes:
        replace(node, binary)
        # Both builds must lead a mixed cluster, whichever way the elections go.
        if len({server.binary for server in cluster.servers}) == 2:
            lead_with(NEW if cluster.leader().binary == OLD else OLD)


def lead_with(binary):
    for _ in range(20):
        leader = cluster.leader()
        if leader.binary == binary:
            return
        replace(leader, leader.binary)
    raise AssertionError(f"{binary} was never elected")


def upgrade_status():
    return json.loads(first.skiff("upgrade", "status", "-o", "json").stdout)


def versions_of(name):
    return next(member for member in upgrade_status()["members"] if member["name"] == name)["clusterVersions"]


def has_new_formats():
    return int(versions_of(first.name).split("-")[1]) > upgrade_status()["clusterVersion"]


def check_cannot_finalize(obstacle):
    version = upgrade_status()["clusterVersion"]
    done = first.skiff("upgrade", "finalize", ok=False)
    assert done.returncode == 1 and obstacle in done.stderr, done.stdout + done.stderr
    assert upgrade_status()["clusterVersion"] == version, "the cluster version has changed"


def upgrade():
    roll(cluster.servers[:1], NEW)
    if has_new_formats():
        check_cannot_finalize("server b supports")
    roll(cluster.servers[1:], NEW)
    if has_new_formats():
        check_cannot_finalize("agent d supports")
    check_pods()
    roll([agent], NEW)
    check_pods()
    restart_a_container_in_each_old_shim()


def roll_back():
    create_pods("new")
    roll([agent, *reversed(cluster.servers)], OLD)
    check_pods()
    restart_a_container_in_each_old_shim()


def finalize():
    if not has_new_formats():
        print("     both builds have the same cluster version")
        return
    last = cluster.servers[-1]
    last.stop()
    wait_for("a quorum", lambda: first.skiff("upgrade", "status", ok=False).returncode == 0)
    check_cannot_finalize("server c is in an unknown state")
    replace(last, NEW)
    wait_for("the agent's version", lambda: versions_of("d") == versions_of(first.name))
    print(first.skiff("upgrade", "finalize").stdout)
    assert not has_new_formats(), "the cluster version is unchanged"
    await_replication()
    last.stop()
    last.binary = OLD
    assert "a finalized upgrade is permanent" in last.refused(), "the old binary gave another reason"
    replace(last, NEW)
    # The new format is replayed from the log.
    for server in cluster.servers:
        server.kill()
        replace(server, NEW)
    joining = cluster.spare()
    joining.binary = OLD
    assert "install a newer skiff" in joining.refused(*cluster.join_flags()), "the old binary gave another reason"
    check_pods()


def delete_pods():
    api.delete("pod", *api.names("pod"), gracePeriodSeconds=1)
    wait_for("the end of the shims", lambda: not any(node.shims() for node in cluster))


sandbox.run_steps(start, upgrade, roll_back, upgrade, finalize, history.check, delete_pods)
