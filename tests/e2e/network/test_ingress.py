"""Basic Ingress: hosts, paths and TLS route to pods, and no request is lost while pods, rules or
the proxy change or restart."""
import http.client
import pathlib
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time

from harness import ROOT, Cluster, check, enter_namespace, fetch_kubectl, run_steps, skip, wait_for

RULES = """
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop}
spec:
  tls: [{hosts: [shop.example], secretName: shop-tls}]
  rules:
  - host: shop.example
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {name: http}}}}
      - {path: /nobody, pathType: Exact, backend: {service: {name: nobody, port: {number: 80}}}}
"""

GATEWAY = """
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: entry}
spec:
  gatewayClassName: skiff
  listeners:
  - {name: web, port: 8088, protocol: HTTP, hostname: "*.gate.example"}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web}
spec:
  parentRefs: [{name: entry}]
  hostnames: [a.gate.example]
  rules:
  - matches: [{path: {value: /old}}]
    filters: [{type: RequestRedirect, requestRedirect: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /new}, statusCode: 301}}]
  - matches: [{headers: [{name: X-Nobody, value: "1"}]}]
    backendRefs: [{name: nobody, port: 80}]
  - backendRefs: [{name: web, port: 80}]
"""


def get(host, path="/", port=80, connection=None):
    own = connection or http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    try:
        own.request("GET", path, headers={"Host": host})
        response = own.getresponse()
        return response.status, response.read().decode(errors="replace")
    finally:
        if connection is None:
            own.close()


def status(host, path="/"):
    try:
        return get(host, path)[0]
    except OSError:
        return 0


