"""registries.yaml as k3s users write it, and registries that respond in unusual but valid ways.
A gateway in front of Debian's docker-registry adds the behavior of other products."""
import http.client
import http.server
import json
import os
import pathlib
import socket
import ssl
import threading

import pytest

import sandbox
from common import run, sh
from images import INDEX, MANIFEST, Registry, digest, entry, image_config, layer
from nodes import Server
from x509 import new_certificate

HOME = pathlib.Path("/run")
CONFIGURATION = f"""
mirrors:
  project.test: {{endpoint: ["https://127.0.0.1:5443/v2/project"]}}
  bare.test: {{endpoint: ["127.0.0.1:5443"]}}
  "v6.test": {{endpoint: ["http://[::1]:5002"]}}
  dual.test: {{endpoint: ["http://dual.test:5002"]}}
  broken.test: {{endpoint: ["http://127.0.0.1:5001"]}}
  "*": {{endpoint: ["https://127.0.0.1:5443"]}}
configs:
  "127.0.0.1:5443": {{tls: {{ca_file: {HOME}/private.crt}}, auth: {{username: me, password: secret}}}}
  "*": {{tls: {{ca_file: {HOME}/private.crt}}}}
"""


class Gateway(http.server.BaseHTTPRequestHandler):
    """The repository's name selects the behavior."""

    protocol_version = "HTTP/1.1"

    def respond(self, status, body=b"", headers=()):
        self.send_response(status)
        for header in headers:
            self.send_header(*header)
        self.send_header("Transfer-Encoding", "chunked")  # no Content-Length, Content-Type or Docker-Content-Digest
        self.send_header("Connection", "close")
        self.end_headers()
        if self.command == "GET":
            self.wfile.write((b"%x\r\n%b\r\n" % (len(body), body) if body else b"") + b"0\r\n\r\n")

    def do_GET(self):
        self.server.requests.append(self.path)
        if self.path.startswith("/moved"):
            return self.respond(
                301,
                headers=[("Location", self.path.replace("/moved", "/away"))] if self.headers["Authorization"] else [],
            )
        if self.path.startswith("/away"):
            return self.respond(
                307, headers=[("Location", "https://127.0.0.1:5444/anonymous")] if self.headers["Authorization"] else []
            )
        if self.path.startswith("/anonymous"):
            return self.respond(400 if self.headers["Authorization"] else 200, b'{"access_token": "good"}')
        if "/realm/" in self.path and self.headers["Authorization"] != "Bearer good":
            return self.respond(401, headers=[("WWW-Authenticate", 'Bearer realm="https://127.0.0.1:5443/moved"')])
        if self.path.startswith("/token"):
            return self.respond(200 if self.path.count("scope=") == 2 else 400, b'{"token": "good"}')
        if "/challenges/" in self.path and self.headers["Authorization"] != "Bearer good":
            bearer = (
                'Bearer realm="https://127.0.0.1:5443/token",scope="repository:challenges:pull repository:base:pull"'
            )
            return self.respond(401, headers=[("WWW-Authenticate", "Negotiate"), ("WWW-Authenticate", bearer)])
        if "/storage/blobs/" in self.path and self.server.server_port == 5443:
            return self.respond(307, headers=[("Location", f"https://127.0.0.1:5444{self.path}")])
        if self.path.startswith("/files/") and self.headers["Authorization"]:
            return self.respond(400)
        if (path := self.path.split("?")[0]) in self.server.files:
            return self.respond(200, self.server.files[path])
        upstream = http.client.HTTPConnection("127.0.0.1", 5000)
        upstream.request("GET", self.path, headers={"Accept": self.headers["Accept"] or "*/*"})
        response = upstream.getresponse()
        self.respond(response.status, response.read())

    do_HEAD = do_GET


class GatewayServer(http.server.ThreadingHTTPServer):
    address_family = socket.AF_INET6  # and IPv4

    def __init__(self, port, certificate=None):
        super().__init__(("::", port), Gateway)
        self.requests = []
        self.files = {}  # responses by path, which docker-registry would refuse to store
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(HOME / f"{certificate}.crt", HOME / f"{certificate}.key")
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()


@pytest.fixture(scope="module")
def registry():
    return Registry(sandbox.directory())


@pytest.fixture(scope="module")
def gateways():
    for name in "private", "public":
        new_certificate(HOME / name, f"/CN={name}", "-addext", "subjectAltName=IP:127.0.0.1")
    certificates = {5443: "private", 5444: "public", 5445: "private", 5002: None}
    return {port: GatewayServer(port, name) for port, name in certificates.items()}


@pytest.fixture(scope="module")
def server(gateways):
    server = Server()
    server.flags += ["--registries", server.write("registries.yaml", CONFIGURATION)]
    server.options["env"] = {**os.environ, "SSL_CERT_FILE": HOME / "public.crt"}  # in place of the system's CAs
    sh("ip addr add 2001:db8::1/128 dev lo && ip addr add 192.0.2.1/32 dev lo")
    run("mount", "--bind", server.write("hosts", "127.0.0.1 localhost\n"), "/etc/hosts")
    return server.start_node()


@pytest.fixture
def pull(server, registry):
    def pull(host, repository, prefix=""):
        registry.push(prefix + repository, "1", ["true"], [layer(entry(repository))])
        server.skiff("image", "pull", f"{host}/{repository}:1")

    return pull


