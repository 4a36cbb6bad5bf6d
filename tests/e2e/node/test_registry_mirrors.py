"""registries.yaml as k3s users write it, and registries that respond in unusual but valid ways.
A gateway in front of Debian's docker-registry adds the behavior of other products."""
import http.client
import http.server
import json
import os
import socket
import ssl
import subprocess
import threading

import harness
from harness import check
from image_lab import ImageLab, entry, layer

harness.fetch_kubectl()
harness.enter_namespace()
node = ImageLab()
HOME = node.data
node.flags = ["--registries", str(HOME / "registries.yaml")]
INDEX = "application/vnd.oci.image.index.v1+json"
MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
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
registry = None
requests = []
files = {}  # responses by path, which docker-registry would refuse to store


class Gateway(http.server.BaseHTTPRequestHandler):
    """The repository's name selects the behavior."""

    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def respond(self, status, body=b"", headers=()):
        self.send_response(status)
        for header in headers:
            self.send_header(*header)
        self.send_header("Transfer-Encoding", "chunked")  # no Content-Length, Content-Type or Docker-Content-Digest
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write((b"%x\r\n%b\r\n" % (len(body), body) if body else b"") + b"0\r\n\r\n")

    def do_GET(self):
        requests.append(self.path)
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
        if (path := self.path.split("?")[0]) in files:
            return self.respond(200, files[path])
        upstream = http.client.HTTPConnection("127.0.0.1", registry.port)
        upstream.request("GET", self.path, headers={"Accept": self.headers["Accept"] or "*/*"})
        response = upstream.getresponse()
        self.respond(response.status, response.read())


def serve(port, certificate):
    if not (HOME / f"{certificate}.crt").exists():
        subprocess.run(
            f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={certificate} -addext subjectAltName=IP:127.0.0.1"
            f" -keyout {certificate}.key -out {certificate}.crt",
            shell=True,
            cwd=HOME,
            check=True,
            capture_output=True,
        )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(HOME / f"{certificate}.crt", HOME / f"{certificate}.key")
    server = http.server.ThreadingHTTPServer(("127.0.0.1", port), Gateway)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()


def pull(host, repository, stored_as=None):
    registry.push(stored_as or repository, "1", ["true"], [layer(entry(repository))])
    node.image("pull", f"{host}/{repository}:1")


def start():
    global registry
    registry = harness.Registry(HOME)
    for port, certificate in ((5443, "private"), (5444, "public"), (5445, "private")):
        serve(port, certificate)
    os.environ["SSL_CERT_FILE"] = str(HOME / "public.crt")  # takes the place of the system's CAs
    (HOME / "registries.yaml").write_text(CONFIGURATION)
    (HOME / "hosts").write_text("127.0.0.1 localhost\n")
    subprocess.run("ip addr add 2001:db8::1/128 dev lo && ip addr add 192.0.2.1/32 dev lo", shell=True, check=True)
    subprocess.run(["mount", "--bind", HOME / "hosts", "/etc/hosts"], check=True)  # in the test's mount namespace
    node.start()
    node.import_busybox()


def responses_without_length_type_or_digest():
    pull("any.test", "plain")


def a_mirror_receives_the_registry_name():
    assert "/v2/plain/manifests/1?ns=any.test" in requests


def an_endpoint_with_a_project_path():
    pull("project.test", "app", "project/app")


def an_endpoint_without_a_scheme():
    pull("bare.test", "bare")


def tls_settings_for_all_registries():
    node.stop()
    (HOME / "registries.yaml").write_text(
        CONFIGURATION.replace(
            '"*": {endpoint: ["https://127.0.0.1:5443"]}', 'any.test: {endpoint: ["https://127.0.0.1:5445"]}'
        )
    )
    node.start()
    node.import_busybox()
    pull("any.test", "wildcard")


def a_private_ca_and_public_blob_storage():
    pull("any.test", "storage")


def several_challenges_and_scopes():
    pull("any.test", "challenges")


def nested_indexes():
    digest = registry.push("nested", "image", ["true"], [layer(entry("nested"))])
    child = {"mediaType": MANIFEST, "digest": digest, "size": 1, "platform": {"os": "linux", "architecture": "amd64"}}
    for tag in ("inner", "1"):
        index = json.dumps({"schemaVersion": 2, "mediaType": INDEX, "manifests": [child]}).encode()
        registry.call("PUT", f"/v2/nested/manifests/{tag}", index, INDEX)
        child = {"mediaType": INDEX, "digest": harness.digest(index), "size": len(index)}
    node.image("pull", "any.test/nested:1")


