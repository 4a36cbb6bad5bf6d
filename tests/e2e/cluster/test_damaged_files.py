"""Damages each kind of file in the table of docs/reference/data-directory.md, on running and stopped nodes. No wrong data
is served, and each repair is reported. --damage-seed N chooses other files and faults."""
import base64
import contextlib
import fnmatch
import json
import os
import random
import re
import shutil

import pytest

import sandbox
from age import PASSPHRASE
from cluster_load import History
from clusters import FEW_ELECTIONS, MAPS, Cluster, create_eventually, http_status, local_status, named, wait_for_kubelet
from clusters import BRIDGE_IP, join_at, wait_for_status
from common import ROOT, metric_value, text_of, wait_for
from disk_faults import overwrite
from images import Registry, busybox_rootfs, digest, entry, layer, link, preload
from manifests import busybox_pod, manifest
from nodes import Server
from pods import start_pods, wait_output
from s3_server import S3
from x509 import NEW_KEY, new_certificate, openssl

pytestmark = pytest.mark.isolated

NO_NODE = "--disable", "kubelet,network,proxy,dns,ingress"
SUSPECT = "the disk that holds .* may be failing"
GREETING = layer(entry("greeting", b"hello"), link("link", "greeting"))
DATASTORE_ROWS = "state.db", "raft/*", "snapshots/*"
KEPT = b"configmaps/default/kept"
PADDING = "x" * 9000  # so that no later write touches the page


def table():
    """Returns the patterns of each row, and whether it has a check."""
    rows = [line.split(" | ") for line in text_of(ROOT / "docs/reference/data-directory.md").splitlines()]
    return [(re.findall("`(.+?)`", row[0]), not row[2].startswith("None")) for row in rows if row[0].startswith("| `")]


def row_of(name, rows):
    """A row goes by its first pattern, and a file by its first row."""
    return next((patterns[0] for patterns, _ in rows if any(fnmatch.fnmatch(name, p) for p in patterns)), None)


def files_by_row(node):
    """Fails for a file that has no row."""
    rows, found = table(), {}
    for directory, subdirectories, names in os.walk(node.data):
        subdirectories[:] = [name for name in subdirectories if not os.path.ismount(f"{directory}/{name}")]
        for name in (os.path.relpath(f"{directory}/{name}", node.data) for name in names):
            found.setdefault(row_of(name, rows), []).append(name)
    assert None not in found, f"add {found[None]} to docs/reference/data-directory.md, and to the scrubber"
    return {row: sorted(names) for row, names in found.items()}


def offsets(data, rng, marker, length):
    """Each match of `marker`, or else a random place before a JSON checksum, damage to whose name harms nothing."""
    end = data.rfind(b',"checksum":"') if b',"checksum":"' in data[-50:] else len(data)
    return marker and [m.start() for m in re.finditer(marker, data)] or [rng.randrange(max(end - length + 1, 1))]


def flip(path, rng, marker=b""):
    data = path.read_bytes()
    for offset in offsets(data, rng, marker, 1):
        overwrite(path, offset, bytes([data[offset] ^ 1 << rng.randrange(8)]))


def garble(path, rng, marker=b""):
    data = path.read_bytes()
    for offset in offsets(data, rng, marker, 16):
        overwrite(path, offset, bytes(byte ^ rng.randrange(1, 256) for byte in data[offset : offset + 16]))


def zero(path, rng, marker=b""):
    overwrite(path, 0, bytes(path.stat().st_size))


def erase(path, rng, marker=b""):
    """As flash memory does."""
    overwrite(path, 0, b"\xff" * path.stat().st_size)


def empty(path, rng, marker=b""):
    os.truncate(path, 0)


def remove(path, rng, marker=b""):
    path.unlink()


FAULTS = [flip, garble, zero, erase, empty, remove]


def marker_of(row, name):
    """Where changed text is evidence. Elsewhere in these files, such as in a comment, it may be an edit."""
    if row == "images/checksums/*":
        return b"[0-9a-f]{8}\n"
    if name == "kubeconfig":
        return b"(?<=client-key-data: .{80})"
    if name == "pki/encryption.keys":
        return b"(?m)^[^#]"
    if name == "pki/cluster-id":
        return b"^"
    return b"(?<=-----\n.{24})" if row.startswith("pki/") else b""


