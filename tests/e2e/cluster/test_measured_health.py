"""`skiff status` is never green while a node is broken, whatever the cause, and is green while none is.
Node a is the server, and b an agent."""
import contextlib
import os
import pathlib
import re
import signal
import socket

import pytest

import loop_disks
import node_state
from api import Api, condition, is_ready
from clusters import Cluster, join_at, new_token, wait_for_kubelet, wait_for_status
from common import GREEN, SKIFF, run, text_of, wait_for
from kubeconfig_agent import kubeconfig
from machines import Machine
from manifests import binding, manifest
from networks import DUAL_STACK
from nodes import Agent

PODS = "10.42.0.0/16"
INGRESS = """
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {defaultBackend: {service: {name: kubernetes, port: {number: 443}}}}
"""
READER = """
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: reader}
rules: [{apiGroups: ["*"], resources: ["*"], verbs: [get, list]}, {nonResourceURLs: ["*"], verbs: [get]}]
"""


@pytest.fixture(scope="module")
def cluster():
    """It passes every probe despite network policies."""

    def all_pass():
        output = a.skiff("check", "network", ok=False).stdout
        targets = "each other", "pods on other nodes", "the API server", "cluster DNS", "the Ingress proxy"
        wanted = ["starts containers", *("reach " + target for target in targets)]
        return all(re.search(f"^ok .*node {node} {text}$", output, re.M) for node in "ab" for text in wanted)

    a, _ = cluster = Cluster(*DUAL_STACK, "--sim-nodes", "2", servers="a", agents="b").start()
    deny = {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}
    for namespace in "default", "kube-system":
        a.api.create(manifest("NetworkPolicy", "deny", "networking.k8s.io/v1", spec=deny), namespace=namespace)
    a.api.create(INGRESS)
    wait_for("every probe", all_pass)
    wait_for_status(a, GREEN)
    # Otherwise the first check could repair the image that a test damages, and report that for a week.
    checked = 'skiff_data_checks_total{file="images"}'
    wait_for("the check of the images", lambda: checked in a.api.text("/api/v1/nodes/b/proxy/metrics"))
    return cluster


@pytest.fixture(scope="module")
def server(cluster):
    return cluster["a"]


def fault(change, repair, on_b=True):
    """Returns a function of the nodes that returns a context manager. The scripts get the variables below."""

    @contextlib.contextmanager
    def apply(a, b):
        variables = {
            "A": a.ip,
            "B": b.ip,
            "PODS_OF_A": a.api.get("node", "a")["spec"]["podCIDR"].removesuffix("/24"),
            "DATA": b.data,
            "PROGRAM": next(b.data.glob("images/**/skiff")),
        }
        shell = [*(["nsenter", "-t", b.process.pid, "-m", "-n"] if on_b else []), "sh", "-ec"]
        run(*shell, change, env={**os.environ, **variables})
        yield
        run(*shell, repair, env={**os.environ, **variables})

    return apply


FORWARD, OUTPUT = "filter hook forward priority 0", "filter hook output priority 0"


def rule(text, hook="filter hook prerouting priority -350", family="ip"):
    table = f"table {family} fault"
    return fault(f'nft "{table} {{ chain fault {{ type {hook}; {text}; }}; }}"', f"nft delete {table}", family == "ip")


def in_switch(text):
    return rule(text, FORWARD, "bridge")


def api_at(port):
    return rule(f"ip daddr 10.43.0.1 tcp dport 443 dnat to $A:{port}", "nat hook prerouting priority -150")


def read_only(path):
    return fault(f"mount --bind -o ro $DATA/{path} $DATA/{path}", f"umount $DATA/{path}")


@contextlib.contextmanager
def stopped_ingress_proxy(_, b):
    children = node_state.children_of(b.process.pid)
    (proxy,) = [pid for pid in children if "ingress-proxy" in text_of(f"/proc/{pid}/cmdline")]
    os.kill(proxy, signal.SIGSTOP)
    yield
    os.kill(proxy, signal.SIGCONT)


