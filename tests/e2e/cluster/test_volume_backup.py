"""Snapshots with volumes and imported images."""
import contextlib
import fcntl
import hashlib
import json
import os
import pathlib
import re
import signal
import socket
import stat
import subprocess

import pytest

import node_state
import sandbox
from age import PASSPHRASE, age
from clusters import Cluster, status_of, wait_for_status
from common import SKIFF, run, sh, text_of, wait_for
from manifests import busybox_pod
from nodes import Server
from pods import claim, claim_and_pod, claimed, container_status, mounted, pod_with, volume_and_claim, local, wait_exec
from s3_server import S3

pytestmark = pytest.mark.isolated
# At any moment, the first volume has as many lines as the second, or one more.
COUNTER = "while :; do echo line >> /a/log; echo line >> /b/log; usleep 2000; done"


@pytest.fixture
def secret(tmp_path):
    (tmp_path / "passphrase").write_text(PASSPHRASE)
    return f"--passphrase-file={tmp_path}/passphrase"


def volume_of(server, name):
    volume = server.api.get("pv", server.api.get("pvc", name)["spec"]["volumeName"])
    return pathlib.Path(volume["spec"]["local"]["path"])


def start_with_volume(server, name="app"):
    server.api.create(*claim_and_pod(name, "trap exit TERM; sleep 1000 & wait"))
    server.api.wait_ready(name)
    return volume_of(server, name)


def describe(root):
    """All that a restore must keep."""
    found = {}
    for path in [root, *root.rglob("*")]:
        s = path.lstat()
        content = os.readlink(path) if path.is_symlink() else None
        if stat.S_ISREG(s.st_mode):
            with open(path, "rb") as file:
                content = hashlib.sha256(file.read(30 << 20)).hexdigest(), s.st_size, s.st_nlink
        attributes = {key: os.getxattr(path, key) for key in os.listxattr(path, follow_symlinks=False)}
        found[str(path.relative_to(root))] = (
            s.st_mode,
            s.st_uid,
            s.st_gid,
            s.st_mtime_ns,
            s.st_rdev,
            content,
            attributes,
        )
    return found


def add_unusual_files(root):
    (root / "private").mkdir(0o700)
    (root / "private/file").write_text("secret")
    (root / os.fsdecode(b"\xff" + b"n" * 200)).write_text("no UTF-8")
    (root / "empty").touch()
    os.link(root / "private/file", root / "link")
    (root / "outside").symlink_to("/etc/passwd")
    os.mkfifo(root / "pipe")
    os.mknod(root / "null", stat.S_IFCHR | 0o600, os.makedev(1, 3))
    with open(root / "sparse", "wb") as file:
        file.seek(1 << 20)
        file.write(b"middle")
        file.truncate(1 << 34)
    for path in (root, root / "private", root / "link", root / "outside"):
        os.lchown(path, 1234, 5678)
    (root / "link").chmod(0o4750)
    for path in (root, root / "link"):
        os.setxattr(path, "user.note", b"\0binary")
        os.setxattr(path, "user.a b=" + "\u00e4" * 100, b"")


def test_a_new_machine_runs_the_application_with_its_data(secret, tmp_path):
    old = Server(name="old").start_node()
    volumes = [{"name": name, **claimed(name)} for name in "ab"]
    mounts = {"volumeMounts": [mounted("/a", "a"), mounted("/b", "b")]}
    old.api.create(claim("a"), claim("b"), busybox_pod("counter", COUNTER, mounts, volumes=volumes))
    old.api.create(*volume_and_claim("own", local(tmp_path)))
    files = start_with_volume(old)
    add_unusual_files(files)
    old.api.wait_ready("counter")
    logs = [volume_of(old, name) / "log" for name in "ab"]
    wait_for("the counter", logs[1].exists)
    before, expected = logs[1].stat().st_size, describe(files)

    saved = old.skiff("snapshot", "save", tmp_path, "--volumes", secret)
    assert "it has 3 of 4 volumes and 1 imported image of node old" in saved.stdout
    assert "the longest pause of a pod was" in saved.stdout
    lacking = "warning: the snapshot lacks volume own (default/own): it is not a local-path volume\n"
    assert saved.stderr == lacking
    now = logs[1].stat().st_size
    wait_for("the counter to go on", lambda: logs[1].stat().st_size > now)
    old.remove()

    new = Server()
    restored = new.skiff("snapshot", "restore", tmp_path, secret)
    assert restored.stderr == lacking
    storage = new.data / "storage"
    assert describe(storage / files.name) == expected
    assert (storage / files.name / "sparse").stat().st_blocks < 1000
    a, b = ((storage / log.parent.name / "log").stat().st_size for log in logs)
    assert b >= before and a - b in (0, len("line\n"))
    assert len(os.listdir(storage)) == 3
    (storage / ".restoring/first").mkdir(parents=True)  # as a restore that was killed leaves it
    new.start()
    wait_exec(new.api, "app")
    wait_for("the clean-up", lambda: not (storage / ".restoring").exists())
    assert new.api.sh("app", "cat /v/link") == "secret"
    assert new.api.names("node") == ["old"] != [socket.gethostname()]
    assert not (new.data / "damaged").exists() and "damaged" not in new.log()


