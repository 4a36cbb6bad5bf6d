"""A user's local clusters share one image cache, and run what Podman has built. The registry is Debian's."""
import base64
import http.client
import http.server
import json
import os
import re
import shutil
import threading

import pytest

import debian
import sandbox
from api import Api
from common import run, wait_for
from images import Registry, busybox_rootfs, digest, directory, entry, layer, layer_of
from local_clusters import LocalUser
from manifests import busybox_pod
from networks import override_file, traffic
from pods import pull_secret, start_pods, wait_container

pytestmark = pytest.mark.long
UID = 12371
OPEN, CLOSED = "localhost:5001", "localhost:5002"
LOGIN = {"auths": {CLOSED: {"auth": base64.b64encode(b"ali:open sesame").decode()}}}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.server.is_down:
            return self.send_error(502)
        upstream = http.client.HTTPConnection("127.0.0.1", 5000)
        upstream.request(self.command, self.path, headers={"Accept": self.headers["Accept"] or "*/*"})
        response = upstream.getresponse()
        body, name = response.read(), self.path.rpartition("/")[2]
        self.server.requests.append((self.command, self.path))
        gate = self.server.gates.pop(name, None)
        self.send_response_only(response.status)
        for header in response.headers.items():
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(body[: len(body) // 2])
        if gate:
            gate.wait()
        self.wfile.write(body[len(body) // 2 :])

    do_HEAD = do_GET


class Gateway(http.server.ThreadingHTTPServer):
    """Is OPEN. Records the requests to the registry, and can stop a download halfway."""

    is_down = False

    def __init__(self):
        super().__init__(("127.0.0.1", 5001), Handler)
        self.registry, self.requests, self.gates = Registry(sandbox.directory()), [], {}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        """A client was killed."""

    def push(self, name, *entries):
        """Returns the image's own layer. It has the file /word."""
        own = layer(entry("word", name.encode()), *entries)
        self.registry.push(name, "1", ["sh"], [busybox_rootfs(), own])
        return own

    def stall(self, blob):
        """The next download of the blob goes on once the result is set."""
        return self.gates.setdefault(digest(blob), threading.Event())

    def downloads(self, blob):
        return sum(method == "GET" and path.endswith(digest(blob)) for method, path in self.requests)


@pytest.fixture(scope="module")
def hub():
    return Gateway()


@pytest.fixture(scope="module")
def user():
    debian.mount_over_host()
    user = LocalUser(UID, 3_200_000, 4_200_000)
    user.env.update(XDG_RUNTIME_DIR=str(user.home / "run"), STORAGE_DRIVER="vfs", BUILDAH_ISOLATION="chroot")
    user.run("mkdir", "-m700", "run")
    return user


@pytest.fixture(autouse=True)
def empty_cache(user):
    yield
    user.skiff("down --all")
    user.skiff("cache prune")
    assert not user.clusters.exists()


def up(user, name, flags=""):
    user.skiff(f"up {name} {flags}")
    return user.api(name)


def pod(name, image, policy="IfNotPresent", **spec):
    return busybox_pod(name, container={"image": image, "imagePullPolicy": policy}, **spec)


def word(api, name, image, policy="IfNotPresent", **spec):
    start_pods(api, pod(name, image, policy, **spec))
    return api.sh(name, "cat /word")


def failure(api, name, image, policy="IfNotPresent"):
    api.create(pod(name, image, policy))
    status = wait_container(api, name, lambda s: s.get("imageID") or "Pull" in s["state"]["waiting"]["reason"])
    assert not status.get("imageID"), "the pod got the image"
    return status["state"]["waiting"]["message"]


def cached(user, blob):
    return user.clusters / ".image-cache/layers" / digest(blob).removeprefix("sha256:")


def test_a_layer_is_downloaded_once_and_outlives_its_clusters(user, hub):
    own, image = hub.push("once", entry("padding", bytes(8 << 20))), f"{OPEN}/once:1"
    one, two = up(user, "one", "--nodes 2"), up(user, "two", "--share-home none")
    gate = hub.stall(own)
    for api, node in (one, "node-1"), (one, "node-2"), (two, "node-1"):
        api.create(pod(node, image, nodeName=node))
    for api, node in (one, "node-1"), (one, "node-2"), (two, "node-1"):
        api.wait_event(node, "Pulling")
    gate.set()
    for api, node in (one, "node-1"), (one, "node-2"), (two, "node-1"):
        api.wait_ready(node)
    inode = (cached(user, own) / "word").stat().st_ino
    two.sh("node-1", "echo changed > /word; busybox chmod 0 /padding; busybox rm /www/index.html")
    assert one.sh("node-2", "cat /word /www/index.html") == "oncebusybox says hello\n"
    assert not list(user.clusters.glob("*/node-*/images/layers/*")) + list(user.clusters.glob("*/*/images/packed/*"))
    user.skiff("down --all")

    hub.requests.clear()
    three = up(user, "three")
    assert word(three, "again", image) == "once" and (cached(user, own) / "word").stat().st_ino == inode
    assert hub.downloads(own) == 0 and not any(m == "GET" and "/manifests/" in path for m, path in hub.requests)
    hub.push("sibling")
    assert word(three, "sibling", f"{OPEN}/sibling:1") == "sibling" and hub.downloads(busybox_rootfs()) == 0

    (cached(user, own) / "word").write_text("damaged")
    assert word(up(user, "four"), "repaired", image) == "once" and hub.downloads(own) == 1
    assert word(up(user, "apart", "--image-cache=false"), "own", image) == "once" and hub.downloads(own) == 2
    assert "cannot be changed" in user.refused("up apart --image-cache")


def test_knowing_a_digest_gives_no_access(user, hub, tmp_path, monkeypatch):
    closed, secret, image = Registry(tmp_path, 5002, closed=True), layer_of(word=b"secret"), f"{CLOSED}/private:1"
    closed.push("private", "1", ["sh"], [busybox_rootfs(), secret])
    login = user.write(".docker/config.json", json.dumps(LOGIN))
    owner = up(user, "owner")
    assert word(owner, "private", image) == "secret"
    imported = layer_of(word=b"imported")
    user.load(imported, name="imported:1")
    other = up(user, "other", "--logins=false")
    assert "denied" in failure(other, "anonymous", image)
    for name, blob in ("forged", secret), ("forged-import", imported):
        hub.registry.push(name, "1", ["sh"], [busybox_rootfs(), blob])
        hub.registry.lose_blob(blob)
        assert digest(blob) in failure(other, name, f"{OPEN}/{name}:1")
    closed.lose_blob(secret)
    other.create(pull_secret("login", CLOSED))
    assert word(other, "entitled", image, imagePullSecrets=[{"name": "login"}]) == "secret"
    assert "denied" in failure(other, "afterwards", image)

    # Without a registry, the cache gives a name its last meaning, to those who could have pulled it then.
    public = hub.registry.push("offline", "1", ["sh"], [busybox_rootfs(), layer_of(word=b"public")])
    assert word(owner, "public", f"{OPEN}/offline:1") == "public"
    closed.stop()
    monkeypatch.setattr(hub, "is_down", True)
    offline = up(user, "offline", "--logins=false")
    assert "502" in failure(offline, "always", f"{OPEN}/offline:1", "Always")
    assert word(offline, "public", f"{OPEN}/offline:1") == "public"
    offline.wait_event("public", "UsingCachedImage", "502")
    assert offline.get("pod", "public")["status"]["containerStatuses"][0]["imageID"].endswith(public)
    assert "refused" in failure(offline, "anonymous", image)
    offline.create(pull_secret("login", CLOSED))
    assert word(offline, "entitled", image, imagePullSecrets=[{"name": "login"}]) == "secret"
    assert "refused" in failure(offline, "afterwards", image)
    login.unlink()


@pytest.mark.full
def test_only_layers_that_nothing_uses_are_removed(user, hub):
    layers = {name: hub.push(name, entry("padding", bytes(1 << 20))) for name in ("saved", "stopped", "old", "new")}

    def kept():
        return [name for name, blob in layers.items() if cached(user, blob).exists()]

    api = up(user, "one")
    assert word(api, "saved", f"{OPEN}/saved:1") == "saved"
    user.skiff("save one")
    api.delete("pod", "saved")
    wait_for("the removal", lambda: user.skiff(f"image rm {OPEN}/saved:1", ok=False).returncode == 0)
    user.skiff(f"image pull {OPEN}/stopped:1")
    user.skiff("stop one")
    up(user, "two")
    for name in "old", "new":
        user.skiff(f"image pull {OPEN}/{name}:1")
    user.skiff(f"image rm {OPEN}/old:1")
    user.skiff("cache limit 3Mi")
    assert kept() == list(layers) and "Unused:    1 layer" in user.skiff("cache status").stdout
    user.skiff("cache limit 1500Ki")
    user.skiff(f"image rm {OPEN}/new:1")
    wait_for("the limit to be applied", lambda: kept() == ["saved", "stopped", "new"])
    index = user.clusters / "one/node-1/images/index.json"
    text = index.read_text()
    index.write_text("damaged")
    assert "images of one" in user.refused("cache prune") and len(kept()) == 3
    index.write_text(text)
    user.skiff("cache prune")
    assert kept() == ["saved", "stopped"]

    hub.requests.clear()
    user.skiff("clone one copy")
    assert not list(user.clusters.glob("**/images/layers/*"))
    user.skiff("export one one.skiff")
    user.skiff("down one two")
    assert user.api("copy").sh("saved", "cat /word") == "saved"
    user.skiff("cache limit 0")
    user.skiff("down copy")
    assert kept() == []
    user.skiff("clone one.skiff foreign")
    assert user.api("foreign").sh("saved", "cat /word") == "saved" and not hub.requests
    assert kept() == [], "a file has put its layers into the cache"
    assert [file.stat().st_nlink for file in user.clusters.glob("**/images/layers/*/word")] == [1, 1]
    (user.clusters / ".image-cache/limit").unlink()


@pytest.mark.parametrize("command", ["down", pytest.param("pause", marks=pytest.mark.full)])
def test_a_cluster_that_stops_during_a_download_harms_no_other(user, hub, command):
    own, image = hub.push(command, entry("padding", bytes(4 << 20))), f"{OPEN}/{command}:1"
    one, two = up(user, "one"), up(user, "two")
    gate = hub.stall(own)
    one.create(pod("first", image))
    wait_for("the download", lambda: hub.downloads(own) and cached(user, busybox_rootfs()).exists())
    prune = user.spawn("cache prune")  # no index lists the first layer yet
    two.create(pod("second", image))
    two.wait_event("second", "Pulling")
    user.skiff(f"{command} one")
    two.wait_ready("second")
    gate.set()
    if command == "pause":
        user.skiff("resume one")
        one.wait_ready("first")
    prune.communicate()
    user.skiff("cache prune")
    assert two.sh("second", "cat /word /www/index.html") == f"{command}busybox says hello\n"
    assert not os.listdir(user.clusters / ".image-cache/ingest")


@pytest.mark.full
def test_the_cache_is_kept_between_ci_runs(user, hub):
    hidden = layer(entry("www/.wh..wh..opq"), entry("bin/.wh.wget"), directory("home", uid=1000), entry("word", b"ci"))
    hub.registry.push("ci", "1", ["sh"], [busybox_rootfs(), hidden])
    assert word(up(user, "first"), "ci", f"{OPEN}/ci:1") == "ci"
    user.skiff("down first")
    user.skiff("cache export cache.skiff")
    assert "Removed 0 " not in user.skiff("cache prune").stdout and not user.clusters.exists()
    assert "not written by skiff" in user.refused("cache import .kube/config")
    for runner in user, LocalUser():
        runner.skiff("cache import", user.home / "cache.skiff")
        api = up(runner, "second")
        assert word(api, "ci", f"{OPEN}/ci:1") == "ci" and hub.downloads(hidden) == 1
        assert api.sh("ci", "ls /www; ls /bin/wget 2> /dev/null; busybox stat -c %u /home") == "1000\n"
        runner.skiff("down second")


def build(user, version, *names):
    user.write("app/busybox.tar", "").write_bytes(busybox_rootfs())
    user.write("app/word", version)
    user.write("app/Containerfile", "FROM scratch\nADD busybox.tar /\nCOPY --chown=1000 word /\n")
    user.run("podman", "build", "-q", *(f"--tag={name}" for name in names), "app")


needs_podman = pytest.mark.skipif(not shutil.which("podman"), reason="needs podman")


@needs_podman
def test_what_podman_builds_runs_without_a_load_step(user, hub):
    api = up(user, "one", f"--nodes 2 -- --default-registry={OPEN}")
    build(user, "first", "shop", "example.com/operator:v1")
    assert word(api, "first", "shop", "Always", nodeName="node-2") == "first"
    api.wait_event("first", "Loaded", "podman")
    assert word(api, "operator", "example.com/operator:v1", "Never") == "first"
    for name, version in ("second", "second"), ("reverted", "first"):  # the last has its earlier creation time
        build(user, version, "shop")
        assert word(api, name, "shop", nodeName="node-2") == version
    assert api.sh("second", "cat /word") == "second"
    assert word(api, "unchanged", "shop") == "first"
    assert "Loaded" not in [e["reason"] for e in api.list("event", fieldSelector="involvedObject.name=unchanged")]

    # What the user imports stays until it is removed, and what Podman has pulled counts too.
    user.load(layer_of(word=b"imported"), name="shop:latest")
    build(user, "later", "shop")
    assert word(api, "imported", "shop") == "imported"
    api.delete("pod", "imported")
    wait_for("the removal", lambda: user.skiff("image rm shop", ok=False).returncode == 0)
    assert word(api, "later", "shop") == "later"
    hub.push("pulled")
    user.run("podman", "pull", "-q", "--tls-verify=false", "localhost:5000/pulled:1")
    assert word(api, "pulled", "localhost:5000/pulled:1", "Never") == "pulled"

    user.skiff("down one")
    wrapper = '#!/bin/sh\necho "$@" >> ~/calls\n[ "$1" = save ] && echo no space >&2 && exit 1\n'
    user.write("bin/podman", wrapper + f'exec {shutil.which("podman")} "$@"\n', 0o755)
    user.skiff(f"up two -- --default-registry={OPEN}", env={**user.env, "PATH": f"{user.home}/bin:{user.env['PATH']}"})
    assert word(user.api("two"), "cached", "shop", "Never") == "later"
    start_pods(user.api("two"), *(pod(f"replica-{i}", "shop") for i in range(3)))
    assert (user.home / "calls").read_text().count("image inspect") == 1
    build(user, "third", "shop")
    user.api("two").create(pod("failed", "shop"))
    user.api("two").wait_event("failed", "FailedToLoadImage", "no space")
    assert "not present" in failure(up(user, "closed", "--logins=false"), "shop", "shop", "Never")


@needs_podman
@pytest.mark.full
def test_old_builds_free_their_space(user):
    api = up(user, "one")
    for version in "old", "new":
        build(user, version, f"shop:{version}")
        assert word(api, version, f"shop:{version}") == version
    user.load(layer_of(word=b"imported"), name="imported:1")
    api.delete("pod", "old")
    wait_for("the removal", lambda: user.skiff("image prune") and "shop:old" not in user.skiff("image ls").stdout)
    user.skiff("cache prune")
    assert sorted(file.read_text() for file in user.clusters.glob(".image-cache/layers/*/word")) == ["imported", "new"]
    assert word(api, "again", "shop:old", "Never") == "old"


@needs_podman
@pytest.mark.full
def test_a_cluster_with_kinds_node_names_gets_builds_on_request(user):
    user.run("ln", "-sf", user.binary, "kind")
    user.run(user.home / "kind", "create", "cluster")
    user.skiff("stop kind")
    user.skiff("up kind --logins")
    build(user, "kind", "shop:kind")
    assert word(Api.from_kubeconfig(user.config, "kind-kind"), "shop", "shop:kind", "Never") == "kind"


@needs_podman
@pytest.mark.full
def test_layers_get_their_owners_once_there_are_subordinate_ids(user, hub):
    own = hub.push("owners", directory("home", uid=1000))
    hub.registry.push("above", "1", ["sh"], [busybox_rootfs(), own, layer(entry("home/file"), entry("word", b"up"))])
    build(user, "built", "built:1")
    ranges = open("/etc/subuid").read()
    override_file("/etc/subuid", "")
    images = {"owners": f"{OPEN}/owners:1", "above": f"{OPEN}/above:1", "built": "built:1"}
    paths = {"owners": "/home", "above": "/home", "built": "/word"}

    def owners(api, suffix):
        start_pods(api, *(pod(name + suffix, image) for name, image in images.items()))
        return {api.sh(name + suffix, f"busybox stat -c %u {path}").strip() for name, path in paths.items()}

    assert owners(up(user, "shared"), "") == {"0"}
    up(user, "apart", "--image-cache=false")
    user.skiff(f"image pull {images['owners']}")
    override_file("/etc/subuid", ranges)
    before = hub.downloads(busybox_rootfs())
    user.skiff("stop --all")
    assert owners(up(user, "shared"), "-again") == {"1000"}
    api = up(user, "apart")
    start_pods(api, pod("apart", images["owners"]))
    assert api.sh("apart", "busybox stat -c %u /home") == "1000\n" and hub.downloads(busybox_rootfs()) == before


@pytest.mark.full
def test_owners_that_0_1_0_lost_are_repaired_once_the_registry_answers(user, hub, monkeypatch):
    hub.push("old", directory("home", uid=1000))
    ranges, image = open("/etc/subuid").read(), f"{OPEN}/old:1"
    override_file("/etc/subuid", "")
    up(user, "old", "--image-cache=false")
    user.skiff(f"image pull {image}")
    user.skiff("stop old")
    override_file("/etc/subuid", ranges)
    store = user.clusters / "old/node-1/images"  # remove what 0.1.0 did not record
    added = r',"(lost|records)Owners":true|,"checksum":"[^"]*"'
    (store / "index.json").write_text(re.sub(added, "", (store / "index.json").read_text()))
    for path in (store / "layers").iterdir():
        for name in filter(lambda name: name.endswith("lost-owners"), os.listxattr(path)):
            os.removexattr(path, name)
    hub.push("old", entry("the-tag-has-moved"))
    for name, owner in ("offline", "0\n"), ("online", "1000\n"):
        monkeypatch.setattr(hub, "is_down", name == "offline")
        api = up(user, "old")
        assert word(api, name, image) == "old" and api.sh(name, "busybox stat -c %u /home") == owner
        user.skiff("stop old")


@needs_podman
def test_sudo_uses_the_logins_and_images_of_its_caller(user, tmp_path, request):
    def sudo(line):
        env = {"HOME": str(tmp_path), "PATH": os.environ["PATH"], "SUDO_UID": str(UID)}
        env.update({name: user.env[name] for name in ("STORAGE_DRIVER", "XDG_DATA_HOME", "XDG_RUNTIME_DIR")})
        return user.skiff(line, env={**env, "SKIFF_CLUSTERS": str(tmp_path / "root")}, user=0, group=0)

    closed = Registry(tmp_path, 5003, closed=True)
    for name in "file", "helper":
        closed.push(name, "1", ["sh"], [busybox_rootfs(), layer_of(word=name.encode())])
    sudo("up rooted")
    request.addfinalizer(lambda: sudo("down rooted"))
    api = user.api("rooted")
    login = user.write(".docker/config.json", json.dumps(LOGIN).replace(CLOSED, "localhost:5003"))
    assert word(api, "file", "localhost:5003/file:1") == "file"
    answer = json.dumps({"Username": "ali", "Secret": "open sesame"})
    user.write(".local/bin/docker-credential-vault", f"#!/bin/sh\nid -u > ~/ran-as; echo '{answer}'\n", 0o755)
    login.write_text('{"credsStore": "vault"}')
    assert word(api, "helper", "localhost:5003/helper:1") == "helper"
    assert run("cat", user.home / "ran-as").stdout.split() == [str(UID)]
    login.unlink()
    build(user, "mine", "mine:1")
    assert word(api, "mine", "mine:1", "Never") == "mine"


@pytest.mark.full
def test_why_shows_the_progress_of_a_long_pull(user, hub):
    gate = hub.stall(hub.push("long", entry("padding", bytes(8 << 20))))
    api = up(user, "one")
    api.create(pod("long", f"{OPEN}/long:1"))
    wait_for("the progress", lambda: re.search(r"long:1: [3-7].\d of \d+.\d MB", user.skiff("why long").stdout))
    gate.set()
    api.wait_ready("long")
    assert "shows no problem" in user.skiff("why long").stdout


@pytest.mark.full
@pytest.mark.parametrize("cluster", ["one", "two"])
def test_why_shows_the_progress_of_a_download_that_another_pull_makes(user, hub, cluster):
    own = hub.push(f"shared-{cluster}", entry("padding", bytes(8 << 20)))
    hub.registry.push(f"alias-{cluster}", "1", ["sh"], [busybox_rootfs(), own])
    apis, gate = {name: up(user, name) for name in sorted({"one", cluster})}, hub.stall(own)
    apis["one"].create(pod("first", f"{OPEN}/shared-{cluster}:1"))
    wait_for("the download", lambda: hub.downloads(own))
    claim = user.clusters / ".image-cache/claims" / digest(own).removeprefix("sha256:")
    with traffic(lambda: os.utime(claim), None, pause=0.05):  # the other cluster would take over a download that stalls
        apis[cluster].create(pod("second", f"{OPEN}/alias-{cluster}:1"))
        wait_for("the progress", lambda: re.search(r"alias-\w+:1: [3-7].\d of", user.skiff("why second").stdout))
        assert hub.downloads(own) == 1
    gate.set()
    apis[cluster].wait_ready("second")
