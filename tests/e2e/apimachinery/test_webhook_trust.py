"""Which certificates the API server trusts, in real handshakes, and what `skiff status` says about a failing webhook.
unit.pki compares many more chains with Go. The tests that use `admin` also run with --upstream."""
import base64
import itertools
import socket
import ssl

import pytest

import sandbox
from api import Api, tls_context
from clusters import Cluster
from common import SKIFF, run, text_of, wait_for
from extensions import Webhook, admission_rule, admission_webhook, crd, crd_version, establish, webhook_configuration
from manifests import manifest
from x509 import NEW_KEY, key_pair, new_certificate

CA = "basicConstraints=CA:TRUE"
ADDRESS = "subjectAltName=IP:127.0.0.1"
JUNK = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
_numbers = itertools.count()


def certificate(subject, *extensions, issuer=None, key=NEW_KEY):
    """Has only these extensions."""
    flags = ["-config", "/dev/null", *(["-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key"] if issuer else [])]
    for extension in "subjectKeyIdentifier=none", "authorityKeyIdentifier=none", *extensions:
        flags += ["-addext", extension]
    return new_certificate(sandbox.directory() / "tls", subject, *flags, key=key)


def pem(stem):
    return text_of(f"{stem}.crt")


def install(api, client_config, kind="Validating", **fields):
    """Returns the configuration's name, and a function that sends a request to which the webhook applies."""
    name = f"hook-{next(_numbers)}"
    fields["objectSelector"] = {"matchLabels": {"hook": name}}
    api.create(webhook_configuration(kind, name, client_config, admission_rule("configmaps"), **fields))
    body = {"metadata": {"generateName": "c", "labels": {"hook": name}}}
    return name, lambda: api.request("POST", "/api/v1/namespaces/default/configmaps", body)


def is_trusted(api, serving, bundle, host="127.0.0.1", version=ssl.TLSVersion.TLSv1_3):
    hook = admission_webhook(lambda path, request: {"allowed": False}, serving)
    hook.socket.context.maximum_version = version
    config = {"url": f"https://{host}:{hook.server_port}", "caBundle": base64.b64encode(bundle.encode()).decode()}
    _, send = install(api, config)
    text = wait_for("the webhook to apply", lambda: (response := send()).status != 201 and response.text)
    assert "denied the request" in text or "certificate" in text or "handshake failure" in text
    return "denied the request" in text


@pytest.mark.parametrize("subject", ["/O=knative.dev/CN=hook", "/"])
def test_the_ca_can_have_the_same_subject(admin, subject):
    ca, unrelated = certificate(subject, CA), certificate(subject, CA)
    serving = certificate(subject, ADDRESS, issuer=ca)
    assert is_trusted(admin, serving, pem(unrelated) + pem(ca))
    assert not is_trusted(admin, serving, pem(unrelated))


def test_the_key_usage_of_a_pinned_certificate_is_ignored(admin):
    serving = certificate("/CN=hook", CA, ADDRESS, "keyUsage=keyCertSign")
    assert is_trusted(admin, serving, pem(serving))


def test_a_bundle_can_have_junk(admin):
    serving = certificate("/CN=hook", ADDRESS)
    assert is_trusted(admin, serving, JUNK + pem(serving) + JUNK)
    assert not is_trusted(admin, serving, JUNK)


def test_the_common_name_is_not_a_host_name(admin):
    serving = certificate("/CN=localhost", CA)
    assert not is_trusted(admin, serving, pem(serving), "localhost")


@pytest.mark.parametrize("key, trusted", [("rsa:1024", True), ("rsa:768", False), ("ed448", False)])
def test_keys_of_a_ca(admin, key, trusted):
    ca = certificate("/CN=ca", CA, key=["-newkey", key, "-nodes"])
    assert is_trusted(admin, certificate("/CN=hook", ADDRESS, issuer=ca), pem(ca)) == trusted


def test_p521_with_tls_1_2(admin):
    serving = certificate("/CN=hook", ADDRESS, key=[flag.replace("P-256", "P-521") for flag in NEW_KEY])
    assert is_trusted(admin, serving, pem(serving), version=ssl.TLSVersion.TLSv1_2)


@pytest.mark.parametrize("usage, status", [("clientAuth", 200), ("anyExtendedKeyUsage", 401), ("serverAuth", 401)])
def test_skiff_applies_the_rules_to_clients(api_server, usage, status):
    client = certificate("/O=system:masters/CN=me", f"extendedKeyUsage={usage}", issuer=api_server.data / "pki/ca")
    assert api_server.api.as_user(**key_pair(client)).request("GET", "/api/v1/secrets").status == status