def reports(node):
    return json.loads(text_of(node.data / "damaged/repairs.json") or "[]")


class Round:
    """The faults of one node at one time."""

    def __init__(self, node, rng):
        self.node, self.rng, self.running = node, rng, node.running
        self.expected, self.intact, self.rows = [], {}, set()
        self.has_removed = False
        self.earlier = [(one["time"], one["what"]) for one in reports(node)]

    def inject(self, fault, path, marker=b""):
        print(self.node, "running" if self.running else "stopped", fault.__name__, path)
        fault(path, self.rng, marker)

    def faults(self, row, name):
        """Those that the table promises to notice."""
        if row == "pki/ca-*.crt":
            return FAULTS[:4]
        if name in ("servers", "pod-range"):  # other text may be an edit
            return [zero, erase, empty]
        if row.startswith("kubelet/") and not self.running:  # otherwise it looks like a power cut
            return [flip, erase]
        unnoticed = row in ("copies/*", "offline/*") or row.startswith("kubelet/") or name.endswith(".copy")
        # Two missing files that belong together are the operator's intent.
        return FAULTS[:-1] if unnoticed or self.has_removed else FAULTS

    def candidates(self, row, names):
        taken = {os.path.basename(name) for name in self.intact}
        if row == "images/layers/*":
            return [name for name in names if name.endswith("/greeting")]
        if row == "images/checksums/*":  # a layer and its checksum are two faults
            return [name for name in names if os.path.basename(name) not in digest(GREETING)]
        if row == "images/builtin/*":  # never the binary under test
            return [name for name in names if self.running and (self.node.data / name).stat().st_nlink == 1]
        usable = [name for name in names if (self.node.data / name).is_file() and not name.endswith((".new", ".part"))]
        return [
            name for name in usable if os.path.basename(name) not in taken and (self.node.data / name).stat().st_size
        ]

    def damage_files(self):
        """Damages one file in each row that the node has, except for the datastore's."""
        files = files_by_row(self.node)
        for row in (patterns[0] for patterns, checked in table() if checked and patterns[0] not in DATASTORE_ROWS):
            if not (names := self.candidates(row, files.get(row, []))):
                continue
            name = self.rng.choice(names)
            fault, path = self.rng.choice(self.faults(row, name)), self.node.data / name
            self.rows.add(row)
            self.expected.append(self.report_of(row, name))
            if not row.startswith(("images/", "kubelet/", "offline/", "copies/")):
                # A start issues a missing certificate again, with a new key.
                self.intact[name] = None if fault is remove and not self.running else path.read_bytes()
                self.has_removed |= fault is remove
            # A running agent rewrites some responses of its own accord.
            for each in names if row == "offline/*" and self.running else [name]:
                self.inject(fault, self.node.data / each, marker_of(row, name))
        return self

    def damage_datastore(self, row):
        """Three times in four, hits a stored object. Other files, such as a mark, may be rewritten before a check."""
        paths = [self.node.data / name for name in files_by_row(self.node)[row]]
        paths = [path for path in paths if not path.name.endswith(("-shm", ".new", ".part", ".damaged"))]
        paths = [path for path in paths if path.stat().st_size]
        holders = [path for path in paths if row == "snapshots/*" or KEPT in path.read_bytes()]
        holders = [path for path in holders if path.name != "state.db-wal"]
        path = self.rng.choice(holders if holders and self.rng.randrange(4) else paths)
        marker = b"MAP-TEXT" if b"MAP-TEXT" in path.read_bytes() else KEPT
        self.inject(self.rng.choice(FAULTS[:-1] if row == "snapshots/*" else FAULTS), path, marker)
        if path in holders:
            self.expected.append(f"^{row.removesuffix('/*')}: ")
        return self

    @staticmethod
    def report_of(row, name):
        base = os.path.basename(name)
        return {
            "copies/*": f"the copy of .*{base} was damaged",
            "offline/*": "offline cache was damaged",
            "images/layers/*": f"the layer {digest(GREETING)[:19]} .* was damaged",
            "images/checksums/*": f"the checksum of the layer sha256:{base[:12]}",
            "images/blobs/*": f"the configuration sha256:{base[:12]}",
            "images/index.json*": "images/index.json.* was damaged",
            "images/builtin/*": "the built-in image",
        }.get(row, f": {name} (was|had) ")

    def check(self, server):
        """`server` is any ready one."""

        def all_reported():
            new = [one for one in reports(self.node) if one["announced"]]
            new = ["{file}: {what}".format(**one) for one in new if (one["time"], one["what"]) not in self.earlier]
            if missing := [pattern for pattern in self.expected if not any(re.search(pattern, what) for what in new)]:
                raise KeyError(missing, new)
            return True

        wait_for(f"the reports of {self.node}", all_reported, pause=0.3)
        for name, content in self.intact.items():
            if content and name not in ("kubeconfig", "servers"):  # they name the server in use
                assert (self.node.data / name).read_bytes() == content, name
        if self.expected:
            check_reported(self.node, server)
        check_keys_stay_in_pki(self.node)