def a_token_service_that_redirects():
    """The credentials follow within the origin, and not to another."""
    pull("any.test", "realm")


def layers_at_urls():
    """The registry requires a token and lacks the layer."""
    content = layer(entry("foreign"))
    config = harness.image_config([content], ["true"])
    registry.push_blob("challenges", config)
    files.update({"/files/layer": content, "/files/other": layer(entry("private"))})
    urls = [
        "ftp://127.0.0.1/layer",
        *(f"https://127.0.0.1:5444/files/{name}" for name in ("missing", "other", "layer")),
    ]
    for tag, listed in (("wrong", urls[:-1]), ("foreign", urls)):
        files[f"/v2/challenges/manifests/{tag}"] = json.dumps(
            {
                "schemaVersion": 2,
                "mediaType": MANIFEST,
                "config": {"digest": harness.digest(config), "size": len(config)},
                "layers": [
                    {
                        "mediaType": "application/vnd.oci.image.layer.nondistributable.v1.tar",
                        "digest": harness.digest(content),
                        "size": len(content),
                        "urls": listed,
                    }
                ],
            }
        ).encode()
    error = node.image("pull", "any.test/challenges:wrong", ok=False).stderr
    assert "/files/other: the content is not this layer" in error and harness.digest(files["/files/other"]) not in error, error
    node.image("pull", "any.test/challenges:foreign")


def other_names_and_32_bit_platforms():
    digests = {
        name: registry.push("platforms", name, ["true"], [layer(entry(name))]) for name in ("s390x", "i386", "x86_64")
    }
    for tag, names in (("alias", ("s390x", "i386", "x86_64")), ("old", ("s390x", "i386"))):
        children = [
            {
                "mediaType": MANIFEST,
                "digest": digests[name],
                "size": 1,
                "platform": {"os": "linux", "architecture": name},
            }
            for name in names
        ]
        registry.call(
            "PUT",
            f"/v2/platforms/manifests/{tag}",
            json.dumps({"schemaVersion": 2, "mediaType": INDEX, "manifests": children}),
            INDEX,
        )
        requests.clear()
        node.image("pull", f"any.test/platforms:{tag}")
        assert any(digests[names[-1]] in path for path in requests), f"{tag}: {requests}"


def an_ipv6_endpoint_and_dropped_ipv6_packets():
    class DualStack(http.server.ThreadingHTTPServer):
        address_family = socket.AF_INET6

    threading.Thread(target=DualStack(("::", 5002), Gateway).serve_forever, daemon=True).start()
    pull("v6.test", "literal")
    (HOME / "hosts").write_text("2001:db8::1 dual.test\n192.0.2.1 dual.test\n")
    subprocess.run(
        "nft 'table ip6 broken { chain in { type filter hook input priority 0; ip6 daddr 2001:db8::1 counter drop; }; }'",
        shell=True,
        check=True,
    )
    pull("dual.test", "fallback")
    assert "packets 0 " not in subprocess.check_output(["nft", "list table ip6 broken"], text=True), "IPv6 was not tried"


def the_error_names_the_mirror():
    error = node.image("pull", "broken.test/app:1", ok=False).stderr
    assert "mirror http://127.0.0.1:5001" in error and "connection refused" in error, error


def mistakes_in_the_file_are_refused():
    node.stop()
    for text, cause in (
        ("mirrros: {}", "mirrros"),
        ("mirrors: {a: {endpoints: [b]}}", "endpoints"),
        ("mirrors: {a: {endpoint: b}}", "a list"),
        ("configs: {a: {auth: {username: me, password: 1234}}}", "quote"),
        ("configs: {'*': {auth: {username: me}}}", "every registry"),
    ):
        (HOME / "registries.yaml").write_text(text)
        done = node.skiff_command("server", "--data-dir", str(node.data), *node.flags, ok=False, timeout=20)
        assert done.returncode == 1 and cause in done.stderr, done.stderr


try:
    code = harness.run_steps(
        "registry_mirrors",
        [
            start,
            responses_without_length_type_or_digest,
            a_mirror_receives_the_registry_name,
            an_endpoint_with_a_project_path,
            an_endpoint_without_a_scheme,
            a_private_ca_and_public_blob_storage,
            several_challenges_and_scopes,
            nested_indexes,
            a_token_service_that_redirects,
            layers_at_urls,
            other_names_and_32_bit_platforms,
            an_ipv6_endpoint_and_dropped_ipv6_packets,
            the_error_names_the_mirror,
            tls_settings_for_all_registries,
            mistakes_in_the_file_are_refused,
        ],
        node,
    )
finally:
    if registry:
        registry.stop()
raise SystemExit(code)
