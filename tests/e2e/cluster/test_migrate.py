"""`skiff migrate` imports what kube-apiserver has written through kine and through etcd: nothing is lost, credentials stay
valid, the source is not changed, and damaged input is refused."""
import contextlib
import hashlib
import itertools
import json
import os
import pathlib
import random
import shutil
import sqlite3
import subprocess
import tempfile

import harness
import k3s_data
from harness import Cluster, check, http_get, wait_for
from k3s_data import AGENT, AGENT_VOLUME, LOST_VOLUME, SERVER, SERVER_VOLUME
from postgres_image import fetch_postgres, make_image

harness.fetch_kubectl()
if not os.environ.get("SKIFF_E2E_NETNS"):
    fetch_postgres()
harness.enter_namespace()
cluster = Cluster()
work = pathlib.Path(tempfile.mkdtemp(prefix="skiff-e2e-k3s-"))
k3s, with_etcd = work / "k3s", work / "with-etcd"
recorded = k3s_data.make_server(k3s, "kine")
recorded_etcd = k3s_data.make_server(with_etcd, "etcd")
snapshot = with_etcd / "server/db/snapshot"
database = k3s / f"storage/{SERVER_VOLUME}_default_data-db-0"
source = {}

ADD_ONS = ("coredns", "kube-dns", "local-path-provisioner", "svclb-web-1234", "helm-traefik", "v1beta1.metrics.k8s.io")
GENERATED = ("apiserver-", "kube-controller-manager", f"{SERVER}.node-password.k3s")


def migrate(*flags, source=k3s, data=work / "scratch", ok=True):
    args = ["migrate", "--from", source, "--data-dir", data, "--config", f"{data}.yaml", *flags]
    done = cluster.skiff_command(*map(str, args), ok=ok, timeout=120)
    assert done.returncode in (0, 1), f"exit code {done.returncode}: {done.stderr}"
    return done


def refused(reason, *flags, **arguments):
    done = migrate(*flags, ok=False, **arguments)
    assert done.returncode == 1 and reason in done.stderr, f"expected {reason!r}: {done.stdout}{done.stderr}"
    assert not list(work.glob("scratch*/*")), "a refused import left files"
    return done.stdout


def describe(root):
    """Content and metadata of everything below `root`."""
    out = {}
    for path in (root, *root.rglob("*")):
        s = path.lstat()
        content = os.readlink(path) if path.is_symlink() else path.is_file() and hashlib.md5(path.read_bytes()).digest()
        out[str(path.relative_to(root))] = (s.st_mode, s.st_uid, s.st_gid, s.st_mtime_ns, content)
    return out


def import_images(into):
    into.import_busybox()
    into.image("import", str(work / "postgres.tar"))


def a_database_has_written_its_volume():
    make_image(work / "postgres.tar")
    database.mkdir(parents=True)
    os.chown(database, 999, 999)
    writer = Cluster()
    try:
        writer.start()
        import_images(writer)
        script = (
            "initdb --locale=C -N /v/data && echo 'create table kept as select 42 n' | postgres --single -D /v/data"
        )
        container = {"image": "local/postgres:1", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
        volumes = [{"name": "v", "hostPath": {"path": str(database)}}]
        user = {"runAsUser": 999, "runAsGroup": 999}
        writer.apply(
            harness.busybox_pod("init", script, container, volumes=volumes, restartPolicy="Never", securityContext=user)
        )
        wait_for("initdb", lambda: writer.json("get", "pod", "init")["status"]["phase"] == "Succeeded", 120)
    finally:
        writer.remove()
    (database / "link").symlink_to("/etc/passwd")
    k3s_data.write(k3s / "storage/pvc-orphan_default_gone/file", "")
    k3s_data.write(k3s / "server/manifests/coredns.yaml", "packaged")
    own = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "from-file", "namespace": "default"}}
    k3s_data.write(k3s / "server/manifests/own.yaml", json.dumps(own))
    source.update(describe(k3s))


