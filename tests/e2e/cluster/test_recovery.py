"""The guides' procedures for removal, quorum loss and restore, on three servers and an agent that run pods. Commands and
file names are read from the guides."""
import concurrent.futures
import json
import re
import shutil
import tempfile

import harness
from harness import check, wait_for
from multinode import Agent, TestCluster, run

harness.fetch_kubectl()
harness.enter_namespace()

PODS = "/api/v1/namespaces/default/pods"
SECRETS = "/api/v1/namespaces/default/secrets"

testbed = TestCluster()
a, b, c = (testbed.servers[n] for n in "abc")
agent = testbed.servers["d"] = Agent(testbed, "d", 4)
SNAPSHOT = str(testbed.directory / "before-the-agent.snapshot")
FIRST_RESTORED = testbed.directory / "first-restored"


def section(guide, title):
    return (harness.ROOT / "docs/guides" / guide).read_text().split(f"\n## {title}\n")[1].split("\n## ")[0]


def commands(text):
    return [line.partition("#")[0].split() for line in text.split("```")[1].strip().splitlines()]


def move_out(server, text):
    target = tempfile.mkdtemp(dir=testbed.directory)
    for pattern in re.findall("`(.+?)`", re.search(r"move (?:only )?(`.+?) out of", text, re.S)[1]):
        for path in list(server.data.glob(pattern)):
            shutil.move(path, target)


def join_flags(via):
    return (
        "--server",
        f"https://{via.ip}:6443",
        "--token",
        testbed.command("token", "create", at=via.name).stdout.strip(),
    )


def rejoin(*servers, via=a):
    wait_for("a quorum", lambda: via.get("/readyz")[0] == 200)
    for server in servers:
        move_out(server, section("high-availability.md", "Rejoin a server"))
        server.start(*join_flags(via))
    testbed.wait_for_voters()


def read(path, at=a):
    code, body, _ = at.get(path)
    return json.loads(body) if code == 200 else {}


def create(path, body, at=a):
    wait_for(f"the creation of {body['metadata']}", lambda: at.request("POST", path, body)[0] in (201, 409))


def create_pod(name, node, at=a):
    spec = {"nodeName": node.name, "containers": [{"name": "c", "image": "skiff/demo"}]}
    create(PODS, {"metadata": {"name": name}, "spec": spec}, at)


def wait_until_running(name, at=a):
    wait_for(f"pod {name}", lambda: read(f"{PODS}/{name}", at)["status"]["phase"] == "Running", 90)


def pods_on(node):
    return set(harness.shims_of(node.state))


def wait_for_exit(server):
    wait_for(f"the end of {server.name}", lambda: server.process.poll() is not None, 60)
    wait_for(f"the end of the pods on {server.name}", lambda: not pods_on(server), 5)


def revision(at=a):
    return int(wait_for("a list", lambda: read(SECRETS, at))["metadata"]["resourceVersion"])


def check_expired(lost):
    assert revision() > lost, f"revisions went from {lost} back to {revision()}"
    for query in ("watch=1&timeoutSeconds=1", "resourceVersionMatch=Exact"):
        body = a.get(f"{SECRETS}?{query}&resourceVersion={lost}")[1]
        assert '"code":410' in body, f"{query} at a revision of the lost history: {body}"


def restore(snapshot):
    lost = revision()
    for server in (a, b, c):
        server.stop()
    move_out(a, section("backup-and-restore.md", "Restore a high-availability cluster"))
    testbed.command("snapshot", "restore", snapshot)
    if not FIRST_RESTORED.exists():
        FIRST_RESTORED.mkdir(0o700)
        for path in a.data.glob("state.db*"):
            shutil.copy(path, FIRST_RESTORED)
    a.start("--cluster-init")
    rejoin(b, c)
    check_expired(lost)


def three_servers_and_an_agent_start():
    a.start("--cluster-init")
    rejoin(b, c)
    create(SECRETS, {"metadata": {"name": "kept"}, "data": {"k": "dg=="}})
    create_pod("early", agent)
    testbed.command("snapshot", "save", SNAPSHOT)
    agent.begin(*join_flags(a))
    wait_until_running("early")


def an_agent_that_joined_after_the_snapshot_returns():
    before = pods_on(agent)
    restore(SNAPSHOT)
    wait_for("the agent's Node", lambda: read("/api/v1/nodes/d"), 60)
    wait_until_running("early")  # it is Pending in the snapshot
    assert pods_on(agent) == before, "the pod was restarted"


def metrics_show_a_large_revision_exactly():
    line = re.search("^skiff_store_revision (.*)", a.get("/metrics")[1], re.M)
    assert line[1].isdigit(), line[0]


def undo_says_that_the_history_is_cut():
    error = testbed.command("undo", "secret", "kept", ok=False).stderr
    assert "nothing to undo" not in error and "--history-bytes" in error, error


def the_same_snapshot_is_restored_again():
    restore(SNAPSHOT)
    wait_for("the agent's Node", lambda: read("/api/v1/nodes/d"), 60)
    wait_until_running("early")


