"""`skiff save`, `reset`, `clone` and `export` lose nothing and expose nothing, also if they are killed, run out of disk,
run in parallel or get a hostile file."""
import base64
import ctypes
import io
import itertools
import json
import os
import shutil
import stat
import subprocess
import tarfile

import harness
from harness import busybox_pod, check, wait_for
from local_clusters import LocalCluster, RootlessUser

harness.fetch_kubectl()
harness.enter_namespace()

user = RootlessUser(23003, 5_000_000)
outside = user.home / "outside"
versions = itertools.count(1)


def refused(cause, *args):
    done = user.run(user.skiff, *args, ok=False)
    assert done.returncode == 1 and cause in done.stderr, f"skiff {args}: {done.stdout}{done.stderr}"


def leftovers():
    return [path.name for path in user.clusters.glob(".*")]


def claim(name):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}


def pod_with(volume, name, script="sleep 1000", node="node-1"):
    pod = busybox_pod(
        name,
        script,
        {"volumeMounts": [{"name": "data", "mountPath": "/data"}]},
        volumes=[{"name": "data", **volume}],
        nodeSelector={"kubernetes.io/hostname": node},
    )
    pod["metadata"]["labels"] = {"app": name}
    return pod


def volume_of(cluster):
    (volume,) = user.clusters.glob(f"{cluster}/node-1/storage/pvc-*")
    return volume


def write_version():
    """Changes the API and a volume alike."""
    version = str(next(versions))
    user.on("one", "annotate", "--overwrite", "pod/holder", f"version={version}")
    user.on("one", "exec", "holder", "--", "sh", "-c", f"echo {version} > /data/version")
    return version


def version_of(cluster):
    wait_for("the pod", lambda: user.on(cluster, "exec", "holder", "--", "true", ok=False).returncode == 0, 60)
    in_api = user.on(cluster, "get", "pod/holder", "-o", "jsonpath={.metadata.annotations.version}").stdout
    in_volume = user.on(cluster, "exec", "holder", "--", "cat", "/data/version").stdout.strip()
    assert in_api == in_volume, f"{cluster} has version {in_api} in its API, and {in_volume} in its volume"
    return in_api


def describe(root):
    out = {}
    for path in root.rglob("*"):
        s = path.lstat()
        content = path.read_bytes() if stat.S_ISREG(s.st_mode) else os.readlink(path) if path.is_symlink() else None
        xattrs = {} if path.is_symlink() else {name: os.getxattr(path, name) for name in os.listxattr(path)}
        sparse = stat.S_ISREG(s.st_mode) and s.st_blocks * 512 < s.st_size / 2
        out[str(path.relative_to(root))] = s.st_mode, s.st_uid, s.st_mtime_ns, s.st_nlink, sparse, xattrs, hash(content)
    return out


def a_cluster_is_prepared():
    outside.mkdir()
    (outside / "canary").write_text("host-canary")
    lower = harness.layer_of(**{"shown/removed": b"", "shown/replaced/old": b""})
    upper = harness.layer_of(
        **{"shown/.wh.removed": b"", "shown/replaced/.wh..wh..opq": b"", "shown/replaced/new": b""}
    )
    harness.docker_archive(
        user.home / "busybox.tar", "local/busybox:1", ["sh"], layers=[harness.busybox_rootfs(), lower, upper]
    )
    subprocess.run(["chown", "-R", f"{user.uid}:{user.uid}", outside], check=True)
    user.up("up", "one", "--nodes", "2", "--images", "./busybox.tar", "--mounts", f"{outside}:/srv/outside")
    user.apply("one", claim("data"), pod_with({"persistentVolumeClaim": {"claimName": "data"}}, "holder"))
    user.on("one", "wait", "--for=condition=Ready", "pod/holder", "--timeout=60s")
    refused("has no saved state", "reset", "one")


