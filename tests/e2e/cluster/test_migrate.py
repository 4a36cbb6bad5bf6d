"""`skiff migrate` imports what kube-apiserver has written through kine and through etcd: nothing is lost, credentials stay
valid, the source is not changed, and damaged input is refused."""
import hashlib
import itertools
import json
import os
import pathlib
import re
import random
import shutil
import sqlite3
import subprocess
import types

import pytest

import k3s_data
import sandbox
import tools
import x509
from api import ALL, Api, ApiError, tls_context
from clusters import curl
from common import KUBERNETES, SKIFF, run, wait_for
from k3s_data import AGENT, AGENT_VOLUME, LOST_VOLUME, SERVER, SERVER_VOLUME
from manifests import BUSYBOX, busybox_pod, manifest, service
from networks import Network
from nodes import Server
from postgres_image import make_image

ADD_ONS = ("coredns", "kube-dns", "local-path-provisioner", "svclb-web-1234", "helm-traefik", "v1beta1.metrics.k8s.io")
GENERATED = ("apiserver-", "kube-controller-manager", f"{SERVER}.node-password.k3s")
# So that nothing changes the imported objects.
PASSIVE = "--disable", "controllers,scheduler,kubelet,network,proxy,servicelb"
IN_DEFAULT = {"namespace": "default"}


def make_k3s(recording="kine"):
    """Returns the paths of a new k3s server, with kube-apiserver's `objects` and `tokens`."""
    root = sandbox.directory()
    k3s = types.SimpleNamespace(root=root, db=root / "server/db", **k3s_data.make_server(root, recording))
    k3s.volume = root / f"storage/{SERVER_VOLUME}_default_data-db-0"
    return k3s


def make_used_k3s():
    k3s = make_k3s()
    k3s_data.write(k3s.volume / "file", "x" * (6 << 20))
    os.chown(k3s.volume, 999, 999)
    (k3s.volume / "link").symlink_to("/etc/passwd")
    k3s_data.write(k3s.root / "storage/pvc-orphan_default_gone/file", "")
    k3s_data.write(k3s.root / "server/manifests/coredns.yaml", "packaged")
    own = manifest("ConfigMap", "from-file", metadata=IN_DEFAULT)
    k3s_data.write(k3s.root / "server/manifests/own.yaml", json.dumps(own))
    return k3s


@pytest.fixture(scope="module")
def k3s():
    """No test may change it."""
    k3s = make_used_k3s()
    before = describe(k3s.root)
    yield k3s
    assert describe(k3s.root) == before


@pytest.fixture(scope="module")
def with_etcd():
    k3s = make_k3s("etcd")
    (k3s.db / "etcd/member").mkdir(parents=True)
    return k3s


@pytest.fixture
def state(k3s, tmp_path):
    """A copy of the datastore."""
    return shutil.copytree(k3s.db, tmp_path / "db") / "state.db"


def command(root, data, *flags):
    return [SKIFF, "migrate", "--from", root, "--data-dir", data, "--config", f"{data}.yaml", *flags]


def migrate(root, data, *flags):
    return run(*command(root, data, *flags)).stdout


def dry_run(root, *flags):
    scratch = sandbox.directory()
    report = migrate(root, scratch / "data", "--dry-run", *flags)
    assert not list(scratch.iterdir()), "the dry run wrote something"
    return report


def refused(reason, root, *flags, data=None):
    scratch = sandbox.directory()
    done = run(*command(root, data or scratch / "data", *flags), ok=False)
    assert done.returncode == 1 and reason in done.stderr
    assert not list(scratch.glob("*/*")), "a refused import left files"
    return done.stdout


def imported(k3s, *flags):
    """Returns a server that has not started."""
    server = Server()
    migrate(k3s.root, server.data, *flags)
    server.flags += ["--config", f"{server.data}.yaml"]
    return server


