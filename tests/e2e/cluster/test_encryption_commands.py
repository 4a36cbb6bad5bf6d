"""The procedures of docs/guides/secrets-encryption.md as written, on three servers with an agent. Each command also runs
twice at once, on two servers at once, and with the servers killed midway. Afterwards every server restarts, every Secret
reads and every snapshot restores. With --etcd, the datastore is etcd instead of SQLite and Raft."""
import base64
import concurrent.futures
import json
import os
import re
import shutil
import signal
import sys

import harness
from harness import check, named, wait_for
from multinode import Agent, Etcd, Server, TestCluster

WITH_ETCD = sys.argv[1:] == ["--etcd"]
if WITH_ETCD and shutil.which("etcd") is None:
    harness.skip("needs etcd (Debian's etcd-server)")
harness.fetch_kubectl()
harness.enter_namespace()

GUIDE = (harness.ROOT / "docs/guides/secrets-encryption.md").read_text()
SECRETS = "/api/v1/namespaces/default/secrets"
STATUS = "/skiff/v1/encryption"
CANARY = base64.b64encode(b"swordfish").decode()

testbed = TestCluster(["--disable", "kubelet,network,proxy,dns,ingress,helm"])
etcd = Etcd(testbed) if WITH_ETCD else None
a, b, c = (testbed.servers[n] for n in "abc")
spare = testbed.servers["spare"] = Server(testbed, "spare", 4)
agent = Agent(testbed, "agent", 5)
members = [a]
secrets = set()
snapshots = {}  # the Secrets of each file
KEPT = testbed.directory / "kept"
PASSPHRASE = testbed.directory / "passphrase"


def own_keys(server):
    return testbed.directory / f"{server.name}.keys"


def key_flags(server):
    return ["--encryption-keys", str(own_keys(server))] if own_keys(server).exists() else []


def flags(server):
    return (["--datastore", Etcd.URL] if etcd else []) + key_flags(server)


def add_own_key(servers, key=None):
    key = key or base64.b64encode(os.urandom(32)).decode() + "\n"
    for server in servers:
        own_keys(server).write_text(key + own_keys(server).read_text())
    return key


def read(server, path):
    def probe():
        assert server.process.poll() is None, f"{server.name} ended"
        code, body, _ = server.get(path)
        return code == 200 and json.loads(body)

    return wait_for(f"{path} at {server.name}", probe, 60)


def finished():
    return wait_for("the end of the rotation", lambda: (s := read(a, STATUS))["done"] and s, 60)


def waits_for(server):
    wait_for(f"a wait for {server.name}", lambda: read(a, STATUS)["waitingFor"] == [server.name])


def add_secrets(server, count=1):
    connection = server.connect(30)
    for _ in range(count):
        name = f"s{len(secrets)}"
        secret = {"metadata": {"name": name}, "data": {"v": CANARY}}
        wait_for(name, lambda: server.request("POST", SECRETS, secret, connection=connection)[0] in (201, 409))
        secrets.add(name)


def check_secrets(server, expected):
    found = {s["metadata"]["name"] for s in read(server, SECRETS)["items"] if s["data"]["v"] == CANARY}
    assert found == expected, f"{server.name} differs in {found ^ expected}"


def kill_all():
    for server in members:
        server.kill()


def restart_all():
    kill_all()
    for server in members:
        server.begin(*flags(server))
    for server in members:
        check_secrets(server, secrets)


def save(name, *more, at="a"):
    testbed.command("snapshot", "save", str(KEPT / name), *more, at=at)
    assert CANARY.encode() not in (KEPT / name).read_bytes(), "a Secret is not encrypted"
    snapshots[KEPT / name] = set(secrets)


def join_flags(*token_flags):
    token = testbed.command("token", "create", *token_flags).stdout.strip()
    return ["--server", f"https://{a.ip}:6443", "--token", token]


def join(server):
    server.start(*flags(server), *join_flags())
    members.append(server)
    if not etcd:
        testbed.wait_for_voters(len(members))


def follow_guide(section, at):
    block = re.search(rf"^## {section}\n.*?^```\n(.*?)^```", GUIDE, re.M | re.S)[1]
    return [testbed.command(*line.split()[1:], at=at).stdout for line in block.splitlines()][-1]


def check_rotated(before, root):
    after = finished()
    assert after["encrypting"] != before["encrypting"], f"the data key is the same: {after}"
    assert (after["rootKey"] != before["rootKey"]) == root, f"{before} became {after}"


def overlap_and_kill(verb):
    def prepare():
        if verb == "reload":
            add_own_key(members)
        return finished()

    before = prepare()
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        running = [pool.submit(testbed.command, "encryption", verb, at=s.name) for s in [a] + members[:2]]
        add_secrets(members[-1], 5)
        save(f"{verb}-{len(members)}.snapshot")
        for command in running:
            command.result()
    check_rotated(before, verb != "rotate")
    before = prepare()
    # The command is this one request, and the servers do the rest.
    code, _, body = members[-1].request("POST", f"{STATUS}/{verb}", timeout=30)
    assert code == 200, body
    restart_all()
    check_rotated(before, verb != "rotate")


def one_server():
    KEPT.mkdir()
    PASSPHRASE.write_text("correct horse battery staple\n")
    if etcd:
        wait_for("etcd", etcd.is_healthy)
    a.start(*flags(a))
    add_secrets(a, 70)  # more than one page of a rotation
    save("first.snapshot.age", "--passphrase-file", str(PASSPHRASE))


