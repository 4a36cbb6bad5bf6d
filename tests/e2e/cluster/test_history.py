"""docs/guides/backup-and-restore.md and history-and-undo.md, as a new user would follow them."""
import contextlib
import json
import pathlib
import re
import select
import signal
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from age import PASSPHRASE, age
from api import ALL, Api, ApiError, objects
from clusters import NO_NODE, store_revision, wait_for_status
from common import SKIFF, TIMEOUT, run, wait_for
from manifests import deployment, manifest
from nodes import Server
from s3_server import S3

FLAGS = NO_NODE + "--https-port 6543 --bind-address 127.0.0.1 --snapshot-schedule 6h --snapshot-retention 2".split()
WEB, SETTINGS, COUNTER = ("deployment", "web"), ("configmap", "settings"), "configmap/counter"
MARLIN = "bWFybGlu"
REMOTE = "10.99.0.1"  # the API server refuses to proxy to loopback addresses
CALLERS = """
kind: List
items:
- &webhook
  apiVersion: admissionregistration.k8s.io/v1
  kind: MutatingWebhookConfiguration
  metadata: {name: check}
  webhooks:
  - name: check.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {url: "https://REMOTE:7600"}
    rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [limitranges]}]
- {<<: *webhook, kind: ValidatingWebhookConfiguration}
- apiVersion: v1
  kind: Node
  metadata: {name: remote}
  status: {addresses: [{type: InternalIP, address: REMOTE}], daemonEndpoints: {kubeletEndpoint: {Port: 7600}}}
- {apiVersion: v1, kind: Service, metadata: {name: remote}, spec: {type: ExternalName, externalName: REMOTE}}
- apiVersion: apiregistration.k8s.io/v1
  kind: APIService
  metadata: {name: v1.remote.example.com}
  spec:
    group: remote.example.com
    version: v1
    groupPriorityMinimum: 100
    versionPriority: 100
    insecureSkipTLSVerify: true
    service: {namespace: default, name: remote, port: 7600}
"""


@pytest.fixture(scope="module")
def server():
    return Server(*FLAGS).start()


@pytest.fixture
def api(api):
    """Its namespace has a Deployment, a ConfigMap and a Secret."""
    api.wait("configmap", "kube-root-ca.crt")
    api.create(
        deployment("web", "web:1"),
        manifest("ConfigMap", "settings", data={"colour": "red"}),
        manifest("Secret", "password", data={"word": MARLIN}),
    )
    api.wait(*WEB, lambda web: web["status"]["replicas"] == 1)
    return api


@pytest.fixture
def skiff(server, api):
    """Runs a command in the test's namespace. Returns its output, or with ok=False its error message."""

    def skiff(*args, ok=True):
        done = server.skiff(*args, "-n", api.namespace, ok=ok)
        assert ok or done.returncode == 1
        return done.stdout if ok else done.stderr

    return skiff


def changes(skiff, *args):
    return json.loads(skiff("history", *args, "-o", "json"))


def replicas(api):
    return api.get(*WEB)["spec"]["replicas"]


@pytest.fixture
def before_scaling(api, skiff):
    """Scales the Deployment to 3, and returns the revision that created it."""
    api.patch(*WEB, {"spec": {"replicas": 3}}, subresource="scale")
    api.wait(*WEB, lambda web: web["status"]["replicas"] == 3)
    return changes(skiff, *WEB)[0]["revision"]


def test_history_of_an_object(server, api, skiff):
    server.kubectl("-n", api.namespace, "scale", "deployment/web", "--replicas=3")
    text = skiff("history", *WEB)
    assert "created deployment.apps/web" in text and "spec.replicas: 1 → 3" in text
    assert "system:admin/kubectl" in text and "managedFields" not in text
    listed = changes(skiff, *WEB)
    assert listed[0]["verb"] == "created" and listed[0]["object"]["spec"]["replicas"] == 1
    assert all(a["revision"] < b["revision"] for a, b in zip(listed, listed[1:]))


def test_secrets_are_not_shown(api, skiff):
    api.patch("secret", "password", {"stringData": {"word": "swordfish"}})
    text = skiff("history", "secret", "password")
    assert "data.word" in text and "not shown" in text
    assert "c3dvcmRmaXNo" not in text and MARLIN not in text


def test_history_of_a_kind_and_of_a_namespace(skiff):
    assert "created configmap/settings" in skiff("history", "configmaps")
    text = skiff("history", "--limit", "0")
    assert "deployment.apps/web" in text and "configmap/settings" in text and "secret/password" in text


