"""Outgoing connections go through tinyproxy, which requires a password. The registry and the other services listen on the loopback
interface of the proxy's machine, so nothing reaches them directly."""
import asyncio
import base64
import json
import os
import subprocess
import threading

import pytest

import images
import sandbox
from common import SKIFF, run, sh, wait_for
from ingress_fixtures import Certificate
from kubeconfig_agent import cni_flags, kubeconfig
from manifests import busybox_pod
from networks import EXTERNAL, NODE, add_uplink, override_file, serve_json
from nodes import Agent, Server
from s3_server import S3

PROXY = f"http://ali:open%2Dsesame@{EXTERNAL}:3128"
ISSUER = "https://outside.example:8443"
WEBHOOK = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: outside}
webhooks:
- name: a.outside.example
  clientConfig: {url: "https://outside.example:8444/"}
  sideEffects: None
  admissionReviewVersions: [v1]
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [limitranges]}]
"""


@pytest.fixture(scope="module")
def certificate():
    return Certificate("outside.example", authority=True)


@pytest.fixture(scope="module")
def external():
    """The proxy's machine."""
    external, config = add_uplink(), sandbox.directory() / "tinyproxy.conf"
    override_file("/etc/hosts", "127.0.0.1 localhost outside.example a.outside.example notoutside.example\n")
    config.write_text("Port 3128\nTimeout 600\nMaxClients 100\nBasicAuth ali open-sesame\n")
    with external.entered():
        subprocess.Popen(["tinyproxy", "-d", "-c", config], stdout=subprocess.DEVNULL)
    wait_for("the proxy", lambda: ":3128 " in external.sh("ss -ltn"))
    return external


@pytest.fixture(scope="module")
def env(external, certificate):
    trusted = sandbox.directory()
    (trusted / "outside.pem").write_text(certificate.pem)
    proxies = {"https_proxy": PROXY, "HTTP_PROXY": PROXY.removeprefix("http://")}
    return {**os.environ, **proxies, "SSL_CERT_DIR": str(trusted), "AWS_CA_BUNDLE": ""}


@pytest.fixture(scope="module")
def issuer_requests(external, certificate):
    paths = []
    with external.entered():
        serve_json("127.0.0.1", 8443, lambda path, _: paths.append(path), certificate.server_context())
    return paths


@pytest.fixture(scope="module")
def server(env, issuer_requests):
    server = Server("--oidc-issuer-url", ISSUER, "--oidc-client-id", "kubernetes", name="node")
    mirrors = "mirrors: {plain.example: {endpoint: ['http://outside.example:5000']}}\n"
    server.flags += ["--registries", server.write("registries.yaml", mirrors)]
    server.options["env"] = env
    return server.start_node()


def test_images_are_pulled_through_the_proxy(server, external, certificate, tmp_path):
    settings = {"ADDR": "127.0.0.1:5443", "TLS_CERTIFICATE": certificate.crt, "TLS_KEY": certificate.key}
    with external.entered():
        registry = images.Registry(tmp_path)
        registry.push("tls", "1", ["echo", "one"], [images.busybox_rootfs(), images.layer_of(new=b"x" * 2**21)])
        registry.push("plain", "1", ["echo", "two"], [images.layer_of(other=b"layer")])
        variables = (f"REGISTRY_HTTP_{name}={value}" for name, value in settings.items())
        subprocess.Popen(["env", *variables, "docker-registry", "serve", tmp_path / "registry.yml"])
    wait_for("the registry", lambda: ":5443 " in external.sh("ss -ltn"))
    server.skiff("image", "pull", "outside.example:5443/tls:1")
    server.skiff("image", "pull", "plain.example/plain:1")
    assert server.run_script("outside.example:5443/tls:1", "wc -c </new") == str(2**21)


def test_probes_and_exec_are_direct(api):
    probe = {"httpGet": {"port": 80}, "periodSeconds": 1}
    api.create(busybox_pod("web", "httpd -f -p 80 -h /www", {"readinessProbe": probe}))
    api.wait_ready("web")
    assert "proxy" not in api.exec("web", "env").stdout.lower()


