"""The Java clients (clients/java). fabric8 loads every kind of kubeconfig that skiff writes, watches, runs an informer,
executes a command and elects leaders. The official client, which checks required fields, lists every kind."""
import os
import subprocess
import sys

import harness
import languages
import seeds
from harness import check, wait_for
from rest import RestCluster

try:
    FABRIC8, OFFICIAL = languages.java("fabric8"), languages.java("official")
except languages.Missing as why:
    harness.skip(why)
harness.fetch_kubectl()
harness.enter_namespace()

cluster = RestCluster()
cluster.port = 6444  # `skiff up` takes 6443
cluster.flags[1] = "ingress"
cluster.flags += ["--https-port", str(cluster.port), "--write-kubeconfig", str(cluster.data / "copy")]
CRD = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "boats.x.io"},
    "spec": {
        "group": "x.io",
        "scope": "Namespaced",
        "names": {"kind": "Boat", "plural": "boats"},
        "versions": [
            {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
        ],
    },
}


def start_with_a_pkcs8_key():
    """As in a data directory that an earlier version created."""
    cluster.start()
    cluster.stop()
    key = cluster.data / "pki/admin.key"
    key.write_bytes(subprocess.check_output(["openssl", "pkcs8", "-topk8", "-nocrypt", "-in", key]))
    cluster.start()
    assert "BEGIN PRIVATE KEY" in key.read_text(), "the key was replaced"
    cluster.apply(CRD)
    cluster.kubectl("wait", "--for=condition=Established", "crd/boats.x.io")
    cluster.import_busybox()
    wait_for("the ServiceAccount", lambda: cluster.kubectl("get", "serviceaccount/default", ok=False).returncode == 0)
    cluster.apply(harness.busybox_pod("shell"))


def fabric8():
    data = ["--data-dir", str(cluster.data)]
    user, local = cluster.data / "user", cluster.data / "local"
    user.write_text(cluster.skiff_command("user", "add", "ali", "--role", "view", *data).stdout)
    env = dict(os.environ, HOME=str(cluster.data), KUBECONFIG=str(local), SKIFF_CLUSTERS=str(cluster.data / "clusters"))
    with subprocess.Popen(
        [cluster.skiff, "fork", *data], stdout=subprocess.PIPE, stderr=cluster.log, text=True
    ) as fork:
        try:
            fork.stdout.readline()
            forked = fork.stdout.readline().split()[2]
            cluster.skiff_command("up", env=env)
            wait_for(
                "the fork",
                lambda: cluster.kubectl("--kubeconfig", forked, "get", "--raw=/readyz", ok=False).stdout == "ok",
            )
            done = subprocess.run(
                [*FABRIC8, cluster.kubeconfig, cluster.data / "copy", user, forked, local],
                capture_output=True,
                text=True,
                timeout=400,
            )
        finally:
            fork.terminate()
            cluster.skiff_command("down", "--all", env=env, stdin=subprocess.DEVNULL, ok=False)
    print("".join(f"     {line}\n" for line in done.stdout.splitlines()), end="")
    assert done.returncode == 0, done.stderr[:3000]


def official_client_lists_every_kind():
    """With the objects of a running node, and one that a user wrote for each kind."""
    seeds.create_one_object_per_resource(cluster)
    served = {
        f"{root.split('/', 2)[2]} {resource['kind']}List"
        for root, resource in seeds.built_in_resources(cluster)
        if "list" in resource["verbs"] and "metrics.k8s.io" not in root  # the client has no types for metrics
    }
    done = subprocess.run([*OFFICIAL, cluster.kubeconfig], capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stderr[:3000]
    listed = set(done.stdout.splitlines())
    assert listed == served, f"not listed, or empty: {served - listed}; not in discovery: {listed - served}"


sys.exit(
    harness.run_steps("Java clients", [start_with_a_pkcs8_key, fabric8, official_client_lists_every_kind], cluster)
)
