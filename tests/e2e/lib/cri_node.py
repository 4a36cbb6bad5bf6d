"""Debian's containerd as the runtime of a node, on a PrivateHost."""
import contextlib
import os
import shutil
import signal
import subprocess

import debian
import sandbox
from common import GREEN, run, wait_for
from images import docker_archive
from private_host import PrivateHost, complete_cgroup_mounts

SOCKET = "/run/containerd/containerd.sock"
CRI = ["--container-runtime-endpoint", SOCKET]
CONFIG = """
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/local/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
stats_collect_period = 1
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
"""


class CriRuntime:
    def __init__(self):
        """Turns the sandbox into a PrivateHost with CNI plugins."""
        self.host, self.files = PrivateHost(), sandbox.directory()
        sandbox.logs.append(self.files / "containerd.log")
        complete_cgroup_mounts()
        os.makedirs("/opt/cni/bin", exist_ok=True)
        for name in "loopback", "ptp", "host-local":
            shutil.copy(debian.ROOT / "usr/lib/cni" / name, "/opt/cni/bin")
        run("mount", "--make-rshared", "/run")

    def start(self, more_config=""):
        (self.files / "config.toml").write_text(CONFIG + more_config)
        with open(self.files / "containerd.log", "ab") as log:
            self.process = subprocess.Popen(["containerd", "--config", self.files / "config.toml"], stderr=log)
        wait_for("containerd", lambda: os.path.exists(SOCKET) and "Server:" in self.ctr("version", ok=False))
        return self

    def kill(self, number=signal.SIGKILL):
        self.process.send_signal(number)
        self.process.wait()

    def ctr(self, *args, ok=True):
        return run("ctr", "--namespace", "k8s.io", *args, ok=ok).stdout

    def import_images(self):
        for name, command in ("busybox", ["sh"]), ("pause", ["sleep", "1000000"]):
            docker_archive(self.files / f"{name}.tar", f"local/{name}:1", command)
            self.ctr("images", "import", self.files / f"{name}.tar")
        return self

    def containers(self, pod, kind="sandbox"):
        selector = f'labels."io.kubernetes.pod.name"=={pod},labels."io.cri-containerd.kind"=={kind}'
        return self.ctr("containers", "ls", "-q", selector).split()

    def end_all_processes(self):
        def none_left():
            left = self.host.processes()
            for pid in left:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not left

        wait_for("the end of the host's processes", none_left)


def is_healthy(server):
    return GREEN.search(server.skiff("status", ok=False).stdout)


def reaches(api, pod, service):
    return "hello" in api.sh(pod, f"busybox timeout 3 wget -qO- http://{service}", ok=False)