def check_keys_stay_in_pki(node):
    contents = {path: path.read_bytes() for path in node.data.glob("copies/*")}
    for path in node.data.glob("damaged/files/*"):
        with contextlib.suppress(FileNotFoundError):  # a further repair removes an earlier kept version
            contents[path] = path.read_bytes()
    for path, content in contents.items():
        assert not re.search(rb"PRIVATE KEY|client-key-data|Root keys", content), path
    for path in node.data.glob("pki/.*"):
        assert path.stat().st_mode & 0o077 == 0, path


def check_reported(node, server):
    def is_event(one):
        return one.get("reason") == "DataRepaired" and one["involvedObject"]["name"] == node.name

    wait_for(f"a read at {server}", lambda: http_status(server, MAPS) == 200)
    wait_for("the Event", lambda: any(map(is_event, server.api.list("event"))))
    asked = node if isinstance(node, Server) else server
    metrics = asked.api.text("/metrics" if asked is node else f"/api/v1/nodes/{node.name}/proxy/metrics")
    assert re.search(r"^skiff_data_repairs_total\S+ [1-9]", metrics, re.M)
    wait_for_status(asked, f"(server|node) {node.name}\\b.* repaired ", SUSPECT)


def fill(server):
    server.api.create(
        manifest("Secret", "kept", stringData={"a": "b"}),
        manifest("ConfigMap", "kept", data={"a": PADDING + "MAP-TEXT" + PADDING}),
        manifest("ServiceAccount", "kept"),
    )
    return server.api.token("kept")


def check_served(server, token):
    wait_for(f"a read at {server}", lambda: http_status(server, MAPS) == 200)
    assert server.api.get("configmap", "kept")["data"] == {"a": PADDING + "MAP-TEXT" + PADDING}
    assert server.api.get("secret", "kept")["data"] == {"a": "Yg=="}
    for each in token, server.api.token("kept"):
        assert server.api.as_user(each).request("GET", "/api").status == 200


def trust_another_ca(server):
    (server.data / "pki").mkdir()
    files = "-keyout", server.files / "other.key", "-out", server.data / "pki/ca-trust.crt"
    openssl("req", "-x509", *NEW_KEY, "-subj", "/CN=other", *files)


def key_file(server):
    return server.write("keys", base64.b64encode(bytes(range(32))).decode() + "\n")


def key_flags(options, server):
    """Those that `skiff snapshot` needs too."""
    return {
        "key-file": ["--encryption-keys", key_file(server)],
        "etcd": ["--encryption-keys-command", f"cat {key_file(server)}"],
    }.get(options, [])


