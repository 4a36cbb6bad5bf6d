"""--pod-network wireguard on three machines, one behind NAT, with a packet capture between them."""
import json
import socket
import subprocess

import harness
from harness import check, wait_for
from multinode import SKIFF, TestCluster, run

harness.fetch_kubectl()
harness.enter_namespace()

if subprocess.run(["ip", "link", "add", "probe", "type", "wireguard"], capture_output=True).returncode != 0:
    harness.skip("this kernel has no WireGuard: ./dev vm wireguard runs the test under one that has")

testbed = TestCluster(agents="b", behind_nat="c", flags=["--cluster-cidr", "10.42.0.0/16,fd00:42::/56"])
a, b, c = (testbed.servers[name] for name in "abc")
SECRET = "for-your-eyes-only"
JOIN = ["--server", f"https://{a.ip}:6443"]
pods = {}  # each node's pod addresses, in URL form


def reaches(node, other):
    return all(
        f"on-{other}"
        in a.kubectl(
            "exec", f"on-{node}", "--", "/skiff", "demo", "get", f"http://{address}:8080/?{SECRET}", ok=False
        ).stdout
        for address in pods[other]
    )


def capture_packets(send_traffic):
    """Returns the packets on the link of node a during send_traffic()."""
    every_protocol = 3
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(every_protocol)) as sock:
        sock.bind((a.link, 0))
        sock.setblocking(False)
        send_traffic()
        packets = b""
        try:
            while True:
                packets += sock.recv(65536)
        except BlockingIOError:
            return packets


def key_of(node):
    return json.loads(a.kubectl("get", "node", node, "-o", "json").stdout)["metadata"]["annotations"].get(
        "skiff.io/wireguard-key"
    )


def a_plain_network_can_be_read():
    a.start()
    JOIN.extend(["--token", testbed.command("token", "create", "--agent").stdout.strip()])
    b.begin(*JOIN)
    for node in "ab":
        start_pod(node)
    wait_for("a way", lambda: reaches("a", "b"))
    assert SECRET.encode() in capture_packets(lambda: reaches("a", "b")), "the listener hears nothing"


def start_pod(node):
    wait_for(f"node {node}", lambda: " Ready" in a.kubectl("get", "node", node, ok=False).stdout)
    a.kubectl("run", f"on-{node}", "--image=skiff/demo", "--overrides=" + json.dumps({"spec": {"nodeName": node}}))
    a.kubectl("wait", "--for=condition=Ready", f"pod/on-{node}")
    v4, v6 = a.kubectl("get", "pod", f"on-{node}", "-o", "jsonpath={.status.podIPs[*].ip}").stdout.split()
    pods[node] = [v4, f"[{v6}]"]


def a_node_without_a_key_is_sent_nothing():
    run(
        "ip", "-n", a.space, "route", "add", "default", "via", b.ip
    )  # where packets without a better route would leak to
    a.stop()
    a.start("--pod-network", "wireguard")
    wait_for("a's key", lambda: key_of("a"))
    packets = capture_packets(lambda: check(not reaches("a", "b"), "b is reached in the clear"))
    assert socket.inet_aton(pods["a"][0]) + socket.inet_aton(pods["b"][0]) not in packets, "a packet between pods was on the wire"
    output = subprocess.run(
        ["ip", "netns", "exec", a.space, SKIFF, "check", "network", "--kubeconfig", str(a.data / "kubeconfig")],
        capture_output=True,
        text=True,
    ).stdout
    assert "node b cannot reach nodes that use WireGuard" in output


def wireguard_traffic_is_encrypted():
    b.stop()
    b.begin(*JOIN, "--pod-network", "wireguard")
    wait_for("a way", lambda: reaches("a", "b") and reaches("b", "a"), 60)
    assert SECRET.encode() not in capture_packets(lambda: check(reaches("a", "b"), "no answer")), "it can be read"


def node_ports_work_over_wireguard():
    a.kubectl("expose", "pod", "on-b", "--type=NodePort", "--port=8080")
    port = a.kubectl("get", "service", "on-b", "-o", "jsonpath={.spec.ports[0].nodePort}").stdout
    wait_for(
        "an answer",
        lambda: "on-b"
        in subprocess.run(["curl", "-sm3", f"http://{a.ip}:{port}/"], capture_output=True, text=True).stdout,
    )


def a_new_agent_follows_the_cluster_from_behind_nat():
    c.begin(*JOIN)
    start_pod("c")
    wait_for("ways", lambda: reaches("b", "c") and reaches("c", "a"), 60)


def a_restart_keeps_the_key_and_a_lost_link_comes_back():
    before = key_of("b")
    b.kill()
    assert reaches("a", "b"), "pods stop talking with their agent"
    b.begin(*JOIN, "--pod-network", "wireguard")
    wait_for("the agent", lambda: reaches("b", "a"), 60)
    assert key_of("b") == before, "another key"
    run("ip", "-n", b.space, "link", "del", "skiff-wg")
    wait_for("a new key", lambda: key_of("b") != before and reaches("a", "b"), 60)


def a_removed_node_is_no_peer():
    b.stop()
    a.kubectl("delete", "node", "b")
    wait_for("no way", lambda: not reaches("a", "b"))


STEPS = [
    a_plain_network_can_be_read,
    a_node_without_a_key_is_sent_nothing,
    wireguard_traffic_is_encrypted,
    node_ports_work_over_wireguard,
    a_new_agent_follows_the_cluster_from_behind_nat,
    a_restart_keeps_the_key_and_a_lost_link_comes_back,
    a_removed_node_is_no_peer,
]
raise SystemExit(harness.run_steps("wireguard", STEPS, testbed))
