"""Which image a pod of a local cluster runs: its last one, the registry's, a loaded one or the engine's."""
import http.server
import itertools
import json
import threading

import pytest

import sandbox
from api import Api
from common import wait_for
from images import Registry, busybox_rootfs, digest, docker_archive, image_config, layer_of
from local_clusters import LocalUser
from manifests import busybox_pod
from pods import container_status, mounted, start_pods, wait_container

# Has the files that build() writes, and hangs while the file "hangs" exists. With "hang-at-save", a save creates that.
DOCKER = r"""#!/bin/sh
for name; do :; done
file=~/engine/$(echo "$name" | tr / _)
[ "$1" = save ] && [ -e ~/hang-at-save ] && mv ~/hang-at-save ~/hangs
while [ -e ~/hangs ]; do sleep 0.1; done
[ -e "$file.json" ] || { echo "Error: No such image: $name" >&2; exit 1; }
if [ "$1" = save ]; then cat "$file.tar"; else cat "$file.json"; fi
"""
UNTIL_TOLD = "until [ -e /tmp/exit ]; do sleep 0.1; done"
numbers = itertools.count()


class Refusal(http.server.BaseHTTPRequestHandler):
    """Answers /v2/STATUS/... with that status. For 200, a tag has a digest, but its manifest is missing."""

    def do_HEAD(self):
        status = int(self.path.split("/")[2] or 200)
        self.send_response(404 if "sha256" in self.path else status)
        self.send_header("Docker-Content-Digest", digest(b""))
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_GET = do_HEAD


@pytest.fixture(scope="module")
def hub():
    """The mirror of Docker Hub. Refusal is on port 5001."""
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 5001), Refusal)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return Registry(sandbox.directory())


@pytest.fixture(scope="module")
def user():
    user = LocalUser()
    user.write("bin/docker", DOCKER, 0o755)
    user.env.update(PATH=f"{user.home}/bin:{user.env['PATH']}", DOCKER_HOST=f"unix://{user.home}/no-daemon")
    return user


@pytest.fixture(scope="module")
def cluster(user, hub):
    user.write("registries.yaml", 'mirrors: {docker.io: {endpoint: ["http://localhost:5000"]}}')
    user.skiff("up --nodes 2 --registries registries.yaml -- --disable-default-registry-endpoint")


@pytest.fixture
def api(user, cluster):
    return user.api()


def layers(text):
    return [busybox_rootfs(), layer_of(word=text.encode())]


def image_id(text):
    return digest(image_config(layers(text), ["sh"]))


def build(user, name, text, **details):
    """Gives the engine an image with the file /word. If the cache knows that text, no cluster asks for the archive."""
    description = json.dumps([{"Id": image_id(text), "RepoTags": [name], **details}])
    for key in name.replace("/", "_"), image_id(text):
        user.write(f"engine/{key}.json", description)
        docker_archive(user.write(f"engine/{key}.tar", ""), name, ["sh"], layers=layers(text))


def load(user, name, text):
    build(user, name, text)
    user.skiff("image load --cluster default", name)


def pod(image, policy="IfNotPresent", node="node-2"):
    return busybox_pod(f"pod{next(numbers)}", UNTIL_TOLD, {"image": image, "imagePullPolicy": policy}, nodeName=node)


def start(api, manifest):
    start_pods(api, manifest)
    return manifest["metadata"]["name"]


def word(api, *args):
    name = start(api, pod(*args))
    text = api.sh(name, "cat /word")
    api.delete("pod", name, wait=False)
    return text


def failure(api, *args):
    manifest = pod(*args)
    api.create(manifest)
    name = manifest["metadata"]["name"]
    status = wait_container(api, name, lambda s: s.get("imageID") or "Pull" in s["state"]["waiting"]["reason"])
    assert not status.get("imageID"), "the pod got an image"
    return name


def wait_restart(api, name, count):
    wait_container(api, name, lambda status: status["restartCount"] >= count and status["ready"])