def describe(root):
    """Content and metadata of everything below `root`."""
    out = {}
    for path in (root, *root.rglob("*")):
        s = path.lstat()
        content = os.readlink(path) if path.is_symlink() else path.is_file() and hashlib.md5(path.read_bytes()).digest()
        out[str(path.relative_to(root))] = (s.st_mode, s.st_uid, s.st_gid, s.st_mtime_ns, content)
    return out


def test_dry_run_lists_the_differences(k3s):
    report = dry_run(k3s.root)
    sections = {part.split("\n")[0]: part for part in report.split("\n\n")}
    for heading, lines in {
        "Other nodes": [AGENT],
        "Add-ons that skiff": ["Deployment kube-system/coredns", "Deployment kube-system/traefik"],
        "Volumes whose data is missing": [LOST_VOLUME],
        "Directories that are not copied": ["pvc-orphan"],
        "Volumes that are used where": ["/mnt/disk/"],
        "Volumes that are copied": [k3s.volume.name],
        "Settings for skiff": ["--service-cidr=10.77.0.0/16", "--audit-log-maxage=7", "=servicelb,metrics-server"],
        "Settings of k3s": ["--kubelet-arg max-pods=200", "--kube-apiserver-arg bind-address=", "--token"],
    }.items():
        text = "".join(part for title, part in sections.items() if title.startswith(heading))
        assert all(line in text for line in lines), f"{heading}: {report}"
    assert f"1.34 in k3s, {KUBERNETES} in skiff" in report


def is_left_out(path, name, traefik_stays):
    traefik = ("traefik", "sh.helm.release.v1.traefik") if not traefik_stays or path.endswith("helmcharts") else ()
    return name.startswith((*ADD_ONS, *GENERATED, *traefik)) and not path.endswith("flowschemas")


def comparable(item, kind):
    """Without what the import changes on purpose."""
    item = json.loads(json.dumps(item).replace('"rancher.io/local-path"', '"skiff.io/local-path"'))
    metadata = item["metadata"]
    for holder, field in ((item, "kind"), (item, "apiVersion"), (metadata, "resourceVersion")):
        holder.pop(field, None)
    if kind in ("nodes", "services", "persistentvolumes"):
        metadata.pop("finalizers", None)
    if item.get("type") == "kubernetes.io/service-account-token":  # the server adds its CA
        metadata.pop("managedFields")
        item["data"].pop("ca.crt", None)
    if kind == "persistentvolumes":
        for holder, field in ((metadata, "labels"), (item["spec"], "hostPath"), (item["spec"], "local")):
            holder.pop(field, None)
    return item


def differences(ours, theirs, path=""):
    if isinstance(ours, dict) and isinstance(theirs, dict):
        return [d for key in {*ours, *theirs} for d in differences(ours.get(key), theirs.get(key), f"{path}.{key}")]
    if isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        return [d for i, pair in enumerate(zip(ours, theirs)) for d in differences(*pair, f"{path}[{i}]")]
    return [] if ours == theirs else [f"{path}: {ours!r:.80} instead of {theirs!r:.80}"]


def is_maintained_by_the_server(kind, metadata):
    defaults = metadata.get("labels", {}).get("kubernetes.io/bootstrapping") == "rbac-defaults"
    own = metadata["name"] in ("kubernetes", "extension-apiserver-authentication")
    return defaults or own or kind in ("apiservices", "ipaddresses")


def check_objects(k3s, *flags, traefik_stays):
    """Compares every object with kube-apiserver's answer."""
    server = imported(k3s, *flags).start(*PASSIVE)
    found, compared = [], 0
    for path, items in k3s.objects.items():
        kind = path.rsplit("/", 1)[1]
        listed = server.api.expect(200, "GET", path)["items"] if items else []
        ours = {item["metadata"]["uid"]: item for item in listed}
        for item in items:
            metadata = item["metadata"]
            name, mine = f"{kind}/{metadata['name']}", ours.get(metadata["uid"])
            if is_left_out(path, metadata["name"], traefik_stays):
                found += [f"{name} was imported"] if mine else []
            elif not is_maintained_by_the_server(kind, metadata):
                compared += 1
                found += differences(mine and comparable(mine, kind), comparable(item, kind), name)
    assert found == [] and compared > 70
    assert not server.api.find("configmap", "deleted")
    assert ("ingress" in pathlib.Path(f"{server.data}.yaml.d/10-k3s.yaml").read_text()) == traefik_stays
    server.stop()