@pytest.mark.full
def test_a_restore_keeps_what_it_replaces_and_a_failed_one_changes_nothing(server, secret, tmp_path):
    volume = start_with_volume(server)
    (volume / "file").write_bytes(saved := os.urandom(3 << 20))
    file = tmp_path / "home.snapshot.age"
    assert "must be encrypted" in server.skiff("snapshot", "save", file, "--volumes", ok=False).stderr
    server.skiff("snapshot", "save", file, "--volumes", secret)
    assert "with 1 volume and 1 imported image of node node" in server.skiff("snapshot", "ls", tmp_path, secret).stdout
    age("-d", "-o", str(tmp_path / "plain"), str(file))
    sh(f"tar xOf plain --wildcards 'data/*' | tar x --zstd volumes/{volume.name}", cwd=tmp_path)
    assert (tmp_path / "volumes" / volume.name / "file").read_bytes() == saved
    (volume / "file").write_text("later")
    server.stop()

    def files():
        paths = [*server.data.glob("*"), *server.data.glob("storage/*"), *server.data.glob("images/*")]
        return describe(volume), {path: path.lstat().st_ino for path in paths if "state.db-" not in path.name}

    def refused(path):
        before = files()
        done = server.skiff("snapshot", "restore", path, secret, ok=False)
        assert done.returncode == 1 and files() == before
        return done.stderr

    assert "pods still use them" in refused(file)
    server.skiff("snapshot", "restore", file, secret, "--keep-volumes")
    assert (volume / "file").read_text() == "later"
    server.start().load(name="later:1")
    server.api.delete("pod", "app")
    wait_for("the end of its mounts", lambda: not os.listdir(server.data / "kubelet/pods"))
    server.stop()
    (tmp_path / "cut").write_bytes(file.read_bytes()[:-100])
    assert "truncated" in refused(tmp_path / "cut")
    run("chattr", "+i", server.data / "node.json")  # the last file that a restore writes
    assert "node.json" in refused(file)
    run("chattr", "-i", server.data / "node.json")

    kept = re.search(r"a previous volume is kept as (\S+)", server.skiff("snapshot", "restore", file, secret).stdout)
    assert pathlib.Path(kept[1], "file").read_text() == "later"
    server.start()
    wait_exec(server.api, "app")
    assert server.api.sh("app", "sha256sum /v/file").split()[0] == hashlib.sha256(saved).hexdigest()
    assert "later:1" in server.skiff("image", "ls").stdout


@contextlib.contextmanager
def stopped_while_paused(server, pod, *arguments, reading=None):
    """Stops `skiff snapshot save` as soon as it has frozen the pod, or when its second pass reaches the file `reading`.

    Yields its process ID and is_frozen()."""
    uid = pod["metadata"]["uid"]
    patterns = f"freezer/**/pod{uid}/freezer.state", f"unified/**/pod{uid}/cgroup.freeze"
    control = [path for pattern in patterns for path in node_state.find_groups(pattern, "/run/skiff/cgroup")][0]
    frozen = "FROZEN\n" if control.name == "freezer.state" else "1\n"
    call = "flistxattr:when=2" if reading else "write:when=1"
    strace = ["strace", "-o", os.devnull, "-P", reading or control, "-e", f"inject={call}:signal=STOP"]
    with subprocess.Popen([*strace, SKIFF, "snapshot", "save", "--data-dir", server.data, *arguments]) as tracer:
        wait_for("the pause", lambda: text_of(control) == frozen)
        (pid,) = node_state.children_of(tracer.pid)
        try:
            yield pid, lambda: text_of(control) == frozen
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


