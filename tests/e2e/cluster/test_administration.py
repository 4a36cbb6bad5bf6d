"""Administrative commands run twice at once, on two servers at once, and killed midway. Afterwards every server restarts,
every Secret reads and every snapshot restores. Also runs the guide's procedures for join secrets."""
import base64
import fcntl
import itertools
import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from clusters import (
    FEW_ELECTIONS,
    NO_ELECTIONS,
    NO_NODE,
    Cluster,
    join_at,
    move_out_as_advised,
    new_token,
    wait_for_kubelet,
    wait_for_status,
)
from common import ROOT, SKIFF, run, wait_for
from extensions import admission_rule, admission_webhook, webhook_configuration
from manifests import manifest
from nodes import Agent

pytestmark = pytest.mark.isolated
each_datastore = pytest.mark.parametrize("datastore", ["raft", "etcd"])

OLD, OLD_AGENT = "the-first-server-secret", "the-first-agent-secret"
DATA = {f"s{n}": {"key": base64.b64encode(bytes([n]) * 30).decode()} for n in range(5)}
SENDS, RENAMES = "/^send(to|msg)$", "/^rename"


@pytest.fixture
def datastore():
    return "raft"


@pytest.fixture
def cluster(datastore):
    flags = FEW_ELECTIONS if datastore == "raft" else []
    a, b, c = cluster = Cluster("--disable", "kubelet,network,proxy,dns,ingress", *flags, datastore=datastore)
    a.start(*first_flags(cluster))
    a.api.create(*(manifest("Secret", name, data=data) for name, data in DATA.items()))
    for server in b, c:
        server.begin(*join_at(a, OLD))
    wait_for_servers(cluster)
    return cluster


@pytest.fixture
def spare(cluster):
    return cluster.spare()


def first_flags(cluster):
    return ["--token", OLD, "--agent-token", OLD_AGENT, *([] if cluster.etcd else ["--cluster-init"])]


def wait_for_servers(cluster):
    for server in cluster.servers:
        server.wait_until_ready()
    if not cluster.etcd:
        cluster.wait_for_voters()


def check_secrets(server):
    assert {secret["metadata"]["name"]: secret["data"] for secret in server.api.list("secret")} == DATA


def check_restart(cluster):
    for server in cluster.servers:
        server.kill()
    for server in cluster.servers:
        server.begin(*first_flags(cluster))
    wait_for_servers(cluster)
    for server in cluster.servers:
        check_secrets(server)


def skiff(server, *args):
    return [*server.prefix, SKIFF, *args, "--data-dir", server.data]


def run_injected(command, calls, action):
    strace = ["strace", "-f", "-o", "/dev/null", "-E", "LSAN_OPTIONS=detect_leaks=0"]  # the leak check needs ptrace
    return run(*strace, f"--trace={calls}", f"--inject={calls}:{action}", *command, ok=False)


def together(*commands):
    """Returns the output of those that succeed. At least one must, and the others must fail with a message."""
    with ThreadPoolExecutor() as pool:
        results = list(pool.map(lambda command: run_injected(command, RENAMES, "delay_enter=50ms"), commands))
    assert all(r.returncode == 0 or (r.returncode == 1 and "skiff" in r.stderr) for r in results), results
    assert any(r.returncode == 0 for r in results), results
    return [r.stdout.strip() for r in results if r.returncode == 0]


def on_two_servers(cluster, *args):
    return together(*(skiff(cluster[name], *args) for name in "aab"))


def killed_midway(command, calls, prepare=lambda: None):
    """Kills the command before the first of these system calls, then before the second, and so on until it finishes."""
    for count in itertools.count(1):
        prepare()
        done = run_injected(command, calls, f"signal=KILL:when={count}")
        if done.returncode >= 0:
            assert done.returncode == 0 and count > 1, done
            return done.stdout.strip()


def run_block(block, server):
    environment = ["env", f"SKIFF_DATA_DIR={server.data}", f"KUBECONFIG={server.kubeconfig}"]
    for line in block.splitlines():
        run(*environment, *server.prefix, SKIFF, *line.split()[1:])


def expect_refusal(machine, server, token, reason="did not prove"):
    machine.remove()
    assert reason in machine.refused(*join_at(server, token))


def stored_token(server, name, field):
    return base64.b64decode(server.api.get("secret", f"bootstrap-token-{name}", "kube-system")["data"][field]).decode()


