"""A user who runs `skiff up`."""
import functools
import http.client
import json
import os
import shlex
import shutil
import subprocess

import pytest
import yaml

import images
import sandbox
import tools
from api import Api
from common import SKIFF, run, text_of, wait_for
from manifests import BUSYBOX
from networks import override_file
from slowdown import WAIT

THEIRS = """
apiVersion: v1
kind: Config
clusters: [{name: work, cluster: {server: "https://work:443"}}]
users: [{name: me, user: {token: "0123"}}]
contexts: [{name: work, context: {cluster: work, user: me}}]
current-context: work
"""


class LocalUser:
    """Has a home directory, and the kubeconfig THEIRS. A `line` is split into words as by a shell, and `args` follow it."""

    def __init__(self, uid=0, subuid=None, subgid=None):
        """With `subuid`, the user has an account in the sandbox, and subordinate IDs that start there."""
        self.uid, self.subuid, self.home = uid, subuid, sandbox.directory()
        os.chown(self.home, uid, uid)
        self.data = self.home / "data"
        self.clusters = self.data / "skiff/clusters"
        self.env = {"HOME": str(self.home), "XDG_DATA_HOME": str(self.data), "PATH": os.environ["PATH"]}
        self.env.update(WAIT, TMPDIR=os.environ["TMPDIR"])
        self.options = {"env": self.env, "cwd": self.home, "user": uid, "group": uid, "extra_groups": []}  # for Popen
        self.binary = self.copy(SKIFF, "skiff")
        self.config = self.write(".kube/config", THEIRS, 0o600)
        sandbox.logs.append(self.log)
        if uid == 0:
            self.env["SKIFF_CLUSTERS"] = str(self.clusters)  # the default is outside the sandbox
            sandbox.cleanup.callback(self.skiff, "down --all", ok=False)  # for the cgroups
        elif self.run("unshare", "-Ur", "true", ok=False).returncode != 0:
            pytest.skip("this machine gives users no namespaces")
        if subuid:
            for path, line in (
                ("/etc/passwd", f"x:{uid}:{uid}::{self.home}:/bin/sh"),
                ("/etc/subuid", f"{subuid}:65536"),
                ("/etc/subgid", f"{subgid or subuid}:65536"),
            ):
                override_file(path, f"{text_of(path)}user{uid}:{line}\n")

    def write(self, name, text, mode=0o644):
        """Writes a file in the home directory, and returns its path."""
        path = self.home / name
        if not path.parent.exists():
            self.run("mkdir", "-p", path.parent)
        path.write_text(text)
        path.chmod(mode)
        os.chown(path, self.uid, self.uid)
        return path

    def copy(self, program, name):
        """The user may be unable to read the checkout."""
        return shutil.copyfile(program, self.write(name, "", 0o700))

    def log(self):
        return "".join(path.read_text(errors="replace") for path in self.clusters.rglob("log") if path.is_file())

    def run(self, *args, **options):
        return run(*args, **{**self.options, **options})

    def skiff(self, line, *args, **options):
        return self.run(self.binary, *shlex.split(line), *args, **options)

    def refused(self, line, *args):
        """Expects a skiff command to fail, and returns its standard error."""
        done = self.skiff(line, *args, ok=False)
        assert done.returncode == 1, done
        return done.stderr

    def spawn(self, line):
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        return subprocess.Popen([self.binary, *shlex.split(line)], **output, **self.options)

    def at_once(self, *lines, ok=True):
        """Runs skiff commands in parallel, and returns a CompletedProcess for each."""
        results = []
        for process in [self.spawn(line) for line in lines]:
            output = process.communicate(timeout=300)
            results.append(subprocess.CompletedProcess(process.args, process.returncode, *output))
        assert not ok or all(done.returncode == 0 for done in results), results
        return results

    @functools.cached_property
    def _kubectl(self):
        return self.copy(tools.kubectl(), "kubectl")

    def kubectl(self, line, *args, **options):
        return self.run(self._kubectl, *shlex.split(line), *args, **options)

    def api(self, cluster="default"):
        """A new client for the cluster's context in the user's kubeconfig."""
        return Api.from_kubeconfig(self.config, "skiff" if cluster == "default" else f"skiff-{cluster}")

    def listed(self):
        """The output of `skiff ls`, by the clusters' names."""
        return {cluster["name"]: cluster for cluster in json.loads(self.skiff("ls -o json").stdout)}

    def port(self, cluster, name):
        """Waits for the host's port that leads to `name`, such as "default/web:80"."""
        found = wait_for(name, lambda: [port for port in self.listed()[cluster]["ports"] if port["name"] == name])
        return int(found[0]["address"].rpartition(":")[2])

    def load(self, *layers, name=BUSYBOX, command=("sh",), **settings):
        """Like Node.load(), for the current cluster."""
        archive = self.write("image.tar", "")
        images.docker_archive(archive, name, command, layers=[images.busybox_rootfs(), *layers], **settings)
        self.skiff("image import", archive)
        return name


class KindUser(LocalUser):
    def __init__(self, *args):
        super().__init__(*args)
        os.link(self.binary, self.home / "kind")  # with a symbolic link, the executable would keep its name
        self.env["KIND_EXPERIMENTAL_PROVIDER"] = "docker"  # Podman would set up its storage before a test does

    def kind(self, line, **options):
        return self.run(self.home / "kind", *shlex.split(line), **options)

    def kind_refused(self, line, **options):
        done = self.kind(line, ok=False, **options)
        assert (done.returncode, done.stdout) == (1, ""), done
        return done.stderr

    def kubeconfig(self):
        return yaml.safe_load(self.config.read_text())

    def kind_api(self, name):
        return Api.from_kubeconfig(self.config, f"kind-{name}")


def request(port, path="/", method="GET", body=None, address="127.0.0.1", **headers):
    """Returns the unread response to a plain HTTP request. The names of `headers` have underscores for dashes."""
    connection = http.client.HTTPConnection(address, port, timeout=30)
    connection.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
    return connection.getresponse()


def fetch(*args, **options):
    """Like request(), but returns the text if the status is 200. Otherwise, it returns the status, or 0 for no response."""
    try:
        response = request(*args, **options)
        return response.read().decode().strip() if response.status == 200 else response.status
    except (OSError, http.client.HTTPException):
        return 0