def test_history_and_exact_reads_outlive_the_process(server, api, skiff, before_scaling):
    def check_exact_reads():
        assert api.get(*WEB, **exact)["spec"]["replicas"] == 1
        assert [one["spec"]["replicas"] for one in api.list("deployment", **exact)] == [1]

    exact = {"resourceVersion": before_scaling, "resourceVersionMatch": "Exact"}
    check_exact_reads()
    before = skiff("history", *WEB)
    server.kill()
    server.start()
    after = skiff("history", *WEB)
    assert after.startswith(before.splitlines()[0]) and "spec.replicas: 1 → 3" in after
    check_exact_reads()
    page = api.get("namespace", None, limit=1, **exact)
    (first,) = page["items"]
    names = [
        first["metadata"]["name"],
        *api.names("namespace", limit=100, **{"continue": page["metadata"]["continue"]}),
    ]
    assert names == sorted(set(names)) and api.namespace in names


def test_undo_of_a_change_before_a_restart(server, api, skiff, before_scaling):
    server.kill()
    server.start()
    text = skiff("undo", *WEB, "--dry-run")
    assert "(dry run)" in text and "3 → 1" in text and replicas(api) == 3
    skiff("undo", *WEB)
    assert replicas(api) == 1 and "skiff-undo" in skiff("history", *WEB)
    undone = next(change["revision"] for change in changes(skiff, *WEB) if "skiff-undo" in change["author"])
    skiff("undo", *WEB, "--before-revision", undone)
    assert replicas(api) == 3
    skiff("undo", *WEB, "--to-revision", before_scaling)
    assert replicas(api) == 1


def test_undo_of_a_deletion(api, skiff):
    uid = api.get(*SETTINGS)["metadata"]["uid"]
    api.delete(*SETTINGS)
    assert "deleted configmap/settings" in skiff("history", *SETTINGS)
    skiff("undo", *SETTINGS)
    back = api.get(*SETTINGS)
    assert back["data"] == {"colour": "red"} and back["metadata"]["uid"] != uid


@pytest.mark.parametrize(
    "command, reason",
    [
        ("undo configmap never", "nothing to undo"),
        ("undo configmap settings --to-revision 1", "has been compacted|did not exist"),
        ("undo", "--to-revision"),
        ("undo configmap", "specify one object"),
        ("history configmap never", "does not exist"),
        ("history nonsense x", "resource type"),
        ("history --since yesterday", '"yesterday" for --since: expected'),
        ("undo configmap/settings --to 2100-01-01T00:00:00Z", "in the future"),
        ("undo configmap/settings --to 1h", "did not exist"),
        ("undo --to 1h", "namespace test-[0-9]+ did not exist"),
        ("undo --steps 2", "--to-revision"),
        ("undo configmap/settings --steps 2 --to 1m", "only one of"),
        ("undo configmap/settings --steps 0", "--steps: expected at least 1"),
        ("undo configmap/settings --before-revision 1", "--before-revision: expected at least 2"),
    ],
)
def test_command_is_refused(skiff, command, reason):
    assert re.search(reason, skiff(*command.split(), ok=False))


def test_undo_of_a_namespace(api, skiff):
    undo = "undo", "--to-revision", store_revision(api)
    api.delete(*SETTINGS)
    skiff("undo", *SETTINGS)  # it has another UID now
    api.create(manifest("ConfigMap", "extra", data={"a": "b"}))
    api.delete(*WEB)
    api.wait_list("pod", lambda pods: not pods)
    api.patch(*SETTINGS, {"data": {"colour": "blue"}})
    plan = skiff(*undo, "--dry-run")
    for line in "deployment.apps/web recreated", "configmap/settings restored", "configmap/extra deleted":
        assert f"{line} (dry run)" in plan
    assert api.find("configmap", "extra")
    skiff(*undo)
    assert api.get(*SETTINGS)["data"]["colour"] == "red" and replicas(api) == 1 and not api.find("configmap", "extra")
    assert "unchanged" in skiff(*undo)


def test_undo_of_a_deleted_namespace(api, skiff):
    before = store_revision(api)
    api.delete("namespace", api.namespace)
    text = skiff("undo", "--to-revision", before)
    assert f"namespace/{api.namespace} recreated" in text and "0 failed" in text
    assert api.get(*SETTINGS)["data"] == {"colour": "red"}


def set_counter(api, values):
    for value in values:
        api.apply(manifest("ConfigMap", "counter", data={"n": value}))
        time.sleep(0.002)  # the history has milliseconds


@pytest.fixture
def undo(api, skiff):
    """Undoes a change of the counter, and returns its value."""

    def undo(*flags):
        skiff("undo", COUNTER, *flags)
        return api.get("configmap", "counter")["data"]["n"]

    return undo


