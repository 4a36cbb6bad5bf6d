"""A node beside the host's own networks and DNS server."""
import contextlib
import os
import re
import socket
import subprocess

import pytest

import debian
from clusters import wait_for_status
from common import GREEN, sh, wait_equal, wait_for
from ingress_fixtures import create_with_warnings
from manifests import BUSYBOX, manifest, network_policy, service
from networks import CLUSTER_DNS, DUAL_STACK, EXTERNAL, NODE, Network, add_uplink, dns_query, exchange, family_of
from networks import override_file
from nodes import Server

QUESTION = dns_query()
CLUSTER_ANSWER, HOST_ANSWER = "10.43.0.1", "192.0.2.99"


@pytest.fixture(scope="module")
def host():
    return Network()


@pytest.fixture(scope="module")
def external():
    sh("ip link add docker0 up type bridge && ip addr add 172.17.0.1/16 dev docker0")
    return add_uplink()


@pytest.fixture(scope="module")
def resolv_conf():
    return override_file("/etc/resolv.conf", "")


@pytest.fixture(scope="module")
def server(host, external, resolv_conf):
    """It starts without a default route, and while dnsmasq has port 53."""
    sh("ip route del default")
    sh("ip link add later type veth peer name managed && sysctl -w net.ipv6.conf.managed.accept_ra=0")
    with dnsmasq(host, NODE):
        server = Server(*DUAL_STACK, name="node").start_node()
        wait_for_cluster_dns(host)
    return server


@pytest.fixture(scope="module")
def pod(server):
    return server.run_pods(open="open")[0]


@contextlib.contextmanager
def dnsmasq(space, address):
    with space.entered():
        flags = "--no-daemon", "--conf-file=/dev/null", "--no-resolv", f"--address=/#/{HOST_ANSWER}"
        process = subprocess.Popen(["dnsmasq", *flags])
    wait_equal(lambda: answers(space, address), {HOST_ANSWER})
    yield
    process.kill()
    process.wait()


def answers(space, server):
    """The addresses that `server` returns over UDP and TCP; None for no answer."""
    family = family_of(server)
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


def wait_for_cluster_dns(space):
    wait_equal(lambda: answers(space, CLUSTER_DNS) | answers(space, "fd00:43::a"), {CLUSTER_ANSWER})


def wait_for_outside_names(pod):
    def resolves():
        with pod.udp() as client:
            reply = exchange(client, (CLUSTER_DNS, 53), dns_query(os.urandom(4).hex() + ".test"))
        return reply and reply.endswith(socket.inet_aton(HOST_ANSWER))

    wait_for("an outside name", resolves, 30)  # the period after which resolv.conf is read in any case


@pytest.mark.isolated
@pytest.mark.parametrize("address, flag", [("10.42.0.7/24", "--cluster-cidr"), ("10.43.200.7/16", "--service-cidr")])
def test_a_new_cluster_refuses_the_network_of_the_host(external, address, flag):
    sh(f"ip addr add {address} dev uplink")
    error = Server().refused()
    assert flag in error and f"{address} on uplink" in error


def test_the_node_ip_is_not_that_of_dockers_bridge(server):
    assert server.api.get("node", "node")["status"]["addresses"][0]["address"] == NODE


def test_cluster_dns_works_beside_dnsmasq(server, pod, host, external):
    to_dns = [{"ports": [{"port": 53, "protocol": protocol} for protocol in ("UDP", "TCP")]}]
    with dnsmasq(host, NODE):
        allowed, denied = server.run_pods(allowed="allowed", denied="denied")
        server.api.create(network_policy("allowed", "allowed", policyTypes=["Egress"], egress=to_dns))
        server.api.create(network_policy("denied", "denied", policyTypes=["Egress"]))
        wait_equal(lambda: answers(denied, CLUSTER_DNS), {None})
        for space in pod, allowed, host:
            wait_for_cluster_dns(space)
        wait_equal(lambda: answers(external, NODE), {HOST_ANSWER})
        assert "udp dport set 753" in sh("nft list ruleset")
        assert "externally" not in server.log(), "the rules are unstable"
        sh("nft flush ruleset")
        wait_for_cluster_dns(pod)