def test_a_load_fixes_the_tag_until_the_next_one(user, api, hub):
    build(user, "fixed:1", "built")
    assert word(api, "fixed:1") == "built"
    user.skiff("image load --cluster default fixed:1")  # the image that the cluster has already
    build(user, "fixed:1", "another branch")
    hub.push("library/fixed", "1", ["sh"], layers("pushed"))
    assert word(api, "fixed:1", "Always", "node-1") == "pushed"
    assert word(api, "fixed:1", "Never") == word(api, "docker.io/library/fixed:1", "Never", "node-1") == "built"
    load(user, "docker.io/library/fixed:1", "qualified")
    assert word(api, "fixed:1") == "qualified"
    user.skiff("image pull --cluster default fixed:1")
    assert word(api, "fixed:1") == word(api, "fixed:1", "Never", "node-1") == "pushed"


def test_always_asks_the_registry_and_other_policies_the_engine(user, api, hub):
    build(user, "acme/api:latest", "old", RepoDigests=["acme/api@" + digest(b"")])  # as after docker pull
    assert word(api, "acme/api", "Never") == "old"
    manifest = hub.push("acme/api", "latest", ["sh"], layers("new"))
    assert word(api, "acme/api", "Always") == word(api, f"acme/api@{manifest}") == "new"
    build(user, "acme/api:latest", "rebuilt")
    assert word(api, "acme/api") == "rebuilt"


@pytest.mark.parametrize(
    "name, type",
    [
        ("localhost:5001/401:1", "Normal"),
        ("localhost:5001/503:1", "Warning"),
        pytest.param("localhost:5001/403:1", "Normal", marks=pytest.mark.full),
        pytest.param("localhost:5001/404:1", "Normal", marks=pytest.mark.full),
        pytest.param("localhost:5001/429:1", "Warning", marks=pytest.mark.full),
        pytest.param("localhost/podman:latest", "Warning", marks=pytest.mark.full),
        pytest.param("unpublished:latest", "Normal", marks=pytest.mark.full),
    ],
)
def test_a_local_image_stands_in_for_a_registry_that_has_none(user, api, name, type):
    for supply, source in (build, "host's"), (load, "loaded"):
        supply(user, name, source)
        started = start(api, pod(name, "Always"))
        assert api.sh(started, "cat /word") == source
        assert api.wait_event(started, "UsingLocalImage", source)["type"] == type
        api.delete("pod", started, wait=False)


def test_no_image_stands_in_for_one_that_is_known_to_differ(user, api):
    load(user, "localhost:5001/200:1", "loaded")
    api.delete("pod", failure(api, "localhost:5001/200:1", "Always"))
    build(user, "foreign:1", "foreign", Os="linux", Architecture="s390x")
    foreign = failure(api, "foreign:1", "Never")
    api.wait_event(foreign, "NotLoaded", "linux/s390x")
    build(user, "broken:1", "earlier")
    assert word(api, "broken:1") == "earlier"
    build(user, "broken:1", "broken")
    user.write(f"engine/{image_id('broken')}.tar", "no archive")
    broken = failure(api, "broken:1", "Never")
    assert "ingest" not in api.wait_event(broken, "FailedToLoadImage")["message"]
    for name in foreign, broken:  # or they would keep calling the engine
        api.delete("pod", name)


def with_everything(image):
    """Its init container, its container and its image volume have this image."""
    manifest = pod(image, "Always")
    spec, shared = manifest["spec"], mounted("/shared", "shared")
    spec["volumes"] = [{"name": "v", "image": {"reference": image}}, {"name": "shared", "emptyDir": {}}]
    spec["containers"][0]["volumeMounts"] = [mounted(), shared]
    copy = ["sh", "-c", "cat /word > /shared/word"]
    spec["initContainers"] = [{"name": "init", "image": image, "command": copy, "volumeMounts": [shared]}]
    return manifest


def words(api, name):
    return api.sh(name, "cat /word /v/word /shared/word")


def test_a_restarted_container_keeps_its_images(user, api, hub):
    build(user, "crash:latest", "1")
    name = start(api, with_everything("crash:latest"))
    load(user, "crash:latest", "2")
    hub.push("library/crash", "latest", ["sh"], layers("3"))
    api.sh(name, "echo > /tmp/exit; true", ok=False)
    wait_restart(api, name, 1)
    assert words(api, name) == "111"
    api.patch("pod", name, {"spec": {"containers": [{"name": "box", "image": "skiff/demo"}]}}, type="strategic")
    wait_container(api, name, lambda status: "skiff/demo" in status["image"])
    api.delete("pod", name, wait=False)


