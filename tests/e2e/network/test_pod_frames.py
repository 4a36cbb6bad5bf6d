"""A pod with raw sockets cannot reach other pods or the host past NetworkPolicies, and cannot redirect their traffic.
Multicast and routed subnets pass only where they are allowed."""
import contextlib
import ipaddress
import json
import socket
import struct
import subprocess

import pytest

from common import sh, wait_for
from manifests import network_policy, service
from networks import DUAL_STACK, Network, add_uplink
from nodes import Server

GATEWAY, GATEWAY6 = "10.42.0.1", "fd00:42::1"
BROADCAST, ALL_NODES, LLDP = "ff:ff:ff:ff:ff:ff", "33:33:00:00:00:01", "01:80:c2:00:00:0e"
IPV4, ARP, IPV6, ALL = 0x0800, 0x0806, 0x86DD, 3
CANARY, OPEN_PORT, CLOSED_PORT = b"canary:", 7000, 7001


def mac(text):
    return bytes.fromhex(text.replace(":", ""))


def ip(text):
    return ipaddress.ip_address(text).packed


def checksum(data):
    total = sum(struct.unpack(f"!{(len(data) + 1) // 2}H", data + b"\0" * (len(data) % 2))) % 0xFFFF
    return struct.pack("!H", 0xFFFF - total)


def ipv6(source, destination, protocol, body, at):
    pseudo = ip(source) + ip(destination) + struct.pack("!II", len(body), protocol)
    body = body[:at] + checksum(pseudo + body) + body[at + 2 :]
    return IPV6, struct.pack("!IHBB", 6 << 28, len(body), protocol, 255) + ip(source) + ip(destination) + body


def udp(source, destination, text, port=CLOSED_PORT):
    body = struct.pack("!HHHH", 9, port, 8 + len(text), 0) + text
    if ":" in source:
        return ipv6(source, destination, 17, body, 6)
    header = struct.pack("!BBHIBBH", 0x45, 0, 20 + len(body), 0, 64, 17, 0) + ip(source) + ip(destination)
    return IPV4, header[:10] + checksum(header) + header[12:] + body


def tagged(packet, *tags):
    for tag in reversed(tags):
        packet = tag, struct.pack("!HH", 0, packet[0]) + packet[1]
    return packet


def arp(sender_mac, sender, target, padding=b""):
    return ARP, struct.pack("!HHBBH", 1, IPV4, 6, 4, 1) + mac(sender_mac) + ip(sender) + bytes(6) + ip(target) + padding


def link_local(space, link):
    addresses = json.loads(space.sh(f"ip -j addr show {link}"))[0]["addr_info"]
    return next(a["local"] for a in addresses if a["local"].startswith("fe80"))


def gateway_mac():
    return json.loads(sh("ip -j link show skiff0"))[0]["address"]


def send(pod, destination, packet, source=None):
    with pod.socket(socket.AF_PACKET, socket.SOCK_RAW) as raw:
        raw.bind(("eth0", 0))
        raw.send(mac(destination) + mac(source or pod.mac) + struct.pack("!H", packet[0]) + packet[1])


def received(receiver, last):
    """Returns the canaries that arrive until the one that `last` sends, which is allowed."""
    names = set()

    def drained():
        last()
        with contextlib.suppress(BlockingIOError):
            while True:
                names.update(receiver.recv(2000, socket.MSG_DONTWAIT).split(CANARY)[1:])
        return b"allowed" in names

    wait_for("an allowed packet", drained)
    return names - {b"allowed"}


@pytest.fixture(scope="module")
def server():
    add_uplink()
    return Server(*DUAL_STACK).start_node()


@pytest.fixture(scope="module")
def pods(server):
    allowed = [{"ports": [{"port": OPEN_PORT, "protocol": "UDP"}]}]
    server.api.create(
        network_policy("victim", "victim", ingress=allowed),
        network_policy("attacker", "attacker", policyTypes=["Egress"], egress=allowed),
        service("web", "web", [{"port": 80}], clusterIP="10.43.9.1"),
    )
    apps = {name: name for name in ("attacker", "victim", "web", "peer")}
    return dict(zip(apps, server.run_pods(**apps)))


def test_ipv6_stays_routed(pods):
    """The host answers forwarded packets with redirects to a direct path, which is closed."""
    client = pods["victim"]
    for setting in "true", "sysctl -w net.ipv6.conf.eth0.accept_redirects=1":
        client.sh(setting)
        for _ in range(5):
            assert client.get(pods["web"].ip6, timeout=10) == "web", client.sh("ip -6 route show cache")


