"""`skiff save`, `reset`, `clone` and `export` lose nothing and expose nothing, also if they are killed, run out of disk,
run in parallel or get a hostile file."""
import base64
import ctypes
import io
import json
import os
import shutil
import stat
import tarfile

import pytest

import images
from common import on_terminal, run, wait_for
from images import directory, hard_link, link
from local_clusters import LocalUser
from manifests import BUSYBOX, busybox_pod, manifest, service
from paging import create_large_secret, wait_until_paged_out
from pods import claim, claimed, host_path, start_pods, wait_exec

pytestmark = pytest.mark.long


def leftovers(user):
    return [path.name for path in user.clusters.glob(".*") if path.name != ".image-cache"]


def pod_with(volume, name, script="sleep 1000", node="node-1"):
    container = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    spec = {"volumes": [{"name": "data", **volume}], "nodeSelector": {"kubernetes.io/hostname": node}}
    return busybox_pod(name, script, container, {"labels": {"app": name}}, **spec)


def volume_of(user, cluster):
    (volume,) = user.clusters.glob(f"{cluster}/node-1/storage/pvc-*")
    return volume


def write_version(api):
    """Changes the API and a volume alike."""
    version = os.urandom(4).hex()
    api.patch("pod", "holder", {"metadata": {"annotations": {"version": version}}})
    api.sh("holder", f"echo {version} > /data/version")
    return version


def version_of(api):
    wait_exec(api, "holder")
    version = api.get("pod", "holder")["metadata"]["annotations"]["version"]
    assert api.sh("holder", "cat /data/version").strip() == version
    return version


def describe(root):
    out = {}
    for path in root.rglob("*"):
        s = path.lstat()
        content = path.read_bytes() if stat.S_ISREG(s.st_mode) else os.readlink(path) if path.is_symlink() else None
        xattrs = {} if path.is_symlink() else {name: os.getxattr(path, name) for name in os.listxattr(path)}
        sparse = stat.S_ISREG(s.st_mode) and s.st_blocks * 512 < s.st_size / 2
        out[str(path.relative_to(root))] = s.st_mode, s.st_uid, s.st_mtime_ns, s.st_nlink, sparse, xattrs, hash(content)
    return out


def create_odd_files(odd, owner, outside):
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
        os.chown(path, owner, owner, follow_symlinks=False)
    os.setxattr(odd / "setuid", "user.note", b"\0binary")
    (odd / "setuid").chmod(0o4755)
    (odd / "closed").chmod(0)


@pytest.fixture(scope="module")
def user():
    """Has the saved cluster "one", and no other between tests. Its pod "holder" has a volume."""
    user = LocalUser(23003, 5_000_000)
    outside = user.write("outside/canary", "host-canary").parent
    lower = images.layer(*map(images.entry, ["shown/removed", "shown/replaced/old"]))
    upper = images.layer(*map(images.entry, ["shown/.wh.removed", "shown/replaced/.wh..wh..opq", "shown/replaced/new"]))
    images.docker_archive(user.home / "busybox.tar", BUSYBOX, ["sh"], layers=[images.busybox_rootfs(), lower, upper])
    user.skiff(f"up one --nodes 2 --images ./busybox.tar --mounts {outside}:/srv/outside")
    api = user.api("one")
    api.create(claim("data"))
    start_pods(api, pod_with(claimed("data"), "holder"))
    create_odd_files(volume_of(user, "one") / "odd", user.subuid + 70, outside)
    write_version(api)
    assert "has no saved state" in user.refused("reset one")
    user.skiff("save one")
    return user


@pytest.fixture
def api(user):
    api = user.api("one")
    version_of(api)
    api.wait_ready("holder")
    return api


@pytest.fixture(scope="module")
def exported(user):
    user.skiff("export one exported.skiff")
    return user.home / "exported.skiff"


@pytest.mark.full
def test_all_nodes_are_saved_at_one_moment(user, api):
    """One pod records each request before it sends it, and a pod on the other node when it arrives."""
    sender = "while :; do echo >> /data/log; until wget -qO /dev/null receiver; do sleep 1; done; done"
    api.create(
        pod_with({"emptyDir": {}}, "sender", sender),
        pod_with({"emptyDir": {}}, "receiver", "httpd -f -v -h /www 2>> /data/log", "node-2"),
        service("receiver", "receiver", [{"port": 80, "targetPort": 80}]),
    )

    def lines(node, save=""):
        logs = (user.clusters / "one" / save / node).glob("kubelet/pods/*/volumes/*empty-dir/data/log")
        return sum(log.read_text().count("\n") for log in logs)

    received = 0
    for _ in range(4):
        wait_for("more requests", lambda: lines("node-2") > received + 5)
        user.skiff("save one")
        sent, received = lines("node-1", "saved"), lines("node-2", "saved")
        assert sent - received in (0, 1)
    api.delete("pod", "sender", "receiver")
    api.delete("service", "receiver")
    user.skiff("save one")


