"""Administrative commands run twice at once, on two servers at once, and killed midway. Afterwards every server restarts,
every Secret reads and every snapshot restores. Also runs the guide's procedures for join secrets, on three servers and an
agent. With --etcd, runs the steps that apply to an external etcd."""
import base64
import concurrent.futures
import fcntl
import itertools
import json
import os
import re
import shutil
import subprocess
import sys

import harness
from harness import check, wait_for
from multinode import SKIFF, Agent, Etcd, Server, TestCluster
from x509 import Caller

ON_ETCD = "--etcd" in sys.argv
if ON_ETCD and shutil.which("etcd") is None:
    harness.skip("needs etcd (Debian's etcd-server)")
harness.enter_namespace()

GUIDE = (harness.ROOT / "docs/guides/install-and-upgrade.md").read_text()
ROTATE, REVOKE = re.findall(r"^<!-- run by: e2e.administration -->\n```\n(.*?)^```", GUIDE, re.M | re.S)
OLD, OLD_AGENT = "the-first-server-secret", "the-first-agent-secret"
NEW, NEW_AGENT = re.findall(r"--new-token (\S+)", ROTATE)
FIRST = ["--token", OLD, "--agent-token", OLD_AGENT] + ([] if ON_ETCD else ["--cluster-init"])
LIGHT = ["--disable", "network,proxy,dns,ingress"]
SECRETS = "/api/v1/namespaces/default/secrets"
DATA = {f"s{n}": {"key": base64.b64encode(os.urandom(30)).decode()} for n in range(5)}
SENDS, RENAMES = "/^send(to|msg)$", "/^rename"

testbed = TestCluster(
    ["--disable", "kubelet,network,proxy,dns,ingress"]
    + (["--datastore", Etcd.URL] if ON_ETCD else ["--raft-election-timeout", "1s"])
)
a, b, c = servers = list(testbed.servers.values())
spare, agent = Server(testbed, "spare", 4), Agent(testbed, "agent", 5)
etcd = Etcd(testbed) if ON_ETCD else None
saved = testbed.directory / "saved"
passphrase = testbed.directory / "passphrase"


def skiff(server, *args):
    return ["ip", "netns", "exec", server.space, SKIFF, *args, "--data-dir", server.data]


def run(command):
    return subprocess.run(command, capture_output=True, text=True, timeout=120)


def injected(command, calls, action):
    strace = ["strace", "-f", "-o", "/dev/null", "-E", "LSAN_OPTIONS=detect_leaks=0"]  # the leak check needs ptrace
    return [*strace, f"--trace={calls}", f"--inject={calls}:{action}", *command]


