"""A node restores the tables, links, addresses, routes and sysctls that other programs change, keeps its rules readable by nft, and
deletes stale UDP conntrack entries."""
import json
import re
import subprocess
import types

import pytest

from common import TIMEOUT, http_get, sh, wait_equal, wait_for
from manifests import PORT, network_policy, remote_node, service
from networks import DUAL_STACK, EXTERNAL, NODE, Network, add_uplink, exchange
from nodes import Server

WEB, WEB6, STICKY, STICKY6 = "10.43.9.1", "fd00:43::901", "10.43.9.2", "fd00:43::902"
WIDE = {"None": ["10.43.9.4", "fd00:43::904"], "ClientIP": ["10.43.9.5", "fd00:43::905"]}
# A host firewall keeps connection tracking active while skiff's tables are missing.
TRACKING = "add table inet host; add chain inet host input { type filter hook input priority 0; }; add rule inet host input ct state new counter"


def objects_with_every_feature():
    both = {"ipFamilyPolicy": "RequireDualStack"}
    blocks = [
        {"ipBlock": {"cidr": "192.0.2.0/24", "except": [f"192.0.2.{n}/32" for n in (3, 5, 7)]}},
        {"ipBlock": {"cidr": "2001:db8::/32"}},
    ]
    return (
        service(
            "web",
            "web",
            [{"port": 80, "nodePort": 30080}],
            type="NodePort",
            clusterIPs=[WEB, WEB6],
            clusterIP=WEB,
            **both,
        ),
        service(
            "sticky",
            "web",
            [{"port": 81}],
            type="LoadBalancer",
            clusterIPs=[STICKY, STICKY6],
            clusterIP=STICKY,
            sessionAffinity="ClientIP",
            externalTrafficPolicy="Local",
            externalIPs=["203.0.113.9"],
            loadBalancerSourceRanges=["198.51.100.0/24", "2001:db8::/32"],
            **both,
        ),
        *(
            service(
                f"wide-{affinity.lower()}",
                "web",
                [  # They share a pool, which has the first one's target port. Nothing listens there.
                    {"name": "closed", "port": 83, "targetPort": PORT + 1},
                    {"name": "tcp", "port": 84, "nodePort": 30084 + n},
                    {"name": "udp", "port": 84, "nodePort": 30084 + n, "protocol": "UDP"},
                ],
                type="NodePort",
                clusterIPs=addresses,
                clusterIP=addresses[0],
                sessionAffinity=affinity,
                **both,
            )
            for n, (affinity, addresses) in enumerate(WIDE.items())
        ),
        service("empty", "none", [{"port": 82, "protocol": "SCTP"}], type="NodePort", **both),
        network_policy(
            "closed",
            "closed",
            policyTypes=["Ingress", "Egress"],
            egress=[{"to": blocks, "ports": [{"port": p} for p in (1, 3, 5)]}],
            ingress=[
                {
                    "from": [{"podSelector": {"matchLabels": {"app": "web"}}}, *blocks],
                    "ports": [{"port": "http"}, {"port": 1, "endPort": 9}],
                }
            ],
        ),
        remote_node("far", "203.0.113.7", podCIDR="10.42.7.0/24"),
    )


@pytest.fixture(scope="module")
def external():
    return add_uplink()


@pytest.fixture(scope="module")
def server(external):
    return Server(*DUAL_STACK, name="node").start_node()


@pytest.fixture(scope="module", autouse=True)
def net(server, external):
    """The Networks of the host, of the external machine and of the pods."""
    server.api.create(*objects_with_every_feature())
    ports = [{"name": "http", "containerPort": PORT, "hostPort": 5000}]
    client, a, _, closed = server.run_pods(client="client", a="web", b="web", closed=("closed", ports))
    net = types.SimpleNamespace(host=Network(), external=external, client=client, a=a, closed=closed)
    wait_until_working(net)
    return net


def repairs(server):
    return server.log().count(" externally")


def wait_until_working(net):
    client, closed = net.client, net.closed
    features = {
        "cluster IP": lambda: client.get(WEB, 80),
        "IPv6 cluster IP": lambda: client.get(WEB6, 80),
        "affinity": lambda: client.get(STICKY, 81),
        "Service from the host": lambda: net.host.get(WEB, 80),
        "NodePort": lambda: net.external.get(NODE, 30080),
        "NodePort on loopback": lambda: net.host.get("127.0.0.1", 30080),
        "egress": lambda: client.get(EXTERNAL),
        "DNS": client.resolves,
        "allowed by policy": lambda: net.a.get(closed.ip),
        "denied by policy": lambda: not client.get(closed.ip, timeout=0.1) and not client.get(closed.ip6, timeout=0.1),
        "tunnel route": lambda: "veth-skiff-vx" in sh("ip route show 10.42.7.0/24"),
        "anti-spoofing": lambda: client.mac in sh("nft list set bridge skiff-guard macs || true"),
    }
    wait_equal(lambda: next((name for name, works in features.items() if not works()), "all work"), "all work")


