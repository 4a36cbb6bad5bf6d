"""The ConfigMap kube-public/cluster-info and its signatures, and the validity period of a user's certificate."""
import base64
import hashlib
import hmac
import ssl

import pytest

from api import Api, objects, tls_context
from common import run, wait_for
from manifests import manifest
from x509 import CSRS, USER_CLIENT, signing_request

SECRET = "0123456789abcdef"


def info(api):
    return api.impersonating("anyone").get("configmap", "cluster-info", "kube-public")["data"]


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def is_signed(data):
    header, _, signature = data["jws-kubeconfig-abcdef"].partition("..")
    content = header + "." + encoded(data["kubeconfig"].encode())
    return signature == encoded(hmac.digest(SECRET.encode(), content.encode(), hashlib.sha256))


@pytest.fixture
def tokens(api):
    for name, usages in ("zzzzzz", {}), ("abcdef", {"usage-bootstrap-signing": "true"}):
        data = {"token-id": name, "token-secret": SECRET, **usages}
        token = manifest("Secret", "bootstrap-token-" + name, type="bootstrap.kubernetes.io/token", stringData=data)
        api.apply(token, namespace="kube-system")
    wait_for("the signature", lambda: is_signed(info(api)))


def test_the_kubeconfig_reaches_the_server(server):
    file = server.write("cluster-info", wait_for("cluster-info", lambda: info(server.api))["kubeconfig"])
    (config,) = objects(server.kubectl("config", "view", "--raw", "--kubeconfig", file).stdout)
    entry = config["clusters"][0]["cluster"]
    ca = server.write("ca.crt", base64.b64decode(entry["certificate-authority-data"]).decode())
    Api(entry["server"], tls_context(ca)).expect(200, "GET", "/version")


def test_only_signing_tokens_sign(api, tokens):
    assert set(info(api)) == {"kubeconfig", "jws-kubeconfig-abcdef"}


def test_an_edited_kubeconfig_is_kept_and_signed(api, tokens):
    api.patch("configmap", "cluster-info", {"data": {"kubeconfig": "edited"}}, "kube-public")
    wait_for("the new signature", lambda: is_signed(info(api)))
    assert info(api)["kubeconfig"] == "edited"
    api.delete("secret", "bootstrap-token-abcdef", namespace="kube-system")
    wait_for("the removal of the signature", lambda: info(api) == {"kubeconfig": "edited"})
    api.delete("configmap", "cluster-info", namespace="kube-public")
    wait_for("a generated kubeconfig", lambda: "server:" in info(api)["kubeconfig"])


def test_a_user_certificate_is_backdated_by_five_minutes(server, tmp_path):
    request = base64.b64encode(signing_request(tmp_path / "key", "/CN=user").encode()).decode()
    spec = {"request": request, "signerName": USER_CLIENT, "expirationSeconds": 3600, "usages": ["client auth"]}
    server.api.post(CSRS, "user", spec=spec)
    server.kubectl("certificate", "approve", "user")
    status = server.api.wait("csr", "user", lambda csr: csr["status"]["certificate"])["status"]
    dates = run("openssl", "x509", "-noout", "-dates", input=base64.b64decode(status["certificate"]).decode()).stdout
    start, end = (ssl.cert_time_to_seconds(line.partition("=")[2]) for line in dates.splitlines())
    assert end - start == 3900