def a_dry_run_lists_the_differences():
    report = migrate("--dry-run").stdout
    sections = {part.split("\n")[0]: part for part in report.split("\n\n")}
    for heading, lines in {
        "Other nodes": [AGENT],
        "Add-ons that skiff": ["Deployment kube-system/coredns", "Deployment kube-system/traefik"],
        "Volumes whose data is missing": [LOST_VOLUME],
        "Directories that are not copied": ["pvc-orphan"],
        "Volumes that are used where": ["/mnt/disk/"],
        "Volumes that are copied": [database.name],
        "Settings for skiff": ["--service-cidr=10.77.0.0/16", "--audit-log-maxage=7", "=servicelb,metrics-server"],
        "Settings of k3s": ["--kubelet-arg max-pods=200", "--kube-apiserver-arg bind-address=", "--token"],
    }.items():
        text = "".join(part for title, part in sections.items() if title.startswith(heading))
        assert all(line in text for line in lines), f"{heading}: {report}"
    assert f"1.34 in k3s, {harness.KUBERNETES} in skiff" in report
    assert not list(work.glob("scratch*")), "the dry run wrote something"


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


def check_objects(root, answers, *flags, traefik_stays):
    """Compares every object with kube-apiserver's answer, on a server whose controllers change nothing."""
    server = Cluster()
    try:
        migrate(*flags, source=root, data=server.data)
        server.flags = ["--config", f"{server.data}.yaml", "--disable", "controllers,scheduler,kubelet,network,proxy"]
        server.start()
        found, compared = [], 0
        for path, items in answers["objects"].items():
            kind = path.rsplit("/", 1)[1]
            listed = server.get_json(path)["items"] if items else []
            ours = {item["metadata"]["uid"]: item for item in listed}
            for item in items:
                metadata = item["metadata"]
                name, mine = f"{kind}/{metadata['name']}", ours.get(metadata["uid"])
                if is_left_out(path, metadata["name"], traefik_stays):
                    found += [f"{name} was imported"] if mine else []
                elif not is_maintained_by_the_server(kind, metadata):
                    compared += 1
                    found += differences(mine and comparable(mine, kind), comparable(item, kind), name)
        assert not found and compared > 70, f"{len(found)} differences in {compared} objects:\n" + "\n".join(found[:20])
        assert server.kubectl("get", "configmap", "deleted", ok=False).returncode != 0, "a deleted object is back"
        settings = pathlib.Path(f"{server.data}.yaml.d/10-k3s.yaml").read_text()
        assert ("ingress" in settings) == traefik_stays, settings
    finally:
        server.remove()
        shutil.rmtree(f"{server.data}.yaml.d", ignore_errors=True)


def every_object_from_kine_is_the_same():
    check_objects(k3s, recorded, traefik_stays=False)


def every_object_from_an_etcd_snapshot_is_the_same():
    (with_etcd / "server/db/etcd/member").mkdir(parents=True)
    refused("etcd-snapshot save", source=with_etcd)
    check_objects(with_etcd, recorded_etcd, "--datastore", snapshot, traefik_stays=True)


def a_cluster_of_1_37_keeps_its_version_and_its_objects_in_beta_versions():
    root, server = work / "beta", Cluster()
    answers = k3s_data.make_server(root, "beta")["objects"]
    try:
        config = work / "beta.yaml"
        migrate("--datastore", root / "server/db/snapshot", "--config", config, source=root, data=server.data)
        server.flags = ["--config", str(config), "--disable", "controllers,scheduler,kubelet,network,proxy"]
        server.start()
        assert server.json("version")["serverVersion"]["minor"] == "37", "the version"
        ranges = [(c["metadata"]["uid"], c["spec"]) for c in answers["/apis/networking.k8s.io/v1/servicecidrs"]]
        ours = [(c["metadata"]["uid"], c["spec"]) for c in server.json("get", "servicecidrs")["items"]]
        assert len(ranges) == 2 and ours == ranges, ours
        assert server.json("get", "volumeattributesclass", "fast")["parameters"] == {"iops": "9"}, "the class"
        assert "CERTIFICATE" in server.json("get", "clustertrustbundle", "own")["spec"]["trustBundle"], "the bundle"
    finally:
        server.remove()


