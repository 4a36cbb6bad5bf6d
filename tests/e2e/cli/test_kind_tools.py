"""The replacements of docs/migrating-from-kind.md for ko and Tilt, with the real programs. conda-forge has both."""
import json
import re
import shutil
import subprocess

import pytest

import debian
import sandbox
import tools
from common import ROOT, wait_for
from images import Registry, busybox_rootfs
from local_clusters import KindUser
from manifests import busybox_pod, deployment, manifest

pytestmark = [pytest.mark.full, pytest.mark.isolated]


def recipe(script):
    """The first command in the guide's row that starts with `script`."""
    guide = (ROOT / "docs/migrating-from-kind.md").read_text()
    return re.search(rf"^\| {script}[^|]*\| `([^`]+)`", guide, re.M)[1].replace(r"\|", "|")


def user_of(program, *others):
    """A user with a cluster, who has `program`, skiff and kubectl in PATH."""
    debian.mount_over_host()
    if not all(map(shutil.which, (program, *others))):
        pytest.skip(f"needs {' and '.join((program, *others))} in PATH")
    user = KindUser(12395, 5_300_000)
    for name, source in (program, shutil.which(program)), ("skiff", user.binary), ("kubectl", tools.kubectl()):
        user.copy(source, f"bin/{name}")
    user.env["PATH"] = f"{user.home}/bin:{user.env['PATH']}"
    user.kind("create cluster")
    return user


def test_ko_pushes_to_the_registry_of_the_cluster():
    user = user_of("ko", "go")
    registry = Registry(sandbox.directory(), port=5101)
    registry.push("base", "latest", ["sh"])
    user.write("shop/go.mod", "module example.test/shop\n")
    user.write("shop/main.go", 'package main\n\nfunc main() { println("built by ko") }\n')
    user.write("shop/.ko.yaml", "defaultBaseImage: localhost:5101/base\n")
    pod = busybox_pod("shop", restartPolicy="Never")
    pod["spec"]["containers"] = [{"name": "shop", "image": "ko://example.test/shop"}]
    user.write("shop/pod.json", json.dumps(pod))
    user.run("sh", "-ec", f"cd shop; {recipe('Builds with ko')} ko apply -f pod.json", timeout=600)
    user.kind_api("kind").wait("pod", "shop", lambda pod: pod["status"]["phase"] == "Succeeded")
    assert user.kubectl("logs shop").stdout == "built by ko\n"


def serve_docker_api(user):
    """Tilt builds through Docker's API, which Podman serves."""
    user.run("mkdir", "-m700", "run")
    socket = user.home / "run/docker.sock"
    user.env.update(XDG_RUNTIME_DIR=str(socket.parent), STORAGE_DRIVER="vfs", KIND_EXPERIMENTAL_PROVIDER="podman")
    user.env.update(DOCKER_HOST=f"unix://{socket}", DOCKER_BUILDKIT="0")
    subprocess.Popen(["podman", "system", "service", "--time=0", user.env["DOCKER_HOST"]], **user.options)
    wait_for("Podman", socket.exists)


def test_tilt_loads_its_image_or_pushes_it_to_the_published_registry():
    user = user_of("tilt", "podman", "newuidmap")
    host = user.listed()["kind"]["registry"]
    user.write(".config/containers/registries.conf", f'[[registry]]\nlocation = "{host}"\ninsecure = true\n')
    serve_docker_api(user)
    user.env.update(TILT_DISABLE_ANALYTICS="1", TILT_PORT="0")
    user.write("shop/rootfs.tar", "").write_bytes(busybox_rootfs())
    user.write("shop/Dockerfile", "FROM scratch\nADD rootfs.tar /\nENV PATH=/bin\n")
    user.write(
        "shop/shop.json",
        json.dumps(
            deployment("shop", "shop", container={"command": ["sleep", "1000"]}, terminationGracePeriodSeconds=0)
        ),
    )
    user.write("shop/Tiltfile", "docker_build('shop', '.')\nk8s_yaml('shop.json')\n")
    api = user.kind_api("kind")

    def deployed_image(script):
        user.run("sh", "-ec", f"cd shop; {recipe(script)}", timeout=600)
        api.wait_rollout("deployment", "shop")
        return api.get("deployment", "shop")["spec"]["template"]["spec"]["containers"][0]["image"]

    assert deployed_image("Runs Tilt without").startswith("shop:tilt-")
    hosting = manifest("ConfigMap", "local-registry-hosting", data={"localRegistryHosting.v1": f"host: {host}"})
    api.in_namespace("kube-public").create(hosting)
    assert deployed_image("Runs Tilt with ").startswith(f"{host}/shop:tilt-")