@pytest.mark.full
def test_the_pods_of_a_stopped_node_keep_their_images(user, api):
    def present():
        return {image["id"] for image in json.loads(user.skiff("image ls --cluster default -o json").stdout)["items"]}

    build(user, "node:latest", "a")
    name = start(api, with_everything("node:latest"))
    wait_container(api, name, lambda status: status["ready"])
    user.skiff("node stop --cluster default node-2 --force")
    for text in "b", "c":
        load(user, "node:latest", text)
    wait_for("the replaced image to go", lambda: image_id("b") not in present(), 60)
    user.skiff("image prune --cluster default")
    user.skiff("node start --cluster default node-2")
    wait_restart(api, name, 1)
    assert words(api, name) == "aaa"
    user.skiff("stop default")
    user.skiff("start default")
    wait_restart(user.api(), name, 2)
    assert words(user.api(), name) == "aaa"


@pytest.mark.full
def test_a_save_keeps_its_images(user, hub):
    user.skiff("up saved")
    hub.push("pulled", "1", ["sh"], layers("saved"))
    build(user, "built:1", "saved")
    images = "built:1", "localhost:5000/pulled:1"
    pods = [pod(image, node="node-1") for image in images] + [pod(images[1], "Always", "node-1")]
    names = [start(user.api("saved"), manifest) for manifest in pods]
    user.skiff("save saved")
    hub.push("pulled", "1", ["sh"], layers("pushed"))
    for image in images:
        build(user, image, "later")
        assert word(user.api("saved"), image, "IfNotPresent", "node-1") == "later"
    user.skiff("reset saved --yes")
    user.skiff("clone saved copy")
    for api in user.api("saved"), user.api("copy"):
        assert [api.sh(name, "cat /word") for name in names] == ["saved"] * 3
        assert [word(api, image, "IfNotPresent", "node-1") for image in images] == ["saved"] * 2
    user.skiff("down saved copy")


@pytest.mark.full
def test_an_engine_that_hangs_is_waited_for_once(user, api):
    """The script counts its calls: the first runs out of time, and one more watches for the recovery."""
    build(user, "hang:1", "before")
    assert word(api, "hang:1") == "before"
    user.write("bin/docker", DOCKER.replace("while", "echo $name >> ~/calls; while"), 0o755)
    hangs = user.write("hangs", "")
    for _ in range(4):
        name = start(api, pod("hang:1"))
        api.wait_event(name, "FailedToLoadImage", "docker does not respond")
        assert container_status(api.get("pod", name))["imageID"] == image_id("before")
    assert (user.home / "calls").read_text().count("hang:1") < 4
    build(user, "hang:1", "after")
    hangs.unlink()
    wait_for("the recovery", lambda: word(api, "hang:1") == "after")


@pytest.mark.full
def test_an_engine_that_hangs_during_a_copy_releases_its_pods(user, api):
    build(user, "copy:1", "copied")
    assert word(api, "copy:1") == "copied"
    build(user, "copy:1", "interrupted")
    user.write("hang-at-save", "")
    pods = [pod("copy:1"), pod("copy:1", node="node-1")]
    for manifest in pods:
        api.create(manifest)
    for name in (manifest["metadata"]["name"] for manifest in pods):
        api.wait_event(name, "Loading", "Waiting for image")
        wait_for("the pod", lambda: api.get("pod", name)["status"]["phase"] == "Running", 90)
        api.wait_event(name, "FailedToLoadImage", "docker does not respond")
        assert api.sh(name, "cat /word") == "copied"
    (user.home / "hangs").unlink()
    wait_for("the recovery", lambda: word(api, "copy:1") == "interrupted")


def test_a_cluster_of_kind_takes_only_what_is_loaded(user):
    user.run("ln", "-f", user.binary, "kind")
    user.run(user.home / "kind", "create", "cluster")
    api, args = Api.from_kubeconfig(user.config, "kind-kind"), ("kind:1", "Never", "kind-control-plane")
    build(user, "kind:1", "loaded")
    failure(api, *args)
    user.run(user.home / "kind", "load", "docker-image", "kind:1")
    assert word(api, *args) == "loaded"
    user.run(user.home / "kind", "delete", "cluster")
