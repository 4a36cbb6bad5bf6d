"""A node beside the host's own networks and DNS server."""
import json
import os
import re
import socket
import subprocess
import sys

import debian
import harness
from harness import check, wait_for
from image_lab import Testbeds
from node_network import DUAL_STACK, EXTERNAL, IMAGE, NODE, Node, exchange, policy, service, sh

harness.fetch_kubectl()
harness.enter_namespace()
sh("ip link add docker0 type bridge && ip addr add 172.17.0.1/16 dev docker0 && ip link set docker0 up")
node = Node(DUAL_STACK)
QUESTION = b"\0\1\1\0\0\1\0\0\0\0\0\0\x0akubernetes\7default\3svc\7cluster\5local\0\0\1\0\1"
RESOLV_CONF = node.data / "resolv.conf"
CLUSTER_ANSWER, HOST_ANSWER = "10.43.0.1", "192.0.2.99"


class Dnsmasq:
    process = None

    def start(self, space=node.host, address=NODE):
        with space.entered():
            self.process = subprocess.Popen(
                ["dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", f"--address=/#/{HOST_ANSWER}"],
                stderr=subprocess.DEVNULL,
            )
        wait_for("dnsmasq", lambda: answers(node.host, address) == {HOST_ANSWER})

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
        assert done.returncode == 1 and flag in done.stderr and f"{address} on uplink" in done.stderr, done.stderr


def the_node_ip_is_not_that_of_dockers_bridge():
    sh("ip route del default")
    sh("ip link add later type veth peer name managed && sysctl -w net.ipv6.conf.managed.accept_ra=0")
    sh(f"touch {RESOLV_CONF} && mount --bind {RESOLV_CONF} /etc/resolv.conf")  # in the test's mount namespace
    dnsmasq.start()
    node.start()
    wait_for("the Node", lambda: node.json("get", "nodes")["items"])
    address = node.json("get", "node", "node")["status"]["addresses"][0]["address"]
    assert address == NODE


def cluster_dns_works_beside_dnsmasq():
    node.run_pods(open="open", allowed="allowed", denied="denied")
    node.apply(
        policy(
            "allowed",
            "allowed",
            policyTypes=["Egress"],
            egress=[{"ports": [{"port": 53, "protocol": p} for p in ("UDP", "TCP")]}],
        ),
        policy("denied", "denied", policyTypes=["Egress"]),
    )
    wait_for("the policy", lambda: answers(node.pods["denied"], "10.43.0.10") == {None})
    for space in (node.pods["open"], node.pods["allowed"], node.host):
        wait_for("cluster DNS", lambda: cluster_dns_works(space))
    wait_for("dnsmasq beside cluster DNS", lambda: answers(node.external, NODE) == {HOST_ANSWER})
    assert "udp dport set 753" in sh("nft list ruleset") and "externally" not in node.log_text(), "the rules are unreadable or unstable"
    sh("nft flush ruleset")
    wait_for("cluster DNS after a flush", lambda: cluster_dns_works(node.pods["open"]))


def resolves_outside_names():
    with node.pods["open"].socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        reply = exchange(
            client, ("10.43.0.10", 53), QUESTION[:12] + b"\x08" + os.urandom(4).hex().encode() + b"\4test\0\0\1\0\1"
        )
    return reply and reply.endswith(socket.inet_aton(HOST_ANSWER))


def an_empty_resolv_conf_means_the_host_itself():
    wait_for("an outside name", resolves_outside_names)


def a_link_local_nameserver():
    dnsmasq.remove()
    node.external.sh("ip addr add fe80::53/64 dev eth0 nodad")
    dnsmasq.start(node.external, EXTERNAL)
    RESOLV_CONF.write_text("nameserver fe80::53%uplink\n")
    wait_for("an outside name", resolves_outside_names)


def the_first_nameserver_is_silent():
    node.external.sh("ip addr del fe80::53/64 dev eth0")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
        silent.bind((NODE, 53))
        RESOLV_CONF.write_text(f"nameserver {NODE}\nnameserver {EXTERNAL}\n")
        wait_for("an outside name", resolves_outside_names)