def all_nodes_are_saved_at_one_moment():
    """One pod records each request before it sends it, and a pod on the other node when it arrives."""
    sender = "while :; do echo >> /data/log; until wget -qO /dev/null receiver; do sleep 1; done; done"
    user.apply(
        "one",
        pod_with({"emptyDir": {}}, "sender", sender),
        pod_with({"emptyDir": {}}, "receiver", "httpd -f -v -h /www 2>> /data/log", "node-2"),
        "{apiVersion: v1, kind: Service, metadata: {name: receiver}, spec: {selector: {app: receiver}, ports: [port: 80]}}",
    )

    def lines(node, save=""):
        logs = (user.clusters / "one" / save / node).glob("kubelet/pods/*/volumes/*empty-dir/data/log")
        return sum(log.read_text().count("\n") for log in logs)

    received = 0
    for _ in range(4):
        wait_for("more requests", lambda: lines("node-2") > received + 5, 60)
        user.up("save", "one")
        sent, received = lines("node-1", "saved"), lines("node-2", "saved")
        assert sent - received in (0, 1), f"{sent} requests were sent, and {received} received"
    user.on("one", "delete", "pod/sender", "pod/receiver", "service/receiver")
    user.up("pause", "one")
    user.up("save", "one")
    assert " paused " in user.up("ls"), "the save has resumed the cluster"
    user.up("resume", "one")


def files_keep_their_metadata():
    odd = volume_of("one") / "odd"
    (odd / "closed").mkdir(parents=True)
    for name in ("closed/file", "setuid", os.fsdecode(b"not\xff utf-8\n"), "n" * 255):
        (odd / name).write_bytes(os.urandom(100))
    with open(odd / "sparse", "wb") as file:
        file.seek(8 << 20)
        file.write(b"middle")
        file.truncate(16 << 20)
    os.link(odd / "setuid", odd / "hard-link")
    os.symlink(outside, odd / "link")
    os.mkfifo(odd / "fifo")
    for path in (odd, *odd.iterdir(), odd / "closed/file"):
        os.chown(path, user.first_subordinate + 70, user.first_subordinate + 70, follow_symlinks=False)
    os.setxattr(odd / "setuid", "user.note", b"\0binary")
    (odd / "setuid").chmod(0o4755)
    (odd / "closed").chmod(0)
    write_version()
    user.up("save", "one")
    user.up("export", "one", "one.skiff")
    assert "--mounts" not in user.up("clone", "one", "two"), "a clone has no mounts"
    user.up("clone", "one.skiff", "three")
    for copy in ("two", "three"):
        assert describe(volume_of(copy)) == describe(volume_of("one"))
    user.on("two", "exec", "holder", "--", "sh", "-c", "echo other > /data/version")
    assert version_of("one") == version_of("three"), "a copy writes to the volume of another cluster"
    assert (volume_of("one/saved") / "version").read_text() != "other\n", "a copy writes to the save"
    user.up("down", "two", "three")


def root_starts_the_file_of_a_user():
    """Overlayfs reads other attributes for root, and owners are not mapped."""
    root = LocalCluster()
    try:
        root.up("clone", user.home / "one.skiff", "two")
        paths = root.kubectl("exec", "holder", "--", "busybox", "find", "/shown").split()
        assert paths == ["/shown", "/shown/replaced", "/shown/replaced/new"], f"the image has {paths}"
        owner = root.kubectl("exec", "holder", "--", "busybox", "stat", "-c%u", "/data/odd").strip()
        assert owner == "71", f"the owner is {owner}"
    finally:
        root.remove()