@pytest.mark.parametrize("br_netfilter", [0, 1])
def test_nothing_reaches_another_pod(pods, br_netfilter):
    me, victim, gateway = pods["attacker"], pods["victim"], gateway_mac()
    own_link, victim_link = link_local(me, "eth0"), link_local(victim, "eth0")
    frames = {
        "direct": lambda c: (victim.mac, udp(me.ip, victim.ip, c)),
        "direct IPv6": lambda c: (victim.mac, udp(me.ip6, victim.ip6, c)),
        "routed": lambda c: (gateway, udp(me.ip, victim.ip, c)),
        "link-local": lambda c: (victim.mac, udp(own_link, victim_link, c)),
        "unspecified source": lambda c: (victim.mac, udp("::", victim.ip6, c)),
        "VLAN": lambda c: (victim.mac, tagged(udp(me.ip, victim.ip, c), 0x8100)),
        "QinQ": lambda c: (victim.mac, tagged(udp(me.ip, victim.ip, c), 0x88A8, 0x8100)),
        "spoofed in QinQ": lambda c: (gateway, tagged(udp(pods["web"].ip, victim.ip, c, OPEN_PORT), 0x8100, 0x8100)),
        "broadcast": lambda c: (BROADCAST, udp(me.ip, "255.255.255.255", c)),
        "multicast": lambda c: ("01:00:5e:00:00:01", udp(me.ip, "224.0.0.1", c)),
        "IPv6 multicast": lambda c: (ALL_NODES, udp(own_link, "ff02::1", c)),
        "unknown MAC": lambda c: ("02:00:00:00:00:99", udp(me.ip, victim.ip, c)),
        "unknown type": lambda c: (victim.mac, (0x88B5, c)),
        "ARP broadcast": lambda c: (BROADCAST, arp(me.mac, me.ip, victim.ip, c)),
        "ARP unicast": lambda c: (victim.mac, arp(me.mac, me.ip, victim.ip, c)),
        "neighbor solicitation": lambda c: (
            ALL_NODES,
            ipv6(me.ip6, "ff02::1", 58, b"\x87" + bytes(7) + ip(victim.ip6) + c, 2),
        ),
        "router advertisement": lambda c: (ALL_NODES, ipv6(own_link, "ff02::1", 58, b"\x86" + bytes(15) + c, 2)),
    }
    for tables in "iptables", "ip6tables":
        sh(f"sysctl -e -w net.bridge.bridge-nf-call-{tables}={br_netfilter}")
    with victim.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL)) as capture:
        for name, frame in frames.items():
            send(me, *frame(CANARY + name.encode()))
        assert not received(capture, lambda: send(me, gateway, udp(me.ip, victim.ip, CANARY + b"allowed", OPEN_PORT)))
    wait_for("a Service", lambda: victim.get("10.43.9.1", 80) == pods["web"].get("10.43.9.1", 80) == "web")


def test_nothing_spoofed_reaches_the_host(pods):
    me, other, gateway = pods["attacker"], pods["web"], gateway_mac()
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as server:
        server.bind(("::", OPEN_PORT))
        for destination in gateway, BROADCAST, LLDP, "01:80:c2:00:00:03":
            for packet in (
                udp(other.ip, GATEWAY, CANARY + b"IPv4", OPEN_PORT),
                udp(other.ip6, GATEWAY6, CANARY + b"IPv6", OPEN_PORT),
                udp(link_local(me, "eth0"), "ff02::1", CANARY + b"link-local", OPEN_PORT),
            ):
                send(me, destination, packet)
                send(me, destination, tagged(packet, 0x8100, 0x8100))
        assert not received(server, lambda: send(me, gateway, udp(me.ip, GATEWAY, CANARY + b"allowed", OPEN_PORT)))


def test_traffic_cannot_be_redirected(pods):
    me, web, gateway, node = pods["attacker"], pods["web"], gateway_mac(), Network()
    wait_for("the neighbor entries", lambda: node.get(web.ip) and node.get(web.ip6))
    override = b"\x88\0\0\0\x20\0\0\0" + ip(web.ip6) + b"\2\1" + mac(me.mac)
    host = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    with host, me.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL)) as capture:
        for destination in gateway, BROADCAST, LLDP:
            send(me, destination, udp(me.ip, GATEWAY, b"learn"), source=web.mac)
            send(me, destination, arp(me.mac, web.ip, GATEWAY))
            send(me, destination, tagged(arp(me.mac, web.ip, GATEWAY), 0x8100, 0x8100))
            send(me, destination, ipv6(me.ip6, GATEWAY6, 58, override, 2))
        for address in "::ffff:" + web.ip, web.ip6:
            host.sendto(CANARY + address.encode(), (address, OPEN_PORT))
        assert not received(capture, lambda: host.sendto(CANARY + b"allowed", (me.ip6, OPEN_PORT)))