def udp_service(kind, **port):
    return service("udp", "web", [{"port": 90, "protocol": "UDP", **port}], clusterIP="10.43.9.3", type=kind)


class TestUndisturbed:
    @pytest.fixture(autouse=True)
    def no_repair(self, server):
        yield
        assert repairs(server) == 0

    def test_balancing_source_ranges_and_affinity(self, net):
        wait_equal(lambda: {net.client.get(WEB, 80) for _ in range(30)}, {"a", "b"})
        wait_for("an allowed source range", lambda: net.external.get(NODE, 81))
        for address in STICKY, STICKY6:
            wait_for(address, lambda: net.client.get(address, 81))
            assert len({net.client.get(address, 81, TIMEOUT) for _ in range(30)}) == 1

    def test_ports_that_share_a_pool_keep_their_target_ports(self, net):
        for n, (affinity, addresses) in enumerate(WIDE.items()):
            for address in addresses:
                wait_for(address, lambda: net.client.get(address, 84))
                pods = {net.client.get(address, 84, TIMEOUT) for _ in range(30)}
                assert pods in ([{"a"}, {"b"}] if affinity == "ClientIP" else [{"a", "b"}])
                assert not net.client.get(address, 83)
            assert net.external.get(NODE, 30084 + n, TIMEOUT)
            wait_for("the UDP port", lambda: exchange(net.client.udp(), (addresses[0], 84)))
            frontends = sh("nft -nn list map ip skiff-proxy service-ips")
            assert len(set(re.findall(rf"{addresses[0]} \. \S+ \. 8[34] : \S+ \. (\S+)", frontends))) == 1, "one pool"

    def test_nft_lists_every_feature(self):
        assert "Error" not in sh("nft list ruleset 2>&1")
        listed = [item["rule"] for item in json.loads(sh("nft -j list ruleset"))["nftables"] if "rule" in item]
        assert len({(rule["family"], rule["table"]) for rule in listed} - {("inet", "host")}) == 9
        assert any("affinity" in json.dumps(rule["expr"]) for rule in listed)

    def test_health_and_status_ports(self, server):
        assert [http_get(NODE, 10256, path)[0] for path in ("/healthz", "/livez", "/")] == [200, 200, 404]
        assert http_get("127.0.0.1", 10249, "/proxyMode") == (200, "nftables")
        taint = {"key": "ToBeDeletedByClusterAutoscaler", "effect": "PreferNoSchedule"}
        server.api.patch("node", "node", {"spec": {"taints": [taint]}})
        wait_equal(lambda: http_get(NODE, 10256, "/healthz")[0], 503)
        assert http_get(NODE, 10256, "/livez")[0] == 200

    def test_a_udp_sender_that_keeps_its_port_follows_changes(self, server, net):
        sender = net.external.udp()
        server.api.apply(udp_service("ClusterIP"))
        wait_for("the cluster IP", lambda: exchange(net.client.udp(), ("10.43.9.3", 90)))
        assert not exchange(sender, (NODE, 30081)) and not exchange(sender, (NODE, 5001))
        server.api.apply(udp_service("NodePort", nodePort=30081))
        wait_for("a new NodePort", lambda: exchange(sender, (NODE, 30081)))
        assert exchange(sender, (NODE, 5001)) is None
        server.run_pods(late=("late", [{"containerPort": PORT, "hostPort": 5001, "protocol": "UDP"}]))
        wait_equal(lambda: exchange(sender, (NODE, 5001)), b"late")
        server.api.delete("pod", "late")
        server.api.apply(udp_service("ClusterIP"))
        wait_equal(lambda: exchange(sender, (NODE, 30081)), None)

    def test_own_and_unrelated_changes_cause_no_repair(self, server, net):
        net.host.nft(TRACKING)
        server.run_pods(another="other")
        wait_until_working(net)


