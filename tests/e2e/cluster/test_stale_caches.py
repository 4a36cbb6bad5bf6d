"""A cache that cannot advance is logged, and shown by skiff status until it has recovered."""
import pytest

from clusters import NO_NODE, Cluster, wait_for_status
from common import wait_for
from extensions import Webhook, crd, crd_version, establish
from manifests import manifest
from nodes import Server

pytestmark = [pytest.mark.full, pytest.mark.isolated]


def test_an_agent_that_may_not_watch_network_policies():
    def decide(_, review):
        asked = review["spec"].get("resourceAttributes", {})
        request = review["spec"]["user"], asked.get("verb"), asked.get("resource")
        return {**review, "status": {"allowed": False, "denied": request in denied}}

    denied = {("system:node:n", "watch", "networkpolicies")}
    cluster = Cluster(servers="a", agents="n")
    server, agent = cluster
    server.expected_refusal = agent.expected_refusal = "networkpolicies"
    with server.network.entered():
        config = server.write("webhook", Webhook(decide, "http").kubeconfig())
    cluster.start(
        "--authorization-mode=Webhook,Node,RBAC",
        f"--authorization-webhook-config-file={config}",
        "--authorization-webhook-cache-unauthorized-ttl=0s",
    )
    server.api.wait("node", "n", is_stale)
    for node in cluster:
        wait_for_status(node, r"node n: the cache of networkpolicies\S* is stale.*forbidden")
    assert "cache is stale" in agent.log()

    denied.clear()
    server.api.wait("node", "n", lambda node: not is_stale(node))
    assert "cache is current again" in agent.log()


def is_stale(node):
    return "is stale" in node["metadata"]["annotations"].get("skiff.io/problems", "")


def test_a_server_whose_conversion_webhook_is_down():
    server = Server(*NO_NODE).start()
    establish(server.api, crd("Thing"))
    server.api.create(manifest("Thing", "one", "example.com/v1"))
    versions = crd_version(served=False, storage=False), crd_version(name="v2")
    webhook = {"conversionReviewVersions": ["v1"], "clientConfig": {"url": "https://127.0.0.1:1"}}
    establish(server.api, crd("Thing", *versions, conversion={"strategy": "Webhook", "webhook": webhook}))
    wait_for("the log line", lambda: "cache is stale" in server.log())
    wait_for_status(server, "the cache of things.example.com is stale")
