"""Three servers answer as one while they are killed, paused and partitioned. go/checker sends requests and watches to all of
them, and checks the history with Porcupine. Without arguments, injects a few faults with each datastore."""
import argparse
import json
import os
import pathlib
import random
import shutil
import signal
import ssl
import subprocess
import sys
import time

import harness
import languages
from harness import check, named, wait_for
from multinode import TestCluster, run

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument(
    "--raft", type=int, default=0, metavar="N", help="inject N random faults with the built-in datastore"
)
parser.add_argument("--etcd", type=int, default=0, metavar="N", help="inject N random faults with an external etcd")
options = parser.parse_args()

try:
    CHECKER = languages.go("checker", pathlib.Path(__file__).parent / "go")
except languages.Missing as reason:
    harness.skip(str(reason))
harness.enter_namespace()

FAULTS_PER_HISTORY = 25  # bounds the checker's time and memory
FLAGS = ["--disable", "kubelet,network,proxy,dns,ingress"]
MAPS = "/api/v1/namespaces/default/configmaps"


def hold():
    """Lets a fault last longer than an election."""
    time.sleep(random.uniform(2.5, 3.5))


class RaftCluster(TestCluster):
    """Three servers, and the faults that can be injected into them."""

    def __init__(self):
        super().__init__(FLAGS)
        self.all = list(self.servers.values())
        self.pki = self.directory / "pki"  # a copy, because faults may wipe any server
        self.children = []

    def tls(self):
        context = ssl.create_default_context(cafile=self.pki / "ca.crt")
        context.load_cert_chain(self.pki / "admin.crt", self.pki / "admin.key")
        return context

    def start(self, first_flags=("--cluster-init",)):
        first = self.all[0]
        first.begin(*first_flags)
        wait_for("the kubeconfig", (first.data / "kubeconfig").exists)
        self.pki.mkdir()
        for name in ("ca.crt", "admin.crt", "admin.key"):
            shutil.copy(first.data / "pki" / name, self.pki)
        wait_for("/readyz", lambda: first.get("/readyz")[0] == 200)
        for server in self.others(first):
            self.join(server, first)

    def join(self, server, via):
        token = wait_for("a token", lambda: self.command("token", "create", at=via.name, ok=False).stdout.strip())
        server.start("--server", f"https://{via.ip}:6443", "--token", token, seconds=60)

    def await_recovery(self):
        def voters():
            status, body, _ = self.leader().get("/skiff/v1/status?local=true")
            return (
                status == 200
                and [s["healthy"] and s["role"] in ("voter", "leader") for s in json.loads(body)["servers"]]
                == [True] * 3
            )

        wait_for("three healthy voters", voters, 60)
        self.await_reads()

    def await_reads(self):
        for server in self.all:
            wait_for(f"a read at {server.name}", lambda: server.get(MAPS)[0] == 200, 60)

    def add_latency(self, milliseconds):
        """Routes each server's link through VDE's wirefilter, because not every kernel has netem."""
        quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        for server in self.all:
            inner, outer, bridge = (f"{server.link}{suffix}" for suffix in ("i", "o", "b"))
            switch = self.directory / bridge
            run("ip", "link", "add", bridge, "up", "type", "bridge")
            for tap, master in ((inner, bridge), (outer, "ha-bridge")):
                run("ip", "tuntap", "add", tap, "mode", "tap")
                run("ip", "link", "set", tap, "master", master, "up")
            run("ip", "link", "set", server.link, "master", bridge)
            # Both programs exit when their standard input ends.
            self.children.append(
                subprocess.Popen(
                    ["vde_switch", "--hub", "--tap", inner, "--sock", switch], stdin=subprocess.PIPE, **quiet
                )
            )
            wait_for("vde_switch", (switch / "ctl").exists)
            self.children.append(
                subprocess.Popen(
                    ["wirefilter", "-v", f"{switch}:tap://{outer}", "-d", f"{milliseconds}+1"],
                    stdin=subprocess.PIPE,
                    **quiet,
                )
            )

    def remove(self):
        for child in self.children:
            child.kill()
            child.wait()
        super().remove()
        for server in self.all:
            for suffix in "iob":
                subprocess.run(["ip", "link", "del", server.link + suffix], capture_output=True)

    def restart(self, victims, how=signal.SIGKILL):
        for server in victims:
            server.process.send_signal(how)
        for server in victims:
            server.process.wait(30)
        hold()
        for server in victims:
            server.begin()

    def pause(self, process):
        process.send_signal(signal.SIGSTOP)
        hold()
        process.send_signal(signal.SIGCONT)

    def partition(self, *directions):
        """Drops the packets of each (sender, receiver). Clients still reach all servers."""
        for sender, receiver in directions:
            run(
                "ip",
                "netns",
                "exec",
                receiver.space,
                "nft",
                "-f",
                "-",
                input=f"""table ip partition {{
                chain input {{ type filter hook prerouting priority -400; ip saddr {sender.ip} drop; }}; }}""",
            )
        hold()
        for receiver in {receiver for _, receiver in directions}:
            run("ip", "netns", "exec", receiver.space, "nft", "delete table ip partition")

    def incoming(self, server):
        return [(other, server) for other in self.others(server)]

    def outgoing(self, server):
        return [(server, other) for other in self.others(server)]

    def replace(self, server):
        via = self.others(server)[0]
        wait_for(
            "the removal",
            lambda: self.command("server", "remove", server.name, at=via.name, ok=False).returncode == 0,
            pause=1,
        )
        server.kill()
        server.wipe()
        self.join(server, via)

    def fall_behind(self, leader, follower):
        """Writes more than the log retains, so that the follower needs a snapshot."""
        follower.kill()
        for _ in range(30):
            leader.request("POST", MAPS, {"metadata": {"name": "filler"}, "data": {"v": os.urandom(450_000).hex()}})
            leader.request("DELETE", MAPS + "/filler")
        follower.begin()

    def common_faults(self, leader, follower):
        return {
            "kill leader": lambda: self.restart([leader]),
            "kill follower": lambda: self.restart([follower]),
            "kill two": lambda: self.restart([leader, follower]),
            "kill all": lambda: self.restart(self.all),
            "stop leader": lambda: self.restart([leader], signal.SIGTERM),
            "pause leader": lambda: self.pause(leader.process),
            "pause follower": lambda: self.pause(follower.process),
            "isolate leader": lambda: self.partition(*self.incoming(leader), *self.outgoing(leader)),
            "isolate follower": lambda: self.partition(*self.incoming(follower), *self.outgoing(follower)),
            "drop packets to leader": lambda: self.partition(*self.incoming(leader)),
            "drop packets from leader": lambda: self.partition(*self.outgoing(leader)),
            "cut one link": lambda: self.partition((leader, follower), (follower, leader)),
        }

    def faults(self):
        leader = self.leader()
        follower = random.choice(self.others(leader))
        return {
            **self.common_faults(leader, follower),
            "replace leader": lambda: self.replace(leader),
            "replace follower": lambda: self.replace(follower),
            "fall behind": lambda: self.fall_behind(leader, follower),
        }