def test_a_save_does_not_resume_the_cluster(user, api):
    user.skiff("pause one")
    user.skiff("save one")
    assert " paused " in user.skiff("ls").stdout
    user.skiff("resume one")
    version_of(api)


def test_copies_have_their_own_files_with_the_same_metadata(user, api):
    version = write_version(api)
    user.skiff("save one")
    user.skiff("export one one.skiff")
    assert "--mounts" not in user.skiff("clone one two").stdout
    user.skiff("clone one.skiff three")
    for copy in "two", "three":
        assert describe(volume_of(user, copy)) == describe(volume_of(user, "one"))
    user.api("two").sh("holder", "echo other > /data/version")
    assert version_of(api) == version_of(user.api("three")) == version
    assert (volume_of(user, "one/saved") / "version").read_text() == version + "\n"
    user.skiff("down two three")


@pytest.mark.full
def test_a_save_includes_values_that_are_paged_out(user, api):
    data = create_large_secret(api, "large")
    wait_until_paged_out(api)
    user.skiff("save one")
    api.delete("secret", "large")
    user.skiff("clone one two")
    user.skiff("reset one")
    assert all(user.api(name).get("secret", "large")["data"] == data for name in ("one", "two"))
    user.skiff("down two")
    user.api("one").delete("secret", "large")
    user.skiff("save one")


@pytest.mark.full
def test_root_starts_the_file_of_a_user(exported):
    """Overlayfs reads other attributes for root, and owners are not mapped."""
    root = LocalUser()
    root.skiff(f"clone {exported} two")
    api = root.api("two")
    assert api.sh("holder", "busybox find /shown").split() == ["/shown", "/shown/replaced", "/shown/replaced/new"]
    assert api.sh("holder", "busybox stat -c%u /data/odd") == "71\n"
    root.skiff("down two")


def legacy_token(api):
    return api.wait("secret", "token", lambda secret: secret["data"]["token"])["data"]["token"].encode()


def credentials(user, cluster):
    api, pki = user.api(cluster), user.clusters / cluster / "node-1/pki"
    return [
        {"certificate": pki / "admin.crt", "key": pki / "admin.key"},
        {"token": base64.b64decode(legacy_token(api)).decode()},
        {"token": api.sh("holder", "cat /var/run/secrets/kubernetes.io/serviceaccount/token")},
    ]


def accepts(api, credential):
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
    return api.as_user(**credential).attempt("POST", api.path("selfsubjectreview"), review).status == 201


@pytest.fixture
def saved_credentials(user, api):
    account = {"annotations": {"kubernetes.io/service-account.name": "default"}}
    api.apply(manifest("Secret", "token", metadata=account, type="kubernetes.io/service-account-token"))
    api.create(manifest("Secret", "deleted", stringData={"word": "deleted-canary"}))
    api.delete("secret", "deleted")
    found = credentials(user, "one")
    user.skiff("save one")
    return found


def test_credentials_open_only_their_own_cluster(user, api, saved_credentials):
    user.skiff("clone one two")
    copy = user.api("two")
    for credential in saved_credentials:
        assert accepts(api, credential) and not accepts(copy, credential)
    for credential in credentials(user, "two"):
        assert accepts(copy, credential) and not accepts(api, credential)
    user.skiff("down two")


def test_an_export_holds_no_credential(user, api, saved_credentials):
    user.skiff("export one one.skiff")
    content = b"".join(data for _, data in entries_of(user.home / "one.skiff"))
    secrets = [path.read_bytes() for path in user.clusters.glob("one/node-*/pki/*.key*")]
    secrets += [legacy_token(api), base64.b64encode(b"deleted-canary"), b"host-canary", b"token-secret"]
    assert [text for text in (b"holder", *secrets) if text in content] == [b"holder"]
    for path in user.home / "one.skiff", user.clusters / "one/saved":
        assert path.stat().st_mode & 0o077 == 0


def test_a_reset_keeps_the_credentials_and_uses_no_revision_twice(user, api, saved_credentials):
    for _ in range(2):
        write_version(api)
    before = api.expect(200, "GET", "/skiff/v1/store")["revision"]
    user.skiff("reset one")
    assert accepts(api, saved_credentials[0]) and accepts(api, saved_credentials[1])
    old = api.expect(410, "GET", f"/api/v1/pods?resourceVersion={before}&resourceVersionMatch=Exact")
    assert "too old" in old["message"] and api.expect(200, "GET", "/skiff/v1/store")["revision"] > before


