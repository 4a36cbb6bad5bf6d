"""skiff in place of etcd and kube-apiserver, started as controller-runtime's envtest starts them:
with envtest's own serving and user certificates."""
import http.client
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import tempfile
import time

import harness
from harness import check, http_get, wait_for

harness.enter_namespace()
if shutil.which("openssl") is None:
    harness.skip("needs openssl, to make the certificates that envtest would")

ETCD, API = 2379, 6443
home = pathlib.Path(tempfile.mkdtemp(prefix="skiff-envtest-"))
CRD = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "boats.x.io"},
    "spec": {
        "group": "x.io",
        "scope": "Namespaced",
        "names": {"kind": "Boat", "plural": "boats", "singular": "boat"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            }
        ],
    },
}


def openssl(*args):
    subprocess.run(["openssl", *args], check=True, capture_output=True, cwd=home)


def make_certificates():
    curve = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    for name, subject in (("client-ca", "/CN=envtest"), ("apiserver", "/CN=localhost"), ("sa-signer", "/CN=sa")):
        openssl(
            "req",
            "-x509",
            *curve,
            "-keyout",
            f"{name}.key",
            "-out",
            f"{name}.crt",
            "-subj",
            subject,
            "-addext",
            "subjectAltName=IP:127.0.0.1",
        )
    for name, subject in (("admin", "/O=system:masters/CN=admin"), ("guest", "/CN=guest")):
        openssl("req", *curve, "-keyout", f"{name}.key", "-out", f"{name}.csr", "-subj", subject)
        openssl(
            "x509",
            "-req",
            "-in",
            f"{name}.csr",
            "-CA",
            "client-ca.crt",
            "-CAkey",
            "client-ca.key",
            "-CAcreateserial",
            "-out",
            f"{name}.crt",
        )


class TestCluster:
    """The cluster interface that run_steps() requires."""

    def __init__(self):
        self.assets = pathlib.Path(
            subprocess.run(
                [os.environ.get("SKIFF", harness.ROOT / "build" / "skiff"), "envtest", str(home / "assets")],
                check=True,
                capture_output=True,
                text=True,
            ).stdout.strip()
        )
        self.log = open(home / "log", "ab")
        self.running = {}

    def start(self, name, *flags):
        self.running[name] = subprocess.Popen([str(self.assets / name), *flags], stdout=self.log, stderr=self.log)

    def stop(self, name):
        process = self.running.pop(name)
        process.terminate()
        assert process.wait(20) == 0, f"{name} did not exit cleanly: {process.returncode}"

    def start_api(self, *flags):
        self.start(
            "kube-apiserver",
            "--allow-privileged=true",
            "--authorization-mode=RBAC",
            "--bind-address=127.0.0.1",
            f"--cert-dir={home}",
            f"--client-ca-file={home}/client-ca.crt",
            "--disable-admission-plugins=ServiceAccount",
            f"--etcd-servers=http://127.0.0.1:{ETCD}",
            f"--secure-port={API}",
            f"--service-account-issuer=https://127.0.0.1:{API}/",
            f"--service-account-key-file={home}/sa-signer.crt",
            f"--service-account-signing-key-file={home}/sa-signer.key",
            "--service-cluster-ip-range=10.0.0.0/24",
            *flags,
        )
        began = time.monotonic()
        wait_for("/healthz", lambda: request("admin", "GET", "/healthz")[0] == 200, pause=0.02)
        return time.monotonic() - began

    def tail(self, lines=40):
        return "\n".join((home / "log").read_text(errors="replace").splitlines()[-lines:])

    def remove(self):
        for process in self.running.values():
            process.kill()
            process.wait()
        self.log.close()
        shutil.rmtree(home, ignore_errors=True)


def request(user, method, path, body=None):
    context = ssl.create_default_context(cafile=str(home / "apiserver.crt"))
    context.load_cert_chain(str(home / f"{user}.crt"), str(home / f"{user}.key"))
    connection = http.client.HTTPSConnection("127.0.0.1", API, timeout=10, context=context)
    try:
        connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, response.read().decode()
    except OSError as problem:
        return 0, str(problem)
    finally:
        connection.close()


