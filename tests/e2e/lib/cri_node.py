"""A node whose runtime is Debian's containerd, on a PrivateHost."""
import contextlib
import os
import shutil
import signal
import subprocess
import tempfile

import debian
import harness
from harness import text_of, wait_for
from image_lab import ImageLab
from private_host import Cpuset, PrivateHost, mount_hierarchy

SOCKET = "/run/containerd/containerd.sock"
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


class CriHost:
    """Call it in the harness's namespaces."""

    def __init__(self):
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
        self.cpuset = Cpuset()
        self.host = PrivateHost()
        if self.cpuset.own:
            mount_hierarchy("cpuset", "/sys/fs/cgroup/cpuset")
        else:
            mount_hierarchy("", "/sys/fs/cgroup")
        tempfile.tempdir = "/var/lib"
        shutil.copytree(debian.ROOT / "usr/lib/cni", "/opt/cni/bin", dirs_exist_ok=True, ignore=self.unused_plugins)
        subprocess.run(["mount", "--make-rshared", "/run"], check=True)

    @staticmethod
    def unused_plugins(_, names):
        return set(names) - {"loopback", "ptp", "host-local"}

    def end_processes(self):
        def none_left():
            left = self.host.processes()
            for pid in left:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not left

        wait_for("the end of the node's processes", none_left)

    def remove(self):
        self.end_processes()
        self.host.remove()
        self.cpuset.remove()


class CriNode(ImageLab):
    containerd = None

    def start_containerd(self, more_config=""):
        (self.data / "config.toml").write_text(CONFIG + more_config)
        with open(self.data / "containerd.log", "ab") as log:
            self.containerd = subprocess.Popen(["containerd", "--config", self.data / "config.toml"], stderr=log)
        wait_for("containerd", lambda: os.path.exists(SOCKET) and self.ctr("version"))

    def kill_containerd(self):
        self.containerd.kill()
        self.containerd.wait()

    def ctr(self, *args):
        return subprocess.run(["ctr", "--namespace", "k8s.io", *args], capture_output=True, text=True).stdout

    def import_into_containerd(self):
        for name, command in ("busybox", ["sh"]), ("pause", ["sleep", "1000000"]):
            harness.docker_archive(self.data / f"{name}.tar", f"local/{name}:1", command)
            self.ctr("images", "import", self.data / f"{name}.tar")

    def container(self, name):
        return self.get_pod(name)["status"]["containerStatuses"][0]

    def shell(self, name, script, **options):
        return self.kubectl("exec", "-i", name, "--", "sh", "-c", script, **{"stdin": "", **options})

    def status(self):
        return self.skiff_command("status", "--data-dir", str(self.data), ok=False).stdout

    def tail(self, lines=15):
        return super().tail(lines) + "\n" + "\n".join(text_of(self.data / "containerd.log").splitlines()[-5:])
