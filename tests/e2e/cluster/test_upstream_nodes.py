"""What a server does for upstream's kube-controller-manager and kubelet. Here only a Node object stands for the kubelet;
tests/upstream/components.py runs the real programs."""
import socket
import struct

import pytest

from clusters import BRIDGE, BRIDGE_IP, Cluster, named
from common import run, wait_for
from manifests import manifest
from networks import dns_query

OTHER_NODE = "10.77.0.253"
QUERY = dns_query()


@pytest.fixture(scope="module")
def cluster():
    a, b = cluster = Cluster("--disable", "controllers", servers="a", agents="b").start()
    run("ip", "address", "add", OTHER_NODE + "/24", "dev", BRIDGE)
    a.kubectl("create", "ingress", "web", "--rule=/*=web:80")
    wait_for_ingress(a, {a.ip, b.ip})
    return cluster


@pytest.fixture
def server(cluster):
    return cluster["a"]


@pytest.fixture
def other_node(server):
    """When it has left, the server must no longer answer it."""
    status = {
        "nodeInfo": {"kubeletVersion": "v1.36.0"},
        "addresses": [{"type": "InternalIP", "address": OTHER_NODE}],
        "conditions": [{"type": "Ready", "status": "True"}],
    }
    server.api.create(manifest("Node", "other", status=status))
    wait_for_dns_endpoint(server, server.ip, 753)
    yield
    server.api.delete("node", "other")
    wait_for_dns_endpoint(server, "10.43.0.10", 53)
    wait_for("no answer", lambda: not resolves(server, OTHER_NODE, socket.SOCK_STREAM))


def wait_for_ingress(server, ips):
    server.api.wait("ingress", "web", lambda web: {e["ip"] for e in web["status"]["loadBalancer"]["ingress"]} == ips)


def wait_for_dns_endpoint(server, *wanted):
    """Until it is the only one that kube-proxy would use."""

    def matches(slices):
        ready = [(s, e) for s in slices for e in s["endpoints"] or [] if e["conditions"]["ready"]]
        return [(e["addresses"][0], s["ports"][0]["port"]) for s, e in ready] == [wanted]

    server.api.wait_list("endpointslice", matches, "kube-system", labelSelector="kubernetes.io/service-name=kube-dns")


def resolves(server, source, kind):
    with socket.socket(socket.AF_INET, kind) as client:
        client.settimeout(2)
        client.bind((source, 0))
        try:
            client.connect((server.ip, 753))
            client.send(QUERY if kind == socket.SOCK_DGRAM else struct.pack(">H", len(QUERY)) + QUERY)
            return socket.inet_aton("10.43.0.1") in client.recv(512)
        except OSError:
            return False


def listens(node):
    return f"{node.ip}:753" in node.network.sh("ss -ltun")


def policy_warning(server, name):
    response = server.api.request("POST", server.api.path("networkpolicy"), named(name, spec={"podSelector": {}}))
    assert response.status == 201
    return "".join(response.warnings)


def test_pod_cidrs_and_credentials_are_issued_without_the_controllers(server):
    assert server.api.get("node", "b")["spec"]["podCIDR"]
    assert "client-certificate-data" in server.skiff("user", "add", "ali", "--role", "view").stdout
    of_robot = {"annotations": {"kubernetes.io/service-account.name": "robot"}}
    server.api.create(manifest("ServiceAccount", "robot"))
    server.api.create(manifest("Secret", "token", metadata=of_robot, type="kubernetes.io/service-account-token"))
    server.api.wait("secret", "token", lambda secret: secret["data"]["token"])


@pytest.mark.parametrize("verb, subresource", [("create", "proxy"), ("get", "stats")])
def test_kubelets_admit_the_api_server(server, verb, subresource):
    attributes = {"verb": verb, "resource": "nodes", "subresource": subresource}
    review = {"spec": {"user": "kube-apiserver-kubelet-client", "resourceAttributes": attributes}}
    assert server.api.expect(201, "POST", server.api.path("subjectaccessreview"), review)["status"]["allowed"]


def test_skiff_nodes_alone_open_no_port(server):
    wait_for_dns_endpoint(server, "10.43.0.10", 53)
    assert not listens(server)
    assert policy_warning(server, "before") == ""


@pytest.mark.usefixtures("other_node")
class TestWithAnotherKubelet:
    def test_only_that_node_gets_the_servers_dns(self, cluster, server):
        for kind in socket.SOCK_DGRAM, socket.SOCK_STREAM:
            wait_for("an answer", lambda: resolves(server, OTHER_NODE, kind))
            assert not resolves(server, BRIDGE_IP, kind)
        assert not listens(cluster["b"])

    def test_skiff_nodes_keep_their_own_dns(self, cluster):
        a, b = cluster
        # Once the proxy has a later Service, it has also seen the endpoints.
        a.api.create(manifest("Service", "later", spec={"clusterIP": "10.43.7.7", "ports": [{"port": 80}]}))
        wait_for("the Service", lambda: "10.43.7.7" in b.network.sh("nft list ruleset"))
        rules = b.network.sh("nft list ruleset")
        assert f"{a.ip} . 753" not in rules and "10.43.0.10 . 53" in rules

    def test_nothing_is_claimed_for_that_node(self, server):
        assert "upstream's kubelet, such as other" in policy_warning(server, "after")
        labels = {"node.kubernetes.io/exclude-from-external-load-balancers": ""}
        server.api.patch("node", "b", {"metadata": {"labels": labels}})
        wait_for_ingress(server, {server.ip})
