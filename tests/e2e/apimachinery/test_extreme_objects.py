"""Every reader accepts the deepest and the largest object that can be stored."""
import json
import re
import sys

import pytest

from clusters import Cluster, join_at
from common import SKIFF, run
from extensions import (
    admission_rule,
    admission_webhook,
    bound_policy,
    crd,
    establish,
    patch_response,
    webhook_configuration,
)
from manifests import binding, demo_pod, manifest

MAX_DEPTH, MAX_BYTES = 1000, 3 << 20


@pytest.fixture(scope="module", autouse=True)
def deep_recursion():
    sys.setrecursionlimit(20 * MAX_DEPTH)


@pytest.fixture
def api(api_server):
    return api_server.api


def nested(levels):
    return json.loads('{"f:a":' * (levels - 1) + "{}" + "}" * (levels - 1))


def with_fields(one, fields):
    entry = {"manager": "m", "operation": "Apply", "apiVersion": one["apiVersion"], "fieldsType": "FieldsV1"}
    return {**one, "metadata": {**one["metadata"], "managedFields": [{**entry, "fieldsV1": fields}]}}


def deepest(one):
    return with_fields(one, nested(MAX_DEPTH - 4))


def create_largest(api, one):
    """With its resourceVersion, the object is larger than a request may be."""
    path = api.path(one["kind"])
    small = api.request("POST", path + "?dryRun=All", with_fields(one, {"f:a": {}})).text.strip()
    room = MAX_BYTES - len(small) - len('"resourceVersion":"",')
    created = api.request("POST", path, with_fields(one, {"f:a" + "a" * room: {}}))
    assert created.status == 201 and len(created.text.strip()) > MAX_BYTES


def kubectl(server, *args):
    return run(SKIFF, "kubectl", "--kubeconfig", server.kubeconfig, *args).stdout


def test_the_deepest_object_is_listed(api_server, api):
    api.create(deepest(manifest("Secret", "deep")))
    for form in "name", "wide", "json", "yaml":
        assert "deep" in kubectl(api_server, "get", "secrets", "-o", form)
    assert "deep" in kubectl(api_server, "describe", "secrets")
    as_yaml = api.request("GET", api.path("secret"), headers={"Accept": "application/yaml"})
    assert as_yaml.text.startswith("apiVersion: v1")


def test_the_largest_binding_grants_access(api_server, api):
    create_largest(api, binding("large", "cluster-admin", "alice"))
    api.impersonating("alice").list("node")
    assert "alice" in kubectl(api_server, "describe", "clusterrolebinding", "large")


def test_the_largest_policy_is_enforced(api):
    policy, bound = bound_policy("large", admission_rule("limitranges"), validations=[{"expression": "false"}])
    create_largest(api, policy)
    api.create(bound)
    api.post(api.path("limitrange"), "refused", 422)


def test_a_webhook_may_return_the_deepest_object(api):
    hook = admission_webhook(
        lambda _, request: patch_response({"op": "replace", "path": "", "value": request["object"]})
    )
    api.create(
        webhook_configuration("Mutating", "echo", hook.client_config("/"), admission_rule("echos", "example.com"))
    )
    establish(api, crd("Echo"))
    lists = json.loads("[" * (MAX_DEPTH - 1) + "]" * (MAX_DEPTH - 1))
    api.create(manifest("Echo", "deep", "example.com/v1", spec=lists))
    assert hook.requests


def test_managed_fields_count_towards_the_depth(api):
    establish(api, crd("Tree"))
    refused = manifest("Tree", "one", "example.com/v1", spec=nested(MAX_DEPTH - 4))
    assert "max depth" in api.expect(400, "POST", api.path("tree"), refused)["message"]
    api.replace(api.create({**refused, "spec": nested(MAX_DEPTH - 6)}))


@pytest.mark.full
def test_a_list_of_large_objects_is_read(api_server, api):
    for number in range(23):
        create_largest(api, manifest("ConfigMap", f"large-{number}"))
    assert kubectl(api_server, "get", "configmaps", "-o", "name").count("large-") == 23


@pytest.mark.isolated
def test_an_agent_watches_and_lists_the_deepest_pod():
    server, agent = Cluster(servers="a", agents="n").start()
    api = server.api.create_namespace("team")
    api.create(deepest(demo_pod("deep", nodeName="n")))
    api.wait_ready("deep")
    agent.stop()
    api.create(demo_pod("later", nodeName="n"))
    agent.begin(*join_at(server))
    api.wait_ready("later")
    assert "unusable file" not in agent.log()
    assert re.search(r"\d pods", server.skiff("status").stdout)
