#!/usr/bin/env python3
"""Programs that size themselves see their container's limits. The host's OpenJDK runs through hostPath mounts."""
import os
import pathlib
import re
import shutil

import harness
from harness import check
from image_lab import ImageLab, link, layer

harness.fetch_kubectl()
if shutil.which("java") is None:
    harness.skip("needs java")
harness.enter_namespace()
node = ImageLab()
JAVA = os.path.realpath(shutil.which("java"))
HOST_FILES = {path: {"hostPath": {"path": path}} for path in ("/usr", *map(str, pathlib.Path("/etc").glob("java*")))}
LIMITS = {"limits": {"cpu": "900m", "memory": "400Mi"}}
IMAGE = "java:1"


def v2_mounts_of_host():
    return [line for line in open("/proc/1/mounts") if " /sys/fs/cgroup cgroup2 " in line]


def start():
    before = v2_mounts_of_host()
    node.start()
    node.wait_for_service_account()
    check(v2_mounts_of_host() == before, f"skiff changed the options of {before}")
    node.load(layer(link("lib", "usr/lib"), link("lib64", "usr/lib64")), name=IMAGE)


def check_jvm(**fields):
    script = f"{JAVA} -Xshare:auto -XX:+PrintFlagsFinal -Xlog:os+container=trace -version"
    output = node.run(IMAGE, script, HOST_FILES, resources=LIMITS, **fields)
    heap = re.search(r" MaxHeapSize = (\d+)", output)
    check(heap and int(heap[1]) <= 200 << 20, f"the JVM does not see its memory limit: {heap or output[:500]}")
    check(re.search(r"active_processor_count: 1\b", output), f"the JVM does not see its CPU limit: {output[:500]}")


def jvm():
    check_jvm()


def privileged_jvm():
    check_jvm(securityContext={"privileged": True})


def hierarchies():
    """The container has a cgroup of its own in each v1 hierarchy that runc joins, and sees it."""
    names = {line.split(":")[1] for line in open("/proc/self/cgroup")} - {""}
    names = sorted(name for name in names if "=" not in name or name == "name=systemd")
    if not names:
        return node.expect("cpuset", IMAGE, "busybox grep -o cpuset /sys/fs/cgroup/cgroup.controllers")
    script = "; ".join(
        f"cat /sys/fs/cgroup/{name.removeprefix('name=')}/cgroup.procs | busybox grep -x 1" for name in names
    )
    node.expect(" ".join("1" for _ in names), IMAGE, script)


def exec_after_an_upgrade():
    """An older version did not put its containers into the cpuset hierarchy."""
    node.create_pod("old", containers=[{"name": "main", "image": IMAGE, "command": ["sleep", "1000"]}])
    node.wait_until_ready("old")
    container = node.json("get", "pod", "old")["status"]["containerStatuses"][0]["containerID"].split("/")[-1]
    node.stop()
    mounts = [line.split() for line in open("/proc/mounts")]
    for root in {m[1] for m in mounts if m[2] == "cgroup" and "cpuset" in m[3].split(",")}:
        for group in pathlib.Path(root).glob(f"**/{harness.group_name(node.state)}/kubepods/*/pod*/{container}"):
            for pid in (group / "cgroup.procs").read_text().split():
                (group.parent / "cgroup.procs").write_text(pid)
            group.rmdir()
    node.start()
    harness.wait_for("an exec", lambda: node.kubectl("exec", "old", "--", "echo", "in", ok=False).stdout == "in\n")
    node.kubectl("delete", "pod", "old")


def exec_with_child_cgroups():
    """With cgroup v2, systemd and Docker make the container's own cgroup unable to hold processes."""
    nest = "mkdir init; echo 0 > init/cgroup.procs; echo +memory > cgroup.subtree_control"
    script = f"own=$(cat /proc/1/cgroup); case $own in 0::*) cd /sys/fs/cgroup${{own#0::}}; {nest};; esac"
    container = {"name": "main", "image": IMAGE, "command": ["sh", "-ec", f"{script}; echo done; exec sleep 1000"]}
    node.create_pod("nested", containers=[{**container, "securityContext": {"privileged": True}}])
    harness.wait_for("its cgroups", lambda: node.kubectl("logs", "nested", ok=False).stdout == "done\n")
    node.kubectl("exec", "nested", "--", "busybox", "cmp", "/proc/1/cgroup", "/proc/self/cgroup")
    node.kubectl("delete", "pod", "nested")


STEPS = [start, jvm, privileged_jvm, hierarchies, exec_after_an_upgrade, exec_with_child_cgroups]
raise SystemExit(harness.run_steps("container_cgroups", STEPS, node))
