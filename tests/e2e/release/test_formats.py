"""This build reads what earlier releases wrote: the files in tests/upgrade/formats/CLUSTER_VERSION. With --record, it
writes those of its own newest cluster version instead, unless they exist. Their keys protect nothing."""
import json
import subprocess
import sys
import tarfile

import harness
from harness import check, named

harness.fetch_kubectl()
harness.enter_namespace()

FORMATS = harness.ROOT / "tests/upgrade/formats"
FLAGS = ["--node-name", "one", "--disable", "kubelet,network,proxy,dns,ingress,helm,controllers,scheduler"]
DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "samples.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "samples", "kind": "Sample"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            }
        ],
    },
}
KINDS = "secrets,configmaps,services,deployments,samples"


class Servers:
    """One server at a time."""

    current = None

    def new(self):
        self.remove()
        self.current = harness.Cluster(flags=FLAGS)
        return self.current

    def tail(self, lines):
        return self.current.tail(lines)

    def remove(self):
        if self.current:
            self.current.remove()
        self.current = None


servers = Servers()


def upgrade_status(server):
    return json.loads(server.skiff_command("upgrade", "status", "-o", "json", "--data-dir", server.data).stdout)


def objects(server):
    return server.json("get", KINDS, "--namespace", "kept")["items"]


def fill(server):
    server.apply(DEFINITION)
    server.kubectl("wait", "--for=condition=Established", "crd/samples.example.com")
    server.kubectl("create", "namespace", "kept")
    server.apply(
        {"apiVersion": "example.com/v1", "kind": "Sample", "metadata": {"name": "a", "namespace": "kept"}, "size": 1}
    )
    for command in (
        "create secret generic password --from-literal=value=encrypted-at-rest",
        "create configmap updated",
        "create configmap deleted",
        "create service nodeport web --tcp=80 --node-port=30080",
        "create deployment web --image=skiff/demo",
        "label configmap updated twice=yes",
        "delete configmap deleted",
    ):
        server.kubectl("--namespace", "kept", *command.split())


def record():
    for name, flags in ("single", []), ("raft", ["--cluster-init"]):
        server = servers.new()
        server.flags += flags
        server.start()
        directory = FORMATS / str(upgrade_status(server)["clusterVersion"])
        directory.mkdir(exist_ok=True)
        assert not (directory / f"{name}.tar.xz").exists(), f"{directory} is recorded, and must not change"
        fill(server)
        (directory / f"{name}.json").write_text(json.dumps(objects(server), indent=1) + "\n")
        if name == "single":
            server.skiff_command("snapshot", "save", directory / "single.snapshot", "--data-dir", server.data)
        server.kill()  # so that the writes are still in the write-ahead log or the Raft log
        with tarfile.open(directory / f"{name}.tar.xz", "w:xz") as archive:
            for entry in sorted(server.data.iterdir()):
                if entry.name not in ("server.log", "reserve", "owner.json", "snapshots", "crashes", "kubeconfig"):
                    archive.add(entry, entry.name)


def check_cluster(server, directory, name):
    server.start(60)
    expected = json.loads((directory / f"{name}.json").read_text())
    found = objects(server)
    # A later release may add defaults.
    assert len(found) == len(expected) == 5 and all(map(includes, found, expected)), f"{found} instead of {expected}"
    assert str(upgrade_status(server)["clusterVersion"]) == directory.name, "a start has changed the cluster version"
    clash = server.kubectl(*"create service nodeport other --tcp=80 --node-port=30080".split(), ok=False)
    assert "already allocated" in clash.stderr, f"the allocations are lost: {clash.stderr}"
    server.skiff_command("upgrade", "finalize", "--data-dir", server.data)
    server.kubectl("create", "configmap", "later")


def includes(found, expected):
    if isinstance(expected, dict):
        return all(key in found and includes(found[key], value) for key, value in expected.items())
    if isinstance(expected, list):
        return len(found) == len(expected) and all(map(includes, found, expected))
    return found == expected


def unpack(directory, name):
    server = servers.new()
    subprocess.run(["tar", "-xf", directory / f"{name}.tar.xz", "-C", server.data], check=True)
    return server


def restore(directory):
    server = unpack(directory, "single")
    for file in server.data.glob("state.db*"):
        file.unlink()
    server.skiff_command("snapshot", "restore", directory / "single.snapshot", "--data-dir", server.data)
    check_cluster(server, directory, "single")


def every_supported_version_is_recorded():
    oldest, newest = map(int, upgrade_status(servers.current)["members"][0]["clusterVersions"].split("-"))
    recorded = sorted(int(directory.name) for directory in FORMATS.iterdir())
    assert recorded == list(range(oldest, newest + 1)), f"tests/upgrade/formats has the versions {recorded}"


def the_example_of_a_format_change_applies():
    patch = harness.ROOT / "tests/upgrade/next_format.patch"
    done = subprocess.run(["git", "apply", "--check", patch], cwd=harness.ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr


def reading_steps():
    for d in sorted(FORMATS.iterdir()):
        for name in "single", "raft":
            yield named(f"{d.name}: {name}", lambda d=d, name=name: check_cluster(unpack(d, name), d, name))
        yield named(f"{d.name}: snapshot", lambda d=d: restore(d))
    yield every_supported_version_is_recorded
    yield the_example_of_a_format_change_applies


sys.exit(harness.run_steps("formats", [record] if sys.argv[1:] == ["--record"] else list(reading_steps()), servers))
