"""A node restores the tables, links, addresses, routes and sysctls that other programs change, keeps its rules readable by nft, and
deletes stale UDP conntrack entries."""
import json
import os
import socket
import subprocess
import sys

import harness
from harness import check, http_get, named, wait_for
from node_network import DUAL_STACK, EXTERNAL, NODE, PORT, Node, exchange, policy, service, sh

harness.fetch_kubectl()
harness.enter_namespace()
node = Node(DUAL_STACK)
pods = node.pods
WEB, WEB6, STICKY, STICKY6 = "10.43.9.1", "fd00:43::901", "10.43.9.2", "fd00:43::902"
# A host firewall keeps connection tracking active while skiff's tables are missing.
TRACKING = "add table inet host; add chain inet host input { type filter hook input priority 0; }; add rule inet host input ct state new counter"


def repairs():
    return node.log_text().count(" externally")


def broken():
    """Returns the first feature that does not work."""
    client = pods["client"]
    features = {
        "cluster IP": lambda: client.get(WEB, 80),
        "IPv6 cluster IP": lambda: client.get(WEB6, 80),
        "affinity": lambda: client.get(STICKY, 81),
        "Service from the host": lambda: node.host.get(WEB, 80),
        "NodePort": lambda: node.external.get(NODE, 30080),
        "NodePort on loopback": lambda: node.host.get("127.0.0.1", 30080),
        "egress": lambda: client.get(EXTERNAL),
        "DNS": client.resolves,
        "allowed by policy": lambda: pods["a"].get(pods["closed"].ip),
        "denied by policy": lambda: not client.get(pods["closed"].ip, timeout=0.1)
        and not client.get(pods["closed"].ip6, timeout=0.1),
        "tunnel route": lambda: "skiff-vxlan" in sh("ip route show 10.42.7.0/24"),
        "anti-spoofing": lambda: client.mac in sh("nft list set bridge skiff-guard macs || true"),
    }
    return next((name for name, works in features.items() if not works()), None)


def wait_until_working():
    try:
        wait_for("the network", lambda: not broken(), 60)
    except harness.Failure:
        assert False, f"does not work: {broken()}"


