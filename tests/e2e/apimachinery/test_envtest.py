"""skiff in place of etcd and kube-apiserver, started as controller-runtime's envtest starts them:
with envtest's own serving and user certificates."""
import contextlib
import pathlib
import re
import subprocess

import pytest

import sandbox
from api import ALL, Api, tls_context
from common import SKIFF, TIMEOUT, http_get, run, wait_for
from extensions import crd, establish
from manifests import busybox_pod, deployment, manifest
from x509 import key_pair, new_certificate, signing_request

ETCD = "http://127.0.0.1:2379"


@pytest.fixture
def home(tmp_path):
    """The directory with the programs, their certificates and their log."""
    home = pathlib.Path(run(SKIFF, "envtest", tmp_path / "assets").stdout.strip())
    for name, subject in ("client-ca", "/CN=envtest"), ("apiserver", "/CN=localhost"), ("sa-signer", "/CN=sa"):
        new_certificate(home / name, subject, "-addext", "subjectAltName=IP:127.0.0.1")
    sign = "openssl x509 -req -CA client-ca.crt -CAkey client-ca.key -CAcreateserial".split()
    for name, subject in ("admin", "/O=system:masters/CN=admin"), ("guest", "/CN=guest"):
        run(*sign, "-out", f"{name}.crt", input=signing_request(home / f"{name}.key", subject), cwd=home)
    sandbox.logs.append(home / "log")
    return home


@contextlib.contextmanager
def running(program, *flags):
    with open(program.with_name("log"), "ab") as log:
        process = subprocess.Popen([program, *flags], stdout=log, stderr=log)
    yield
    process.terminate()
    assert process.wait(TIMEOUT) == 0


@pytest.fixture
def etcd(home):
    def healthy():
        with contextlib.suppress(OSError):
            return http_get("127.0.0.1", 2379, "/health")[0] == 200

    urls = f"--advertise-client-urls={ETCD}", f"--listen-client-urls={ETCD}", "--listen-peer-urls=http://127.0.0.1:2380"
    with running(home / "etcd", *urls, f"--data-dir={home}/data", "--unsafe-no-fsync=true"):
        wait_for("/health", healthy)
        yield


@contextlib.contextmanager
def kube_apiserver(home, *flags):
    with running(
        home / "kube-apiserver",
        "--allow-privileged=true",
        "--authorization-mode=RBAC",
        "--bind-address=127.0.0.1",
        f"--cert-dir={home}",
        f"--client-ca-file={home}/client-ca.crt",
        "--disable-admission-plugins=ServiceAccount",
        f"--etcd-servers={ETCD}",
        "--secure-port=6443",
        "--service-account-issuer=https://127.0.0.1:6443/",
        f"--service-account-key-file={home}/sa-signer.crt",
        f"--service-account-signing-key-file={home}/sa-signer.key",
        "--service-cluster-ip-range=10.0.0.0/24",
        *flags,
    ):
        api = Api(tls=tls_context(home / "apiserver.crt", **key_pair(home / "admin")))
        wait_for("/healthz", lambda: api.attempt("GET", "/healthz").status == 200, pause=0.02)
        api.expect(200, "GET", "/api/v1/namespaces/default")
        yield api


def test_help_has_the_flags_that_envtest_looks_for(home):
    assert re.search(r"(?m)^\s*--unsafe-no-fsync", run(home / "etcd", "--help").stdout)
    assert not re.search(r"(?m)^\s*--insecure-port", run(home / "kube-apiserver", "--help").stdout)


def test_it_is_only_an_api_server_and_its_state_outlives_it(home, etcd):
    with kube_apiserver(home) as api:
        api.create(deployment("d"), busybox_pod("p"))
        establish(api, crd("Boat"))
        api.create(manifest("Boat", "ark", "example.com/v1"))
        api.as_user(**key_pair(home / "guest")).expect(403, "GET", "/api/v1/secrets")
        assert not api.list("replicasets", ALL) and not api.list("serviceaccounts", ALL)
    with kube_apiserver(home) as api:
        api.wait("boat", "ark")


def test_the_directory_selects_the_version(home, etcd):
    with kube_apiserver(home) as api:
        api.create(busybox_pod("p"))  # the state of the default version must not prevent it
    run(SKIFF, "envtest", "--emulated-version", "1.35", home)
    with kube_apiserver(home, "--feature-gates=HostnameOverride=false,CBORServingAndStorage=true") as api:
        assert api.expect(200, "GET", "/version")["minor"] == "35"
        assert "warning: feature gate CBORServingAndStorage cannot be switched" in (home / "log").read_text()
        assert "hostnameOverride" not in api.create(busybox_pod("q", hostnameOverride="h"))["spec"]
