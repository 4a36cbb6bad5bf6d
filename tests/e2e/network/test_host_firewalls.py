"""Pods and Services work beside Docker's FORWARD policy, ufw, firewalld and nftables rules. Where they cannot, `skiff status` and
`skiff check` print a command that fixes it. The firewalls run in this test's own network and mount namespaces."""
import pathlib
import subprocess
import sys

import debian
import harness
from harness import check, wait_for
from node_network import EXTERNAL, NODE, PORT, Node, service, sh

harness.fetch_kubectl()
harness.enter_namespace()  # also a mount namespace
debian.mount_over_host()
sh("mount -t tmpfs tmpfs /run && mkdir /run/dbus /run/lock")
node = Node(["--cluster-cidr", "10.52.0.0/16"])
pods = node.pods


def works():
    client = pods["client"]
    return (
        client.resolves()
        and client.get("10.43.9.1", 80)
        and client.get(pods["web"].ip)
        and client.get(EXTERNAL)
        and node.external.get(NODE, 30080)
    )


def reaches_an_external_endpoint():
    return node.external.get(NODE, 30081) == "external"


def skiff(command):
    return node.skiff_command(command, "--data-dir", str(node.data), ok=False).stdout


def advice(command):
    """Returns the shell command that `skiff status` or `skiff check` prints for the firewall."""
    lines = skiff(command).splitlines()
    return next((after.split("run: ")[1] for line, after in zip(lines, lines[1:]) if "host firewall" in line), None)


def follow_advice(program):
    assert not works(), "the firewall blocks nothing"
    wait_for("the same advice from status and check", lambda: (advice("status") or "?") == advice("check"))
    command = advice("status")
    assert command.startswith(program) and "10.52.0.0/16" in command, command
    sh(command)
    wait_for("pod traffic", works)
    assert not (remaining := advice("check")), f"skiff check still advises: {remaining}"
    wait_for("the warning is gone", lambda: not advice("status"))


def start():
    node.start()
    node.apply(
        service(
            "web",
            "web",
            [{"port": 80, "nodePort": 30080}],
            type="NodePort",
            clusterIP="10.43.9.1",
            sessionAffinity="ClientIP",
        )
    )
    node.run_pods(client="client", web="web")
    wait_for("pod traffic", works)
    node.apply(
        service("far", "", [{"port": 80, "nodePort": 30081}], type="NodePort", selector=None),
        {
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {"name": "far", "labels": {"kubernetes.io/service-name": "far"}},
            "addressType": "IPv4",
            "endpoints": [{"addresses": [EXTERNAL]}],
            "ports": [{"name": "", "port": PORT}],
        },
    )
    wait_for("an endpoint outside the pod CIDR", reaches_an_external_endpoint)


def forward_policy():
    with node.paused():
        sh("iptables-nft -P FORWARD DROP && iptables-legacy -P FORWARD DROP")
        assert not works(), "the policy blocks nothing"
    wait_for("pod traffic", works, 60)
    wait_for("an endpoint outside the pod CIDR", reaches_an_external_endpoint)
    assert not (remaining := advice("check")), f"skiff check still advises: {remaining}"
    for iptables in "iptables-nft", "iptables-legacy":
        assert sh(f"{iptables} -S FORWARD").count("skiff-pod-network") == 4, sh(f"{iptables} -S FORWARD")
    sh("iptables-legacy -P FORWARD ACCEPT && nft delete table ip filter")


def iptables_rules():
    sh(
        "iptables -A INPUT -i lo -j ACCEPT && iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT"
        " && iptables -A INPUT -p tcp -m multiport --dports 22,6443 -j ACCEPT && iptables -A INPUT -j REJECT && iptables -A FORWARD -j REJECT"
    )
    follow_advice("iptables")
    sh("nft delete table ip filter")


def nftables_rules():
    sh(
        """nft 'table inet host { chain in { type filter hook input priority 0; policy drop; iif lo accept
        ct state vmap { established : accept, invalid : drop }; ip saddr { 10.0.0.0/8, 192.168.0.0/16 } tcp dport { 22, 6443 } accept; }; }'"""
    )
    wait_for("only DNS is reported", lambda: "to DNS (" in skiff("check"))
    follow_advice("nft")
    sh("nft delete table inet host")


def ufw():
    sh(
        "cp /usr/share/ufw/ufw.conf /usr/share/ufw/iptables/*.rules /etc/ufw"
    )  # as its package does when it is installed
    sh(
        "sed -i 's/^IPT_SYSCTL=.*/IPT_SYSCTL=/; s/^IPT_MODULES=.*/IPT_MODULES=/; s/^IPV6=.*/IPV6=no/' /etc/default/ufw && ufw --force enable"
    )
    follow_advice("ufw")
    node.apply(
        {
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {"name": "far"},
            "spec": {"podCIDR": "10.52.7.0/24", "unschedulable": True},
            "status": {"addresses": [{"type": "InternalIP", "address": "203.0.113.7"}]},
        }
    )
    command = wait_for("advice for a node behind a router", lambda: advice("status"), 60, 0.5)
    assert command == "ufw prepend allow from 203.0.113.7/32"
    sh("ufw allow in on uplink to any port 8472 proto udp")
    wait_for(
        "advice for the other ports",
        lambda: "VXLAN" not in (text := skiff("status")) and "other nodes to TCP port 6443, TCP port 10250 (" in text,
        60,
        0.5,
    )
    assert advice("status") == command, skiff("status")
    sh("ufw prepend allow 6443/tcp && ufw prepend allow 10250/tcp")
    wait_for("the warning is gone", lambda: not advice("status"), 60, 0.5)
    node.kubectl("delete", "node", "far")
    wait_for("the route is gone", lambda: not sh("ip route show 10.52.7.0/24"))
    sh("nft delete table ip filter; nft delete table ip6 filter || true")


def firewalld():
    # Without polkit, which not every host has, firewalld accepts requests from root.
    sh("rm -f /usr/share/dbus-1/system-services/org.freedesktop.PolicyKit1.service")
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    daemons = [subprocess.Popen(["dbus-daemon", "--system", "--nofork", "--nopidfile"], **quiet)]
    try:
        wait_for("D-Bus", pathlib.Path("/run/dbus/system_bus_socket").exists)
        daemons.append(subprocess.Popen(["firewalld", "--nofork", "--nopid", "--log-target", "console"], **quiet))
        wait_for("firewalld", lambda: "filter_IN_public" in sh("nft list chains"), 90, 0.5)
        follow_advice("firewall-cmd")
        assert sh("firewall-cmd --state") == "running\n", "firewalld did not survive the reload"
    finally:
        for daemon in daemons:
            daemon.kill()
            daemon.wait()


sys.exit(
    harness.run_steps("host_firewalls", [start, forward_policy, iptables_rules, nftables_rules, ufw, firewalld], node)
)
