"""Installs unmodified third-party manifests (kubectl) and charts (Helm), with their CRDs, webhooks
and roles. They come from the projects' Go modules. No pods run: this tests that the API accepts
them."""
import contextlib
import json
import os
import shutil

import pytest

import sandbox
import tools
from api import condition
from common import run, wait_for
from nodes import Server

pytestmark = [pytest.mark.full, pytest.mark.isolated]
# The module and its version, and the file in it.
MANIFESTS = {
    "prometheus operator": ("github.com/prometheus-operator/prometheus-operator@v0.93.0", "bundle.yaml"),
    "CloudNativePG": ("github.com/cloudnative-pg/cloudnative-pg@v1.30.2", "releases/cnpg-1.30.2.yaml"),
    "Gatekeeper": ("github.com/open-policy-agent/gatekeeper/v3@v3.23.1", "deploy/gatekeeper.yaml"),
    "Contour": ("github.com/projectcontour/contour@v1.33.8", "examples/render/contour.yaml"),
}
# The same for charts, with their values.
CHARTS = {
    "cert-manager": (
        "github.com/cert-manager/cert-manager@v1.21.3",
        "deploy/charts/cert-manager",
        "crds.enabled=true,crds.keep=false,startupapicheck.enabled=false",
    ),
    "Cilium": ("github.com/cilium/cilium@v1.20.5", "install/kubernetes/cilium", "hubble.relay.enabled=true"),
    "MetalLB": ("go.universe.tf/metallb@v0.16.2", "charts/metallb", "speaker.frr.enabled=true,frrk8s.enabled=false"),
}

# Manifests that replace built-in objects.
REPLACEMENTS = {
    "sigs.k8s.io/gateway-api@v1.6.1": "config/crd/standard",
    "github.com/rancher/local-path-provisioner@v0.0.37": "deploy/local-path-storage.yaml",
}


def fetch(module):
    """Downloads a Go module, and returns its directory."""
    with tools.lock("published"), sandbox.online():
        done = run("env", "GOTOOLCHAIN=local", "go", "mod", "download", "-json", module, cwd="/", timeout=900)
    return json.loads(done.stdout)["Dir"]


@pytest.fixture
def server():
    if not shutil.which("go"):
        pytest.skip("needs Go, to fetch published software with")
    server = Server("--disable", "kubelet,network,proxy").start()
    server.api.wait("gatewayclass", "skiff")
    server.api.wait("crd", "helmchartconfigs.helm.cattle.io")
    return server


def delete_all(api, kind):
    api.delete(kind, *api.names(kind))
    assert not api.names(kind)


@contextlib.contextmanager
def installing(api, has_crds=True):
    before = api.names("crd")
    yield
    crds = api.wait_list("crd", lambda crds: all(condition(crd, "Established")["status"] == "True" for crd in crds))
    assert len(crds) > len(before) or not has_crds
    # The add-on's webhooks have no backend here, and some of them would block deletions.
    delete_all(api, "validatingwebhookconfiguration")
    delete_all(api, "mutatingwebhookconfiguration")


@pytest.mark.parametrize("name", MANIFESTS)
def test_a_manifest_is_applied_and_deleted(server, name):
    module, file = MANIFESTS[name]
    path = f"{fetch(module)}/{file}"
    with installing(server.api):
        server.kubectl("apply", "--server-side", "-f", path)
        server.kubectl("diff", "--server-side", "-f", path)  # live objects match the manifest
    server.kubectl("delete", "--ignore-not-found", "-f", path)
    delete_all(server.api, "crd")


@pytest.mark.parametrize("name", CHARTS)
def test_a_chart_is_installed_and_uninstalled(server, name):
    def helm(verb, *args):
        env = dict(os.environ, KUBECONFIG=server.kubeconfig, HOME=server.files)
        run(tools.helm(), verb, name.lower(), *args, "-n", name.lower(), env=env, timeout=300)

    module, directory, values = CHARTS[name]
    with installing(server.api, has_crds=name != "Cilium"):  # its operator would create them
        helm("install", f"{fetch(module)}/{directory}", "--create-namespace", "--set", values)
    helm("uninstall")
    server.api.delete("namespace", name.lower())
    delete_all(server.api, "crd")


def test_built_in_objects_are_recreated_but_not_if_replaced(server):
    api = server.api
    delete_all(api, "crd")
    server.restart()
    wait_for("the built-in CRDs", lambda: api.find("gatewayclass", "skiff"))
    for module, path in REPLACEMENTS.items():
        server.kubectl("apply", "--server-side", "-f", f"{fetch(module)}/{path}")
    api.delete("gatewayclass", "skiff")  # its return shows that the server has installed its objects
    server.restart()
    wait_for("the GatewayClass", lambda: api.find("gatewayclass", "skiff"))
    assert api.get("storageclass", "local-path")["provisioner"] == "rancher.io/local-path"
    for crd in api.list("crd"):
        if crd["spec"]["group"] == "gateway.networking.k8s.io":
            assert crd["metadata"]["annotations"]["gateway.networking.k8s.io/bundle-version"] == "v1.6.1"
