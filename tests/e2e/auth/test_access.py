"""Authentication, authorization and audit logging with a real kubectl: users, OIDC and webhooks."""
import atexit
import base64
import http.server
import json
import pathlib
import shutil
import ssl
import subprocess
import sys
import tempfile
import threading
import time

import harness
from harness import Cluster, check, wait_for


def b64(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Provider:
    """An OpenID Connect provider that is also a token webhook and an authorization webhook."""

    def __init__(self, directory):
        self.directory = directory
        self.key, self.certificate = directory / "idp.key", directory / "idp.pem"
        subprocess.run(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "rsa:2048",
                "-nodes",
                "-keyout",
                self.key,
                "-out",
                self.certificate,
                "-days",
                "1",
                "-subj",
                "/CN=127.0.0.1",
                "-addext",
                "subjectAltName=IP:127.0.0.1",
            ],
            check=True,
            capture_output=True,
        )
        modulus = subprocess.run(
            ["openssl", "rsa", "-in", self.key, "-noout", "-modulus"], check=True, capture_output=True, text=True
        ).stdout
        self.jwk = {
            "kty": "RSA",
            "use": "sig",
            "kid": "one",
            "alg": "RS256",
            "e": "AQAB",
            "n": b64(bytes.fromhex(modulus.strip().split("=")[1])),
        }
        outer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def respond(self, document):
                body = json.dumps(document).encode()
                self.send_response(200)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def do_GET(self):
                if self.path.endswith("openid-configuration"):
                    return self.respond({"issuer": outer.url, "jwks_uri": outer.url + "/keys"})
                return self.respond({"keys": [outer.jwk]})

            def do_POST(self):
                review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                return self.respond({**review, "status": outer.review(review)})

            def log_message(self, *args):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate, self.key)
        self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        self.url = f"https://127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    @staticmethod
    def review(review):
        spec = review["spec"]
        if review["kind"] == "TokenReview":
            known = spec["token"] == "opaque"
            return (
                {"authenticated": known, "user": {"username": "olga", "groups": ["webhook"]}}
                if known
                else {"authenticated": False}
            )
        resource = spec.get("resourceAttributes", {}).get("resource")
        return {
            "allowed": spec["user"] == "olga" and resource == "nodes",
            "denied": resource == "secrets",
            "reason": "says the webhook",
        }

    def kubeconfig(self):
        path = self.directory / "webhook.yaml"
        path.write_text(
            json.dumps(
                {
                    "apiVersion": "v1",
                    "kind": "Config",
                    "current-context": "a",
                    "users": [{"name": "a", "user": {}}],
                    "clusters": [
                        {
                            "name": "a",
                            "cluster": {"server": self.url + "/review", "certificate-authority": str(self.certificate)},
                        }
                    ],
                    "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
                }
            )
        )
        return path

    def token(self, **claims):
        now = int(time.time())
        body = {"iss": self.url, "aud": "kubernetes", "exp": now + 600, "iat": now, **claims}
        message = b64(json.dumps({"alg": "RS256", "kid": "one"}).encode()) + "." + b64(json.dumps(body).encode())
        signature = subprocess.run(
            ["openssl", "dgst", "-sha256", "-sign", self.key], input=message.encode(), check=True, capture_output=True
        ).stdout
        return message + "." + b64(signature)