ARP_IGNORE = "/proc/sys/net/ipv4/conf/skiff0/arp_ignore"
# The start of a warning about node b, and the faults that must cause it.
FAULTS = {
    "cannot reach Services": {
        "no Service reaches a pod": rule(f"ct status dnat ct direction original ip daddr {PODS} drop", FORWARD)
    },
    "itself cannot reach Services": {
        "the host may not connect to Services": rule("ct state new ct original ip daddr 10.43.0.0/16 drop", OUTPUT)
    },
    "failed to run a test pod": {
        "images cannot be stored": read_only("images/ingest"),
        "the disk is read-only": read_only("runtime/containers"),
        "pods get no directory": read_only("kubelet/pods"),
        "the claims' disk is read-only": fault(
            "mkdir -p $DATA/storage; mount -t tmpfs -o ro tmpfs $DATA/storage", "umount $DATA/storage"
        ),
        "only pods reach the API server": rule("tcp dport 6443 reject with tcp reset", OUTPUT),
        "an image is damaged": fault("mv $PROGRAM $PROGRAM.lost", "mv $PROGRAM.lost $PROGRAM"),
    },
    "cannot reach pods on other nodes": {
        "the switch checks source addresses": in_switch(f"ip saddr {PODS} drop"),
        "pod traffic passes in one direction": in_switch("ip daddr $PODS_OF_A/24 drop"),
        "a more specific route": fault("ip route add blackhole $PODS_OF_A/25", "ip route del blackhole $PODS_OF_A/25"),
    },
    "cannot reach pods on other nodes (node a): UDP": {
        "the switch drops UDP": in_switch(f"ip saddr {PODS} ip protocol udp drop")
    },
    "cannot reach pods on other nodes (node a): TCP over IPv6": {
        "the switch drops VXLAN": in_switch("udp dport 8472 drop")
    },
    "cannot exchange full-size packets with pods on other nodes": {
        "the path loses full-size packets": in_switch(f"ip saddr {PODS} ip length > 1400 drop")
    },
    "cannot exchange full-size packets with the API server": {
        "large requests to the API server are lost": rule("ip daddr 10.43.0.1 meta length > 1400 drop")
    },
    "cannot reach each other": {
        "a routing rule": fault(f"ip rule add iif skiff0 to {PODS} prohibit priority 50", "ip rule del priority 50"),
        "no forwarding within the node": rule("iifname skiff0 oifname skiff0 drop", FORWARD),
        "the TTL is too low": rule("iifname skiff0 ip ttl set 1"),
        "payloads are corrupted": rule(f"ip daddr {PODS} ip protocol udp @th,64,16 set 0"),
    },
    "cannot reach cluster DNS": {
        "the gateway has no ARP": fault("ip link set skiff0 arp off", "ip link set skiff0 arp on"),
        "the gateway ignores ARP": fault(f"echo 8 > {ARP_IGNORE}", f"echo 0 > {ARP_IGNORE}"),
        "no DNS over UDP": rule("udp dport 53 drop"),
        "no DNS over TCP": rule("tcp dport 53 drop"),
    },
    "cannot reach the API server": {
        "connection tracking is off": rule("iifname skiff0 notrack"),
        "another program translates the Service address": api_at(1),
        "another TLS server answers for the API server": api_at(10250),
    },
    "cannot reach the Ingress proxy": {
        "the HTTPS port is filtered": rule("ip daddr $B tcp dport 443 drop"),
        "the Ingress proxy hangs": stopped_ingress_proxy,
    },
    "itself cannot reach its pods": {
        "the host may not connect to pods": rule(f"ip daddr {PODS} ct state new reject", OUTPUT)
    },
    "itself cannot reach pods on other nodes": {
        "the switch drops traffic from the host to pods": in_switch(f"ip saddr $B ip daddr {PODS} drop")
    },
}
DEFAULT_TIER = "no DNS over UDP", "the disk is read-only"


