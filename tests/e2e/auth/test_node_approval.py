"""The authorizer decides which requests for a node's client certificate are approved."""
import pytest

from manifests import binding
from nodes import API_ONLY, Server
from x509 import CSRS, NODE_CLIENT, csr_object, node_subject, signing_request

ROLE = "system:certificates.k8s.io:certificatesigningrequests:"


@pytest.fixture(scope="module")
def api():
    return Server(*API_ONLY).start().api


def request(caller, key, node):
    csr = csr_object(signing_request(key, node_subject(node)), NODE_CLIENT)
    return caller.expect(201, "POST", CSRS, csr)["metadata"]["name"]


def wait_until_issued(api, name):
    api.wait("csr", name, lambda one: one["status"]["certificate"])


def test_the_permission_suffices_and_the_name_is_bound(api, tmp_path):
    api.create(binding("jane-requests", "system:node-bootstrapper", "jane"))
    name = request(api.impersonating("jane"), tmp_path / "first", "a")
    api.create(binding("jane-adds-nodes", ROLE + "nodeclient", "jane"))
    wait_until_issued(api, name)
    second = request(api.impersonating("jane"), tmp_path / "second", "a")
    wait_until_issued(api, request(api, tmp_path / "later", "b"))
    assert not api.get("csr", second)["status"].get("conditions")


@pytest.mark.parametrize(
    "permission, user, group",
    [
        ("nodeclient", "joiner", "system:bootstrappers"),
        ("selfnodeclient", "system:node:selfnodeclient", "system:nodes"),
    ],
)
def test_a_request_waits_without_the_default_binding(api, tmp_path, permission, user, group):
    subjects = api.get("clusterrolebinding", ROLE + permission)["subjects"]
    api.patch("clusterrolebinding", ROLE + permission, {"subjects": []})
    name = request(api.impersonating(user, group), tmp_path / "key", permission)
    wait_until_issued(api, request(api, tmp_path / "later", "after-" + permission))
    assert not api.get("csr", name)["status"].get("conditions")
    api.patch("clusterrolebinding", ROLE + permission, {"subjects": subjects})
    wait_until_issued(api, name)
