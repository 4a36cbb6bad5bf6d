"""This build reads what earlier releases wrote: the files in tests/upgrade/formats/CLUSTER_VERSION, and those of later
releases with the same cluster version in its subfolders. With --record, it first writes those of its own release, which
must not exist. Their keys protect nothing."""
import base64
import json
import platform
import re
import tarfile

import pytest

import sandbox
import x509
from api import ApiError
from common import ROOT, run, wait_for
from images import docker_archive, layer_of
from local_clusters import LocalUser
from manifests import BUSYBOX, busybox_pod, deployment, manifest, service
from nodes import Server
from pods import claim, claimed

FORMATS = ROOT / "tests/upgrade/formats"
FLAGS = ["--node-name", "one", "--disable", "kubelet,network,proxy,dns,ingress,helm,controllers,scheduler"]
SAMPLE = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: samples.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: samples, kind: Sample}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
---
{apiVersion: example.com/v1, kind: Sample, metadata: {name: a, namespace: kept}, size: 1}
"""
VOLUMES = [
    {"name": "claim", **claimed("kept")},
    {"name": "image", "image": {"reference": "kept:1", "pullPolicy": "Never"}},
    {"name": "secret", "secret": {"secretName": "kept"}},
]
MOUNTS = {"volumeMounts": [{"name": volume["name"], "mountPath": "/" + volume["name"]} for volume in VOLUMES]}


def passphrase_flag():
    path = sandbox.directory() / "passphrase"
    path.write_text("the passphrase of the test data\n")
    return f"--passphrase-file={path}"


def upgrade_status(server):
    return json.loads(server.skiff("upgrade", "status", "-o", "json").stdout)


def objects(server):
    done = server.kubectl("get", "secrets,configmaps,services,deployments,samples", "--namespace=kept", "-o", "json")
    return json.loads(done.stdout)["items"]


def fill(server):
    server.api.create(manifest("Namespace", "kept"), SAMPLE)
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


def record(name, *flags):
    server = Server(*FLAGS, *flags).start()
    status = upgrade_status(server)
    directory = FORMATS / str(status["clusterVersion"])
    if (directory / "raft.json").exists():  # the last file that an earlier release has recorded
        directory /= status["members"][0]["version"].partition("+skiff.")[2]
    directory.mkdir(exist_ok=True)
    assert not (directory / f"{name}.tar.xz").exists(), f"{directory} is recorded, and must not change"
    fill(server)
    (directory / f"{name}.json").write_text(json.dumps(objects(server), indent=1) + "\n")
    if name == "single":
        server.skiff("snapshot", "save", directory / "single.snapshot")
        server.skiff("snapshot", "save", directory / "encrypted.snapshot", passphrase_flag())
    server.kill()  # so that the writes are still in the write-ahead log or the Raft log
    with tarfile.open(directory / f"{name}.tar.xz", "w:xz") as archive:
        for entry in sorted(server.data.iterdir()):
            if entry.name not in ("reserve", "owner.json", "snapshots", "crashes", "kubeconfig"):
                archive.add(entry, entry.name)
    return directory


def run_with_volumes(user, script):
    user.load()
    api = user.api("kept")
    api.create(busybox_pod("script", script, MOUNTS, volumes=VOLUMES, restartPolicy="Never"))
    api.wait_phase("script", "Succeeded")
    return api.logs("script")


def record_local_cluster(directory):
    """Its directory has the files of a node, and a save."""
    user = LocalUser()
    user.skiff("up kept")
    docker_archive(user.home / "kept.tar", "kept:1", ["none"], layers=[layer_of(file=b"image\n")])
    user.skiff("image import kept.tar")
    user.kubectl("create secret generic kept --from-literal=file=secret")
    user.api("kept").create(claim("kept"), deployment("web", container=MOUNTS, volumes=VOLUMES))
    run_with_volumes(user, "echo claim > /claim/file")
    user.kubectl("rollout status deployment/web")
    user.kubectl("delete pod script")
    wait_for("the removal of busybox", lambda: user.skiff("image rm", BUSYBOX, ok=False).returncode == 0)
    user.skiff("save kept")
    user.skiff("stop kept")
    # Copies of the binary and of the host's files, which the next start makes again.
    copies = "skiff", "node-1/images/builtin", "node-1/root/etc", "saved/node-1/root/etc"
    run("rm", "-r", *copies, cwd=user.clusters / "kept")
    user.skiff("export kept", directory / "local.export")
    user.skiff("cache prune")
    kept = "kept", ".image-cache"
    run("tar", "-caf", directory / "local.tar.xz", "--xattrs", "--exclude=reserve", "-C", user.clusters, *kept)


@pytest.fixture(scope="module")
def recordings(pytestconfig):
    if pytestconfig.option.record:
        record_local_cluster(record("single"))
        record("raft", "--cluster-init")
    return sorted(path.parent for path in FORMATS.rglob("single.json"))


def cluster_version_of(directory):
    return int(directory.relative_to(FORMATS).parts[0])


def age_certificates(data):
    """Makes a recording independent of the date: its CAs are valid, and all that they issued has expired."""
    pki, kubeconfig = data / "pki", data / "kubeconfig"
    for path in sorted(pki.glob("*.crt")):
        ca = pki / ("front-proxy-ca" if path.stem.startswith("front-proxy") else "ca")
        before = base64.b64encode(path.read_bytes())
        own = "x509", "-in", path, "-signkey", path.with_suffix(".key")
        if path.stem == ca.name:
            path.write_text(x509.openssl(*own, "-days", "3650"))
        else:
            path.write_text(x509.openssl(*own, "-x509toreq", "-copy_extensions=copy"))
            signer = "-CA", f"{ca}.crt", "-CAkey", f"{ca}.key"
            path.write_text(x509.openssl("x509", "-req", "-in", path, *signer, "-copy_extensions=copy", "-days=-1"))
        if kubeconfig.exists():
            kubeconfig.write_bytes(kubeconfig.read_bytes().replace(before, base64.b64encode(path.read_bytes())))


def includes(found, expected):
    if isinstance(expected, dict):
        return all(key in found and includes(found[key], value) for key, value in expected.items())
    if isinstance(expected, list):
        return len(found) == len(expected) and all(map(includes, found, expected))
    return found == expected


@pytest.mark.parametrize("source", ["single", "raft", "snapshot", "encrypted"])
def test_the_data_of_every_supported_version_is_read(recordings, source):
    assert recordings
    name = "raft" if source == "raft" else "single"
    for directory in recordings:
        server = Server(*FLAGS)
        if source == "encrypted":
            server.skiff("snapshot", "restore", directory / "encrypted.snapshot", passphrase_flag())
        else:
            run("tar", "-xf", directory / f"{name}.tar.xz", "-C", server.data)
        if source == "snapshot":
            for file in server.data.glob("state.db*"):
                file.unlink()
            server.skiff("snapshot", "restore", directory / "single.snapshot")
        age_certificates(server.data)
        found, expected = objects(server.start()), json.loads((directory / f"{name}.json").read_text())
        assert len(found) == 5 and includes(found, expected), directory  # a later release may add defaults

        status = upgrade_status(server)
        assert status["clusterVersion"] == cluster_version_of(directory)
        oldest, newest = map(int, status["members"][0]["clusterVersions"].split("-"))
        assert set(map(cluster_version_of, recordings)) == set(range(oldest, newest + 1))

        with pytest.raises(ApiError, match="already allocated"):
            server.api.create(service("other", "other", [{"port": 80, "nodePort": 30080}], type="NodePort"))
        server.skiff("upgrade", "finalize")
        server.api.create(manifest("ConfigMap", "later"))
        server.stop()


@pytest.mark.full
@pytest.mark.skipif(platform.machine() != "x86_64", reason="the cluster was recorded on amd64")
@pytest.mark.parametrize("source", ["directory", "save", "export"])
def test_the_local_cluster_of_every_supported_version_starts(recordings, source):
    for directory in recordings:
        user = LocalUser()
        if source == "export":
            user.skiff("clone", directory / "local.export", "kept")
        else:
            user.clusters.mkdir(parents=True)
            run("tar", "-xf", directory / "local.tar.xz", "--xattrs-include=*", "-C", user.clusters)
            for settings in user.clusters.rglob("cluster.yaml"):
                text = settings.read_text()
                settings.write_text(text.replace(re.search(r"^home: (.*)", text, re.M)[1], str(user.home)))
            age_certificates(user.clusters / "kept/node-1")
            user.skiff("up kept")
        if source == "save":
            user.kubectl("delete secret kept")
            for line in "reset kept --yes", "save kept --as named --keep", "down kept --yes", "up kept --from named":
                user.skiff(line)
        assert run_with_volumes(user, "cat /claim/file /image/file /secret/file") == "claim\nimage\nsecret"
        user.kubectl("rollout status deployment/web")
        user.skiff("down kept --yes")


def test_the_example_of_a_format_change_applies():
    run("git", "apply", "--check", "tests/upgrade/next_format.patch", cwd=ROOT)
