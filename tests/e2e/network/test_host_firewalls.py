"""Pods and Services work beside Docker's FORWARD policy, ufw, firewalld and nftables rules. Where they cannot, `skiff status`
points to a command that fixes it. The firewalls run in this test's own network and mount namespaces."""
import pathlib
import re
import subprocess

import pytest

import debian
from common import ROOT, sh, wait_equal, wait_for
from ingress_fixtures import endpoint_slice
from manifests import PORT, service
from networks import EXTERNAL, NODE, add_uplink, override_file
from nodes import Server

GUIDE = "docs/guides/networking.md"


@pytest.fixture(scope="module")
def external():
    debian.mount_over_host()
    override_file("/etc/resolv.conf", "")  # the overlay shows the host's nameservers, which are out of reach
    sh("mkdir -p /run/dbus /run/lock")
    return add_uplink()


@pytest.fixture(scope="module")
def server(external):
    return Server(name="node").start_node()


@pytest.fixture(scope="module")
def works(server, external):
    """A function that tests each kind of pod traffic."""

    def works():
        targets = ("10.43.9.1", 80), (web.ip, PORT), (EXTERNAL, PORT)
        return client.resolves() and all(client.get(*target) for target in targets) and external.get(NODE, 30080)

    spec = {"type": "NodePort", "clusterIP": "10.43.9.1", "sessionAffinity": "ClientIP"}
    server.api.create(service("web", "web", [{"port": 80, "nodePort": 30080}], **spec))
    client, web = server.run_pods(client="client", web="web")
    wait_for("pod traffic", works)
    return works


def points_to_the_guide(server):
    return f"{GUIDE}#host-firewalls" in server.skiff("status", "--probe-timeout=1s", ok=False).stdout


def follow_advice(server, works, firewall):
    assert not works(), "the firewall blocks nothing"
    assert points_to_the_guide(server)
    sh(re.search(rf"^\| {firewall} \| `(.*?)`", (ROOT / GUIDE).read_text(), re.M)[1])
    wait_for("pod traffic", works)
    wait_for("the probes", lambda: not points_to_the_guide(server))


def test_a_forward_policy_needs_no_advice(server, works, external):
    far = service("far", "", [{"port": 80, "nodePort": 30081}], type="NodePort", selector=None)
    server.api.create(far, endpoint_slice("far", [EXTERNAL], PORT))
    wait_equal(lambda: external.get(NODE, 30081), "external")
    with server.paused():
        sh("iptables-nft -P FORWARD DROP && iptables-legacy -P FORWARD DROP")
        assert not works(), "the policy blocks nothing"
    wait_for("pod traffic", works)
    wait_equal(lambda: external.get(NODE, 30081), "external")
    for iptables in "iptables-nft", "iptables-legacy":
        wait_equal(lambda: sh(f"{iptables} -S FORWARD").count("skiff-pod-network"), 4)
    sh("iptables-legacy -P FORWARD ACCEPT && nft delete table ip filter")


def test_advice_for_iptables_rules(server, works):
    sh(
        "iptables -A INPUT -i lo -j ACCEPT && iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT"
        " && iptables -A INPUT -p tcp -m multiport --dports 22,6443 -j ACCEPT && iptables -A INPUT -j REJECT && iptables -A FORWARD -j REJECT"
    )
    follow_advice(server, works, "iptables")
    sh("nft delete table ip filter")


@pytest.mark.full
def test_advice_for_nftables_rules(server, works):
    sh(
        """nft 'table inet filter { chain input { type filter hook input priority 0; policy drop; iif lo accept
        ct state vmap { established : accept, invalid : drop }; ip saddr { 10.0.0.0/8, 192.168.0.0/16 } tcp dport { 22, 6443 } accept; }; }'"""
    )
    follow_advice(server, works, "nftables")
    sh("nft delete table inet filter")


@pytest.mark.full
def test_advice_for_ufw(server, works):
    sh("cp /usr/share/ufw/ufw.conf /usr/share/ufw/iptables/*.rules /etc/ufw")  # as its package does
    sh("sed -i 's/^IPT_SYSCTL=.*/IPT_SYSCTL=/; s/^IPT_MODULES=.*/IPT_MODULES=/; s/^IPV6=.*/IPV6=no/' /etc/default/ufw")
    sh("ufw --force enable")
    follow_advice(server, works, "ufw")
    sh("nft delete table ip filter; nft delete table ip6 filter || true")


@pytest.mark.full
@pytest.mark.isolated
def test_advice_for_firewalld(server, works):
    # Without polkit, which not every host has, firewalld accepts requests from root.
    sh("rm -f /usr/share/dbus-1/system-services/org.freedesktop.PolicyKit1.service")
    subprocess.Popen(["dbus-daemon", "--system", "--nofork", "--nopidfile"])
    wait_for("D-Bus", pathlib.Path("/run/dbus/system_bus_socket").exists)
    subprocess.Popen(["firewalld", "--nofork", "--nopid", "--log-target", "console"])
    wait_for("firewalld", lambda: "filter_IN_public" in sh("nft list chains"))
    follow_advice(server, works, "firewalld")
    assert sh("firewall-cmd --state") == "running\n", "firewalld did not survive the reload"
