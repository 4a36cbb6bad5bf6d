"""CRDs, admission policies and webhooks."""
import base64
import http.server
import json
import ssl
import threading

import sandbox
from manifests import manifest
from x509 import RSA_KEY, new_certificate

ADMISSION = "admissionregistration.k8s.io/v1"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
ANY_OBJECT = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}


def object_schema(**properties):
    return {"type": "object", "properties": properties}


def crd_version(schema=ANY_OBJECT, name="v1", **fields):
    return {"name": name, "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}, **fields}


def crd(kind, *versions, group="example.com", names=None, **spec):
    names = {"kind": kind, "plural": kind.lower() + "s", **(names or {})}
    spec = {"group": group, "scope": "Namespaced", "names": names, "versions": versions or [crd_version()], **spec}
    return manifest("CustomResourceDefinition", f"{names['plural']}.{group}", "apiextensions.k8s.io/v1", spec=spec)


def establish(api, definition):
    """Creates or changes the CRD, and waits until it is served."""
    api.wait_condition("crd", api.apply(definition)["metadata"]["name"], "Established")


def admission_rule(resource, group="", version="v1", **fields):
    return {"operations": ["CREATE"], "apiGroups": [group], "apiVersions": [version], "resources": [resource], **fields}


def bound_policy(name, rule, labels=None, actions=("Deny",), **spec):
    """Returns an admission policy, which is a mutating one if it has `mutations`, and its binding."""
    kind, binding = ("Mutating", {}) if "mutations" in spec else ("Validating", {"validationActions": actions})
    constraints = {"resourceRules": [rule], "objectSelector": {"matchLabels": labels} if labels else None}
    return (
        manifest(kind + "AdmissionPolicy", name, ADMISSION, spec={"matchConstraints": constraints, **spec}),
        manifest(kind + "AdmissionPolicyBinding", name, ADMISSION, spec={"policyName": name, **binding}),
    )


def webhook_configuration(kind, name, client_config, rule, **fields):
    """`kind` is "Mutating" or "Validating". The webhook is named NAME.example.com."""
    webhook = {"name": f"{name}.example.com", "clientConfig": client_config, "rules": [rule], **fields}
    webhook.update(sideEffects="None", admissionReviewVersions=["v1"])
    return manifest(kind + "WebhookConfiguration", name, ADMISSION, webhooks=[webhook])


def patch_response(*operations):
    return {"patchType": "JSONPatch", "patch": base64.b64encode(json.dumps(operations).encode()).decode()}


class _Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
        self.server.requests.append(request)
        certificate = self.connection.getpeercert() if self.server.certificate else None
        self.server.callers.append((self.headers["Authorization"], certificate and certificate["subject"][0][0][1]))
        status, headers = self.server.failures.pop(0) if self.server.failures else (200, {})
        response = self.server.respond(self.path.partition("?")[0], request)
        body = response if isinstance(response, bytes) else json.dumps(response).encode()
        self.send_response(status)
        for header in headers.items():
            self.send_header(*header)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST

    def log_message(self, *args):
        pass


class Webhook(http.server.ThreadingHTTPServer):
    """Answers JSON requests with respond(path, request), and keeps them in `requests`.
    Serves STEM.crt, or a new certificate. `callers` has their Authorization headers and certificates' names."""

    request_queue_size = 128

    def __init__(self, respond, scheme="https", stem=None, address="127.0.0.1"):
        super().__init__((address, 0), _Handler)
        self.respond, self.requests, self.url = respond, [], f"{scheme}://{address}:{self.server_port}"
        self.certificate, self.callers = None, []
        self.failures = []  # the status and headers of the next responses
        if scheme == "https":
            stem = stem or new_certificate(
                sandbox.directory() / "hook", "/CN=hook", "-addext", "subjectAltName=IP:127.0.0.1", key=RSA_KEY
            )
            self.certificate, self.key = stem.with_suffix(".crt"), stem.with_suffix(".key")
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(self.certificate, self.key)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def verify_clients(self, ca_file):
        self.socket.context.load_verify_locations(ca_file)
        self.socket.context.verify_mode = ssl.CERT_OPTIONAL

    def client_config(self, path):
        return {"url": self.url + path, "caBundle": base64.b64encode(self.certificate.read_bytes()).decode()}

    def kubeconfig(self):
        trust = {"certificate-authority": str(self.certificate)} if self.certificate else {}
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "a",
            "users": [{"name": "a", "user": {}}],
            "clusters": [{"name": "a", "cluster": {"server": self.url + "/review", **trust}}],
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        }


def admission_webhook(decide, stem=None, **options):
    """decide(path, request) returns the fields of the response, which allows by default. Also serves conversions."""

    def respond(path, review):
        response = {"uid": review["request"]["uid"], "allowed": True, **decide(path, review["request"])}
        return {**review, "request": None, "response": response}

    return Webhook(respond, stem=stem, **options)
