"""A pod needs the credentials for a private image, also if the image or its layers are on a node already (KEP-2535)."""
import pytest

import sandbox
from clusters import BRIDGE_IP, Cluster
from images import Registry, busybox_rootfs, digest, image_config, layer_of
from manifests import busybox_pod
from node_state import mount_tmpfs
from pods import mounted, pull_secret, wait_container

CLOSED, PUBLIC = f"{BRIDGE_IP}:5000", f"{BRIDGE_IP}:5001"
PRIVATE = f"{CLOSED}/team/app:1"
COMMAND = ["cat", "/word"]
REFUSALS = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull")


def layers():
    return [busybox_rootfs(), layer_of(word=b"canary")]


def read(api, image=PRIVATE, policy="IfNotPresent", secret=None, node="a", volume=None):
    """Returns what a pod read, or "refused"."""
    container = {"image": image, "imagePullPolicy": policy, "command": COMMAND}
    spec = {"nodeName": node, "hostNetwork": True, "restartPolicy": "Never"}
    if secret:
        spec["imagePullSecrets"] = [{"name": secret}]
    if volume:
        container.update(command=["cat", "/v/word"], volumeMounts=[mounted()])
        spec["volumes"] = [{"name": "v", "image": {"reference": volume, "pullPolicy": "IfNotPresent"}}]
    name = api.create(busybox_pod("", container=container, metadata={"generateName": "p"}, **spec))["metadata"]["name"]
    status = wait_container(
        api, name, lambda s: "terminated" in s["state"] or s["state"]["waiting"]["reason"] in REFUSALS
    )
    result = api.logs(name) if "terminated" in status["state"] else "refused"
    api.delete("pod", name)
    return result


@pytest.fixture(scope="module")
def cluster():
    cluster = Cluster(servers="a", agents="b")
    mirrors = {host: {"endpoint": [f"http://{host}"]} for host in (CLOSED, PUBLIC)}
    for node in cluster:
        node.flags += ["--registries", node.write("registries.yaml", {"mirrors": mirrors})]
    mount_tmpfs(cluster["a"].data / "images", "size=256m")  # it keeps layers for its peers only while half is free
    return cluster.start().wait_for_nodes()


@pytest.fixture(scope="module")
def closed(cluster):
    return Registry(sandbox.directory(), closed=True, host=BRIDGE_IP)


@pytest.fixture(scope="module")
def public(cluster):
    return Registry(sandbox.directory(), 5001, host=BRIDGE_IP)


@pytest.fixture(scope="module")
def pushed(closed):
    """The digest of the private image."""
    return closed.push("team/app", "1", COMMAND, layers())


@pytest.fixture(scope="module")
def owner(cluster, pushed):
    """The namespace that has pulled the image to the node "a"."""
    api = cluster["a"].api.create_namespace("owner")
    api.create(pull_secret("key", CLOSED))
    assert read(api, secret="key") == "canary"
    return api


@pytest.fixture(scope="module")
def other(owner):
    api = owner.create_namespace("other")
    api.create(pull_secret("key", CLOSED, "a guess"))
    return api


def test_no_name_of_the_image_is_usable(other, pushed, public):
    assert read(other) == "refused"
    assert read(other, secret="key") == "refused"
    assert read(other, policy="Never") == "refused"
    assert read(other, f"{CLOSED}/team/app@{pushed}") == "refused"
    assert read(other, digest(image_config(layers(), COMMAND)), "Never") == "refused"
    public.push("base", "1", COMMAND)
    assert read(other, f"{PUBLIC}/base:1", volume=PRIVATE) == "refused"


def test_only_the_owner_gets_the_layers_from_the_node_or_its_peer(owner, other, closed, public):
    """The other tenant's registry has the manifest and the configuration, but not the private layer."""
    public.push("copy", "1", COMMAND, layers())
    public.lose_blob(layers()[1])
    assert read(other, f"{PUBLIC}/copy:1") == "refused"
    assert read(other, f"{PUBLIC}/copy:1", node="b") == "refused"
    assert read(other, node="b") == "refused"
    closed.lose_blob(layers()[1])
    assert read(owner, secret="key", node="b") == "canary"


@pytest.mark.isolated
def test_access_is_remembered_without_the_registry_until_an_import_opens_it(cluster, owner, other, closed):
    assert read(other, secret="key") == "refused"
    closed.stop()
    cluster["a"].restart()
    assert read(other, policy="Never") == "refused"
    assert read(owner, policy="Never", secret="key") == "canary"
    other.create(pull_secret("shared", CLOSED))
    assert read(other, secret="shared") == "canary"
    owner.replace(pull_secret("key", CLOSED, "rotated"))
    assert read(owner, secret="key") == "canary"
    cluster["a"].load(layers()[1], name=PRIVATE, command=COMMAND)
    assert read(other, policy="Never") == "canary"