def the_agent_follows_a_restore_with_a_clock_that_is_behind():
    """The database of the first restore stands for it: its revisions are below those that the agent has seen."""
    for server in (a, b, c):
        server.stop()
    move_out(a, section("backup-and-restore.md", "Restore a high-availability cluster"))
    testbed.command("snapshot", "restore", SNAPSHOT)
    shutil.copytree(FIRST_RESTORED, a.data, dirs_exist_ok=True)
    a.start("--cluster-init")
    rejoin(b, c)
    wait_for("the agent's Node", lambda: read("/api/v1/nodes/d"), 60)
    wait_until_running("early")


def the_agent_follows_a_cluster_reset():
    before = pods_on(agent)
    a.kill()
    create_pod("lost", agent, b)
    wait_until_running("lost", b)
    lost, lost_pod = revision(b), pods_on(agent) - before
    b.kill()
    c.kill()
    reset, start = commands(section("high-availability.md", "Recover from quorum loss"))
    run(*a.command(*reset[2:]))
    a.start(*start[2:])
    check_expired(lost)
    create_pod("new", agent)
    rejoin(b, c)
    wait_until_running("new")
    wait_for("the end of the lost pod", lambda: not lost_pod & pods_on(agent))


def a_server_is_removed():
    """The drain leaves the pods of a DaemonSet."""
    labels = {"app": "daemon"}
    pod = {"nodeSelector": {"kubernetes.io/hostname": "c"}, "containers": [{"name": "c", "image": "skiff/demo"}]}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    create("/apis/apps/v1/namespaces/default/daemonsets", {"metadata": {"name": "daemon"}, "spec": spec})
    wait_for("a pod on c", lambda: pods_on(c))
    for program, *words in commands(section("high-availability.md", "Remove a server").replace("NAME", "c")):
        (a.kubectl if program == "kubectl" else testbed.command)(*words)
    wait_for_exit(c)
    rejoin(c)


def a_server_that_is_cut_off_saves_no_snapshot_and_is_removed():
    wait_for("a pod on c", lambda: pods_on(c), 60)
    c.cut(True)
    saved = testbed.command("snapshot", "save", str(testbed.directory / "stale"), at="c", ok=False)
    assert saved.returncode != 0 and "use another server" in saved.stderr, saved.stdout + saved.stderr
    testbed.command("server", "remove", "c")
    c.cut(False)
    wait_for_exit(c)
    rejoin(c)


def a_server_is_removed_while_it_is_down():
    wait_for("a pod on c", lambda: pods_on(c), 60)
    c.kill()
    testbed.command("server", "remove", "c")
    c.begin()
    wait_for_exit(c)
    rejoin(c)


def the_leader_is_removed_twice_at_once_on_two_servers():
    a.kubectl("delete", "node", "d")  # for a later step
    leader = testbed.leader()
    others = [s for s in (a, b, c) if s is not leader]
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        runs = list(
            pool.map(lambda s: testbed.command("server", "remove", leader.name, at=s.name, ok=False), others * 2)
        )
    errors = [done.stderr for done in runs if done.returncode != 0]
    assert len(errors) < 4 and all("there is no server named" in error for error in errors), str(errors)
    wait_for_exit(leader)
    rejoin(leader, via=others[0])


def a_removal_is_killed_and_repeated():
    """The leader dies when it has begun the change, which may or may not be committed."""
    leader = testbed.leader()
    target = c if leader is b else b
    begun = leader.tail(100_000).count("removing server")
    connection = leader.connect(10)
    connection.request("DELETE", f"/skiff/v1/servers/{target.name}")
    wait_for("the change", lambda: leader.tail(100_000).count("removing server") > begun, pause=0.001)
    leader.kill()
    connection.close()
    leader.start()
    done = testbed.command("server", "remove", target.name, ok=False)
    assert done.returncode == 0 or "there is no server named" in done.stderr, done.stderr
    wait_for_exit(target)
    rejoin(target)


def a_deleted_node_stays_deleted():
    wait_for("the agent's message", lambda: "the Node was deleted" in agent.tail(1000), 60)
    assert a.get("/api/v1/nodes/d")[0] == 404, "the agent has registered again"


def every_server_restarts_and_reads_the_secret():
    for server in (a, b, c):
        server.kill()
        server.begin()
    for server in (a, b, c):
        assert wait_for("the Secret", lambda: read(f"{SECRETS}/kept", server))["data"] == {"k": "dg=="}, server.name


STEPS = [
    three_servers_and_an_agent_start,
    an_agent_that_joined_after_the_snapshot_returns,
    metrics_show_a_large_revision_exactly,
    undo_says_that_the_history_is_cut,
    the_same_snapshot_is_restored_again,
    the_agent_follows_a_restore_with_a_clock_that_is_behind,
    the_agent_follows_a_cluster_reset,
    a_server_is_removed,
    a_server_that_is_cut_off_saves_no_snapshot_and_is_removed,
    a_server_is_removed_while_it_is_down,
    the_leader_is_removed_twice_at_once_on_two_servers,
    a_removal_is_killed_and_repeated,
    a_deleted_node_stays_deleted,
    every_server_restarts_and_reads_the_secret,
]
raise SystemExit(harness.run_steps("recovery", STEPS, testbed))