@pytest.mark.full
def test_wiped_first_server_is_reported_on_both_sides(cluster):
    a, b, _ = cluster
    a.remove()
    a.start(*first_flags(cluster))
    wait_for_status(b, "another cluster answers at its address")
    wait_for_status(a, "is a member of another cluster")
    a.remove()
    b.skiff("server", "remove", "a")
    a.start(*join_at(b, OLD))
    wait_for_servers(cluster)
    check_restart(cluster)


@pytest.mark.full
@each_datastore
def test_join_secrets_are_rotated_and_revoked(cluster, spare):
    a, b, c = cluster
    agent = cluster.add(Agent, "agent")
    guide = (ROOT / "docs/guides/agent-nodes.md").read_text()
    rotate, revoke = re.findall(r"^<!-- run by: e2e.administration -->\n```\n(.*?)^```", guide, re.M | re.S)
    new, new_agent = re.findall(r"--new-token (\S+)", rotate)
    derived = [f"{name}.{stored_token(b, name, 'token-secret')}" for name in ("server", "agents")]
    a.api.as_user(derived[0]).expect(200, "GET", "/api")
    assert "pre-shared" not in b.api.text("/skiff/v1/status"), "a warning about the right token"

    run_block(rotate, c)
    for bad in "short", new_agent:
        assert "16 characters" in a.skiff("token", "rotate", "--new-token", bad, ok=False).stderr
    wait_for_status(b, "--token of server b is not the cluster's")
    a.restart(*first_flags(cluster), "--disable", "local-storage")
    wait_for_status(a, "--agent-token of server a is not the cluster's")
    wait_for_status(c, "servers c and a differ in disable local-storage")
    for server in a, b, c:
        expect_refusal(spare, server, OLD)
        for token in OLD, *derived:
            server.api.as_user(token).expect(401, "GET", "/api")
    expect_refusal(agent, a, OLD_AGENT)

    expect_refusal(spare, a, new_agent, "admits only agents")
    agent.begin(*join_at(b, new_agent), "--disable", "network,proxy,dns,ingress")
    c.remove()
    wait_for("the removal of c", lambda: a.skiff("server", "remove", "c", ok=False).returncode == 0)
    c.start(*join_at(b, new))
    wait_for_servers(cluster)
    wait_for_kubelet(a, agent)

    run_block(revoke, b)
    check_restart(cluster)
    for server in a, b, c:
        expect_refusal(spare, server, OLD)
    wait_for_kubelet(a, agent)


def test_rotated_secret_admits_nobody():
    a, agent = Cluster(*NO_NODE, servers="a", agents="b")
    a.start("--agent-token", OLD_AGENT)
    a.skiff("token", "rotate", "--agent")
    expect_refusal(agent, a, OLD_AGENT)


def test_rotation_replaces_a_first_secret_that_is_stored_meanwhile(api_server):
    def store_first(path, request):
        if not request["dryRun"] and pending:
            api_server.skiff("token", "rotate", "--agent", "--new-token", pending.pop())
        return {}

    api, hook, pending = api_server.api, admission_webhook(store_first), [OLD_AGENT]
    rule = admission_rule("secrets")
    api.create(webhook_configuration("Mutating", "first", hook.client_config("/"), rule, timeoutSeconds=30))
    wait_for("the webhook", lambda: api.create(manifest("Secret", "probe"), dryRun="All") and hook.requests)
    secret = api_server.skiff("token", "rotate", "--agent").stdout.strip()
    assert not pending and stored_token(api_server, "agents", "skiff-secret") == secret


def test_finalizer_does_not_keep_a_token_valid():
    a, b, _ = cluster = Cluster(*NO_NODE, *NO_ELECTIONS).start()
    token = new_token(a)
    path = a.api.path("secret", "bootstrap-token-" + token.rpartition("::")[2][:6], "kube-system")
    a.api.expect(200, "PATCH", path, {"metadata": {"finalizers": ["example.com/keep"]}})
    a.api.expect(200, "DELETE", path)
    expect_refusal(cluster.spare(), b, token, "unknown or was deleted")


