"""Runs the arm64 binary under QEMU: it starts a cluster of simulated nodes and serves kubectl.
Skipped unless `./dev build arm64` (half an hour) was run before. Containers, firewalls and seccomp
depend on the host's kernel and are tested by `./dev vm arm64`."""
import os
import pathlib
import shutil
import subprocess
import tempfile

from harness import ROOT, Cluster, check, enter_namespace, fetch_kubectl, skip, wait_for

PROGRAM = pathlib.Path(os.environ.get("SKIFF_ARM64", ROOT / "build-arm64" / "skiff"))
EMULATOR = shutil.which("qemu-aarch64-static")


def emulated(folder):
    """A program that runs PROGRAM."""
    script = pathlib.Path(folder, "skiff")
    script.write_text(f'#!/bin/sh\nexec {EMULATOR} {PROGRAM} "$@"\n')
    script.chmod(0o755)
    return script


def check_alignment():
    """Debian has no kernel with 64 KB pages to run it on."""
    headers = subprocess.run(["readelf", "-lW", PROGRAM], capture_output=True, text=True).stdout
    assert {line.split()[-1] for line in headers.splitlines() if " LOAD " in line} == {"0x10000"}, headers


def check_commands(skiff):
    def run(*args):
        return subprocess.run([skiff, *args], capture_output=True, text=True, timeout=120)

    version = run("version")
    assert version.returncode == 0 and version.stdout.startswith("skiff v1."), version
    checked = run("check")
    assert checked.returncode in (0, 1) and "namespaces" in checked.stdout, checked
    print("ok   version and check")


def cluster_answers(skiff):
    cluster = Cluster(skiff, ["--disable", "kubelet,network,proxy,dns,ingress", "--sim-nodes", "3"])
    try:
        cluster.start(seconds=180)
        version = cluster.kubectl("get", "--raw=/version").stdout
        assert '"linux/arm64"' in version
        cluster.kubectl("create", "configmap", "note", "--from-literal=greeting=Grüße")
        assert cluster.json("get", "configmap", "note")["data"] == {"greeting": "Grüße"}, "the ConfigMap came back changed"
        assert len(cluster.json("get", "nodes")["items"]) == 3, "three nodes were asked for"
        cluster.kubectl("create", "deployment", "web", "--image=web", "--replicas=6")
        wait_for(
            "six pods on simulated nodes",
            lambda: cluster.kubectl("get", "deployment", "web", "-o", "jsonpath={.status.readyReplicas}").stdout == "6",
            120,
        )
        cluster.stop(60)
        cluster.start(seconds=180)
        assert cluster.json("get", "configmap", "note")["data"]["greeting"] == "Grüße", "lost by a restart"
        print("ok   a cluster, its scheduler and its store")
    finally:
        cluster.remove()


if not PROGRAM.exists():
    skip("the arm64 binary was not built (./dev build arm64)")
if EMULATOR is None:
    skip("needs qemu-aarch64-static (qemu-user-static)")
fetch_kubectl()
enter_namespace()
check_alignment()
with tempfile.TemporaryDirectory() as home:
    check_commands(emulated(home))
    cluster_answers(emulated(home))
