"""Programs see their container's limits, and the kernel enforces them. OpenJDK and systemd run through hostPath mounts."""
import os
import pathlib
import re
import shutil

import pytest

import debian
import sandbox
from common import IN_VM, sh, text_of, wait_for
from images import entry, host_libraries, layer
from manifests import BUSYBOX, busybox_pod
from node_state import process_with
from nodes import Server
from pods import PRIVILEGED, container_id, container_status, host_path, mounted, start_pods, wait_log, wait_output

ALLOCATE = "busybox dd if=/dev/zero of=/dev/null bs=96M count=1 2>/dev/null"


@pytest.fixture(scope="module")
def server():
    """Also checks that skiff keeps the options of the host's cgroup v2 hierarchy, which each new mount of it replaces."""
    before = v2_mounts_of_host()
    server = Server().start_node()
    assert v2_mounts_of_host() == before
    return server


def v2_mounts_of_host():
    mounts = (sandbox.host_cgroups / "../../../proc/1/mounts").read_text()
    return [line for line in mounts.splitlines() if " /sys/fs/cgroup cgroup2 " in line]


@pytest.mark.full
@pytest.mark.parametrize("context", [{}, PRIVILEGED], ids=["ordinary", "privileged"])
def test_jvm_sees_its_limits(server, context):
    java = os.path.realpath(shutil.which("java") or pytest.skip("needs java"))
    output = server.run_script(
        server.load(host_libraries()),
        f"{java} -Xshare:auto -XX:+PrintFlagsFinal -Xlog:os+container=trace -version",
        {str(path): host_path(path) for path in ("/usr", *pathlib.Path("/etc").glob("java*"))},
        resources={"limits": {"cpu": "900m", "memory": "400Mi"}},
        securityContext=context,
    )
    assert re.search(r"active_processor_count: 1\b", output)
    assert int(re.search(r" MaxHeapSize = (\d+)", output)[1]) <= 200 << 20


def test_container_sees_its_cgroup_in_each_hierarchy_that_runc_joins(server):
    names = {line.split(":")[1].replace("name=systemd", "systemd") for line in open("/proc/self/cgroup")}
    if names := [name for name in names if name and "=" not in name]:
        script = "; ".join(f"busybox grep -x 1 /sys/fs/cgroup/{name}/cgroup.procs" for name in names)
        assert server.run_script(BUSYBOX, script).split() == ["1"] * len(names)
    else:
        assert server.run_script(BUSYBOX, "busybox grep -o cpuset /sys/fs/cgroup/cgroup.controllers") == "cpuset"


def test_exec_in_a_container_that_an_older_version_left_without_a_cpuset(server, api):
    container = container_id(start_pods(api, busybox_pod("old", container={"command": ["sleep", "1001"]})))
    pid = wait_for("its process", lambda: process_with("sleep", "1001"))
    server.stop()
    if cpuset := re.search(r":cpuset:/(.*)", text_of(f"/proc/{pid}/cgroup")):  # cgroup v1
        group = sandbox.host_cgroups / "cpuset" / cpuset[1]
        assert group.name == container
        (group.parent / "cgroup.procs").write_text(str(pid))
        group.rmdir()
    server.start()
    wait_output(api, "old", "echo in", "in\n")
    api.delete("pod", "old")


def test_exec_in_a_container_with_child_cgroups(api):
    """With cgroup v2, systemd and Docker make the container's own cgroup unable to hold processes."""
    nest = "mkdir init; echo 0 > init/cgroup.procs; echo +memory > cgroup.subtree_control"
    script = f"set -e; own=$(cat /proc/1/cgroup); case $own in 0::*) cd /sys/fs/cgroup${{own#0::}}; {nest};; esac"
    start_pods(api, busybox_pod("nested", f"{script}; echo done; exec sleep 1000", {"securityContext": PRIVILEGED}))
    wait_log(api, "nested", "done\n")
    api.exec("nested", "busybox", "cmp", "/proc/1/cgroup", "/proc/self/cgroup")
    api.delete("pod", "nested")


def test_systemd_runs_as_process_1(server, api):
    """As on containerd, its cgroup is mounted read-only. systemd starts without the capability that changed that."""
    unit = b"[Unit]\nDefaultDependencies=no\n[Service]\nExecStart=/bin/busybox httpd -f -p 8000 -h /www\n"
    units = layer(entry("units/default.target", b"[Unit]\nWants=web.service\n"), entry("units/web.service", unit))
    script = """
        for d in /sys/fs/cgroup /sys/fs/cgroup/systemd; do busybox mount -o remount,bind,rw "" $d; done
        export container=test SYSTEMD_UNIT_PATH=/units SYSTEMD_GENERATOR_PATH=/none
        exec /usr/bin/setpriv --bounding-set -sys_admin /systemd --log-target=console"""
    sources = {"/usr": host_path("/usr"), "/systemd": host_path(debian.ROOT / "lib/systemd/systemd")}
    sources["/run"] = sources["/run/lock"] = {"emptyDir": {"medium": "Memory"}}
    container = {
        "image": server.load(host_libraries(), units),
        "volumeMounts": [
            mounted(path, f"v{i}", readOnly="hostPath" in sources[path]) for i, path in enumerate(sources)
        ],
        "tty": True,
        "securityContext": {"capabilities": {"add": ["SYS_ADMIN"]}, "appArmorProfile": {"type": "Unconfined"}},
    }
    volumes = [{"name": f"v{i}", **source} for i, source in enumerate(sources.values())]
    api.create(busybox_pod("systemd", script, container, volumes=volumes, restartPolicy="Never"))

    def serves():
        assert api.get("pod", "systemd")["status"]["phase"] != "Failed", api.logs("systemd")
        return "hello" in api.sh("systemd", "wget -qO- 127.0.0.1:8000", ok=False)

    wait_for("its service", serves)
    api.delete("pod", "systemd")


def test_child_that_exceeds_the_memory_limit_is_killed(api):
    """As upstream, the other processes of the container survive with cgroup v1 only. Swap does not help the child."""
    if IN_VM:  # swap belongs to the whole machine
        sh("modprobe zram && echo 512M > /sys/block/zram0/disksize && mkswap /dev/zram0 && swapon /dev/zram0")
    container = {"resources": {"limits": {"memory": "32Mi"}}}
    api.create(busybox_pod("parent", f"{ALLOCATE}; sleep 1; exit 7", container, restartPolicy="Never"))
    ended = container_status(api.wait_phase("parent", "Failed"))["state"]["terminated"]
    is_v2 = text_of("/proc/self/cgroup").startswith("0::")
    assert (ended["reason"], ended["exitCode"]) == ("OOMKilled", 137 if is_v2 else 7)


@pytest.mark.isolated
def test_reserved_resources_are_kept_from_pods(server):
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE") - (64 << 20)
    pids = min(int(text_of(f"/proc/sys/kernel/{name}")) for name in ("pid_max", "threads-max")) - 20
    forks = "for i in $(busybox seq 30); do sleep 1000 & done; echo forked"
    reserved = {"kubeReserved": {"memory": str(memory)}, "systemReserved": {"pid": str(pids)}}
    server.restart(*server.kubelet_config(evictionHard={}, **reserved))  # an eviction would come before the limit
    assert server.run_script(BUSYBOX, ALLOCATE).startswith("OOMKilled")
    assert "can't fork" in server.run_script(BUSYBOX, forks)
    server.restart(*server.kubelet_config())
    assert server.run_script(BUSYBOX, f"{ALLOCATE} && {forks}") == "forked"
