"""Outgoing connections go through tinyproxy, which requires a password. The registry and the other services listen on the loopback
interface of the proxy's machine, so nothing reaches them directly."""
import base64
import http.server
import json
import os
import pathlib
import ssl
import subprocess
import sys
import tempfile
import threading

import harness
from harness import check, wait_for
from node_network import EXTERNAL, NODE, Node, sh
from s3_server import S3

harness.fetch_kubectl()
harness.enter_namespace()  # also a mount namespace
scratch = tempfile.TemporaryDirectory(prefix="skiff-proxy-")
home = pathlib.Path(scratch.name)
PROXY = f"http://ali:open%2Dsesame@{EXTERNAL}:3128"
NAMES = ["outside.example", "a.outside.example", "notoutside.example"]
node = Node(
    [
        "--oidc-issuer-url",
        "https://outside.example:8443",
        "--oidc-client-id",
        "kubernetes",
        "--registries",
        str(home / "registries.yaml"),
    ]
)
processes, requested = [], []


class Services(http.server.BaseHTTPRequestHandler):
    """Records the paths of GET requests, and rejects admission reviews."""

    def log_message(self, *_):
        pass

    def do_GET(self):
        requested.append(self.path)
        self.send_error(404)

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        review["response"] = {
            "uid": review.pop("request")["uid"],
            "allowed": False,
            "status": {"message": "rejected from outside"},
        }
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(json.dumps(review))))
        self.end_headers()
        self.wfile.write(json.dumps(review).encode())


def spawn(*args, **environment):
    processes.append(
        subprocess.Popen(
            args, env=dict(os.environ, **environment), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )
    )


def listens(port):
    return f":{port} " in node.external.sh("ss -ltn")


def with_proxy(**more):
    return {
        **os.environ,
        "https_proxy": PROXY,
        "HTTP_PROXY": PROXY.removeprefix("http://"),
        "SSL_CERT_DIR": str(home / "ca"),
        "AWS_CA_BUNDLE": "",
        **more,
    }


def start():
    (home / "ca").mkdir()
    certificate, key = str(home / "ca/outside.pem"), str(home / "outside.key")
    sh(
        f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=outside"
        f" -addext subjectAltName=DNS:outside.example -keyout {key} -out {certificate}"
    )
    (home / "hosts").write_text(f"127.0.0.1 localhost {' '.join(NAMES)}\n")
    sh(f"mount --bind {home}/hosts /etc/hosts")
    (home / "registries.yaml").write_text("mirrors: {plain.example: {endpoint: ['http://outside.example:5000']}}\n")
    (home / "tinyproxy.conf").write_text("Port 3128\nTimeout 600\nMaxClients 100\nBasicAuth ali open-sesame\n")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with node.external.entered():
        spawn("tinyproxy", "-d", "-c", home / "tinyproxy.conf")
        registry = harness.Registry(home)
        processes.append(registry.process)
        registry.push("tls", "1", ["echo", "one"], [harness.busybox_rootfs()])
        registry.push("plain", "1", ["echo", "two"], [harness.layer_of(other=b"layer")])
        spawn(
            "docker-registry",
            "serve",
            home / "registry.yml",
            REGISTRY_HTTP_ADDR="127.0.0.1:5443",
            REGISTRY_HTTP_TLS_CERTIFICATE=certificate,
            REGISTRY_HTTP_TLS_KEY=key,
        )
        services = http.server.ThreadingHTTPServer(("127.0.0.1", 8443), Services)
        services.socket = context.wrap_socket(services.socket, server_side=True)
        threading.Thread(target=services.serve_forever, daemon=True).start()
        node.s3 = S3(home, 9000)
        node.s3.server.socket.context.load_cert_chain(certificate, key)
    wait_for("the proxy and the registry", lambda: listens(3128) and listens(5443))
    node.process = subprocess.Popen(
        [node.skiff, "server", "--data-dir", node.data, *node.flags], env=with_proxy(), stdout=node.log, stderr=node.log
    )
    wait_for("the node", lambda: " Ready " in node.kubectl("get", "nodes", ok=False).stdout, 60)


def pulls():
    node.image("pull", "outside.example:5443/tls:1")
    node.image("pull", "plain.example/plain:1")


def probes_and_exec_are_direct():
    probe = {
        "spec": {
            "containers": [
                {
                    "name": "web",
                    "image": "outside.example:5443/tls:1",
                    "command": ["httpd", "-f", "-p", "80", "-h", "/www"],
                    "readinessProbe": {"httpGet": {"port": 80}, "periodSeconds": 1},
                }
            ]
        }
    }
    wait_for(
        "a pod",
        lambda: node.kubectl("run", "web", "--image=x", "--overrides", json.dumps(probe), ok=False).returncode == 0,
    )
    node.kubectl("wait", "pod/web", "--for=condition=Ready", "--timeout=60s")
    assert "proxy" not in node.kubectl("exec", "web", "--", "env").stdout.lower(), "the pod inherited the proxy"


