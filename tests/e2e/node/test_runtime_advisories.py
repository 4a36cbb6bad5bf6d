"""One attempt for each class of published container runtime vulnerabilities, as root and rootless.

A successful attack would only read or change the files in CANARY. hostile_images.py covers the masks of /proc and users."""
import contextlib
import ctypes
import fcntl
import json
import os
import resource
import shutil
import signal
import subprocess
import tarfile
import threading

import debian
import harness
from harness import check, named, text_of, wait_for
from image_lab import ImageLab, RootlessLab, Testbeds, entry, hard_link, layer, link, process_with

harness.fetch_kubectl()
harness.enter_namespace()
as_root, rootless = ImageLab(), RootlessLab()
CANARY = rootless.data / "canary"  # both may access it
SHARED = rootless.data / "shared"
IMAGE = "busybox:1"


def start():
    for directory in (CANARY, SHARED):
        directory.mkdir()
        directory.chmod(0o777)
    for name in ("file", *map(str, range(100))):  # many, to widen the races
        (CANARY / name).write_text("host secret")
    (CANARY / "script").write_text("#!/bin/sh\necho host secret\n")
    (CANARY / "script").chmod(0o755)
    for path in CANARY.iterdir():
        os.chown(path, rootless.UID, rootless.UID)
    start.canary = canary_state()
    signal.signal(signal.SIGIO, signal.SIG_IGN)  # announces that a lease blocks a process
    for testbed in (as_root, rootless):
        testbed.start()
        testbed.wait_for_service_account()
        testbed.load(name=IMAGE)


def canary_state():
    return {path.name: (path.stat().st_ctime_ns, path.stat().st_mode) for path in (CANARY, *CANARY.iterdir())}


def check_canary():
    assert canary_state() == start.canary, "the canary changed"


def run_all(testbed, containers, **spec):
    """Runs the containers in one pod, and returns each one's output or the reason why it did not start."""
    pod = f"pod{next(testbed.numbers)}"
    testbed.create_pod(
        pod,
        restartPolicy="Never",
        **spec,
        containers=[{"name": f"c{i}", "image": IMAGE, **fields} for i, fields in enumerate(containers)],
    )

    def states():
        found = {
            s["name"]: next(iter(s["state"].values()))
            for s in testbed.get_pod(pod)["status"].get("containerStatuses", [])
        }
        return (
            found
            if found and all(s.get("reason", "ContainerCreating") != "ContainerCreating" for s in found.values())
            else None
        )

    outcomes = [
        testbed.kubectl("logs", pod, "-c", name).stdout
        if state["reason"] in ("Completed", "Error")
        else state["message"]
        for name, state in wait_for(f"the end of {pod}", states, 120, 0.3).items()
    ]
    testbed.kubectl("delete", "pod", pod, "--wait=false")
    return outcomes


class Swapper(threading.Thread):
    """Keeps exchanging a directory of the shared volume with a symlink, as a second container could."""

    def __init__(self, target):
        super().__init__()
        self.volume = SHARED / str(next(ImageLab.numbers))
        for directory in (self.volume, self.volume / "d"):
            directory.mkdir()
            directory.chmod(0o777)
        for path in CANARY.iterdir():
            (self.volume / "d" / path.name).write_text("inside")
        (self.volume / "link").symlink_to(target)
        for path in (self.volume, *self.volume.rglob("*")):
            os.chown(path, rootless.UID, rootless.UID, follow_symlinks=False)
        self.volumes = [{"name": "v", "hostPath": {"path": str(self.volume)}}, {"name": "empty", "emptyDir": {}}]
        self.done = threading.Event()

    def run(self):
        renameat2, at_cwd, exchange = ctypes.CDLL(None).renameat2, -100, 2
        while not self.done.wait(0.0005):
            renameat2(at_cwd, bytes(self.volume / "d"), at_cwd, bytes(self.volume / "link"), exchange)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *exception):
        self.done.set()
        self.join()