def test_an_empty_resolv_conf_means_the_host_itself(pod, host, resolv_conf):
    resolv_conf.write_text("")
    with dnsmasq(host, NODE):
        wait_for_outside_names(pod)


def test_a_link_local_nameserver_is_used(pod, external, resolv_conf):
    external.sh("ip addr add fe80::53/64 dev eth0 nodad")
    resolv_conf.write_text("nameserver fe80::53%uplink\n")
    with dnsmasq(external, EXTERNAL):
        wait_for_outside_names(pod)
    external.sh("ip addr del fe80::53/64 dev eth0")


def test_a_silent_first_nameserver_is_passed_over(pod, host, external, resolv_conf):
    with host.udp() as silent, dnsmasq(external, EXTERNAL):
        silent.bind((NODE, 53))
        resolv_conf.write_text(f"nameserver {NODE}\nnameserver {EXTERNAL}\n")
        wait_for_outside_names(pod)


@pytest.mark.full
@pytest.mark.isolated
def test_status_follows_a_pods_way_out(server, host, external, resolv_conf):
    def breaks(space, hook, rule, warning):
        wait_for("a green status", lambda: GREEN.search(server.skiff("status").stdout))
        space.nft(f"table ip fault {{ chain fault {{ type filter hook {hook} priority 0; {rule}; }}; }}")
        wait_for(warning, lambda: warning in server.skiff("status", "--probe-timeout", "2s").stdout)
        space.sh("nft delete table ip fault")

    assert "outside names and outside hosts were not tested" in server.skiff("status").stdout
    sh(f"ip route add default via {EXTERNAL}")
    for verdict in "drop", "reject":  # the gateway has no open port
        breaks(host, "forward", f"oifname uplink {verdict}", "cannot reach hosts outside")
    resolv_conf.write_text(f"nameserver {EXTERNAL}\n")
    with dnsmasq(external, EXTERNAL):
        breaks(external, "input", "udp dport 53 drop", f"cannot reach the upstream nameserver ({EXTERNAL},")
        breaks(host, "forward", "oifname uplink ip protocol udp drop", "cannot reach hosts outside")
        external.nft("table ip fault { chain fault { type filter hook input priority 0; udp dport 53 drop; }; }")
        # Cluster DNS answers only after its own timeout, when the query has been repeated.
        wait_for("a late answer", lambda: "the nameserver fails or" in server.skiff("status").stdout)


@pytest.mark.full
@pytest.mark.isolated
@pytest.mark.parametrize("kind", ["local names", "flag", "dummy route"])
def test_an_air_gapped_node_needs_no_outside_names(server, external, resolv_conf, kind):
    resolv_conf.write_text(f"nameserver {'192.0.2.53' if kind == 'dummy route' else EXTERNAL}\n")
    if kind == "local names":
        external.sh("dnsmasq --conf-file=/dev/null --no-resolv")
    elif kind == "flag":
        server.restart("--resolv-conf", "/dev/null")
    elif sh("ip link add dummy0 up type dummy && echo added", ok=False):
        sh("ip address add 198.18.9.0/31 dev dummy0 && ip route add default via 198.18.9.1")
    else:
        pytest.skip("this kernel has no dummy links")
    wait_for_status(server, "outside names and outside hosts were not tested")


def test_load_balancers_can_use_port_53(server, pod, external):
    for name in "tcp", "udp":
        server.api.create(service(name, "open", [{"port": 53, "protocol": name.upper()}], type="LoadBalancer"))
    wait_equal(lambda: external.get(NODE, 53), "open")
    with external.udp() as client:
        wait_equal(lambda: exchange(client, (NODE, 53)), b"open")
    wait_for_cluster_dns(pod)
    server.api.delete("service", "tcp", "udp")


