"""The row "engine" of the host matrix. Each real engine runs in a Debian system of its own."""
import shutil

import pytest

import host_matrix
import images
import sandbox
import systems
from common import SKIFF
from host_matrix import assert_image_runs, assert_rule, new_user
from hosts_table import only_in_matrix
from manifests import busybox_pod

pytestmark = pytest.mark.isolated

USERS = ["root", "rootless"]
IMAGE = "localhost:5000/matrix:1"
PACKAGES = {"bookworm": ["docker.io", "podman", "uidmap"], "sid": [*systems.DOCKER_PACKAGES, "podman", "uidmap"]}
# Each has its Debian release, its program, the start of its version, and whether it uses containerd's image store.
# Docker 20 has only its own store.
ENGINES = {
    "docker_20": ("bookworm", "docker", "20.", False),
    "docker_28": ("sid", "docker", "28.", False),
    "docker_28_containerd_store": ("sid", "docker", "28.", True),
    "podman_4": ("bookworm", "podman", "4.", False),
    "podman_5": ("sid", "podman", "5.", False),
}


@pytest.fixture
def registry():
    registry = images.Registry(sandbox.directory())
    host_matrix.publish(registry, has_link=False)
    return registry


def system_with(engine):
    release, program, version, has_containerd_store = ENGINES[engine]
    system = systems.OverlaySystem(systems.tree(release, *PACKAGES[release]), cgroups=True)
    shutil.copy(SKIFF, system.root / "usr/local/bin/skiff")
    (system.root / "usr/bin" / ("podman" if program == "docker" else "docker")).unlink()
    assert f"version {version}" in system.as_root(f"{program} --version")
    if program == "docker":
        system.as_root("usermod --append --groups docker you")
        system.start_docker(features={"containerd-snapshotter": has_containerd_store})
        assert ("io.containerd.snapshotter" in system.as_root("docker info")) == has_containerd_store
    else:
        settings = '[[registry]]\nlocation = "localhost:5000"\ninsecure = true\n'
        system.write({"etc/containers/registries.conf.d/local.conf": settings})
    return system, program


def word_of(api, name, image, policy):
    container = {"image": image, "imagePullPolicy": policy}
    api.create(busybox_pod(name, "cat /word", container, restartPolicy="Never"))
    api.wait_phase(name, "Succeeded")
    return api.logs(name).strip()


@only_in_matrix
@pytest.mark.parametrize("who", USERS)
@pytest.mark.parametrize("name", ENGINES)
def test_engine(registry, name, who):
    system, program = system_with(name)
    user = "root" if who == "root" else "you"

    def sh(script):
        return system.sh(script, user, timeout=600)

    def build(tag, word):
        recipe = f"printf 'FROM {IMAGE}\\nCOPY word /\\n' >app/Dockerfile"
        sh(f"mkdir -p app; echo {word} >app/word; {recipe}; {program} build --tag {tag} app")

    def push(word):
        registry.push("moving", "1", ["sh"], [images.busybox_rootfs(), images.layer_of(word=word.encode())])

    # The cache has none of the layers yet, so they come from the engine.
    build("shop:1", "first")
    sandbox.cleanup.callback(system.sh, "skiff down --all --yes", user, ok=False)  # for the cgroups
    sh("skiff check; skiff up --wait 10m")
    api = system.api("skiff", user)
    assert_image_runs(api, "shop:1", "built")
    build("shop:1", "second")
    assert word_of(api, "rebuilt", "shop:1", "IfNotPresent") == "second"
    sh("skiff image load shop:1")
    build("shop:1", "third")
    assert word_of(api, "loaded", "shop:1", "IfNotPresent") == "second"

    push("old")
    sh(f"{program} pull localhost:5000/moving:1")
    push("new")
    assert word_of(api, "moved", "localhost:5000/moving:1", "Always") == "new"


def user_with_engines(who, script):
    """The user's PATH has curl, and the script as docker and podman unless it is None."""
    user = new_user(who)
    user.copy(shutil.which("curl"), "bin/curl")
    user.env["PATH"] = str(user.home / "bin")
    if script:
        for name in "docker", "podman":
            user.write(f"bin/{name}", f"#!/bin/sh\n{script}\n", 0o755)
    return user


@pytest.mark.parametrize("who", [pytest.param("root", marks=pytest.mark.full), "rootless"])
def test_no_engine(registry, who):
    user = user_with_engines(who, None)
    assert_rule(user, "http://localhost:5000")
    assert "docker" in user.refused("image load shop:1").lower()


@pytest.mark.full
@pytest.mark.parametrize("who", USERS)
def test_engine_that_hangs(registry, who):
    user = user_with_engines(who, "exec /bin/sleep 1000")
    assert_rule(user, "http://localhost:5000")
    user.api().wait_event("matrix", "FailedToLoadImage", "does not respond")