class Test:
    def __init__(self):
        self.provider = Provider(pathlib.Path(tempfile.mkdtemp(prefix="skiff-idp-")))
        webhook = str(self.provider.kubeconfig())
        self.cluster = Cluster(
            flags=[
                "--disable",
                "kubelet,network,proxy,dns",
                "--oidc-issuer-url",
                self.provider.url,
                "--oidc-client-id",
                "kubernetes",
                "--oidc-ca-file",
                str(self.provider.certificate),
                "--oidc-username-prefix",
                "oidc:",
                "--oidc-groups-claim",
                "groups",
                "--authentication-token-webhook-config-file",
                webhook,
                "--authentication-token-webhook-version",
                "v1",
                "--authorization-mode",
                "Node,RBAC,Webhook",
                "--authorization-webhook-config-file",
                webhook,
                "--authorization-webhook-version",
                "v1",
            ]
        )
        self.audit = self.cluster.data / "audit" / "audit.log"

    def as_token(self, token, *args):
        """kubectl with a token instead of the administrator's certificate."""
        config = json.loads(self.cluster.kubectl("config", "view", "--raw", "-o", "json").stdout)
        config["users"][0]["user"] = {"token": token}
        path = self.cluster.data / "token.yaml"
        path.write_text(json.dumps(config))
        return subprocess.run(
            [str(harness.tools_dir() / "kubectl"), "--kubeconfig", str(path), *args],
            capture_output=True,
            text=True,
            timeout=60,
        )

    def a_user_gets_a_kubeconfig_with_a_role(self):
        self.cluster.start()
        made = self.cluster.skiff_command(
            "user", "add", "jane", "--role", "view", "--namespace", "default", "--data-dir", str(self.cluster.data)
        )
        path = self.cluster.data / "jane.yaml"
        path.write_text(made.stdout)

        def jane(*args):
            return subprocess.run(
                [str(harness.tools_dir() / "kubectl"), "--kubeconfig", str(path), *args],
                capture_output=True,
                text=True,
                timeout=60,
            )

        assert jane("get", "configmaps").returncode == 0, "jane reads her namespace"
        refused = jane("delete", "configmap", "kube-root-ca.crt").stderr
        assert "cannot delete" in refused
        assert "cannot list" in jane("get", "pods", "-A").stderr, "jane sees no other namespace"

        data = ("--data-dir", str(self.cluster.data))
        for name in ("oidc", "oidc:bob"):
            self.cluster.skiff_command("user", "add", name, "--role", "view", *data)
        self.cluster.skiff_command("user", "rm", "oidc", *data)
        users = self.cluster.skiff_command("user", "ls", *data).stdout.split()
        assert "oidc:bob" in users and "oidc" not in users, users

    def oidc_tokens_authenticate(self):
        token = self.provider.token(sub="17", groups=["dev"])
        result = self.as_token(token, "auth", "whoami", "-o", "json")
        user = json.loads(result.stdout)["status"]["userInfo"]
        assert user["username"] == "oidc:17" and "dev" in user["groups"], result.stdout
        for bad in (
            self.provider.token(sub="17", aud="other"),
            self.provider.token(sub="17", exp=1),
            token[:-8] + "AAAAAAAA",
            "nonsense",
        ):
            assert self.as_token(bad, "auth", "whoami").returncode != 0, "a bad token is refused"

    def webhooks_are_called(self):
        assert self.as_token("opaque", "get", "nodes").returncode == 0, "olga may see nodes, says the webhook"
        refused = self.as_token("opaque", "get", "pods").stderr
        assert "olga" in refused and "says the webhook" in refused, refused
        for resource, answer in (("nodes", "yes"), ("pods", "no")):
            output = self.cluster.kubectl("auth", "can-i", "list", resource, "--as", "olga", ok=False).stdout
            assert answer in output, f"can-i list {resource}: {output}"
        review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": "opaque"}}
        result = json.loads(self.cluster.kubectl("create", "-o", "json", "-f", "-", stdin=json.dumps(review)).stdout)
        assert result["status"].get("user", {}).get("username") == "olga", json.dumps(result)

    def requests_are_audited(self):
        self.cluster.kubectl("create", "configmap", "noted")
        self.cluster.kubectl("get", "secrets", "-A")

        def events():
            text = self.audit.read_text() if self.audit.exists() else ""
            return [
                json.loads(line) for line in text[: text.rfind("\n") + 1].splitlines()
            ]  # the last may be half written

        def is_audited():
            made = [
                e for e in events() if e["verb"] == "create" and e.get("objectRef", {}).get("resource") == "configmaps"
            ]
            read = [e for e in events() if e["verb"] == "list" and e.get("objectRef", {}).get("resource") == "secrets"]
            return made and read and made[0]

        event = wait_for("both events", is_audited)
        assert event["stage"] == "ResponseComplete" and event["responseStatus"]["code"] == 201, json.dumps(event)
        assert event["annotations"]["authorization.k8s.io/decision"] == "allow", json.dumps(event)
        assert "requestObject" not in event, "only metadata"
        forbidden = [e for e in events() if e["user"].get("username") == "jane" and e["verb"] == "delete"]
        assert forbidden and forbidden[0]["responseStatus"]["code"] == 403, "refusals are noted"

    def the_security_check_passes(self):
        result = self.cluster.skiff_command("check", "security", "--data-dir", str(self.cluster.data), ok=False)
        assert result.returncode == 0 and "FAIL" not in result.stdout and "Secrets are encrypted" in result.stdout, result.stdout + result.stderr

    def configuration_files_work(self):
        self.cluster.stop()
        rules = self.cluster.data / "authentication.yaml"
        rules.write_text(
            json.dumps(
                {
                    "apiVersion": "apiserver.config.k8s.io/v1",
                    "kind": "AuthenticationConfiguration",
                    "jwt": [
                        {
                            "issuer": {
                                "url": self.provider.url,
                                "audiences": ["kubernetes"],
                                "certificateAuthority": self.provider.certificate.read_text(),
                            },
                            "claimMappings": {"username": {"expression": "'cel:' + claims.sub"}},
                            "userValidationRules": [
                                {"expression": "!user.username.endsWith('0')", "message": "no zeros"}
                            ],
                        }
                    ],
                }
            )
        )
        policy = self.cluster.data / "policy.yaml"
        policy.write_text(
            "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules:\n- level: RequestResponse\n  resources: [{group: '', resources: [configmaps]}]\n"
        )
        self.cluster.flags = [
            "--disable",
            "kubelet,network,proxy,dns",
            "--authentication-config",
            str(rules),
            "--audit-policy-file",
            str(policy),
            "--audit-log-path",
            str(self.cluster.data / "second.log"),
        ]
        self.audit = self.cluster.data / "second.log"
        self.cluster.start()
        result = self.as_token(self.provider.token(sub="17"), "auth", "whoami").stdout
        assert "cel:17" in result
        assert self.as_token(self.provider.token(sub="10"), "auth", "whoami").returncode != 0, "a rule refuses him"
        self.cluster.kubectl("create", "configmap", "whole", "--from-literal=a=b")
        wait_for(
            "the whole request",
            lambda: self.audit.exists()
            and '"requestObject":{' in self.audit.read_text()
            and '"responseObject":{' in self.audit.read_text(),
        )


def main():
    harness.fetch_kubectl()
    harness.enter_namespace()
    test = Test()
    atexit.register(shutil.rmtree, test.provider.directory, ignore_errors=True)
    return harness.run_steps(
        "access",
        [
            test.a_user_gets_a_kubeconfig_with_a_role,
            test.oidc_tokens_authenticate,
            test.webhooks_are_called,
            test.requests_are_audited,
            test.the_security_check_passes,
            test.configuration_files_work,
        ],
        test.cluster,
    )


sys.exit(main())
