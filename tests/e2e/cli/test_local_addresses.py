"""The addresses that the API of a local cluster shows lead to their objects, with and without root. The sandbox is the host."""
import os
import pathlib
import signal
import socket
import threading

import pytest

from common import run, sh, wait_for
from local_clusters import LocalUser, fetch
from manifests import PORT, busybox_pod, demo_pod, manifest, service
from networks import EXTERNAL, NODE, add_uplink, connects, exchange
from pods import python_pod, start_pods

pytestmark = pytest.mark.long
UID = 12357
NETWORKING = "networking.k8s.io/v1"
IS_DEFAULT = "ingressclass.kubernetes.io/is-default-class"
ECHO = "import socket; s = socket.socket(2, 2); s.bind(('', 8080))\nwhile True: s.sendto(*s.recvfrom(65535))"


def python(api, program):
    return api.exec("client", "/usr/bin/python3", "-c", program).stdout


def balancer(name, app, port, protocol="TCP", **spec):
    return service(name, app, [{"port": port, "protocol": protocol}], type="LoadBalancer", **spec)


def published(api, name, kind="service"):
    """Waits for the first entry of status.loadBalancer.ingress."""
    found = api.wait(kind, name, lambda one: one["status"]["loadBalancer"].get("ingress"))
    return found["status"]["loadBalancer"]["ingress"][0]


def node_ip(api, name):
    return api.get("node", name)["status"]["addresses"][0]["address"]


def wget(api, pod, address, port):
    return api.sh(pod, f"busybox timeout 3 wget -qO- http://{address}:{port}/ 2>&1", ok=False).strip()


def answers(address, port, name):
    wait_for(f"{name} at {address}:{port}", lambda: fetch(port, address=address) == name)


def answers_inside(api, address, port, name):
    for pod in "client", "on-node":
        wait_for(f"{name} at {address}:{port} in {pod}", lambda: wget(api, pod, address, port) == name)


def host_state():
    return sh("ip -o link | cut -d: -f2; ip -4 -o address | cut -d' ' -f2-7; ip -4 route; nft list ruleset")


@pytest.fixture(scope="module")
def external():
    """A neighbor of the host that returns each datagram to port 7."""
    network = add_uplink()
    server = network.udp()
    server.bind((EXTERNAL, 7))

    def echo():
        while True:
            server.sendto(*server.recvfrom(65535))

    threading.Thread(target=echo, daemon=True).start()
    return network


