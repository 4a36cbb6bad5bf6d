#!/usr/bin/env python3
"""Records what the containers of random pods see under a real kubelet, containerd and runc.

    container_diff.py RECORDING FIRST-SEED COUNT
    tests/e2e/run container_parity --views=RECORDING        # runs the same pods on skiff, and lists the differences

    container_diff.py --vm RECORDING FIRST-SEED COUNT        # with cgroup v2 and AppArmor, in QEMU
    ./dev vm "container_parity --views=RECORDING"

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
import container_view
import sandbox
import vm
from api import Api
from isolated_node import cgroup_mounts, run_isolated, set_up_namespaces, start_upstream
from manifests import manifest

os.environ["PATH"] = PATH  # not the older programs that the tests unpack


def start_node(scratch):
    set_up_namespaces(scratch)
    start_upstream(scratch, container_view.write_images(scratch), ["--unsafe-no-fsync"], **container_view.KUBELET)
    api = container_view.admin()
    # In place of the controller manager.
    api.create(
        manifest("ServiceAccount", "default"), manifest("ConfigMap", "kube-root-ca.crt", data={"ca.crt": "unused"})
    )
    api.wait_condition("node", container_view.NODE, seconds=120)


def run_in_vm(file, first, count):
    program = ["env", f"PATH={PATH}", "GOGC=400", sys.executable, __file__, "/scratch/recording", first, count]
    copy = ["sh", "-c", f"(stty raw <&1; cat /scratch/recording) > {vm.RESULT_PORT}"]
    return vm.run([program, copy], result=file)


def kubelet_log(name):
    """skiff's API server would not accept the kubelet's certificate."""
    return Api("https://127.0.0.1:10250", token="admin").request("GET", f"/containerLogs/default/{name}/main").text


def record(file, first, count):
    scratch = pathlib.Path(os.environ["SCRATCH"])
    pods = [container_view.random_pod(seed) for seed in range(first, first + count)]
    programs = ("kubelet", "containerd", "runc")
    versions = [subprocess.check_output([name, "--version"], text=True).splitlines()[0] for name in programs]
    views = []
    try:
        start_node(scratch)
        for output, pod in zip(container_view.observe(pods, scratch, kubelet_log), pods):
            views.append(container_view.parse_view(output, pod))
            print(pod["metadata"]["name"], views[-1].get("failure", "recorded"), flush=True)
    finally:
        container_view.save_recording(file, versions, pods, views)


if __name__ == "__main__":
    if len(sys.argv) == 5 and sys.argv[1] == "--vm":
        sys.exit(run_in_vm(*sys.argv[2:]))
    if len(sys.argv) != 4 or not shutil.which("kubelet"):
        sys.exit(__doc__)
    if [kind for _, kind, _ in cgroup_mounts()] == ["cgroup2"]:
        sys.exit("failed to isolate the kubelet's cgroups: this host has only cgroup v2; use --vm")
    if os.getpid() != 1:
        sys.exit(run_isolated())
    with sandbox.script():
        record(pathlib.Path(sys.argv[1]).resolve(), int(sys.argv[2]), int(sys.argv[3]))