def start():
    node.start()
    both = {"ipFamilyPolicy": "RequireDualStack"}
    blocks = [
        {"ipBlock": {"cidr": "192.0.2.0/24", "except": [f"192.0.2.{n}/32" for n in (3, 5, 7)]}},
        {"ipBlock": {"cidr": "2001:db8::/32"}},
    ]
    node.apply(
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
        service("empty", "none", [{"port": 82, "protocol": "SCTP"}], type="NodePort", **both),
        policy(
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
        {
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {"name": "far"},
            "spec": {"podCIDR": "10.42.7.0/24", "unschedulable": True},
            "status": {"addresses": [{"type": "InternalIP", "address": "203.0.113.7"}]},
        },
    )
    node.run_pods(
        client="client",
        a="web",
        b="web",
        closed=("closed", [{"name": "http", "containerPort": PORT, "hostPort": 5000}]),
    )
    wait_until_working()
    wait_for("both endpoints", lambda: {pods["client"].get(WEB, 80) for _ in range(30)} == {"a", "b"})
    wait_for("an allowed source range", lambda: node.external.get(NODE, 81))
    for address in STICKY, STICKY6:
        assert len({pods["client"].get(address, 81, 5) for _ in range(30)}) == 1, f"no session affinity at {address}"


def nft_lists_every_feature():
    text = sh("nft list ruleset 2>&1")
    assert "Error" not in text
    listed = [item["rule"] for item in json.loads(sh("nft -j list ruleset"))["nftables"] if "rule" in item]
    tables = {(rule["family"], rule["table"]) for rule in listed}
    assert len(tables) == 9, f"tables with rules: {tables}"
    assert any("affinity" in json.dumps(rule["expr"]) for rule in listed), "the affinity rules are missing"
    if os.environ.get("SKIFF_E2E_VERBOSE"):
        print(text)


def health_port():
    assert [http_get(NODE, 10256, path)[0] for path in ("/healthz", "/livez", "/")] == [200, 200, 404], "the health port"
    assert http_get("127.0.0.1", 10249, "/proxyMode")[:2] == (200, "nftables"), "the status port"
    node.kubectl("taint", "node", "node", "ToBeDeletedByClusterAutoscaler=:PreferNoSchedule")
    wait_for("/healthz fails", lambda: http_get(NODE, 10256, "/healthz")[0] == 503)
    assert http_get(NODE, 10256, "/livez")[0] == 200, "/livez depends on the Node"


def steady_udp_senders():
    """Each sender keeps its source port, and starts before its destination exists."""
    sender = node.external.socket(socket.AF_INET, socket.SOCK_DGRAM)
    node.apply(service("udp", "web", [{"port": 90, "protocol": "UDP"}], clusterIP="10.43.9.3"))
    wait_for(
        "the cluster IP", lambda: exchange(pods["client"].socket(socket.AF_INET, socket.SOCK_DGRAM), ("10.43.9.3", 90))
    )
    assert not exchange(sender, (NODE, 30090)) and not exchange(sender, (NODE, 5001)), "a closed port answered"
    node.apply(
        service(
            "udp", "web", [{"port": 90, "protocol": "UDP", "nodePort": 30090}], clusterIP="10.43.9.3", type="NodePort"
        )
    )
    wait_for("a new NodePort", lambda: exchange(sender, (NODE, 30090)))
    assert not exchange(sender, (NODE, 5001)), "a closed port answered"
    node.run_pods(late=("late", [{"containerPort": PORT, "hostPort": 5001, "protocol": "UDP"}]))
    wait_for("a new hostPort", lambda: exchange(sender, (NODE, 5001)) == b"late")
    node.kubectl("delete", "pod", "late")
    node.apply(service("udp", "web", [{"port": 90, "protocol": "UDP"}], clusterIP="10.43.9.3", type="ClusterIP"))
    wait_for("a removed NodePort", lambda: not exchange(sender, (NODE, 30090)))


def own_and_unrelated_changes_cause_no_repair():
    sh(f"nft '{TRACKING}'")
    node.run_pods(another="other")
    assert repairs() == 0, "a repair without a cause"


def flush():
    inside, outside = (space.socket(socket.AF_INET, socket.SOCK_DGRAM) for space in (pods["client"], node.external))
    node.apply(
        service(
            "udp", "web", [{"port": 90, "protocol": "UDP", "nodePort": 30090}], clusterIP="10.43.9.3", type="NodePort"
        )
    )
    wait_for("the NodePort", lambda: exchange(node.external.socket(socket.AF_INET, socket.SOCK_DGRAM), (NODE, 30090)))
    with node.paused():
        sh(f"nft 'flush ruleset; {TRACKING}'")
        assert not exchange(inside, (EXTERNAL, PORT)) and not exchange(outside, (NODE, 30090)), "UDP works without rules"
    wait_until_working()
    wait_for("UDP egress that began without rules", lambda: exchange(inside, (EXTERNAL, PORT)))
    wait_for("a UDP NodePort flow that began without rules", lambda: exchange(outside, (NODE, 30090)))
    node.run_pods(after="other")


def restores(command, count=1, verify="true"):
    def step():
        before = repairs()
        sh(command() if callable(command) else command)
        wait_for("the repairs are logged", lambda: repairs() >= before + count, 60)
        wait_until_working()
        wait_for(verify, lambda: sh(f"{verify} && echo yes || true").endswith("yes\n"))

    return step


def a_saved_ruleset_loads():
    """As /etc/nftables.conf does at boot. The listing has placeholders, so skiff must replace what it loads."""
    saved, before = node.data / "saved.nft", repairs()
    saved.write_text("flush ruleset\n" + sh("nft list ruleset"))
    with node.paused():
        sh(f"nft -f {saved}")
        assert not pods["client"].get(pods["closed"].ip, timeout=0.1), "the loaded rules allow what a policy denies"
    wait_for("the repairs are logged", lambda: repairs() >= before + 3, 60)
    wait_until_working()


def status_names_unwritable_policy_rules():
    def named_by_status():
        return "rules for NetworkPolicies" in node.skiff_command("status", "--data-dir", str(node.data)).stdout

    assert not named_by_status(), "a warning without a cause"
    with subprocess.Popen(["nft", "-i"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True) as owner:
        # Only its owner can change such a table, which ends with that process.
        print("delete table ip skiff-policy; add table ip skiff-policy { flags owner; }", file=owner.stdin, flush=True)
        wait_for("the warning", named_by_status, 60, 0.5)
    wait_until_working()
    wait_for("the warning is gone", lambda: not named_by_status(), 60, 0.5)


def ports():
    return [link["ifname"] for link in json.loads(sh("ip -j link show master skiff0"))]


sys.exit(
    harness.run_steps(
        "kernel_state",
        [
            start,
            nft_lists_every_feature,
            health_port,
            steady_udp_senders,
            own_and_unrelated_changes_cause_no_repair,
            flush,
            a_saved_ruleset_loads,
            named(
                "elements",
                restores(
                    "nft 'flush map ip skiff-proxy endpoints; flush map ip6 skiff-policy ingress; flush set bridge skiff-guard senders'",
                    3,
                ),
            ),
            named(
                "rules",
                restores(
                    "nft 'flush chain ip6 skiff-proxy services; insert rule ip skiff-policy forward-ingress accept;"
                    " flush chain ip skiff-network postrouting'",
                    3,
                ),
            ),
            named(
                "flags",
                restores(
                    "nft 'add table ip skiff-proxy { flags dormant; }; add chain ip skiff-policy forward-egress { policy drop; }'",
                    2,
                ),
            ),
            named("bridge", restores("ip link del skiff0")),
            named("bridge_down", restores("ip link set skiff0 down")),
            named("port", restores(lambda: f"ip link set {ports()[0]} nomaster")),
            named("veths", restores(lambda: " && ".join(f"ip link del {port}" for port in ports()), 6)),
            named("addresses", restores("ip addr del 10.42.0.1/24 dev skiff0 && ip addr del 10.43.0.10/32 dev lo", 2)),
            named(
                "routes",
                restores(
                    "ip route del 10.42.0.0/24 && ip route del fd00:43::/112",
                    verify="ip -6 route | grep -q fd00:43::/112",
                ),
            ),
            named("tunnel", restores("ip link del skiff-vxlan", 0)),
            named(
                "sysctls",
                restores(
                    "sysctl -w net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0 net.ipv4.conf.all.route_localnet=0",
                    2,
                ),
            ),
            status_names_unwritable_policy_rules,
        ],
        node,
    )
)