def test_every_object_from_kine_is_the_same(k3s):
    check_objects(k3s, traefik_stays=False)


def test_every_object_from_an_etcd_snapshot_is_the_same(with_etcd):
    refused("etcd-snapshot save", with_etcd.root)
    check_objects(with_etcd, "--datastore", with_etcd.db / "snapshot", traefik_stays=True)


@pytest.mark.full
def test_cluster_of_1_37_keeps_its_version_and_its_objects_in_beta_versions():
    k3s = make_k3s("beta")
    server = imported(k3s, "--datastore", k3s.db / "snapshot").start(*PASSIVE)
    assert server.api.expect(200, "GET", "/version")["minor"] == "37"
    ranges = [(c["metadata"]["uid"], c["spec"]) for c in k3s.objects["/apis/networking.k8s.io/v1/servicecidrs"]]
    assert len(ranges) == 2 and [(c["metadata"]["uid"], c["spec"]) for c in server.api.list("servicecidr")] == ranges
    assert server.api.get("volumeattributesclass", "fast")["parameters"] == {"iops": "9"}
    assert "CERTIFICATE" in server.api.get("clustertrustbundle", "own")["spec"]["trustBundle"]
    server.stop()


def test_files_of_a_hardened_k3s_are_reported_and_not_written(k3s, state):
    """k3s' hardening guide puts them into its data directory."""
    server = "/var/lib/rancher/k3s/server"
    flags = f"audit-log-path={server}/logs/audit.log", f"audit-policy-file={server}/audit.yaml", "--oidc-client-id app"
    flags += ("oidc-issuer-url=https://issuer.test",)
    k3s_data.insert_node(state, "cis", 2, " --kube-apiserver-arg ".join(["server", *flags]), "v1.34.1+k3s1")
    report = dry_run(k3s.root, "--datastore", state, "--node-name", "cis")
    assert "--audit-log-path" not in report and "--oidc-client-id=app" in report
    assert f"{server}/audit.yaml" in report.partition("Before you uninstall k3s")[2]


def test_what_other_nodes_and_volumes_would_lose_is_reported(k3s, state):
    own = "/var/lib/rancher/k3s/storage/own"
    flags = "agent --server https://box -d /srv/k3s --flannel-iface wg0 --private-registry /etc/rancher/k3s/r.yaml"
    k3s_data.insert_node(state, "far", 2, f"{flags} --node-label site=far,gone=x", "v1.34.1+k3s1", {"site": "far"})
    volume = manifest("PersistentVolume", "own", spec={"local": {"path": own}})
    k3s_data.insert_object(state, "persistentvolumes/own", volume)
    volumes = [{"name": name, "hostPath": {"path": f"/srv/{name}"}} for name in ("k3s", "k3s2")]
    k3s_data.insert_object(state, "pods/default/p", busybox_pod("p", metadata=IN_DEFAULT, volumes=volumes))
    report = dry_run(k3s.root, "--datastore", state)
    lines = report.partition("Before you uninstall k3s")[2].split("\n\n")[0].splitlines()[1:]
    assert {line.split()[0] for line in lines} == {"/etc/rancher/k3s/r.yaml", own, "/srv/k3s"}
    assert "far, with --node-label=site=far " in report
    assert re.search(r"--flannel-iface wg0: .+ \(Node far\)", report) and "https://box" not in report


def test_later_version_is_refused(k3s, state):
    k3s_data.insert_node(state, "later", 2, "agent", "v1.99.0+k3s1")
    refused("runs Kubernetes 1.99", k3s.root, "--datastore", state)


