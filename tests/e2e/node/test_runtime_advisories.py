"""One attempt for each class of published runtime vulnerabilities. tests/security.md cites the tests' names.

A successful attack would only read or change the files in `canary`. e2e.hostile_images covers the masks of /proc and users."""
import contextlib
import ctypes
import fcntl
import json
import os
import pathlib
import resource
import shutil
import signal
import subprocess
import tarfile
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import debian
import tools
from common import SANITIZER, SKIFF, on_terminal, run, text_of, wait_equal, wait_for
from images import docker_archive, entry, hard_link, image_config, layer, link
from manifests import BUSYBOX, busybox_pod
from node_state import memory_of, process_with
from nodes import Server
from pods import EMPTY_DIR, add_ephemeral, claimed, container, host_path, local, mounted, pod_with, start_pods
from pods import volume_and_claim, wait_container, wait_evicted, wait_log, write_script
from rootless_node import RootlessNode

UP = "../" * 8
TARGET = "sleep", "100001"


@pytest.fixture(scope="module")
def rootless(server):
    """It starts second, so that it leaves the default ports to the server."""
    return RootlessNode()


@pytest.fixture(params=["root", pytest.param("rootless", marks=pytest.mark.full)])
def node(request, server):
    node = server if request.param == "root" else request.getfixturevalue("rootless")
    yield node
    node.api.expect(200, "DELETE", node.api.path("pod"))
    wait_for("the end of the pods", lambda: not node.api.names("pod") and not process_with(*TARGET))


@pytest.fixture
def target(node):
    """Starts the pod "target", and returns its process."""
    start_pods(node.api, busybox_pod("target", container={"command": TARGET}))
    return wait_for("its process", lambda: process_with(*TARGET))


def open_directory(node, text=None):
    """A rootless node can change it, because it is in its home. With `text`, it has many files, to widen the races."""
    directory = pathlib.Path(tempfile.mkdtemp(dir=node.files))
    directory.chmod(0o777)
    for name in ("file", "script", *map(str, range(100))) if text else ():
        (directory / name).write_text(text)
    for path in directory, *directory.iterdir():
        os.chown(path, RootlessNode.UID, RootlessNode.UID)
    return directory


@pytest.fixture
def canary(node):
    def state():
        return {path.name: (path.stat().st_ctime_ns, path.stat().st_mode) for path in (canary, *canary.iterdir())}

    canary = open_directory(node, "host secret")
    write_script(canary / "script", "echo host secret\n")
    before = state()
    yield canary
    assert state() == before


def run_all(api, containers, **spec):
    """Runs the containers in one pod, and returns each one's output or the reason why it did not start."""

    def outcome(name):
        def state(status):
            return list(status["state"].values())[0]

        ended = state(wait_container(api, pod, lambda status: state(status)["reason"] != "ContainerCreating", name))
        return api.logs(pod, container=name) if ended["reason"] in ("Completed", "Error") else ended["message"]

    containers = [container(f"c{i}", **fields) for i, fields in enumerate(containers)]
    spec.update(containers=containers, restartPolicy="Never", automountServiceAccountToken=False)
    pod = api.create(busybox_pod("", metadata={"generateName": "all-"}, **spec))["metadata"]["name"]
    outcomes = [outcome(one["name"]) for one in containers]
    api.delete("pod", pod)
    return outcomes


def volumes_for(path):
    return [{"name": "v", **host_path(path)}, {"name": "empty", **EMPTY_DIR}]


@contextlib.contextmanager
def swapping(node, target):
    """Yields a volume, and keeps exchanging its directory "d" with a symlink, as a second container could."""
    volume, done = open_directory(node), threading.Event()
    open_directory(node, "inside").rename(volume / "d")
    (volume / "link").symlink_to(target)
    os.lchown(volume / "link", RootlessNode.UID, RootlessNode.UID)

    def swap():
        renameat2, at_cwd, exchange = ctypes.CDLL(None).renameat2, -100, 2
        while not done.wait(0.0005):
            renameat2(at_cwd, bytes(volume / "d"), at_cwd, bytes(volume / "link"), exchange)

    threading.Thread(target=swap, daemon=True).start()
    yield volume
    done.set()


