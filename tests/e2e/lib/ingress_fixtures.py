"""Backends, certificates, objects and a client for tests of the Ingress proxy."""
import base64
import collections
import http.client
import http.server
import json
import socket
import ssl
import subprocess
import threading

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
    server = http.server.ThreadingHTTPServer((address, port), Backend)
    server.handle_error = lambda *_: None  # the proxy aborts some requests
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()


def issue(directory, name, issuer=None, authority=False):
    """Writes NAME.key and NAME.crt, which also holds the chain below the root."""
    signer = ["-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key"] if issuer else []
    subprocess.run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-nodes",
            "-subj",
            f"/CN={name}",
            "-addext",
            f"basicConstraints=critical,CA:{authority}".replace("True", "TRUE").replace("False", "FALSE"),
            "-addext",
            f"subjectAltName=DNS:{name}",
            "-keyout",
            f"{name}.key",
            "-out",
            f"{name}.crt",
            *signer,
        ],
        cwd=directory,
        check=True,
        capture_output=True,
    )
    if issuer and not issuer.endswith("root"):
        with open(directory / f"{name}.crt", "a") as chain:
            chain.write((directory / f"{issuer}.crt").read_text())


def request(host, path="/", headers=None, method="GET", body=None, source="127.0.0.1", tls=None, sni=None):
    """Sends one request to the proxy. `tls` is a client_context(). The status is 0 if the connection fails."""
    connection = http.client.HTTPConnection(host, timeout=30)
    try:
        connection.sock = socket.create_connection(("127.0.0.1", 443 if tls else 80), 30, (source, 0))
        if tls:
            connection.sock = tls.wrap_socket(connection.sock, server_hostname=sni or host)
        try:
            connection.request(method, path, body, headers or {})
        except (BrokenPipeError, ConnectionResetError):
            pass  # the response may come before the body is sent
        response = connection.getresponse()
        text = response.read().decode()
        return Response(
            response.status,
            response.headers,
            json.loads(text) if text.startswith("{") else collections.defaultdict(dict),
        )
    except (OSError, http.client.HTTPException):
        return Response(0, collections.defaultdict(str), collections.defaultdict(dict))
    finally:
        connection.close()


def client_context(directory=None, name=None):
    context = ssl._create_unverified_context()
    if name:
        context.load_cert_chain(directory / f"{name}.crt", directory / f"{name}.key")
    return context


def resource(version, kind, name, metadata=None, **fields):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, **(metadata or {})}, **fields}


def secret(name, data, namespace="default"):
    return resource(
        "v1",
        "Secret",
        name,
        {"namespace": namespace},
        data={key: base64.b64encode(text.encode()).decode() for key, text in data.items()},
    )


def service(name, addresses, port, **port_fields):
    """A Service with port 80, and its EndpointSlice."""
    return [
        resource(
            "v1", "Service", name, spec={"ports": [{"name": "web", "port": 80, "targetPort": port, **port_fields}]}
        ),
        resource(
            "discovery.k8s.io/v1",
            "EndpointSlice",
            name,
            {"labels": {"kubernetes.io/service-name": name}},
            addressType="IPv4",
            ports=[{"name": "web", "port": port, **port_fields}],
            endpoints=[{"addresses": [address], "conditions": {"ready": True}} for address in addresses],
        ),
    ]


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
    host = host or name
    target = {"service": {"name": backend, "port": {"number": port}}}
    spec = {
        "ingressClassName": ingress_class,
        "rules": [{"host": host, "http": {"paths": [{"path": path, "pathType": path_type, "backend": target}]}}],
    }
    if tls:
        spec["tls"] = [{"hosts": [host], "secretName": "server"}]
    return resource(
        "networking.k8s.io/v1",
        "Ingress",
        name,
        {"annotations": {NGINX + key: value for key, value in (annotations or {}).items()}},
        spec=spec,
    )
