"""Two nodes on the networks that people have: WireGuard, several interfaces, 1:1 NAT, IPv6 only, and a cloud network with a small MTU."""
import os
import shutil
import subprocess

import pytest

from common import GREEN, sh, wait_equal, wait_for
from manifests import PORT, demo_pod, service
from networks import BRIDGE_MAC, Network, connects, mtu_of, override_file, transfers
from nodes import Agent, Server

pytestmark = [pytest.mark.isolated, pytest.mark.long]
API, NODE_PORT = "10.43.0.1", 30080


def new_node(kind, name):
    node = kind("--token", "a-token-for-the-topology-tests", name=name, network=Network.create())
    node.prefix = ["nsenter", f"--net={node.network.path}"]  # so that its mounts outlive a restart
    return node


@pytest.fixture
def a():
    return new_node(Server, "a")


@pytest.fixture
def b():
    return new_node(Agent, "b")


def join(agent, server_address, *flags):
    agent.stop()
    agent.begin("--server", f"https://{server_address}:6443", *flags)


def run_pods(server, **nodes):
    """Takes each pod's node by the pod's name, and returns their Networks."""
    server.api.wait("serviceaccount", "default")
    for name, node in nodes.items():
        server.api.create(demo_pod(name, nodeSelector={"kubernetes.io/hostname": node.name}))
    return [node.pod_network(server.api.wait_ready(name)) for name, node in nodes.items()]


def addresses(server, node):
    listed = server.api.get("node", node.name)["status"]["addresses"]
    return {one["type"]: one["address"] for one in listed if one["type"] != "Hostname"}