@pytest.mark.parametrize(
    "broken, warning",
    [
        pytest.param(broken, warning, id=name, marks=() if name in DEFAULT_TIER else pytest.mark.full)
        for warning, causes in FAULTS.items()
        for name, broken in causes.items()
    ],
)
def test_fault_is_reported_until_it_is_repaired(cluster, server, broken, warning):
    def reported():
        """A loaded machine can fail other probes too within the short timeout, which may change the wording."""
        output = server.skiff("status", "--probe-timeout", "1s").stdout
        assert not GREEN.search(output)
        return re.search("^! .*node b " + re.escape(warning), output, re.M)

    with broken(*cluster):
        wait_for("the warning", reported)
    wait_for_status(server, GREEN)


@pytest.mark.full
def test_node_with_a_read_only_disk_is_not_ready_until_it_is_repaired(cluster, server):
    with read_only("kubelet")(*cluster):
        node = server.api.wait("node", "b", lambda one: not is_ready(one) and one["spec"].get("taints"))
        assert "is read-only" in condition(node, "Ready")["message"]
        assert "is read-only" in server.skiff("status", "--probe-timeout", "1s").stdout
    wait_for_status(server, GREEN)


@pytest.mark.full
@pytest.mark.isolated
def test_node_whose_file_system_stops_writing_after_an_error_is_not_ready(tmp_path):
    """Recent kernels do not flag it as read-only."""
    server, agent = Cluster("--disable", "kubelet,network,proxy,dns,ingress", servers="a", agents="b")
    loop_disks.mount_new(tmp_path)
    agent.data = tmp_path / "skiff"
    agent.begin(*join_at(server.start(), new_token(server)), "--disable", "network,proxy,dns,ingress")
    server.api.wait_condition("node", "b")
    loop_disks.stop_writing(tmp_path)
    server.api.wait("node", "b", lambda one: "is read-only" in condition(one, "Ready")["message"])


@pytest.mark.full
def test_check_network_fails_too(cluster, server):
    with in_switch(f"ip saddr {PODS} drop")(*cluster):
        done = server.skiff("check", "network", "--probe-timeout", "1s", ok=False)
    assert done.returncode == 1 and "MISS  pods on node a cannot reach pods on other nodes" in done.stdout


def test_probes_leave_nothing_behind(cluster):
    a, b = cluster
    wait_for_status(a, GREEN)
    assert not a.shims() and not b.shims() and not os.listdir(b.data / "kubelet/pods")
    assert "skf" not in b.network.sh("ip link") and node_state.pod_groups(b.state) == 0
    wait_for("the end of their Services", lambda: "10.43.0.0 . " not in b.network.sh("nft list table ip skiff-proxy"))


def test_probes_need_authorization(cluster):
    def admits_what_it_could_not_test():
        output = run(*a.prefix, SKIFF, "status", "--kubeconfig", config, ok=False).stdout
        assert not GREEN.search(output)
        return "? node b was not tested" in output and "! node b" not in output

    a, b = cluster
    a.api.create(READER, binding("reader", "reader", "system:serviceaccount:default:default"))
    token = a.api.token("default")
    config = a.write("reader", kubeconfig(a.ip, a.data / "pki/ca.crt", token=token))
    wait_for("the reader's status", admits_what_it_could_not_test)
    kubelet = Api(f"https://{b.ip}:10250")
    kubelet.expect(401, "POST", "/test-pods")
    kubelet.as_user(token).expect(403, "POST", "/test-pods")


@pytest.mark.full
def test_probes_are_bounded_and_abandoned_ones_are_removed(cluster):
    a, b = cluster
    path = "/api/v1/nodes/b/proxy/test-pods"
    started = [a.api.expect(200, "POST", path) for _ in range(16)]
    a.api.expect(429, "POST", path)
    assert "? node b was not tested: too many" in a.skiff("status").stdout
    a.api.expect(400, "POST", f"{path}/{started[0]['id']}", {"probes": [{"kind": "tcpEcho"}]})
    b.kill()
    wait_for_kubelet(a, b.begin(*join_at(a)))
    wait_for("the removal of abandoned test pods", lambda: not b.shims())
    wait_for_status(a, GREEN)


