#!/usr/bin/env python3
"""A node beside the host's own networks and DNS server."""
import socket
import subprocess
import sys

import harness
from harness import check, wait_for
from image_lab import Testbeds
from node_network import DUAL_STACK, NODE, Node, exchange, policy, sh

harness.fetch_kubectl()
harness.enter_namespace()
sh("ip link add docker0 type bridge && ip addr add 172.17.0.1/16 dev docker0 && ip link set docker0 up")
node = Node(DUAL_STACK)
QUESTION = b"\0\1\1\0\0\1\0\0\0\0\0\0\x0akubernetes\7default\3svc\7cluster\5local\0\0\1\0\1"
CLUSTER_ANSWER, HOST_ANSWER = "10.43.0.1", "192.0.2.99"


class Dnsmasq:
    process = None

    def start(self):
        self.process = subprocess.Popen(["dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", f"--address=/#/{HOST_ANSWER}"],
                                        stderr=subprocess.DEVNULL)
        wait_for("dnsmasq", lambda: answers(node.host, NODE) == {HOST_ANSWER})

    def remove(self):
        if self.process:
            self.process.kill()
            self.process.wait()


dnsmasq = Dnsmasq()


def answers(space, server):
    """The addresses that `server` returns over UDP and TCP; None for no answer."""
    family = socket.AF_INET6 if ":" in server else socket.AF_INET
    with space.socket(family, socket.SOCK_DGRAM) as datagrams, space.socket(family) as stream:
        datagrams.connect((server, 53))  # accepts replies only from that port
        replies = [exchange(datagrams, (server, 53), QUESTION)]
        stream.settimeout(1)
        try:
            stream.connect((server, 53))
            stream.sendall(len(QUESTION).to_bytes(2, "big") + QUESTION)
            replies.append(stream.recv(1000))
        except OSError:
            replies.append(None)
    return {socket.inet_ntoa(reply[-4:]) if reply else None for reply in replies}


def cluster_dns_works(space):
    return all(answers(space, server) == {CLUSTER_ANSWER} for server in ("10.43.0.10", "fd00:43::a"))


def status():
    return node.skiff_command("status", "--data-dir", str(node.data)).stdout


def a_new_cluster_refuses_the_network_of_the_host():
    for address, flag in (("10.42.0.7/24", "--cluster-cidr"), ("10.43.200.7/16", "--service-cidr")):
        sh(f"ip addr add {address} dev uplink")
        try:
            done = node.skiff_command("server", "--data-dir", str(node.data / "refused"), ok=False, timeout=20)
        finally:
            sh(f"ip addr del {address} dev uplink")
        check(done.returncode == 1 and flag in done.stderr and f"{address} on uplink" in done.stderr, done.stderr)


def the_node_ip_is_not_that_of_dockers_bridge():
    sh("ip route del default")
    dnsmasq.start()
    node.start()
    wait_for("the Node", lambda: node.json("get", "nodes")["items"])
    address = node.json("get", "node", "node")["status"]["addresses"][0]["address"]
    check(address == NODE, address)


def cluster_dns_works_beside_dnsmasq():
    node.run_pods(open="open", allowed="allowed", denied="denied")
    node.apply(policy("allowed", "allowed", policyTypes=["Egress"], egress=[{"ports": [{"port": 53, "protocol": p} for p in ("UDP", "TCP")]}]),
               policy("denied", "denied", policyTypes=["Egress"]))
    wait_for("the policy", lambda: answers(node.pods["denied"], "10.43.0.10") == {None})
    for space in (node.pods["open"], node.pods["allowed"], node.host):
        wait_for("cluster DNS", lambda: cluster_dns_works(space))
    check(answers(node.external, NODE) == {HOST_ANSWER}, "dnsmasq no longer answers")
    check("udp dport set 753" in sh("nft list ruleset") and "externally" not in node.log_text(), "the rules are unreadable or unstable")
    sh("nft flush ruleset")
    wait_for("cluster DNS after a flush", lambda: cluster_dns_works(node.pods["open"]))


def the_redirect_ends_with_the_conflict():
    dnsmasq.remove()
    node.stop()
    sh("ip addr add 10.42.200.1/24 dev docker0")  # an existing cluster starts in spite of it
    harness.Cluster.start(node)
    wait_for("cluster DNS", lambda: cluster_dns_works(node.pods["open"]))
    check("skiff-dns" not in sh("nft list tables"), "the rules remain")


def status_names_an_overlap():
    wait_for("the warning", lambda: "10.42.200.1/24 on docker0" in status(), 60, 0.5)


sys.exit(harness.run_steps("host_networks", [
    a_new_cluster_refuses_the_network_of_the_host, the_node_ip_is_not_that_of_dockers_bridge, cluster_dns_works_beside_dnsmasq,
    the_redirect_ends_with_the_conflict, status_names_an_overlap], Testbeds([dnsmasq, node])))