def credentials_open_only_their_own_cluster():
    secret = {
        "apiVersion": "v1",
        "kind": "Secret",
        "type": "kubernetes.io/service-account-token",
        "metadata": {"name": "token", "annotations": {"kubernetes.io/service-account.name": "default"}},
    }
    user.apply("one", secret)
    user.on("one", "create", "secret", "generic", "deleted", "--from-literal=word=deleted-canary")
    user.on("one", "delete", "secret", "deleted")

    def legacy_token(cluster):
        read = ["get", "secret/token", "-o", "jsonpath={.data.token}"]
        return wait_for("a token", lambda: user.on(cluster, *read).stdout)

    def credentials(cluster):
        pki = user.clusters / cluster / "node-1/pki"
        in_pod = user.on(cluster, "exec", "holder", "--", "cat", "/var/run/secrets/kubernetes.io/serviceaccount/token")
        return [
            ["--client-certificate", pki / "admin.crt", "--client-key", pki / "admin.key"],
            ["--token", base64.b64decode(legacy_token(cluster)).decode()],
            ["--token", in_pod.stdout],
        ]

    def accepts(cluster, flags):
        server = next(c["server"] for c in json.loads(user.up("ls", "-o", "json")) if c["name"] == cluster)
        bare = ["--kubeconfig=/dev/null", "--server", server, "--insecure-skip-tls-verify"]
        return user.run(user.kubectl_file, *bare, *flags, "auth", "whoami", ok=False).returncode == 0

    original = credentials("one")
    user.up("save", "one")
    user.up("clone", "one", "two")
    for own, other, all_flags in (("one", "two", original), ("two", "one", credentials("two"))):
        for flags in all_flags:
            assert accepts(own, flags) and not accepts(other, flags), f"{flags[0]} of {own}"
    user.up("down", "two")
    user.up("export", "one", "one.skiff")
    content = b"".join(data for _, data in entries_of(user.home / "one.skiff"))
    secrets = [path.read_bytes() for path in user.clusters.glob("one/node-*/pki/*.key*")]
    secrets += [legacy_token("one").encode(), base64.b64encode(b"deleted-canary"), b"host-canary", b"token-secret"]
    assert b"holder" in content and not [s for s in secrets if s in content], "the file holds a credential"
    for path in (user.home / "one.skiff", user.clusters / "one/saved"):
        assert path.stat().st_mode & 0o077 == 0, f"others can read {path}"

    def revision():
        return json.loads(user.on("one", "get", "--raw", "/skiff/v1/store").stdout)["revision"]

    for _ in range(2):
        user.on("one", "annotate", "--overwrite", "namespace/default", f"n={next(versions)}")
    before = revision()
    user.up("reset", "one")
    assert accepts("one", original[0]) and accepts("one", original[1]), "a reset has changed the credentials"
    old = user.on("one", "get", "--raw", f"/api/v1/pods?resourceVersion={before}&resourceVersionMatch=Exact", ok=False)
    assert revision() > before and "too old" in old.stderr, f"a revision is used twice: {old.stderr}"


def kill_when_staged(pattern, *args):
    process = user.spawn(*args)
    before = leftovers()

    def reached():
        try:
            return any(any(s.glob(pattern)) for s in user.clusters.glob(".*") if s.name not in before)
        except OSError:  # the command has just renamed or removed it
            return False

    wait_for(pattern, lambda: process.poll() is not None or reached(), 120, pause=0.001)
    process.kill()
    process.communicate()


def killed_commands_lose_nothing():
    ballast = volume_of("one") / "ballast"
    ballast.write_bytes(b"x" * (30 << 20))
    os.chown(ballast, user.uid, user.uid)
    saved = write_version()
    user.up("save", "one")
    for pattern in ("database", "saved/node-1/storage/*/ballast", "saved/save.json"):
        current = write_version()
        kill_when_staged(pattern, "save", "one")
        assert version_of("one") == current, "the cluster has changed"  # and it is not left suspended
        user.up("reset", "one")
        assert version_of("one") in (saved, current), "the save is neither the old nor the new one"
        saved = version_of("one")
    for pattern in ("cluster/node-1/storage/*/ballast", "cluster/node-1/state.db"):
        current = write_version()
        kill_when_staged(pattern, "reset", "one")
        user.up("start", "one")
        assert version_of("one") in (saved, current), "the cluster is neither the old nor the saved one"
        kill_when_staged(pattern, "clone", "one", "two")
        user.up("down", "two", ok=False)
    user.up("reset", "one")
    assert version_of("one") == saved and not leftovers(), f"left: {leftovers()}"
    (volume_of("one") / "ballast").unlink()


def parallel_commands_take_turns():
    saved = version_of("one")
    current = write_version()
    results = user.at_once(
        "save one", "reset one", "clone one two", "clone one two", "save one", "export one one.skiff"
    )
    assert sorted(code for code, _ in results) == [0, 0, 0, 0, 0, 1], str(results)
    assert any("already exists" in output for _, output in results[2:4]), str(results)
    assert {version_of("one"), version_of("two")} <= {saved, current} and not leftovers(), str(results)
    user.up("down", "two")