def together(*commands):
    """Returns the output of those that succeed. At least one must, and the others must fail with a message."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        results = list(pool.map(run, (injected(command, RENAMES, "delay_enter=50ms") for command in commands)))
    assert all(r.returncode == 0 or (r.returncode == 1 and "skiff" in r.stderr) for r in results), results
    assert any(r.returncode == 0 for r in results), results
    return [r.stdout.strip() for r in results if r.returncode == 0]


def on_two_servers(*args):
    return together(*(skiff(server, *args) for server in (a, a, b)))


def killed_midway(command, calls, prepare=lambda: None):
    """Kills the command before the first of these system calls, then before the second, and so on until it finishes."""
    for count in itertools.count(1):
        prepare()
        done = run(injected(command, calls, f"signal=KILL:when={count}"))
        if done.returncode >= 0:
            assert done.returncode == 0 and count > 1, f"attempt {count}: {done}"
            return done.stdout.strip()


def run_block(block, server):
    for line in block.splitlines():
        environment = ["env", f"SKIFF_DATA_DIR={server.data}", f"KUBECONFIG={server.data}/kubeconfig"]
        harness.check_exit(run([*environment, "ip", "netns", "exec", server.space, SKIFF, *line.split()[1:]]), line)


def join(server, token):
    return ["--server", f"https://{server.ip}:6443", "--token", token]


def expect_refusal(machine, server, token, reason="did not prove"):
    machine.wipe()
    line = machine.refused(*join(server, token))
    assert reason in line


def wait_for_warning(server, text):
    wait_for(f"{text!r} in the status of {server.name}", lambda: text in run(skiff(server, "status")).stdout, 60, 0.5)


def stored_token(name):
    data = json.loads(b.get(f"/api/v1/namespaces/kube-system/secrets/bootstrap-token-{name}")[1])["data"]
    return {key: base64.b64decode(value).decode(errors="replace") for key, value in data.items()}


def expect_bearer(status, server, token):
    Caller(server.ip, token=token, ca=server.data / "pki/ca.crt").expect(status, "GET", "/api")


def check_secrets(server):
    items = json.loads(server.get(SECRETS, timeout=30)[1])["items"]
    assert {item["metadata"]["name"]: item["data"] for item in items} == DATA, f"the Secrets on {server.name}: {items}"


def wait_for_servers():
    for server in servers:
        wait_for(f"{server.name} ready", lambda: server.get("/readyz")[0] == 200, 60)
    if not etcd:
        testbed.wait_for_voters()


def three_servers():
    if etcd:
        wait_for("etcd", etcd.is_healthy)
    a.start(*FIRST)
    for name, data in DATA.items():
        assert a.request("POST", SECRETS, {"metadata": {"name": name}, "data": data})[0] == 201, "no Secret"
    for server in b, c:
        server.begin(*join(a, OLD))
    wait_for_servers()


def a_wiped_first_server_is_reported_on_both_sides():
    a.stop()
    a.wipe()
    a.start(*FIRST)
    wait_for_warning(b, "another cluster answers at its address")
    wait_for_warning(a, "is a member of another cluster")
    a.stop()
    a.wipe()
    testbed.command("server", "remove", "a", at="b")
    a.start(*join(b, OLD))
    wait_for_servers()


def rotated_secrets_admit_nobody():
    derived = [f"{name}.{stored_token(name)['token-secret']}" for name in ("server", "agents")]
    expect_bearer(200, a, derived[0])
    assert "pre-shared" not in b.get("/skiff/v1/status")[1], "a warning about the right token"
    run_block(ROTATE, c)
    for bad in "short", NEW_AGENT:
        assert "16 characters" in run(skiff(a, "token", "rotate", "--new-token", bad)).stderr, f"rotated to {bad}"
    wait_for_warning(b, "--token of server b is not the cluster's")
    a.stop()
    a.start(*FIRST, "--disable", "local-storage")
    wait_for_warning(a, "--agent-token of server a is not the cluster's")
    wait_for_warning(c, "servers c and a differ in disable local-storage")
    for server in servers:
        expect_refusal(spare, server, OLD)
        for token in OLD, *derived:
            expect_bearer(401, server, token)
    expect_refusal(agent, a, OLD_AGENT)


def the_new_secrets_admit():
    expect_refusal(spare, a, NEW_AGENT, "admits only agents")
    agent.begin(*join(b, NEW_AGENT), *LIGHT)
    c.stop()
    c.wipe()
    wait_for("the removal of c", lambda: run(skiff(a, "server", "remove", "c")).returncode == 0)
    c.start(*join(b, NEW))
    wait_for_servers()
    wait_for("the agent", lambda: a.get("/api/v1/nodes/agent/proxy/healthz")[0] == 200, 60)


def token_commands():
    printed = on_two_servers("token", "rotate")
    assert stored_token("server")["skiff-secret"] in printed, "no command printed the secret that is in effect"
    secret = killed_midway(skiff(a, "token", "rotate", "--agent"), SENDS)
    expect_refusal(spare, c, secret, "admits only agents")
    tokens = on_two_servers("token", "create") + [killed_midway(skiff(a, "token", "create"), SENDS)]
    assert len(set(tokens)) == 4, tokens
    for token in tokens:
        expect_bearer(200, c, token.rpartition("::")[2])


def a_finalizer_does_not_keep_a_token_valid():
    token = testbed.command("token", "create").stdout.strip()
    path = "/api/v1/namespaces/kube-system/secrets/bootstrap-token-" + token.rpartition("::")[2][:6]
    secret = json.loads(a.get(path)[1])
    secret["metadata"]["finalizers"] = ["example.com/keep"]
    assert a.request("PUT", path, secret)[0] == 200 and a.request("DELETE", path)[0] == 200, "not deleted"
    expect_refusal(spare, b, token, "unknown or was deleted")


def user_and_upgrade_commands():
    for args in ["upgrade", "finalize"], ["user", "add", "ali", "--role", "view"]:
        assert len(on_two_servers(*args)) == 3, f"{args} failed"
        killed_midway(skiff(a, *args), SENDS)
    on_two_servers("user", "rm", "ali")
    assert "ali" not in testbed.command("user", "ls").stdout, "the user remains"
    killed_midway(skiff(a, "user", "rm", "ali"), SENDS, lambda: testbed.command("user", "add", "ali", "--role", "view"))
    assert "ali" not in testbed.command("user", "ls").stdout, "the user remains"


def snapshot_commands():
    saved.mkdir()
    passphrase.write_text("a passphrase for the test\n")
    on_two_servers("snapshot", "save", saved / "together.snapshot")
    on_two_servers("snapshot", "save", saved / "together.snapshot.age", "--passphrase-file", passphrase)
    killed_midway(skiff(a, "snapshot", "save", saved / "killed.snapshot"), "fsync")
    killed_midway(skiff(a, "snapshot", "save", saved / "killed.snapshot.age", "--passphrase-file", passphrase), "fsync")
    assert len(os.listdir(saved)) == 4, os.listdir(saved)
    c.stop()
    c.start("--snapshot-dir", saved, "--snapshot-retention", "2")
    wait_for_servers()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        statuses = list(pool.map(lambda _: c.request("POST", "/skiff/v1/snapshots", timeout=60)[0], range(4)))
    assert statuses == [200] * 4 and len(os.listdir(saved)) == 6, f"{statuses}: {os.listdir(saved)}"


def every_server_restarts_and_revoked_secrets_stay_revoked():
    run_block(REVOKE, b)
    for server in servers:
        server.kill()
    for server in servers:
        server.begin(*FIRST)
    wait_for_servers()
    for server in servers:
        check_secrets(server)
        expect_refusal(spare, server, OLD)
    wait_for("the agent", lambda: a.get("/api/v1/nodes/agent/proxy/healthz")[0] == 200, 60)
    for machine in agent, *servers:
        machine.stop()


def check_start(server, *flags):
    server.start(*flags)
    check_secrets(server)
    server.stop()


def cluster_reset():
    together(*(server.command("--cluster-reset") for server in (a, a, b)))
    killed_midway(c.command("--cluster-reset"), "fdatasync")
    for server in servers:
        check_start(server)


def every_snapshot_restores():
    a.move_out_as_advised("move raft and server.json out of the data directory")
    restore = skiff(a, "snapshot", "restore", saved / "together.snapshot")
    restored = together(restore, restore)
    kept = {re.search(r"kept as (\S+)", output)[1] for output in restored}
    assert len(kept) == len(restored), "a restore has overwritten the previous data"
    killed_midway(restore, RENAMES)
    for file in saved.iterdir():
        harness.check_exit(run(skiff(a, "snapshot", "restore", file, "--passphrase-file", passphrase)), file.name)
        check_start(a)


def a_locked_data_directory_is_left_alone():
    lock = os.open(a.data, os.O_RDONLY)
    fcntl.flock(lock, fcntl.LOCK_EX)
    commands = [skiff(a, "snapshot", verb, saved / "killed.snapshot") for verb in ("save", "restore")]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for done in pool.map(run, [*commands, a.command("--cluster-init")]):
            assert done.returncode == 1 and "another skiff uses" in done.stderr, done
    os.close(lock)
    assert not (a.data / "server.json").exists(), "the refused server has converted the directory"


def a_single_server_rotates_and_is_converted():
    a.start()
    secret = testbed.command("token", "rotate", "--agent").stdout.strip()
    a.stop()
    for count in 1, 2, 3:
        done = run(injected(a.command("--cluster-init"), "fsync", f"signal=KILL:when={count}"))
        assert done.returncode < 0, done
    a.start("--cluster-init")
    check_secrets(a)
    expect_refusal(spare, a, secret, "admits only agents")


class Everything:
    tail = testbed.tail

    def remove(self):
        try:
            spare.remove()
            agent.remove()
            testbed.remove()
        finally:
            if etcd:
                etcd.stop()


STEPS = [
    three_servers,
    a_wiped_first_server_is_reported_on_both_sides,
    rotated_secrets_admit_nobody,
    the_new_secrets_admit,
    token_commands,
    a_finalizer_does_not_keep_a_token_valid,
    user_and_upgrade_commands,
    snapshot_commands,
    every_server_restarts_and_revoked_secrets_stay_revoked,
    cluster_reset,
    every_snapshot_restores,
    a_locked_data_directory_is_left_alone,
    a_single_server_rotates_and_is_converted,
]
ETCD_STEPS = [
    three_servers,
    rotated_secrets_admit_nobody,
    the_new_secrets_admit,
    token_commands,
    every_server_restarts_and_revoked_secrets_stay_revoked,
]
raise SystemExit(harness.run_steps("administration", ETCD_STEPS if ON_ETCD else STEPS, Everything()))
