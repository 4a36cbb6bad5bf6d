"""Exhausts the node's disk and inodes and a pod's PIDs, with eviction disabled. Events report it,
running pods are unaffected, and waiting pods start once resources are free."""
import contextlib
import itertools
import shutil
import subprocess
import sys

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
IMAGES, CONTAINERS = cluster.data / "images", cluster.data / "runtime"


def run(name, script="exec sleep 1000"):
    cluster.kubectl("run", name, "--image=local/box:1", "--", "sh", "-c", script)


def becomes_ready(name):
    cluster.kubectl("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=90s")


def check_bystander_is_healthy():
    assert cluster.kubectl("exec", "bystander", "--", "echo", "well").stdout == "well\n", "no answer"
    assert cluster.json("get", "pod", "bystander")["status"]["containerStatuses"][0]["restartCount"] == 0, "it was restarted"


def start():
    for disk in (IMAGES, CONTAINERS):
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=128m,nr_inodes=5000", "tmpfs", disk], check=True)
    (cluster.data / "kubelet.yaml").write_text(
        "{kind: KubeletConfiguration, podPidsLimit: 20, imageGCHighThresholdPercent: 100, evictionHard: {memory.available: 1Mi}}"
    )
    cluster.flags += ["--kubelet-config", str(cluster.data / "kubelet.yaml")]
    cluster.start()
    harness.docker_archive(cluster.data / "box.tar", "local/box:1", ["sh"])
    cluster.image("import", str(cluster.data / "box.tar"))
    run("bystander")
    becomes_ready("bystander")


@contextlib.contextmanager
def filled(disk, content):
    (disk / "filler").mkdir()
    with contextlib.suppress(OSError):
        for number in itertools.count():
            (disk / "filler" / str(number)).write_bytes(content)
    yield
    check_bystander_is_healthy()
    shutil.rmtree(disk / "filler")


def no_disk_space_for_an_image():
    archive = cluster.data / "more.tar"
    harness.docker_archive(archive, "local/more:1", ["sh"], layers=[harness.layer_of(large=bytes(1 << 20))])
    with filled(IMAGES, bytes(1 << 20)):
        refused = cluster.image("import", str(archive), ok=False)
        assert refused.returncode != 0 and "space" in refused.stderr, refused.stderr
    cluster.image("import", str(archive))


def no_inode_for_a_container():
    with filled(CONTAINERS, b""):
        run("late")
        wait_for("an event", lambda: "No space left" in cluster.kubectl("events", "--for=pod/late").stdout)
    becomes_ready("late")


def a_pod_has_all_its_processes():
    run("greedy", "(for i in $(busybox seq 50); do sleep 1000 & done); exec sleep 1000")
    wait_for("the fork error", lambda: "can't fork" in cluster.kubectl("logs", "greedy", ok=False).stdout)
    check_bystander_is_healthy()
    cluster.kubectl("delete", "pod", "greedy", "--grace-period=1", "--timeout=60s")


sys.exit(
    harness.run_steps(
        "exhaustion",
        [start, no_disk_space_for_an_image, no_inode_for_a_container, a_pod_has_all_its_processes],
        cluster,
    )
)
