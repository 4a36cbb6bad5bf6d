#!/usr/bin/env python3
"""Records what the containers of random pods see under a real kubelet, containerd and runc.

    container_diff.py RECORDING FIRST-SEED COUNT
    tests/e2e/run container_parity RECORDING        # runs the same pods on skiff, and lists the differences

PATH must lead to etcd, kube-apiserver, kubelet, containerd 2 and runc 1.2 or later; older ones lack user namespaces.
Run it as root. It uses namespaces and cgroups of its own. See docs/internals/upstream.md.
"""
import os
import pathlib
import shutil
import subprocess
import sys

PATH = os.environ["PATH"]
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e/lib"))
import container_view  # noqa: E402
import harness  # noqa: E402
from isolated_node import run_isolated, set_up_namespaces, start_upstream  # noqa: E402

os.environ["PATH"] = PATH  # not the older programs that the tests unpack


def start_node(scratch):
    set_up_namespaces(scratch)
    start_upstream(scratch, container_view.write_images(scratch), ["--unsafe-no-fsync"])
    # In place of the controller manager.
    container_view.create("serviceaccounts", {"metadata": {"name": "default"}})
    container_view.create("configmaps", {"metadata": {"name": "kube-root-ca.crt"}, "data": {"ca.crt": "unused"}})
    node = f"/api/v1/nodes/{container_view.NODE}"
    harness.wait_for("the node", lambda: "KubeletReady" in container_view.request("GET", node)[1], 120, 1)


def record(file, first, count):
    scratch = pathlib.Path(os.environ["SCRATCH"])
    pods = [container_view.random_pod(seed) for seed in range(first, first + count)]
    try:
        start_node(scratch)
        outputs = container_view.observe(pods, scratch)
        views = [container_view.parse_view(output, pod) for output, pod in zip(outputs, pods)]
    except harness.Failure:
        subprocess.run("tail -n 5 *.log", shell=True)
        raise
    programs = ("kubelet", "containerd", "runc")
    versions = [subprocess.check_output([name, "--version"], text=True).splitlines()[0] for name in programs]
    container_view.save_recording(file, versions, pods, views)


if __name__ == "__main__":
    if len(sys.argv) != 4 or not shutil.which("kubelet"):
        sys.exit(__doc__)
    if os.getpid() != 1:
        sys.exit(run_isolated())
    record(pathlib.Path(sys.argv[1]).resolve(), int(sys.argv[2]), int(sys.argv[3]))
