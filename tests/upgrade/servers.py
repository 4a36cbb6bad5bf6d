"""The steps for servers and agents, which change their binary one at a time. Pods that either binary has started must keep
running, and stay usable."""
import json

import images
import sandbox
from cluster_load import History
from clusters import BRIDGE_IP, Cluster, join_at, local_status, wait_for_kubelet
from common import wait_for
from comparison import check_unchanged, read_objects
from contents import Contents, webhook_at
from manifests import BUSYBOX, busybox_pod
from nodes import Agent

SCRIPTS = {"steady": "echo started; exec httpd -f -h /www", "restarted": "until test -e /tmp/end; do sleep 0.5; done"}


def container_of(pod):
    return pod["status"]["containerStatuses"][0]


class ServerUpgrade:
    def __init__(self, old, new, **machines):
        """`machines` are arguments of Cluster."""
        self.old, self.new = old, new
        self.cluster = Cluster("--disable", "helm", **machines)
        self.first, self.api = self.cluster["a"], self.cluster["a"].api
        self.agents = [node for node in self.cluster if isinstance(node, Agent)]
        self.history, self.hook, self.contents = History(), webhook_at(BRIDGE_IP, BRIDGE_IP), []
        self.registry = images.Registry(sandbox.directory(), host=BRIDGE_IP)
        self.containers = {}  # the IDs of those that must not restart, by the name of their pod

    def steps(self, one_way):
        moves = [self.upgrade] if one_way else [self.upgrade, self.roll_back, self.upgrade]
        return [self.start, *moves, self.finalize, self.history.check, self.delete_pods]

    def load(self, *layers, name):
        for node in self.cluster:
            node.load(*layers, name=name)

    def add_contents(self, generation):
        """Also, on each node, a pod that runs throughout, and one whose container the test ends."""
        self.contents.append(Contents(self.api, generation, self.hook, self.load, self.registry))
        self.first.skiff("encryption", "rotate")
        for node in self.cluster.nodes:
            for kind, script in SCRIPTS.items():
                name = f"{kind}-{generation}-{node}"
                self.api.create(busybox_pod(name, script, nodeName=node))
                self.containers[name] = container_of(self.api.wait_ready(name))["containerID"]

    def check_pods(self):
        api = self.api
        for name, container in self.containers.items():
            if name.startswith("steady"):
                wait_for(f"a command in {name}", lambda: "hello" in api.sh(name, "wget -qO- 127.0.0.1", ok=False))
                assert api.logs(name) == "started\n", f"{name} has another log"
            status = container_of(api.get("pod", name))
            assert status["containerID"] == container and "running" in status["state"], f"{name} restarted: {status}"

    def check(self, before):
        """The comparison includes the IDs and restart counts of all containers."""
        self.check_pods()
        for contents in self.contents:
            contents.check(self.api)
            for server in () if self.cluster.etcd else self.cluster.servers:
                contents.check_encrypted(server.data)
        check_unchanged(self.api, before)

    def restart_a_container_in_each_old_shim(self):
        """The running binary gives a start plan to the shims of the other one. Each pod does it once, to avoid a back-off."""
        api = self.api
        for name in [name for name in self.containers if name.startswith("restarted")]:
            before = self.containers.pop(name)
            wait_for(f"the end of {name}", lambda: api.sh(name, "echo ok; : >/tmp/end", ok=False) == "ok\n")
            api.wait("pod", name, lambda pod: container_of(pod)["containerID"] != before and container_of(pod)["ready"])
            api.delete("pod", name, gracePeriodSeconds=1)

    def start(self):
        host = f"{BRIDGE_IP}:{self.registry.port}"
        registries = self.first.write("registries.yaml", {"mirrors": {host: {"endpoint": [f"http://{host}"]}}})
        for node in self.cluster:
            node.binary = self.old
            node.flags += ["--registries", registries]
        for node in self.cluster.start():
            wait_for_kubelet(self.first, node)
        self.cluster.wait_for_nodes()
        self.load(name=BUSYBOX)
        self.add_contents("old")
        self.history.record(self.cluster.servers)

    def replace(self, node, binary):
        node.stop()
        node.binary = binary
        if node in self.agents:
            wait_for_kubelet(self.first, node.begin(*join_at(self.first)))
        else:
            node.start()
            self.await_replication()
        assert self.history.recorder.poll() is None, "the load has ended"

    def await_replication(self):
        """All servers are healthy, and apply what is written from now on."""
        servers = self.cluster.servers

        def revisions():
            return [local_status(server)["revision"] for server in servers]

        def are_healthy():
            return [one["healthy"] for one in local_status(self.cluster.leader())["servers"]] == [True] * len(servers)

        if len(servers) > 1:
            wait_for("healthy servers", are_healthy)
        target = max(wait_for("the revisions", revisions)) + 20
        wait_for("replication", lambda: min(revisions()) >= target)

    def roll(self, nodes, binary):
        for node in nodes:
            self.replace(node, binary)
            # Both builds must lead a mixed cluster, whichever way the elections go.
            if len({server.binary for server in self.cluster.servers}) == 2:
                self.lead_with(self.new if self.cluster.leader().binary == self.old else self.old)

    def lead_with(self, binary):
        for _ in range(20):
            leader = self.cluster.leader()
            if leader.binary == binary:
                return
            self.replace(leader, leader.binary)
        raise AssertionError(f"{binary} was never elected")

    def upgrade_status(self):
        return json.loads(self.first.skiff("upgrade", "status", "-o", "json").stdout)

    def versions_of(self, node):
        return next(one for one in self.upgrade_status()["members"] if one["name"] == node.name)["clusterVersions"]

    def has_new_formats(self):
        return int(self.versions_of(self.first).split("-")[1]) > self.upgrade_status()["clusterVersion"]

    def check_cannot_finalize(self, obstacle):
        version = self.upgrade_status()["clusterVersion"]
        done = self.first.skiff("upgrade", "finalize", ok=False)
        assert done.returncode == 1 and obstacle in done.stderr, done.stdout + done.stderr
        assert self.upgrade_status()["clusterVersion"] == version, "the cluster version has changed"

    def upgrade(self):
        before = read_objects(self.api)
        self.roll([self.first], self.new)
        for nodes in filter(None, [self.cluster.others(self.first), self.agents]):
            if self.has_new_formats():
                self.check_cannot_finalize(f"{nodes[0].role} {nodes[0].name} supports")
            self.check_pods()
            self.roll(nodes, self.new)
        self.check(before)
        self.restart_a_container_in_each_old_shim()

    def roll_back(self):
        self.add_contents("new")
        before = read_objects(self.api)
        self.roll([*self.agents, *reversed(self.cluster.servers)], self.old)
        self.check(before)
        self.restart_a_container_in_each_old_shim()

    def finalize(self):
        before, last = read_objects(self.api), self.cluster.servers[-1]
        has_new_formats = self.has_new_formats()
        if has_new_formats and last is not self.first:
            last.stop()
            wait_for("a quorum", lambda: self.first.skiff("upgrade", "status", ok=False).returncode == 0)
            self.check_cannot_finalize(f"server {last.name} is in an unknown state")
            self.replace(last, self.new)
        for agent in self.agents:
            wait_for("the agent's version", lambda: self.versions_of(agent) == self.versions_of(self.first))
        print("    ", self.first.skiff("upgrade", "finalize").stdout.strip().splitlines()[-1])
        assert not self.has_new_formats(), "the cluster version is unchanged"
        self.await_replication()
        if has_new_formats:
            self.check_that_the_old_binary_is_refused(last)
        # What this build has written is replayed from the log.
        for server in self.cluster.servers:
            server.kill()
            self.replace(server, self.new)
        self.check(before)

    def check_that_the_old_binary_is_refused(self, server):
        server.stop()
        server.binary = self.old
        assert "a finalized upgrade is permanent" in server.refused(), "the old binary gave another reason"
        self.replace(server, self.new)
        if server is not self.first:
            joining = self.cluster.spare()
            joining.binary = self.old
            assert "install a newer skiff" in joining.refused(*self.cluster.join_flags()), "it gave another reason"

    def delete_pods(self):
        self.api.delete("namespace", *(contents.name for contents in self.contents))
        self.api.delete("pod", *self.api.names("pod"), gracePeriodSeconds=1)
        wait_for("the end of the shims", lambda: not any(node.shims() for node in self.cluster))
