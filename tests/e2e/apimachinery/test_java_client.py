"""The Java clients (clients/java). fabric8 loads every kind of kubeconfig that skiff writes, watches, runs an informer,
executes a command and elects leaders. The official client, which checks required fields, lists every kind."""
import os
import subprocess

import pytest

import languages
import seeds
from api import Api
from common import SKIFF, TIMEOUT, run, wait_for
from extensions import crd, crd_version, establish
from manifests import busybox_pod
from nodes import Server
from x509 import openssl

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def server():
    """The administrator's key is in PKCS #8, as in a data directory that an earlier version created."""
    server = Server("--disable", "ingress", "--https-port", "6444")  # `skiff up` takes 6443
    server.flags += ["--write-kubeconfig", server.files / "copy"]
    server.start().stop()
    key = server.data / "pki/admin.key"
    key.write_text(openssl("pkcs8", "-topk8", "-nocrypt", "-in", key))
    server.start_node()
    assert "BEGIN PRIVATE KEY" in key.read_text(), "the key was replaced"
    establish(server.api, crd("Boat", crd_version({"type": "object"}), group="x.io"))
    server.api.create(busybox_pod("shell"))
    server.api.wait_ready("shell")
    return server


def test_fabric8_works_with_every_kind_of_kubeconfig(server, tmp_path, request):
    client = languages.java("fabric8")
    user = server.write("user", server.skiff("user", "add", "ali", "--role", "view").stdout)
    fork = subprocess.Popen([SKIFF, "fork", "--data-dir", server.data], stdout=subprocess.PIPE, text=True)
    fork.stdout.readline()
    forked, local = fork.stdout.readline().split()[2], tmp_path / "local"
    env = dict(os.environ, HOME=str(tmp_path), KUBECONFIG=str(local), SKIFF_CLUSTERS=str(tmp_path / "clusters"))
    request.addfinalizer(lambda: run(SKIFF, "down", "--all", env=env))  # for its cgroups
    run(SKIFF, "up", env=env)
    wait_for(
        "the fork",
        lambda: os.path.exists(forked) and Api.from_kubeconfig(forked).attempt("GET", "/readyz").text == "ok",
    )
    run(*client, server.kubeconfig, server.files / "copy", user, forked, local, timeout=400)
    fork.terminate()
    fork.wait(TIMEOUT)


@pytest.mark.isolated
def test_the_official_client_lists_every_kind(server):
    """With the objects of a running node, and one that a user wrote for each kind."""
    client = languages.java("official")
    seeds.create_one_object_per_resource(server.api)
    served = {
        f"{root.split('/', 2)[2]} {resource['kind']}List"
        for root, resource in seeds.built_in_resources(server.api)
        if "list" in resource["verbs"] and "metrics.k8s.io" not in root  # the client has no types for metrics
    }
    assert set(run(*client, server.kubeconfig, timeout=300).stdout.splitlines()) == served