def the_files_of_a_hardened_k3s_are_reported_and_not_written():
    """k3s' hardening guide puts them into its data directory."""
    shutil.copytree(k3s / "server/db", work / "hardened")
    state, server = work / "hardened/state.db", "/var/lib/rancher/k3s/server"
    flags = f"audit-log-path={server}/logs/audit.log", f"audit-policy-file={server}/audit.yaml", "--oidc-client-id app"
    k3s_data.insert_node(state, "cis", 2, " --kube-apiserver-arg ".join(["server", *flags]), "v1.34.1+k3s1")
    report = migrate("--dry-run", "--datastore", state, "--node-name", "cis").stdout
    assert "--audit-log-path" not in report and "--oidc-client-id=app" in report, report
    assert f"{server}/audit.yaml" in report.partition("Before you uninstall k3s")[2], report


def what_other_nodes_and_volumes_would_lose_is_reported():
    shutil.copytree(k3s / "server/db", work / "in-use")
    state, storage = work / "in-use/state.db", "/var/lib/rancher/k3s/storage"
    flags = "agent --server https://box -d /srv/k3s --flannel-iface wg0 --private-registry /etc/rancher/k3s/r.yaml"
    k3s_data.insert_node(state, "far", 2, f"{flags} --node-label site=far,gone=x", "v1.34.1+k3s1", {"site": "far"})
    volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "own"}}
    k3s_data.insert_object(state, "persistentvolumes/own", {**volume, "spec": {"local": {"path": f"{storage}/own"}}})
    pod = harness.busybox_pod("p", volumes=[{"name": n, "hostPath": {"path": f"/srv/{n}"}} for n in ("k3s", "k3s2")])
    pod["metadata"]["namespace"] = "default"
    k3s_data.insert_object(state, "pods/default/p", pod)
    report = migrate("--dry-run", "--datastore", state).stdout
    lines = report.partition("Before you uninstall k3s")[2].split("\n\n")[0].splitlines()[1:]
    assert {line.split()[0] for line in lines} == {"/etc/rancher/k3s/r.yaml", f"{storage}/own", "/srv/k3s"}, report
    assert "far, with --node-label=site=far " in report
    assert "--flannel-iface wg0 (Node far)" in report and "https://box" not in report, report


def a_later_version_is_refused():
    shutil.copytree(k3s / "server/db", work / "later")
    k3s_data.insert_node(work / "later/state.db", "later", 2, "agent", "v1.99.0+k3s1")
    refused("runs Kubernetes 1.99", "--datastore", work / "later/state.db")


def a_database_that_k3s_no_longer_writes_is_refused():
    root = work / "moved"
    k3s_data.make_server(root, "kine")
    for file in (root / "server/db").iterdir():
        os.utime(file, (1700000000, 1700000000))
    refused("since 2023-11-14T22:13:20Z", source=root)
    report = migrate("--dry-run", "--datastore", root / "server/db/state.db", source=root).stdout
    assert "last written at 2023-11-14T22:13:20Z" in report
    (root / "server/db/etcd/member").mkdir(parents=True)
    refused("this server uses etcd", source=root)


def make_small_node(name):
    root = work / name
    k3s_data.make_server(root, "kine")
    k3s_data.write(root / f"storage/{SERVER_VOLUME}_default_data-db-0/file", "x" * (6 << 20))
    return root, root / f"storage/{SERVER_VOLUME}_default_data-db-0"


@contextlib.contextmanager
def memory_disk(size):
    disk = tempfile.mkdtemp(dir=work)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", disk], check=True)
    try:
        yield pathlib.Path(disk)
    finally:
        subprocess.run(["umount", disk], check=True)


def free_space_is_checked_first():
    root, volume = make_small_node("large")
    os.link(volume / "file", volume / "link")
    with open(volume / "sparse", "w") as sparse:
        sparse.truncate(1 << 30)
    with memory_disk("5m") as disk:
        for flags in (["--dry-run"], []):
            refused("which has 5 MiB free", *flags, source=root, data=disk / "new/data")
            assert not list(disk.iterdir()), "a refused import left files"
        subprocess.run(["mount", "-o", "remount,size=11m", disk], check=True)
        migrate(source=root, data=disk / "new/data")


