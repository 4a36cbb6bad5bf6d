"""Local clusters start and end in parallel, and `skiff down` deletes only what was meant."""
import os
import pathlib
import shutil
import signal
import socket

import pytest
import yaml

from common import on_terminal, run, text_of, wait_for
from local_clusters import LocalUser
from manifests import manifest

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def user():
    """Has the cluster "precious", and no other between tests."""
    user = LocalUser()
    user.skiff("up precious")
    return user


def names(user):
    return user.skiff("ls -o name").stdout.split()


def contexts(user):
    return sorted(context["name"] for context in yaml.safe_load(user.config.read_text())["contexts"])


def answer(user, line, text, redirected=False):
    return on_terminal([user.binary, *line.split()], text, user.env, redirected)


@pytest.mark.full
@pytest.mark.isolated
def test_clusters_start_and_end_in_parallel():
    user = LocalUser()
    user.at_once("up a", "up b", "up c", "up c")
    clusters = user.listed().values()
    assert len({cluster[key] for cluster in clusters for key in ("server", "registry")}) == 6
    assert contexts(user) == ["skiff-a", "skiff-b", "skiff-c", "work"]
    for cluster in clusters:
        assert cluster["server"] in user.kubectl("cluster-info --context", cluster["context"]).stdout

    user.at_once("down a", "down b", "up d", "up c", "down c")
    # Either order of the last two is right, but not a mixture.
    assert contexts(user) == [f"skiff-{name}" for name in names(user)] + ["work"]
    assert sorted(os.listdir(user.clusters)) == [".image-cache", *names(user)]
    if "c" in names(user):
        user.api("c").get("node", "node-1")
        user.skiff("down c")
    assert names(user) == ["d"]


@pytest.mark.full
def test_ports_stay_with_their_cluster(user):
    def ports(name):
        def listed():
            cluster = user.listed()[name]
            found = [(p["name"], p["address"]) for p in cluster["ports"]]
            # Two for Ingresses, one for all Services, and a load balancer and node port each for TCP and UDP.
            return len(found) == 7 and [*found, cluster["server"], cluster["registry"]]

        return wait_for(f"the ports of {name}", listed)

    user.skiff("up a")
    spec = {"type": "LoadBalancer", "ports": [{"name": p.lower(), "port": 5432, "protocol": p} for p in ("TCP", "UDP")]}
    user.api("a").create(manifest("Service", "db", spec=spec))
    original = ports("a")
    user.at_once("stop a", "stop a")
    user.skiff("clone a b")
    copy = ports("b")
    assert not set(original) & set(copy)
    user.at_once("start a", "start a")
    assert ports("a") == original
    user.skiff("down a")
    user.at_once("reset b", "reset b")
    assert ports("b") == copy
    user.skiff("stop b")
    with socket.create_server(("127.0.0.1", 5433)):
        assert "port 5433 is in use" in user.skiff("start b", ok=False).stderr
    user.skiff("down b")


@pytest.mark.full
def test_the_context_follows_the_keys_of_a_restored_snapshot(user):
    passphrase = "--passphrase-file", user.write("passphrase", "correct horse battery staple\n", 0o600)
    user.skiff("snapshot save other.snapshot.age --cluster precious", *passphrase)
    for line in "up a", "stop a":
        user.skiff(line)
    user.skiff("snapshot restore other.snapshot.age --cluster a --force", *passphrase)
    user.skiff("start a")
    user.api("a").get("node", "node-1")
    user.skiff("down a")
    assert contexts(user) == ["skiff-precious", "work"]


@pytest.mark.full
def test_exports_to_one_file_take_turns(user):
    user.at_once(*["export precious same.skiff"] * 3)
    assert [path.name for path in user.home.glob("same.*")] == ["same.skiff"]


def test_killed_commands_can_be_followed_by_any_other(user):
    def kill_when(line, condition):
        process = user.spawn(line)
        wait_for(f"the moment to kill skiff {line}", condition, pause=0.001)
        process.kill()
        process.communicate()

    kill_when("up a", (user.clusters / "a/log").exists)
    user.skiff("up a")

    command = f"\0keep\0{user.clusters}/a\0"
    processes = [int(p.name) for p in pathlib.Path("/proc").glob("[0-9]*") if command in text_of(p / "cmdline")]
    (supervisor,) = [pid for pid in processes if os.getsid(pid) == pid]
    os.kill(supervisor, signal.SIGSTOP)
    kill_when("stop a", lambda: "ShdPnd:\t0000000000004000" in text_of(f"/proc/{supervisor}/status"))
    os.kill(supervisor, signal.SIGCONT)
    user.skiff("start a")
    assert command not in text_of(f"/proc/{supervisor}/cmdline"), "the cluster is about to stop"

    lock = user.home / ".kube/config.lock"
    lock.touch(0)  # as kubectl does
    kill_when("down a", lambda: user.skiff("ls").stdout.count(" running ") == 1)
    lock.unlink()
    user.skiff("down a", ok=False)
    assert names(user) == ["precious"] and contexts(user) == ["skiff-precious", "work"]


