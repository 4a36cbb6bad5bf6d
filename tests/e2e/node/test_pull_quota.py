"""Docker Hub counts each GET of a manifest. A gateway in front of Debian's docker-registry records the requests,
and adds that limit and the quirks of other registries."""
import http.client
import http.server
import json
import shutil
import threading

import pytest

import sandbox
from images import INDEX, MANIFEST, Registry, busybox_rootfs, digest, entry, image_config, layer, layer_of
from manifests import busybox_pod
from pods import pull_secret, wait_container

HEAD, GET, BLOB = "HEAD manifests", "GET manifests", "GET blobs"


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        gateway, kind = self.server, f"{self.command} {self.path.split('/')[-2]}"
        upstream = http.client.HTTPConnection("127.0.0.1", 5000)
        upstream.request(self.command, self.path, headers={"Accept": self.headers["Accept"] or "*/*"})
        response = upstream.getresponse()
        status, headers, body = response.status, {**response.headers, **gateway.headers}, response.read()
        if kind in gateway.protected and not self.headers["Authorization"]:
            status, headers, body = 401, {"WWW-Authenticate": 'Basic realm="test"'}, b""
        elif self.path != "/v2/":
            gateway.requests.append(kind)
            if kind in gateway.refusals:
                status, headers, body = gateway.refusals[kind], {}, b'{"errors": [{"message": "the reason"}]}'
        if status is None:
            return  # closes the connection
        if first := int(self.headers.get("Range", "bytes=0-")[6:-1]):
            status, body = 206, body[first:]
            headers["Content-Length"] = str(len(body))
        body = body[: gateway.break_after]
        self.send_response_only(status)
        for name, value in headers.items():
            if value:
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body if self.command == "GET" else b"")

    do_HEAD = do_GET


class Gateway(http.server.ThreadingHTTPServer):
    """Has a repository of its own, whose tag "latest" is an index."""

    break_after = None  # bytes of a body

    def __init__(self, node, registry):
        super().__init__(("127.0.0.1", 0), Handler)
        self.node, self.registry, self.host = node, registry, f"127.0.0.1:{self.server_port}"
        self.repository = f"app{self.server_port}"
        self.name = f"{self.host}/{self.repository}"
        self.requests, self.refusals, self.headers, self.protected = [], {}, {}, []
        self.push("one")
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def push(self, word, **annotations):
        self.layers = [busybox_rootfs(), layer_of(word=word.encode(), name=self.name.encode())]
        self.manifest = self.registry.push(self.repository, "amd64", ["true"], self.layers)
        platform = {"os": "linux", "architecture": "amd64"}
        child = {"mediaType": MANIFEST, "digest": self.manifest, "size": 1, "platform": platform}
        index = json.dumps({"schemaVersion": 2, "mediaType": INDEX, "manifests": [child], "annotations": annotations})
        self.registry.call("PUT", f"/v2/{self.repository}/manifests/latest", index, INDEX)
        self.index = digest(index.encode())

    def pull(self, suffix="", error=None):
        """Returns the requests that it took."""
        self.requests = []
        result = self.node.skiff("image", "pull", self.name + suffix, ok=not error)
        assert not error or error in result.stderr
        return self.requests

    def run(self, **spec):
        return self.node.run_script(self.name, "cat /word", spec=spec, imagePullPolicy="Always")

    def refuses_pod(self, api):
        name = api.create(busybox_pod(self.repository, "true", {"image": self.name}))["metadata"]["name"]
        status = wait_container(api, name, lambda s: s.get("imageID") or "Pull" in s["state"]["waiting"]["reason"])
        return not status.get("imageID")


@pytest.fixture(scope="module")
def registry():
    return Registry(sandbox.directory())


@pytest.fixture
def hub(server, registry):
    return Gateway(server, registry)