def make_cluster(options, servers):
    """Between them, the OPTIONS have each kind of datastore, encryption key and snapshot target that the manual offers.
    The flags for the connection to etcd are left out: they do not change what is in the data directory."""
    datastore, flags = ("etcd", []) if options == "etcd" else ("raft", FEW_ELECTIONS)
    cluster = Cluster(*NO_NODE, *flags, servers=servers, datastore=datastore)
    cluster.s3 = S3(cluster["a"].files, 9443, ip=BRIDGE_IP) if options == "key-file" else None
    for server in cluster:
        passphrase = "--snapshot-passphrase-file", server.write("passphrase", PASSPHRASE)
        auto_restore = "--snapshot-auto-restore", "--snapshot-dir", server.data / "snapshots"
        server.flags += key_flags(options, server) + {
            "relaxed": ["--durability", "relaxed", "--encrypt", "none", "--history", "0", *auto_restore],
            "key-file": ["--encrypt", "secrets,configmaps", "--history-bytes", "1Mi", *passphrase],
            "cluster-init": ["--cluster-init"],
        }.get(options, [])
        if cluster.s3:
            server.flags += ["--snapshot-schedule", "6h", "--snapshot-s3", "s3://backups", *cluster.s3.flags]
    trust_another_ca(cluster["a"])
    return cluster


def start_promptly(node, *flags):
    """Returns as soon as possible, because the first check begins ten seconds later. Needs no intact kubeconfig."""
    line = "skiff is ready" if isinstance(node, Server) else "node joined the cluster"
    starts = node.log().count(line)
    node.begin(*flags)
    wait_for(f"the start of {node}", lambda: node.log().count(line) > starts, pause=0.05)


@pytest.fixture
def rng(request):
    seed = f"{request.config.option.damage_seed} {request.node.name}"
    print("seed:", seed)
    return random.Random(seed)


def full(*values):
    return pytest.param(*values, marks=pytest.mark.full)


def test_the_table_has_each_entry_that_skiff_owns():
    source = text_of(ROOT / "src/program/daemon/data_ownership.cpp")
    entries = re.findall('"(.+?)"', re.search(r"kDataEntries\[\] = {(.*?)}", source, re.S)[1])
    patterns = [pattern.split("/")[0] for row, _ in table() for pattern in row]
    assert len(entries) > 30 and not [name for name in entries if not any(fnmatch.fnmatch(name, p) for p in patterns)]


@pytest.mark.parametrize(
    "role, running",
    [
        ("server", False),
        full("server", True),
        *(full(role, on) for role in ("agent", "member") for on in (False, True)),
    ],
)
def test_files_of_a_node(rng, role, running):
    cluster = Cluster(*FEW_ELECTIONS, servers="abc" if role == "member" else "a", agents="n" if role == "agent" else "")
    server, node = cluster["a"], list(cluster)[-1]
    for other in cluster.others(node):
        other.flags += NO_NODE
    node.flags += {"agent": ["--autonomous"], "member": ["--disable", "ingress"]}.get(role, [])
    trust_another_ca(server)
    preload(node, "app:1", layers=[busybox_rootfs(), GREETING])
    token = fill(cluster.start()["a"])
    server.api.wait("serviceaccount", "default")
    start_pods(server.api, busybox_pod("first", container={"image": "app:1"}))
    wait_for("the checkpoint", lambda: any(node.data.glob("kubelet/pods/*/container-statuses.json")))
    flags = join_at(server) if role == "agent" else []
    node.stop()

    if running:
        start_promptly(node, *flags)
        server.wait_until_ready()
        wait_for_kubelet(server, node)
        assert server.api.sh("first", "cat /greeting") == "hello"
    damaged = Round(node, rng).damage_files()
    if not running:
        start_promptly(node, *flags)
        server.wait_until_ready()
        wait_for_kubelet(server, node)
        assert server.run_script("app:1", "cat /greeting") == "hello"  # without waiting for a check
    absent = {"pki/ca-*.crt"} if role == "agent" else set()
    checked = {patterns[0] for patterns, checked in table() if checked}
    assert checked - damaged.rows - absent <= {*DATASTORE_ROWS, "images/builtin/*"}
    damaged.check(server)
    assert server.run_script("app:1", "cat /greeting") == "hello"
    # A running container gets the content back, but no removed file.
    assert server.api.sh("first", "cat /greeting || echo -n hello") == "hello"
    node.kill()
    start_promptly(node, *flags)
    check_served(server.wait_until_ready(), token)
    wait_for_kubelet(server, node)
    assert server.api.get("pod", "first")["status"]["containerStatuses"][0]["restartCount"] == 0
    files_by_row(node)