def test_skiff_does_not_trust_a_refused_client_that_resumes_its_session(api_server):
    context, session = tls_context(**key_pair(certificate("/O=system:masters/CN=me", CA))), None
    context.maximum_version = ssl.TLSVersion.TLSv1_2  # with 1.3, it gets no ticket
    for resumed in False, True:
        with context.wrap_socket(socket.create_connection(("127.0.0.1", 6443)), session=session) as connection:
            connection.sendall(b"GET /api/v1/secrets HTTP/1.1\r\nHost: a\r\n\r\n")
            assert connection.recv(12) == b"HTTP/1.1 401" and connection.session_reused == resumed
            session = connection.session


def test_skiff_does_not_use_the_hosts_cas_for_an_empty_ca_file(api_server):
    hook = Webhook(lambda *_: {})
    host_cas = api_server.write("host.crt", hook.certificate.read_text())
    hook.certificate.write_text("")
    command = SKIFF, "kubectl", "--kubeconfig", api_server.write("empty-ca.yaml", hook.kubeconfig()), "get", "--raw=/"
    assert "the file is empty" in run("env", f"SSL_CERT_FILE={host_cas}", *command, ok=False).stderr


def warnings_about(server, name):
    return "".join(line for line in server.skiff("status").stdout.splitlines() if line.startswith("!") and name in line)


def untrusted(hook):
    return {"url": hook.url, "caBundle": base64.b64encode(pem(certificate("/CN=other", CA)).encode()).decode()}


@pytest.mark.parametrize("kind, policy, status", [("Validating", "Fail", 500), ("Mutating", "Ignore", 201)])
def test_skiff_status_names_a_webhook_until_it_is_removed(api_server, kind, policy, status):
    name, send = install(api_server.api, untrusted(Webhook(None)), kind, failurePolicy=policy)
    assert send().status == status
    warning = warnings_about(api_server, f"{name}.example.com")
    assert "unknown authority" in warning and ("Ignore" in warning) == (policy == "Ignore")
    api_server.api.delete(kind.lower() + "webhookconfiguration", name)
    assert not warnings_about(api_server, f"{name}.example.com")


def test_skiff_status_names_an_invalid_response_but_not_a_denial(api_server):
    responses = iter([{"uid": "wrong"}, {"allowed": False}])
    name, send = install(api_server.api, admission_webhook(lambda *_: next(responses)).client_config("/"))
    assert send().status == 500
    assert "response.uid" in warnings_about(api_server, f"{name}.example.com")
    assert send().status == 400
    assert not warnings_about(api_server, f"{name}.example.com")


@pytest.mark.parametrize("kind, cause", [("Pear", "unknown authority"), ("Plum", "out of order")])
def test_skiff_status_names_a_conversion_webhook(api_server, kind, cause):
    hook = admission_webhook(lambda *_: {"result": {"status": "Failure", "message": "out of order"}})
    config = untrusted(hook) if kind == "Pear" else hook.client_config("/")
    conversion = {"strategy": "Webhook", "webhook": {"clientConfig": config, "conversionReviewVersions": ["v1"]}}
    api, plural = api_server.api, kind.lower() + "s"
    establish(api, crd(kind, crd_version(), crd_version(name="v2", storage=False), conversion=conversion))
    api.expect(201, "POST", f"/apis/example.com/v1/namespaces/default/{plural}", manifest(kind, "a", "example.com/v1"))
    api.expect(500, "GET", f"/apis/example.com/v2/namespaces/default/{plural}/a")
    assert warnings_about(api_server, f"{plural}.example.com").count(cause) == 1


@pytest.mark.parametrize("copies", [10, 80])
def test_an_anonymous_client_cannot_send_a_long_chain(api_server, copies):
    stem, client = certificate("/CN=anybody", CA), Api()
    chain = api_server.write("chain", pem(stem) * copies)
    renewal = client.request("POST", "/skiff/v1/node-certificate", {"certificate": text_of(chain), "request": "a"})
    assert renewal.status == (401 if copies == 10 else 400)
    client.close()
    client.tls = tls_context(None, chain, f"{stem}.key")
    assert (client.attempt("GET", "/api").status == 401) == (copies == 10)


def test_the_keys_of_untrusted_intermediates_are_not_used(api_server):
    leaf = certificate("/CN=leaf", issuer=certificate("/CN=issuer", CA))
    body = {"certificate": pem(leaf) + pem(certificate("/CN=issuer", CA)), "request": "a"}
    assert Api().expect(401, "POST", "/skiff/v1/node-certificate", body)["message"].endswith("unknown authority")


class TestSeveralServers:
    @pytest.mark.full
    def test_skiff_status_includes_the_other_servers(self):
        cluster = Cluster(servers="ab").start().wait_for_nodes()
        name, send = install(cluster["b"].api, {"url": "https://127.0.0.1:1"})
        assert send().status == 500
        wait_for("the warning", lambda: "server b" in warnings_about(cluster["a"], f"{name}.example.com"), pause=2)
