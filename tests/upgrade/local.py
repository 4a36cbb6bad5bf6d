"""The steps for a local cluster of two nodes with a save. It has to restart for another binary, and so have its pods."""
import json
import types

import images
from cluster_load import History
from common import wait_for
from comparison import check_unchanged, read_objects
from contents import Contents, webhook_at
from local_clusters import LocalUser, fetch

# The expected differences, as in comparison.py. Containers restart and get other addresses, and the agent joins again.
RESTART = [
    r"pods v1 \S+ \.status\.(containerStatuses|initContainerStatuses|podIP|hostIP|conditions\S+Time:)",
    r"(nodes|deployments\.apps|poddisruptionbudgets\.policy) v1 \S+ \.status\.conditions\S+Time:",
    r"endpoints v1 \S+ \.subsets\S+\.ip:",
    r"endpointslices\S+ v1 \S+ \.(endpoints\S+\.addresses|metadata\.generation|\S+last-change-trigger-time)",
    r"(secrets v1 kube-system/bootstrap-token-|certificatesigningrequests)\S+( v1 \S+)? (added|removed)",
]
# A save has no keys, so what publishes them is created again.
RESET = [r"configmaps v1 \S+/(kube-root-ca\.crt|extension-apiserver-authentication) \.metadata\.(uid|creationT)"]
# Nodes have other addresses than with 0.1.0, and record the Ingress' ports differently.
FROM_0_1_0 = [
    r"nodes v1 \S+ \.status\.addresses\[0\]\.address:",
    r"nodes v1 \S+ \.metadata\S+skiff\.io/(ingress|open-ingress-ports|loopback-address|subordinate-ids):",
    r"configmaps v1 kube-public/cluster-info \S+kubeconfig:",
    r"ingresses\S+ v1 \S+ \.status\.loadBalancer\.ingress\S+\.ip:",
]


class LocalUpgrade:
    def __init__(self, old, new, rootless):
        self.user = LocalUser(23460, 3_500_000) if rootless else LocalUser()
        self.old, self.new = self.user.copy(old, "old"), self.user.copy(new, "new")
        self.directory = self.user.clusters / "default/node-1"
        self.history, self.hook, self.contents = History(), webhook_at("host.skiff.internal"), []

    def steps(self, one_way):
        if one_way:
            return [self.start, self.upgrade, self.history.check, self.reset_to_the_old_save, self.finalize]
        moves = [self.upgrade, self.roll_back, self.upgrade]
        saves = [self.reset_to_the_old_save, self.roll_back_to_a_new_save, self.upgrade]
        return [self.start, *moves, self.history.check, *saves, self.finalize]

    def add_contents(self, name):
        registry = images.Registry.at(5005)
        registry.host = "localhost"
        self.contents.append(Contents(self.user.api(), name, self.hook, self.user.load, registry))
        self.user.skiff("encryption rotate")

    def save(self):
        """Returns what reset() expects."""
        objects = read_objects(self.user.api())
        self.user.skiff("save")
        return objects, list(self.contents)

    def reset(self, objects, contents):
        self.user.api().sh("db-0", "echo changed > /claim/file", namespace="old")
        self.user.skiff("reset --yes")
        self.contents = contents
        self.check(objects, *RESET)

    def check(self, before, *expected):
        for contents in self.contents:
            contents.check(self.user.api())
            contents.check_encrypted(self.directory)
            port, host = self.user.port("default", "ingress:http"), f"{contents.name}.example.com"
            wait_for("the Ingress", lambda: fetch(port, Host=host) == "busybox says hello")
        check_unchanged(self.user.api(), before, *RESTART, *FROM_0_1_0, *expected)

    def move_to(self, binary):
        """Its commands also have to work for the cluster that the other binary runs."""
        before = read_objects(self.user.api())
        self.user.binary = binary
        assert self.user.listed().keys() == {"default"}
        self.user.skiff("stop")
        self.user.skiff("start")
        self.check(before)

    def start(self):
        self.user.binary = self.old
        self.user.skiff(f"up --nodes 2 --registry-port 5005 --allow-host-ports {self.hook.server_port}")
        self.add_contents("old")
        self.old_save = self.save()
        self.history.record([types.SimpleNamespace(api=self.user.api(), data=self.directory)])

    def upgrade(self):
        self.move_to(self.new)

    def roll_back(self):
        self.add_contents("new")
        self.move_to(self.old)

    def reset_to_the_old_save(self):
        self.reset(*self.old_save)

    def roll_back_to_a_new_save(self):
        self.add_contents("saved")
        saved = self.save()
        self.user.binary = self.old
        self.reset(*saved)

    def finalize(self):
        before = read_objects(self.user.api())
        print("    ", self.user.skiff("upgrade finalize").stdout.strip().splitlines()[-1])
        status = json.loads(self.user.skiff("upgrade status -o json").stdout)
        assert all(one["clusterVersions"].endswith(f"-{status['clusterVersion']}") for one in status["members"]), status
        self.user.skiff("stop")
        self.user.skiff("start")
        self.check(before)
