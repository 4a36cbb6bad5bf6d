"""The rows "file system" and "resolver and network" of the host matrix. host_matrix.py has the rule."""
import contextlib
import gzip
import os
import re
import select
import socket
import socketserver
import ssl
import struct
import subprocess
import threading
import time

import pytest

import file_systems
import host_matrix
import images
import sandbox
from common import run, sh, wait_for
from file_systems import FILE_SYSTEMS
from host_matrix import assert_image_runs, assert_rule, new_user
from manifests import busybox_pod
from networks import EXTERNAL, Network, add_uplink, override_file, serve_http
from nodes import Server
from x509 import new_certificate

pytestmark = pytest.mark.isolated

USERS = ["root", "rootless"]
LOCAL_REGISTRY, LOCAL_IMAGE = "http://localhost:5000", "localhost:5000/matrix:1"
COPIED = {"overlayfs", "noexec-overlayfs", "ramfs", "fuse"}


def matrix(rows, columns, *sample):
    """Only the cases in `sample` run without --full."""
    cases = [(row, column) for row in rows for column in columns]
    return [pytest.param(*case, marks=[] if case in sample else pytest.mark.full) for case in cases]


@pytest.fixture
def registry():
    registry = images.Registry(sandbox.directory())
    host_matrix.publish(registry)
    return registry


def user_on(mount, who):
    """A user whose clusters are on a new file system."""
    user = new_user(who)
    user.data.mkdir()
    mount(user.data)
    run("chown", f"{user.uid}:{user.uid}", user.data, ok=False)
    return user


def server_on(mount):
    server = Server()
    mount(server.data)
    server.data /= "skiff"
    return server


@pytest.mark.parametrize(
    "name, who", matrix(FILE_SYSTEMS, [*USERS, "server"], ("overlayfs", "rootless"), ("ramfs", "server"))
)
def test_file_system(registry, name, who):
    if who == "server":
        server = server_on(FILE_SYSTEMS[name])
        report = server.skiff("check").stdout
        assert_image_runs(server.start().api, LOCAL_IMAGE)
    elif (name, who) == ("noexec-overlayfs", "rootless"):
        assert_rule(user_on(FILE_SYSTEMS[name], who), LOCAL_REGISTRY, cause="mounted noexec")
        return
    else:
        report = assert_rule(user_on(FILE_SYSTEMS[name], who), LOCAL_REGISTRY)
    # Before Linux 6.6, tmpfs has no attributes for users.
    if (name, who) != ("tmpfs", "rootless"):
        assert bool(re.search("^note +file system: .*\n.*full copy", report, re.M)) == (name in COPIED), report


UNUSABLE = {
    "Read-only file system": lambda place: file_systems.in_memory("tmpfs", place, "ro"),
    "cannot store file modes": lambda place: file_systems.fuse(place, "--chmod-deny"),
}


@pytest.mark.parametrize("cause, who", matrix(UNUSABLE, USERS))
def test_unusable_file_system(registry, cause, who):
    assert_rule(user_on(UNUSABLE[cause], who), LOCAL_REGISTRY, cause=cause)


@pytest.mark.full
@pytest.mark.parametrize("flag", ["--chown-ignore", "--chown-deny", "--no-allow-other"])
def test_file_system_without_other_users(flag):
    user = user_on(lambda place: file_systems.fuse(place, flag), "root")
    cause = "owners of files|other users|allow_other"
    assert re.search(f"^MISS +file system: .*({cause})", user.skiff("check", ok=False).stdout, re.M)
    assert re.search(f"some images will fail.*({cause})", user.skiff("up").stderr)


@pytest.mark.full
@pytest.mark.parametrize("name", ["overlayfs", "ramfs"])
def test_cache_on_another_file_system(registry, name):
    user = new_user("root")
    (user.clusters / ".image-cache").mkdir(parents=True)
    FILE_SYSTEMS[name](user.clusters / ".image-cache")
    assert re.search("^note +file system: .*image-cache is on", assert_rule(user, LOCAL_REGISTRY), re.M)


