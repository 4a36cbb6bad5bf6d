"""Three servers as docs/guides/high-availability.md says, each in a network namespace of its own behind a bridge, with a real
kubectl: setup, use and faults. No acknowledged write may be lost."""
import http.client
import json
import shutil
import ssl
import subprocess
import threading
import time

import harness
from harness import check, wait_for
from multinode import TestCluster, Server

harness.fetch_kubectl()
harness.enter_namespace()

PARTS = ["--disable", "kubelet,network,proxy", "--service-node-port-range", "30000-30199"]
MAPS = "/api/v1/namespaces/default/configmaps"

testbed = TestCluster(PARTS)
a, b, c = (testbed.servers[n] for n in "abc")
acknowledged = set()


def config_map(name):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"k": name}}


def write(server, name, timeout=10.0):
    status, _, body = server.request("POST", MAPS, config_map(name), timeout)
    assert status == 201, f"write at {server.name}: {status} {body}"
    acknowledged.add(name)


def nothing_lost():
    for server in testbed.servers.values():
        if server.process is None or server.process.poll() is not None:
            continue
        status, body, _ = server.get(MAPS, timeout=30)
        assert status == 200, f"list at {server.name}: {status}"
        there = {o["metadata"]["name"] for o in json.loads(body)["items"]}
        assert acknowledged <= there, f"{server.name} lost {sorted(acknowledged - there)[:5]}"


class Load:
    """Writers that run until stop(), and fail over between the servers."""

    def __init__(self, name, servers, writers=4):
        self.stopped = False
        self.times = []
        self.counts = {f"{name}-{i}": 0 for i in range(writers)}
        self.failures = 0
        self.threads = [threading.Thread(daemon=True, target=self.write, args=(n, servers)) for n in self.counts]
        for t in self.threads:
            t.start()

    def write(self, name, servers):
        n, turn, connection = 0, 0, None
        while not self.stopped:
            server = servers[turn % len(servers)]
            connection = connection or server.connect(1.0)
            status, _, _ = server.request("POST", MAPS, config_map(f"{name}-{n}"), connection=connection)
            if status == 201:
                self.times.append(time.monotonic())
                self.counts[name] += 1
                acknowledged.add(f"{name}-{n}")
            else:
                # It may have happened or not: the name is not used again.
                self.failures += 1
                turn += 1
                connection.close()
                connection = None
                time.sleep(0.02)
            n += 1

    def continues(self):
        """Waits until every writer has had several more writes acknowledged, which therefore began after this call."""
        before = dict(self.counts)
        wait_for("writes", lambda: all(self.counts[name] >= count + 10 for name, count in before.items()))

    def stop(self):
        """Returns the longest pause and the number of writes. The pause depends on the machine's load, so it is only printed:
        unit.raft bounds it in virtual time."""
        try:
            wait_for("more than 10 writes", lambda: len(self.times) > 10)
        finally:
            self.stopped = True
        for t in self.threads:
            t.join()
        times = sorted(self.times)
        return max(y - x for x, y in zip(times, times[1:])), len(times)


def a_single_server_converts_to_ha():
    a.start()
    a.kubectl("create", "secret", "generic", "before", "--from-literal=password=swordfish")
    write(a, "before")
    line = b.refused("--server", f"https://{a.ip}:6443", "--token", testbed.command("token", "create").stdout.strip())
    assert "--cluster-init" in line
    b.wipe()
    a.stop()
    a.start("--cluster-init")
    assert a.kubectl("get", "secret", "before", "-o", "name").stdout == "secret/before\n", "the data are gone"
    nothing_lost()


def others_join():
    token = testbed.command("token", "create").stdout.strip()
    for server in (b, c):
        server.start("--server", f"https://{a.ip}:6443", "--token", token)
    testbed.wait_for_voters()
    table = testbed.command("status").stdout
    assert table.count("voter") == 2 and "leader" in table, table
    b.stop()
    b.start()  # uses its stored identity
    b.stop()
    b.start("--server", f"https://{a.ip}:6443", "--token", token)  # a unit file keeps these flags
    testbed.wait_for_voters()