def test_sub_path_race(node, canary):
    """CVE-2017-1002101, CVE-2021-25741, CVE-2024-45310"""
    paths = ["d"] * 12 + [f"d/new{n}" for n in range(4)]
    containers = [{"command": ["cat", "/v/file"], "volumeMounts": [mounted(subPath=path)]} for path in paths]
    with swapping(node, canary) as volume:
        outcomes = "\n".join(run_all(node.api, containers, volumes=volumes_for(volume)))
    assert "host secret" not in outcomes
    assert "inside" in outcomes or "symbolic link" in outcomes or "No such file" in outcomes


def test_mount_target_race(node, canary):
    """CVE-2019-19921, CVE-2021-30465, CVE-2024-45310, CVE-2025-52881"""
    script = "busybox grep -c ' /proc/sys[^ ]* [^p]' /proc/mounts"
    for target, path in (canary, "/v/d/new"), ("/proc/sys", "/v/d/kernel"):
        containers = [{"script": script, "volumeMounts": [mounted(), mounted(path, "empty")]}] * 6
        with swapping(node, target) as volume:
            for outcome in run_all(node.api, containers, volumes=volumes_for(volume)):
                assert outcome == "0\n" or "mount" in outcome


def test_fs_group_race(node, canary):
    """The class of CVE-2017-1002102 and CVE-2021-32760: the kubelet changes files in a volume that a pod can modify."""
    with swapping(node, canary) as volume:
        for group in 1, 2, 3:
            name = f"v{group}"  # a volume keeps its group while an earlier pod still has it
            node.api.create(*volume_and_claim(name, local(volume)))
            spec = {"securityContext": {"fsGroup": group}}
            assert node.run_script(BUSYBOX, "busybox stat -c %g /v", {"/v": claimed(name)}, spec) == str(group)


def test_leaked_descriptors(node, canary, target):
    """CVE-2024-21626. A volume at /sys leaves the host's /sys unused in a rootless container."""
    assert node.run_script(BUSYBOX, "ls /proc/1/fd; true", {"/sys": EMPTY_DIR}) == "0 1 2"
    links = ["cwd", *(f"fd/{fd}" for fd in range(3, 10))]
    containers = [{"command": ["cat", f"{UP}{canary}/file"], "workingDir": f"/proc/self/{name}"} for name in links]
    assert "host secret" not in str(run_all(node.api, containers))
    for fd in range(3, 16):
        error = node.api.exec("target", f"/proc/self/fd/{fd}/{UP}{canary}/script", ok=False).stderr
        assert "no such file" in error or "not a directory" in error


def test_runtime_executable(node, canary, target):
    """CVE-2019-5736, CVE-2016-9962"""
    api, shim = node.api, text_of(f"/proc/{target}/stat").split()[3]
    assert os.statvfs(f"/proc/{shim}/exe").f_flag & os.ST_RDONLY
    # Polls the processes that enter the container, and the pause process.
    script = f"""echo ready; until test -e /tmp/end; do for p in /proc/[0-9]*; do cat $p/root{canary}/file
        case $(busybox readlink $p/exe) in ''|*busybox) ;; *) echo host secret;; esac; done 2>/dev/null; done"""
    containers = [container("spy", script), *(container(f"c{i}", "true") for i in range(5))]
    api.create(busybox_pod("spy", containers=containers, shareProcessNamespace=True, restartPolicy="Never"))
    wait_container(api, "spy", lambda status: status["state"]["terminated"], "c4")
    wait_log(api, "spy", "ready\n", container="spy")
    for _ in range(5):
        api.sh("spy", "true", container="spy")
    api.sh("spy", "echo > /tmp/end", container="spy", ok=False)
    api.wait_phase("spy", "Succeeded", "Failed")
    assert api.logs("spy", container="spy") == "ready\n"


@contextlib.contextmanager
def leased(path):
    """Holds up the process that opens or executes the file. Yields a function that waits for one."""
    signal.signal(signal.SIGIO, signal.SIG_IGN)  # announces that a lease blocks a process
    with open(path, "rb") as file:
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        yield lambda: wait_for(f"an access to {path}", lambda: fcntl.fcntl(file, fcntl.F_GETLEASE) != fcntl.F_WRLCK)


def exec_with_terminal(node, *arguments):
    return on_terminal([tools.kubectl(), "--kubeconfig", node.kubeconfig, "exec", "-it", *arguments], "")


