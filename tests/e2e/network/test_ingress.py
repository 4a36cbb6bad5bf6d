"""Basic Ingress: hosts, paths and TLS route to pods, and no request is lost while pods, rules or
the proxy change or restart."""
import os
import pathlib
import signal

import pytest

from common import ROOT, run, text_of, wait_equal, wait_for
from ingress_fixtures import Certificate, addresses_of, ingress, location, route_reasons, served_certificate, status
from networks import traffic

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


@pytest.fixture(scope="module", autouse=True)
def api(server):
    assert status("web.example") == 0, "the proxy listens before there is an Ingress"
    server.api.create(ROOT / "configs/examples/web.yaml")
    server.kubectl("create", "ingress", "web", "--rule=web.example/*=web:80")
    server.api.wait_rollout("deployment", "web")
    server.api.create(Certificate("first.example", rsa=True).tls_secret("shop-tls"), RULES)
    wait_for("the Ingresses", lambda: status("web.example") == status("shop.example") == 200)
    wait_equal(lambda: certificate_name("shop.example"), "first.example")
    return server.api


def certificate_name(host):
    subject = run("openssl", "x509", "-noout", "-subject", input=served_certificate(host)).stdout
    return subject.rpartition("=")[2].strip()


def replace_certificate(api, name):
    certificate = Certificate(name)
    api.apply(certificate.tls_secret("shop-tls"))
    wait_equal(lambda: served_certificate("shop.example"), certificate.pem)


def test_unknown_hosts_and_missing_services_are_errors():
    assert status("other.example") == 404
    assert status("shop.example", "/nobody") == 503


def test_kubectl_shows_class_host_and_address(server, api):
    (address,) = addresses_of(api.wait("ingress", "web", addresses_of))
    columns = server.kubectl("get", "ingress", "web", "--no-headers").stdout.split()
    assert columns[:-1] == ["web", "skiff", "web.example", address, "80"]


def test_certificates_are_chosen_by_host_and_replaced(api):
    assert certificate_name("web.example") == "ingress.default"
    replace_certificate(api, "second.example")


def test_no_request_is_lost_while_pods_rules_and_certificates_change(server, api):
    api.create(ingress("leaving", backend="web", ingress_class=None))
    wait_equal(lambda: status("leaving"), 200)
    with traffic(lambda: status("shop.example")):
        server.kubectl("rollout", "restart", "deployment/web")
        api.wait_rollout("deployment", "web")
        api.delete("ingress", "leaving")
        wait_equal(lambda: status("leaving"), 404)
        replace_certificate(api, "third.example")


def test_the_proxy_is_unprivileged_and_is_restarted(server):
    (pid,) = run("pgrep", "-P", server.process.pid, "-f", "ingress-proxy").stdout.split()
    for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
        fields = dict(line.split(":\t", 1) for line in text_of(thread / "status").splitlines() if ":\t" in line)
        assert fields["Uid"].split()[0] != "0"
        assert int(fields["CapEff"], 16) == int(fields["CapPrm"], 16) == 0
        assert fields["Seccomp"] == "2"
    os.kill(int(pid), signal.SIGKILL)
    wait_equal(lambda: status("shop.example"), 200)


def test_a_gateway_has_routes(api):
    api.create(GATEWAY)
    listener = "127.0.0.1", 8088
    wait_equal(lambda: status("a.gate.example", to=listener), 200)
    assert status("b.gate.example", to=listener) == 404
    assert location("a.gate.example", "/old/x", to=listener) == (301, "http://a.gate.example:8088/new/x")
    assert status("a.gate.example", headers={"X-Nobody": "1"}, to=listener) == 500
    api.wait_condition("gateway", "entry", "Programmed")
    reasons = {"Accepted": "Accepted", "ResolvedRefs": "BackendNotFound"}
    api.wait("httproute", "web", lambda route: route_reasons(route) == reasons)


def test_requests_are_logged(server):
    assert status("shop.example") == 200
    for text in '"GET / HTTP/1.1" 200', "ingress/default/shop":
        wait_for(text, lambda: text in text_of(server.data / "logs/ingress.log"))
