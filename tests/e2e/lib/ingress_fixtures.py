"""Backends, certificates, objects and a client for tests of the Ingress proxy."""
import base64
import collections
import contextlib
import http.client
import http.server
import json
import socket
import ssl
import threading

import sandbox
from api import CONNECTION_ERRORS, objects, tls_context
from common import TIMEOUT, run
from manifests import manifest
from networks import serve_http
from slowdown import scaled

NGINX = "nginx.ingress.kubernetes.io/"
Response = collections.namedtuple("Response", "status headers body")


class Backend(http.server.BaseHTTPRequestHandler):
    """Describes the request as JSON. /hold and /stall wait for `release`; /auth is an authentication service."""

    protocol_version = "HTTP/1.1"
    holding, release = threading.Event(), threading.Event()

    def read_body(self):
        if "Transfer-Encoding" not in self.headers:
            return len(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        total = 0
        while size := int(self.rfile.readline() or "0", 16):
            total += len(self.rfile.read(size + 2)) - 2
        self.rfile.readline()
        return total

    def do_GET(self):
        tls = isinstance(self.connection, ssl.SSLSocket)
        seen = {
            "address": self.server.server_address[0],
            "target": self.requestline.split()[1],
            "bytes": self.read_body(),
            "headers": {name.lower(): value for name, value in self.headers.items()},
            "tls": tls,
            "certificate": bool(tls and self.connection.getpeercert()),
        }
        if self.path == "/switch":
            return self.wfile.write(b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n")
        if self.path == "/hold":
            self.holding.set()
            self.release.wait(60)
        body = json.dumps(seen).encode()
        self.send_response(int(self.headers.get("X-Verdict", 401)) if self.path.startswith("/auth") else 200)
        if self.path.startswith("/auth"):
            self.send_header("X-User", "alice")
            self.send_header(
                "X-Saw", f"{self.headers['X-Original-Method']} {self.headers['X-Original-URL']} {seen['bytes']}"
            )
            self.send_header("WWW-Authenticate", "Bearer")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.path == "/stall":
            self.release.wait(60)
        self.wfile.write(body)

    do_POST = do_OPTIONS = do_GET

    def log_message(self, *_):
        pass


def serve(address, port, tls=None):
    serve_http(address, port, Backend, tls)


class Certificate:
    """`crt` and `key` are paths. `crt` also holds the chain below the root."""

    def __init__(self, name, issuer=None, authority=False, rsa=False):
        directory = sandbox.directory()
        self.crt, self.key, self.issuer = directory / "tls.crt", directory / "tls.key", issuer
        command = f"""openssl req -x509 -nodes -subj /CN={name} -keyout {self.key} -out {self.crt}
            -newkey {"rsa:2048" if rsa else "ec -pkeyopt ec_paramgen_curve:P-256"}
            -addext basicConstraints=critical,CA:{str(authority).upper()} -addext subjectAltName=DNS:{name}"""
        run(*command.split(), *(["-CA", issuer.crt, "-CAkey", issuer.key] if issuer else []))
        self.pem = self.crt.read_text() + (issuer.pem if issuer and issuer.issuer else "")
        self.crt.write_text(self.pem)
        self.data = {"tls.crt": self.pem, "tls.key": self.key.read_text()}

    def tls_secret(self, name, namespace="default"):
        return {**secret(name, self.data, namespace), "type": "kubernetes.io/tls"}

    def client_context(self):
        return tls_context(None, self.crt, self.key)

    def server_context(self):
        """Asks for a client certificate of the same issuer, if there is one."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.crt, self.key)
        if self.issuer:
            context.load_verify_locations(self.issuer.crt)
            context.verify_mode = ssl.CERT_OPTIONAL
        return context


def request(host, path="/", headers=None, method="GET", body=None, source="", tls=None, sni=None, to=None):
    """Sends one request to the proxy, by default on loopback. `tls` is a context. The status is 0 if the connection fails."""
    nothing = collections.defaultdict(dict)
    with contextlib.closing(http.client.HTTPConnection(host)) as connection:
        try:
            connection.sock = socket.create_connection(to or ("127.0.0.1", 443 if tls else 80), 10, (source, 0))
            connection.sock.settimeout(scaled(30))
            if tls:
                connection.sock = tls.wrap_socket(connection.sock, server_hostname=sni or host)
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # the response may precede the body
                connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            text = response.read().decode()
            return Response(response.status, response.headers, json.loads(text) if text.startswith("{") else nothing)
        except CONNECTION_ERRORS:
            return Response(0, collections.defaultdict(str), nothing)


def status(*args, **options):
    return request(*args, **options).status


def location(*args, **options):
    response = request(*args, **options)
    return response.status, response.headers["Location"]


def served_certificate(host, address="127.0.0.1"):
    with tls_context().wrap_socket(socket.create_connection((address, 443), TIMEOUT), server_hostname=host) as tls:
        return ssl.DER_cert_to_PEM_cert(tls.getpeercert(True))


def create_with_warnings(api, *manifests):
    """Returns the server's warnings as one text."""
    warnings = []
    for one in objects(*manifests):
        path = api.path(one["kind"], namespace=one["metadata"].get("namespace"), fieldValidation="Strict")
        response = api.request("POST", path, one)
        assert response.status == 201, response
        warnings += response.warnings
    return "\n".join(warnings)


def wait_for_warning_events(api, reason, texts, **options):
    def complete(events):
        return all(any(text in event["message"] for event in events) for text in texts)

    api.wait_list("event", complete, fieldSelector=f"type=Warning,reason={reason}", **options)


def route_reasons(route):
    return {c["type"]: c["reason"] for parent in route["status"]["parents"] for c in parent["conditions"]}


def addresses_of(service_or_ingress):
    return [entry["ip"] for entry in service_or_ingress["status"]["loadBalancer"].get("ingress", [])]


def secret(name, data, namespace="default"):
    data = {key: base64.b64encode(text.encode()).decode() for key, text in data.items()}
    return manifest("Secret", name, metadata={"namespace": namespace}, data=data)


def endpoint_slice(of, addresses, port, suffix="", ready=None, **port_fields):
    conditions = {} if ready is None else {"conditions": {"ready": ready}}
    return manifest(
        "EndpointSlice",
        of + suffix,
        "discovery.k8s.io/v1",
        {"labels": {"kubernetes.io/service-name": of}},
        addressType="IPv4",
        ports=[{"port": port, **port_fields}],
        endpoints=[{"addresses": [address], **conditions} for address in addresses],
    )


def service(name, addresses, port, **port_fields):
    """A Service with port 80, and its EndpointSlice."""
    return [
        manifest("Service", name, spec={"ports": [{"name": "web", "port": 80, "targetPort": port, **port_fields}]}),
        endpoint_slice(name, addresses, port, ready=True, name="web", **port_fields),
    ]


def external_name(name, target):
    return manifest("Service", name, spec={"type": "ExternalName", "externalName": target})


def ingress(
    name,
    annotations=None,
    host=None,
    path="/",
    path_type="Prefix",
    backend="echo",
    port=80,
    tls=False,
    ingress_class="nginx",
):
    """`annotations` are those of ingress-nginx, without their prefix."""
    host = name if host is None else host
    target = {"service": {"name": backend, "port": {"number": port}}}
    spec = {
        "ingressClassName": ingress_class,
        "rules": [{"host": host, "http": {"paths": [{"path": path, "pathType": path_type, "backend": target}]}}],
    }
    if tls:
        spec["tls"] = [{"hosts": [host], "secretName": "server"}]
    annotations = {NGINX + key: value for key, value in (annotations or {}).items()}
    return manifest("Ingress", name, "networking.k8s.io/v1", {"annotations": annotations}, spec=spec)


def gateway_object(kind, name, **spec):
    return manifest(kind, name, "gateway.networking.k8s.io/v1", spec=spec)


def gateway(name, *listeners, **spec):
    named = [{"name": f"l{i}", "protocol": "HTTP", **listener} for i, listener in enumerate(listeners)]
    return gateway_object("Gateway", name, gatewayClassName="skiff", listeners=named, **spec)


def route(name, parent, backend, kind="HTTPRoute", filters=None, **spec):
    rule = {"backendRefs": [{"name": backend, "port": 80}], **({"filters": filters} if filters else {})}
    return gateway_object(kind, name, **{"parentRefs": [{"name": parent}], "rules": [rule], **spec})