def oidc_and_webhooks():
    claims = {"iss": "https://outside.example:8443", "aud": "kubernetes", "exp": 2**32}
    parts = [json.dumps(part).encode() for part in ({"alg": "RS256"}, claims, "signature")]
    token = ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in parts)
    sh(f"curl -sk -H 'Authorization: Bearer {token}' https://127.0.0.1:6443/api")
    wait_for("OIDC discovery", lambda: "/.well-known/openid-configuration" in requested)
    node.apply(
        {
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingWebhookConfiguration",
            "metadata": {"name": "outside"},
            "webhooks": [
                {
                    "name": "a.outside.example",
                    "clientConfig": {"url": "https://outside.example:8443/"},
                    "sideEffects": "None",
                    "admissionReviewVersions": ["v1"],
                    "rules": [
                        {
                            "apiGroups": [""],
                            "apiVersions": ["v1"],
                            "operations": ["CREATE"],
                            "resources": ["limitranges"],
                        }
                    ],
                }
            ],
        }
    )
    limits = json.dumps({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"generateName": "x"}})
    wait_for(
        "the webhook",
        lambda: "rejected from outside" in node.kubectl("create", "-f", "-", stdin=limits, ok=False).stderr,
    )


def s3():
    (home / "passphrase").write_text("a long passphrase\n")
    node.skiff_command(
        "snapshot",
        "save",
        "s3://backups/x",
        "--data-dir",
        str(node.data),
        "--passphrase-file",
        str(home / "passphrase"),
        "--s3-endpoint",
        "https://outside.example:9000",
        "--s3-credentials",
        node.s3.credentials,
        env=with_proxy(),
    )
    assert node.s3.objects, "nothing was uploaded"


def kubectl(server, environment):
    (home / "kubeconfig").write_text(node.kubeconfig.read_text().replace("https://127.0.0.1:6443", server))
    done = node.skiff_command(
        "kubectl", "--kubeconfig", str(home / "kubeconfig"), "get", "--raw", "/readyz", env=environment, ok=False
    )
    return done.stdout + done.stderr


def agent_and_kubectl():
    token = node.skiff_command("token", "create", "--agent", "--data-dir", str(node.data)).stdout.strip()
    sh(
        f"nft 'table ip direct {{ chain in {{ type filter hook input priority 0; iif lo ip daddr {NODE} tcp dport 6443 reject with tcp reset; }}; }}'"
        " && ip addr add 198.51.100.3/24 dev uplink"
    )
    server = f"https://{NODE}:6443"
    assert "refused" in kubectl(server, os.environ), "the server is reachable directly"
    assert kubectl(server, with_proxy()).strip() == "ok", kubectl(server, with_proxy())
    wrong = kubectl(server, with_proxy(HTTPS_PROXY=PROXY.replace("open", "wrong")))
    assert "CONNECT failed with status 40" in wrong and "sesame" not in wrong, wrong
    data = home / "agent"
    spawn(
        node.skiff,
        "agent",
        "--server",
        server,
        "--token",
        token,
        "--data-dir",
        data,
        "--node-name",
        "agent",
        "--node-ip",
        "198.51.100.3",
        "--kubelet-port",
        "10251",
        "--disable",
        "network,proxy,dns,ingress",
        https_proxy=PROXY,
    )
    try:
        wait_for("the agent", lambda: " Ready " in node.kubectl("get", "node", "agent", ok=False).stdout, 60)
    finally:
        processes[-1].terminate()
        processes[-1].wait()
        harness.remove_files(harness.state_dir(data), data)


def no_proxy_rules():
    for host, no_proxy, direct in [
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
    ]:
        error = kubectl(f"https://{host}:9", with_proxy(HTTPS_PROXY="127.0.0.1:1", no_proxy=no_proxy))
        assert ("proxy 127.0.0.1:1" not in error) == direct and "failed to connect" in error, f"{host} with NO_PROXY={no_proxy}: {error}"
    for scheme in ("socks5", "https"):
        error = kubectl("https://outside.example", with_proxy(HTTPS_PROXY=f"{scheme}://ali:sesame@127.0.0.1:1"))
        assert "HTTPS_PROXY: only http://" in error and "sesame" not in error, error


try:
    code = harness.run_steps(
        "http_proxy",
        [start, pulls, probes_and_exec_are_direct, oidc_and_webhooks, s3, agent_and_kubectl, no_proxy_rules],
        node,
    )
finally:
    for process in processes:
        process.kill()
    subprocess.run(["umount", "/etc/hosts"])
sys.exit(code)
