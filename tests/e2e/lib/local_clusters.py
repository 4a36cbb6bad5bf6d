"""A user who runs `skiff up`."""
import json
import os
import pathlib
import shutil
import subprocess
import tempfile

import harness

THEIRS = """
apiVersion: v1
kind: Config
clusters: [{name: work, cluster: {server: "https://work:443"}}]
users: [{name: me, user: {token: "0123"}}]
contexts: [{name: work, context: {cluster: work, user: me}}]
current-context: work
"""


class LocalCluster:
    """A local user with a home directory, who runs commands."""

    def __init__(self, uid=0):
        self.home = pathlib.Path(tempfile.mkdtemp(prefix="skiff-home-"))
        self.uid = uid
        self.env = {"HOME": str(self.home), "XDG_DATA_HOME": str(self.home / "data"), "PATH": os.environ["PATH"]}
        if uid == 0:  # the user may have other local clusters
            self.env["SKIFF_CLUSTERS"] = str(self.home / "data/skiff/clusters")
        self.skiff = self.home / "skiff"  # users may not read the checkout
        shutil.copy(os.environ.get("SKIFF", harness.ROOT / "build" / "skiff"), self.skiff)
        self.kubectl_file = self.home / "kubectl"
        shutil.copy(harness.tools_dir() / "kubectl", self.kubectl_file)
        self.data = self.home / "data"
        (self.home / ".kube").mkdir()
        self.config = self.home / ".kube" / "config"
        self.config.write_text(THEIRS)
        for path in [self.home, *self.home.rglob("*")]:
            os.chown(path, uid, uid)
            path.chmod(0o700)

    def run(self, *args, ok=True, seconds=90):
        done = subprocess.run(
            [str(w) for w in args],
            capture_output=True,
            text=True,
            env=self.env,
            timeout=seconds,
            cwd=self.home,
            user=self.uid,
            group=self.uid,
            extra_groups=[],
        )
        if ok:
            harness.check_exit(done, " ".join(map(str, args)))
        return done

    def spawn(self, *args):
        return subprocess.Popen(
            [str(w) for w in (self.skiff, *args)],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env=self.env,
            cwd=self.home,
            user=self.uid,
            group=self.uid,
            extra_groups=[],
        )

    def up(self, *args, **kwargs):
        return self.run(self.skiff, *args, **kwargs).stdout

    def kubectl(self, *args, **kwargs):
        return self.run(self.kubectl_file, *args, **kwargs).stdout

    def ready_pods(self, context):
        pods = json.loads(self.kubectl("--context", context, "get", "pods", "-o", "json"))["items"]
        return [
            p["metadata"]["name"]
            for p in pods
            if any(c["type"] == "Ready" and c["status"] == "True" for c in p["status"].get("conditions", []))
        ]

    def port_of(self, name):
        line = next(line for line in self.up("ls").splitlines() if line.startswith(name + " "))
        found = [word for word in line.replace(",", "").split() if word.endswith("=default/web:80")]
        return int(found[0].split("=")[0].split(":")[1]) if found else None

    def remove(self):
        self.up("down", "--all", ok=False)
        shutil.rmtree(self.home, ignore_errors=True)

    def tail(self, lines=40):
        text = "".join(p.read_text(errors="replace") for p in self.home.rglob("log") if p.is_file())
        return "\n".join(text.splitlines()[-lines:])


class RootlessUser(LocalCluster):
    """Has an account and subordinate IDs, which exist only in the test's mount namespace."""

    def __init__(self, uid, first_subordinate):
        super().__init__(uid)
        self.first_subordinate = first_subordinate
        self.clusters = self.data / "skiff/clusters"
        for name, line in (
            ("passwd", f"user{uid}:x:{uid}:{uid}::{self.home}:/bin/sh"),
            ("subuid", f"user{uid}:{first_subordinate}:65536"),
            ("subgid", f"user{uid}:{first_subordinate}:65536"),
        ):
            (self.home / name).write_text(harness.text_of(f"/etc/{name}") + line + "\n")
            (self.home / name).chmod(0o644)
            subprocess.run(["mount", "--bind", self.home / name, f"/etc/{name}"], check=True)

    def at_once(self, *commands):
        """Runs skiff commands in parallel. Returns the exit code and output of each."""
        started = [self.spawn(*command.split()) for command in commands]
        outputs = [process.communicate(timeout=300)[0] for process in started]
        return [(process.returncode, text) for process, text in zip(started, outputs)]

    def on(self, cluster, *args, **kwargs):
        return self.run(self.kubectl_file, "--context", f"skiff-{cluster}", *args, **kwargs)

    def apply(self, cluster, *objects, **kwargs):
        texts = [o if isinstance(o, str) else json.dumps(o) for o in objects]
        (self.home / "manifest.yaml").write_text("\n---\n".join(texts))
        return self.on(cluster, "apply", "-f", "manifest.yaml", **kwargs)