def test_flows_that_began_after_a_flush_recover(server, net):
    inside, outside = net.client.udp(), net.external.udp()
    server.api.apply(udp_service("NodePort", nodePort=30081))
    wait_for("the NodePort", lambda: exchange(net.external.udp(), (NODE, 30081)))
    with server.paused():
        net.host.nft(f"flush ruleset; {TRACKING}")
        assert not exchange(inside, (EXTERNAL, PORT)) and not exchange(outside, (NODE, 30081))
    wait_until_working(net)
    wait_for("UDP egress that began without rules", lambda: exchange(inside, (EXTERNAL, PORT)))
    wait_for("a UDP NodePort flow that began without rules", lambda: exchange(outside, (NODE, 30081)))
    server.run_pods(after="other")


def test_a_saved_ruleset_loads(server, net):
    """As /etc/nftables.conf does at boot. The listing has placeholders, so skiff must replace what it loads."""
    saved, before = sh("nft list ruleset"), repairs(server)
    with server.paused():
        net.host.nft("flush ruleset\n" + saved)
        assert not net.client.get(net.closed.ip, timeout=0.1), "the loaded rules allow what a policy denies"
    wait_for("the repairs", lambda: repairs(server) >= before + 3)
    wait_until_working(net)


def check_repair(server, net, count, command):
    before = repairs(server)
    sh(command)
    wait_for(f"{count} repairs", lambda: repairs(server) >= before + count)
    wait_until_working(net)


# The number of repairs that are logged, and the command.
DAMAGE = {
    "elements": (
        3,
        "nft 'flush map ip skiff-proxy endpoints; flush map ip6 skiff-policy ingress; flush set bridge skiff-guard senders'",
    ),
    "rules": (
        3,
        "nft 'flush chain ip6 skiff-proxy services; insert rule ip skiff-policy forward-ingress accept;"
        " flush chain ip skiff-network postrouting'",
    ),
    "flags": (
        2,
        "nft 'add table ip skiff-proxy { flags dormant; }; add chain ip skiff-policy forward-egress { policy drop; }'",
    ),
    "bridge": (1, "ip link del skiff0"),
    "bridge_down": (1, "ip link set skiff0 down"),
    "addresses": (2, "ip addr del 10.42.0.1/24 dev skiff0 && ip addr del 10.43.0.10/32 dev lo"),
    "tunnel": (0, "ip link del veth-skiff-vx"),
    "sysctls": (2, "sysctl -w net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0 net.ipv4.conf.all.route_localnet=0"),
}


@pytest.mark.parametrize("damage", DAMAGE)
def test_damage_is_repaired(server, net, damage):
    check_repair(server, net, *DAMAGE[damage])


def test_the_links_of_pods_are_restored(server, net):
    ports = [link["ifname"] for link in json.loads(sh("ip -j link show master skiff0"))]
    check_repair(server, net, 1, f"ip link set {ports[0]} nomaster")
    check_repair(server, net, len(ports), " && ".join(f"ip link del {port}" for port in ports))


def test_routes_are_restored(server, net):
    check_repair(server, net, 1, "ip route del 10.42.0.0/24 && ip route del fd00:43::/112")
    wait_for("the route to Services", lambda: "fd00:43::/112" in sh("ip -6 route"))


@pytest.mark.full
def test_status_names_unwritable_policy_rules(server, net):
    def named_by_status():
        return "rules for NetworkPolicies" in server.skiff("status").stdout

    assert not named_by_status(), "a warning without a cause"
    with subprocess.Popen(["nft", "-i"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True) as owner:
        # Only its owner can change such a table, which ends with that process.
        print("delete table ip skiff-policy; add table ip skiff-policy { flags owner; }", file=owner.stdin, flush=True)
        wait_for("the warning", named_by_status)
    wait_until_working(net)
    wait_for("the warning is gone", lambda: not named_by_status())


@pytest.mark.isolated
def test_anti_spoofing_rules_that_fail_at_a_restart_are_retried(server, net):
    def named_by_status():
        return "no anti-spoofing rules" in server.skiff("status", ok=False).stdout

    server.stop()
    with subprocess.Popen(["nft", "-i"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True) as owner:
        print("add table bridge skiff-guard-next { flags owner; }", file=owner.stdin, flush=True)
        wait_for("the table", lambda: "skiff-guard-next" in sh("nft list tables"))
        server.start()
        wait_for("the warning", named_by_status)
        (late,) = server.run_pods(late="late")
    wait_for("the new pod's connectivity", lambda: late.get(net.a.ip))
    wait_until_working(net)
    wait_for("the warning is gone", lambda: not named_by_status())
