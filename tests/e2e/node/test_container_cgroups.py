"""Programs see their container's limits, and the kernel enforces them. OpenJDK and systemd run through hostPath mounts."""
import os
import pathlib
import re
import shutil

import debian
import harness
from harness import check
from image_lab import ImageLab, entry, link, layer
from node_network import sh

harness.fetch_kubectl()
if shutil.which("java") is None:
    harness.skip("needs java")
harness.enter_namespace()
node = ImageLab()
JAVA = os.path.realpath(shutil.which("java"))
HOST_FILES = {path: {"hostPath": {"path": path}} for path in ("/usr", *map(str, pathlib.Path("/etc").glob("java*")))}
LIMITS = {"limits": {"cpu": "900m", "memory": "400Mi"}}
IMAGE = "java:1"
V2 = open("/proc/self/cgroup").read().startswith("0::")
ALLOCATE = "busybox dd if=/dev/zero of=/dev/null bs=96M count=1 2>/dev/null"


def v2_mounts_of_host():
    return [line for line in open("/proc/1/mounts") if " /sys/fs/cgroup cgroup2 " in line]


def start():
    before = v2_mounts_of_host()
    node.start()
    node.wait_for_service_account()
    assert v2_mounts_of_host() == before, f"skiff changed the options of {before}"
    node.load(layer(link("lib", "usr/lib"), link("lib64", "usr/lib64")), name=IMAGE)


def check_jvm(**fields):
    script = f"{JAVA} -Xshare:auto -XX:+PrintFlagsFinal -Xlog:os+container=trace -version"
    output = node.run(IMAGE, script, HOST_FILES, resources=LIMITS, **fields)
    heap = re.search(r" MaxHeapSize = (\d+)", output)
    assert heap and int(heap[1]) <= 200 << 20, f"the JVM does not see its memory limit: {heap or output[:500]}"
    assert re.search(r"active_processor_count: 1\b", output), f"the JVM does not see its CPU limit: {output[:500]}"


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


def systemd_as_process_1():
    """As on containerd, its cgroup is mounted read-only. systemd starts without the capability that changed that."""
    unit = b"[Unit]\nDefaultDependencies=no\n[Service]\nExecStart=/bin/busybox httpd -f -p 8000 -h /www\n"
    units = entry("units/default.target", b"[Unit]\nWants=web.service\n"), entry("units/web.service", unit)
    image = node.load(layer(link("lib", "usr/lib"), link("lib64", "usr/lib64"), *units))
    settings = "container=test SYSTEMD_UNIT_PATH=/units SYSTEMD_GENERATOR_PATH=/none"
    paths = {"/usr": "/usr", "/systemd": str(debian.ROOT / "lib/systemd/systemd")}
    sources = {path: {"hostPath": {"path": source}} for path, source in paths.items()}
    sources["/run"] = sources["/run/lock"] = {"emptyDir": {"medium": "Memory"}}
    mounts = [{"name": f"v{i}", "mountPath": path, "readOnly": path in paths} for i, path in enumerate(sources)]
    script = 'for d in /sys/fs/cgroup /sys/fs/cgroup/systemd; do busybox mount -o remount,bind,rw "" $d; done; '
    script += f"export {settings}; exec /usr/bin/setpriv --bounding-set -sys_admin /systemd --log-target=console"
    security = {"capabilities": {"add": ["SYS_ADMIN"]}, "appArmorProfile": {"type": "Unconfined"}}
    container = {"image": image, "volumeMounts": mounts, "tty": True, "securityContext": security}
    volumes = [{"name": f"v{i}", **source} for i, source in enumerate(sources.values())]
    node.apply(harness.busybox_pod("systemd", script, container, volumes=volumes, restartPolicy="Never"))

    def serves():
        if node.get_pod("systemd")["status"]["phase"] == "Failed":
            raise harness.Failure(node.kubectl("logs", "systemd").stdout)
        fetch = ["busybox", "wget", "-qO-", "127.0.0.1:8000"]
        return "hello" in node.kubectl("exec", "systemd", "--", *fetch, ok=False).stdout

    harness.wait_for("its service", serves, 60, 0.3)
    node.kubectl("delete", "pod", "systemd")


def a_child_exceeds_the_memory_limit():
    """As upstream, the other processes of the container survive with cgroup v1 only. Swap does not help the child."""
    if "SKIFF_E2E_VM" in os.environ:  # swap belongs to the whole machine
        sh("modprobe zram && echo 512M > /sys/block/zram0/disksize && mkswap /dev/zram0 && swapon /dev/zram0")
    container = {"image": IMAGE, "resources": {"limits": {"memory": "32Mi"}}}
    node.apply(harness.busybox_pod("parent", f"{ALLOCATE}; sleep 1; exit 7", container, restartPolicy="Never"))
    harness.wait_for("its end", lambda: node.get_pod("parent")["status"]["phase"] == "Failed", 120)
    ended = node.get_pod("parent")["status"]["containerStatuses"][0]["state"]["terminated"]
    assert (ended["reason"], ended["exitCode"]) == ("OOMKilled", 137 if V2 else 7), ended


def reserved_resources_are_kept_from_pods():
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE")
    pids = min(int(harness.text_of(f"/proc/sys/kernel/{name}")) for name in ("pid_max", "threads-max"))
    config = node.data / "kubelet.yaml"
    node.flags += ["--kubelet-config", str(config)]

    def restart(settings):
        node.stop()
        config.write_text(f"kind: KubeletConfiguration\n{settings}\n")
        node.start()

    forks = "for i in $(busybox seq 30); do sleep 1000 & done; echo forked"
    restart(f"kubeReserved: {{memory: '{memory - (64 << 20)}'}}\nsystemReserved: {{pid: '{pids - 20}'}}")
    assert node.run(IMAGE, ALLOCATE).startswith("OOMKilled"), "a pod used reserved memory"
    assert "can't fork" in node.run(IMAGE, forks), "a pod used reserved process IDs"
    restart("")
    node.expect("forked", IMAGE, f"{ALLOCATE} && {forks}")


STEPS = [start, jvm, privileged_jvm, hierarchies, exec_after_an_upgrade, exec_with_child_cgroups]
STEPS += [a_child_exceeds_the_memory_limit, reserved_resources_are_kept_from_pods, systemd_as_process_1]
raise SystemExit(harness.run_steps("container_cgroups", STEPS, node))