def load_balancers_on_port_53():
    ports = {name: {"port": 53, "protocol": name.upper()} for name in ("tcp", "udp")}
    node.apply(*(service(name, "open", [port], type="LoadBalancer") for name, port in ports.items()))
    wait_for("TCP", lambda: node.external.get(NODE, 53) == "open")
    with node.external.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        wait_for("UDP", lambda: exchange(client, (NODE, 53)) == b"open")
    wait_for("cluster DNS", lambda: cluster_dns_works(node.pods["open"]))
    node.kubectl("delete", "services", *ports)


def pods_get_only_nameservers_that_they_can_reach():
    for name, servers, host_network, expected in (
        ("stub", "127.0.0.1 fe80::53%uplink", False, "10.43.0.10 fd00:43::a"),
        ("mixed", "::1 192.0.2.53", False, "192.0.2.53"),
        ("host", "127.0.0.1", True, "127.0.0.1"),
    ):
        RESOLV_CONF.write_text("".join(f"nameserver {server}\n" for server in servers.split()))
        node.apply(
            harness.busybox_pod(
                name,
                "cat /etc/resolv.conf",
                {"image": IMAGE},
                dnsPolicy="Default",
                hostNetwork=host_network,
                restartPolicy="Never",
            )
        )
        text = wait_for("the log", lambda: node.kubectl("logs", name, ok=False).stdout, 60)
        assert text.replace("nameserver", "").split() == expected.split(), text


def links_still_accept_router_advertisements():
    values = sh(
        "sysctl -n net.ipv6.conf.later.accept_ra net.ipv6.conf.managed.accept_ra net.ipv6.conf.skiff0.accept_ra"
    ).split()
    assert values == ["2", "0", "0"]


def dnsmasq_starts_after_skiff():
    dnsmasq.remove()
    node.stop()
    sh("ip addr add 10.42.200.1/24 dev docker0")  # an existing cluster starts in spite of it
    harness.Cluster.start(node)
    wait_for("cluster DNS", lambda: cluster_dns_works(node.pods["open"]))
    dnsmasq.start()
    wait_for("cluster DNS beside dnsmasq", lambda: cluster_dns_works(node.pods["open"]))


def status_names_a_vpn_that_takes_pod_traffic():
    sh("ip route add default dev uplink table 52 && ip rule add lookup 52 priority 5270")
    command = wait_for("the warning", lambda: re.search(r"run: (ip rule .*)", status()), 60, 0.5)[1]
    assert not node.host.get(node.pods["open"].ip), "the pod is reachable"
    sh(command)
    wait_for("the pod", lambda: node.host.get(node.pods["open"].ip))


def names_are_rewritten():
    def config_map(name, **data):
        document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "kube-system"}}
        return node.kubectl("apply", "-f", "-", stdin=json.dumps({**document, "data": data}))

    def look_up(name):
        command = f"{debian.BUSYBOX} nslookup -type=a {name} 10.43.0.10 || true"
        return re.findall(r"Name:\s+(\S+)\nAddress: (\S+)", node.host.sh(command))

    assert "has no effect" in config_map("coredns-custom").stderr, "no warning for coredns-custom"
    rewrites = "api.test kubernetes.default.svc.cluster.local\n*.apps.test *.default.svc.cluster.local"
    config_map("kube-dns", rewrites=rewrites, hosts=f"{HOST_ANSWER} *.lab.test")
    for name, address in (
        ("api.test", CLUSTER_ANSWER),
        ("kubernetes.apps.test", CLUSTER_ANSWER),
        ("a.b.lab.test", HOST_ANSWER),
    ):
        wait_for(name, lambda: look_up(name) == [(name, address)])


def status_names_an_overlap():
    wait_for("the warning", lambda: "10.42.200.1/24 on docker0" in status(), 60, 0.5)


sys.exit(
    harness.run_steps(
        "host_networks",
        [
            a_new_cluster_refuses_the_network_of_the_host,
            the_node_ip_is_not_that_of_dockers_bridge,
            cluster_dns_works_beside_dnsmasq,
            an_empty_resolv_conf_means_the_host_itself,
            a_link_local_nameserver,
            the_first_nameserver_is_silent,
            load_balancers_on_port_53,
            pods_get_only_nameservers_that_they_can_reach,
            links_still_accept_router_advertisements,
            dnsmasq_starts_after_skiff,
            names_are_rewritten,
            status_names_a_vpn_that_takes_pod_traffic,
            status_names_an_overlap,
        ],
        Testbeds([dnsmasq, node]),
    )
)