def push_for_platform(registry, repository, architecture):
    """Returns the entry for an index."""
    pushed = registry.push(repository, architecture, ["true"], [layer(entry(repository + architecture))])
    return {
        "mediaType": MANIFEST,
        "digest": pushed,
        "size": 1,
        "platform": {"os": "linux", "architecture": architecture},
    }


def push_index(registry, repository, tag, *children):
    index = json.dumps({"schemaVersion": 2, "mediaType": INDEX, "manifests": children}).encode()
    registry.call("PUT", f"/v2/{repository}/manifests/{tag}", index, INDEX)
    return {"mediaType": INDEX, "digest": digest(index), "size": len(index)}


def test_mirror_receives_the_registry_name(pull, gateways):
    pull("any.test", "plain")
    assert "/v2/plain/manifests/1?ns=any.test" in gateways[5443].requests


@pytest.mark.parametrize(
    "image",
    [
        pytest.param(("project.test", "app", "project/"), id="an endpoint with a project path"),
        pytest.param(("bare.test", "bare"), id="an endpoint without a scheme"),
        pytest.param(("v6.test", "literal"), id="an IPv6 endpoint"),
        pytest.param(("any.test", "storage"), id="a private CA and public blob storage"),
        pytest.param(("any.test", "challenges"), id="several challenges and scopes"),
        pytest.param(("any.test", "realm"), id="credentials that follow redirects only within the origin"),
    ],
)
def test_pull_succeeds_with(pull, image):
    pull(*image)


@pytest.mark.isolated
def test_tls_settings_can_apply_to_all_registries(server, pull):
    server.stop()
    mirrors = '"*": {endpoint: ["https://127.0.0.1:5443"]}', 'any.test: {endpoint: ["https://127.0.0.1:5445"]}'
    server.write("registries.yaml", CONFIGURATION.replace(*mirrors))
    server.start_node()
    pull("any.test", "wildcard")


def test_indexes_can_be_nested(server, registry):
    inner = push_index(registry, "nested", "inner", push_for_platform(registry, "nested", "amd64"))
    push_index(registry, "nested", "1", inner)
    server.skiff("image", "pull", "any.test/nested:1")


@pytest.mark.parametrize("tag, names", [("alias", "s390x i386 x86_64"), ("32-bit", "s390x i386")])
def test_best_platform_is_chosen(server, registry, gateways, tag, names):
    children = [push_for_platform(registry, tag, name) for name in names.split()]
    push_index(registry, tag, "1", *children)
    server.skiff("image", "pull", f"any.test/{tag}:1")
    assert any(children[-1]["digest"] in path for path in gateways[5443].requests)


def test_layers_at_urls(server, registry, gateways):
    """The registry requires a token and lacks the layer."""
    content, other = layer(entry("foreign")), layer(entry("private"))
    config = image_config([content], ["true"])
    registry.push_blob("challenges", config)
    gateways[5444].files = {"/files/layer": content, "/files/other": other}
    urls = [
        "ftp://127.0.0.1/layer",
        *(f"https://127.0.0.1:5444/files/{name}" for name in ("missing", "other", "layer")),
    ]
    kind = "application/vnd.oci.image.layer.nondistributable.v1.tar"
    for tag, listed in ("wrong", urls[:-1]), ("foreign", urls):
        manifest = {
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": {"digest": digest(config), "size": len(config)},
            "layers": [{"mediaType": kind, "digest": digest(content), "size": len(content), "urls": listed}],
        }
        gateways[5443].files[f"/v2/challenges/manifests/{tag}"] = json.dumps(manifest).encode()
    error = server.skiff("image", "pull", "any.test/challenges:wrong", ok=False).stderr
    assert "/files/other: the content is not this layer" in error and digest(other) not in error
    server.skiff("image", "pull", "any.test/challenges:foreign")


def test_pull_falls_back_to_ipv4_if_ipv6_packets_are_dropped(server, pull):
    server.write("hosts", "2001:db8::1 dual.test\n192.0.2.1 dual.test\n")
    run(
        "nft",
        "table ip6 broken { chain in { type filter hook input priority 0; ip6 daddr 2001:db8::1 counter drop; }; }",
    )
    pull("dual.test", "fallback")
    assert "packets 0 " not in sh("nft list table ip6 broken"), "IPv6 was not tried"


def test_error_names_the_mirror(server):
    error = server.skiff("image", "pull", "broken.test/app:1", ok=False).stderr
    assert "mirror http://127.0.0.1:5001" in error and "connection refused" in error


class TestWithoutAServer:
    @pytest.mark.parametrize(
        "text, cause",
        [
            ("mirrros: {}", "mirrros"),
            ("mirrors: {a: {endpoints: [b]}}", "endpoints"),
            ("mirrors: {a: {endpoint: b}}", "a list"),
            ("configs: {'*': {auth: {username: me}}}", "every registry"),
        ],
    )
    def test_mistake_in_the_file_is_refused(self, text, cause):
        server = Server()
        assert cause in server.refused("--registries", server.write("registries.yaml", text))


@pytest.mark.full
@pytest.mark.isolated
def test_the_registry_itself_can_be_ruled_out(server, pull):
    only = server.write("only.yaml", {"mirrors": {"127.0.0.1:5000": {"endpoint": ["http://127.0.0.1:5001"]}}})
    server.stop()
    server.start_node("--registries", only)
    pull("127.0.0.1:5000", "direct")
    server.stop()
    server.start_node("--registries", only, "--disable-default-registry-endpoint")
    assert "only mirrors" in server.skiff("image", "pull", "127.0.0.1:5000/direct:1", ok=False).stderr