@pytest.mark.full
def test_a_paused_pod_is_resumed_and_not_restarted(server, secret, tmp_path):
    often = {"periodSeconds": 1, "failureThreshold": 1}
    probes = {
        "livenessProbe": {"httpGet": {"port": 80, "path": "/hostname"}, "initialDelaySeconds": 2, **often},
        "readinessProbe": {"exec": {"command": ["true"]}, **often},
    }
    clock = busybox_pod("clock", container={"readinessProbe": {"exec": {"command": ["true"]}, **often}})
    server.api.create(clock, claim("app"), pod_with("app", claimed("app"), "exec httpd -f -h /etc", probes))
    pod = server.api.wait_ready("app")
    file = volume_of(server, "app") / "file"

    def wait_for_probes(name, count):
        def succeeded():
            text = server.api.text("/api/v1/nodes/node/proxy/metrics/probes")
            lines = [line for line in text.splitlines() if f'pod="{name}"' in line and "successful" in line]
            return sum(float(line.split()[-1]) for line in lines if line.startswith("prober_probe_total"))

        first = succeeded()
        wait_for(f"probes of {name}", lambda: succeeded() >= first + count, pause=0.5)

    arguments = tmp_path, "--volumes", secret
    with stopped_while_paused(server, pod, *arguments) as (_, is_frozen):
        wait_for_probes("clock", 7)
        assert is_frozen()
    wait_for_probes("app", 4)
    with stopped_while_paused(server, pod, *arguments) as (pid, is_frozen):
        (guard,) = node_state.children_of(pid)
        os.kill(guard, signal.SIGKILL)
    wait_for_probes("app", 4)
    assert container_status(server.api.get("pod", "app"))["restartCount"] == 0
    assert "Unhealthy" not in json.dumps(server.api.list("event", fieldSelector="involvedObject.name=app"))

    server.stop()
    with stopped_while_paused(server, pod, *arguments) as (_, is_frozen):
        pass
    wait_for("the end of the pause", lambda: not is_frozen())

    file.write_text("text")
    with stopped_while_paused(server, pod, *arguments, reading=file) as (pid, is_frozen):
        wait_for("the end of a stalled pause", lambda: not is_frozen(), pause=0.5)
        os.kill(pid, signal.SIGCONT)
        wait_for("the snapshot", lambda: list(tmp_path.glob("*.age")))
    assert not is_frozen()
    assert "the snapshot stalled" in server.skiff("snapshot", "ls", tmp_path, secret).stdout


@pytest.mark.full
def test_scheduled_volumes_are_streamed_to_s3(secret, tmp_path):
    disk = sandbox.directory()
    old = Server("--default-local-storage-path", disk, name="old").start_node()
    assert any("no snapshot leaves the machine" in note for note in status_of(old)["health"]["notes"])
    volume = start_with_volume(old)
    (volume / "file").write_bytes(os.urandom(17 << 20))
    s3 = S3(tmp_path, 9443)
    old.flags += ["--snapshot-volumes", secret.replace("--", "--snapshot-"), "--snapshot-schedule=1h"]
    old.restart("--snapshot-s3=s3://backups/edge", "--snapshot-s3-retention=1", *s3.flags)
    (first,) = wait_for("an upload", lambda: list(s3.objects))
    assert "no snapshot leaves" not in old.skiff("status").stdout
    assert max(path.stat().st_size for path in (old.data / "snapshots").glob("skiff-*")) < 4 << 20
    (volume / "new").write_text("only the volume has changed")
    old.api.expect(200, "POST", "/skiff/v1/snapshots")
    wait_for("the next upload", lambda: first not in s3.objects)
    assert len(s3.objects) == 1
    expected = describe(volume)
    old.remove()

    new, other_disk = Server(), sandbox.directory()
    flag = f"--default-local-storage-path={other_disk}"
    restored = new.skiff("snapshot", "restore", "s3://backups/edge", secret, flag, *s3.flags)
    assert f"with --default-local-storage-path {other_disk}" in restored.stdout
    assert describe(other_disk / volume.name) == expected
    new.start(flag)
    wait_exec(new.api, "app")
    assert new.api.sh("app", "cat /v/new") == "only the volume has changed"

    # An interrupted upload leaves no parts.
    def interrupt():
        if s3.parts:
            s3.accepts_part = lambda: True
            save.send_signal(signal.SIGINT)
        return True

    s3.accepts_part = interrupt
    command = [SKIFF, "snapshot", "save", "s3://backups/manual", "--volumes", secret, "--data-dir", new.data]
    save = subprocess.Popen([*command, *s3.flags])
    assert save.wait() == 1
    assert len(s3.objects) == 1 and 1 not in s3.parts.get("one", {})  # the second may arrive after the abort