@pytest.mark.full
@pytest.mark.parametrize("origin, destination", [("ext4", "ramfs"), ("overlayfs", "ext4")])
def test_export_moves_between_file_systems(registry, origin, destination):
    user = user_on(FILE_SYSTEMS[origin], "rootless")
    user.skiff("up")
    assert_image_runs(user.api(), LOCAL_IMAGE)
    registry.stop()
    user.skiff("save")
    user.skiff("export default", user.home / "cluster.skiff")
    user.skiff("cache export", user.home / "cache.skiff")
    user.skiff("down")
    FILE_SYSTEMS[destination](user.data)
    os.chown(user.data, user.uid, user.uid)
    user.skiff("cache import", user.home / "cache.skiff")
    user.skiff("clone", user.home / "cluster.skiff", "default")
    assert_image_runs(user.api(), LOCAL_IMAGE, "again")
    assert "damaged" not in user.log()


@pytest.mark.full
def test_copied_image_behaves_as_a_mounted_one(registry):
    server = server_on(FILE_SYSTEMS["overlayfs"]).start_node()
    volume = {"/image": {"image": {"reference": LOCAL_IMAGE}}}
    script = "ls -A /image/srv /image/srv/opaque; echo >/image/new"
    output = server.run_script("local/busybox:1", script, volume)
    assert output.startswith("/image/srv: kept opaque own twin /image/srv/opaque: new ") and "Read-only" in output

    links = images.layer(images.entry("a", bytes(8 << 20)), images.hard_link("b", "a"))
    server.api.create(busybox_pod("large", container={"image": server.load(links)}))
    server.api.wait_ready("large")
    assert server.api.sh("large", "test /a -ef /b && echo linked") == "linked\n"
    node = server.api.names("node")[0]

    def written_bytes():
        pods = server.api.expect(200, "GET", f"/api/v1/nodes/{node}/proxy/stats/summary")["pods"]
        return [pod["containers"][0]["rootfs"]["usedBytes"] for pod in pods if pod["podRef"]["name"] == "large"]

    assert wait_for("the statistics", written_bytes)[0] < 1 << 20


def push_zeros(registry, repository, megabytes):
    layers = [images.busybox_rootfs(), images.layer_of(lastlog=bytes(megabytes << 20))]
    registry.push(repository, "1", ["true"], layers, [gzip.compress(layer, 9) for layer in layers])
    return f"localhost:5000/{repository}:1"


@pytest.mark.full
@pytest.mark.parametrize("who", ["rootless", "server"])
def test_only_the_disk_bounds_a_layer(registry, who):
    def small_disk(place):
        file_systems.in_memory("tmpfs", place, "size=300m")

    if who == "server":
        node = server_on(small_disk).start_node()
        api = node.api
    else:
        node = user_on(small_disk, who)
        node.skiff("up")
        api = node.api()
    node.skiff("image", "pull", push_zeros(registry, "fits", 100))  # a thousandth of that when compressed
    api.wait("serviceaccount", "default")
    api.create(busybox_pod("large", container={"image": push_zeros(registry, "large", 201)}))
    api.wait_event("large", text="No space left")
    explanation = wait_for(
        "the cause", lambda: re.search("the layer needs.*\n.*", node.skiff("why", "pod/large", ok=False).stdout)
    )
    assert "free disk space" in explanation[0] and "name" not in explanation[0]


@pytest.mark.full
def test_a_download_that_does_not_fit_leaves_nothing_behind(registry):
    server = server_on(lambda place: file_systems.in_memory("tmpfs", place, "size=100m")).start_node()
    large = images.layer_of(lastlog=bytes(100 << 20))
    registry.push("download", "1", ["true"], [large], [gzip.compress(large, 0)])
    assert "the layer needs" in server.skiff("image", "pull", "localhost:5000/download:1", ok=False).stderr
    assert not list(server.data.glob("images/ingest/*.part"))


@pytest.mark.full
def test_zstd_with_a_large_window():
    def compress(data):
        return run("zstd", "--long=28", input=data, text=False).stdout

    server, layers = Server().start_node(), [images.busybox_rootfs(), images.layer(images.entry("../app", b"app"))]
    files = {"config.json": images.image_config(layers, ["true"]), "0": layers[0], "1": compress(layers[1])}
    files["manifest.json"] = b'[{"Config": "config.json", "RepoTags": ["wide:1"], "Layers": ["0", "1"]}]'
    (server.files / "image").write_bytes(compress(images.layer_of(**files)))
    server.skiff("image", "import", server.files / "image")
    assert server.run_script("wide:1", "cat /app") == "app"