def test_oidc_discovery_uses_the_proxy(server, issuer_requests):
    claims = {"iss": ISSUER, "aud": "kubernetes", "exp": 2**32}
    parts = [json.dumps(part).encode() for part in ({"alg": "RS256"}, claims, "signature")]
    token = ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in parts)
    server.api.as_user(token).request("GET", "/api")
    wait_for("OIDC discovery", lambda: "/.well-known/openid-configuration" in issuer_requests)


def test_webhooks_use_the_proxy(api, external, certificate):
    def reject(_, review):
        response = {
            "uid": review.pop("request")["uid"],
            "allowed": False,
            "status": {"message": "rejected from outside"},
        }
        return {**review, "response": response}

    with external.entered():
        serve_json("127.0.0.1", 8444, reject, certificate.server_context())
    api.create(WEBHOOK)
    limits = {"metadata": {"generateName": "x"}}
    wait_for("the webhook", lambda: "rejected from outside" in api.request("POST", api.path("limitrange"), limits).text)


def test_snapshots_are_uploaded_through_the_proxy(server, external, certificate, env, tmp_path):
    with external.entered():
        s3 = S3(tmp_path, 9000)
    s3.server.socket.context.load_cert_chain(certificate.crt, certificate.key)
    flags = "--s3-endpoint", "https://outside.example:9000", "--s3-credentials", s3.credentials
    passphrase = server.write("passphrase", "a long passphrase\n")
    server.skiff("snapshot", "save", "s3://backups/x", "--passphrase-file", passphrase, *flags, env=env)
    assert s3.objects


def kubectl(server, url, env, **more):
    config = server.write("kubeconfig", server.kubeconfig.read_text().replace("https://127.0.0.1:6443", url))
    done = run(SKIFF, "kubectl", "--kubeconfig", config, "get", "--raw", "/readyz", env={**env, **more}, ok=False)
    return done.stdout + done.stderr


def test_agents_and_kubectl_use_the_proxy(server, env):
    url, token = f"https://{NODE}:6443", server.skiff("token", "create", "--agent").stdout.strip()
    reject = f"iif lo ip daddr {NODE} tcp dport 6443 reject with tcp reset"
    run("nft", f"table ip direct {{ chain in {{ type filter hook input priority 0; {reject}; }}; }}")
    assert "refused" in kubectl(server, url, os.environ)
    assert kubectl(server, url, env).strip() == "ok"
    wrong = kubectl(server, url, env, HTTPS_PROXY=PROXY.replace("open", "wrong"))
    assert "CONNECT failed with status 40" in wrong and "sesame" not in wrong
    agent = Agent("--kubelet-port", "10251", "--disable", "network,proxy,dns,ingress", name="agent", ip="198.51.100.3")
    agent.options["env"] = {**os.environ, "https_proxy": PROXY}
    sh(f"ip addr add {agent.ip}/24 dev uplink")
    agent.begin("--server", url, "--token", token)
    server.api.wait_condition("node", "agent")
    agent.stop()
    server.api.delete("node", "agent")
    sh("nft delete table ip direct")


def test_the_proxy_url_of_a_kubeconfig_is_used(server):
    reject = f"iif lo ip daddr {NODE} tcp dport 6443 reject with tcp reset"
    run("nft", f"table ip direct {{ chain in {{ type filter hook input priority 0; {reject}; }}; }}")
    url, env = f"https://{NODE}:6443\n    proxy-url: ", {**os.environ, "NO_PROXY": "*"}
    assert kubectl(server, url + PROXY, env).strip() == "ok"
    assert "only http, https and socks5" in kubectl(server, url + "socks4://a:1", env)
    token = server.skiff("token", "create", "--agent").stdout.strip().rpartition("::")[2]
    config = json.loads(kubeconfig(NODE, server.data / "pki/ca.crt", token=token))
    config["clusters"][0]["cluster"]["proxy-url"] = PROXY
    agent = Agent("--kubelet-port", "10252", name="proxied", ip="198.51.100.4")
    sh(f"ip addr add {agent.ip}/24 dev uplink")
    given = agent.write("bootstrap.conf", json.dumps(config))
    for _ in range(2):  # the second start has only the kubeconfig that the agent has saved
        agent.begin("--kubeconfig", given, *cni_flags(agent))
        server.api.wait("node", "proxied")
        agent.stop()
        server.api.delete("node", "proxied")
        given.unlink(missing_ok=True)
    sh("nft delete table ip direct")