def router_between(a, b, a_net, b_net):
    router = Network.create()
    router.sh("sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
    for machine, net in (a, a_net), (b, b_net):
        length = 64 if ":" in net else 24
        machine.network.connect("eth0", f"{net}2/{length}", router, f"to-{machine.name}", f"{net}1/{length}")
        machine.network.sh(f"ip route add default via {net}1")
    return router


def expose(server, pod, kind="NodePort", **spec):
    server.api.apply(service("web", pod, [{"port": PORT, "nodePort": NODE_PORT}], type=kind, **spec))


def everything_connects(a, b, pods, api=API):
    for source, target in pods, pods[::-1], (a.network, pods[1]), (b.network, pods[0]):
        wait_for(f"a transfer to {target.ip}", lambda: transfers(source, target))
    for pod in pods:
        wait_for(f"the API from {pod.ip}", lambda: connects(pod, api, 443))


@pytest.fixture
def vpn_router(a, b):
    """It passes only the WireGuard traffic between the links wga, 10.8.0.1, and wgb, 10.8.0.2."""
    program = shutil.which("wireguard-go") or shutil.which("wireguard") or pytest.skip("needs wireguard-go")
    router = router_between(a, b, "192.168.1.", "192.168.2.")
    router.nft("table ip f { chain c { type filter hook forward priority 0; policy drop; udp dport 51820 accept; }; }")
    keys = {node: node.write("key", sh("wg genkey")) for node in (a, b)}
    for node, number, peer, peer_number in (a, 1, b, 2), (b, 2, a, 1):
        link = "wg" + node.name
        subprocess.Popen([*node.prefix, program, "-f", link])
        wait_for("wireguard-go", lambda: os.path.exists(f"/run/wireguard/{link}.sock"))
        node.network.sh(
            f"wg set {link} listen-port 51820 private-key {keys[node]} peer $(wg pubkey < {keys[peer]})"
            f" endpoint 192.168.{peer_number}.2:51820 allowed-ips 10.8.0.{peer_number}/32"
        )
        node.network.add_address(link, f"10.8.0.{number}/24")
    return router


@pytest.mark.full
def test_an_existing_wireguard_network(a, b, vpn_router):
    a.start()
    join(b, "10.8.0.1")
    pods = run_pods(a, a=a, b=b)
    everything_connects(a, b, pods)
    assert mtu_of(pods[1]) == 1420 - 50
    expose(a, "b")
    wait_for("a node port whose pod is on the other node", lambda: connects(vpn_router, "192.168.1.2", NODE_PORT))
    a.restart("--node-ip", "10.8.0.1")
    wait_equal(lambda: addresses(a, a), {"InternalIP": "10.8.0.1"})
    everything_connects(a, b, pods)


@pytest.mark.full
def test_a_vpn_that_starts_after_the_agent_and_later_loses_its_routes(a, b, vpn_router):
    """Set up as by Tailscale: routes in a table of its own, and a rule against its addresses on other links."""
    a.start("--node-ip", "10.8.0.1")
    join(b, "10.8.0.1")
    everything_connects(a, b, run_pods(a, a=a, b=b))
    for node, own, other in (a, "10.8.0.1", "10.8.0.2"), (b, "10.8.0.2", "10.8.0.1"):
        link = "wg" + node.name
        node.network.sh(
            f"ip addr add {own}/32 dev {link} && ip addr del {own}/24 dev {link}"
            f" && ip route add {other} dev {link} table 52 && iptables-nft -A INPUT -s {other} ! -i {link} -j DROP"
        )
    a.network.sh("ip rule add lookup 52")
    join(b, "10.8.0.1")
    wait_equal(lambda: b.log().count("node joined the cluster"), 2)
    b.network.sh("ip rule add lookup 52")
    wait_equal(lambda: b.log().count("node joined the cluster"), 3)
    wait_equal(lambda: addresses(a, b), {"InternalIP": "10.8.0.2"})
    wait_for("a green status", lambda: GREEN.search(a.skiff("status").stdout), pause=1)

    known = len(b.log())
    b.network.sh("ip rule del lookup 52")
    wait_for("the agent to notice", lambda: "node IP" in b.log()[known:])
    assert "keeping the node IP" in b.log()[known:]


@pytest.mark.full
def test_several_interfaces(a, b):
    """As in Vagrant: the first interface has the same address on every machine."""
    for machine in a, b:
        machine.network.connect("eth0", "10.0.2.15/24", Network.create(), "inside", "10.0.2.2/24")
        machine.network.sh("ip route add default via 10.0.2.2")
    a.network.connect("eth1", "192.168.56.1/24", b.network, "eth1", "192.168.56.2/24")
    override_file("/etc/hosts", "127.0.0.1 localhost\n192.168.56.1 server.test\n")
    a.start()
    join(b, "server.test")
    pods = run_pods(a, a=a, b=b)
    assert addresses(a, b) == {"InternalIP": "192.168.56.2"}
    everything_connects(a, b, pods)


@pytest.mark.full
def test_one_to_one_nat_without_hairpin(a, b):
    def endpoints():
        return [one["addresses"][0] for one in a.api.get("endpointslice", "kubernetes")["endpoints"]]

    router = router_between(a, b, "172.31.1.", "172.31.2.")
    client = Network.create()
    client.connect("eth0", "203.0.113.9/24", router, "outside", "203.0.113.5/24")
    router.nft(
        """table ip nat {
          chain in { type nat hook prerouting priority dstnat;
            dnat to ip daddr map { 203.0.113.5 : 172.31.1.2, 203.0.113.6 : 172.31.2.2, 203.0.113.7 : 172.31.1.2 }; }
          chain out { type nat hook postrouting priority srcnat;
            snat to ip saddr map { 172.31.1.2 : 203.0.113.5, 172.31.2.2 : 203.0.113.6 }; }
          chain through { type filter hook forward priority filter; policy drop;
            iifname to-a oifname to-a drop; ct status dnat accept; }
        }"""
    )
    a.start("--node-external-ip", "203.0.113.5", "--pod-network-addresses", "external")
    join(b, "203.0.113.5", "--node-external-ip", "203.0.113.6")
    pods = run_pods(a, a=a, b=b)
    assert addresses(a, a) == {"InternalIP": "172.31.1.2", "ExternalIP": "203.0.113.5"}
    assert endpoints() == ["203.0.113.5"]
    client.sh(f"curl -sS --cacert {a.data}/pki/ca.crt https://203.0.113.5:6443/version")
    everything_connects(a, b, pods)
    a.api.exec("a", "/skiff", "version")
    expose(a, "b", "LoadBalancer")
    wait_for("the load balancer", lambda: connects(client, "203.0.113.5", PORT))
    # With Raft, the leader writes the endpoints.
    a.restart("--cluster-init", "--advertise-address", "203.0.113.7")
    wait_equal(endpoints, ["203.0.113.7"])
    wait_equal(lambda: addresses(a, a), {"InternalIP": "172.31.1.2"})
    for pod in pods:
        wait_for(f"the API from {pod.ip}", lambda: connects(pod, API, 443))


@pytest.mark.full
def test_an_agent_beside_a_server_with_a_public_address(a, b):
    """The agent also connects to the public address, through NAT. Its pod traffic must still be tested."""

    def status():
        return a.skiff("status", "--probe-timeout", "1s").stdout

    router = router_between(a, b, "172.31.1.", "172.31.2.")
    router.nft(
        """table ip cloud {
          chain in { type nat hook prerouting priority dstnat; }
          chain out { type nat hook postrouting priority srcnat; ct status dnat masquerade; }
          chain through { type filter hook forward priority filter; udp dport 8472 drop; }
        }"""
    )
    a.start("--node-external-ip", "203.0.113.5")
    join(b, "172.31.1.2")
    wait_for("the warning", lambda: "b cannot reach pods on other nodes" in status(), pause=1)
    router.nft("add rule ip cloud in ip daddr 203.0.113.5 dnat to 172.31.1.2")
    wait_for("a connection through NAT", lambda: "203.0.113.5" in b.network.sh("ss -tn state established"))
    for _ in range(2):
        assert "behind NAT" not in status(), "the agent's pod traffic is not tested"


def test_ipv6_only(a, b):
    router = router_between(a, b, "2001:db8:1::", "2001:db8:2::")
    a.network.sh(
        "sysctl -w net.ipv6.conf.eth0.use_tempaddr=2 && ip addr change 2001:db8:1::2/64 dev eth0 mngtmpaddr nodad"
    )
    wait_for("a temporary address", lambda: a.network.sh("ip -6 addr show temporary -tentative"))
    a.start()
    join(b, "[2001:db8:1::2]")
    pods = run_pods(a, a=a, b=b)
    assert addresses(a, a) == {"InternalIP": "2001:db8:1::2"}
    everything_connects(a, b, pods, "fd00:43::1")
    router.ip = "2001:db8:1::1"
    wait_for("egress", lambda: transfers(pods[0], router))
    a.network.sh("ip addr add 192.168.1.2/24 dev eth0 && ip route add default via 192.168.1.1")
    (later,) = run_pods(a.restart(), later=a)
    assert later.ip.startswith("fd00:42:"), "the cluster has changed its family since IPv4 appeared"


@pytest.fixture
def neighbor(a, b):
    """A third machine on the nodes' LAN, which is also its switch."""
    switch = Network.create()
    switch.sh(f"ip link add lan address {BRIDGE_MAC} type bridge")
    switch.add_address("lan", "192.168.1.9/24")
    for number, machine in enumerate((a, b), 1):
        machine.network.connect(
            "eth0", f"192.168.1.{number}/24", switch, f"to-{machine.name}", f"169.254.0.{number}/32"
        )
        switch.sh(f"ip link set to-{machine.name} master lan")
        machine.network.sh("ip route add default via 192.168.1.9")
    return switch


@pytest.fixture
def pods(a, b, neighbor):
    """One on each node of the LAN."""
    a.start()
    join(b, "192.168.1.1")
    pods = run_pods(a, a=a, b=b)
    everything_connects(a, b, pods)
    return pods


def test_forward_drop_keeps_neighbors_from_pods(a, b, neighbor, pods):
    neighbor.sh("ip route add 10.42.0.0/24 via 192.168.1.1")
    wait_for("the pod, without a firewall", lambda: connects(neighbor, pods[0].ip, PORT))
    expose(a, "a")
    old = "FORWARD -d 10.42.0.0/16 -m comment --comment skiff-pod-network -j ACCEPT"
    a.network.sh(f"iptables-nft -P FORWARD DROP && iptables-nft -A {old}")
    # A failed connection does not show that skiff has acted: it can also time out on a busy machine.
    wait_for("the removal of that rule", lambda: old not in a.network.sh("iptables-nft -S FORWARD"))
    everything_connects(a, b, pods)
    wait_for("the node port", lambda: connects(neighbor, "192.168.1.1", NODE_PORT))
    wait_for("the node port of the other node", lambda: connects(neighbor, "192.168.1.2", NODE_PORT))
    assert not connects(neighbor, pods[0].ip, PORT), "the neighbor reaches the pod"
    b.network.sh("ip addr add 192.168.1.50/24 dev eth0")
    join(b, "192.168.1.1", "--node-ip", "192.168.1.50")
    wait_for("the old node IP to go", lambda: "192.168.1.2/32" not in a.network.sh("iptables-nft -S FORWARD"))
    wait_for("a node whose node IP is its second address", lambda: transfers(b.network, pods[0]))


@pytest.mark.full
def test_node_ports_on_chosen_addresses(a, b, neighbor, pods):
    expose(a, "a", "LoadBalancer", externalTrafficPolicy="Local", healthCheckNodePort=30081)
    a.network.sh("ip addr add 192.168.1.21/24 dev eth0")
    for flags, served, other in (
        (["--nodeport-addresses", "primary"], "192.168.1.1", "192.168.1.21"),
        (["--nodeport-addresses", "192.168.1.16/28", "--proxy-mode", "userspace"], "192.168.1.21", "192.168.1.1"),
    ):
        a.restart(*flags)
        for port in 30081, NODE_PORT:
            wait_for(f"{served}:{port}", lambda: connects(neighbor, served, port))
            wait_for(f"{other}:{port} to close", lambda: not connects(neighbor, other, port))
            assert not connects(a.network, "127.0.0.1", port), f"{flags}: localhost serves port {port}"
    a.network.sh("ip addr add 192.168.1.22/24 dev eth0")
    wait_for("an address that appeared later", lambda: connects(neighbor, "192.168.1.22", NODE_PORT))
    a.restart()
    everything_connects(a, b, pods)


@pytest.mark.full
def test_a_cloud_that_checks_sources_and_drops_large_packets(a, b, pods):
    def use_vxlan(mtu, *flags):
        a.restart("--pod-network", "vxlan", *flags)
        join(b, "192.168.1.1", "--pod-network", "vxlan", *flags)
        wait_equal(lambda: set(map(mtu_of, pods)), {mtu})
        wait_for("small packets", lambda: connects(pods[0], pods[1].ip, PORT))

    for machine in a, b:
        machine.network.sh("ip link set eth0 gso_max_segs 1")  # so that packets have their real size
        machine.network.nft(
            "table ip cloud { chain c { type filter hook prerouting priority -400;"
            " iifname eth0 ip saddr 10.42.0.0/16 drop; iifname eth0 udp dport 8472 meta length > 1300 drop; }; }"
        )
    assert not connects(pods[0], pods[1].ip, PORT), "the cloud drops nothing"
    use_vxlan(1450)
    assert not transfers(*pods), "the cloud carries large packets"
    use_vxlan(1250, "--pod-network-mtu", "1300")
    everything_connects(a, b, pods)