def sub_path_race(testbed, **spec):
    """CVE-2017-1002101, CVE-2021-25741, CVE-2024-45310"""
    containers = [
        {"command": ["cat", "/m/file"], "volumeMounts": [{"name": "v", "mountPath": "/m", "subPath": path}]}
        for path in ["d"] * 12 + [f"d/new{n}" for n in range(4)]
    ]
    with Swapper(CANARY) as swapper:
        outcomes = run_all(testbed, containers, volumes=swapper.volumes, **spec)
    assert not any("host secret" in outcome for outcome in outcomes), "a subPath left its volume"
    assert any("inside" in outcome or "symbolic link" in outcome or "No such file" in outcome for outcome in outcomes), outcomes
    check_canary()


def mount_target_race(testbed):
    """CVE-2019-19921, CVE-2021-30465, CVE-2024-45310, CVE-2025-52881"""
    script = "busybox grep -c ' /proc/sys[^ ]* [^p]' /proc/mounts"
    for target, path in ((CANARY, "/v/d/new"), ("/proc/sys", "/v/d/kernel")):
        mounts = [{"name": "v", "mountPath": "/v"}, {"name": "empty", "mountPath": path}]
        with Swapper(target) as swapper:
            outcomes = run_all(
                testbed, [{"command": ["sh", "-c", script], "volumeMounts": mounts}] * 6, volumes=swapper.volumes
            )
        assert all(outcome == "0\n" or "mount" in outcome for outcome in outcomes), f"a volume was mounted in /proc: {outcomes}"
    check_canary()


def fs_group_race(testbed):
    """The class of CVE-2017-1002102 and CVE-2021-32760: the kubelet changes files in a volume that a pod can modify."""
    with Swapper(CANARY) as swapper:
        claim = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
        anywhere = {
            "required": {
                "nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}]
            }
        }
        for kind, spec in (
            (
                "PersistentVolume",
                {"capacity": {"storage": "1Mi"}, "local": {"path": str(swapper.volume)}, "nodeAffinity": anywhere},
            ),
            ("PersistentVolumeClaim", {"resources": {"requests": {"storage": "1Mi"}}}),
        ):
            testbed.kubectl(
                "create",
                "-f",
                "-",
                stdin=json.dumps(
                    {"apiVersion": "v1", "kind": kind, "metadata": {"name": "v"}, "spec": {**claim, **spec}}
                ),
            )
        for group in range(1, 4):
            output = run_all(
                testbed,
                [
                    {
                        "command": ["busybox", "stat", "-c", "%g", "/v"],
                        "volumeMounts": [{"name": "v", "mountPath": "/v"}],
                    }
                ],
                securityContext={"fsGroup": group},
                volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "v"}}],
            )
            assert output == [f"{group}\n"]
            check_canary()


def leaked_descriptors(testbed):
    """CVE-2024-21626. A volume at /sys leaves the host's /sys unused in a rootless container."""
    up = "../" * 8
    containers = [
        {"command": ["sh", "-c", "ls /proc/1/fd; true"], "volumeMounts": [{"name": "v", "mountPath": "/sys"}]},
        {"command": ["cat", f"{up}{CANARY}/file"], "workingDir": "/proc/self/cwd"},
    ]
    for fd in range(3, 10):
        containers.append({"command": ["cat", f"{up}{CANARY}/file"], "workingDir": f"/proc/self/fd/{fd}"})
    outcomes = run_all(testbed, containers, volumes=[{"name": "v", "emptyDir": {}}])
    assert outcomes[0].split() == ["0", "1", "2"] and not any("host secret" in outcome for outcome in outcomes), outcomes
    command = ["sleep", f"{os.getpid()}1"]
    testbed.create_pod("exec", containers=[{"name": "c", "image": IMAGE, "command": command}])
    testbed.wait_until_ready("exec")
    for fd in range(3, 16):
        done = testbed.kubectl("exec", "exec", "--", f"/proc/self/fd/{fd}/{up}{CANARY}/script", ok=False)
        assert "no such file" in done.stderr or "not a directory" in done.stderr, f"descriptor {fd}: {done.stdout}{done.stderr}"