def flags_that_envtest_looks_for():
    def has_flag(program, flag):
        done = subprocess.run([str(testbed.assets / program), "--help"], capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return any(line.strip().startswith("--" + flag) for line in done.stdout.splitlines())

    assert has_flag("etcd", "unsafe-no-fsync"), "etcd --unsafe-no-fsync"
    assert not has_flag("kube-apiserver", "insecure-port"), "kube-apiserver --insecure-port went with v1.24"


def both_start():
    testbed.start(
        "etcd",
        f"--advertise-client-urls=http://127.0.0.1:{ETCD}",
        f"--data-dir={home}/etcd",
        f"--listen-client-urls=http://127.0.0.1:{ETCD}",
        "--listen-peer-urls=http://127.0.0.1:2380",
        "--unsafe-no-fsync=true",
    )

    def healthy():
        try:
            return http_get("127.0.0.1", ETCD, "/health")[0] == 200
        except OSError:
            return False

    wait_for("/health", healthy, pause=0.02)
    print(f"     the API server is healthy after {testbed.start_api():.2f} s")
    assert request("admin", "GET", "/api/v1/namespaces/default")[0] == 200, "no namespace default"


def an_api_server_and_nothing_else():
    crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    assert request("admin", "POST", crds, CRD)[0] == 201, "no custom resource"
    wait_for("the custom resource", lambda: request("admin", "GET", "/apis/x.io/v1/boats")[0] == 200)
    boat = {"apiVersion": "x.io/v1", "kind": "Boat", "metadata": {"name": "ark"}}
    assert request("admin", "POST", "/apis/x.io/v1/namespaces/default/boats", boat)[0] == 201, "no boat"
    labels = {"a": "b"}
    pod = {"containers": [{"name": "c", "image": "i"}]}
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "d"},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    }
    assert request("admin", "POST", "/apis/apps/v1/namespaces/default/deployments", deployment)[0] == 201, "no Deployment"
    one = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": pod}
    status, text = request("admin", "POST", "/api/v1/namespaces/default/pods", one)
    assert status == 201, text
    assert request("guest", "GET", "/api/v1/secrets")[0] == 403, "a guest reads Secrets"
    assert not json.loads(request("admin", "GET", "/apis/apps/v1/replicasets")[1])["items"], "somebody acts on Deployments"
    assert not json.loads(request("admin", "GET", "/api/v1/serviceaccounts")[1])["items"], "a ServiceAccount was created"


def state_outlives_the_api_server():
    testbed.stop("kube-apiserver")
    testbed.start_api()
    wait_for("the boat", lambda: request("admin", "GET", "/apis/x.io/v1/namespaces/default/boats/ark")[0] == 200)
    testbed.stop("kube-apiserver")


def the_directory_selects_the_version():
    skiff = os.environ.get("SKIFF", harness.ROOT / "build" / "skiff")
    subprocess.run([skiff, "envtest", "--emulated-version", "1.35", testbed.assets], check=True, capture_output=True)
    testbed.start_api("--feature-gates=HostnameOverride=false,CBORServingAndStorage=true")
    assert json.loads(request("admin", "GET", "/version")[1])["minor"] == "35", "not 1.35"
    assert "warning: feature gate CBORServingAndStorage cannot be switched" in testbed.tail()
    pod = {"metadata": {"name": "q"}, "spec": {"hostnameOverride": "h", "containers": [{"name": "c", "image": "i"}]}}
    status, text = request("admin", "POST", "/api/v1/namespaces/default/pods", pod)
    assert status == 201 and "hostnameOverride" not in json.loads(text)["spec"], text
    testbed.stop("kube-apiserver")
    testbed.stop("etcd")


make_certificates()
testbed = TestCluster()
STEPS = [
    flags_that_envtest_looks_for,
    both_start,
    an_api_server_and_nothing_else,
    state_outlives_the_api_server,
    the_directory_selects_the_version,
]
raise SystemExit(harness.run_steps("envtest", STEPS, testbed))