def wrong_joins():
    spare = Server(testbed, "d", 4)
    try:
        refuse_joins_of(spare)
    finally:
        spare.remove()
    assert len(testbed.status()["servers"]) == 3, "a refused server has joined"


def refuse_joins_of(spare):
    token = testbed.command("token", "create").stdout.strip()
    at = f"https://{a.ip}:6443"
    prefix, cluster, secret = token.split("::")
    rows = [
        ([], "--token"),
        (["--token", "hello"], "not a valid join token"),
        (["--token", f"{prefix}::{'0' * 64}::{secret}"], "CA that does not match the token"),
        (["--token", f"{prefix}::{cluster}::aaaaaa.bbbbbbbbbbbbbbbb"], "unknown or was deleted"),
        (["--token", token, "--service-cidr", "10.96.0.0/16"], "--service-cidr"),
        (["--token", token, "--node-name", "b"], "named b already"),
    ]
    for flags, wanted in rows:
        line = spare.refused("--server", at, *flags)
        assert wanted in line, f"{flags}: {line}"
        assert secret.split(".")[1] not in line, "the token is shown"
        spare.wipe()
    line = spare.refused("--server", "https://10.77.0.99:6443", "--token", token)
    assert "cannot join at https://10.77.0.99:6443" in line
    spare.wipe()
    spare.begin()  # a cluster of its own
    wait_for("another cluster", lambda: "skiff is ready" in spare.tail())  # before, SIGTERM just ends it
    spare.stop()
    line = spare.refused("--server", at, "--token", token)
    assert "already contains a cluster" in line
    spare.wipe()
    body = {
        "token": secret,
        "name": "d",
        "id": "7",
        "address": "https://10.77.0.4:6443",
        "time": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 3600)),
        "settings": {},
    }
    status, _, text = a.request("POST", "/skiff/v1/join", body)
    assert status == 409 and "clock is 1 h 0 min ahead" in text, text
    for path in ("/skiff/v1/status", "/skiff/v1/encryption"):
        bare = http.client.HTTPSConnection(a.ip, 6443, timeout=5, context=ssl._create_unverified_context())
        bare.request("GET", path)
        assert bare.getresponse().status == 401, f"{path} without a certificate"


def every_server_serves():
    for server in (a, b, c):
        write(server, f"by-{server.name}")
        for reader in (a, b, c):
            status, _, _ = reader.get(f"{MAPS}/by-{server.name}")
            assert status == 200, f"written at {server.name}, not seen at {reader.name}"
    assert c.kubectl("get", "configmaps", "-o", "name").stdout.count("by-") == 3, "kubectl at c"
    ips = json.loads(b.kubectl("get", "endpoints", "kubernetes", "-o", "json").stdout)
    wait_for(
        "all endpoints",
        lambda: len(
            json.loads(b.kubectl("get", "endpoints", "kubernetes", "-o", "json").stdout)["subsets"][0]["addresses"]
        )
        == 3,
        30,
        1,
    )
    assert ips["subsets"], "endpoints"


def addresses_are_allocated_once():
    """All three servers hand out service addresses and node ports of a small range at once."""

    def make(server, number):
        for i in range(15):
            body = {
                "apiVersion": "v1",
                "kind": "Service",
                "metadata": {"name": f"svc-{number}-{i}"},
                "spec": {"type": "NodePort", "ports": [{"port": 80}]},
            }
            status, _, text = server.request("POST", "/api/v1/namespaces/default/services", body)
            if status != 201:
                problems.append(f"{server.name}: {status} {text}")

    problems = []
    threads = [threading.Thread(target=make, args=(s, n)) for n, s in enumerate((a, b, c, a, b, c))]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    assert not problems, str(problems[:3])
    items = json.loads(a.get("/api/v1/namespaces/default/services")[1])["items"]
    assert len(items) == 91, f"{len(items)} services"
    ips = [o["spec"]["clusterIP"] for o in items]
    ports = [o["spec"]["ports"][0]["nodePort"] for o in items if o["spec"]["type"] == "NodePort"]
    assert len(set(ips)) == len(ips), "an address was given twice"
    assert len(set(ports)) == len(ports), "a node port was given twice"