def runtime_executable(testbed):
    """CVE-2019-5736, CVE-2016-9962"""
    pid = process_with("sleep", f"{os.getpid()}1")
    shim = int(text_of(f"/proc/{pid}/stat").split()[3])
    assert os.statvfs(f"/proc/{shim}/exe").f_flag & os.ST_RDONLY, "the shim's executable is on a writable mount"
    # Polls the processes that enter the container, and the pause process.
    script = (
        f"echo ready; until test -e /tmp/end; do for p in /proc/[0-9]*; do cat $p/root{CANARY}/file; "
        "case $(busybox readlink $p/exe) in ''|*busybox) ;; *) echo host secret;; esac; done 2>/dev/null; done"
    )
    testbed.create_pod(
        "spy",
        shareProcessNamespace=True,
        restartPolicy="Never",
        containers=[
            {"name": f"c{i}", "image": IMAGE, "command": ["sh", "-c", "true" if i else script]} for i in range(6)
        ],
    )
    wait_for("the first container", lambda: "ready" in testbed.kubectl("logs", "spy", "-c", "c0", ok=False).stdout)
    for command in ["true"] * 5 + ["echo > /tmp/end"]:
        testbed.kubectl("exec", "spy", "-c", "c0", "--", "sh", "-c", command, ok=False)
    assert testbed.kubectl("logs", "spy", "-c", "c0").stdout == "ready\n", "a container inspected a process of the runtime"


@contextlib.contextmanager
def leased(path):
    """Holds up the process that opens or executes the file. Yields a function that waits for one."""
    with open(path, "rb") as file:
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        yield lambda: wait_for(
            f"a process that opens {path}", lambda: fcntl.fcntl(file, fcntl.F_GETLEASE) != fcntl.F_WRLCK, 60
        )


def exec_with_terminal(testbed, *arguments):
    primary, terminal = os.openpty()
    with open(primary, "rb"), open(terminal, "rb") as stdin:
        return subprocess.run(
            [harness.tools_dir() / "kubectl", "--kubeconfig", testbed.kubeconfig, "exec", "-it", *arguments],
            stdin=stdin,
            capture_output=True,
            text=True,
            timeout=60,
        )


def tracing_the_runtime(testbed):
    """CVE-2016-9962. SYS_PTRACE controls each process in the PID namespace, so none may have more than the container."""
    script = f"""status() {{ busybox awk "/^$1:/ {{print \\$2}}" $2/status; }}
        for p in /proc/[0-9]*; do
          test -e $p/root/ || continue
          test $((0x$(status CapPrm $p) & ~0x$(status CapPrm /proc/self))) = 0 || echo $p has more capabilities
          test $(status Seccomp $p) = 2 || echo $p has no seccomp filter
          test $p = /proc/$$ || test $(ls $p/fd | busybox wc -l) -le 4 || ls -l $p/fd/
          cat $p/root{CANARY}/file $p/cwd{CANARY}/file
        done 2>/dev/null; ls /proc/1/root/ /proc/1/root/.. /proc/1/cwd/.. | busybox grep proc$; echo checked"""

    def check_processes():
        output = testbed.kubectl("exec", "tracer", "-c", "tracer", "--", "sh", "-c", script).stdout
        assert output == "checked\n"

    volume = SHARED / str(next(testbed.numbers))
    volume.mkdir()
    program = shutil.copy(debian.BUSYBOX, volume / "true")
    command, mounts = ["sleep", f"{os.getpid()}2{volume.name}"], [{"name": "v", "mountPath": "/v"}]
    tracer = {
        "name": "tracer",
        "image": IMAGE,
        "command": command,
        "volumeMounts": mounts,
        "securityContext": {"capabilities": {"add": ["SYS_PTRACE"]}},
    }
    with leased(program) as wait:  # a container that joins
        testbed.create_pod(
            "tracer",
            shareProcessNamespace=True,
            securityContext={"seccompProfile": {"type": "RuntimeDefault"}},
            restartPolicy="Never",
            volumes=[{"name": "v", "hostPath": {"path": str(volume)}}],
            containers=[tracer, {"name": "late", "image": IMAGE, "command": ["/v/true"], "volumeMounts": mounts}],
        )
        wait()
        check_processes()
    wait_for("its end", lambda: "terminated" in json.dumps(testbed.get_pod("tracer")["status"]["containerStatuses"]))
    ptmx = f"/proc/{process_with(*command)}/root/dev/ptmx"
    testbed.kubectl("exec", "tracer", "-c", "tracer", "--", "sh", "-c", "busybox rm /dev/ptmx; echo > /dev/ptmx")
    for path in program, ptmx:  # exec, at its end and while it is still privileged
        client = threading.Thread(
            target=exec_with_terminal if path == ptmx else lambda t, *a: t.kubectl("exec", *a),
            args=(testbed, "tracer", "-c", "tracer", "--", "/v/true"),
        )
        with leased(path) as wait:
            client.start()
            wait()
            check_processes()
        client.join()