@pytest.mark.full
@each_datastore
def test_token_commands_overlap_and_are_killed(cluster, spare):
    a, b, c = cluster
    printed = on_two_servers(cluster, "token", "rotate")
    assert stored_token(b, "server", "skiff-secret") in printed
    secret = killed_midway(skiff(a, "token", "rotate", "--agent"), SENDS)
    expect_refusal(spare, c, secret, "admits only agents")
    tokens = on_two_servers(cluster, "token", "create") + [killed_midway(skiff(a, "token", "create"), SENDS)]
    assert len(set(tokens)) == 4
    for token in tokens:
        c.api.as_user(token.rpartition("::")[2]).expect(200, "GET", "/api")
    check_restart(cluster)


@pytest.mark.full
def test_user_and_upgrade_commands_overlap_and_are_killed(cluster):
    a, add_user = cluster["a"], ["user", "add", "ali", "--role", "view"]
    for args in ["upgrade", "finalize"], add_user:
        assert len(on_two_servers(cluster, *args)) == 3
        killed_midway(skiff(a, *args), SENDS)
    on_two_servers(cluster, "user", "rm", "ali")
    assert "ali" not in a.skiff("user", "ls").stdout
    killed_midway(skiff(a, "user", "rm", "ali"), SENDS, lambda: a.skiff(*add_user))
    assert "ali" not in a.skiff("user", "ls").stdout
    check_restart(cluster)


def save_snapshots(cluster, saved, passphrase):
    a, _, c = cluster
    for suffix, flags in ("snapshot", []), ("snapshot.age", passphrase):
        on_two_servers(cluster, "snapshot", "save", saved / f"together.{suffix}", *flags)
        killed_midway(skiff(a, "snapshot", "save", saved / f"killed.{suffix}", *flags), "fsync")
    assert len(os.listdir(saved)) == 4
    c.restart("--snapshot-dir", saved, "--snapshot-retention", "2")
    wait_for_servers(cluster)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda _: c.api.expect(200, "POST", "/skiff/v1/snapshots"), range(4)))
    assert len(os.listdir(saved)) == 6


def reset_each_server(cluster):
    for server in cluster:
        server.stop()
    together(*(cluster[name].command_line("--cluster-reset") for name in "aab"))
    killed_midway(cluster["c"].command_line("--cluster-reset"), "fdatasync")
    for server in cluster:
        check_secrets(server.start())
        server.stop()


def restore_each_snapshot(server, saved, passphrase):
    move_out_as_advised(server, "move raft and server.json out of the data directory")
    restore = skiff(server, "snapshot", "restore", saved / "together.snapshot")
    restored = together(restore, restore)
    kept = {re.search(r"kept as (\S+)", output)[1] for output in restored}
    assert len(kept) == len(restored), "a restore has overwritten the previous data"
    killed_midway(restore, RENAMES)
    for file in saved.iterdir():
        server.skiff("snapshot", "restore", file, *passphrase)
        check_secrets(server.start())
        server.stop()


def rotate_and_convert_to_raft(server, spare):
    secret = server.start().skiff("token", "rotate", "--agent").stdout.strip()
    server.stop()
    for count in 1, 2, 3:
        assert run_injected(server.command_line("--cluster-init"), "fsync", f"signal=KILL:when={count}").returncode < 0
    check_secrets(server.start("--cluster-init"))
    expect_refusal(spare, server, secret, "admits only agents")


@pytest.mark.full
def test_recovery_commands_overlap_and_are_killed(cluster, spare, tmp_path):
    passphrase = ["--passphrase-file", spare.write("passphrase", "a passphrase for the test\n")]
    save_snapshots(cluster, tmp_path, passphrase)
    check_restart(cluster)
    reset_each_server(cluster)
    restore_each_snapshot(cluster["a"], tmp_path, passphrase)
    rotate_and_convert_to_raft(cluster["a"], spare)


def test_locked_data_directory_is_left_alone(api_server, tmp_path):
    save, restore = (skiff(api_server, "snapshot", verb, tmp_path / "a.snapshot") for verb in ("save", "restore"))
    run(*save)
    api_server.stop()
    fcntl.flock(os.open(api_server.data, os.O_RDONLY), fcntl.LOCK_EX)
    convert = api_server.command_line("--cluster-init", "--node-ip", "127.0.0.1")
    with ThreadPoolExecutor() as pool:
        for done in pool.map(lambda command: run(*command, ok=False), [save, restore, convert]):
            assert done.returncode == 1 and "another skiff uses" in done.stderr
    assert not (api_server.data / "server.json").exists(), "the refused server has converted the directory"