def test_undo_walks_back(api, skiff, undo):
    set_counter(api, "ababc")
    assert [undo(), undo()] == ["b", "a"]
    set_counter(api, "d")
    api.delete("configmap", "counter")
    assert [undo() for _ in range(4)] == list("daba")
    assert "is as it was created" in skiff("undo", COUNTER, ok=False)
    last = changes(skiff, COUNTER)[4]["revision"]
    assert undo("--to-revision", last) == "c"
    assert "--before-revision" in skiff("undo", COUNTER, "--to-revision", last)
    assert "as far as --steps 4" in skiff("undo", COUNTER, "--steps", "5", ok=False)
    assert [undo("--steps", "2"), undo(), undo("--before-revision", last)] == list("abb")


def test_undo_and_history_take_times(server, api, skiff, undo):
    set_counter(api, "abcd")
    times = [change["time"] for change in changes(skiff, COUNTER)]
    assert [change["object"]["data"]["n"] for change in changes(skiff, COUNTER, "--since", times[2])] == ["c", "d"]
    assert len(changes(skiff, COUNTER, "--since", "1h")) == 4
    assert [undo("--to", "0s"), undo("--to", times[2])] == ["d", "c"]
    shown = re.findall(r"^revision \d+  (\S+ \S+ UTC)  ", skiff("history", COUNTER), re.M)[-1]
    for time_shown in shown, shown.removesuffix(" UTC"):
        assert undo("--to", time_shown) == "c", "the time that history shows does not include its change"
    api.create(manifest("ConfigMap", "later"))
    output = skiff("undo", "--to", times[1])
    assert "configmap/later deleted" in output and "warning" not in output
    assert undo() == "a", "an undo does not continue where that of the namespace ended"
    api.delete("namespace", api.namespace)
    server.skiff("undo", "namespace", api.namespace, "--to", times[3])
    assert api.get("configmap", "counter")["data"]["n"] == "d"


@pytest.mark.full
@pytest.mark.isolated
def test_change_is_found_behind_more_changes_by_controllers_than_one_response_holds(server, api):
    api.create(manifest("PriorityClass", "noticed", "scheduling.k8s.io/v1", value=1), deployment("noise", "none", 600))
    api.wait("deployment", "noise", lambda noise: noise["status"]["replicas"] == 600)
    api.delete("deployment", "noise")
    api.wait_list("pod", lambda pods: not pods, labelSelector="app=noise")
    for flags in [], ["-A"], ["--since", "1h"]:
        text = server.skiff("history", *flags).stdout
        assert "created priorityclass.scheduling.k8s.io/noticed" in text
        assert f"deleted deployment.apps/noise in {api.namespace}" in text and " pod/" not in text
    assert f"created namespace/{api.namespace}" in text
    listed = json.loads(server.skiff("history", "pods", "-A", "-o", "json", "--limit", "0").stdout)
    revisions = [change["revision"] for change in listed]
    assert len(revisions) >= 1200 and revisions == sorted(set(revisions)), "pages overlap or have gaps"


def test_one_of_concurrent_undos_wins(server, api, skiff):
    set_counter(api, "01")
    with ThreadPoolExecutor(8) as pool:
        results = list(pool.map(lambda _: server.skiff("undo", COUNTER, "-n", api.namespace, ok=False), range(8)))
    for done in results:
        assert done.returncode == 0 or re.search("modified concurrently|is as it was created", done.stderr)
    assert sum("skiff-undo" in change["author"] for change in changes(skiff, COUNTER, "--limit", "0")) == 1
    assert sum(done.returncode == 0 and "restored" in done.stdout for done in results) == 1