def an_interrupted_import_does_not_start_and_can_be_repeated():
    with memory_disk("100m") as disk:  # each import flushes its whole file system
        interrupt_each_rename(make_small_node("small")[0], disk / "interrupted")


def interrupt_each_rename(root, data):
    """strace makes each of the import's renames fail in turn, and then kills it there."""

    def migrate_with(fault):
        strace = ["strace", "-o", "/dev/null", "-e", "trace=rename", "-e", f"inject=rename:{fault}"]
        args = [cluster.skiff, "migrate", "--from", root, "--data-dir", data, "--config", f"{data}.yaml"]
        return subprocess.run([*strace, *args], capture_output=True, timeout=120).returncode

    migrate(source=root, data=data)
    whole = sorted(data.rglob("*"))
    # The first two renames claim the empty directory.
    for renames in itertools.count(3):
        shutil.rmtree(data)
        if migrate_with(f"error=EIO:when={renames}") == 0:
            return check(renames > 10, f"only {renames} renames")
        assert not data.exists(), f"rename {renames} failed and left {list(data.glob('*'))}"
        migrate_with(f"signal=KILL:when={renames}")
        for role in (["server"], ["agent", "--server", "https://127.0.0.1:1", "--token", "chosen-for-the-agents"]):
            done = cluster.skiff_command(*role, "--data-dir", str(data), ok=False, timeout=60)
            assert "run skiff migrate again" in done.stderr, f"killed at rename {renames}: {done.stderr}"
        migrate(source=root, data=data)
        assert sorted(data.rglob("*")) == whole, f"killed at rename {renames}: {set(data.rglob('*')) ^ set(whole)}"