@pytest.mark.parametrize(
    "servers, host_network, expected",
    [
        ("127.0.0.1 fe80::53%uplink", False, "10.43.0.10 fd00:43::a"),
        ("::1 192.0.2.53", False, "192.0.2.53"),
        ("127.0.0.1", True, "127.0.0.1"),
    ],
)
def test_pods_get_only_nameservers_that_they_can_reach(server, resolv_conf, servers, host_network, expected):
    resolv_conf.write_text("".join(f"nameserver {address}\n" for address in servers.split()))
    text = server.run_script(
        BUSYBOX, "cat /etc/resolv.conf", spec={"dnsPolicy": "Default", "hostNetwork": host_network}
    )
    assert text.replace("nameserver ", "") == expected


def test_links_still_accept_router_advertisements(pod):
    assert [int(sh(f"sysctl -n net.ipv6.conf.{link}.accept_ra")) for link in ("later", "managed", "skiff0")] == [
        2,
        0,
        0,
    ]


def test_dnsmasq_can_start_after_skiff(server, pod, host):
    server.restart()
    wait_for_cluster_dns(pod)
    with dnsmasq(host, NODE):
        wait_for_cluster_dns(pod)


def test_names_are_rewritten(server):
    def look_up(name):
        output = sh(f"'{debian.BUSYBOX}' nslookup -type=a {name} {CLUSTER_DNS}", ok=False)
        return re.findall(r"Name:\s+(\S+)\nAddress: (\S+)", output)

    system = server.api.in_namespace("kube-system")
    assert "has no effect" in create_with_warnings(system, manifest("ConfigMap", "coredns-custom"))
    rewrites = "api.test kubernetes.default.svc.cluster.local\n*.apps.test *.default.svc.cluster.local"
    system.apply(manifest("ConfigMap", "kube-dns", data={"rewrites": rewrites, "hosts": f"{HOST_ANSWER} *.lab.test"}))
    for name, address in (
        ("api.test", CLUSTER_ANSWER),
        ("kubernetes.apps.test", CLUSTER_ANSWER),
        ("a.b.lab.test", HOST_ANSWER),
    ):
        wait_equal(lambda: look_up(name), [(name, address)])


@pytest.mark.full
@pytest.mark.isolated
@pytest.mark.parametrize(
    "route",
    ["10.42.0.0/24 dev uplink", "10.42.0.128/25 dev uplink", "blackhole 10.42.0.0/24", "prohibit 10.42.0.128/25"],
)
def test_status_names_a_route_over_the_pod_range(external, route):
    sh(f"ip route add {route}".replace("dev", f"via {EXTERNAL} dev"))
    server = Server().start_node()
    command = f"ip route del {route}"
    wait_for("the warning", lambda: command in server.skiff("status").stdout)
    sh(command)
    wait_for("its end", lambda: "takes traffic" not in server.skiff("status").stdout)


@pytest.mark.full
@pytest.mark.isolated
def test_status_names_a_vpn_that_takes_pod_traffic(server, pod, host):
    sh("ip route add default dev uplink table 52 && ip rule add lookup 52 priority 5270")
    command = wait_for("the warning", lambda: re.search(r"run: (ip rule .*)", server.skiff("status").stdout))[1]
    assert not host.get(pod.ip)
    sh(command)
    wait_for("the pod", lambda: host.get(pod.ip))


@pytest.mark.full
@pytest.mark.isolated
def test_an_existing_cluster_starts_with_an_overlap_and_status_names_it(server, pod):
    server.stop()
    sh("ip addr add 10.42.200.1/24 dev docker0")
    server.start()
    wait_for_cluster_dns(pod)
    wait_for("the warning", lambda: "10.42.200.1/24 on docker0" in server.skiff("status").stdout)