def wait_for_checks(server, rows):
    def done():
        text = server.api.text("/metrics")
        counters = "skiff_data_checks_total", "skiff_data_repairs_total"
        return all(any(metric_value(text, name, f'file="{row}"') for name in counters) for row in rows)

    wait_for(f"the checks of {rows}", done, pause=0.5)


def start_or_salvage(server, options):
    """A single server may have no good copy. It must then say so, and serve nothing. Returns the salvage's output."""
    logged = len(server.log())
    server.begin()
    wait_for("the start", lambda: "skiff is ready" in server.log()[logged:] or not server.running)
    if server.running:
        server.wait_until_ready()
        return ""
    assert "skiff snapshot salvage" in server.log()[logged:] and "--snapshot-auto-restore" not in server.flags
    passphrase = ["--passphrase-file", server.files / "passphrase"] if options == "key-file" else []
    output = server.skiff("snapshot", "salvage", *key_flags(options, server), *passphrase).stdout
    print(output)
    server.start()
    return output


def take_snapshot(server):
    server.api.expect(200, "POST", "/skiff/v1/snapshots")


def damage_while_running(server, rng, rows):
    server.stop()
    start_promptly(server)
    damaged = Round(server, rng).damage_files()
    for row in rows:
        damaged.damage_datastore(row)
    return damaged


def check_uploads(cluster, server):
    if cluster.s3:
        before = set(cluster.s3.objects)
        take_snapshot(server)
        wait_for("the upload", lambda: set(cluster.s3.objects) - before)


OPTIONS = "default", "relaxed", "key-file", "etcd", "cluster-init"


@pytest.mark.parametrize("options", [OPTIONS[0], *map(full, OPTIONS[1:])])
def test_one_stopped_server(rng, options):
    cluster = make_cluster(options, "a")
    server = cluster["a"]
    token = fill(server.start())
    if not cluster.etcd:
        take_snapshot(server)
    server.api.create(manifest("ConfigMap", "later"))
    server.stop()
    damaged = Round(server, rng).damage_files()
    if not cluster.etcd:
        damaged.damage_datastore("state.db")
    if salvaged := start_or_salvage(server, options):
        damaged.expected = [pattern for pattern in damaged.expected if pattern != "^state.db: "]
    damaged.check(server)
    check_served(server, token)
    if http_status(server, MAPS + "/later") != 200:
        assert re.search("later: lost|may be missing|changes since .* are lost", salvaged + str(reports(server)))
    check_uploads(cluster, server)
    if options == "cluster-init":  # after a clean stop, the database has all entries
        server.stop()
        damaged = Round(server, rng).damage_datastore("raft/*")
        damaged.check(server.start())
        check_served(server, token)


@pytest.mark.full
@pytest.mark.parametrize("options", OPTIONS)
def test_one_running_server(rng, options):
    cluster, history = make_cluster(options, "a"), History()
    server = cluster["a"]
    token = fill(server.start())
    if not cluster.etcd:
        take_snapshot(server)
    history.record([server, server])
    rows = {"etcd": [], "cluster-init": DATASTORE_ROWS}.get(options, ["state.db", "snapshots/*"])
    damaged = damage_while_running(server, rng, rows)
    damaged.check(server)
    if not cluster.etcd:
        wait_for_checks(server, ["state.db", "raft"] if options == "cluster-init" else ["state.db"])
    check_uploads(cluster, server)
    create_eventually(server, MAPS, named("later"))
    server.kill()
    check_served(server.start(), token)
    assert server.api.get("configmap", "later")
    history.check(damaged=True)


def check_recovered(cluster, token):
    for server in cluster:
        check_served(server, token)
    if not cluster.etcd:
        wait_for("healthy servers", lambda: all(s["healthy"] for s in local_status(cluster.leader())["servers"]))


