"""Local clusters start and end in parallel, and `skiff down` deletes only what was meant."""
import concurrent.futures
import json
import os
import pathlib
import shutil
import signal
import socket

import harness
from harness import check, wait_for
from local_clusters import LocalCluster

harness.fetch_kubectl()
harness.enter_namespace()
user = LocalCluster()
CLUSTERS = user.data / "skiff/clusters"


def skiff(line):
    return user.run(user.skiff, *line.split(), ok=False, seconds=240)


def in_parallel(*lines):
    with concurrent.futures.ThreadPoolExecutor(len(lines)) as pool:
        results = list(pool.map(skiff, lines))
    failures = [f"{line}: {done.stderr}" for line, done in zip(lines, results) if done.returncode != 0]
    assert not failures, "".join(failures)


def names():
    return user.up("ls", "-o", "name").split()


def contexts():
    return user.kubectl("config", "get-contexts", "-o", "name").split()


def on_terminal(line, answer, redirected=False):
    return harness.on_terminal([user.skiff, *line.split()], answer, user.env, redirected)


def clusters_start_in_parallel():
    in_parallel("up a", "up b", "up c", "up c")
    clusters = json.loads(user.up("ls", "-o", "json"))
    assert len({cluster[key] for cluster in clusters for key in ("server", "registry")}) == 6, clusters
    assert contexts() == ["skiff-a", "skiff-b", "skiff-c", "work"]
    for cluster in clusters:
        assert cluster["server"] in user.kubectl("--context", cluster["context"], "cluster-info"), cluster


def up_and_down_in_parallel():
    in_parallel("down a", "down b", "up precious", "up c", "down c")
    # Either order of the last two is right, but not a mixture.
    assert contexts() == [f"skiff-{name}" for name in names()] + ["work"], f"{contexts()} for {names()}"
    assert sorted(path.name for path in CLUSTERS.iterdir()) == names(), "files are left"
    if "c" in names():
        user.kubectl("--context", "skiff-c", "get", "node", "node-1")
        user.up("down", "c")


def ports_stay_with_their_cluster():
    def ports(name):
        def listed():
            cluster = next(c for c in json.loads(user.up("ls", "-o", "json")) if c["name"] == name)
            found = [(p["name"], p["address"]) for p in cluster["ports"]]
            # Two for Ingresses, one for all Services, and a load balancer and node port each for TCP and UDP.
            return len(found) == 7 and [*found, cluster["server"], cluster["registry"]]

        return wait_for(f"the ports of {name}", listed)

    user.up("up", "a")
    spec = {"type": "LoadBalancer", "ports": [{"name": p.lower(), "port": 5432, "protocol": p} for p in ("TCP", "UDP")]}
    (user.home / "db.json").write_text(
        json.dumps({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "db"}, "spec": spec})
    )
    user.kubectl("create", "-f", "db.json")
    original = ports("a")
    in_parallel("stop a", "stop a")
    user.up("clone", "a", "b")
    copy = ports("b")
    assert not set(original) & set(copy), f"the copy has ports of the stopped original: {copy}"
    in_parallel("start a", "start a")
    assert ports("a") == original, "the original's ports have moved"
    user.up("down", "a")
    in_parallel("reset b", "reset b")
    assert ports("b") == copy, "a reset has moved the ports"
    user.up("stop", "b")
    with socket.create_server(("127.0.0.1", 5433)):
        assert "port 5433 is in use" in skiff("start b").stderr, "a port has moved without a warning"
    user.up("down", "b")


def exports_to_one_file_take_turns():
    in_parallel(*["export precious same.skiff"] * 3)
    assert [path.name for path in user.home.glob("same.*")] == ["same.skiff"], "files are left"


def kill_when(line, condition):
    process = user.spawn(*line.split())
    wait_for(f"the moment to kill skiff {line}", condition, pause=0.001)
    process.kill()
    process.communicate()


def killed_commands_can_be_followed_by_any_other():
    kill_when("up a", (CLUSTERS / "a/log").exists)
    user.up("up", "a")

    command = f"\0keep\0{CLUSTERS}/a\0"
    processes = [p for p in pathlib.Path("/proc").glob("[0-9]*") if command in harness.text_of(p / "cmdline")]
    (supervisor,) = [int(p.name) for p in processes if os.getsid(int(p.name)) == int(p.name)]
    os.kill(supervisor, signal.SIGSTOP)
    try:
        kill_when("stop a", lambda: "ShdPnd:\t0000000000004000" in harness.text_of(f"/proc/{supervisor}/status"))
    finally:
        os.kill(supervisor, signal.SIGCONT)
    user.up("start", "a")
    assert command not in harness.text_of(f"/proc/{supervisor}/cmdline"), "the cluster is about to stop"

    lock = user.home / ".kube/config.lock"
    lock.touch(0)  # as kubectl does
    kill_when("down a", lambda: user.up("ls").count(" running ") == 1)
    lock.unlink()
    skiff("down a")
    assert names() == ["precious"] and contexts() == ["skiff-precious", "work"], f"{contexts()} for {names()}"