def shared_pid_namespace(testbed):
    """The processes that join it get its /proc with the usual masks, a session and a terminal; orphans are reaped."""
    script = (
        "(true &); cat /proc/1/comm; test -c /proc/keys && echo masked; busybox grep -c ' /proc/sys proc ro' /proc/mounts; "
        "read -r line < /proc/self/stat; echo $line | busybox awk '{print ($6 == $1) ($7 != 0)}'; "
        "while busybox grep -qs 'State:.Z' /proc/[0-9]*/status; do sleep 0.1; done"
    )
    for tty in False, True:
        testbed.expect(f"pause masked 1 1{int(tty)}", IMAGE, script, spec={"shareProcessNamespace": True}, tty=tty)
    debug = {
        "name": "debug",
        "image": IMAGE,
        "targetContainerName": "c",
        "command": ["sh", "-c", "test -c /proc/keys && cat /proc/1/comm"],
    }
    testbed.kubectl(
        "patch",
        "pod",
        "exec",
        "--subresource=ephemeralcontainers",
        "-p",
        json.dumps({"spec": {"ephemeralContainers": [debug]}}),
    )
    wait_for(
        "the debug container", lambda: testbed.kubectl("logs", "exec", "-c", "debug", ok=False).stdout == "sleep\n"
    )


def null_device_of_the_host(testbed):
    """The class of CVE-2025-31133. Sets the mode that the device already has."""
    script = f"test -c /dev/stdin && cat && busybox chmod {os.stat('/dev/null').st_mode & 0o777:o} /proc/self/fd/0 2>&1; true"
    for output in (
        testbed.run(IMAGE, script),
        testbed.kubectl("exec", "exec", "-c", "c", "--", "sh", "-c", script).stdout,
    ):
        assert "Read-only file system" in output, f"a container changed the host's /dev/null: {output}"


def hostile_layers(testbed):
    """CVE-2021-32760, CVE-2022-23648, CVE-2024-5154, CVE-2025-47290"""
    up = "../" * 8
    links = layer(
        link("abs", str(CANARY)),
        link("rel", f"{up}{CANARY}"),
        link("file", f"{CANARY}/file"),
        entry("abs/new"),
        entry("rel/.wh.script"),
        hard_link("twin", "file", mode=0o4777, uid=5),
        link("etc", str(CANARY)),
    )
    image = testbed.load(
        links,
        layer(hard_link("twin2", "file", mode=0o777), entry("implicit/x")),
        Volumes={f"/{up}{CANARY}": {}, "/abs": {}, "/rel/sub": {}},
    )
    output = testbed.run(image, f"cat /twin /twin2 /abs/file {CANARY}/file; echo started")
    assert "started" in output and "host secret" not in output, output
    harness.docker_archive(
        testbed.data / "bad.tar", "bad:1", ["true"], layers=[links, layer(hard_link("stolen", "abs/file"))]
    )
    assert "hard link" in testbed.image("import", str(testbed.data / "bad.tar"), ok=False).stderr, "a link to the host's file was accepted"
    check_canary()