def a_lost_root_key_is_named_and_not_replaced():
    root = finished()["rootKey"]
    a.stop()
    file = a.data / "pki/encryption.keys"
    moved = file.rename(testbed.directory / "moved")
    line = a.refused(*flags(a))
    assert f"root key {root} is missing" in line and not file.exists(), line
    moved.rename(file)


def three_servers_and_an_agent():
    a.start(*(flags(a) or ["--cluster-init"]))
    join(b)
    join(c)
    agent.begin(*join_flags("--agent"))
    read(a, "/api/v1/nodes/agent")


def generated_keys_with_a_server_down_and_one_joining():
    c.stop()
    before = finished()
    follow_guide("Rotate the data key", "b")
    check_rotated(before, False)
    output = follow_guide("Rotate a generated root key", "b")
    assert "waiting for server c" in output and f"{before['rootKey']}: still needed" in output, output
    waits_for(c)
    spare.start(*flags(spare), *join_flags())
    c.start(*flags(c))
    check_rotated(before, True)
    add_secrets(c)
    check_secrets(spare, secrets)
    if not etcd:
        testbed.wait_for_voters(4)
    spare.stop()
    wait_for("the removal", lambda: testbed.command("server", "remove", "spare", ok=False).returncode == 0)
    spare.wipe()


def own_keys_reach_one_server_late():
    for server in members:
        (server.data / "pki/encryption.keys").rename(own_keys(server))
    restart_all()
    line = spare.refused(*flags(spare), *join_flags())
    assert "lacks the root key" in line
    before = finished()
    key = add_own_key([a, b])
    follow_guide("Rotate your own keys", "b")
    waits_for(c)
    add_secrets(a)
    check_secrets(c, secrets)
    add_own_key([c], key)
    check_rotated(before, True)


def a_server_that_lost_the_new_key_recovers_on_sighup():
    before, old = finished(), own_keys(c).read_text()
    key = add_own_key([a, c])
    testbed.command("encryption", "reload")
    waits_for(b)
    c.stop()
    own_keys(c).write_text(old)
    add_own_key([b], key)
    check_rotated(before, True)
    add_secrets(a)
    if etcd:
        assert "is missing" in c.refused(*flags(c)), "it started without the key"
        add_own_key([c], key)
        c.begin(*flags(c))
    else:
        c.begin(*flags(c))
        wait_for("the error", lambda: "failed to apply Raft entry" in c.tail(50))
        wait_for("the API", lambda: c.get(STATUS + "?local=true")[0] == 200)
        add_own_key([c], key)
        c.process.send_signal(signal.SIGHUP)
    check_secrets(c, secrets)


def keys_that_are_not_needed_can_be_removed():
    before = finished()
    key = add_own_key(members)
    a.process.send_signal(signal.SIGHUP)
    unneeded = f"{before['rootKey']}: no longer needed"
    wait_for("the new root key", lambda: unneeded in testbed.command("encryption", "status").stdout)
    kill_all()
    shutil.copy(own_keys(a), own_keys(spare))
    for server in members:
        own_keys(server).write_text(key)
    listing = testbed.command("snapshot", "ls", str(KEPT), *key_flags(a)).stdout
    assert " yes" not in listing and "the root key" in listing, listing
    if not etcd:
        save("offline.snapshot", *key_flags(a))
    restart_all()


def the_agent_gets_a_secret():
    container = {"name": "main", "image": "skiff/demo", "envFrom": [{"secretRef": {"name": "s0"}}]}
    pod = {"metadata": {"name": "reader"}, "spec": {"nodeName": "agent", "containers": [container]}}
    pods = "/api/v1/namespaces/default/pods"
    wait_for("the pod", lambda: a.request("POST", pods, pod)[0] in (201, 409))
    wait_for("its start", lambda: read(a, pods + "/reader")["status"]["phase"] == "Running", 90)
    agent.stop()
    kill_all()


def every_snapshot_restores_on_another_machine():
    """With generated keys: the encrypted snapshot is the oldest, and must not remove the root keys of the others."""
    spare.wipe()
    shutil.copytree(a.data / "pki", spare.data / "pki")
    own_keys(spare).rename(spare.data / "pki/encryption.keys")
    passphrase = ["--passphrase-file", str(PASSPHRASE)]
    listing = testbed.command("snapshot", "ls", str(KEPT), *passphrase, at="spare").stdout
    assert listing.count(" yes") == len(snapshots), listing
    for file, expected in snapshots.items():
        testbed.command("snapshot", "restore", str(file), *passphrase, at="spare")
        spare.begin()
        check_secrets(spare, expected)
        spare.kill()


def stressed(verb):
    return named(f"{verb}: overlapping and killed", lambda: overlap_and_kill(verb))


STEPS = [
    one_server,
    *([] if etcd else [stressed("rotate"), stressed("rotate-root")]),
    a_lost_root_key_is_named_and_not_replaced,
    three_servers_and_an_agent,
    generated_keys_with_a_server_down_and_one_joining,
    stressed("rotate"),
    stressed("rotate-root"),
    own_keys_reach_one_server_late,
    stressed("reload"),
    a_server_that_lost_the_new_key_recovers_on_sighup,
    keys_that_are_not_needed_can_be_removed,
    the_agent_gets_a_secret,
    every_snapshot_restores_on_another_machine,
]
testbed.servers["agent"] = agent
try:
    sys.exit(harness.run_steps("encryption commands", STEPS, testbed))
finally:
    if etcd:
        etcd.stop()