def test_database_that_k3s_no_longer_writes_is_refused():
    k3s = make_k3s()
    for file in k3s.db.iterdir():
        os.utime(file, (1700000000, 1700000000))
    refused("since 2023-11-14T22:13:20Z", k3s.root)
    assert "last written at 2023-11-14T22:13:20Z" in dry_run(k3s.root, "--datastore", k3s.db / "state.db")
    (k3s.db / "etcd/member").mkdir(parents=True)
    refused("this server uses etcd", k3s.root)


@pytest.mark.full
def test_free_space_is_checked_first(tmp_path):
    k3s = make_used_k3s()
    os.link(k3s.volume / "file", k3s.volume / "same")
    run("truncate", "--size=1G", k3s.volume / "sparse")
    run("mount", "-t", "tmpfs", "-o", "size=5m", "tmpfs", tmp_path)
    for flags in ["--dry-run"], []:
        refused("which has 5 MiB free", k3s.root, *flags, data=tmp_path / "new/data")
        assert not list(tmp_path.iterdir())
    run("mount", "-o", "remount,size=11m", tmp_path)
    migrate(k3s.root, tmp_path / "new/data")


@pytest.mark.full
def test_interrupted_import_does_not_start_and_can_be_repeated(k3s, tmp_path, monkeypatch):
    """strace makes each of the import's renames fail in turn, and then kills it there."""

    def migrate_with(fault):
        strace = "strace", "-o", "/dev/null", "--trace=rename", f"--inject=rename:{fault}:when={renames}"
        return run(*strace, *command(k3s.root, data), ok=False).returncode

    run("mount", "-t", "tmpfs", "tmpfs", tmp_path)  # each import flushes its whole file system
    monkeypatch.setenv("TMPDIR", str(tmp_path))  # no rename records the disk of temporary data
    data = tmp_path / "data"
    migrate(k3s.root, data)
    whole = sorted(data.rglob("*"))
    for renames in itertools.count(3):  # the first two claim the empty directory
        print("rename", renames)
        shutil.rmtree(data)
        if migrate_with("error=EIO") == 0:
            break
        assert not data.exists()
        migrate_with("signal=KILL")
        for role in ["server"], ["agent", "--server", "https://127.0.0.1:1", "--token", "chosen-for-the-agents"]:
            assert "run skiff migrate again" in run(SKIFF, *role, "--data-dir", data, ok=False).stderr
        migrate(k3s.root, data)
        assert sorted(data.rglob("*")) == whole
    assert renames > 10


@pytest.mark.full
def test_second_import_at_the_same_time_changes_nothing(k3s, tmp_path):
    """The first waits for its EncryptionConfiguration, after it has found the data directory empty."""
    pipe, trace, data = (tmp_path / name for name in ("pipe", "trace", "data"))
    os.mkfifo(pipe)
    waiting = command(k3s.root, data, "--config", tmp_path / "c", "--encryption-config", pipe)
    first = subprocess.Popen(["strace", "-o", trace, "--trace=rename", *waiting], stderr=subprocess.PIPE, text=True)
    with open(pipe, "w") as config:
        refused("another skiff migrate", k3s.root)
        migrate(make_used_k3s().root, data)
        json.dump(k3s_data.encryption_config(), config)
    assert "exists" in first.communicate(timeout=120)[1], "both have imported"
    assert "rename" not in trace.read_text(), "it marked the other's import as incomplete"


def test_unsafe_requests_are_refused(k3s, tmp_path):
    refused("outside", k3s.root, data=k3s.root / "skiff")
    refused("no node named other", k3s.root, "--node-name", "other")
    refused("not the data directory", k3s.root / "storage")
    with open(k3s.db / "state.db", "rb"):
        refused("k3s-killall.sh", k3s.root)
    (tmp_path / "wrong").write_text(json.dumps(k3s_data.encryption_config()).replace("Li4u", "LS0t"))
    refused("no key decrypts it", k3s.root, "--encryption-config", tmp_path / "wrong")


