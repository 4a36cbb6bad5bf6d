"""Two nodes on the networks that people have: WireGuard, several interfaces, 1:1 NAT, IPv6 only, and a cloud network with a small MTU."""
import os
import shutil
import subprocess
import sys

import debian  # noqa: F401 (puts wg in PATH)
import harness
from harness import check, wait_for
from image_lab import Testbeds
from node_network import sh
from topology import Host, Machine, connects, mtu_of, transfers

WIREGUARD = shutil.which("wireguard-go") or shutil.which("wireguard")
if not WIREGUARD:
    harness.skip("needs wireguard-go")
harness.fetch_kubectl()
harness.enter_namespace()
running = Testbeds()
API, PORT, NODE_PORT = "10.43.0.1", 8080, 30080


def machines():
    """Replaces those of the previous step."""
    running.remove()
    running[:] = [Machine("a"), Machine("b")]
    return running[:]


def router_between(a, b, a_net, b_net):
    router = Host()
    router.sh("sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
    for machine, net in (a, a_net), (b, b_net):
        length = 64 if ":" in net else 24
        machine.host.connect("eth0", f"{net}2/{length}", router, f"to-{machine.name}", f"{net}1/{length}")
        machine.host.sh(f"ip route add default via {net}1")
    return router


def expose(server, pod, kind="NodePort", **spec):
    ports = [{"port": PORT, "nodePort": NODE_PORT}]
    spec = {"type": kind, "selector": {"run": pod}, "ports": ports, **spec}
    server.apply({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec})


def everything_connects(a, b, pods, api=API):
    for source, target in pods, pods[::-1], (a.host, pods[1]), (b.host, pods[0]):
        wait_for(f"a transfer to {target.ip}", lambda: transfers(source, target))
    for pod in pods:
        wait_for(f"the API from {pod.ip}", lambda: connects(pod, api, 443))


class WireGuard:
    def __init__(self, machine, address):
        self.machine, self.address = machine, address
        self.link = f"wg{os.getpid()}{machine.name}"  # also names its socket in /run
        self.key = machine.data / "wireguard.key"
        self.key.write_text(sh("wg genkey"))
        with machine.host.entered():
            self.process = subprocess.Popen(
                [WIREGUARD, "-f", self.link], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
            )
        running.append(self)
        wait_for("wireguard-go", lambda: os.path.exists(f"/run/wireguard/{self.link}.sock"))

    def peer_with(self, other, endpoint):
        public = sh(f"wg pubkey < {other.key}").strip()
        self.machine.host.sh(
            f"wg set {self.link} listen-port 51820 private-key {self.key}"
            f" peer {public} endpoint {endpoint}:51820 allowed-ips {other.address}/32"
        )
        self.machine.host.add_address(self.link, f"{self.address}/24")

    def remove(self):
        self.process.terminate()
        self.process.wait()


def an_existing_wireguard_network():
    a, b = machines()
    router = router_between(a, b, "192.168.1.", "192.168.2.")
    router.nft("table ip f { chain c { type filter hook forward priority 0; policy drop; udp dport 51820 accept; }; }")
    one, two = WireGuard(a, "10.8.0.1"), WireGuard(b, "10.8.0.2")
    one.peer_with(two, "192.168.2.2")
    two.peer_with(one, "192.168.1.2")
    a.run()
    b.run(joins="10.8.0.1")
    pods = a.run_pod(a), a.run_pod(b)
    everything_connects(a, b, pods)
    assert mtu_of(pods[1]) == 1420 - 50, f"MTU {mtu_of(pods[1])}"
    expose(a, "b")
    wait_for("a node port whose pod is on the other node", lambda: connects(router, "192.168.1.2", NODE_PORT))
    a.run("--node-ip", "10.8.0.1")
    wait_for("the node IP", lambda: a.addresses_of(a) == {"InternalIP": "10.8.0.1"})
    everything_connects(a, b, pods)


def status(server, *flags):
    with server.host.entered():
        return server.skiff_command("status", "--data-dir", str(server.data), *flags).stdout


def a_vpn_that_starts_after_the_agent():
    """Set up as by Tailscale: routes in a table of its own, and a rule against its addresses on other links."""
    a, b, *links = running
    for own, other in links, links[::-1]:
        own.machine.host.sh(
            f"ip addr add {own.address}/32 dev {own.link} && ip addr del {own.address}/24 dev {own.link}"
            f" && ip route add {other.address} dev {own.link} table 52"
            f" && iptables-nft -A INPUT -s {other.address} ! -i {own.link} -j DROP"
        )
    a.host.sh("ip rule add lookup 52")
    b.run(joins="10.8.0.1")
    wait_for("the agent's start", lambda: b.log_file.read_text().count("node joined the cluster") == 2, 60)
    b.host.sh("ip rule add lookup 52")
    wait_for("the agent's restart", lambda: b.log_file.read_text().count("node joined the cluster") == 3, 60)
    wait_for("the node IP", lambda: a.addresses_of(b) == {"InternalIP": "10.8.0.2"})
    wait_for("a green status", lambda: "Nothing needs attention" in status(a), 90, 1)


def the_vpn_loses_its_routes():
    b = running[1]
    known = len(b.log_file.read_text())
    b.host.sh("ip rule del lookup 52")
    wait_for("the agent to notice", lambda: "node IP" in b.log_file.read_text()[known:], 60)
    assert "keeping the node IP" in b.log_file.read_text()[known:], "the agent changed its address"


def several_interfaces():
    """As in Vagrant: the first interface has the same address on every machine."""
    a, b = machines()
    for machine in a, b:
        machine.host.connect("eth0", "10.0.2.15/24", Host(), "inside", "10.0.2.2/24")
        machine.host.sh("ip route add default via 10.0.2.2")
    a.host.connect("eth1", "192.168.56.1/24", b.host, "eth1", "192.168.56.2/24")
    (a.data / "hosts").write_text("127.0.0.1 localhost\n192.168.56.1 server.test\n")
    sh(f"mount --bind {a.data}/hosts /etc/hosts")  # in the test's mount namespace
    a.run()
    b.run(joins="server.test")
    pods = a.run_pod(a), a.run_pod(b)
    sh("umount /etc/hosts")
    assert a.addresses_of(b) == {"InternalIP": "192.168.56.2"}
    everything_connects(a, b, pods)


def endpoints(server):
    return [e["addresses"][0] for e in server.json("get", "endpointslice", "kubernetes")["endpoints"]]


def one_to_one_nat_without_hairpin():
    a, b = machines()
    router = router_between(a, b, "172.31.1.", "172.31.2.")
    client = Host()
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
    a.run("--node-external-ip", "203.0.113.5", "--pod-network-addresses", "external")
    b.run("--node-external-ip", "203.0.113.6", joins="203.0.113.5")
    pods = a.run_pod(a), a.run_pod(b)
    assert a.addresses_of(a) == {"InternalIP": "172.31.1.2", "ExternalIP": "203.0.113.5"}
    assert endpoints(a) == ["203.0.113.5"]
    client.sh(f"curl -sS --cacert {a.data}/pki/ca.crt https://203.0.113.5:6443/version")
    everything_connects(a, b, pods)
    a.kubectl("exec", "a", "--", "/skiff", "version")
    expose(a, "b", "LoadBalancer")
    wait_for("the load balancer", lambda: connects(client, "203.0.113.5", PORT))
    # With Raft, the leader writes the endpoints.
    a.run("--cluster-init", "--advertise-address", "203.0.113.7")
    wait_for("the advertised address", lambda: endpoints(a) == ["203.0.113.7"])
    wait_for("the external IP to go", lambda: a.addresses_of(a) == {"InternalIP": "172.31.1.2"})
    for pod in pods:
        wait_for(f"the API from {pod.ip}", lambda: connects(pod, API, 443))


def an_agent_beside_a_server_with_a_public_address():
    """The agent also connects to the public address, through NAT. Its pod traffic must still be tested."""
    a, b = machines()
    router = router_between(a, b, "172.31.1.", "172.31.2.")
    router.nft(
        """table ip cloud {
          chain in { type nat hook prerouting priority dstnat; }
          chain out { type nat hook postrouting priority srcnat; ct status dnat masquerade; }
          chain through { type filter hook forward priority filter; udp dport 8472 drop; }
        }"""
    )
    a.run("--node-external-ip", "203.0.113.5")
    b.run(joins="172.31.1.2")

    def warns():
        return "b cannot reach pods on other nodes" in status(a, "--probe-timeout", "1s")

    wait_for("the warning", warns, 60, 1)
    router.nft("add rule ip cloud in ip daddr 203.0.113.5 dnat to 172.31.1.2")
    wait_for("a connection through NAT", lambda: "203.0.113.5" in b.host.sh("ss -tn state established"), 60)
    for _ in range(2):
        assert "behind NAT" not in status(a, "--probe-timeout", "1s"), "the agent's pod traffic is not tested"


def ipv6_only():
    a, b = machines()
    router = router_between(a, b, "2001:db8:1::", "2001:db8:2::")
    a.host.sh(
        "sysctl -w net.ipv6.conf.eth0.use_tempaddr=2 && ip addr change 2001:db8:1::2/64 dev eth0 mngtmpaddr nodad"
    )
    wait_for("a temporary address", lambda: a.host.sh("ip -6 addr show temporary -tentative"))
    a.run()
    b.run(joins="[2001:db8:1::2]")
    pods = a.run_pod(a), a.run_pod(b)
    assert a.addresses_of(a) == {"InternalIP": "2001:db8:1::2"}
    everything_connects(a, b, pods, "fd00:43::1")
    router.ip = "2001:db8:1::1"
    wait_for("egress", lambda: transfers(pods[0], router))
    a.host.sh("ip addr add 192.168.1.2/24 dev eth0 && ip route add default via 192.168.1.1")
    a.run()
    later = a.run_pod(a, "later")
    assert later.ip.startswith("fd00:42:"), f"after IPv4 appeared, a pod has {later.ip}"


def a_lan():
    a, b = machines()
    switch = Host()
    switch.sh(f"ip link add lan address {harness.BRIDGE_MAC} type bridge")
    switch.add_address("lan", "192.168.1.9/24")
    for number, machine in enumerate((a, b), 1):
        machine.host.connect("eth0", f"192.168.1.{number}/24", switch, f"to-{machine.name}", f"169.254.0.{number}/32")
        switch.sh(f"ip link set to-{machine.name} master lan")
        machine.host.sh("ip route add default via 192.168.1.9")
    a.run()
    b.run(joins="192.168.1.1")
    lan.update(a=a, b=b, neighbor=switch, pods=(a.run_pod(a), a.run_pod(b)))
    everything_connects(a, b, lan["pods"])


def forward_drop_keeps_neighbors_from_pods():
    a, b, neighbor, pods = lan.values()
    neighbor.sh("ip route add 10.42.0.0/24 via 192.168.1.1")
    wait_for("the pod, without a firewall", lambda: connects(neighbor, pods[0].ip, PORT))
    expose(a, "a")
    old = "FORWARD -d 10.42.0.0/16 -m comment --comment skiff-pod-network -j ACCEPT"
    a.host.sh(f"iptables-nft -P FORWARD DROP && iptables-nft -A {old}")
    # A failed connection does not show that skiff has acted: it can also time out on a busy machine.
    wait_for("the removal of that rule", lambda: old not in a.host.sh("iptables-nft -S FORWARD"))
    everything_connects(a, b, pods)
    wait_for("the node port", lambda: connects(neighbor, "192.168.1.1", NODE_PORT))
    wait_for("the node port of the other node", lambda: connects(neighbor, "192.168.1.2", NODE_PORT))
    assert not connects(neighbor, pods[0].ip, PORT), "the neighbor reaches the pod"
    b.host.sh("ip addr add 192.168.1.50/24 dev eth0")
    b.run("--node-ip", "192.168.1.50", joins="192.168.1.1")
    wait_for("the old node IP to go", lambda: "192.168.1.2/32" not in a.host.sh("iptables-nft -S FORWARD"))
    wait_for("a node whose node IP is its second address", lambda: transfers(b.host, pods[0]))
    a.host.sh("iptables-nft -P FORWARD ACCEPT")


def node_ports_on_chosen_addresses():
    a, _, neighbor, _ = lan.values()
    expose(a, "a", "LoadBalancer", externalTrafficPolicy="Local", healthCheckNodePort=30081)
    a.host.sh("ip addr add 192.168.1.21/24 dev eth0")
    for flags, served, other in (
        (["--nodeport-addresses", "primary"], "192.168.1.1", "192.168.1.21"),
        (["--nodeport-addresses", "192.168.1.16/28", "--proxy-mode", "userspace"], "192.168.1.21", "192.168.1.1"),
    ):
        a.run(*flags)
        for port in 30081, NODE_PORT:
            wait_for(f"{served}:{port}", lambda: connects(neighbor, served, port))
            wait_for(f"{other}:{port} to close", lambda: not connects(neighbor, other, port))
            assert not connects(a.host, "127.0.0.1", port), f"{flags}: localhost serves port {port}"
    a.host.sh("ip addr add 192.168.1.22/24 dev eth0")
    wait_for("an address that appeared later", lambda: connects(neighbor, "192.168.1.22", NODE_PORT))


def a_cloud_that_checks_sources_and_drops_large_packets():
    a, b, _, pods = lan.values()
    for machine in a, b:
        machine.host.sh("ip link set eth0 gso_max_segs 1")  # so that packets have their real size
        machine.host.nft(
            "table ip cloud { chain c { type filter hook prerouting priority -400;"
            " iifname eth0 ip saddr 10.42.0.0/16 drop; iifname eth0 udp dport 8472 meta length > 1300 drop; }; }"
        )
    assert not connects(pods[0], pods[1].ip, PORT), "the cloud drops nothing"
    for flags, works in (["--pod-network", "vxlan"], False), (
        ["--pod-network", "vxlan", "--pod-network-mtu", "1300"],
        True,
    ):
        a.run(*flags)
        b.run(*flags, joins="192.168.1.1")
        wait_for("the pods' MTU", lambda: {mtu_of(pod) for pod in pods} == {1250 if works else 1450})
        wait_for("small packets", lambda: connects(pods[0], pods[1].ip, PORT))
        assert works or not transfers(*pods), "the cloud carries large packets"
    everything_connects(a, b, pods)


lan = {}
STEPS = [
    an_existing_wireguard_network,
    a_vpn_that_starts_after_the_agent,
    the_vpn_loses_its_routes,
    several_interfaces,
    one_to_one_nat_without_hairpin,
    an_agent_beside_a_server_with_a_public_address,
    ipv6_only,
    a_lan,
    forward_drop_keeps_neighbors_from_pods,
    node_ports_on_chosen_addresses,
    a_cloud_that_checks_sources_and_drops_large_packets,
]
sys.exit(harness.run_steps("topologies", [s for s in STEPS if s.__name__ in sys.argv or not sys.argv[1:]], running))
