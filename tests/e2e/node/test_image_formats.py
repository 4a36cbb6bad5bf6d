"""Layer structures, names and registry redirects that occur with real images."""
import concurrent.futures
import http.server
import json
import os
import tarfile
import threading

import pytest

import sandbox
from images import Registry, build, busybox_rootfs, digest, directory, entry, layer, layer_of, link
from manifests import busybox_pod
from pods import EMPTY_DIR, pull_secret, wait_container

BUILT = "example.test/built:1"


@pytest.fixture(scope="module")
def registry():
    return Registry(sandbox.directory())


@pytest.fixture(scope="module")
def built(server):
    """Imports an image from buildah, and returns its archive."""
    context = sandbox.directory()
    (context / "root.tar").write_bytes(busybox_rootfs())
    (context / "data.tar").write_bytes(layer(directory("var/data", 0o700, 1000), entry("var/data/seed")))
    (context / "Containerfile").write_text("FROM scratch\nADD root.tar data.tar /\nVOLUME /var/data /new\nUSER 1000\n")
    archive = build(context, BUILT)
    server.skiff("image", "import", archive)
    return archive


def test_layers_can_repeat(server):
    a, b, empty = layer_of(f=b"a "), layer_of(f=b"b ", g=b"g "), bytes(1024)
    image = server.load(empty, a, b, empty, a, empty)
    assert server.run_script(image, "cat /f /g /v/f /v/g", {"/v": {"image": {"reference": image}}}) == "a g a g"


def test_implicit_directories_keep_the_attributes_of_lower_layers(server):
    top = layer(entry("tmp/x"), entry("home/app/y"), entry("late/z"), directory("late", 0o751))
    script = "busybox stat -c %a:%u /tmp /home/app /late /v/tmp"
    for uid in 1000, 2000:  # the top layer is shared, the result is not
        image = server.load(layer(directory("home/app", 0o750, uid), directory("late", 0o700)), top)
        output = server.run_script(image, script, {"/v": {"image": {"reference": image}}})
        assert output == f"1777:0 750:{uid} 751:0 1777:0"


def test_passwd_is_resolved_across_layers(server):
    def uid(*layers):
        store = layer(entry("store/passwd", b"app:x:1000:1000::/:/bin/sh\n"))
        return server.run_script(server.load(store, *layers, User="app"), "id -u")

    linked = layer(link("etc/passwd", "../store/passwd"))
    assert uid(linked) == uid(layer(link("etc", "/store"))) == "1000"
    for removal in "store/.wh..wh..opq", ".wh.store":
        assert "unable to find user" in uid(linked, layer(entry(removal)))


def test_empty_entrypoint_is_ignored(server):
    assert server.run_script(server.load(Entrypoint=[""], Cmd=["echo", "cleared"]), command=None) == "cleared"


def test_configuration_can_have_lower_case_keys(server):
    image = server.load(cmd=["sh", "-c", "echo $PWD $(id -u) $HOME"], workingdir="/tmp", user="7", env=["HOME="])
    assert server.run_script(image, command=None) == "/tmp 7 /"


def test_spellings_of_a_name_are_one_image(server):
    server.load(layer_of(f=b"old"), name="docker.io/x:1")
    server.load(layer_of(f=b"new"), name="docker.io/library/x:1")
    for name in "docker.io/x:1", "index.docker.io/x:1", "library/x:1", "x:1":
        assert server.run_script(name, "cat /f") == "new"


def test_imported_image_has_its_digest(server, built):
    with tarfile.open(built) as tar:
        own = json.load(tar.extractfile("index.json"))["manifests"][0]["digest"]
    assert server.run_script(f"{BUILT}@{own}", "id -u") == "1000"
    assert "ErrImageNeverPull" in server.run_script(f"{BUILT}@{digest(b'other')}")


def test_each_container_gets_a_copy_of_a_declared_volume(server, built):
    for name in "first", "second":
        script = f"echo > /var/data/{name}; ls /var/data"
        assert server.run_script(BUILT, script, securityContext={"readOnlyRootFilesystem": True}) == f"{name} seed"
    assert server.run_script(BUILT, "ls /var", {"/var": EMPTY_DIR}) == ""


class Gateway(http.server.ThreadingHTTPServer):
    """Redirects each request once within itself, then to `upstream`. Requires `token`, if given, and issues it."""

    def __init__(self, upstream, token=None):
        super().__init__(("127.0.0.1", 0), GatewayHandler)
        self.upstream, self.token = upstream, token
        self.host = f"127.0.0.1:{self.server_port}"
        self.authorizations = set()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class GatewayHandler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        gateway, authorization = self.server, self.headers["Authorization"]
        gateway.authorizations.add(authorization)
        if self.path.startswith("/token"):
            self.respond(200, "Content-Type", "application/json", json.dumps({"token": gateway.token}).encode())
        elif gateway.token and authorization != f"Bearer {gateway.token}":
            self.respond(401, "WWW-Authenticate", f'Bearer realm="http://{gateway.host}/token"')
        elif not self.path.startswith("/moved"):
            self.respond(307, "Location", "/moved" + self.path)
        else:
            self.respond(307, "Location", f"http://{gateway.upstream}{self.path.removeprefix('/moved')}")

    do_HEAD = do_GET

    def respond(self, status, header, value, body=b""):
        self.send_response(status)
        self.send_header(header, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.mark.parametrize("name, token", [("storage", None), ("another-registry", "public")])
def test_redirect_to_a_second_host_leaks_no_credentials(server, registry, name, token):
    top = layer_of(f=name.encode())
    registry.push(name, "1", ["true"], [busybox_rootfs(), top, top])
    second = Gateway("127.0.0.1:5000", token)
    first = Gateway(second.host, "private")
    server.api.create(pull_secret(name, first.host))
    spec = {"imagePullSecrets": [{"name": name}]}
    assert server.run_script(f"{first.host}/{name}:1", "cat /f", spec=spec, imagePullPolicy="Always") == name
    assert any(str(one).startswith("Basic") for one in first.authorizations)
    assert second.authorizations <= {None, f"Bearer {token}"}


def test_digest_does_not_move_the_tag(server, registry):
    pinned = registry.push("pinned", "other", ["true"], [busybox_rootfs(), layer_of(f=b"pinned")])
    name = server.load(layer_of(f=b"tagged"), name="127.0.0.1:5000/pinned:1")
    for policy in "IfNotPresent", "Never":
        assert server.run_script(f"{name}@{pinned}", "cat /f", imagePullPolicy=policy) == "pinned"
    assert server.run_script(name, "cat /f") == "tagged"


@pytest.mark.full
def test_one_layer_is_pulled_concurrently(server, registry):
    shared = layer_of(large=os.urandom(16 << 20))
    for tag in "abcd":
        registry.push("shared", tag, [tag], [shared])
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda tag: server.skiff("image", "pull", f"127.0.0.1:5000/shared:{tag}"), "abcd"))


def test_waiting_pod_starts_after_the_import(server, api):
    api.create(busybox_pod("early", "true", {"image": "late:1", "imagePullPolicy": "Never"}, restartPolicy="Never"))
    wait_container(api, "early", lambda status: status["state"]["waiting"]["reason"] == "ErrImageNeverPull")
    server.load(name="late:1")
    api.wait_phase("early", "Succeeded", seconds=30)