def test_unsupported_objects_need_consent(k3s, state):
    with sqlite3.connect(state) as live:
        insert = "insert into kine (name, created, deleted, prev_revision, value) values (?, 1, 0, 0, ?)"
        live.execute(insert, ("/registry/things/a", json.dumps(manifest("T", "a", "x/v1alpha1")).encode()))
    assert "/registry/things/a" in refused("--skip-unsupported", k3s.root, "--datastore", state)
    with open(k3s.root / "server/tls/server-ca.crt"):  # like a running k3s, with `live` as its connection
        assert "/registry/things/a" in dry_run(k3s.root, "--datastore", state, "--skip-unsupported")


def test_damaged_datastores_are_refused(k3s, with_etcd, state, tmp_path):
    whole = (with_etcd.db / "snapshot").read_bytes()
    k3s_data.delete_object(state, "none")  # moves the write-ahead log into the file
    for content, reason in (
        (whole[:-32], "checksum"),
        (whole[:9000], "checksum"),
        (b"PK\3\4", "unzip"),
        (b"x", "neither"),
        (state.read_bytes()[:100_000], "failed to read the datastore"),
    ):
        (tmp_path / "damaged").write_bytes(content)
        refused(reason, k3s.root, "--datastore", tmp_path / "damaged")


@pytest.mark.full
def test_damaged_pages_with_a_correct_checksum_cause_no_crash(k3s, with_etcd, tmp_path):
    rng, damaged = random.Random(1), tmp_path / "damaged"
    for _ in range(40):
        content = bytearray((with_etcd.db / "snapshot").read_bytes()[:-32])
        for _ in range(20):
            content[rng.randrange(2, len(content) // 4096) * 4096 + rng.randrange(8, 48)] = rng.randrange(256)
        damaged.write_bytes(content + hashlib.sha256(content).digest())
        done = run(*command(k3s.root, tmp_path / "data", "--datastore", damaged, "--dry-run"), ok=False)
        assert done.returncode in (0, 1)


def import_and_start(k3s):
    server = imported(k3s)
    assert describe(server.data / "storage" / SERVER_VOLUME) == describe(k3s.volume)
    stored = b"".join(file.read_bytes() for file in server.data.glob("state*"))
    assert b"canary-7f3a" not in stored and b"Y2FuYXJ5" not in stored, "a Secret is not encrypted"
    server.start().api.wait("node", SERVER, lambda node: "+skiff" in node["status"]["nodeInfo"]["kubeletVersion"])
    server.load(name=BUSYBOX, command=["sh"])
    return server


def address_of_web(k3s):
    return next(s["spec"]["clusterIP"] for s in k3s.objects["/api/v1/services"] if s["metadata"]["name"] == "web")


class TestImportedCluster:
    @pytest.fixture(scope="class")
    def server(self, k3s):
        return import_and_start(k3s)

    def test_second_import_is_refused(self, k3s, server):
        refused("exists", k3s.root, data=server.data)

    def test_ingress_of_the_class_traefik_is_served(self, server):
        wait_for("the page", lambda: "hello" in curl(Network(), "127.0.0.1"))

    def test_service_address_stays_allocated(self, k3s, server):
        with pytest.raises(ApiError, match="already allocated"):
            server.api.create(service("x", "x", [{"port": 80}], clusterIP=address_of_web(k3s)))

    def test_only_own_manifests_are_applied(self, server):
        server.api.wait("configmap", "from-file")
        assert not (server.data / "manifests/coredns.yaml").exists()

    def test_missing_data_is_reported(self, server):
        server.api.wait("pvc", "lost", lambda claim: "DataMissing" in json.dumps(claim["status"]))

    def test_old_credentials_stay_valid_until_they_are_revoked(self, k3s, server):
        def accepted(*audiences):
            review = {"spec": {"token": k3s.tokens[0], "audiences": audiences}}
            return api.expect(201, "POST", api.path("tokenreview"), review)["status"].get("authenticated")

        api, tls, secret = server.api, k3s.root / "server/tls", ("secret", "robot-token")
        Api(tls=tls_context(tls / "server-ca.crt", **x509.key_pair(tls / "client-admin"))).get("secret", "password")
        for token in k3s.tokens:
            api.as_user(token.strip()).list("pod")
            api.as_user(token.strip()).expect(403, "GET", api.path("secret"))
        assert accepted() and not accepted("vault")
        for since in "2026-01-01", None:
            api.patch(*secret, {"metadata": {"labels": {"kubernetes.io/legacy-token-invalid-since": since}}})
            assert bool(accepted()) == (since is None)
        api.patch(*secret, {"stringData": {"token": "another"}})
        assert not accepted()
        api.delete(*secret)
        assert not accepted()

    def test_custom_resources_can_be_changed(self, server):
        with pytest.raises(ApiError, match="less than or equal to 9"):
            server.api.patch("widget", "old", {"spec": {"size": 10}})
        server.api.patch("widget", "old", {"spec": {"size": 3}})
        assert "SIZE" in server.kubectl("get", "widgets", "--field-selector=spec.size=3").stdout

    def test_agent_keeps_its_name_and_volumes(self, k3s, server, tmp_path):
        agent, data = tmp_path / "agent", tmp_path / "data"
        server.api.delete("node", AGENT)
        k3s_data.make_agent(agent, k3s.root / "server/tls", AGENT)
        k3s_data.write(agent / f"storage/{AGENT_VOLUME}_default_readings/file", "21")
        k3s_data.write(agent / "agent/pod-manifests/vip.yaml", json.dumps(busybox_pod("vip")))
        assert "--agent" in migrate(agent, data)
        assert (data / "static-pods/vip.yaml").exists()
        path = pathlib.Path(server.api.get("pv", AGENT_VOLUME)["spec"]["hostPath"]["path"])
        assert (data / path.relative_to(server.data) / "file").read_text() == "21"
        assert AGENT in (data / "node.json").read_text() and not (data / "pki/ca.key").exists()


def write_database(volume, image):
    writer = Server().start_node()
    writer.skiff("image", "import", image)
    script = "initdb --locale=C -N /v/data && echo 'create table kept as select 42 n' | postgres --single -D /v/data"
    mounts, user = {"/v": {"hostPath": {"path": str(volume)}}}, {"runAsUser": 999, "runAsGroup": 999}
    assert writer.run_script("local/postgres:1", script + " && echo done", mounts, securityContext=user).endswith(
        "done"
    )
    writer.remove()


@pytest.mark.full
@pytest.mark.isolated
def test_workloads_run_with_their_data_and_addresses_and_can_be_deleted(tmp_path):
    k3s = make_used_k3s()
    make_image(tmp_path / "postgres.tar")
    write_database(k3s.volume, tmp_path / "postgres.tar")
    source, server = describe(k3s.root), import_and_start(k3s)
    server.skiff("image", "import", tmp_path / "postgres.tar")
    api, query = server.api, "psql -h /tmp -U postgres -Atc 'select n from kept'"
    wait_for("the row", lambda: api.sh("db-0", query, ok=False) == "42\n", 120)
    api.wait("deployment", "web", lambda web: web["status"]["readyReplicas"])
    before = {p["metadata"]["uid"] for p in k3s.objects["/api/v1/pods"] if p["metadata"]["namespace"] == "default"}
    assert {pod["metadata"]["uid"] for pod in api.list("pod", ALL)} == before
    for host in address_of_web(k3s), "web":
        wait_for(f"the Service at {host}", lambda: "hello" in api.sh("db-0", f"wget -qO- http://{host}", ok=False))

    run(tools.helm(), "--kubeconfig", server.kubeconfig, "uninstall", "web", "--wait")
    api.delete("statefulset", "db")
    api.delete("pvc", "data-db-0")
    wait_for("the volume's deletion", lambda: not (server.data / "storage" / SERVER_VOLUME).exists())
    assert describe(k3s.root) == source