@pytest.mark.parametrize(
    "host, no_proxy, direct",
    [
        ("outside.example", "", False),
        ("localhost", "", True),
        ("127.1.2.3", "", True),
        ("[::1]", "", True),
        ("outside.example", "*", True),
        ("outside.example", "x, OUTSIDE.example", True),
        ("a.outside.example", "outside.example", True),
        ("notoutside.example", "outside.example", False),
        ("outside.example", ".outside.example", False),
        ("a.outside.example", "*.outside.example", True),
        ("outside.example", "outside.example:9", True),
        ("outside.example", "outside.example:8,,:9", False),
        (NODE, "198.51.100.0/31", True),
        (NODE, "198.51.100.2/31,::/0", False),
        (NODE, f"{NODE}:9", True),
        (NODE, "100.1", False),
        ("[2001:db8::1]", "2001:db8::/32", True),
        ("[2001:db8::1]", "[2001:db8:0::1]:9", True),
        ("[2001:db8::1]", "0.0.0.0/0", False),
    ],
)
def test_no_proxy_rules(server, env, host, no_proxy, direct):
    error = kubectl(server, f"https://{host}:9", env, HTTPS_PROXY="127.0.0.1:1", no_proxy=no_proxy)
    assert "failed to connect" in error
    assert ("proxy 127.0.0.1:1" not in error) == direct


def serve_tls_in_front(port, context, target):
    """tinyproxy has no TLS of its own."""

    async def copy(reader, writer):
        while data := await reader.read(1 << 16):
            writer.write(data)
            await writer.drain()
        writer.close()

    async def relay(reader, writer):
        inner_reader, inner_writer = await asyncio.open_connection(*target)
        await asyncio.gather(copy(reader, inner_writer), copy(inner_reader, writer), return_exceptions=True)

    loop = asyncio.new_event_loop()
    loop.run_until_complete(asyncio.start_server(relay, "127.0.0.1", port, ssl=context))
    threading.Thread(target=loop.run_forever, daemon=True).start()


@pytest.mark.parametrize("scheme, address", [("socks5", EXTERNAL), ("https", "outside.example:3129")])
def test_other_kinds_of_proxy(server, external, certificate, env, scheme, address):
    if scheme == "https":
        serve_tls_in_front(3129, certificate.server_context(), (EXTERNAL, 3128))
    port, large = {"socks5": 7000, "https": 7010}[scheme], {"text": os.urandom(1 << 20).hex()}
    with external.entered():
        if scheme == "socks5":
            subprocess.Popen(["microsocks", "-u", "ali", "-P", "open-sesame"], stderr=subprocess.DEVNULL)
            wait_for("the proxy", lambda: ":1080 " in external.sh("ss -ltn"))
        serve_json("127.0.0.1", port, lambda *_: large, certificate.server_context())
        serve_json("127.0.0.1", port + 1, lambda *_: large)

    def get(url, password):
        proxy = f"{scheme}://ali:{password}@{address}"
        config = {"current-context": "a", "contexts": [{"name": "a", "context": {"cluster": "a"}}]}
        config["clusters"] = [{"name": "a", "cluster": {"server": url}}]
        flags = "--kubeconfig", server.write("proxied", json.dumps(config)), "get", "--raw", "/large"
        return run(SKIFF, "kubectl", *flags, env={**env, "HTTPS_PROXY": proxy, "HTTP_PROXY": proxy}, ok=False)

    for url in f"https://outside.example:{port}", f"http://outside.example:{port + 1}":
        done = get(url, "open%2Dsesame")
        assert done.returncode == 0 and json.loads(done.stdout) == large, done.stderr
        refused = get(url, "wrong-sesame")
        assert refused.returncode == 1 and "sesame" not in refused.stderr