@pytest.mark.full
@pytest.mark.parametrize("options", OPTIONS[:-1])  # the first of three servers always has --cluster-init
def test_three_servers(rng, options):
    """Two are damaged while they are stopped, one after the other, and then two at once while they run."""
    cluster, history = make_cluster(options, "abc"), History()
    token = fill(cluster.start()["a"])
    for server in () if cluster.etcd else cluster:
        check_served(server, token)
        take_snapshot(server)
    history.record(cluster.servers)
    rows = [[], []] if cluster.etcd else [["state.db"], ["raft/*", "snapshots/*"]]
    rounds = []
    for server, own in zip(rng.sample(cluster.servers, 2), rows):
        server.stop()
        rounds.append(Round(server, rng).damage_files())
        for row in own:
            rounds[-1].damage_datastore(row)
        start_promptly(server)
        server.wait_until_ready()
        check_recovered(cluster, token)
    for damaged in rounds:
        damaged.check(damaged.node)
    rounds = [damage_while_running(server, rng, own) for server, own in zip(rng.sample(cluster.servers, 2), rows)]
    for damaged in rounds:
        damaged.check(damaged.node)
    for damaged in rounds:
        damaged.node.kill()
        damaged.node.start()
        check_recovered(cluster, token)
    history.check(damaged=True)


def test_a_healthy_disk_is_not_written():
    """Old access times would be updated even with relatime."""
    server = Server(name="node")
    preload(server, "app:1", layers=[busybox_rootfs(), GREETING])
    server.start().api.wait("serviceaccount", "default")
    start_pods(server.api, busybox_pod("first", container={"image": "app:1"}))
    server.stop()
    start_promptly(server)
    wait_for_kubelet(server.wait_until_ready(), server)
    assert server.api.sh("first", "cat /link") == "hello"
    files = files_by_row(server)
    rows = [patterns[0] for patterns, checked in table() if checked and patterns[0] not in DATASTORE_ROWS]
    paths = [server.data / name for row in rows for name in files.get(row, []) if "builtin" not in name]
    paths += server.data.glob("images/layers/*/bin")
    for path in paths:
        os.utime(path, ns=(1, path.lstat().st_mtime_ns), follow_symlinks=False)

    def times():
        return {path: (path.lstat().st_atime_ns, path.lstat().st_ctime_ns) for path in paths}

    before = times()
    wait_for_checks(server, ["identity", "images", "checkpoints"])
    assert times() == before and not (server.data / "damaged").exists()


@pytest.mark.full
def test_a_layer_comes_from_the_registry_or_stops_new_containers():
    server = Server(name="node").start_node()
    registry, name = Registry(sandbox.directory()), "127.0.0.1:5000/app:1"
    registry.push("app", "1", ["true"], [busybox_rootfs(), GREETING])
    file = server.data / "images/layers" / digest(GREETING).removeprefix("sha256:") / "greeting"
    server.skiff("image", "pull", name)

    def restart_damaged():
        server.stop()
        overwrite(file, 0, b"i")
        shutil.rmtree(server.data / "images/packed")
        server.start()

    restart_damaged()
    assert server.run_script(name, "cat /greeting") == "hello"
    registry.stop()
    restart_damaged()
    assert "is damaged" in server.run_script(name, "cat /greeting")
    wait_for_status(server, "failed to repair images: the image .*app:1 is damaged", SUSPECT)
    server.load(GREETING, name="other:1")
    start_pods(server.api, busybox_pod("later", container={"image": name}))
    wait_output(server.api, "later", "cat /greeting", "hello")


@pytest.mark.full
def test_an_operators_changes_stay():
    server = Server(*NO_NODE, name="node")
    trust_another_ca(server)
    pki = server.start().data / "pki"
    new = new_certificate(server.files / "new", "/CN=new")
    for suffix in "crt", "key":
        shutil.copy(f"{new}.{suffix}", pki / f"ca.{suffix}")
    (pki / "ca-trust.crt").unlink()
    wait_for_checks(server, ["identity"])
    server.restart()
    assert text_of(pki / "ca.crt") == text_of(f"{new}.crt") and not any(pki.glob("**/ca-trust.crt"))
    server.stop()
    (pki / "ca.key").write_text("")
    server.start()
    assert text_of(pki / "ca.key") == text_of(f"{new}.key") and len(reports(server)) == 1