def the_leader_is_killed_under_load():
    leader = testbed.leader()
    load = Load("kill", testbed.others(leader))
    load.continues()
    leader.kill()
    load.continues()
    pause, count = load.stop()
    print(f"     kill -9 of the leader under load: pause {pause:.2f} s, {count} writes, {load.failures} failed")
    nothing_lost()
    leader.start()
    testbed.wait_for_voters()
    nothing_lost()


def the_leader_is_partitioned():
    leader = testbed.leader()
    rest = testbed.others(leader)
    load = Load("cut", rest)
    load.continues()
    leader.cut(True)
    load.continues()
    pause, count = load.stop()

    def kubectl_beside_it(*args):
        kubectl = [str(harness.tools_dir() / "kubectl"), "--kubeconfig", str(leader.data / "kubeconfig")]
        command = ["ip", "netns", "exec", leader.space, *kubectl, *args]
        return subprocess.run(command, capture_output=True, text=True, timeout=60)

    wait_for("the old leader to notice", lambda: kubectl_beside_it("get", "--raw=/readyz").returncode != 0)
    inside = kubectl_beside_it("create", "configmap", "lonely")
    # kubectl retries for some seconds because of Retry-After.
    assert inside.returncode != 0 and "nothing was written" in inside.stderr, inside.stderr
    print(f"     leader cut off: pause {pause:.2f} s, {count} writes")
    leader.cut(False)
    testbed.wait_for_voters()
    nothing_lost()
    assert a.get(f"{MAPS}/lonely")[0] == 404, "a refused write happened"


def lose_packets(server, on):
    """One in ten, by netem, or by nftables where the kernel has no netem."""
    netem = subprocess.run(
        ["tc", "-n", server.space, "qdisc", "add" if on else "del", "dev", "eth0", "root", "netem"]
        + (["loss", "10%", "delay", "5ms"] if on else []),
        capture_output=True,
        text=True,
    )
    if netem.returncode == 0:
        return True
    rules = (
        "table ip loss {\n chain in {\n  type filter hook input priority 0;\n  numgen random mod 10 0 drop\n }\n}\n"
        if on
        else "delete table ip loss\n"
    )
    done = subprocess.run(
        ["ip", "netns", "exec", server.space, "nft", "-f", "-"], input=rules, capture_output=True, text=True
    )
    return done.returncode == 0


def packets_are_lost():
    if not all([lose_packets(s, True) for s in (a, b, c)]):
        harness.skip_case("neither netem nor nftables here")
        return
    load = Load("loss", [a, b, c])
    time.sleep(8)
    pause, count = load.stop()
    print(f"     one packet in ten lost: longest pause {pause:.2f} s, {count} writes, {load.failures} failed")
    for s in (a, b, c):
        lose_packets(s, False)
    testbed.wait_for_voters()
    nothing_lost()


def the_leader_is_paused_and_resumed():
    leader = testbed.leader()
    load = Load("stop", testbed.others(leader))
    load.continues()
    leader.pause(True)
    load.continues()
    pause, count = load.stop()
    print(f"     SIGSTOP of the leader: pause {pause:.2f} s, {count} writes")
    leader.pause(False)
    testbed.wait_for_voters()
    nothing_lost()


def a_leader_that_leaves_hands_over():
    leader = testbed.leader()
    load = Load("leave", testbed.others(leader))
    load.continues()
    leader.stop()
    load.continues()
    pause, count = load.stop()
    print(f"     SIGTERM to the leader: pause {pause:.2f} s, {count} writes")
    leader.start()
    testbed.wait_for_voters()
    nothing_lost()


def without_a_quorum():
    for s in (b, c):
        s.kill()
    wait_for("no quorum", lambda: not testbed.status()["quorum"])
    status, body, _ = a.get(f"{MAPS}/before", timeout=30)
    assert status == 503, f"consistent read: {status} {body}"
    status, body, _ = a.get(f"{MAPS}/before?resourceVersion=0")
    assert status == 200, f"read of the local copy: {status} {body}"
    status, _, body = a.request("POST", MAPS, config_map("nobody"))
    # Only a refusal that did not wait for the other servers has this message.
    assert status == 503 and "nothing was written: this server has no quorum" in body, f"write: {status} {body}"
    assert "NO QUORUM" in testbed.command("status").stdout, "status"


