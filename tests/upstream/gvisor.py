#!/usr/bin/env python3
"""Runs a pod in gVisor through containerd, as a RuntimeClass. Run it as root: tests/upstream/gvisor.py

runsc is Debian's. That package lacks containerd-shim-runsc-v1, so the first run builds it, which takes two minutes."""
import os
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e/lib"))
import debian
import sandbox
import tools
from common import run, wait_for
from cri_node import CRI, CriRuntime, reaches
from manifests import busybox_pod, network_policy, service
from nodes import Server
from pods import container_id, pod_statistics, runtime_class, start_pods, wait_logged

SHIM = tools.tools_dir("gvisor") / "shim"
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


def start_containerd():
    containerd = CriRuntime()
    # runsc changes the owner of its standard streams, which must not be the host's /dev/null.
    run("mknod", "-m", "666", "/opt/null", "c", "1", "3")
    run("mount", "--bind", "/opt/null", "/dev/null")
    os.dup2(os.open("/dev/null", os.O_RDONLY), 0)
    os.makedirs("/opt/sysctls/vm")
    pathlib.Path("/opt/uid_map").write_text("0 1000 1\n")
    os.mkdir("/opt/wrappers")
    for name, script in ("containerd-shim-runsc-v1", SHIM_WRAPPER), ("runsc", RUNSC_WRAPPER):
        pathlib.Path("/opt/wrappers", name).write_text(script)
        os.chmod(f"/opt/wrappers/{name}", 0o755)
    os.environ["PATH"] = "/opt/wrappers:" + os.environ["PATH"]
    return containerd.start(HANDLER).import_images()


def check(containerd, server):
    api = server.api.create_namespace("test")
    api.create(runtime_class("runsc"))
    script = "httpd -p 8080 -h /www; busybox dmesg; exec sleep 1000"
    probe = {"readinessProbe": {"httpGet": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 30}}
    for name, spec in ("plain", {}), ("sandboxed", {"runtimeClassName": "runsc"}):
        api.create(service(name, name, [{"port": 80}]))
        pod = start_pods(api, busybox_pod(name, script, probe, {"labels": {"app": name}}, **spec))

    wait_logged(api, "sandboxed", "Starting gVisor")
    done = api.exec("sandboxed", "sh", "-c", "busybox dmesg; exit 7", ok=False)
    assert "Starting gVisor" in done.stdout and done.returncode == 7, done

    wait_for("both directions", lambda: reaches(api, "sandboxed", "plain") and reaches(api, "plain", "sandboxed"))
    api.create(network_policy("deny", "sandboxed"))
    wait_for("the NetworkPolicy", lambda: not reaches(api, "plain", "sandboxed"))

    usage = pod_statistics(api)["sandboxed"]
    assert usage["memory"]["workingSetBytes"] > 0 and usage["containers"], usage

    server.kill()
    server.start()
    wait_for("the Service", lambda: reaches(api, "sandboxed", "plain"))
    assert container_id(api.get("pod", "sandboxed")) == container_id(pod), "the container was replaced"
    api.delete("pod", "sandboxed", gracePeriodSeconds=1)
    wait_for("the end of gVisor", lambda: not any("runsc" in args for args in containerd.host.processes().values()))


if not SHIM.exists():
    package = "gvisor.dev/gvisor/shim@v0.0.0-20240916094835-a174eb65023f"
    run("go", "install", package, env={**os.environ, "GOBIN": SHIM.parent}, timeout=None)
sandbox.enter()
with sandbox.script():
    check(start_containerd(), Server(*CRI, name="node").start())
print("passed")