class Clusters:
    """The tests for both kinds of user. The cluster "one" has two nodes; "two" listens on all addresses of the host."""

    uid = 0

    @pytest.fixture(scope="class")
    def user(self, external):
        before = host_state()
        user = LocalUser(self.uid)
        user.skiff("up two --address 0.0.0.0")
        assert "overlaps" not in user.skiff("up one --nodes 2").stderr
        user.load()
        start_pods(user.api("two"), demo_pod("other"))
        pods = demo_pod("a", nodeName="node-1"), demo_pod("b", nodeName="node-2")
        clients = python_pod("client", nodeName="node-2"), busybox_pod("on-node", hostNetwork=True, nodeName="node-2")
        start_pods(user.api("one"), *pods, *clients)
        yield user
        user.skiff("down --all")
        assert host_state() == before

    @pytest.fixture(scope="class")
    def api(self, user):
        return user.api("one")

    def test_load_balancers_share_a_port(self, user, api):
        user.api("two").create(balancer("other", "other", 5678))
        assert user.port("two", "default/other:5678")
        answers("127.0.0.1", 5678, "other")
        api.create(balancer("a", "a", 5678), balancer("b", "b", 5678, externalTrafficPolicy="Local"))
        answers(published(user.api("two"), "other")["ip"], 5678, "other")
        addresses = {name: published(api, name)["ip"] for name in "ab"}
        for name, address in addresses.items():
            answers(address, 5678, name)
            answers_inside(api, address, 5678, name)
        api.delete("service", "a", "b")
        wait_for("a closed port", lambda: fetch(5678, address=addresses["a"]) == 0)
        user.api("two").delete("service", "other")

    def test_a_load_balancer_has_udp_ports_and_a_chosen_address(self, api):
        start_pods(api, python_pod("echo", f'exec /usr/bin/python3 -c "{ECHO}"'))
        api.create(balancer("echo", "echo", 7004, "UDP", loadBalancerIP="192.0.2.9"))
        api.wait_event("echo", "SettingsIgnored")
        chosen = published(api, "echo")["ip"].rpartition(".")[0] + ".200"
        api.patch("service", "echo", {"spec": {"loadBalancerIP": chosen}})
        wait_for("the chosen address", lambda: published(api, "echo")["ip"] == chosen)
        wait_for("an echo", lambda: exchange(socket.socket(type=socket.SOCK_DGRAM), (chosen, 7004), b"hi") == b"hi")
        api.patch("service", "echo", {"spec": {"type": "ClusterIP"}})
        api.wait("service", "echo", lambda one: not one["metadata"].get("finalizers"))

    def test_the_ingress_gives_way_to_a_controller_for_kind(self, user, api):
        def ingress(name):
            backend = {"service": {"name": "web", "port": {"number": 80}}}
            return api.create(manifest("Ingress", name, NETWORKING, spec={"defaultBackend": backend}))["spec"]

        def is_default():
            return api.get("ingressclass", "skiff")["metadata"].get("annotations", {}).get(IS_DEFAULT) == "true"

        def answers_at(entry, name):
            assert self.uid != 0 or "ports" not in entry
            answers(entry["ip"], entry.get("ports", [{"port": 80}])[0]["port"], name)
            answers_inside(api, entry["ip"], 80, name)

        localhost = user.port("one", "ingress:http")
        api.create(service("web", "a", [{"port": 80}]))
        assert ingress("early")["ingressClassName"] == "skiff"
        wait_for("the host's ports", lambda: self.uid == 0 or "ports" in published(api, "early", "ingress"))
        answers_at(published(api, "early", "ingress"), "a")
        api.create(balancer("b", "b", 80), balancer("controller", "controller", 80))
        answers_at(published(api, "b"), "b")
        assert fetch(localhost) == "a"

        api.create(manifest("IngressClass", "nginx", NETWORKING, spec={"controller": "k8s.io/ingress-nginx"}))
        ports = {"ports": [{"containerPort": PORT, "hostPort": 80}]}
        start_pods(api, demo_pod("controller", ports, nodeSelector={"kubernetes.io/hostname": "node-1"}))
        answers("127.0.0.1", localhost, "controller")
        answers_at(published(api, "controller"), "controller")
        answers_inside(api, node_ip(api, "node-1"), 80, "controller")
        wait_for("no default class", lambda: not is_default())
        assert "ingressClassName" not in ingress("late")

        api.delete("ingressclass", "nginx")
        api.delete("pod", "controller")
        wait_for("the default class", is_default)
        answers("127.0.0.1", localhost, "a")
        api.delete("service", "b", "controller", "web")
        api.delete("ingress", "early", "late")

    def test_udp_leaves_the_cluster(self, api):
        # One port has two destinations. The second datagram is fragmented, and the third one is segmented (UDP_SEGMENT).
        program = f"""import socket
s = socket.socket(2, 2); s.settimeout(20)
s.sendto(b"?", ("{EXTERNAL}", {PORT})); print(s.recvfrom(9999))
s.sendto(b"x" * 5000, ("{EXTERNAL}", 7)); data, source = s.recvfrom(9999); print(len(data), source)
s.setsockopt(17, 103, 1000); s.sendto(b"x" * 2500, source); print([len(s.recv(9999)) for _ in range(3)])"""
        expected = [f"(b'external', ('{EXTERNAL}', {PORT}))", f"5000 ('{EXTERNAL}', 7)", "[1000, 1000, 500]"]
        assert python(api, program).splitlines() == expected

    def test_udp_does_not_reach_the_hosts_loopback_interface(self, api):
        with socket.socket(type=socket.SOCK_DGRAM) as server:
            server.bind(("0.0.0.0", 7007))
            server.settimeout(30)
            names = "host.skiff.internal", NODE
            python(api, f"import socket\nfor n in {names}: socket.socket(2, 2).sendto(n.encode(), (n, 7007))")
            assert server.recv(100).decode() == NODE

    def test_ping_leaves_the_cluster(self, api):
        # Without that setting, only root can send pings.
        pathlib.Path("/proc/sys/net/ipv4/ping_group_range").write_text(f"{UID} {UID}")
        for host, size in (EXTERNAL, 56), (EXTERNAL, 1001), ("host.skiff.internal", 56):
            assert " 0% packet loss" in api.sh("client", f"busybox ping -c 1 -W 20 -s {size} {host}")
        assert "100% packet loss" in api.sh("client", "busybox ping -c 1 -W 1 198.51.100.9", ok=False)

    @pytest.mark.full
    def test_a_clone_has_other_addresses_and_keeps_them(self, user, api):
        api.create(balancer("kept", "b", 7010))
        original = published(api, "kept")["ip"]
        user.skiff("clone one copy")
        wait_for("another address", lambda: published(user.api("copy"), "kept")["ip"] != original)
        copy = published(user.api("copy"), "kept")["ip"]
        assert node_ip(user.api("copy"), "node-2") != node_ip(api, "node-2")
        assert wget(user.api("copy"), "client", copy, 7010) == "b"
        for line in "stop copy", "up third", "reset copy":
            user.skiff(line)
        assert published(user.api("copy"), "kept")["ip"] == copy
        answers(copy, 7010, "b")
        user.skiff("down copy third")


