"""Keys, certificate signing requests and HTTPS requests with client certificates, using the openssl command."""
import base64
import http.client
import json
import ssl
import subprocess

from harness import check

CSRS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
NODE_CLIENT = "kubernetes.io/kube-apiserver-client-kubelet"
NODE_SERVING = "kubernetes.io/kubelet-serving"
USER_CLIENT = "kubernetes.io/kube-apiserver-client"
NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]


def openssl(*args):
    done = subprocess.run(["openssl", *map(str, args)], capture_output=True, text=True)
    assert done.returncode == 0, f"openssl {args}: {done.stderr}"
    return done.stdout


def node_subject(name):
    return "/O=system:nodes/CN=system:node:" + name.replace("/", "\\/")


def signing_request(key, subject, names=""):
    """Returns the PEM request. Creates the file `key` if it is missing. `names` is like "DNS:a,IP:10.0.0.1"."""
    return openssl(
        "req",
        "-new",
        "-subj",
        subject,
        *(["-key", key] if key.exists() else [*NEW_KEY, "-keyout", key]),
        *(["-addext", "subjectAltName=" + names] if names else []),
    )


def csr_object(pem, signer):
    usages = ["digital signature", "server auth" if signer == NODE_SERVING else "client auth"]
    return {
        "metadata": {"generateName": "test-"},
        "spec": {"request": base64.b64encode(pem.encode()).decode(), "signerName": signer, "usages": usages},
    }


def issue(ca, stem, subject):
    """Writes STEM.key and STEM.crt, a client certificate signed by CA.crt and CA.key."""
    openssl(
        "req",
        "-x509",
        *NEW_KEY,
        "-keyout",
        f"{stem}.key",
        "-out",
        f"{stem}.crt",
        "-subj",
        subject,
        "-CA",
        f"{ca}.crt",
        "-CAkey",
        f"{ca}.key",
        "-addext",
        "basicConstraints=CA:FALSE",
        "-addext",
        "extendedKeyUsage=clientAuth",
    )
    return stem


class Caller:
    """Sends requests with a bearer token, or with the client certificate STEM.crt and STEM.key. Verifies the server only with `ca`."""

    def __init__(self, host, stem=None, token=None, ca=None):
        self.host, self.token, self.stem = host, token, stem
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if ca:
            self.tls.load_verify_locations(ca)
        else:
            self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE
        if stem:
            self.tls.load_cert_chain(f"{stem}.crt", f"{stem}.key")

    def send(self, method, path, body=None, port=6443, host=None):
        """Returns the status and the response text."""
        headers = {"Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}
        if self.token:
            headers["Authorization"] = "Bearer " + self.token
        connection = http.client.HTTPSConnection(host or self.host, port, timeout=60, context=self.tls)
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read().decode(errors="replace")
        finally:
            connection.close()

    def expect(self, status, method, path, body=None, **where):
        """Checks the status and returns the response, parsed if it is a JSON object."""
        got, text = self.send(method, path, body, **where)
        assert got == status, f"{method} {path}: want {status}, got {got} {text[:400]}"
        return json.loads(text) if text.startswith("{") else text