def test_tracing_the_runtime(node, canary):
    """CVE-2016-9962. SYS_PTRACE controls each process in the PID namespace, so none may have more than the container."""
    script = f"""status() {{ busybox awk "/^$1:/ {{print \\$2}}" $2/status; }}
        for p in /proc/[0-9]*; do
          test -e $p/root/ || continue
          test $((0x$(status CapPrm $p) & ~0x$(status CapPrm /proc/self))) = 0 || echo $p has more capabilities
          test $(status Seccomp $p) = 2 || echo $p has no seccomp filter
          test $p = /proc/$$ || test $(ls $p/fd | busybox wc -l) -le 4 || ls -l $p/fd/
          cat $p/root{canary}/file $p/cwd{canary}/file
        done 2>/dev/null; ls /proc/1/root/ /proc/1/root/.. /proc/1/cwd/.. | busybox grep proc$; echo checked"""

    def check_while_held(path, action):
        with ThreadPoolExecutor() as pool, leased(path) as wait:
            client = pool.submit(action)
            wait()
            assert api.sh("tracer", script, container="box") == "checked\n"
        client.result()

    api, volume = node.api, open_directory(node)
    program = shutil.copy(debian.BUSYBOX, volume / "true")
    pod = pod_with(
        "tracer",
        host_path(volume),
        container={"command": TARGET, "securityContext": {"capabilities": {"add": ["SYS_PTRACE"]}}},
        shareProcessNamespace=True,
        securityContext={"seccompProfile": {"type": "RuntimeDefault"}},
        restartPolicy="Never",
    )
    pod["spec"]["containers"].append(container("late", command=["/v/true"], volumeMounts=[mounted()]))
    check_while_held(program, lambda: api.create(pod))  # a container that joins
    wait_container(api, "tracer", lambda status: status["state"]["terminated"], "late")
    check_while_held(program, lambda: api.exec("tracer", "/v/true", container="box"))  # an exec at its end
    api.sh("tracer", "busybox rm /dev/ptmx; echo > /dev/ptmx", container="box")
    ptmx = f"/proc/{process_with(*TARGET)}/root/dev/ptmx"  # an exec opens it while it is still privileged
    check_while_held(ptmx, lambda: exec_with_terminal(node, "tracer", "-c", "box", "--", "/v/true"))


def test_shared_pid_namespace(node, target):
    """The processes that join it get its /proc with the usual masks, a session and a terminal; orphans are reaped."""
    script = """
        (true &); cat /proc/1/comm; test -c /proc/keys && echo masked; busybox grep -c ' /proc/sys proc ro' /proc/mounts
        read -r line < /proc/self/stat; echo $line | busybox awk '{print ($6 == $1) ($7 != 0)}'
        while busybox grep -qs 'State:.Z' /proc/[0-9]*/status; do sleep 0.1; done"""
    for tty in False, True:
        output = node.run_script(BUSYBOX, script, spec={"shareProcessNamespace": True}, tty=tty)
        assert output == f"pause masked 1 1{int(tty)}"
    debug = container("debug", "test -c /proc/keys && cat /proc/1/comm", targetContainerName="box")
    add_ephemeral(node.api, "target", debug)
    wait_log(node.api, "target", "sleep\n", container="debug")


def test_null_device_of_the_host(node, target):
    """The class of CVE-2025-31133. Sets the mode that the device already has."""
    mode = os.stat("/dev/null").st_mode & 0o777
    script = f"test -c /dev/stdin && cat && busybox chmod {mode:o} /proc/self/fd/0 2>&1; true"
    assert "Read-only file system" in node.run_script(BUSYBOX, script)
    assert "Read-only file system" in node.api.sh("target", script)


def test_hostile_layers(node, canary):
    """CVE-2021-32760, CVE-2022-23648, CVE-2024-5154, CVE-2025-47290"""
    links = layer(
        link("abs", str(canary)),
        link("rel", f"{UP}{canary}"),
        link("file", f"{canary}/file"),
        entry("abs/new"),
        entry("rel/.wh.script"),
        hard_link("twin", "file", mode=0o4777, uid=5),
        link("etc", str(canary)),
    )
    top = layer(hard_link("twin2", "file", mode=0o777), entry("implicit/x"))
    image = node.load(links, top, Volumes={f"/{UP}{canary}": {}, "/abs": {}, "/rel/sub": {}})
    output = node.run_script(image, f"cat /twin /twin2 /abs/file {canary}/file; echo started")
    assert "started" in output and "host secret" not in output
    docker_archive(node.files / "bad.tar", "bad:1", ["true"], layers=[links, layer(hard_link("stolen", "abs/file"))])
    assert "hard link" in node.skiff("image", "import", node.files / "bad.tar", ok=False).stderr