def a_second_import_at_the_same_time_changes_nothing():
    """The first waits for its EncryptionConfiguration, after it has found the data directory empty."""
    root, other = make_small_node("first")[0], make_small_node("second")[0]
    pipe, trace = work / "pipe", work / "trace"
    os.mkfifo(pipe)
    with memory_disk("100m") as disk:
        args = ["migrate", "--from", root, "-d", disk / "data", "--config", disk / "c", "--encryption-config", pipe]
        strace = ["strace", "-o", trace, "-e", "trace=rename", cluster.skiff, *args]
        with subprocess.Popen(strace, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as first:
            with open(pipe, "w") as config:
                refused("another skiff migrate", source=root)
                migrate(source=other, data=disk / "data")
                json.dump(k3s_data.encryption_config(), config)
            assert "exists" in first.communicate(timeout=120)[1], "both have imported"
    assert "rename" not in trace.read_text(), "it marked the other's import as incomplete"


def workloads_run_with_their_data_and_addresses():
    migrate("--config", work / "skiff.yaml", data=cluster.data)
    assert describe(cluster.data / "storage" / SERVER_VOLUME) == describe(database), "the copy of the volume differs"
    assert not any(b"canary-7f3a" in f.read_bytes() or b"Y2FuYXJ5" in f.read_bytes() for f in cluster.data.glob("state*")), "a Secret is not encrypted"
    cluster.flags = ["--config", str(work / "skiff.yaml")]
    cluster.start()
    import_images(cluster)
    query = ["exec", "db-0", "--", "psql", "-h", "/tmp", "-U", "postgres", "-Atc", "select n from kept"]
    wait_for("the row", lambda: cluster.kubectl(*query, ok=False).stdout == "42\n", 120, 0.5)
    wait_for("the Deployment", lambda: cluster.json("get", "deployment", "web")["status"]["readyReplicas"], 90)
    before = [
        p["metadata"]["uid"] for p in recorded["objects"]["/api/v1/pods"] if p["metadata"]["namespace"] == "default"
    ]
    after = [pod["metadata"]["uid"] for pod in cluster.json("get", "pods", "-A")["items"]]
    assert sorted(after) == sorted(before), cluster.kubectl("get", "pods", "-A").stdout
    address = next(s for s in recorded["objects"]["/api/v1/services"] if s["metadata"]["name"] == "web")["spec"][
        "clusterIP"
    ]
    for host in (address, "web"):
        fetch = ["exec", "db-0", "--", "wget", "-qO-", f"http://{host}"]
        wait_for(f"the Service at {host}", lambda: "hello" in cluster.kubectl(*fetch, ok=False, seconds=30).stdout)

    def ingress():
        try:
            return http_get("127.0.0.1", 80)[0] == 200
        except OSError:
            return False

    wait_for("the Ingress of the class traefik", ingress)
    taken = cluster.kubectl("create", "service", "clusterip", "x", "--tcp=80", f"--clusterip={address}", ok=False)
    assert "already allocated" in taken.stderr
    wait_for("the manifest", lambda: cluster.kubectl("get", "configmap", "from-file", ok=False).returncode == 0)
    assert not (cluster.data / "manifests/coredns.yaml").exists(), "a packaged manifest was copied"
    wait_for("DataMissing", lambda: "DataMissing" in json.dumps(cluster.json("get", "pvc", "lost")["status"]))


def old_credentials_stay_valid():
    tls = k3s / "server/tls"
    base = ["--kubeconfig=/dev/null", "--server=https://127.0.0.1:6443", f"--certificate-authority={tls}/server-ca.crt"]
    admin = [f"--client-certificate={tls}/client-admin.crt", f"--client-key={tls}/client-admin.key"]
    assert cluster.kubectl(*base, *admin, "get", "secret", "password").returncode == 0, "the old kubeconfig"
    for token in recorded["tokens"]:
        cluster.kubectl(*base, f"--token={token}", "get", "pods")
        assert "Forbidden" in cluster.kubectl(*base, f"--token={token}", "get", "secrets", ok=False).stderr, "rights"


def a_legacy_token_is_revoked_through_its_secret():
    def accepted(*audiences):
        spec = {"token": recorded["tokens"][0], "audiences": audiences}
        review = json.dumps({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": spec})
        response = cluster.kubectl("create", "-o", "json", "-f", "-", stdin=review).stdout
        return json.loads(response)["status"].get("authenticated", False)

    assert accepted() and not accepted("vault"), "only the API server is its audience"
    cluster.kubectl("label", "secret", "robot-token", "kubernetes.io/legacy-token-invalid-since=2026-01-01")
    assert not accepted(), "an invalidated token is accepted"
    cluster.kubectl("label", "secret", "robot-token", "kubernetes.io/legacy-token-invalid-since-")
    assert accepted(), "the token is refused without the label"
    cluster.kubectl("patch", "secret", "robot-token", "-p", '{"stringData":{"token":"another"}}')
    assert not accepted(), "a replaced token is accepted"
    cluster.kubectl("delete", "secret", "robot-token")
    assert not accepted(), "the token of a deleted Secret is accepted"


def releases_and_custom_resources_can_be_changed():
    wrong = cluster.kubectl("patch", "widget", "old", "--type=merge", "-p", '{"spec":{"size":10}}', ok=False)
    assert "less than or equal to 9" in wrong.stderr
    cluster.kubectl("patch", "widget", "old", "--type=merge", "-p", '{"spec":{"size":3}}')
    assert "SIZE" in cluster.kubectl("get", "widgets", "--field-selector=spec.size=3").stdout, "columns and selectors"
    helm = [harness.tools_dir() / "helm", "--kubeconfig", cluster.kubeconfig]
    done = subprocess.run([*helm, "uninstall", "web", "--wait"], capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    cluster.kubectl("delete", "node", AGENT, "--timeout=30s")
    cluster.kubectl("delete", "statefulset/db", "pvc/data-db-0", "--timeout=60s")
    wait_for("the volume's deletion", lambda: not (cluster.data / "storage" / SERVER_VOLUME).exists(), 60)


def an_agent_keeps_its_name_and_volumes():
    agent, data = work / "agent", work / "agent-data"
    k3s_data.make_agent(agent, k3s / "server/tls", AGENT)
    k3s_data.write(agent / f"storage/{AGENT_VOLUME}_default_readings/file", "21")
    k3s_data.write(agent / "agent/pod-manifests/vip.yaml", json.dumps(harness.busybox_pod("vip")))
    assert "--agent" in migrate(source=agent, data=data).stdout, "the next step"
    assert (data / "static-pods/vip.yaml").exists(), "the static pod"
    path = cluster.json("get", "pv", AGENT_VOLUME)["spec"]["hostPath"]["path"]
    assert (data / pathlib.Path(path).relative_to(cluster.data) / "file").read_text() == "21", "the agent's volume"
    assert AGENT in (data / "node.json").read_text() and not (data / "pki/ca.key").exists(), "the agent's data directory"


def unsafe_requests_are_refused():
    refused("exists", data=cluster.data)
    refused("outside", data=k3s / "skiff")
    refused("no node named other", "--node-name", "other")
    refused("not the data directory", source=k3s / "storage")
    with open(k3s / "server/db/state.db", "rb"):
        refused("k3s-killall.sh")
    wrong = work / "wrong.json"
    wrong.write_text(json.dumps(k3s_data.encryption_config()).replace("Li4u", "LS0t"))
    refused("no key decrypts it", "--encryption-config", wrong)


def unsupported_objects_need_consent():
    copy = work / "copy"
    shutil.copytree(k3s / "server/db", copy)
    with sqlite3.connect(copy / "state.db") as live:
        insert = "insert into kine (name, created, deleted, prev_revision, value) values (?, 1, 0, 0, ?)"
        live.execute(insert, ("/registry/things/a", b'{"apiVersion":"x/v1alpha1","kind":"T","metadata":{"name":"a"}}'))
    assert "/registry/things/a" in refused("--skip-unsupported", "--datastore", copy / "state.db"), "the list"
    with open(k3s / "server/tls/server-ca.crt"):  # like a running k3s, with `live` as its connection
        report = migrate("--datastore", copy / "state.db", "--skip-unsupported", "--dry-run").stdout
    assert "/registry/things/a" in report
    live.close()


def damaged_datastores_are_refused():
    whole, damaged = snapshot.read_bytes(), work / "damaged"
    for content, reason in (
        (whole[:-32], "checksum"),
        (whole[:9000], "checksum"),
        (b"PK\3\4", "unzip"),
        (b"x", "neither"),
    ):
        damaged.write_bytes(content)
        refused(reason, "--datastore", damaged)
    damaged.write_bytes((work / "copy/state.db").read_bytes()[:100_000])
    refused("failed to read the datastore", "--datastore", damaged)
    # With a correct checksum, so that the page headers and elements are parsed. migrate() checks the exit code.
    rng = random.Random(1)
    for _ in range(40):
        content = bytearray(whole[:-32])
        for _ in range(20):
            content[rng.randrange(2, len(content) // 4096) * 4096 + rng.randrange(8, 48)] = rng.randrange(256)
        damaged.write_bytes(content + hashlib.sha256(content).digest())
        migrate("--datastore", damaged, "--dry-run", ok=False)


def the_source_is_unchanged():
    now = describe(k3s)
    assert now == source, f"changed: {[name for name in {*now, *source} if now.get(name) != source.get(name)]}"


try:
    steps = [
        a_database_has_written_its_volume,
        a_dry_run_lists_the_differences,
        every_object_from_kine_is_the_same,
        every_object_from_an_etcd_snapshot_is_the_same,
        a_cluster_of_1_37_keeps_its_version_and_its_objects_in_beta_versions,
        the_files_of_a_hardened_k3s_are_reported_and_not_written,
        what_other_nodes_and_volumes_would_lose_is_reported,
        a_later_version_is_refused,
        a_database_that_k3s_no_longer_writes_is_refused,
        free_space_is_checked_first,
        an_interrupted_import_does_not_start_and_can_be_repeated,
        a_second_import_at_the_same_time_changes_nothing,
        workloads_run_with_their_data_and_addresses,
        old_credentials_stay_valid,
        a_legacy_token_is_revoked_through_its_secret,
        releases_and_custom_resources_can_be_changed,
        an_agent_keeps_its_name_and_volumes,
        unsafe_requests_are_refused,
        unsupported_objects_need_consent,
        damaged_datastores_are_refused,
        the_source_is_unchanged,
    ]
    raise SystemExit(harness.run_steps("migrate", steps, cluster))
finally:
    shutil.rmtree(work)