@pytest.mark.full
def test_a_bad_volume_costs_only_itself(server, secret, tmp_path):
    good, mount, lease, deep = (start_with_volume(server, name) for name in ("good", "mount", "lease", "deep"))
    deepest = "/".join("d" * 1000)
    run("mkdir", "-p", deepest, cwd=good)
    run("mkdir", "-p", deepest + "/d", cwd=deep)
    (good / deepest / "file").write_text("deep")
    (good / "original").touch()
    for number in range(20_000):  # more names than a walk keeps in memory
        os.link(good / "original", good / f"{number:0250}")
    (point := mount / os.fsdecode(b"\xff\n")).mkdir()
    run("mount", "--bind", tmp_path, point)
    (earlier := tmp_path / "earlier.age").write_text("the last copy")
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    with open(lease / "file", "w") as leased:
        fcntl.fcntl(leased, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        saved = server.skiff("snapshot", "save", tmp_path, "--volumes", secret, ok=False)
    assert saved.returncode == 1 and "it has 1 of 4 volumes" in saved.stdout
    for cause in ("it is a mount point", "temporarily unavailable", "nested too deeply"):
        assert cause in saved.stderr
    assert "is kept" in server.skiff("snapshot", "save", earlier, "--volumes", secret, ok=False).stderr
    assert earlier.read_text() == "the last copy"
    run("umount", point)
    (first,) = tmp_path.glob("skiff-*")

    new = Server()
    restored = run("prlimit", "--nofile=1000:", SKIFF, "snapshot", "restore", tmp_path, secret, "--data-dir", new.data)
    assert restored.stderr.count("the snapshot lacks volume") == 3 and f"restored {first}:" in restored.stdout
    assert os.listdir(new.data / "storage") == [good.name]
    assert (new.data / "storage" / good.name / deepest / "file").read_text() == "deep"
    assert (new.data / "storage" / good.name / "original").stat().st_nlink == 20_001

    # A later snapshot has only objects, and is then damaged.
    server.skiff("snapshot", "save", tmp_path, secret)
    good.rename(tmp_path / "moved")
    warnings = Server().skiff("snapshot", "restore", tmp_path, secret).stderr
    assert f"this machine lacks volume {good.name} (default/good)" in warnings and str(first) in warnings
    os.truncate(max(tmp_path.glob("skiff-*")), 5000)
    assert str(first) in Server().skiff("snapshot", "restore", tmp_path, secret, ok=False).stderr
    run("rm", "-r", tmp_path / "moved", deep / "d", new.data / "storage")  # too deep for Python


@pytest.mark.full
@pytest.mark.parametrize("place", ["directory", "s3"])
def test_the_last_copy_of_a_volume_outlasts_snapshots_that_lack_it(server, secret, tmp_path, place):
    volume = start_with_volume(server)
    (volume / "file").write_bytes(data := os.urandom(9 << 20))
    s3, disk = S3(tmp_path, 9443), tmp_path / "disk"
    disk.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=20m", "none", disk)  # too small for two with the volume
    flags = ["--snapshot-volumes", secret.replace("--", "--snapshot-"), "--snapshot-schedule=1h"]
    flags += ["--snapshot-retention=1", f"--snapshot-dir={disk}"]
    server.restart(*flags, *(["--snapshot-s3=s3://backups", *s3.flags] if place == "s3" else []))

    def names():
        return sorted(s3.objects if place == "s3" else (path.name for path in disk.glob("*.age")))

    def take(cause):
        newest = names()[-1]
        server.api.expect(200, "POST", "/skiff/v1/snapshots")
        wait_for_status(server, rf"failed to \w+ snapshot: the snapshot lacks volume {volume.name}.*({cause})")
        assert len(names()) == 2 and names()[0] == complete and names()[1] > newest

    (complete,) = wait_for("a snapshot", names)
    s3.accepts_part = lambda: False
    (volume / "more").write_bytes(os.urandom(3 << 20))
    take("No space left|QuotaExceeded")
    volume.rename(tmp_path / "lost")
    take("No such file")
    new = Server()
    new.skiff("snapshot", "restore", f"{'s3://backups' if place == 's3' else disk}/{complete}", secret, *s3.flags)
    assert (new.data / "storage" / volume.name / "file").read_bytes() == data
    run("umount", "--lazy", disk)


@pytest.mark.full
def test_a_snapshot_names_the_volumes_of_other_nodes(secret, tmp_path):
    schedule = ["--snapshot-volumes", secret.replace("--", "--snapshot-"), "--snapshot-schedule=1h"]
    cluster = Cluster(servers="a", agents="b").start(*schedule)
    server = cluster["a"]
    server.api.wait("serviceaccount", "default")
    for node in cluster:
        selector = {"kubernetes.io/hostname": node.name}
        pod = pod_with(node.name, claimed(node.name), nodeSelector=selector)
        pod["spec"]["containers"] = [{"name": "demo", "image": "skiff/demo", "volumeMounts": [mounted()]}]
        server.api.create(claim(node.name), pod)
        server.api.wait_ready(node.name)
    lacking = f"the snapshot lacks volume {volume_of(server, 'b').name} (default/b): it is on node b"
    saved = server.skiff("snapshot", "save", tmp_path, "--volumes", secret)
    assert "1 of 2 volumes" in saved.stdout and "the longest pause" in saved.stdout and lacking in saved.stderr
    server.api.expect(200, "POST", "/skiff/v1/snapshots")
    assert lacking in server.skiff("status").stdout
    assert lacking in server.skiff("snapshot", "ls", server.data / "snapshots", secret).stdout