@pytest.mark.full
def test_a_cluster_that_waits_for_a_cni_plugin_is_kept(user):
    user.write("cni.yaml", "{name: cni, server-flags: [--pod-network=cni]}")
    assert "once a CNI plugin is installed" in user.skiff("up -f cni.yaml").stdout
    error = user.refused("up cni --wait 1s")
    assert "node-1 is not ready after 1s" in error and "network" in error.splitlines()[0]
    assert user.listed()["cni"]["log"] in error
    user.skiff("stop cni")
    assert "is running" in user.skiff("start cni --wait 0").stdout
    user.api("cni").get("node", "node-1")
    user.skiff("down -f cni.yaml")
    assert names(user) == ["precious"]


@pytest.mark.full
def test_every_start_names_its_cause_and_its_log(user):
    def check(line):
        cause, _, log = user.refused(line, "--wait", "1h").partition("Log: ")
        assert "maxPods" in cause and "maxPods" in text_of(log.strip())

    config = user.write("kubelet.yaml", "{kind: KubeletConfiguration}")
    for line in "up a --nodes 2 -- --kubelet-config kubelet.yaml", "save a", "node stop node-2 --cluster a":
        user.skiff(line)
    config.write_text("{kind: KubeletConfiguration, maxPods: many}")
    for line in "node start node-2 --cluster a", "up a --nodes 3", "clone a b", "reset a", "start a":
        check(line)
    user.skiff("down a")
    assert names(user) == ["precious"]


@pytest.mark.full
@pytest.mark.isolated
def test_the_only_cluster_is_saved_without_its_name(user):
    assert "precious" in user.skiff("save").stdout


def test_down_never_guesses(user):
    assert "name one of: precious" in user.refused("down")
    assert "--all" not in user.refused("down precious -f")
    hint = user.skiff("up --kubeconfig other").stdout.split("Delete: ")[1]
    for line in "down", "down precious --kubeconfig other", "down --cluster=":
        user.refused(line)
        assert names(user) == ["default", "precious"]
    user.run("env", "-u", "SKIFF_CLUSTERS", f"PATH={user.home}:{user.env['PATH']}", "sh", "-c", hint)
    assert names(user) == ["precious"]


@pytest.mark.parametrize("name, file", [("project", "cluster.yaml"), ("photos", "one")])
def test_a_foreign_directory_is_kept(user, name, file):
    path = user.write(user.clusters / name / file, "nodes: 1\n")
    for verb in "down", "up", "down":
        user.refused(verb, name)
    assert list(path.parent.iterdir()) == [path] and path.read_text() == "nodes: 1\n"
    shutil.rmtree(path.parent)


def test_a_node_with_data_is_kept(user):
    user.skiff("up precious --nodes 2")
    data = user.clusters / "precious/node-2/storage/pvc-unknown"
    data.mkdir(parents=True)
    assert "data without a PersistentVolume" in user.refused("up precious --nodes 1") and data.exists()
    data.rmdir()

    data, api = user.write(user.clusters / "precious/node-2/root/mnt/data/row", "mine"), user.api("precious")
    sizes = {"accessModes": ["ReadWriteOnce"], "storageClassName": "manual"}
    for kind, spec in (
        ("PersistentVolume", {"capacity": {"storage": "1Mi"}, "hostPath": {"path": "/mnt/data"}}),
        ("PersistentVolumeClaim", {"resources": {"requests": {"storage": "1Mi"}}}),
    ):
        api.create(manifest(kind, "static", spec={**sizes, **spec}))
    api.wait("pv", "static", lambda volume: volume["status"]["phase"] == "Bound")
    assert "default/static" in user.refused("up precious --nodes 1") and data.exists()
    shutil.rmtree(data.parent)
    assert "[y/N]" in answer(user, "up precious --nodes 1", "\n")[1], "a volume without data keeps the node"


@pytest.mark.parametrize(
    "line, target, redirected",
    [
        ("up precious --nodes 1", "node-2", False),
        ("down precious", '"precious"', False),
        ("down --all", '"precious"', False),
        ("down precious", "", True),
    ],
)
def test_a_terminal_is_asked(user, line, target, redirected):
    user.skiff("up precious --nodes 2")
    code, output = answer(user, line, "\n", redirected)
    assert code == 1 and target in output and "[y/N]" in output
    assert names(user) == ["precious"]


@pytest.mark.isolated
def test_a_mount_is_not_entered(user):
    row, point = user.write("disk/row", "foreign"), user.clusters / "precious/node-1/disk"
    point.mkdir()
    run("mount", "--bind", row.parent, point)
    user.refused("down precious --kubeconfig", user.config)
    assert row.exists()
    run("umount", point)
    assert "partly deleted" in user.refused("start precious")
    assert answer(user, "down precious", "y\n")[0] == 0
    assert not user.clusters.exists() and contexts(user) == ["work"]