NAME, EXTERNAL_6, NAMESERVER, FIRST_NAMESERVER = "registry.example", "2001:db8::2", "198.51.100.53", "198.51.100.54"
REFUSED, SERVFAIL = 5, 2


def serve_names(address, addresses=(EXTERNAL,), code=0, delay=0, ignored=()):
    """Answers for NAME, and not at all for the record types in `ignored`."""
    server = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((address, 53))

    def answer(query, client):
        end = query.index(0, 12) + 5
        kind = int.from_bytes(query[end - 4 : end - 2], "big")
        if kind in ignored:
            return
        is_known = query[12 : end - 5].lower() == b"".join(bytes([len(x)]) + x.encode() for x in NAME.split("."))
        family = {1: socket.AF_INET, 28: socket.AF_INET6}.get(kind) if is_known and not code else None
        found = [
            socket.inet_pton(family, one)
            for one in addresses
            if family == (socket.AF_INET6 if ":" in one else socket.AF_INET)
        ]
        header = struct.pack(">5H", 0x8180 | (code or (0 if is_known else 3)), 1, len(found), 0, 0)
        records = b"".join(struct.pack(">3HIH", 0xC00C, kind, 1, 30, len(one)) + one for one in found)
        time.sleep(delay)
        server.sendto(query[:2] + header + query[12:end] + records, client)

    def receive():
        while True:
            threading.Thread(target=answer, args=server.recvfrom(4096), daemon=True).start()

    threading.Thread(target=receive, daemon=True).start()


class Relay(socketserver.BaseRequestHandler):
    """Ends TLS in front of the registry."""

    def handle(self):
        with socket.create_connection(("127.0.0.1", 5000)) as registry, contextlib.suppress(OSError):
            self.request.do_handshake()
            peers = {self.request: registry, registry: self.request}
            while data := (source := select.select(list(peers), [], [])[0][0]).recv(1 << 16):
                peers[source].sendall(data)