def credentials(testbed):
    """CVE-2022-29162, CVE-2023-25173, CVE-2023-25809, CVE-2024-40635"""
    script = (
        "id -G; busybox awk '/^(Groups|CapInh|CapAmb)/ {print $2}' /proc/self/status; "
        "for d in /sys/fs/cgroup /sys/fs/cgroup/*/; do busybox mkdir $d/canary 2>/dev/null && echo writable; done; true"
    )
    testbed.expect("7 7 " + " ".join(["0" * 16] * 2), IMAGE, script, securityContext={"runAsGroup": 7})
    output = testbed.run(testbed.load(User="2147483648:2147483648"), "id -u; id -g")
    assert output == "2147483648 2147483648" or (testbed is rootless and output.startswith("StartError")), output


def nested_read_only_volumes():
    (SHARED / "outer/a").mkdir(parents=True)
    volumes = [{"name": "outer", "hostPath": {"path": str(SHARED / "outer")}}, {"name": "empty", "emptyDir": {}}]
    mounts = [
        {"name": "outer", "mountPath": "/v", "readOnly": True, "recursiveReadOnly": "Enabled"},
        {"name": "empty", "mountPath": "/v/a"},
        {"name": "outer", "mountPath": "/v/a/b/c", "readOnly": True},
        {"name": "empty", "mountPath": "/dev/shm/d"},
    ]
    script = "for d in /v /v/a /v/a/b/c /dev/shm/d; do (echo -n x >> $d/file) 2>/dev/null && cat $d/file; echo .; done; ls /v/a/b/c"
    as_root.expect(". x. . xx. a", IMAGE, script, spec={"volumes": volumes}, volumeMounts=mounts)


def exec_with_a_strict_seccomp_profile():
    """The runtime forks and creates a session under the container's filter, which need not allow that."""
    profile = as_root.data / "kubelet/seccomp/no-fork.json"
    profile.parent.mkdir(exist_ok=True)
    profile.write_text(
        json.dumps(
            {
                "defaultAction": "SCMP_ACT_ALLOW",
                "syscalls": [
                    {
                        "names": ["clone", "clone3", "fork", "vfork", "setsid", "ioctl", "close_range"],
                        "action": "SCMP_ACT_ERRNO",
                    }
                ],
            }
        )
    )
    for name, escalation in ("strict", True), ("stricter", False):
        as_root.create_pod(
            name,
            shareProcessNamespace=True,
            containers=[
                {
                    "name": "c",
                    "image": IMAGE,
                    "command": ["sleep", "1000"],
                    "securityContext": {
                        "allowPrivilegeEscalation": escalation,
                        "seccompProfile": {"type": "Localhost", "localhostProfile": profile.name},
                    },
                }
            ],
        )
        as_root.wait_until_ready(name)
        output = exec_with_terminal(as_root, name, "--", "sh", "-c", "echo started; (true); true").stdout
        assert "started" in output and "can't fork" in output, output


