"""Debian's containerd with its own directories, as the reference for how images are unpacked and run."""
import itertools
import pathlib
import shutil
import subprocess
import tempfile

from harness import check, wait_for


class Containerd:
    def __init__(self):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="skiff-e2e-containerd-"))
        self.namespace = self.directory.name.replace("_", "x")
        self.socket = self.directory / "socket"
        self.process = None
        self.containers = []
        self.numbers = itertools.count()

    def start(self):
        config = self.directory / "config.toml"
        config.write_text(
            f'version = 2\nroot = "{self.directory}/root"\nstate = "{self.directory}/state"\n'
            'disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n'
            f'[grpc]\naddress = "{self.socket}"\n'
        )
        # A network namespace's /sys has no cgroups, which runc requires.
        script = 'mount -t tmpfs none /run && mount -t cgroup2 none /sys/fs/cgroup && exec containerd --config "$0"'
        self.process = subprocess.Popen(
            ["unshare", "--mount", "sh", "-c", script, config], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )
        wait_for("containerd", lambda: self.socket.exists() and self.ctr("version", ok=False).returncode == 0)

    def ctr(self, *args, ok=True):
        done = subprocess.run(
            ["ctr", "--address", self.socket, "--namespace", self.namespace, *args],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=120,
        )
        assert not ok or done.returncode == 0, f"ctr {args}: {done.stderr}"
        return done

    def run(self, archive, image, snapshotter):
        """Imports the archive and starts its image. Returns the process ID, or containerd's error message."""
        name = f"{self.namespace}-{next(self.numbers)}"
        pid_file = self.directory / f"{name}.pid"
        done = self.ctr("images", "import", "--snapshotter", snapshotter, archive, ok=False)
        if done.returncode == 0:
            self.containers.append(name)
            done = self.ctr(
                "run",
                "--detach",
                "--null-io",
                "--cgroup",
                "",
                "--cpu-shares",
                "0",
                "--snapshotter",
                snapshotter,
                "--pid-file",
                pid_file,
                image,
                name,
                ok=False,
            )
        return int(pid_file.read_text()) if done.returncode == 0 else done.stderr.strip()

    def remove_containers(self):
        if self.containers:
            self.ctr("tasks", "delete", "--force", *self.containers, ok=False)
            self.ctr("containers", "delete", *self.containers, ok=False)
            self.containers.clear()

    def remove(self):
        if self.process:
            self.remove_containers()
            self.process.terminate()
            self.process.wait(20)
        shutil.rmtree(self.directory, ignore_errors=True)
