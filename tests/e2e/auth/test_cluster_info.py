"""The ConfigMap kube-public/cluster-info and its signatures, and the validity period of a user's certificate."""
import base64
import hashlib
import hmac
import json
import ssl
import subprocess

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
SECRET = "0123456789abcdef"


def info():
    done = cluster.kubectl("get", "-n", "kube-public", "configmap/cluster-info", "-o=json", "--as=anyone", ok=False)
    return json.loads(done.stdout)["data"] if done.returncode == 0 else {}


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def is_signed():
    data = info()
    header, _, signature = data.get("jws-kubeconfig-abcdef", "").partition("..")
    content = header + "." + encoded(data["kubeconfig"].encode())
    return signature == encoded(hmac.digest(SECRET.encode(), content.encode(), hashlib.sha256))


def token(name, **usages):
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "type": "bootstrap.kubernetes.io/token",
        "metadata": {"name": "bootstrap-token-" + name, "namespace": "kube-system"},
        "stringData": {"token-id": name, "token-secret": SECRET, **usages},
    }


def the_kubeconfig_reaches_the_server():
    cluster.start()
    cluster.wait_for_node()
    file = cluster.data / "cluster-info"
    file.write_text(wait_for("cluster-info", info)["kubeconfig"])
    entry = cluster.json("config", "view", "--raw", "--kubeconfig", str(file))["clusters"][0]["cluster"]
    ca = base64.b64decode(entry["certificate-authority-data"])
    subprocess.run(
        ["curl", "-fsS", "--noproxy", "*", "--cacert", "/dev/stdin", entry["server"] + "/version"],
        input=ca,
        check=True,
        stdout=subprocess.DEVNULL,
    )


def only_signing_tokens_sign():
    cluster.apply(token("zzzzzz"), token("abcdef", **{"usage-bootstrap-signing": "true"}))
    wait_for("the signature", is_signed)
    assert set(info()) == {"kubeconfig", "jws-kubeconfig-abcdef"}, f"unexpected keys: {list(info())}"


def an_edited_kubeconfig_is_kept_and_signed():
    cluster.kubectl("patch", "-n", "kube-public", "configmap/cluster-info", "-p", '{"data": {"kubeconfig": "edited"}}')
    wait_for("the new signature", is_signed)
    assert info()["kubeconfig"] == "edited", "the edit was reverted"
    cluster.kubectl("delete", "-n", "kube-system", "secret/bootstrap-token-abcdef")
    wait_for("the removal of the signature", lambda: info() == {"kubeconfig": "edited"})
    cluster.kubectl("delete", "-n", "kube-public", "configmap/cluster-info")
    wait_for("a generated kubeconfig", lambda: "server:" in info().get("kubeconfig", ""))


def a_user_certificate_is_backdated_by_five_minutes():
    request = subprocess.run(
        [
            "openssl",
            "req",
            "-new",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-nodes",
            "-keyout",
            "/dev/null",
            "-subj",
            "/CN=user",
        ],
        capture_output=True,
        check=True,
    ).stdout
    cluster.apply(
        {
            "apiVersion": "certificates.k8s.io/v1",
            "kind": "CertificateSigningRequest",
            "metadata": {"name": "user"},
            "spec": {
                "request": base64.b64encode(request).decode(),
                "signerName": "kubernetes.io/kube-apiserver-client",
                "expirationSeconds": 3600,
                "usages": ["client auth"],
            },
        }
    )
    cluster.kubectl("certificate", "approve", "user")
    pem = base64.b64decode(
        wait_for("the certificate", lambda: cluster.json("get", "csr", "user")["status"].get("certificate"))
    )
    dates = subprocess.run(
        ["openssl", "x509", "-noout", "-dates"], input=pem, capture_output=True, check=True
    ).stdout.decode()
    start, end = (ssl.cert_time_to_seconds(line.partition("=")[2]) for line in dates.splitlines())
    assert end - start == 3900, dates


raise SystemExit(
    harness.run_steps(
        "cluster_info",
        [
            the_kubeconfig_reaches_the_server,
            only_signing_tokens_sign,
            an_edited_kubeconfig_is_kept_and_signed,
            a_user_certificate_is_backdated_by_five_minutes,
        ],
        cluster,
    )
)