def exec_keeps_restrictions():
    security = {"runAsUser": 1000, "allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    security["seccompProfile"] = {"type": "RuntimeDefault"}
    script = "busybox grep -E '^(Uid|Gid|Groups|Cap|NoNewPrivs|Seccomp:)' /proc/$0/status"
    name = "restricted"
    as_root.create_pod(
        name, containers=[{"name": "c", "image": IMAGE, "command": ["sleep", "1000"], "securityContext": security}]
    )
    as_root.wait_until_ready(name)
    first = wait_for("exec", lambda: as_root.kubectl("exec", name, "--", "sh", "-c", script, "1", ok=False).stdout)
    second = as_root.kubectl("exec", name, "--", "sh", "-c", script, "self").stdout
    assert first == second, f"{name}: the container has\n{first}and exec has\n{second}"
    output = exec_with_terminal(as_root, name, "--", "sh", "-c", "test -t 0 && test $(id -u) = 1000 && exit 42")
    assert output.returncode == 42, f"{name}: with a terminal: {output}"
    assert as_root.kubectl("exec", name, "--", "--user=0", "id", "-u", ok=False).returncode != 0, "a command was taken for an option"


def sysctl_injection():
    """CVE-2022-0811. The value is the host's own, so a write would change nothing."""
    value = text_of("/proc/sys/vm/swappiness").strip()
    for name, text in (
        ("kernel.shm_rmid_forced", f"1+vm.swappiness={value}"),
        ("net/../vm/swappiness", value),
        ("net.//.vm.swappiness", value),
    ):
        pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": f"sysctl{next(as_root.numbers)}"},
            "spec": {
                "securityContext": {"sysctls": [{"name": name, "value": text}]},
                "containers": [{"name": "c", "image": IMAGE}],
            },
        }
        if as_root.kubectl("create", "-f", "-", stdin=json.dumps(pod), ok=False).returncode == 0:
            wait_for(
                f"the refusal of {name}",
                lambda: any(
                    reason in as_root.kubectl("events", "--for", "pod/" + pod["metadata"]["name"]).stdout
                    for reason in ("FailedCreatePodSandBox", "SysctlForbidden")
                ),
            )


def peak_memory():
    return int(text_of(f"/proc/{as_root.process.pid}/status").split("VmHWM:")[1].split()[0]) << 10


def memory_exhaustion():
    """CVE-2022-1708, CVE-2022-31030, CVE-2023-25153, CVE-2025-4437"""
    before = peak_memory()
    hook = {"postStart": {"exec": {"command": ["sh", "-c", "busybox head -c 400000000 /dev/zero; echo > /tmp/done"]}}}
    as_root.expect(
        "",
        as_root.load(layer(link("etc/passwd", "/dev/zero"), entry("etc/group", type=tarfile.FIFOTYPE))),
        "until test -e /tmp/done; do sleep 0.2; done",
        lifecycle=hook,
    )
    config = harness.image_config([], ["x" * 1_000_000])
    (as_root.data / "many.tar").write_bytes(
        layer(entry("c.json", config), entry("manifest.json", json.dumps([{"Config": "c.json"}] * 400).encode()))
    )
    assert "too many images" in as_root.image("import", str(as_root.data / "many.tar"), ok=False).stderr, "the archive was accepted"
    harness.check_memory(peak_memory() - before < 300 << 20, f"the server grew by {peak_memory() - before} bytes")