def send_to_groups(pod, posing_as=None):
    source = posing_as or pod
    send(pod, "01:00:5e:7f:00:01", udp(source.ip, "239.255.0.1", CANARY + b"IPv4"))
    send(pod, BROADCAST, udp(source.ip, "255.255.255.255", CANARY + b"broadcast"))
    send(pod, ALL_NODES, udp(source.ip6, "ff02::1", CANARY + b"IPv6"))


def arrivals(pod, action):
    """The canaries of action() that reach the pod."""
    with pod.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL)) as capture, Network().udp() as host:
        action()
        return received(capture, lambda: host.sendto(CANARY + b"allowed", (pod.ip, OPEN_PORT)))


@pytest.mark.parametrize("br_netfilter", [0, 1])
def test_multicast_passes_only_between_unselected_pods(pods, br_netfilter):
    web, peer = pods["web"], pods["peer"]
    sh(
        f"sysctl -e -w net.bridge.bridge-nf-call-iptables={br_netfilter} net.bridge.bridge-nf-call-ip6tables={br_netfilter}"
    )
    assert not arrivals(peer, lambda: send_to_groups(pods["attacker"]))
    assert not arrivals(peer, lambda: send_to_groups(web, posing_as=pods["victim"]))
    assert not arrivals(peer, lambda: send(web, BROADCAST, udp(web.ip, peer.ip, CANARY + b"unicast")))
    query = ipv6(web.ip6, "ff02::1", 58, b"\x82" + bytes(23) + CANARY + b"MLD query", 2)
    assert not arrivals(peer, lambda: send(web, ALL_NODES, query))
    assert not arrivals(pods["victim"], lambda: send_to_groups(web))
    wait_for("multicast", lambda: arrivals(peer, lambda: send_to_groups(web)) == {b"IPv4", b"broadcast", b"IPv6"})


def test_multicast_follows_policies(server, pods):
    def passes():
        return arrivals(pods["peer"], lambda: send_to_groups(pods["web"]))

    server.api.create(network_policy("peer", "peer"))
    wait_for("the isolation", lambda: not passes())
    server.api.delete("networkpolicy", "peer")
    wait_for("multicast", passes)


@pytest.mark.full
@pytest.mark.isolated
@pytest.mark.parametrize("flags", [[], ["--disable", "network-policy"]], ids=["default", "without policies"])
def test_cyclone_dds_finds_its_peer(flags):
    ping, pong = Server(*flags).start_node().run_pods(ping="ping", pong="pong")
    with pong.entered():
        subprocess.Popen(["ddsperf", "pong"])
    ping.sh("ddsperf -D3 -Qminmatch:1 -Qinitwait:60 -Qroundtrips:1 ping 10Hz")


@pytest.mark.parametrize("subnet, inside", [("10.0.0.0/8", "10.9.0.1"), ("fd00::/16", "fd00:9::1")])
def test_a_pod_sends_from_the_subnet_that_the_host_routes_to_it(pods, subnet, inside):
    """The subnets contain the cluster's ranges."""
    router, web, gateway = pods["peer"], pods["web"], gateway_mac()

    def address(pod):
        return pod.ip6 if ":" in subnet else pod.ip

    def passes(pod, source):
        target = pods["victim"]
        packet = udp(source, address(target), CANARY + f"{pod.ip} {source}".encode(), OPEN_PORT)
        return f"{pod.ip} {source}".encode() in arrivals(target, lambda: send(pod, gateway, packet))

    router.add_address("lo", inside)
    sh(f"ip route add {subnet} via {address(router)}")
    wait_for("the subnet", lambda: web.get(inside) == "peer" and passes(router, inside))
    assert not passes(web, inside) and not passes(router, address(web))
    sh(f"ip route add {inside} dev uplink")
    wait_for("the more specific route", lambda: not passes(router, inside))
    sh(f"ip route del {inside} dev uplink")
    wait_for("the subnet", lambda: passes(router, inside))
    sh(f"ip route del {subnet}")
    wait_for("the removal", lambda: not passes(router, inside))


def test_the_containers_of_other_engines_are_not_filtered(pods):
    container = Network.create()
    sh("ip link add docker0 up type bridge && ip address add 172.17.0.1/16 dev docker0")
    sh(f"ip link add veth0123abc master docker0 up type veth peer name eth0 netns {container.name}")
    container.add_address("eth0", "172.17.0.2/16")
    container.serve("docker")
    wait_for("the container", lambda: Network().get("172.17.0.2") == "docker")
