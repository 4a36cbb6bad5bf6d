#!/usr/bin/env python3
"""The fabric8 Java client (clients/java) loads every kind of kubeconfig that skiff writes, watches and runs an informer."""
import os
import subprocess
import sys

import harness
import languages
from harness import Cluster, check, wait_for

try:
    JAVA = languages.java("clients")
except languages.Missing as why:
    harness.skip(why)
harness.fetch_kubectl()
harness.enter_namespace()

cluster = Cluster()
cluster.flags = [
    "--disable",
    "kubelet,network,proxy",
    "--https-port",
    "6444",
    "--write-kubeconfig",
    str(cluster.data / "copy"),
]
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
    check("BEGIN PRIVATE KEY" in key.read_text(), "the key was replaced")
    cluster.apply(CRD)
    cluster.kubectl("wait", "--for=condition=Established", "crd/boats.x.io")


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
                [*JAVA, cluster.kubeconfig, cluster.data / "copy", user, forked, local],
                capture_output=True,
                text=True,
                timeout=400,
            )
        finally:
            fork.terminate()
            cluster.skiff_command("down", "--all", env=env, stdin=subprocess.DEVNULL, ok=False)
    print("".join(f"     {line}\n" for line in done.stdout.splitlines()), end="")
    check(done.returncode == 0, done.stderr[:3000])


sys.exit(harness.run_steps("Java client", [start_with_a_pkcs8_key, fabric8], cluster))
