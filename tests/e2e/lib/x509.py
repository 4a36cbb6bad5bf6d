"""Keys, certificates and certificate signing requests, using the openssl command."""
import base64

from common import run

CSRS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
NODE_CLIENT = "kubernetes.io/kube-apiserver-client-kubelet"
NODE_SERVING = "kubernetes.io/kubelet-serving"
USER_CLIENT = "kubernetes.io/kube-apiserver-client"
NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
RSA_KEY = ["-newkey", "rsa:2048", "-nodes"]


def openssl(*args):
    return run("openssl", *args).stdout


def node_subject(name):
    return "/O=system:nodes/CN=system:node:" + name.replace("/", "\\/")


def signing_request(key, subject, names=""):
    """Returns the PEM request. Creates the file `key` if it is missing. `names` is like "DNS:a,IP:10.0.0.1"."""
    key_flags = ["-key", key] if key.exists() else [*NEW_KEY, "-keyout", key]
    name_flags = ["-addext", "subjectAltName=" + names] if names else []
    return openssl("req", "-new", "-subj", subject, *key_flags, *name_flags)


def csr_object(pem, signer):
    usages = ["digital signature", "server auth" if signer == NODE_SERVING else "client auth"]
    return {
        "metadata": {"generateName": "test-"},
        "spec": {"request": base64.b64encode(pem.encode()).decode(), "signerName": signer, "usages": usages},
    }


def key_pair(stem):
    """The keyword arguments of Api.as_user() and tls_context() for STEM.crt and STEM.key."""
    return {"certificate": f"{stem}.crt", "key": f"{stem}.key"}


def new_certificate(stem, subject, *flags, key=NEW_KEY):
    """Writes STEM.key and STEM.crt, and returns `stem`. Without flags, it is a self-signed CA."""
    openssl("req", "-x509", *key, "-keyout", f"{stem}.key", "-out", f"{stem}.crt", "-subj", subject, *flags)
    return stem


def issue(ca, stem, subject, *flags):
    """The same for a client certificate that is signed by CA.crt and CA.key."""
    extensions = ["-addext", "basicConstraints=CA:FALSE", "-addext", "extendedKeyUsage=clientAuth"]
    return new_certificate(stem, subject, "-CA", f"{ca}.crt", "-CAkey", f"{ca}.key", *extensions, *flags)