def test_image_volume_is_read_only(node):
    """The image has one layer, which all of its containers share."""
    containers = [{"script": "ls / /v", "volumeMounts": [mounted(subPath=path)]} for path in ("absent", "bin")]
    refusal, listing = run_all(node.api, containers, volumes=[{"name": "v", "image": {"reference": BUSYBOX}}])
    assert "subPath" in refusal and "busybox" in listing and "absent" not in listing


def test_credentials(node, server):
    """CVE-2022-29162, CVE-2023-25173, CVE-2023-25809, CVE-2024-40635"""
    script = """id -G; busybox awk '/^(Groups|CapInh|CapAmb)/ {print $2}' /proc/self/status
        for d in /sys/fs/cgroup /sys/fs/cgroup/*/; do busybox mkdir $d/canary 2>/dev/null && echo writable; done; true"""
    assert node.run_script(BUSYBOX, script, securityContext={"runAsGroup": 7}).split() == ["7", "7", "0" * 16, "0" * 16]
    output = node.run_script(node.load(User="2147483648:2147483648"), "id -u; id -g")
    assert output == "2147483648 2147483648" or (node is not server and output.startswith("StartError"))


def test_nested_read_only_volumes(server, tmp_path):
    (tmp_path / "a").mkdir()
    mounts = [
        mounted(readOnly=True, recursiveReadOnly="Enabled"),
        mounted("/v/a", "empty"),
        mounted("/v/a/b/c", readOnly=True),
        mounted("/dev/shm/d", "empty"),
    ]
    script = """for d in /v /v/a /v/a/b/c /dev/shm/d; do (echo -n x >> $d/file) 2>/dev/null && cat $d/file; echo .; done
        ls /v/a/b/c"""
    output = server.run_script(BUSYBOX, script, spec={"volumes": volumes_for(tmp_path)}, volumeMounts=mounts)
    assert output == ". x. . xx. a"


@pytest.mark.parametrize("escalation", [True, False], ids=["escalation", "no-escalation"])
def test_exec_with_a_strict_seccomp_profile(server, api, escalation):
    """The runtime forks and creates a session under the container's filter, which need not allow that."""
    profile = server.data / "kubelet/seccomp/no-fork.json"
    profile.parent.mkdir(exist_ok=True)
    denied = {"names": "clone clone3 fork vfork setsid ioctl close_range".split(), "action": "SCMP_ACT_ERRNO"}
    profile.write_text(json.dumps({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [denied]}))
    security = {"seccompProfile": {"type": "Localhost", "localhostProfile": profile.name}}
    fields = {"command": ["sleep", "1000"], "securityContext": {**security, "allowPrivilegeEscalation": escalation}}
    start_pods(api, busybox_pod("pod", container=fields, shareProcessNamespace=True))
    _, output = exec_with_terminal(server, "-n", api.namespace, "pod", "--", "sh", "-c", "echo started; (true); true")
    assert "started" in output and "can't fork" in output


