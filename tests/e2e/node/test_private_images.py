"""A pod needs the credentials for a private image, also if the image or its layers are on a node already (KEP-2535)."""
import base64
import itertools
import json
import shutil
import subprocess

import harness
import multinode
from harness import Registry, check, wait_for

harness.fetch_kubectl()
if shutil.which("docker-registry") is None:
    harness.skip("needs docker-registry")
harness.enter_namespace()
cluster = multinode.TestCluster(agents="b")
a, b = cluster.servers["a"], cluster.servers["b"]
HOST = "10.77.0.254"
PRIVATE, PUBLIC = f"{HOST}:5000/team/app", f"{HOST}:5001"
LAYERS = [harness.busybox_rootfs(), harness.layer_of(word=b"canary")]
COMMAND = ["cat", "/word"]
REFUSALS = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull")
FLAGS = ["--registries", str(cluster.directory / "registries.yaml")]
numbers = itertools.count()
registries = []


def apply(document):
    a.kubectl("apply", "-f", "-", stdin=json.dumps(document))


def set_secret(namespace, name, password):
    login = {"auths": {f"{HOST}:5000": {"auth": base64.b64encode(f"ali:{password}".encode()).decode()}}}
    apply(
        {
            "apiVersion": "v1",
            "kind": "Secret",
            "type": "kubernetes.io/dockerconfigjson",
            "metadata": {"name": name, "namespace": namespace},
            "stringData": {".dockerconfigjson": json.dumps(login)},
        }
    )


def run(namespace, image, policy="IfNotPresent", secret=None, node="a", volume=None):
    """Returns what the pod read, or "refused"."""
    name = f"pod{next(numbers)}"
    container = {"name": "main", "image": image, "imagePullPolicy": policy, "command": COMMAND}
    spec = {
        "nodeName": node,
        "hostNetwork": True,
        "restartPolicy": "Never",
        "containers": [container],
        "imagePullSecrets": [{"name": secret}] if secret else [],
    }
    if volume:
        container.update(command=["cat", "/v/word"], volumeMounts=[{"name": "v", "mountPath": "/v"}])
        spec["volumes"] = [{"name": "v", "image": {"reference": volume, "pullPolicy": "IfNotPresent"}}]
    apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": namespace}, "spec": spec})

    def outcome():
        state = json.loads(a.kubectl("get", "pod", "-n", namespace, name, "-o", "json").stdout)["status"][
            "containerStatuses"
        ][0]["state"]
        if "terminated" in state:
            return a.kubectl("logs", "-n", namespace, name).stdout or "nothing"
        return "refused" if state["waiting"]["reason"] in REFUSALS else None

    result = wait_for(f"the outcome of {name}", outcome, 60)
    a.kubectl("delete", "pod", "-n", namespace, name, "--wait=false")
    return result


def expect(wanted, *args, **kwargs):
    actual = run(*args, **kwargs)
    assert actual == wanted, f"{args} {kwargs}: expected {wanted}, got {actual}"


def stored_blob(port, data):
    name = harness.digest(data).removeprefix("sha256:")
    return cluster.directory / str(port) / "registry/docker/registry/v2/blobs/sha256" / name[:2] / name / "data"


def start():
    (cluster.directory / "registries.yaml").write_text(
        json.dumps({"mirrors": {f"{HOST}:{port}": {"endpoint": [f"http://{HOST}:{port}"]} for port in (5000, 5001)}})
    )
    for port in (5000, 5001):
        (cluster.directory / str(port)).mkdir()
        registries.append(Registry(cluster.directory / str(port), port, closed=port == 5000, host=HOST))
    start.digest = registries[0].push("team/app", "1", COMMAND, LAYERS)
    registries[1].push("base", "1", COMMAND, LAYERS[:1])
    # A node keeps layers for its peers only while half of the disk is free.
    (a.data / "images").mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256m", "tmpfs", a.data / "images"], check=True)
    a.start(*FLAGS)
    b.begin("--server", f"https://{a.ip}:6443", "--token", cluster.command("token", "create").stdout.split()[0], *FLAGS)
    for namespace in ("owner", "other"):
        a.kubectl("create", "namespace", namespace)
        wait_for(
            "the ServiceAccount", lambda: a.kubectl("get", "sa", "-n", namespace, "default", ok=False).returncode == 0
        )
    wait_for("both nodes", lambda: a.kubectl("get", "nodes").stdout.count(" Ready") == 2)
    set_secret("owner", "key", "open sesame")
    set_secret("other", "key", "a guess")
    expect("canary", "owner", f"{PRIVATE}:1", secret="key")


def no_name_of_the_image_is_usable():
    expect("refused", "other", f"{PRIVATE}:1")
    expect("refused", "other", f"{PRIVATE}:1", secret="key")
    expect("refused", "other", f"{PRIVATE}:1", "Never")
    expect("refused", "other", f"{PRIVATE}@{start.digest}")
    expect("refused", "other", harness.digest(harness.image_config(LAYERS, COMMAND)), "Never")
    expect("refused", "other", f"{PUBLIC}/base:1", volume=f"{PRIVATE}:1")


def naming_its_layers_does_not_get_them():
    """The other tenant's registry has the manifest and the configuration, but not the private layer."""
    registries[1].push("copy", "1", COMMAND, LAYERS)
    stored_blob(5001, LAYERS[1]).unlink()
    expect("refused", "other", f"{PUBLIC}/copy:1")
    expect("refused", "other", f"{PUBLIC}/copy:1", node="b")
    expect("refused", "other", f"{PRIVATE}:1", node="b")


def the_owner_gets_its_layers_from_a_peer():
    stored_blob(5000, LAYERS[1]).unlink()
    expect("canary", "owner", f"{PRIVATE}:1", secret="key", node="b")


def after_a_restart_without_the_registry():
    registries.pop(0).stop()
    a.stop()
    a.start(*FLAGS)
    expect("refused", "other", f"{PRIVATE}:1", "Never")
    expect("canary", "owner", f"{PRIVATE}:1", "Never", secret="key")
    set_secret("other", "shared", "open sesame")
    expect("canary", "other", f"{PRIVATE}:1", secret="shared")
    set_secret("owner", "key", "rotated")
    expect("canary", "owner", f"{PRIVATE}:1", secret="key")


def an_import_is_for_everyone():
    archive = cluster.directory / "app.tar"
    harness.docker_archive(archive, f"{PRIVATE}:1", COMMAND, layers=LAYERS)
    cluster.command("image", "import", str(archive))
    expect("canary", "other", f"{PRIVATE}:1", "Never")


STEPS = [
    start,
    no_name_of_the_image_is_usable,
    naming_its_layers_does_not_get_them,
    the_owner_gets_its_layers_from_a_peer,
    after_a_restart_without_the_registry,
    an_import_is_for_everyone,
]
try:
    code = harness.run_steps("private_images", STEPS, cluster)
finally:
    for registry in registries:
        registry.stop()
raise SystemExit(code)