def kill_when_staged(user, pattern, line):
    before = leftovers(user)
    process = user.spawn(line)

    def reached():
        try:
            return any(any(s.glob(pattern)) for s in user.clusters.glob(".skiff-*") if s.name not in before)
        except OSError:  # the command has just renamed or removed it
            return False

    wait_for(pattern, lambda: process.poll() is not None or reached(), 120, pause=0.001)
    process.kill()
    process.communicate()


@pytest.mark.full
def test_killed_commands_lose_nothing(user, api):
    ballast = user.write(volume_of(user, "one") / "ballast", "x" * (30 << 20))
    saved = write_version(api)
    user.skiff("save one")
    for pattern in "database", "saved/node-1/storage/*/ballast", "saved/save.json":
        current = write_version(api)
        kill_when_staged(user, pattern, "save one")
        assert version_of(api) == current  # and it is not left suspended
        user.skiff("reset one")
        assert version_of(api) in (saved, current)
        saved = version_of(api)
    for pattern in "cluster/node-1/storage/*/ballast", "cluster/node-1/state.db":
        current = write_version(api)
        kill_when_staged(user, pattern, "reset one")
        user.skiff("start one")
        assert version_of(api) in (saved, current)
        kill_when_staged(user, pattern, "clone one two")
        user.skiff("down two", ok=False)
    user.skiff("reset one")
    assert version_of(api) == saved and not leftovers(user)
    ballast.unlink()
    user.skiff("save one")


@pytest.mark.full
def test_parallel_commands_take_turns(user, api):
    user.skiff("save one")
    versions = {version_of(api), write_version(api)}
    lines = "save one", "reset one", "clone one two", "clone one two", "save one", "export one one.skiff"
    results = user.at_once(*lines, ok=False)
    assert sorted(done.returncode for done in results) == [0, 0, 0, 0, 0, 1], results
    assert any("already exists" in done.stderr for done in results[2:4])
    assert {version_of(api), version_of(user.api("two"))} <= versions and not leftovers(user)
    user.skiff("down two")
    api.wait_ready("holder")
    user.skiff("save one")


def test_reset_and_down_ask_and_say_what_they_discard(user, api):
    current = write_version(api)
    env = {**user.env, "SKIFF_CLUSTERS": str(user.clusters)}
    code, output = on_terminal([user.binary, "reset", "one"], "n\n", env)
    assert code == 1 and 'Delete all changes to the cluster "one"' in output
    assert "saved state" in on_terminal([user.binary, "down", "one"], "n\n", env)[1]
    assert 'changes to the cluster "one"' in on_terminal([user.binary, "reset"], "n\n", env)[1]
    assert version_of(api) == current


def test_host_folders_are_neither_copied_nor_deleted(user, api):
    editor = pod_with(host_path("/srv/outside"), "editor")
    job = {"spec": {"template": {"spec": {**editor["spec"], "restartPolicy": "Never"}}}}
    nightly = {"schedule": "@daily", "suspend": True, "jobTemplate": job}
    template = {"metadata": {"labels": {"app": "idle"}}, "spec": editor["spec"]}
    api.create(manifest("ReplicationController", "idle", spec={"replicas": 0, "template": template}))
    assert "(ReplicationController default/idle)" in user.refused("clone --current one two")
    api.delete("replicationcontroller", "idle")
    api.create(manifest("CronJob", "later", "batch/v1", spec=nightly))
    assert "/srv/outside (CronJob default/later)" in user.refused("clone --current one two")
    start_pods(api, editor)
    assert "/srv/outside (pod default/editor)" in user.refused("clone --current one two")
    user.skiff("clone --current --allow-host-paths one two")
    assert "usage" in user.refused("reset"), "it chose one of two clusters"
    assert user.api("two").sh("editor", "cat /data/canary") == "host-canary"
    assert not list((user.clusters / "two").rglob("canary"))
    user.skiff("down two")
    mounted = volume_of(user, "one") / "mounted"
    mounted.mkdir()
    run("mount", "--bind", user.home / "outside", mounted)
    for line in "save one", "reset one":
        assert "is a mount point" in user.refused(line)
    run("umount", mounted)
    assert "Discarded all changes" in user.skiff("reset one").stdout
    assert os.listdir(user.home / "outside") == ["canary"]


