"""Three servers answer as one while they are killed, paused and partitioned. go/checker sends requests and watches to all of
them, and checks the history with Porcupine. --raft N and --etcd N inject N random faults instead of fixed ones."""
import contextlib
import os
import random
import signal
import subprocess
import time

import pytest

from cluster_load import History
from clusters import BRIDGE, MAPS, Cluster, Etcd, blocked, http_status, join_at, local_status, named
from common import TIMEOUT, run, wait_for

pytestmark = pytest.mark.isolated

FAULTS_PER_HISTORY = 25  # bounds the checker's time and memory
RAFT_FAULTS = [
    "isolate follower",
    "kill leader",
    "pause leader",
    "isolate leader",
    "drop packets to leader",
    "pause follower",
    "kill all",
]


def pytest_generate_tests(metafunc):
    """A fault that is None is a random one. Every second random history has latency."""
    cases = [
        pytest.param(datastore, [None] * min(FAULTS_PER_HISTORY, count - done), 5 * (i % 2), id=f"{datastore}-{i}")
        for datastore, count in (("raft", metafunc.config.option.raft), ("etcd", metafunc.config.option.etcd))
        for i, done in enumerate(range(0, count, FAULTS_PER_HISTORY))
    ]
    fixed = [
        pytest.param("raft", ["isolate leader", "kill leader"], 0, id="short"),
        pytest.param("raft", RAFT_FAULTS, 0, id="raft", marks=pytest.mark.full),
        pytest.param("etcd", ["isolate leader", "pause follower"], 0, id="etcd", marks=pytest.mark.full),
    ]
    metafunc.parametrize("datastore, names, latency", cases or fixed)


def add_latency(server, milliseconds):
    """Routes the server's link through VDE's wirefilter, because not every kernel has netem."""
    inner, outer, bridge = (server.link + suffix for suffix in "iob")
    switch = server.files / "switch"
    run("ip", "link", "add", bridge, "up", "type", "bridge")
    for tap, master in (inner, bridge), (outer, BRIDGE):
        run("ip", "tuntap", "add", tap, "mode", "tap")
        run("ip", "link", "set", tap, "master", master, "up")
    run("ip", "link", "set", server.link, "master", bridge)
    # Both programs exit when their standard input ends.
    streams = {"stdin": os.pipe()[0], "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    subprocess.Popen(["vde_switch", "--hub", "--tap", inner, "--sock", switch], **streams)
    wait_for("vde_switch", (switch / "ctl").exists)
    subprocess.Popen(["wirefilter", "-v", f"{switch}:tap://{outer}", "-d", f"{milliseconds}+1"], **streams)


def start_etcd_members(cluster):
    """Each server uses the member on its own machine. Returns them by server."""
    members, peers = {}, ",".join(f"{server.name}=http://{server.ip}:2380" for server in cluster)
    for server in cluster:
        urls = [f"--{flag}-peer-urls=http://{server.ip}:2380" for flag in ("listen", "initial-advertise")]
        members[server] = Etcd("--name", server.name, "--initial-cluster", peers, *urls, beside=server).begin()
        server.flags += ["--datastore", "http://127.0.0.1:2379"]
    for member in members.values():
        wait_for("etcd", lambda: member.get("/health"))
    return members


def hold():
    """Lets a fault last longer than an election."""
    time.sleep(random.uniform(2.5, 3.5))


def restart(*victims, how=signal.SIGKILL):
    for victim in victims:
        victim.process.send_signal(how)
    for victim in victims:
        victim.process.wait(TIMEOUT)
    hold()
    for victim in victims:
        victim.begin()


def pause(victim):
    victim.process.send_signal(signal.SIGSTOP)
    hold()
    victim.process.send_signal(signal.SIGCONT)


def partition(senders):
    """Takes for each receiver the servers whose packets it drops. Clients still reach all servers."""
    with contextlib.ExitStack() as stack:
        for receiver, others in senders.items():
            stack.enter_context(blocked(receiver, others))
        hold()


def replace(server, via):
    wait_for("the removal", lambda: via.skiff("server", "remove", server.name, ok=False).returncode == 0, pause=1)
    server.kill()
    server.remove()
    server.start(*join_at(via, wait_for("a token", lambda: via.skiff("token", "create", ok=False).stdout.strip())))


def fall_behind(leader, follower):
    """Writes more than the log retains, so that the follower needs a snapshot."""
    follower.kill()
    for _ in range(30):
        leader.api.attempt("POST", MAPS, named("filler", data={"v": os.urandom(450_000).hex()}))
        leader.api.attempt("DELETE", MAPS + "/filler")
    follower.begin()


def faults(cluster, members):
    """With etcd, the leader is the server beside etcd's."""

    def etcd_leader():
        return next((s for s in cluster if "etcd_server_is_leader 1" in members[s].get("/metrics")), None)

    leader = wait_for("etcd's leader", etcd_leader) if members else cluster.leader()
    follower, third = random.sample(cluster.others(leader), 2)
    of_etcd = {
        "kill etcd leader": lambda: restart(members[leader]),
        "pause etcd leader": lambda: pause(members[leader]),
        "pause etcd follower": lambda: pause(members[follower]),
    }
    of_raft = {
        "replace leader": lambda: replace(leader, follower),
        "replace follower": lambda: replace(follower, random.choice([leader, third])),
        "fall behind": lambda: fall_behind(leader, follower),
    }
    return {
        "kill leader": lambda: restart(leader),
        "kill follower": lambda: restart(follower),
        "kill two": lambda: restart(leader, follower),
        "kill all": lambda: restart(*cluster),
        "stop leader": lambda: restart(leader, how=signal.SIGTERM),
        "pause leader": lambda: pause(leader),
        "pause follower": lambda: pause(follower),
        "isolate leader": lambda: partition({leader: [follower, third], follower: [leader], third: [leader]}),
        "isolate follower": lambda: partition({follower: [leader, third], leader: [follower], third: [follower]}),
        "drop packets to leader": lambda: partition({leader: [follower, third]}),
        "drop packets from leader": lambda: partition({follower: [leader], third: [leader]}),
        "cut one link": lambda: partition({leader: [follower], follower: [leader]}),
        **(of_etcd if members else of_raft),
    }


def wait_for_recovery(cluster, datastore):
    """Unlike wait_for_voters(), allows the lag of a cluster under load."""

    def voters():
        return [s["healthy"] and s["role"] in ("voter", "leader") for s in local_status(cluster.leader())["servers"]]

    if datastore == "raft":
        wait_for("three healthy voters", lambda: voters() == [True] * 3)
    for server in cluster:
        wait_for(f"a read at {server}", lambda: http_status(server, MAPS) == 200)


def wait_for_writes(server, count):
    before = wait_for("the revision", lambda: local_status(server)["revision"])
    wait_for("the recorder's writes", lambda: local_status(server)["revision"] >= before + count, pause=0.3)


def test_history_is_linearizable(datastore, names, latency):
    history, cluster = History(), Cluster("--disable", "kubelet,network,proxy,dns,ingress")
    for server in cluster if latency else ():
        add_latency(server, latency)
    members = start_etcd_members(cluster) if datastore == "etcd" else None
    history.record(cluster.start().servers)
    wait_for_writes(cluster["a"], 150)
    for name in names:
        possible = faults(cluster, members)
        name = name or random.choice(list(possible))
        print(name)
        possible[name]()
        wait_for_recovery(cluster, datastore)
        wait_for_writes(cluster["a"], 50)
    history.check()
    if names == RAFT_FAULTS:  # it is long enough to contain what each mutation damages
        history.check("mutate")