class EtcdCluster(RaftCluster):
    """Each server uses the etcd member on its own machine. The leader of its faults is etcd's."""

    def __init__(self):
        super().__init__()
        self.flags += ["--datastore", "http://127.0.0.1:2379"]
        self.members = {}

    def start(self):
        for server in self.all:
            self.start_member(server)
        self.etcd_leader()
        super().start(first_flags=())

    def start_member(self, server):
        peers = ",".join(f"{s.name}=http://{s.ip}:2380" for s in self.all)
        self.members[server] = subprocess.Popen(
            [
                "ip",
                "netns",
                "exec",
                server.space,
                "etcd",
                "--name",
                server.name,
                "--data-dir",
                self.directory / f"etcd-{server.name}",
                "--listen-client-urls",
                "http://0.0.0.0:2379",
                "--advertise-client-urls",
                f"http://{server.ip}:2379",
                "--listen-peer-urls",
                f"http://{server.ip}:2380",
                "--initial-advertise-peer-urls",
                f"http://{server.ip}:2380",
                "--initial-cluster",
                peers,
            ],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        self.children.append(self.members[server])

    def etcd_leader(self):
        def leads(server):
            try:
                return "etcd_server_is_leader 1" in harness.http_get(server.ip, 2379, "/metrics")[1]
            except OSError:
                return False

        return wait_for("etcd's leader", lambda: next(filter(leads, self.all), None), 60)

    def await_recovery(self):
        self.await_reads()

    def restart_member(self, server):
        self.members[server].kill()
        self.members[server].wait()
        hold()
        self.start_member(server)

    def faults(self):
        leader = self.etcd_leader()
        follower = random.choice(self.others(leader))
        return {
            **self.common_faults(leader, follower),
            "kill etcd leader": lambda: self.restart_member(leader),
            "pause etcd leader": lambda: self.pause(self.members[leader]),
            "pause etcd follower": lambda: self.pause(self.members[follower]),
        }


class Histories:
    """Runs each history on a new cluster."""

    def __init__(self):
        self.cluster = None

    def check(self, kind, names, latency=0, mutate=False):
        """A name that is None stands for a random fault."""
        self.cluster = cluster = kind()
        if latency:
            cluster.add_latency(latency)
        cluster.start()
        cluster.await_recovery()
        wait_for(
            "the namespace",
            lambda: cluster.all[0].request("POST", "/api/v1/namespaces", {"metadata": {"name": "history"}})[0]
            in (201, 409),
        )
        cluster.await_reads()
        file = cluster.directory / "history.json"
        recorder = subprocess.Popen(
            [*CHECKER, "record", file, cluster.pki, *(f"https://{s.ip}:6443" for s in cluster.all)],
            stdin=subprocess.PIPE,
        )
        cluster.children.append(recorder)
        hold()
        for name in names:
            faults = cluster.faults()
            name = name or random.choice(list(faults))
            print(f"     {name}", flush=True)
            faults[name]()
            cluster.await_recovery()
            time.sleep(1)
        recorder.stdin.close()
        assert recorder.wait(300) == 0, "the recorder failed"
        for server in cluster.all:
            assert not (server.data / "damaged").exists(), f"the intact database of {server.name} was replaced"
        for command in ("check", "mutate") if mutate else ("check",):
            if subprocess.run([*CHECKER, command, file]).returncode != 0:
                raise harness.Failure(
                    f"checker {command} failed on {shutil.copy(file, languages.TOOLS / 'failed-history.json')}"
                )
        self.remove()

    def tail(self, lines):
        return self.cluster.tail(lines // 3)

    def remove(self):
        if self.cluster:
            self.cluster.remove()
            self.cluster = None


histories = Histories()


def random_steps(kind, count):
    """Every second history has latency."""
    for number, done in enumerate(range(0, count, FAULTS_PER_HISTORY)):
        faults, latency = min(FAULTS_PER_HISTORY, count - done), 5 * (number % 2)
        yield named(
            f"{kind.__name__}: {faults} faults, {latency} ms on each link",
            lambda faults=faults, latency=latency: histories.check(kind, [None] * faults, latency),
        )


def raft():
    histories.check(
        RaftCluster,
        [
            "isolate follower",
            "kill leader",
            "pause leader",
            "isolate leader",
            "drop packets to leader",
            "pause follower",
            "kill all",
        ],
        mutate=True,
    )


def etcd():
    histories.check(EtcdCluster, ["isolate leader", "pause follower"])


steps = [*random_steps(RaftCluster, options.raft), *random_steps(EtcdCluster, options.etcd)]
sys.exit(harness.run_steps("linearizability", steps or [raft, etcd], histories))