@pytest.mark.isolated
def test_a_cached_image_starts_at_the_limit_also_after_a_restart(server, hub):
    assert hub.pull().count(GET) == 2
    server.stop()
    server.start_node()
    hub.refusals, hub.requests = {GET: 429}, []
    assert hub.run() == "one"
    assert hub.requests == [HEAD]


def test_other_references_to_the_same_content(hub):
    hub.pull()
    for suffix in "@" + hub.index, "@" + hub.manifest, ":amd64":
        assert hub.pull(suffix) == [HEAD]


def test_a_moved_tag_fetches_only_what_changed(hub):
    hub.pull()
    hub.push("one", only="the index changes")
    assert hub.pull() == [HEAD, GET]
    hub.push("two")
    assert hub.pull() == [HEAD, GET, GET, BLOB, BLOB]
    assert hub.run() == "two"
    hub.push("one")
    assert hub.pull() == [HEAD]
    assert hub.run() == "one"


@pytest.mark.parametrize(
    "refusals, headers", [({HEAD: 405}, {}), ({HEAD: 501}, {}), ({}, {"Docker-Content-Digest": ""})]
)
def test_get_takes_the_place_of_a_useless_head(hub, refusals, headers):
    hub.pull()
    hub.refusals, hub.headers = refusals, headers
    assert hub.pull() == [HEAD, GET]


def test_a_failed_head_fails_the_pull(hub):
    hub.pull()
    for status, error, requests in (
        (404, "not found", [HEAD]),
        (403, "the reason", [HEAD, GET]),
        (429, "429", [HEAD] * 5),
        (503, "503", [HEAD] * 2),
        (None, "closed the connection", [HEAD] * 5),
    ):
        hub.refusals = {HEAD: status, GET: status}
        assert hub.pull(error=error) == requests


def test_a_download_goes_on_as_long_as_it_advances(hub):
    hub.break_after = 1500
    hub.registry.push(hub.repository, "pieces", ["true"], [layer_of(word=hub.name.encode())])
    assert hub.pull(":pieces").count(BLOB) == 1 + 7


def test_an_archive_without_a_manifest_needs_it_once(server, hub):
    server.load(hub.layers[1], name=hub.name)
    assert hub.pull() == [HEAD, GET, GET]
    assert hub.pull() == [HEAD]


def test_an_oci_archive_needs_nothing(server, registry, hub, tmp_path):
    digests = hub.index, hub.manifest, *map(digest, [image_config(hub.layers, ["true"]), *hub.layers])
    blobs = [entry("blobs/" + one.replace(":", "/"), registry.blob_file(one).read_bytes()) for one in digests]
    listed = {"digest": hub.index, "size": 1, "annotations": {"io.containerd.image.name": hub.name}}
    index = entry("index.json", json.dumps({"schemaVersion": 2, "manifests": [listed]}).encode())
    (tmp_path / "oci.tar").write_bytes(layer(index, *blobs))
    server.skiff("image", "import", tmp_path / "oci.tar")
    assert hub.pull() == [HEAD]


def test_damage_is_repaired(server, hub):
    hub.pull()
    (server.data / "images/blobs" / digest(image_config(hub.layers, ["true"])).replace(":", "/")).write_text("{}")
    assert hub.pull() == [HEAD, BLOB]
    shutil.rmtree(server.data / "images/layers" / digest(hub.layers[1]).removeprefix("sha256:"))
    assert hub.pull() == [HEAD, GET, GET, BLOB]
    assert hub.run() == "one"


def test_a_digest_does_not_open_a_private_image(server, registry, api, hub):
    hub.protected = [HEAD, GET, BLOB]
    server.api.create(pull_secret("key", hub.host))
    for _ in range(2):
        hub.requests = []
        assert hub.run(imagePullSecrets=[{"name": "key"}]) == "one"
    assert hub.requests == [HEAD]
    impostor = Gateway(server, registry)
    impostor.headers = {"Docker-Content-Digest": hub.index}
    assert impostor.refuses_pod(api)
    hub.protected = [BLOB]
    assert hub.refuses_pod(api)