def certificate_name(host):
    """The name in the certificate that clients of `host` see."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    with socket.create_connection(("127.0.0.1", 443), 5) as raw:
        with context.wrap_socket(raw, server_hostname=host) as tls:
            text = ssl.DER_cert_to_PEM_cert(tls.getpeercert(True))
    done = subprocess.run(["openssl", "x509", "-noout", "-subject"], input=text, capture_output=True, text=True)
    return done.stdout.strip().rpartition("=")[2].strip()


class TrafficGenerator:
    """Sends requests in a loop, each on a new connection, and records failures."""

    def __init__(self):
        self.requests, self.failed, self.stopped = 0, [], False
        self.thread = threading.Thread(daemon=True, target=self.run)
        self.thread.start()

    def run(self):
        while not self.stopped:
            try:
                code = get("shop.example")[0]
            except (OSError, http.client.HTTPException) as problem:
                code = repr(problem)
            self.requests += 1
            if code != 200:
                self.failed.append(code)
            time.sleep(0.01)

    def stop(self):
        self.stopped = True
        self.thread.join()
        assert self.requests > 10, f"only {self.requests} requests"
        assert not self.failed, f"{len(self.failed)} of {self.requests} requests failed: {self.failed[:3]}"


def main():
    if not shutil.which("openssl"):
        skip("needs openssl, to make certificates")
    fetch_kubectl()
    enter_namespace()
    cluster = Cluster()
    files = pathlib.Path(tempfile.mkdtemp(prefix="skiff-ingress-"))

    def certificate(name):
        subprocess.run(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "rsa:2048",
                "-nodes",
                "-days",
                "2",
                "-subj",
                f"/CN={name}",
                "-keyout",
                str(files / "key"),
                "-out",
                str(files / "crt"),
            ],
            check=True,
            capture_output=True,
        )
        manifest = cluster.kubectl(
            "create",
            "secret",
            "tls",
            "shop-tls",
            f"--cert={files}/crt",
            f"--key={files}/key",
            "--dry-run=client",
            "-o",
            "yaml",
        ).stdout
        cluster.kubectl("apply", "-f", "-", stdin=manifest)

    def an_ingress_routes_requests():
        cluster.start()
        assert status("web.example") == 0, "nothing listens before there is an Ingress"
        cluster.kubectl("apply", "-f", str(ROOT / "configs/examples/web.yaml"))
        cluster.kubectl("create", "ingress", "web", "--rule=web.example/*=web:80")
        cluster.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
        wait_for("the Ingress answers", lambda: status("web.example") == 200)
        assert status("other.example") == 404, "another host is nobody's"

        def is_listed():
            columns = cluster.kubectl("get", "ingress", "web", "--no-headers").stdout.split()
            return len(columns) == 6 and columns[:3] == ["web", "skiff", "web.example"] and columns[4] == "80"

        wait_for("kubectl shows class, host and address", is_listed)

    def certificates_are_loaded_and_replaced():
        certificate("first.example")
        cluster.kubectl("apply", "-f", "-", stdin=RULES)
        wait_for("its certificate is shown", lambda: certificate_name("shop.example") == "first.example")
        assert certificate_name("web.example") == "ingress.default", "others see the default one"
        wait_for("no service, no answer", lambda: status("shop.example", "/nobody") == 503)
        certificate("second.example")
        wait_for("a new one takes its place", lambda: certificate_name("shop.example") == "second.example")

    def no_request_is_lost():
        traffic = TrafficGenerator()
        try:
            cluster.kubectl("rollout", "restart", "deployment/web")
            cluster.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
            cluster.kubectl("delete", "ingress", "web")
            certificate("third.example")
            wait_for("and the last", lambda: certificate_name("shop.example") == "third.example")
        finally:
            traffic.stop()

    def the_proxy_is_unprivileged():
        pids = subprocess.run(
            ["pgrep", "-P", str(cluster.process.pid), "-f", "ingress-proxy"], capture_output=True, text=True
        ).stdout.split()
        assert len(pids) == 1, f"one proxy, not {pids}"
        for thread in pathlib.Path(f"/proc/{pids[0]}/task").iterdir():
            fields = dict(line.split(":\t", 1) for line in open(thread / "status") if ":\t" in line)
            assert fields["Uid"].split()[0] != "0", "not root"
            assert int(fields["CapEff"], 16) == 0 and int(fields["CapPrm"], 16) == 0, "no capabilities"
            assert fields["Seccomp"].strip() == "2", "a system-call filter"
        subprocess.run(["kill", "-9", pids[0]], check=True)
        wait_for("it comes back", lambda: status("shop.example") == 200)

    def a_gateway_has_routes():
        cluster.kubectl("apply", "-f", "-", stdin=GATEWAY)

        def code(host, path="/", headers=()):
            connection = http.client.HTTPConnection("127.0.0.1", 8088, timeout=5)
            try:
                connection.request("GET", path, headers=dict(headers, Host=host))
                response = connection.getresponse()
                return response.status, response.getheader("Location")
            except OSError:
                return 0, None
            finally:
                connection.close()

        wait_for("the route answers", lambda: code("a.gate.example")[0] == 200)
        assert code("b.gate.example")[0] == 404, "no route has the host"
        assert code("a.gate.example", "/old/x") == (301, "http://a.gate.example:8088/new/x"), "sent elsewhere"
        assert code("a.gate.example", headers={"X-Nobody": "1"})[0] == 500, "a backend that is not there"
        cluster.kubectl("wait", "gateway/entry", "--for=condition=Programmed")

        def reasons():
            parents = cluster.json("get", "httproute", "web").get("status", {}).get("parents", [])
            return {c["type"]: c["reason"] for p in parents for c in p["conditions"]}

        wait_for("its status says so", lambda: reasons() == {"Accepted": "Accepted", "ResolvedRefs": "BackendNotFound"})

    def requests_are_logged():
        log = cluster.data / "logs" / "ingress.log"
        wait_for(
            "a line", lambda: '"GET / HTTP/1.1" 200' in log.read_text() and "ingress/default/shop" in log.read_text()
        )

    try:
        return run_steps(
            "ingress",
            [
                an_ingress_routes_requests,
                certificates_are_loaded_and_replaced,
                no_request_is_lost,
                the_proxy_is_unprivileged,
                a_gateway_has_routes,
                requests_are_logged,
            ],
            cluster,
        )
    finally:
        shutil.rmtree(files, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main())
