"""--pod-network wireguard on three machines, one behind NAT, with a packet capture between them."""
import contextlib
import socket

import pytest

from clusters import Cluster
from common import SKIFF, run, sh, wait_for
from manifests import PORT, demo_pod, service

pytestmark = pytest.mark.isolated
SECRET = "for-your-eyes-only"
WIREGUARD = "--pod-network", "wireguard"


@pytest.fixture
def cluster():
    if run("ip", "link", "add", "probe", "type", "wireguard", ok=False).returncode != 0:
        pytest.skip("this kernel has no WireGuard: ./dev vm wireguard runs the test under one that has")
    return Cluster("--cluster-cidr", "10.42.0.0/16,fd00:42::/56", servers="a", agents="b", behind_nat="c")


def start(cluster, *flags):
    """Starts a and b, each with a pod."""
    api = cluster["a"].start_node(*flags).api
    for name in "bc":
        cluster[name].flags += cluster.join_flags("--agent")
    cluster["b"].begin(*flags)
    for name in "ab":
        start_pod(api, name)
    wait_for("pod traffic", lambda: reaches(api, "a", "b"))
    return api


def start_pod(api, node):
    api.wait_condition("node", node)
    api.create(demo_pod(f"on-{node}", nodeName=node))
    api.wait_ready(f"on-{node}")


def addresses(api, node):
    return [one["ip"] for one in api.get("pod", f"on-{node}")["status"]["podIPs"]]


def reaches(api, node, other, known_addresses=None):
    v4, v6 = known_addresses or addresses(api, other)
    urls = (f"http://{host}:{PORT}/?{SECRET}" for host in (v4, f"[{v6}]"))
    return all(f"on-{other}" in api.exec(f"on-{node}", "/skiff", "demo", "get", url, ok=False).stdout for url in urls)


@contextlib.contextmanager
def capture(node):
    """Yields a buffer that, after the block, holds the packets on the node's link."""
    every_protocol, packets = 3, bytearray()
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(every_protocol)) as sock:
        sock.bind((node.link, 0))
        yield packets
        with contextlib.suppress(BlockingIOError):
            while True:
                packets += sock.recv(65536, socket.MSG_DONTWAIT)


def key_of(api, node):
    return api.get("node", node)["metadata"]["annotations"].get("skiff.io/wireguard-key")


def is_readable(a):
    with capture(a) as packets:
        assert reaches(a.api, "a", "b")
    return SECRET.encode() in packets


def check_that_b_is_sent_nothing(a):
    wait_for("a's key", lambda: key_of(a.api, "a"))
    wait_for("exec", lambda: reaches(a.api, "a", "a"))
    with capture(a) as packets:
        assert not reaches(a.api, "a", "b")
    assert b"".join(socket.inet_aton(addresses(a.api, name)[0]) for name in "ab") not in packets
    output = run(*a.prefix, SKIFF, "check", "network", "--kubeconfig", a.kubeconfig, ok=False).stdout
    assert "node b cannot reach nodes that use WireGuard" in output


def test_a_cluster_moves_to_wireguard_and_sends_no_more_plain_text(cluster):
    a, b, c = cluster
    api = start(cluster)
    assert is_readable(a)
    a.network.sh(f"ip route add default via {b.ip}")  # where packets without a better route would leak to
    check_that_b_is_sent_nothing(a.restart(*WIREGUARD))
    b.stop()
    b.begin(*WIREGUARD)
    wait_for("pod traffic", lambda: reaches(api, "a", "b") and reaches(api, "b", "a"))
    assert not is_readable(a)
    api.create(service("on-b", "on-b", [{"port": PORT, "nodePort": 30080}], type="NodePort"))
    wait_for("a node port", lambda: "on-b" in sh(f"curl -sm3 http://{a.ip}:30080/", ok=False))
    c.begin()
    start_pod(api, "c")
    wait_for("a new agent behind NAT to follow the cluster", lambda: reaches(api, "b", "c") and reaches(api, "c", "a"))


@pytest.mark.full
def test_a_restart_keeps_the_key_and_a_lost_link_comes_back(cluster):
    api, b = start(cluster, *WIREGUARD), cluster["b"]
    before = key_of(api, "b")
    b.kill()
    assert reaches(api, "a", "b"), "pod traffic stops with the agent"
    b.begin(*WIREGUARD)
    wait_for("the agent", lambda: reaches(api, "b", "a"))
    assert key_of(api, "b") == before
    b.network.sh("ip link del skiff-wg")
    wait_for("a new key", lambda: key_of(api, "b") != before and reaches(api, "a", "b"))


@pytest.mark.full
def test_a_removed_node_is_no_peer(cluster):
    api = start(cluster, *WIREGUARD)
    known = addresses(api, "b")
    cluster["b"].stop()
    api.delete("node", "b")
    wait_for("the end of its traffic", lambda: not reaches(api, "a", "b", known))