@pytest.mark.full
def test_lost_keys_get_the_same_context(user, api):
    for line in "save one", "clone one two", "stop two":
        user.skiff(line)
    shutil.rmtree(user.clusters / "two/node-1")
    assert "keys are damaged" in user.skiff("reset two").stderr
    assert version_of(user.api("two")) == version_of(api)
    user.skiff("down two")
    assert "skiff-two" not in user.config.read_text()


@pytest.mark.full
@pytest.mark.isolated
def test_a_copy_pulls_from_its_own_registry(user, api, tmp_path):
    address, remote = user.listed()["one"]["registry"], images.Registry(tmp_path)
    images.Registry.at(int(address.split(":")[1])).push("pushed", "1", ["sleep", "1000"])
    remote.push("remote", "latest", ["sleep", "1000"])
    start_pods(api, busybox_pod("pushed", container={"image": f"{address}/pushed:1", "imagePullPolicy": "Always"}))
    start_pods(api, busybox_pod("remote", container={"image": "localhost:5000/remote"}, nodeName="node-2"))
    remote.stop()  # the copies must do without it, although the pull policy is Always
    user.skiff("export --current one one.skiff")
    user.skiff("down one")
    assert "3 pods are ready" in user.skiff("clone one.skiff two").stdout
    # A first clone takes the free port of the original, and a second one cannot.
    user.skiff("stop two")
    assert "3 pods are ready" in user.skiff("clone one.skiff three").stdout
    user.skiff("down two three")
    user.skiff("cache prune")
    assert not user.clusters.exists()


def entries_of(file):
    unpacked = run("zstd", "-dc", file, text=False).stdout
    with tarfile.open(fileobj=io.BytesIO(unpacked)) as tar:
        entries = [(info, tar.extractfile(info).read() if info.isreg() else b"") for info in tar]
    for info, _ in entries:  # the contents have their holes filled
        if info.issparse():
            info.pax_headers = {}
    return entries


def export_of(entries):
    archive = images.layer(*entries)
    xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_64bits
    xxh3.restype, xxh3.argtypes = ctypes.c_uint64, [ctypes.c_char_p, ctypes.c_size_t]
    return archive + b"\x50\x2a\x4d\x18\x1d\0\0\0skiff-export-%016x" % xxh3(archive, len(archive))


def file(name):
    return images.entry(name, b"written", mode=0o755)


def directories(path):
    parts = path.split("/")
    return [directory("/".join(parts[: n + 1])) for n in range(len(parts))]


@pytest.fixture(scope="module")
def recipient():
    """Has no cluster between tests."""
    return LocalUser(23004, 6_000_000)


@pytest.fixture
def outside(recipient):
    """A folder of the recipient that must not change."""
    folder = recipient.write("outside/canary", "host-canary").parent
    before = describe(folder)
    yield str(folder)
    assert describe(folder) == before and not recipient.clusters.exists()


def refusal_of(recipient, content):
    (recipient.home / "hostile.skiff").write_bytes(content)
    return recipient.refused("clone hostile.skiff new")


def test_entries_that_leave_the_cluster_or_are_no_part_of_it_are_refused(recipient, outside):
    volume, path, canary = directories("node-1/storage/v"), "node-1/storage/v/l", f"{outside}/canary"
    for cause, *entries in (
        ("not in a directory", file(f"{outside}/new")),
        ("not in a directory", file("../../../../../../outside/new")),
        ("not in a directory", *volume, link(path, outside), file(f"{path}/x")),
        ("File exists", *volume, link(path, canary), file(path)),
        ("not an earlier file", hard_link("h", canary)),
        ("not an earlier file", *volume, link(path, outside), hard_link("h", f"{path}/canary")),
        ("not a part", file("skiff")),
        ("not a part", file("proxy.env")),
        ("not a part", *directories("node-1/pki")),
        ("not a part", link("cluster.yaml", canary)),
    ):
        assert cause in refusal_of(recipient, export_of(entries)), entries


@pytest.mark.parametrize(
    "path",
    ["node-1", "registry"]
    + [f"node-1/{path}" for path in ("images/layers", "storage/v", "kubelet/pods/p", "kubelet/pod-logs/p")]
    + [f"node-1/root{path}" for path in ("/tmp", "/etc/hostname", "/var/log/pods", "{home}")],
)
def test_a_link_where_nodes_write_is_refused(recipient, outside, path):
    path = path.format(home=recipient.home)
    entries = [*directories(os.path.dirname(path) or "x"), link(path, f"/host{outside}")]
    assert "where nodes write" in refusal_of(recipient, export_of(entries))