def occupy(node, port):
    with node.network.entered():
        return socket.create_server(("", port))


@pytest.mark.full
def test_ingress_lists_only_nodes_that_serve_it(cluster):
    def wait_for_addresses(*wanted):
        def matches(ingress):
            return {a.ip, b.ip} & {entry["ip"] for entry in ingress["status"]["loadBalancer"]["ingress"]} == set(wanted)

        a.api.wait("ingress", "web", matches)

    a, b = cluster
    wait_for_addresses(a.ip, b.ip)
    a.api.delete("ingress", "web")
    wait_for("the port to close", lambda: ":80 " not in b.network.sh("ss -ltn"))
    with occupy(b, 80):
        a.api.create(INGRESS)
        wait_for_addresses(a.ip)
        wait_for_status(a, "! node b does not serve Ingresses or Gateways on port 80")
    wait_for_addresses(a.ip, b.ip)
    wait_for_status(a, GREEN)


@pytest.mark.full
def test_gateway_is_not_programmed_if_its_port_is_taken(cluster):
    def wait_for_listener(type, reason):
        def matches(gateway):
            return condition({"status": gateway["status"]["listeners"][0]}, type)["reason"] == reason

        return a.api.wait("gateway", "web", matches)

    a, b = cluster
    spec = {"gatewayClassName": "skiff", "listeners": [{"name": "http", "port": 8088, "protocol": "HTTP"}]}
    with occupy(a, 8088), occupy(b, 8088):
        a.api.create(manifest("Gateway", "web", "gateway.networking.k8s.io/v1", spec=spec))
        assert condition(wait_for_listener("Accepted", "PortUnavailable"), "Programmed")["status"] == "False"
    wait_for_listener("Programmed", "Programmed")
    wait_for_status(a, GREEN)
    a.api.delete("gateway", "web")


@pytest.mark.full
@pytest.mark.isolated
def test_agent_behind_nat_is_no_alarm(cluster, server):
    cluster.join(cluster.add(Agent, "c", behind_nat=True))
    assert "Note: node c is behind NAT" in wait_for_status(server, GREEN)
    own = cluster["c"].skiff("status").stdout
    assert not GREEN.search(own) and "run skiff status on a server" in own


def test_check_starts_a_container_and_removes_it(server):
    assert re.search("^ok +container: started", server.skiff("check", ok=False).stdout, re.M)
    wait_for("its removal", lambda: not list(pathlib.Path("/run").glob("skiff-check*")))
    # Every other requirement is met.
    inject = "strace -f -o /dev/null --trace=pivot_root --inject=pivot_root:error=EINVAL".split()
    inject += ["-E", "LSAN_OPTIONS=detect_leaks=0"]  # the leak check needs ptrace
    done = run(*inject, SKIFF, "check", "--data-dir", server.data, ok=False)
    assert done.returncode == 1 and re.search("^MISS +container: ", done.stdout, re.M)


@pytest.mark.isolated
def test_check_starts_a_container_beside_a_node_that_mounted_the_cgroups():
    machine = Machine("box")
    machine.shell("skiff server --node-name box")
    wait_for("the node's mounts", lambda: "/run/skiff/cgroup" in machine.shell("cat /proc/mounts"))
    assert re.search("^ok +container: started", machine.shell("skiff check || true"), re.M)
    assert "/run/skiff/cgroup" in machine.shell("cat /proc/mounts")


@pytest.mark.full
@pytest.mark.isolated
def test_a_stopped_server_is_not_blamed_on_firewalls():
    servers = Cluster().start()
    leader = servers.leader()
    other = next(server for server in servers if server is not leader)
    wait_for_status(other, GREEN)
    leader.stop()
    output = wait_for_status(other, f"! server {leader.name} is unhealthy")
    assert f"cannot reach the API server ({leader.ip}:" not in output
