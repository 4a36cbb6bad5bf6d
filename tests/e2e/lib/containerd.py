"""Debian's containerd with its own directories, as the reference for how images are unpacked and run."""
import subprocess

import sandbox
from common import run, wait_for

CONFIG = """
version = 2
root = "{0}/root"
state = "{0}/state"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]
grpc = {{address = "{0}/socket"}}
"""


class Containerd:
    def __init__(self):
        self.directory, self.containers = sandbox.directory(), []
        self.socket, config = self.directory / "socket", self.directory / "config.toml"
        config.write_text(CONFIG.format(self.directory))
        # The sandbox's /sys has no cgroups, which runc requires.
        script = 'mount -t tmpfs none /run && mount -t cgroup2 none /sys/fs/cgroup && exec containerd --config "$0"'
        subprocess.Popen(["unshare", "--mount", "sh", "-c", script, config], stderr=subprocess.DEVNULL)
        wait_for("containerd", lambda: self.socket.exists() and self.ctr("version").returncode == 0)
        sandbox.cleanup.callback(self.remove_containers)  # for their cgroups

    def ctr(self, *args):
        return run("ctr", "--address", self.socket, *args, ok=False, errors="replace")

    def run(self, archive, image, snapshotter):
        """Imports the archive and starts its image. Returns the process ID, or containerd's error message."""
        name = f"{sandbox.name.replace('_', 'x')}-{archive.stem}"  # also that of its cgroup
        pid_file = self.directory / f"{name}.pid"
        done = self.ctr("images", "import", "--snapshotter", snapshotter, archive)
        if done.returncode == 0:
            self.containers.append(name)
            flags = "--detach", "--null-io", "--cgroup", "", "--cpu-shares", "0", "--snapshotter", snapshotter
            done = self.ctr("run", *flags, "--pid-file", pid_file, image, name)
        return int(pid_file.read_text()) if done.returncode == 0 else done.stderr.strip()

    def remove_containers(self):
        if self.containers:
            self.ctr("tasks", "delete", "--force", *self.containers)
            self.ctr("containers", "delete", *self.containers)
            self.containers.clear()