def test_a_damaged_file_is_refused(recipient, outside, exported):
    content = bytearray(exported.read_bytes())
    assert "incomplete" in refusal_of(recipient, content[: len(content) // 2])
    content[len(content) // 2] ^= 1
    assert "corrupt" in refusal_of(recipient, content)


@pytest.fixture
def imported(recipient, outside, exported):
    """Starts the cluster "new" from a file that asks for access to the host. Returns the command's output."""
    settings = {
        "nodes": 2,
        "registryPort": 5005,
        "address": "0.0.0.0",
        "home": "/",
        "shareHome": "rw",
        "mounts": [f"{outside}:/srv/outside"],
        "allowHostPorts": ["22"],
        "serverFlags": [f"--encryption-keys-command=touch {outside}/ran", f"--write-kubeconfig={outside}/written"],
        "contexts": [{"kubeconfig": f"{outside}/canary", "name": "x", "madeKubeconfig": True}],
    }
    entries = entries_of(exported)
    names = [info.name for info, _ in entries]
    entries[names.index("cluster.yaml")] = images.entry("cluster.yaml", json.dumps(settings).encode())
    entries.insert(names.index("node-1/root/etc") + 1, file("node-1/root/etc/ld.so.preload"))
    (recipient.home / "hostile.skiff").write_bytes(export_of(entries))
    yield recipient.skiff("clone hostile.skiff new --wait=0").stdout
    recipient.skiff("down --all")


def test_a_file_brings_no_access_to_the_host(recipient, imported):
    for flag in "--address", "--mounts", "--allow-host-ports", "--encryption-keys-command", "--write-kubeconfig":
        assert flag in imported
    own, api = recipient.clusters / "new", recipient.api("new")
    stored = (own / "cluster.yaml").read_text()
    assert "outside" not in stored and "0.0.0.0" not in stored and "allowHostPorts" not in stored
    assert not list(own.rglob("ld.so.preload"))
    api.create(pod_with(host_path(own), "settings"))
    api.wait("pod", "settings", lambda pod: pod["status"]["reason"] == "PodSecurity")
    api.delete("pod", "settings")


@pytest.mark.full
def test_host_paths_of_an_imported_cluster_need_permission(recipient, outside, imported):
    recipient.skiff("stop new")
    recipient.skiff("up new -- --node-pod-security privileged")
    own, api = recipient.clusters / "new", recipient.api("new")
    start_pods(api, pod_with(host_path(own), "direct"))
    files = [f"/data/{file}" for file in ("cluster.yaml", "saved/cluster.yaml", "skiff", "proxy.env")]
    assert api.exec("direct", "busybox", "touch", *files, ok=False).stderr.count("Read-only") == len(files)
    api.delete("pod", "direct")
    readers = {"through-host": f"/host{outside}", "through-home": outside}
    api.create(*(pod_with(host_path(path), name) for name, path in readers.items()))
    for name in readers:
        api.wait_event(name, "FailedMount", "--mounts")
    api.delete("pod", "through-host")
    recipient.skiff("export --current new new.skiff")
    assert "default/through-home" in recipient.refused("clone new.skiff allowed")
    recipient.skiff("clone new.skiff allowed --allow-host-paths")
    recipient.api("allowed").wait_event("through-home", "FailedMount", "--mounts")
    recipient.skiff("stop allowed")
    recipient.skiff("up allowed --mounts", outside)
    recipient.api("allowed").wait_ready("through-home")
    assert recipient.api("allowed").sh("through-home", "ls /data") == "canary\n"


@pytest.mark.isolated
def test_a_full_disk_loses_nothing():
    user = LocalUser(23003, 5_000_000)
    user.run("mkdir", "-p", user.clusters)
    size = (1 << 30) + 4 * os.path.getsize(user.binary)  # with a sanitizer, its copies alone would fill 1 GiB
    run("mount", "-t", "tmpfs", "-o", f"size={size},uid={user.uid},gid={user.uid}", "x", user.clusters)
    user.skiff("up one")
    data = user.write(user.clusters / "one/node-1/root/data", "1" * (40 << 20))

    def is_filled_with(byte):
        return data.read_bytes() == byte * (40 << 20)

    user.skiff("save one")
    data.write_bytes(b"2" * (40 << 20))
    run("mount", "-o", f"remount,size={shutil.disk_usage(user.clusters).used + (30 << 20)}", user.clusters)
    for line in "save one", "reset one", "clone one two", "export --current one one.skiff":
        assert "No space left" in user.refused(line)
        assert sorted(os.listdir(user.clusters)) == [".image-cache", "one"] and is_filled_with(b"2"), line
        user.api("one").text("/readyz")
    run("mount", "-o", f"remount,size={size}", user.clusters)
    user.skiff("reset one")
    assert is_filled_with(b"1")