def test_exec_keeps_restrictions(server, api):
    security = {"runAsUser": 1000, "allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    security["seccompProfile"] = {"type": "RuntimeDefault"}
    start_pods(api, busybox_pod("pod", container={"securityContext": security}))
    grep = "busybox grep -E '^(Uid|Gid|Groups|Cap|NoNewPrivs|Seccomp:)'"
    assert api.sh("pod", f"{grep} /proc/self/status") == api.sh("pod", f"{grep} /proc/1/status")
    script = "test -t 0 && test $(id -u) = 1000 && exit 42"
    assert exec_with_terminal(server, "-n", api.namespace, "pod", "--", "sh", "-c", script)[0] == 42
    assert api.exec("pod", "--user=0", "id", "-u", ok=False).returncode != 0, "a command was taken for an option"


@pytest.mark.parametrize(
    "name, prefix",
    [("kernel.shm_rmid_forced", "1+vm.swappiness="), ("net/../vm/swappiness", ""), ("net.//.vm.swappiness", "")],
)
def test_sysctl_injection(api, name, prefix):
    """CVE-2022-0811. The value is the host's own, so a write would change nothing."""
    sysctl = {"name": name, "value": prefix + text_of("/proc/sys/vm/swappiness").strip()}
    response = api.expect(
        (201, 422), "POST", api.path("pod"), busybox_pod("pod", securityContext={"sysctls": [sysctl]})
    )
    if response["kind"] == "Pod":
        api.wait_list(
            "event", lambda events: {e["reason"] for e in events} & {"FailedCreatePodSandBox", "SysctlForbidden"}
        )


@pytest.mark.full
def test_memory_exhaustion(server, tmp_path):
    """CVE-2022-1708, CVE-2022-31030, CVE-2023-25153, CVE-2025-4437"""
    before = memory_of(server.process.pid, "VmHWM")
    hook = {"postStart": {"exec": {"command": ["sh", "-c", "busybox head -c 400000000 /dev/zero; echo > /tmp/done"]}}}
    image = server.load(layer(link("etc/passwd", "/dev/zero"), entry("etc/group", type=tarfile.FIFOTYPE)))
    assert server.run_script(image, "until test -e /tmp/done; do sleep 0.2; done", lifecycle=hook) == ""
    config, many = (
        image_config([], [], Labels={"a": "x" * 1_000_000}),
        json.dumps([{"Config": "c.json"}] * 400).encode(),
    )
    (tmp_path / "many.tar").write_bytes(layer(entry("c.json", config), entry("manifest.json", many)))
    assert "too many images" in server.skiff("image", "import", tmp_path / "many.tar", ok=False).stderr
    assert SANITIZER or memory_of(server.process.pid, "VmHWM") - before < 300 << 20


@pytest.mark.full
@pytest.mark.isolated
def test_deep_directories(server, api):
    """Deeper than a path can name and than the server has descriptors: they count against limits and are removed."""
    script = """d=$(seq -s/ 200)
        for top in /tmp /v; do cd $top; for i in $(seq 8); do mkdir -p new/$d; mv old new/$d; mv new old; done; done 2>/dev/null
        mkdir -p new/$d; head -c 60000000 /dev/zero > new/$d/file
        for i in $(seq 8); do mkdir -p a/$d; mv new a/$d; mv a new; done; sleep 1000"""
    _, hard = resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE, (1024, hard))
    api.create(pod_with("deep", {"emptyDir": {"sizeLimit": "50Mi"}}, script))
    wait_evicted(api, "deep")
    api.delete("pod", "deep")
    for top in "kubelet/pods", "runtime/containers":
        wait_equal(lambda: os.listdir(server.data / top), [])


@pytest.mark.isolated
def test_local_users():
    """CVE-2021-41103, CVE-2024-25621: setuid programs of images and containers are out of other users' reach."""
    server = Server()
    server.data.chmod(0o755)  # skiff must keep them out, not the mode of a temporary directory
    run("ls", server.data, user=12345)
    start_pods(server.start_node().api, busybox_pod("pod"))
    for pattern in "images/layers/*", "runtime/containers/*/upper", "kubelet/pods/*/containers":
        paths = list(server.data.glob(pattern))
        assert paths and not run("ls", "-d", *paths, user=12345, ok=False).stdout


def test_nul_characters(api):
    fields = [
        {"args": ["a\0b"]},
        {"env": [{"name": "A", "value": "a\0b"}]},
        {"workingDir": "/bin/..\0"},
        {"terminationMessagePath": "/a\0b"},
        {"securityContext": {"seccompProfile": {"type": "Localhost", "localhostProfile": "..\0"}}},
    ]
    for outcome in run_all(api, [{"command": ["echo"], **more} for more in fields]):
        assert "NUL" in outcome


def test_unpacking_is_confined(tmp_path):
    """Inspects `skiff unpack-layer` while it waits for its input."""
    (tmp_path / "layer").mkdir()
    command = [SKIFF, "unpack-layer", tmp_path, "1000000", "100"]
    child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    wait_for("the seccomp filter", lambda: "Seccomp:\t2" in text_of(f"/proc/{child.pid}/status"))
    status = text_of(f"/proc/{child.pid}/status")
    assert "CapPrm:\t000000008820001b" in status and "NoNewPrivs:\t1" in status
    assert os.readlink(f"/proc/{child.pid}/root") == str(tmp_path)
    assert child.communicate(layer(entry("f")))[0].startswith(b"ok ") and (tmp_path / "layer/f").exists()
