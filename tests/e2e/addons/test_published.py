"""Installs unmodified third-party manifests (kubectl) and charts (Helm), with their CRDs, webhooks
and roles. They come from the projects' Go modules. No pods run: this tests that the API accepts
them."""
import json
import os
import pathlib
import shutil
import subprocess
import sys

import harness
from harness import Cluster, check, wait_for

# Module and version, the file or chart in it, and for a chart its values.
PUBLISHED = {
    "prometheus operator": ("github.com/prometheus-operator/prometheus-operator@v0.93.0", "bundle.yaml"),
    "CloudNativePG": ("github.com/cloudnative-pg/cloudnative-pg@v1.30.2", "releases/cnpg-1.30.2.yaml"),
    "Gatekeeper": ("github.com/open-policy-agent/gatekeeper/v3@v3.23.1", "deploy/gatekeeper.yaml"),
    "Contour": ("github.com/projectcontour/contour@v1.33.8", "examples/render/contour.yaml"),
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
    """Downloads a Go module, and returns (directory, error)."""
    done = subprocess.run(
        ["go", "mod", "download", "-json", module],
        capture_output=True,
        text=True,
        cwd="/",
        env=dict(os.environ, GOTOOLCHAIN="local"),
    )
    try:
        result = json.loads(done.stdout)
    except ValueError:
        result = {"Error": done.stderr.strip()}
    return result.get("Dir"), result.get("Error")


def is_established(definition):
    conditions = definition.get("status", {}).get("conditions") or []
    return any(c["type"] == "Established" and c["status"] == "True" for c in conditions)


class Installation:
    def __init__(self, cluster, name, path, values):
        self.cluster = cluster
        self.name = name.lower().replace(" ", "-")
        self.path = str(path)
        self.values = values
        self.env = dict(os.environ, KUBECONFIG=str(cluster.kubeconfig), HOME=str(cluster.data))

    def helm(self, *args):
        done = subprocess.run(
            [str(harness.tools_dir() / "helm"), *args, "-n", self.name],
            capture_output=True,
            text=True,
            env=self.env,
            timeout=300,
        )
        assert done.returncode == 0, f"helm {args[0]}: {done.stderr[-2000:]}"

    def run(self):
        if self.values is None:
            self.cluster.kubectl("apply", "--server-side", "-f", self.path)
            self.cluster.kubectl("diff", "--server-side", "-f", self.path)  # live objects match the manifest
        else:
            self.helm("install", self.name, self.path, "--create-namespace", "--set", self.values)
        definitions = self.cluster.json("get", "crds")["items"]
        # Cilium's operator would make its own, when it runs.
        assert definitions or self.name == "cilium", "it brought no definitions"
        for definition in definitions:
            if not is_established(definition):
                name = definition["metadata"]["name"]
                wait_for(f"{name} to be established", lambda: is_established(self.cluster.json("get", "crd", name)))
        self.remove()

    def remove(self):
        # The add-on's webhooks have no backend here, and some of them would block deletions.
        self.cluster.kubectl("delete", "validatingwebhookconfigurations,mutatingwebhookconfigurations", "--all")
        if self.values is None:
            self.cluster.kubectl("delete", "--ignore-not-found", "-f", self.path, "--timeout=60s")
        else:
            self.helm("uninstall", self.name)
            self.cluster.kubectl("delete", "namespace", self.name, "--timeout=60s")
        self.cluster.kubectl("delete", "crds", "--all", "--timeout=60s")
        wait_for("deletion of the remaining objects", lambda: self.cluster.json("get", "crds")["items"] == [])


def main():
    if shutil.which("go") is None:
        harness.skip("needs Go, to fetch published software with")
    harness.fetch_kubectl()
    found = {}
    for name, (module, path, *values) in PUBLISHED.items():
        place, why = fetch(module)
        assert place is not None, f"failed to download {name}: {why}"
        found[name] = (pathlib.Path(place) / path, values[0] if values else None)
    replacements = {fetch(module)[0]: path for module, path in REPLACEMENTS.items()}
    assert None not in replacements, f"failed to download {list(REPLACEMENTS)}"
    harness.enter_namespace()
    cluster = Cluster(flags=["--disable", "kubelet,network,proxy"])

    def start():
        cluster.start()

    def builtins_are_replaced():
        cluster.stop()
        cluster.start()  # creates the CRDs that the other steps have deleted
        wait_for("the built-in CRDs", lambda: cluster.kubectl("get", "gatewayclass/skiff", ok=False).returncode == 0)
        for place, path in replacements.items():
            cluster.kubectl("apply", "--server-side", "-f", f"{place}/{path}")
        cluster.stop()
        cluster.start()
        assert cluster.json("get", "storageclass/local-path")["provisioner"] == "rancher.io/local-path", "the StorageClass"
        for crd in cluster.json("get", "crds")["items"]:
            if crd["spec"]["group"] == "gateway.networking.k8s.io":
                assert crd["metadata"]["annotations"]["gateway.networking.k8s.io/bundle-version"] == "v1.6.1", crd["metadata"]["name"]

    steps = (
        [start]
        + [harness.named(name, Installation(cluster, name, *what).run) for name, what in found.items()]
        + [builtins_are_replaced]
    )
    return harness.run_steps("published software", steps, cluster)


if __name__ == "__main__":
    sys.exit(main())