def down_never_guesses():
    assert "name one of: precious" in skiff("down").stderr, "the only cluster was taken for the default one"
    hint = user.up("up", "--kubeconfig", "other").split("Delete: ")[1]
    for line in ("down", "down precious --kubeconfig other", "down --cluster="):
        assert skiff(line).returncode == 1 and names() == ["default", "precious"], f"skiff {line} deleted a cluster"
    user.run("env", "-u", "SKIFF_CLUSTERS", f"PATH={user.home}:{user.env['PATH']}", "sh", "-c", hint)
    assert names() == ["precious"], f"{hint} left {names()}"


def foreign_directories_are_kept():
    files = [CLUSTERS / "project/cluster.yaml", CLUSTERS / "photos/one"]
    for file in files:
        file.parent.mkdir()
        file.write_text("nodes: 1\n")
    for line in ("down project", "up project", "up photos", "down photos"):
        assert skiff(line).returncode == 1, f"skiff {line} was accepted"
    for file in files:
        assert list(file.parent.iterdir()) == [file] and file.read_text() == "nodes: 1\n", f"{file} was changed"
        file.unlink()
        file.parent.rmdir()


def a_node_with_data_is_kept():
    user.up("up", "precious", "--nodes", "2")
    data = CLUSTERS / "precious/node-2/storage/pvc-unknown"
    data.mkdir(parents=True)
    assert "data without a PersistentVolume" in skiff("up precious --nodes 1").stderr and data.exists(), "the node was removed"
    data.rmdir()

    data = CLUSTERS / "precious/node-2/root/mnt/data/row"
    data.parent.mkdir(parents=True)
    data.write_text("mine")
    sizes = {"accessModes": ["ReadWriteOnce"], "storageClassName": "manual"}
    for kind, spec in (
        ("PersistentVolume", {"capacity": {"storage": "1Mi"}, "hostPath": {"path": "/mnt/data"}}),
        ("PersistentVolumeClaim", {"resources": {"requests": {"storage": "1Mi"}}}),
    ):
        document = {"apiVersion": "v1", "kind": kind, "metadata": {"name": "static"}, "spec": {**sizes, **spec}}
        (user.home / "object.json").write_text(json.dumps(document))
        user.kubectl("create", "-f", user.home / "object.json")
    user.kubectl("wait", "--for=jsonpath={.status.phase}=Bound", "pv/static")
    assert "default/static" in skiff("up precious --nodes 1").stderr and data.exists(), "a hostPath volume was deleted"
    shutil.rmtree(data.parent)


def a_terminal_is_asked():
    for line, target in (
        ("up precious --nodes 1", "node-2"),
        ("down precious", '"precious"'),
        ("down --all", '"precious"'),
    ):
        code, output = on_terminal(line, "\n")
        assert code == 1 and target in output and "[y/N]" in output and names() == ["precious"], output
    code, output = on_terminal("down precious", "\n", redirected=True)
    assert code == 1 and "[y/N]" in output and names() == ["precious"], output


def a_mount_is_not_entered():
    (user.home / "disk").mkdir()
    (user.home / "disk/row").write_text("foreign")
    point = CLUSTERS / "precious/node-1/disk"
    point.mkdir()
    user.run("mount", "--bind", user.home / "disk", point)
    try:
        assert skiff(f"down precious --kubeconfig {user.config}").returncode == 1, "a part of the cluster is left without an error"
        assert (user.home / "disk/row").exists(), "mounted files were deleted"
    finally:
        user.run("umount", point)
    assert "partly deleted" in skiff("start precious").stderr, "a part of a cluster was started"
    code, output = on_terminal("down precious", "y\n")
    assert code == 0 and not CLUSTERS.exists() and contexts() == ["work"], output


raise SystemExit(
    harness.run_steps(
        "up_and_down",
        [
            clusters_start_in_parallel,
            up_and_down_in_parallel,
            ports_stay_with_their_cluster,
            exports_to_one_file_take_turns,
            killed_commands_can_be_followed_by_any_other,
            down_never_guesses,
            foreign_directories_are_kept,
            a_node_with_data_is_kept,
            a_terminal_is_asked,
            a_mount_is_not_entered,
        ],
        user,
    )
)