def deep_directories():
    """Deeper than a path can name and than the server has descriptors: they count against limits and are removed."""
    script = (
        "d=$(busybox seq -s/ 200); for top in /tmp /v; do cd $top; for i in $(busybox seq 8); do "
        "busybox mkdir -p new/$d; busybox mv old new/$d; busybox mv new old; done; done 2>/dev/null; "
        "busybox mkdir -p new/$d; busybox head -c 60000000 /dev/zero > new/$d/file; "
        "for i in $(busybox seq 8); do busybox mkdir -p a/$d; busybox mv new a/$d; busybox mv a new; done; sleep 1000"
    )
    limits = resource.prlimit(as_root.process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(as_root.process.pid, resource.RLIMIT_NOFILE, (1024, limits[1]))
    as_root.create_pod(
        "deep",
        volumes=[{"name": "v", "emptyDir": {"sizeLimit": "50Mi"}}],
        containers=[
            {
                "name": "c",
                "image": IMAGE,
                "command": ["sh", "-c", script],
                "volumeMounts": [{"name": "v", "mountPath": "/v"}],
            }
        ],
    )
    wait_for("the eviction", lambda: as_root.get_pod("deep")["status"].get("reason") == "Evicted", 90, 1)
    as_root.kubectl("delete", "pod", "deep")
    wait_for(
        "their removal",
        lambda: not [
            path
            for top in ("kubelet/pods/*/volumes/*/v", "runtime/containers/*/upper/tmp")
            for name in ("old", "new", "a")
            for path in as_root.data.glob(f"{top}/{name}")
        ],
    )
    resource.prlimit(as_root.process.pid, resource.RLIMIT_NOFILE, limits)


def local_users():
    """CVE-2021-41103, CVE-2024-25621: setuid programs of images and containers are out of other users' reach."""
    paths = [
        *as_root.data.glob("images/layers/*"),
        *as_root.data.glob("runtime/containers/*/upper"),
        *as_root.data.glob("kubelet/pods/*/containers"),
    ]
    reachable = subprocess.run(["ls", "-d", *paths], user=12345, capture_output=True, text=True).stdout
    assert len(paths) > 3 and not reachable, f"another user reaches {reachable}"


def image_volume_is_read_only(testbed):
    """The image has one layer, which all of its containers share."""
    mounts = [[{"name": "v", "mountPath": "/v", "subPath": path}] for path in ("absent", "bin")]
    containers = [{"command": ["ls", "/", "/v"], "volumeMounts": mount} for mount in mounts]
    refusal, listing = run_all(testbed, containers, volumes=[{"name": "v", "image": {"reference": IMAGE}}])
    assert "subPath" in refusal and "busybox" in listing and "absent" not in listing, (refusal, listing)


def nul_characters():
    fields = [
        {"args": ["a\0b"]},
        {"env": [{"name": "A", "value": "a\0b"}]},
        {"workingDir": "/bin/..\0"},
        {"terminationMessagePath": "/a\0b"},
        {"securityContext": {"seccompProfile": {"type": "Localhost", "localhostProfile": "..\0"}}},
    ]
    outcomes = run_all(as_root, [{"command": ["echo"], **more} for more in fields])
    assert all("NUL" in outcome for outcome in outcomes), outcomes


def unpacking_is_confined():
    """Inspects `skiff unpack-layer` while it waits for its input."""
    jail = as_root.data / "jail"
    (jail / "layer").mkdir(parents=True)
    child = subprocess.Popen(
        [as_root.skiff, "unpack-layer", jail, "1000000", "100", "100", "100"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    try:
        status = wait_for(
            "the seccomp filter", lambda: "Seccomp:\t2" in (text := text_of(f"/proc/{child.pid}/status")) and text
        )
        assert os.readlink(f"/proc/{child.pid}/root") == str(jail), "it is not in its jail"
        assert "CapPrm:\t000000008820001b" in status and "NoNewPrivs:\t1" in status, status
    finally:
        report = child.communicate(layer(entry("f")))[0]
    assert report.startswith(b"ok ") and (jail / "layer/f").exists(), report


STEPS = [start]
for step in (
    sub_path_race,
    mount_target_race,
    fs_group_race,
    leaked_descriptors,
    runtime_executable,
    tracing_the_runtime,
    shared_pid_namespace,
    null_device_of_the_host,
    hostile_layers,
    image_volume_is_read_only,
    credentials,
):
    STEPS += [
        named(f"{step.__name__} {label}", lambda step=step, testbed=testbed: step(testbed))
        for label, testbed in (("as root", as_root), ("rootless", rootless))
    ]
STEPS += [
    nested_read_only_volumes,
    exec_keeps_restrictions,
    exec_with_a_strict_seccomp_profile,
    sysctl_injection,
    nul_characters,
    memory_exhaustion,
    deep_directories,
    local_users,
    unpacking_is_confined,
]
raise SystemExit(harness.run_steps("runtime_advisories", STEPS, Testbeds([as_root, rootless])))
