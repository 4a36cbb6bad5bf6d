"""What a server does for upstream's kube-controller-manager and kubelet. Here only a Node object stands for the kubelet;
tests/upstream/components.py runs the real programs."""
import json
import socket
import struct
import sys

import harness
from harness import check, wait_for
from multinode import TestCluster, run

harness.fetch_kubectl()
harness.enter_namespace()

testbed = TestCluster(agents="b")
a, b = testbed.servers["a"], testbed.servers["b"]
OTHER_NODE, OUTSIDER = "10.77.0.253", "10.77.0.254"
QUERY = struct.pack(">6H", 1, 0x100, 1, 0, 0, 0) + b"\x0akubernetes\x07default\x03svc\x07cluster\x05local\0\0\1\0\1"


def get(*args):
    return json.loads(a.kubectl("get", *args, "-o", "json").stdout)


def create(kind, name, version="v1", metadata={}, **fields):
    document = {"apiVersion": version, "kind": kind, "metadata": {"name": name, **metadata}, **fields}
    return a.kubectl("create", "-f", "-", stdin=json.dumps(document))


def dns_endpoints():
    """Those that kube-proxy would use."""
    slices = get("endpointslices", "-n", "kube-system", "-l", "kubernetes.io/service-name=kube-dns")["items"]
    return [
        (e["addresses"][0], s["ports"][0]["port"]) for s in slices for e in s["endpoints"] if e["conditions"]["ready"]
    ]


def resolves(source, kind, seconds=2):
    with socket.socket(socket.AF_INET, kind) as client:
        client.settimeout(seconds)
        client.bind((source, 0))
        try:
            client.connect((a.ip, 753))
            client.send(QUERY if kind == socket.SOCK_DGRAM else struct.pack(">H", len(QUERY)) + QUERY)
            return socket.inet_aton("10.43.0.1") in client.recv(512)
        except OSError:
            return False


def listens(node):
    return f"{node.ip}:753" in run("ip", "netns", "exec", node.space, "ss", "-ltun").stdout


def ingress_addresses():
    return {entry["ip"] for entry in get("ingress/web")["status"]["loadBalancer"]["ingress"]}


def policy_warning(name):
    return create("NetworkPolicy", name, "networking.k8s.io/v1", spec={"podSelector": {}}).stderr


def an_agent_joins_without_the_controllers():
    a.start("--disable", "controllers")
    b.begin("--server", f"https://{a.ip}:6443", "--token", testbed.command("token", "create", "--agent").stdout.strip())
    a.kubectl("create", "ingress", "web", "--rule=/*=web:80")
    wait_for("two ready nodes", lambda: ingress_addresses() == {a.ip, b.ip}, 60)
    assert get("node/b")["spec"].get("podCIDR"), "the agent has no pod CIDR"


def credentials_are_issued():
    assert "client-certificate-data" in testbed.command("user", "add", "ali", "--role", "view").stdout, "no certificate"
    create("ServiceAccount", "robot")
    annotations = {"kubernetes.io/service-account.name": "robot"}
    create("Secret", "token", metadata={"annotations": annotations}, type="kubernetes.io/service-account-token")
    wait_for("the token", lambda: get("secret/token")["data"]["token"])


def kubelets_admit_the_api_server():
    for verb, subresource in ("create", "proxy"), ("get", "stats"):
        a.kubectl("auth", "can-i", verb, "nodes", "--subresource", subresource, "--as", "kube-apiserver-kubelet-client")


def skiff_nodes_alone_open_no_port():
    wait_for("the endpoint", lambda: dns_endpoints() == [("10.43.0.10", 53)])
    assert not listens(a), "DNS listens on the node's address"
    assert policy_warning("before") == "", "a warning"


def another_kubelet_gets_the_servers_dns():
    run("ip", "address", "add", OTHER_NODE + "/24", "dev", "ha-bridge")
    status = {
        "nodeInfo": {"kubeletVersion": "v1.36.0"},
        "addresses": [{"type": "InternalIP", "address": OTHER_NODE}],
        "conditions": [{"type": "Ready", "status": "True"}],
    }
    create("Node", "other", status=status)
    wait_for("the endpoints", lambda: dns_endpoints() == [(a.ip, 753)])
    for kind in socket.SOCK_DGRAM, socket.SOCK_STREAM:
        wait_for("an answer", lambda: resolves(OTHER_NODE, kind))
        assert not resolves(OUTSIDER, kind), "a host outside the cluster got an answer"
    assert not listens(b), "an agent listens too"


def skiff_nodes_keep_their_own_dns():
    # Once the proxy has a later Service, it has also seen the endpoints.
    create("Service", "later", spec={"clusterIP": "10.43.7.7", "ports": [{"port": 80}]})
    rules = lambda: run("ip", "netns", "exec", b.space, "nft", "list", "ruleset").stdout
    wait_for("the Service", lambda: "10.43.7.7" in rules())
    assert f"{a.ip} . 753" not in rules() and "10.43.0.10 . 53" in rules(), rules()


def nothing_is_claimed_for_that_node():
    assert "upstream's kubelet, such as other" in policy_warning("after"), "no warning"
    a.kubectl("label", "node/b", "node.kubernetes.io/exclude-from-external-load-balancers=")
    wait_for("the Ingress", lambda: ingress_addresses() == {a.ip})


def the_node_leaves():
    a.kubectl("delete", "node/other")
    wait_for("the endpoint", lambda: dns_endpoints() == [("10.43.0.10", 53)])
    wait_for("no answer", lambda: not resolves(OTHER_NODE, socket.SOCK_STREAM))


sys.exit(
    harness.run_steps(
        "upstream nodes",
        [
            an_agent_joins_without_the_controllers,
            credentials_are_issued,
            kubelets_admit_the_api_server,
            skiff_nodes_alone_open_no_port,
            another_kubelet_gets_the_servers_dns,
            skiff_nodes_keep_their_own_dns,
            nothing_is_claimed_for_that_node,
            the_node_leaves,
        ],
        testbed,
    )
)