def reset_asks_and_says_what_it_discards():
    user.on("one", "wait", "--for=condition=Ready", "pod/holder", "--timeout=60s")
    user.up("save", "one")
    current = write_version()
    env = {**user.env, "SKIFF_CLUSTERS": str(user.clusters)}
    code, output = harness.on_terminal([user.skiff, "reset", "one"], "n\n", env)
    assert code == 1 and 'Delete all changes to the cluster "one"' in output, output
    assert "saved state" in harness.on_terminal([user.skiff, "down", "one"], "n\n", env)[1], "down does not name the save"
    refused("usage", "reset")
    assert version_of("one") == current, "the cluster was reset"


def host_folders_are_neither_copied_nor_deleted():
    editor = pod_with({"hostPath": {"path": "/srv/outside"}}, "editor")
    job = {"spec": {"template": {"spec": {**editor["spec"], "restartPolicy": "Never"}}}}
    nightly = {"schedule": "@daily", "suspend": True, "jobTemplate": job}
    user.apply("one", {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "later"}, "spec": nightly})
    refused("/srv/outside (CronJob default/later)", "clone", "--current", "one", "two")
    user.apply("one", editor)
    user.on("one", "wait", "--for=condition=Ready", "pod/editor", "--timeout=60s")
    refused("/srv/outside (pod default/editor)", "clone", "--current", "one", "two")
    user.up("clone", "--current", "--allow-host-paths", "one", "two")
    assert user.on("two", "exec", "editor", "--", "cat", "/data/canary").stdout == "host-canary", "it is not mounted"
    assert not list((user.clusters / "two").rglob("canary")), "the folder was copied"
    user.up("down", "two")
    mounted = volume_of("one") / "mounted"
    mounted.mkdir()
    subprocess.run(["mount", "--bind", outside, mounted], check=True)
    try:
        refused("is a mount point", "save", "one")
        refused("is a mount point", "reset", "one")
    finally:
        subprocess.run(["umount", mounted], check=True)
    assert "Discarded all changes" in user.up("reset", "one"), "reset does not say what it has done"
    assert os.listdir(outside) == ["canary"], "the folder has changed"


def lost_keys_get_the_same_context():
    user.up("clone", "one", "two")
    user.up("stop", "two")
    shutil.rmtree(user.clusters / "two/node-1")
    assert "keys are damaged" in user.run(user.skiff, "reset", "two").stderr, "there is no warning"
    assert version_of("two") == version_of("one"), "the data is not back"
    user.up("down", "two")
    assert "skiff-two" not in user.config.read_text(), "a context is left"


def a_copy_pulls_from_its_own_registry():
    address = json.loads(user.up("ls", "-o", "json"))[0]["registry"]
    harness.Registry.at(int(address.split(":")[1])).push("pushed", "1", ["sleep", "1000"])
    user.on("one", "run", "pushed", f"--image={address}/pushed:1", "--image-pull-policy=Always")
    user.on("one", "wait", "--for=condition=Ready", "pod/pushed", "--timeout=60s")
    remote = harness.Registry(user.home)
    try:
        remote.push("remote", "latest", ["sleep", "1000"])
        user.apply("one", busybox_pod("remote", container={"image": "localhost:5000/remote"}, nodeName="node-2"))
        user.on("one", "wait", "--for=condition=Ready", "pod/remote", "--timeout=60s")
    finally:
        remote.stop()  # the copies must do without it, although the pull policy is Always
    user.up("export", "--current", "one", "one.skiff")
    user.up("down", "one")
    assert "3 pods are ready" in user.up("clone", "one.skiff", "two"), "the pod is not running"
    # A first clone takes the free port of the original, and a second one cannot.
    user.up("stop", "two")
    assert "3 pods are ready" in user.up("clone", "one.skiff", "three"), "the pod is not running"
    user.up("down", "two", "three")


def entries_of(file):
    unpacked = subprocess.run(["zstd", "-dc", file], capture_output=True, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(unpacked)) as tar:
        return [(info, tar.extractfile(info).read() if info.isreg() else b"") for info in tar]