@pytest.fixture
def snapshot(server, api, tmp_path):
    """Its first half is beside it, as broken.snapshot."""
    file = tmp_path / "whole.snapshot"
    assert "revision" in server.skiff("snapshot", "save", file).stdout
    file.with_stem("broken").write_bytes(file.read_bytes()[: file.stat().st_size // 2])
    return file


def test_snapshot_is_private_and_verified(server, snapshot):
    assert snapshot.stat().st_mode & 0o077 == 0
    assert b"marlin" not in snapshot.read_bytes() and MARLIN.encode() not in snapshot.read_bytes()
    listing = server.skiff("snapshot", "ls", snapshot.parent).stdout
    assert re.search("whole.*yes$", listing, re.M) and re.search("broken.*no:", listing)


def test_one_scheduled_snapshot_is_listed(server):
    def scheduled():
        text = server.skiff("snapshot", "ls").stdout
        return "one every 21600 s" in text and text.count(" yes") == 1

    wait_for("the first scheduled snapshot", scheduled)
    server.kill()
    server.start()
    wait_for("the same snapshot", scheduled)


@contextlib.contextmanager
def fork(server, revision):
    """Yields a client of the copy. Its messages go to the file `fork` in server.files."""
    command = [SKIFF, "fork", "--data-dir", server.data, "--https-port", "7543", "--revision", str(revision)]
    with open(server.files / "fork", "w") as log:
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
    process.stdout.readline()
    kubeconfig = pathlib.Path(re.search(r"--kubeconfig (\S+)", process.stdout.readline())[1])
    wait_for("the kubeconfig", kubeconfig.exists)
    wait_for("the fork", lambda: Api.from_kubeconfig(kubeconfig).attempt("GET", "/readyz").status == 200)
    yield Api.from_kubeconfig(kubeconfig)
    process.send_signal(signal.SIGINT)
    process.communicate(timeout=TIMEOUT)
    assert not kubeconfig.parent.exists(), "the copy was not removed"


class TestRestore:
    """A restore cuts the history."""

    def test_snapshot_is_restored_at_a_newer_revision(self, server, api, snapshot):
        assert server.skiff("snapshot", "restore", snapshot, ok=False).returncode == 1, "the server is running"
        api.delete(*SETTINGS)
        newest = store_revision(api)
        server.stop()
        broken = server.skiff("snapshot", "restore", snapshot.with_stem("broken"), ok=False)
        assert broken.returncode == 1 and broken.stderr.count("\n") == 1
        server.skiff("snapshot", "save", snapshot.with_stem("offline"))
        text = server.skiff("snapshot", "restore", snapshot).stdout
        assert "restored" in text and "is kept as" in text
        server.start()
        assert api.get(*SETTINGS)["data"]["colour"] == "red" and api.get("secret", "password")["data"]["word"] == MARLIN
        store = api.expect(200, "GET", "/skiff/v1/store")
        assert store["revision"] > newest and store["compacted"] >= newest
        with pytest.raises(ApiError, match="too old"):
            api.list("pod", resourceVersion=newest, resourceVersionMatch="Exact")

    def test_fork_rolls_out_without_changing_the_original(self, server, api, snapshot):
        server.stop()
        server.skiff("snapshot", "restore", snapshot)
        server.start()
        revision = api.create(manifest("ConfigMap", "later"))["metadata"]["resourceVersion"]
        api.create(manifest("ConfigMap", "latest"))
        with fork(server, revision) as copy:
            copy = copy.in_namespace(api.namespace)
            assert copy.find("configmap", "later") and not copy.find("configmap", "latest")
            size = {"cpu": "8", "memory": "8Gi", "pods": "100"}
            status = {"capacity": size, "allocatable": size, "conditions": [{"type": "Ready", "status": "True"}]}
            copy.create(manifest("Node", "pretended", status=status))
            copy.apply(deployment("web", "web:2", 4))
            copy.wait_rollout(*WEB)
            assert replicas(api) == 1


@pytest.mark.isolated
def test_fork_does_not_call_the_addresses_of_the_original(server):
    run("ip", "address", "add", REMOTE, "dev", "lo")
    callers = list(objects(CALLERS.replace("REMOTE", REMOTE)))
    revision = server.api.create(*callers)["metadata"]["resourceVersion"]
    for one in callers:
        server.api.delete(one["kind"], one["metadata"]["name"])
    server.restart()  # so that none of its own calls is under way
    with socket.create_server((REMOTE, 7600)) as listener, fork(server, revision) as copy:
        created = copy.request("POST", copy.path("limitrange"), manifest("LimitRange", "l", spec={"limits": []}))
        assert created.status == 201 and r"skipped the admission webhook \"check." in "".join(created.warnings)
        for path in "nodes/remote/proxy/healthz", "nodes/remote:7601/proxy/":
            assert copy.request("GET", "/api/v1/" + path).status >= 400
        assert copy.request("GET", "/apis/remote.example.com/v1/things").status >= 400
        assert not select.select([listener], [], [], 0)[0]
    messages = (server.files / "fork").read_text()
    assert "check.example.com" in messages and "v1.remote.example.com" in messages


@pytest.mark.full
def test_fork_starts_only_the_pods_that_do_not_fail(server, api):
    spec = {
        "nodeName": "gone",
        "initContainers": [{"name": "i", "image": "i"}],
        "containers": [{"name": "c", "image": "c"}],
    }
    api.create(manifest("Pod", "a-failing", spec=spec))
    state = {"name": "i", "image": "i", "imageID": "", "ready": False, "restartCount": 3}
    failing = api.get("pod", "a-failing")
    failing["status"]["initContainerStatuses"] = [state]
    api.expect(200, "PUT", api.path("pod", "a-failing") + "/status", failing)
    with fork(server, store_revision(api)) as copy:
        copy = copy.in_namespace(api.namespace)
        copy.create(manifest("Pod", "later", spec=spec))
        copy.wait_ready("later")
        assert copy.get("pod", "a-failing")["status"]["phase"] == "Pending"
        done = server.skiff("fork", "--https-port", "7543", ok=False)
        assert "in use" in done.stderr and "running a copy" not in done.stdout


class TestEncryptedSnapshots:
    """State and keys in one file, here and in a bucket. Each use of the passphrase takes about a second of CPU time."""

    BUCKET = "s3://backups/home"

    @pytest.fixture(scope="class")
    def s3(self, server):
        return S3(server.files, 9443)

    @pytest.fixture(scope="class")
    def passphrase(self, server):
        return "--passphrase-file", server.write("passphrase", PASSPHRASE)

    @pytest.fixture
    def sealed(self, server, passphrase, tmp_path):
        server.skiff("snapshot", "save", tmp_path / "by-hand.snapshot.age", *passphrase)
        return tmp_path / "by-hand.snapshot.age"

    @pytest.mark.full
    @pytest.mark.isolated
    def test_server_uploads_them_and_reports_a_failure(self, server, api, s3, passphrase):
        server.restart("--snapshot-passphrase-file", passphrase[1], "--snapshot-s3", self.BUCKET, *s3.flags)
        key, content = wait_for("the first copy", lambda: list(s3.objects.items()))[0]
        assert key.startswith("home/skiff-") and key.endswith(".snapshot.age")
        assert content.startswith(b"age-encryption.org/v1\n") and b"marlin" not in content
        assert key.removeprefix("home/") in run(SKIFF, "snapshot", "ls", self.BUCKET, *s3.flags).stdout
        s3.refuses = True
        api.create(manifest("ConfigMap", "last"))
        api.expect(200, "POST", "/skiff/v1/snapshots")
        wait_for_status(server, "failed to upload snapshot")
        assert "AccessDenied" in server.skiff("snapshot", "ls").stdout
        api.wait_list("event", namespace=ALL, fieldSelector="reason=SnapshotFailed")

    @pytest.mark.full
    def test_age_and_skiff_decrypt_each_others_files(self, sealed, passphrase, tmp_path):
        age("-d", "-o", tmp_path / "opened.tar", sealed)
        names = run("tar", "tf", tmp_path / "opened.tar").stdout.split()
        assert {"about.json", "pki/ca.key", "pki/encryption.keys", "state.snapshot"} <= set(names)
        age("-p", "-o", tmp_path / "again.snapshot.age", tmp_path / "opened.tar")
        listing = run(SKIFF, "snapshot", "ls", tmp_path, *passphrase).stdout
        assert re.search("by-hand.*yes$", listing, re.M) and re.search("again.*yes$", listing, re.M)

    @pytest.mark.full
    def test_failed_restore_leaves_nothing(self, server, s3, sealed, passphrase, tmp_path):
        (tmp_path / "cut.snapshot.age").write_bytes(sealed.read_bytes()[:-1000])
        for reason, *args in (
            ("passphrase", sealed, "--passphrase-file", server.write("wrong", "correct horse battery stable\n")),
            ("truncated", tmp_path / "cut.snapshot.age", *passphrase),
            ("no snapshot", "s3://backups/nowhere", *passphrase),
        ):
            done = run(SKIFF, "snapshot", "restore", *args, "--data-dir", tmp_path / "new", *s3.flags, ok=False)
            assert done.returncode == 1 and reason in done.stderr and done.stderr.count("\n") == 1
            assert not (tmp_path / "new").exists()

    @pytest.mark.isolated
    def test_new_machine_gets_the_newest_and_accepts_the_old_kubeconfig(self, server, api, s3, passphrase):
        s3.objects["home/skiff-20010101T000000Z-r1.snapshot.age"] = b"older"
        server.skiff("snapshot", "save", self.BUCKET, *passphrase, *s3.flags)
        server.stop()
        new = Server(*FLAGS)
        assert "and the cluster's keys" in new.skiff("snapshot", "restore", self.BUCKET, *passphrase, *s3.flags).stdout
        new.start()
        assert api.get("secret", "password")["data"]["word"] == MARLIN and api.get(*SETTINGS)["data"]["colour"] == "red"
