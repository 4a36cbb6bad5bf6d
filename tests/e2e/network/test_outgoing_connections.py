"""Registries and OIDC issuers that work with Go's clients work with skiff's."""
import base64
import http.client
import http.server
import json
import os
import socket
import ssl
import threading

import pytest

import sandbox
from common import run, sh, wait_for
from images import Registry, entry, layer
from networks import override_file, serve_http
from nodes import API_ONLY, Server
from x509 import NEW_KEY, openssl

NAMES = "registry.test", "eu.registry.test", "storage.test", "allowed.test", "slow.test"
ADDRESS = "198.51.100.1"
# By repository: the kind of request that the registry redirects, and where to.
REDIRECTS = {
    "signed": ("blobs", "https://storage.test:443"),
    "subdomain": ("manifests", "https://eu.registry.test"),
    "plain-blobs": ("blobs", "http://storage.test"),
    "plain-manifests": ("manifests", "http://storage.test"),
    "allowed-manifests": ("manifests", "http://allowed.test"),
}


class Service(http.server.BaseHTTPRequestHandler):
    """A gateway in front of docker-registry, and OIDC issuers that are named after the place of their keys."""

    requests = []  # Host, path and Authorization

    def respond(self, status, body=b"", **headers):
        self.send_response(status)
        for name, value in {**headers, "Content-Length": len(body)}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    def do_GET(self):
        host, parts = self.headers["Host"], self.path.split("/")
        self.requests.append((host, self.path, self.headers["Authorization"]))
        if parts[1] != "v2":
            return self.serve_issuer(host, parts[1], parts[-1])
        if host.endswith("registry.test") and not self.headers["Authorization"]:
            return self.respond(401, **{"WWW-Authenticate": "Basic"})
        kind, target = REDIRECTS.get(parts[2], ("", ""))
        if host == "registry.test" and kind == parts[3]:
            return self.respond(307, Location=target + self.path)
        upstream = http.client.HTTPConnection("127.0.0.1", 5000)
        upstream.request("GET", self.path, headers={"Accept": self.headers["Accept"] or "*/*"})
        response = upstream.getresponse()
        self.respond(response.status, response.read())

    do_HEAD = do_GET

    def serve_issuer(self, host, name, document):
        if document == "openid-configuration":
            return self.respond(301, Location=f"/{name}/moved")
        if document == "moved":
            keys = "http://storage.test" if name == "direct" else "https://registry.test"
            found = {"issuer": f"https://registry.test/{name}", "jwks_uri": f"{keys}/{name}/keys"}
            return self.respond(200, json.dumps(found).encode())
        if host == "registry.test":
            return self.respond(302, Location=f"http://{name}{self.path}")
        self.respond(200, b'{"keys": []}')


@pytest.fixture(scope="module")
def env():
    """The servers offer only TLS 1.2 with CBC. SSL_CERT_FILE is stale, which Go tolerates."""
    trusted, key = sandbox.directory() / "ca.pem", sandbox.directory() / "key"
    names = "subjectAltName=" + ",".join("DNS:" + name for name in NAMES)
    openssl("req", "-x509", *NEW_KEY, "-subj", "/CN=test", "-addext", names, "-keyout", key, "-out", trusted)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(trusted, key)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers("ECDHE-ECDSA-AES128-SHA")
    run("ip", "addr", "add", ADDRESS, "dev", "lo")
    override_file("/etc/hosts", f"127.0.0.1 localhost\n{ADDRESS} {' '.join(NAMES[:-1])}\n")
    serve_http(ADDRESS, 443, Service, context)
    serve_http(ADDRESS, 80, Service)
    trust = {"SSL_CERT_FILE": "/absent", "SSL_CERT_DIR": f"/absent:{trusted.parent}"}
    return os.environ | trust | {"SKIFF_PLAIN_HTTP_HOSTS": "allowed.test"}


@pytest.fixture(scope="module")
def registry():
    return Registry(sandbox.directory())


@pytest.fixture(scope="module")
def server(env):
    server = Server("--disable", "network,proxy,dns,ingress")
    logins = {"configs": {"registry.test": {"auth": {"username": "me", "password": "secret"}}}}
    server.flags += ["--registries", server.write("registries.yaml", logins)]
    server.options["env"] = env
    return server.start_node()


@pytest.fixture
def pull(server, registry):
    def pull(repository, host="registry.test", by_digest=False, ok=True):
        pushed = registry.push(repository, "1", ["true"], [layer(entry(f"{repository}-{by_digest}"))])
        name = f"{host}/{repository}" + (f"@{pushed}" if by_digest else ":1")
        Service.requests.clear()
        return server.skiff("image", "pull", name, ok=ok).stderr

    return pull


def others():
    """The hosts that the registry has redirected to, and whether they got credentials."""
    return {(host, bool(login)) for host, _, login in Service.requests if host != "registry.test"}


@pytest.mark.parametrize(
    "repository, host, authorized",
    [
        ("signed", "storage.test:443", False),
        ("subdomain", "eu.registry.test", True),
        ("plain-blobs", "storage.test", False),
        ("allowed-manifests", "allowed.test", False),
    ],
)
def test_pull_follows_a_redirect(pull, repository, host, authorized):
    pull(repository)
    assert others() == {(host, authorized)}


def test_only_a_digest_makes_plain_http_safe_for_a_manifest(pull):
    assert "add storage.test to SKIFF_PLAIN_HTTP_HOSTS" in pull("plain-manifests", ok=False)
    assert not others()
    pull("plain-manifests", by_digest=True)


@pytest.mark.full
def test_pull_outlasts_a_nameserver_that_drops_aaaa_queries(pull):
    """The C library waits for them three times."""
    nameserver, dropped = socket.socket(type=socket.SOCK_DGRAM), []
    nameserver.bind(("127.0.0.53", 53))

    def serve():
        while True:
            query, peer = nameserver.recvfrom(512)
            if query.endswith(b"\0\1\0\1"):
                record = b"\xc0\x0c\0\1\0\1\0\0\0\1\0\4" + socket.inet_aton(ADDRESS)
                nameserver.sendto(query[:2] + b"\x81\x80\0\1\0\1\0\0\0\0" + query[12:] + record, peer)
            else:
                dropped.append(query)

    threading.Thread(target=serve, daemon=True).start()
    sh("ip addr add 2001:db8::1/128 dev lo")
    override_file("/etc/resolv.conf", "nameserver 127.0.0.53\noptions timeout:4\n")
    pull("slow", host="slow.test")
    assert dropped


class TestOidc:
    @pytest.fixture
    def start(self, env):
        server = Server(*API_ONLY, "--oidc-client-id", "kubernetes")
        server.options["env"] = env

        def start(name):
            issuer = f"https://registry.test/{name}"
            server.start("--oidc-issuer-url", issuer)
            parts = {"alg": "RS256"}, {"iss": issuer, "aud": "kubernetes", "exp": 2**32}, "signature"
            token = ".".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in parts)
            server.api.as_user(token).expect(401, "GET", "/api")  # after it has tried to fetch the keys
            return server

        yield start
        server.stop()

    def test_redirects_are_followed(self, start):
        start("allowed.test")
        assert ("allowed.test", "/allowed.test/keys", None) in Service.requests

    @pytest.mark.parametrize("name", ["storage.test", "direct"])
    def test_keys_do_not_come_over_plain_http(self, start, name):
        server = start(name)
        wait_for("the refusal", lambda: "add storage.test to SKIFF_PLAIN_HTTP_HOSTS" in server.log())
        assert ("storage.test", f"/{name}/keys", None) not in Service.requests