def write_export(entries):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for info, data in entries:
            info.size = len(data)
            tar.addfile(info, io.BytesIO(data))
    xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_64bits
    xxh3.restype, xxh3.argtypes = ctypes.c_uint64, [ctypes.c_char_p, ctypes.c_size_t]
    trailer = b"\x50\x2a\x4d\x18\x1d\0\0\0skiff-export-%016x" % xxh3(out.getvalue(), len(out.getvalue()))
    (user.home / "hostile.skiff").write_bytes(out.getvalue() + trailer)


def entry(name, kind=tarfile.REGTYPE, target=""):
    info = tarfile.TarInfo(str(name))
    info.type, info.linkname, info.mode = kind, str(target), 0o755
    return info, b"written" if kind == tarfile.REGTYPE else b""


def directories(path):
    parts = path.split("/")
    return [entry("/".join(parts[: n + 1]), tarfile.DIRTYPE) for n in range(len(parts))]


def hostile_files_are_refused():
    before = describe(outside)
    volume = directories("node-1/storage/v")
    home = "node-1/root" + str(user.home)
    for cause, entries in (
        ("not in a directory", [entry(outside / "new")]),
        ("not in a directory", [entry("../../../../../../outside/new")]),
        (
            "not in a directory",
            [*volume, entry("node-1/storage/v/l", tarfile.SYMTYPE, outside), entry("node-1/storage/v/l/x")],
        ),
        (
            "File exists",
            [*volume, entry("node-1/storage/v/l", tarfile.SYMTYPE, outside / "canary"), entry("node-1/storage/v/l")],
        ),
        ("not an earlier file", [entry("h", tarfile.LNKTYPE, outside / "canary")]),
        (
            "not an earlier file",
            [
                *volume,
                entry("node-1/storage/v/l", tarfile.SYMTYPE, outside),
                entry("h", tarfile.LNKTYPE, "node-1/storage/v/l/canary"),
            ],
        ),
        ("not a part", [entry("skiff")]),
        ("not a part", [entry("proxy.env")]),
        ("not a part", directories("node-1/pki")),
        ("not a part", [entry("cluster.yaml", tarfile.SYMTYPE, outside / "canary")]),
        *(
            (
                "where nodes write",
                [*directories(os.path.dirname(path) or "x"), entry(path, tarfile.SYMTYPE, f"/host{outside}")],
            )
            for path in ("node-1", "registry", "node-1/images/layers", "node-1/storage/v", "node-1/kubelet/pods/p")
            + (
                "node-1/kubelet/pod-logs/p",
                "node-1/root/tmp",
                "node-1/root/etc/hostname",
                "node-1/root/var/log/pods",
                home,
            )
        ),
    ):
        write_export(entries)
        refused(cause, "clone", "hostile.skiff", "new")
    original = (user.home / "one.skiff").read_bytes()
    middle = len(original) // 2
    for cause, content in (
        ("incomplete", original[:middle]),
        ("corrupt", original[:middle] + bytes([original[middle] ^ 1]) + original[middle + 1 :]),
    ):
        (user.home / "hostile.skiff").write_bytes(content)
        refused(cause, "clone", "hostile.skiff", "new")
    assert describe(outside) == before and not user.clusters.exists(), "a refused file has left something"