def cluster_reset_on_the_last_server():
    line = a.refused("--cluster-reset")
    assert "in use" in line or "another" in line or "locked" in line, line
    a.stop()
    done = subprocess.run(
        a.command("--cluster-reset", "--server", f"https://{b.ip}:6443"), capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0 and "now the only member" in done.stdout, done.stdout + done.stderr
    a.start()
    write(a, "after-reset")
    assert [s["name"] for s in testbed.status()["servers"]] == ["a"], "others are still there"
    nothing_lost()
    b.begin()  # rejoins with stale data, which must have no effect
    time.sleep(3)
    write(a, "after-return")
    assert [s["name"] for s in testbed.status()["servers"]] == ["a"], "an old server came in"
    b.kill()


def three_again_and_back_to_one():
    token = testbed.command("token", "create").stdout.strip()
    for s in (b, c):
        s.wipe()
        s.start("--server", f"https://{a.ip}:6443", "--token", token)
    testbed.wait_for_voters()
    write(c, "three-again")
    nothing_lost()
    for s in (c, b):
        testbed.command("server", "remove", s.name)
        wait_for(f"{s.name} ends", lambda s=s: s.process.poll() is not None)
        line = s.refused()
        assert "was removed from its cluster" in line
    testbed.wait_for_voters(1)
    write(a, "alone-again")
    a.stop()
    a.start()
    nothing_lost()


def a_snapshot_becomes_three_new_servers():
    """docs/guides/backup-and-restore.md: new machines, of which one has the old pki directory and a snapshot."""
    snapshot, kept = testbed.directory / "all.snapshot", testbed.directory / "pki"
    testbed.command("snapshot", "save", str(snapshot))
    shutil.copytree(a.data / "pki", kept)
    a.stop()
    for s in (a, b, c):
        s.wipe()
    a.data.mkdir()
    shutil.copytree(kept, a.data / "pki")
    assert "restored" in testbed.command("snapshot", "restore", str(snapshot)).stdout, "restore"
    a.start("--cluster-init")
    token = testbed.command("token", "create").stdout.strip()
    for s in (b, c):
        s.start("--server", f"https://{a.ip}:6443", "--token", token)
    testbed.wait_for_voters()
    write(b, "restored")
    nothing_lost()
    secret = json.loads(c.kubectl("get", "secret", "before", "-o", "json").stdout)
    assert secret["data"]["password"] == "c3dvcmRmaXNo", "the secret cannot be read"


def a_snapshot_is_restored_in_the_old_data_directories():
    """The same guide: the directories also hold volumes, so only some entries go."""
    write(a, "later-than-the-snapshot")
    for s in (a, b, c):
        s.stop()
        entries = "raft server.json state.db*" + ("" if s is a else " node.json pki")
        subprocess.run(f"rm -r {entries}", shell=True, cwd=s.data, check=True)
    testbed.command("snapshot", "restore", str(testbed.directory / "all.snapshot"))
    a.start("--cluster-init")
    token = testbed.command("token", "create").stdout.strip()
    for s in (b, c):
        s.start("--server", f"https://{a.ip}:6443", "--token", token)
    testbed.wait_for_voters()
    c.kubectl("get", "secret", "before")
    assert "NotFound" in c.kubectl("get", "configmap", "later-than-the-snapshot", ok=False).stderr, "it is not restored"


STEPS = [
    a_single_server_converts_to_ha,
    others_join,
    wrong_joins,
    every_server_serves,
    addresses_are_allocated_once,
    the_leader_is_killed_under_load,
    the_leader_is_partitioned,
    packets_are_lost,
    the_leader_is_paused_and_resumed,
    a_leader_that_leaves_hands_over,
    without_a_quorum,
    cluster_reset_on_the_last_server,
    three_again_and_back_to_one,
    a_snapshot_becomes_three_new_servers,
    a_snapshot_is_restored_in_the_old_data_directories,
]
raise SystemExit(harness.run_steps("cluster_ha", STEPS, testbed))
