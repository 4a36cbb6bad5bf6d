"""kube-apiserver in place of skiff, to check a test's expectations."""
import subprocess

import sandbox
from api import Api
from common import wait_for
from x509 import openssl

KUBECONFIG = {
    "apiVersion": "v1",
    "kind": "Config",
    "current-context": "c",
    "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}],
    "users": [{"name": "c", "user": {"token": "admin"}}],
    "clusters": [{"name": "c", "cluster": {"server": "https://127.0.0.1:6443", "insecure-skip-tls-verify": True}}],
}


def start(programs, *flags):
    """Starts kube-apiserver and etcd from the directory `programs`. Returns a client. The tokens are "admin" and "user"."""
    home = sandbox.directory()
    openssl("genrsa", "-out", home / "key", 2048)
    (home / "tokens.csv").write_text("admin,admin,admin,system:masters\nuser,user,user\n")
    server = [
        programs / "kube-apiserver",
        "--etcd-servers=http://127.0.0.1:2379",
        "--bind-address=127.0.0.1",
        "--advertise-address=127.0.0.1",
        "--endpoint-reconciler-type=none",
        "--authorization-mode=RBAC",
        "--service-account-issuer=https://kubernetes.default.svc",
        f"--service-account-key-file={home}/key",
        f"--service-account-signing-key-file={home}/key",
        f"--token-auth-file={home}/tokens.csv",
        f"--cert-dir={home}",
        *flags,
    ]
    sandbox.logs.append(home / "log")
    with open(home / "log", "ab") as log:
        for command in [programs / "etcd", f"--data-dir={home}/etcd"], server:
            subprocess.Popen(command, stdout=log, stderr=log)
    api = Api(token="admin")
    wait_for("kube-apiserver", lambda: api.attempt("GET", "/readyz").status == 200, 120)
    return api