def a_file_brings_no_access_to_the_host():
    settings = {
        "nodes": 2,
        "registryPort": 5005,
        "address": "0.0.0.0",
        "home": "/",
        "shareHome": "rw",
        "mounts": [f"{outside}:/srv/outside"],
        "allowHostPorts": ["22"],
        "serverFlags": [f"--encryption-keys-command=touch {outside}/ran", f"--write-kubeconfig={outside}/written"],
        "contexts": [{"kubeconfig": str(outside / "canary"), "name": "x", "madeKubeconfig": True}],
    }
    entries = entries_of(user.home / "one.skiff")
    etc = next(n for n, (info, _) in enumerate(entries) if info.name == "node-1/root/etc")
    entries.insert(etc + 1, entry("node-1/root/etc/ld.so.preload"))
    write_export([(i, json.dumps(settings).encode() if i.name == "cluster.yaml" else data) for i, data in entries])
    output = user.up("clone", "hostile.skiff", "new", "--wait=0")
    for flag in ("--address", "--mounts", "--allow-host-ports", "--encryption-keys-command", "--write-kubeconfig"):
        assert flag in output, f"{flag} is not mentioned: {output}"
    stored = (user.clusters / "new/cluster.yaml").read_text()
    assert "outside" not in stored and "0.0.0.0" not in stored and "allowHostPorts" not in stored, stored
    own = user.clusters / "new"
    assert not list(own.rglob("ld.so.preload")), "the file chooses the libraries of a node"
    user.apply("new", pod_with({"hostPath": {"path": str(own)}}, "settings"))
    user.on("new", "wait", "--for=jsonpath={.status.reason}=PodSecurity", "pod/settings", "--timeout=60s")
    user.on("new", "delete", "pod/settings")
    user.up("stop", "new")
    user.up("up", "new", "--", "--node-pod-security", "privileged")
    for name, path in ("direct", str(own)), ("below-host", f"/host{own}"):
        user.apply("new", pod_with({"hostPath": {"path": path}}, name))
        user.on("new", "wait", "--for=condition=Ready", f"pod/{name}", "--timeout=60s")
        files = [f"/data/{file}" for file in ("cluster.yaml", "saved/cluster.yaml", "skiff", "proxy.env")]
        errors = user.on("new", "exec", name, "--", "busybox", "touch", *files, ok=False).stderr
        assert errors.count("Read-only") == len(files), f"a pod can write to {path}: {errors}"
    user.on("new", "delete", "pod/direct", "pod/below-host")
    readers = {"through-host": f"/host{outside}", "through-home": str(outside)}
    user.apply("new", *(pod_with({"hostPath": {"path": path}}, name) for name, path in readers.items()))
    user.on("new", "wait", "--for=condition=Ready", *(f"pod/{name}" for name in readers), "--timeout=60s")
    user.up("export", "--current", "new", "one.skiff")
    refused("default/through-home", "clone", "one.skiff", "allowed")
    user.up("clone", "one.skiff", "allowed", "--allow-host-paths")
    for name in readers:
        seen = [user.on(cluster, "exec", name, "--", "ls", "/data").stdout for cluster in ("new", "allowed")]
        assert seen == ["", "canary\n"], f"{name} sees {seen}"
    user.up("down", "new", "allowed")
    assert os.listdir(outside) == ["canary"], "the file has written to the host"


def a_full_disk_loses_nothing():
    user.clusters.mkdir(parents=True)
    subprocess.run(
        ["mount", "-t", "tmpfs", "-o", f"size=1g,uid={user.uid},gid={user.uid}", "x", user.clusters], check=True
    )
    try:
        user.up("up", "one")
        data = user.clusters / "one/node-1/root/data"
        data.write_bytes(b"1" * (40 << 20))
        os.chown(data, user.uid, user.uid)
        user.up("save", "one")
        data.write_bytes(b"2" * (40 << 20))
        size = shutil.disk_usage(user.clusters).used + (30 << 20)
        subprocess.run(["mount", "-o", f"remount,size={size}", user.clusters], check=True)
        for args in ("save one", "reset one", "clone one two", "export --current one one.skiff"):
            refused("No space left", *args.split())
            assert os.listdir(user.clusters) == ["one"] and data.read_bytes() == b"2" * (40 << 20), args
            user.on("one", "get", "--raw=/readyz")
        subprocess.run(["mount", "-o", "remount,size=1g", user.clusters], check=True)
        user.up("reset", "one")
        assert data.read_bytes() == b"1" * (40 << 20), "the earlier save is damaged"
    finally:
        user.up("down", "--all", ok=False)
        subprocess.run(["umount", "-l", user.clusters], check=True)


STEPS = [
    a_cluster_is_prepared,
    all_nodes_are_saved_at_one_moment,
    files_keep_their_metadata,
    root_starts_the_file_of_a_user,
    credentials_open_only_their_own_cluster,
    killed_commands_lose_nothing,
    parallel_commands_take_turns,
    reset_asks_and_says_what_it_discards,
    host_folders_are_neither_copied_nor_deleted,
    lost_keys_get_the_same_context,
    a_copy_pulls_from_its_own_registry,
    hostile_files_are_refused,
    a_file_brings_no_access_to_the_host,
    a_full_disk_loses_nothing,
]
raise SystemExit(harness.run_steps("saved cluster safety", STEPS, user))