class Internet:
    """Another machine, with a nameserver and a registry at https://NAME. Each method is a row of the matrix."""

    def __init__(self):
        self.machine, self.env = add_uplink(), {}
        self.certificate = new_certificate(
            sandbox.directory() / "registry", f"/CN={NAME}", "-addext", f"subjectAltName=DNS:{NAME}"
        )
        self.certificate.parent.chmod(0o755)
        self.pem = self.certificate.with_suffix(".crt")
        self.trusted = override_file("/etc/ssl/certs/ca-certificates.crt", self.pem.read_text())
        self.resolver = override_file("/etc/resolv.conf", f"nameserver {NAMESERVER}\n")
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.pem, self.certificate.with_suffix(".key"))
        for address in f"{NAMESERVER}/24", f"{FIRST_NAMESERVER}/24", f"{EXTERNAL_6}/64":
            self.machine.add_address("eth0", address)
        with self.machine.entered():
            host_matrix.publish(images.Registry(sandbox.directory()))
            socketserver.ThreadingTCPServer.address_family = socket.AF_INET6  # both families, in this sandbox only
            serve_http("::", 443, Relay, tls)

    def serve_names(self, address=NAMESERVER, **behavior):
        with self.machine.entered():
            serve_names(address, **behavior)

    def systemd_resolved(self):
        serve_names("127.0.0.53")
        self.resolver.write_text("nameserver 127.0.0.53\noptions edns0 trust-ad\nsearch .\n")

    def first_nameserver(self, **behavior):
        self.serve_names()
        self.serve_names(FIRST_NAMESERVER, **behavior)
        self.resolver.write_text(f"nameserver {FIRST_NAMESERVER}\nnameserver {NAMESERVER}\n")

    def refusing_nameserver(self):
        self.first_nameserver(code=REFUSED)

    def failing_nameserver(self):
        self.first_nameserver(code=SERVFAIL)

    def silent_nameserver(self):
        self.first_nameserver(ignored=range(1 << 16))

    def slow_nameserver(self):
        self.first_nameserver(delay=3)

    def unanswered_ipv6_queries(self):
        Network().add_address("uplink", "2001:db8::1/64")
        self.serve_names(ignored=[28])

    def ipv6_only(self):
        sh("ip -4 address flush uplink")
        Network().add_address("uplink", "2001:db8::1/64")
        sh(f"ip -6 route add default via {EXTERNAL_6}")
        self.serve_names(EXTERNAL_6, addresses=[EXTERNAL, EXTERNAL_6])
        self.resolver.write_text(f"nameserver {EXTERNAL_6}\n")

    def broken_ipv6(self):
        Network().add_address("uplink", "2001:db8::1/64")
        self.machine.nft("table ip6 broken { chain in { type filter hook input priority 0; meta l4proto tcp drop; }; }")
        self.serve_names(addresses=[EXTERNAL_6, EXTERNAL])

    def proxy(self):
        """Only the proxy reaches the registry."""
        self.serve_names()
        self.machine.nft(
            "table inet closed { chain in { type filter hook input priority 0; iif eth0 tcp dport 443 drop; }; }"
        )
        config = sandbox.directory() / "tinyproxy.conf"
        config.write_text("Port 3128\nTimeout 600\nMaxClients 100\n")
        with self.machine.entered():
            subprocess.Popen(["tinyproxy", "-d", "-c", config], stdout=subprocess.DEVNULL)
        wait_for("the proxy", lambda: ":3128 " in self.machine.sh("ss -ltn"))
        self.env["https_proxy"] = f"http://{EXTERNAL}:3128"

    def distrust(self):
        self.serve_names()
        self.trusted.write_text(
            new_certificate(sandbox.directory() / "ca", "/CN=public").with_suffix(".crt").read_text()
        )

    def intercepted_tls(self):
        self.distrust()
        self.env["SSL_CERT_FILE"] = str(self.pem)

    def intercepted_tls_with_directory(self):
        self.distrust()
        run("openssl", "rehash", self.pem.parent)
        self.env["SSL_CERT_DIR"] = str(self.pem.parent)


RESOLVERS = ["systemd_resolved", *(f"{kind}_nameserver" for kind in ["refusing", "failing", "silent", "slow"])]
RESOLVERS += ["unanswered_ipv6_queries", "ipv6_only"]
NETWORKS = [*RESOLVERS, "broken_ipv6", "proxy", "intercepted_tls", "intercepted_tls_with_directory"]


@pytest.mark.parametrize("name, who", matrix(NETWORKS, [*USERS, "server"], ("refusing_nameserver", "rootless")))
def test_network(name, who):
    internet = Internet()
    getattr(internet, name)()
    if who == "server":
        server = Server()
        server.options["env"] = {**os.environ, **internet.env}
        api = server.start().api
        assert_image_runs(api, f"{NAME}/matrix:1")
    else:
        user = new_user(who)
        user.env.update(internet.env)
        assert_rule(user, f"https://{NAME}")
        api = user.api()
    if name in RESOLVERS:
        api.create(busybox_pod("client", container={"image": f"{NAME}/matrix:1"}))
        api.wait_ready("client")
        assert EXTERNAL in api.sh("client", f"busybox nslookup -type=a -timeout=15 {NAME}.")


FAILURES = {"distrust": ("not trusted", "SSL_CERT_FILE"), "no_nameserver": ("failed to resolve", "DNS")}


@pytest.mark.parametrize("name, who", matrix(FAILURES, ["rootless"]))
def test_why_names_the_cause_of_a_failed_pull(name, who):
    internet, user = Internet(), new_user(who)
    if name == "distrust":
        internet.distrust()
    user.skiff("up")
    user.api().wait("serviceaccount", "default")
    user.api().create(busybox_pod("app", container={"image": f"{NAME}/matrix:1"}))
    found = wait_for("the cause", lambda: re.search("failed to pull.*\n.*", user.skiff("why pod/app", ok=False).stdout))
    assert all(text in found[0] for text in FAILURES[name]) and "image name" not in found[0], found[0]