class TestRootless(Clusters):
    uid = UID

    def test_a_privileged_port_moves_only_on_the_host(self, user, api):
        api.create(service("low", "a", [{"name": "x", "port": 81}, {"name": "y", "port": 9081}], type="LoadBalancer"))
        entry = published(api, "low")
        assert [port["port"] for port in entry["ports"]] == [9082, 9081]
        api.wait_event("low", "PortMoved", f"port 81/TCP is at {entry['ip']}:9082")
        answers(entry["ip"], 9082, "a")
        answers_inside(api, entry["ip"], 81, "a")
        assert api.sh("client", "cat /proc/sys/net/ipv4/conf/eth0/route_localnet").strip() == "0"

    def test_the_host_can_allow_low_ports(self, api, request):
        setting = pathlib.Path("/proc/sys/net/ipv4/ip_unprivileged_port_start")  # of the sandbox's network
        request.addfinalizer(lambda: setting.write_text("1024"))
        setting.write_text("80")
        api.create(balancer("allowed", "a", 82))
        assert "ports" not in published(api, "allowed")
        answers(published(api, "allowed")["ip"], 82, "a")

    def test_a_closed_port_does_not_lead_to_a_cluster_that_listens_on_all_addresses(self, user, api):
        api.create(balancer("narrow", "a", 7020))
        user.api("two").create(balancer("wide", "other", 7021))
        answers("127.0.0.9", 7021, "other")
        assert fetch(7021, address=published(api, "narrow")["ip"]) == 0


class TestRoot(Clusters):
    def test_nodes_are_reachable(self, user, api):
        for cluster, name in ("one", "a"), ("two", "other"):
            user.api(cluster).create(service("np", name, [{"port": 80, "nodePort": 30500}], type="NodePort"))
        start_pods(api, demo_pod("hp", {"ports": [{"containerPort": PORT, "hostPort": 81}]}, nodeName="node-2"))
        answers(node_ip(api, "node-2"), 30500, "a")
        answers(node_ip(api, "node-2"), 81, "hp")
        answers(node_ip(user.api("two"), "node-1"), 30500, "other")

    def test_the_link_carries_only_the_hosts_own_connections(self, api, external):
        node = node_ip(api, "node-1")
        host = run("ip", "route", "get", node).stdout.split("src ")[1].split()[0]
        with socket.create_server((host, 0)) as server, socket.socket(type=socket.SOCK_DGRAM) as datagrams:
            assert "refused" in wget(api, "on-node", host, server.getsockname()[1])
            datagrams.bind(("0.0.0.0", 7008))
            datagrams.settimeout(30)
            python(api, f"import socket\nfor n in {host, NODE}: socket.socket(2, 2).sendto(n.encode(), (n, 7008))")
            assert datagrams.recv(100).decode() == NODE
        pathlib.Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        external.sh(f"ip route add {node} via {NODE}")
        socket.create_connection((node, 10250), 30).close()
        assert not connects(external, node, 10250)

    def test_a_killed_supervisor_leaves_no_link(self, user):
        before = host_state()
        sh("ip route add 10.41.6.0/24 dev lo")  # what the third cluster would have
        user.skiff("up killed")
        address = node_ip(user.api("killed"), "node-1")
        assert address == "10.41.8.1"
        sh("ip route delete 10.41.6.0/24")
        os.kill(int(run("pgrep", "-f", f"keep {user.clusters}/killed").stdout.split()[0]), signal.SIGKILL)
        wait_for("the link to go", lambda: host_state() == before)
        user.skiff("start killed")
        assert node_ip(user.api("killed"), "node-1") == address
        user.skiff("down killed")
        assert host_state() == before
