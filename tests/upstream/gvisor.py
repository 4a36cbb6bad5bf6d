#!/usr/bin/env python3
"""Runs a pod in gVisor through containerd, as a RuntimeClass. Run it as root: tests/upstream/gvisor.py

runsc is Debian's. That package lacks containerd-shim-runsc-v1, so the first run builds it, which takes two minutes."""
import json
import os
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e/lib"))
import debian
import harness
from cri_node import SOCKET, CriHost, CriNode
from harness import busybox_pod, check, wait_for

SHIM = harness.tools_dir("gvisor") / "shim"
HANDLER = """
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runsc]
runtime_type = "io.containerd.runsc.v1"
"""
# The shim lowers its OOM score, which needs CAP_SYS_RESOURCE. It accepts a failure if it sees a user namespace.
SHIM_WRAPPER = f"""#!/bin/sh -e
case " $* " in *" start "*) mount --bind /opt/uid_map /proc/$$/uid_map; esac
exec {SHIM} "$@"
"""
# This runsc takes a network namespace that has the sysctl rmem_default for the host's, but newer kernels show it in all.
RUNSC_WRAPPER = f"""#!/bin/sh
case " $* " in *" start "*)
  hide='mount --rbind /proc/sys/vm /opt/sysctls/vm; mount --rbind /opt/sysctls /proc/sys; exec "$@"'
  exec unshare --mount sh -ec "$hide" - {debian.ROOT}/usr/bin/runsc "$@"
esac
exec {debian.ROOT}/usr/bin/runsc "$@"
"""

harness.fetch_kubectl()
if not SHIM.exists():
    package = "gvisor.dev/gvisor/shim@v0.0.0-20240916094835-a174eb65023f"
    subprocess.run(["go", "install", package], env={**os.environ, "GOBIN": str(SHIM.parent)}, check=True)
harness.enter_namespace()
host = CriHost()


class Node(CriNode):
    def remove(self):
        host.remove()


node = Node(flags=["--container-runtime-endpoint", SOCKET])


def start():
    # runsc changes the owner of its standard streams, which must not be the host's /dev/null.
    subprocess.run(["mknod", "-m", "666", "/opt/null", "c", "1", "3"], check=True)
    subprocess.run(["mount", "--bind", "/opt/null", "/dev/null"], check=True)
    os.makedirs("/opt/sysctls/vm")
    pathlib.Path("/opt/uid_map").write_text("0 1000 1\n")
    os.mkdir("/opt/wrappers")
    for name, script in ("containerd-shim-runsc-v1", SHIM_WRAPPER), ("runsc", RUNSC_WRAPPER):
        pathlib.Path("/opt/wrappers", name).write_text(script)
        os.chmod(f"/opt/wrappers/{name}", 0o755)
    os.environ["PATH"] = "/opt/wrappers:" + os.environ["PATH"]
    node.start_containerd(HANDLER)
    node.import_into_containerd()
    node.start()
    node.wait_for_service_account()
    node.add_runtime_class("runsc")
    probe = {"readinessProbe": {"httpGet": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 30}}
    for name, spec in ("plain", {}), ("sandboxed", {"runtimeClassName": "runsc"}):
        pod = busybox_pod(name, "httpd -p 8080 -h /www; busybox dmesg; exec sleep 1000", probe, **spec)
        pod["metadata"]["labels"] = {"app": name}
        node.apply(pod)
        node.kubectl("expose", "pod", name, "--port=80", "--target-port=8080")
    for name in "plain", "sandboxed":
        node.wait_until_ready(name)


def the_kernel_is_gvisors():
    wait_for("its log", lambda: "Starting gVisor" in node.kubectl("logs", "sandboxed").stdout)
    done = node.shell("sandboxed", "busybox dmesg; exit 7", ok=False)
    assert "Starting gVisor" in done.stdout and done.returncode == 7, done


def reaches(source, target):
    return "hello" in node.shell(source, f"busybox timeout 3 wget -qO- http://{target}", ok=False).stdout


def services_and_policies_apply():
    wait_for("both directions", lambda: reaches("sandboxed", "plain") and reaches("plain", "sandboxed"), 60)
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "deny"}}
    node.apply({**policy, "spec": {"podSelector": {"matchLabels": {"app": "sandboxed"}}}})
    wait_for("the NetworkPolicy", lambda: not reaches("plain", "sandboxed"), 60)


def it_is_measured():
    name = node.json("get", "nodes")["items"][0]["metadata"]["name"]
    summary = json.loads(node.kubectl("get", "--raw", f"/api/v1/nodes/{name}/proxy/stats/summary").stdout)
    pod = next(pod for pod in summary["pods"] if pod["podRef"]["name"] == "sandboxed")
    assert pod["memory"]["workingSetBytes"] > 0 and pod["containers"], pod


def it_survives_a_restart_and_ends_with_its_pod():
    before = node.container("sandboxed")["containerID"]
    node.kill()
    node.start()
    wait_for("the Service", lambda: reaches("sandboxed", "plain"), 60)
    assert node.container("sandboxed")["containerID"] == before, "the container was replaced"
    node.kubectl("delete", "pod", "sandboxed", "--grace-period=1")
    wait_for("the end of gVisor", lambda: not any("runsc" in args for args in host.host.processes().values()), 60)


STEPS = [start, the_kernel_is_gvisors, services_and_policies_apply, it_is_measured]
STEPS += [it_survives_a_restart_and_ends_with_its_pod]
sys.exit(harness.run_steps("gvisor", STEPS, node))
