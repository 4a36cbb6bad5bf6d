"""Local clusters with IPv6, and clusters that reach each other, with and without root. The sandbox is the host."""
import pathlib
import socket

import pytest

from api import Api
from common import run, sh, wait_for
from local_clusters import KindUser, LocalUser, fetch
from manifests import PORT, busybox_pod, demo_pod, manifest, service
from networks import Network, add_uplink, connects
from pods import python_pod, start_pods

pytestmark = pytest.mark.long
UID = 12361
HOST, OUTSIDE = "2001:db8::1", "2001:db8::2"
HOST_IN_CLUSTER = "fd00:41:0:1::1"
# Prints the reply to one TCP connection or UDP datagram, or the name of the error.
ASK = """import socket, sys
kind, host, port = sys.argv[1:]
try:
    kind = socket.SOCK_DGRAM if kind == "udp" else socket.SOCK_STREAM
    family, _, _, _, to = socket.getaddrinfo(host, port, type=kind)[0]
    s = socket.socket(family, kind); s.settimeout(2); s.connect(to)
    s.send(b"?" * (kind == socket.SOCK_DGRAM)); print(s.recv(99).decode())
except OSError as problem:
    print(type(problem).__name__)"""
ECHO = "import socket; s = socket.socket(10, 2); s.bind(('', 8080))\nwhile True: s.sendto(*s.recvfrom(65535))"


def ask(api, kind, host, port):
    return api.exec("client", "/usr/bin/python3", "-c", ASK, kind, host, str(port)).stdout.strip()


def wget(api, host, port):
    url = f"http://[{host}]:{port}/" if ":" in host else f"http://{host}:{port}/"
    return api.sh("client", f"busybox timeout 3 wget -qO- {url} 2>&1", ok=False).strip()


def reaches(api, host, port, name):
    wait_for(f"{name} at {host}, port {port}", lambda: wget(api, host, port) == name)


def host_reaches(host, port, name):
    wait_for(f"{name} at {host}, port {port}", lambda: fetch(port, address=host) == name)


def node_ips(api, name):
    return [one["address"] for one in api.get("node", name)["status"]["addresses"] if one["type"] == "InternalIP"]


def balancer_ips(api, name):
    found = api.wait("service", name, lambda one: one["status"]["loadBalancer"].get("ingress"))
    return [entry["ip"] for entry in found["status"]["loadBalancer"]["ingress"]]


def families(addresses):
    return [6 if ":" in address else 4 for address in addresses]


@pytest.fixture(scope="module")
def external():
    network = add_uplink()
    Network().add_address("uplink", HOST + "/64")
    network.add_address("eth0", OUTSIDE + "/64")
    sh(f"ip -6 route add default via {OUTSIDE}")
    pathlib.Path("/proc/sys/net/ipv4/ping_group_range").write_text(f"{UID} {UID}")  # of the sandbox's network
    return network


class Clusters:
    """The cluster "hub" has both families and two nodes. The cluster "spoke" has only IPv6, and is made by kind."""

    uid = 0

    @pytest.fixture(scope="class")
    def user(self, external):
        user = KindUser(self.uid)
        config = "{kind: Cluster, apiVersion: kind.x-k8s.io/v1alpha4, networking: {ipFamily: ipv6}}"
        user.kind("create cluster --name spoke --config -", input=config)
        user.load()
        user.skiff("up hub --nodes 2 --ip-family dual")
        user.load()
        echo = python_pod("echo", f'exec /usr/bin/python3 -c "{ECHO}"', nodeName="node-2")
        start_pods(user.api("hub"), demo_pod("web", nodeName="node-2"), python_pod("client", nodeName="node-1"), echo)
        start_pods(user.kind_api("spoke"), demo_pod("app"), python_pod("client"))
        both = {"type": "LoadBalancer", "ipFamilyPolicy": "RequireDualStack"}
        user.api("hub").create(
            service("web", "web", [{"port": 7100, "nodePort": 30100}], **both),
            service("echo", "echo", [{"port": 7101, "protocol": "UDP"}], **both),
        )
        user.kind_api("spoke").create(service("app", "app", [{"port": 7102}], type="LoadBalancer"))
        yield user
        user.skiff("down --all")

    @pytest.fixture(scope="class")
    def hub(self, user):
        return user.api("hub")

    @pytest.fixture(scope="class")
    def spoke(self, user):
        return user.kind_api("spoke")

    def test_pods_and_services_have_both_families(self, user, hub):
        pods = [one["ip"] for one in hub.get("pod", "web")["status"]["podIPs"]]
        for addresses, port in (
            (pods, PORT),
            (hub.get("service", "web")["spec"]["clusterIPs"], 7100),
            (node_ips(hub, "node-2"), 30100),
            (balancer_ips(hub, "web"), 7100),
        ):
            assert families(addresses) == [4, 6]
            for address in addresses:
                reaches(hub, address, port, "web")
                if self.uid == 0 and port != PORT and "41" in address[:7]:
                    host_reaches(address, port, "web")
        assert "cannot be changed" in user.refused("up hub --ip-family ipv4")

    def test_the_host_reaches_a_service_and_an_ingress_of_ipv6(self, user, hub):
        hub.create(service("six", "web", [{"port": 80, "nodePort": 30106}], type="NodePort", ipFamilies=["IPv6"]))
        backend = {"service": {"name": "six", "port": {"number": 80}}}
        hub.create(manifest("Ingress", "six", "networking.k8s.io/v1", spec={"defaultBackend": backend}))
        reaches(hub, "six", 80, "web")
        for address in "127.0.0.1", "::1":
            host_reaches(address, user.port("hub", "default/six:80"), "web")
            host_reaches(address, user.port("hub", "ingress:http"), "web")
        assert fetch(user.port("hub", "*.svc.localhost"), Host="six.default.svc.localhost") == "web"

    def test_a_cluster_has_only_ipv6(self, spoke):
        assert families(node_ips(spoke, "spoke-control-plane") + balancer_ips(spoke, "app")) == [6, 6]
        assert [one["ip"][:12] for one in spoke.get("pod", "app")["status"]["podIPs"]] == ["fd00:10:244:"]
        reaches(spoke, "app", 7102, "app")
        reaches(spoke, balancer_ips(spoke, "app")[0], 7102, "app")
        assert "400 Bad Request" in wget(spoke, "kubernetes", 443)

    def test_ipv6_leaves_the_cluster(self, hub, spoke):
        for api in hub, spoke:
            for kind in "tcp", "udp":
                wait_for(f"a reply over {kind}", lambda: ask(api, kind, OUTSIDE, PORT) == "external")
            assert ask(api, "tcp", OUTSIDE, 9) == "ConnectionRefusedError"
            assert " 0% packet loss" in api.sh("client", f"busybox ping -c 1 -W 20 -s 999 {OUTSIDE}")

    def test_the_hosts_loopback_interface_stays_closed(self, user, spoke):
        with socket.create_server(("::1", 0), family=socket.AF_INET6) as server:
            port = server.getsockname()[1]
            assert ask(spoke, "tcp", "host.skiff.internal", port) == "ConnectionRefusedError"
            user.skiff(f"up spoke --allow-host-ports {port}")
            wait_for("an open port", lambda: ask(spoke, "tcp", "host.skiff.internal", port) == "TimeoutError")
        with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as server:
            server.bind(("::", 7107))
            server.settimeout(30)
            send = f"for n in {HOST_IN_CLUSTER, HOST}: socket.socket(10, 2).sendto(n.encode(), (n, 7107))"
            spoke.exec("client", "/usr/bin/python3", "-c", "import socket\n" + send)
            assert server.recv(100).decode() == HOST

    def test_clusters_reach_each_other_only_in_one_network(self, user, hub, spoke):
        node, app = node_ips(hub, "node-2")[1], balancer_ips(spoke, "app")[0]
        echo = balancer_ips(hub, "echo")[1]

        def are_apart():
            return ask(spoke, "tcp", node, 30100) == ask(hub, "tcp", app, 7102) == "ConnectionRefusedError"

        assert are_apart()
        user.skiff("up hub --network one")
        user.skiff("up spoke --network two")
        assert are_apart()
        assert ask(spoke, "udp", echo, 7101) == "TimeoutError"
        assert "https://[fd00:41:" in user.skiff("up spoke --network one").stdout
        reaches(spoke, node, 30100, "web")
        reaches(hub, app, 7102, "app")
        wait_for("an echo", lambda: ask(spoke, "udp", echo, 7101) == "?")
        internal = user.write("internal", user.kind("get kubeconfig --name spoke --internal").stdout)
        listed = user.skiff("connect --cluster hub --", user.binary, "kubectl", "--kubeconfig", internal, "get", "pods")
        assert "app " in listed.stdout
        user.skiff("up hub --network none")
        wait_for("closed ports", are_apart)

    def test_a_new_cluster_of_ipv4_joins_through_the_variable(self, user, hub):
        user.skiff("up hub --network three")
        user.kind("create cluster", env={**user.env, "SKIFF_NETWORK": "three"})
        user.load()
        api = user.kind_api("kind")
        start_pods(api, busybox_pod("client"))
        reaches(api, balancer_ips(hub, "web")[0], 7100, "web")
        reaches(api, node_ips(hub, "node-1")[0], 30100, "web")
        user.skiff("up hub --network none")
        user.kind("delete cluster")


class TestRootless(Clusters):
    uid = UID

    @pytest.mark.full
    def test_another_user_cannot_join(self, user, hub):
        other = LocalUser(0)
        other.skiff("up --network one")
        user.skiff("up hub --network one")
        port = int(other.listed()["default"]["server"].rpartition(":")[2])
        assert ask(hub, "tcp", node_ips(other.api(), "node-1")[0], port) == "ConnectionRefusedError"
        user.skiff("up hub --network none")
        other.skiff("down")


@pytest.mark.full
class TestRoot(Clusters):
    def test_the_link_carries_only_the_hosts_own_connections(self, hub, external):
        node = node_ips(hub, "node-1")[1]
        host = run("ip", "route", "get", node).stdout.split("src ")[1].split()[0]
        with socket.create_server((host, 0), family=socket.AF_INET6) as server:
            assert ask(hub, "tcp", host, server.getsockname()[1]) == "ConnectionRefusedError"
        pathlib.Path("/proc/sys/net/ipv6/conf/all/forwarding").write_text("1")  # of the sandbox's network
        external.sh(f"ip route add {node} via {HOST}")
        socket.create_connection((node, 10250), 30).close()
        assert not connects(external, node, 10250)


@pytest.mark.full
def test_nodes_of_ipv6_join_a_cluster_of_skiff_up(external):
    user = LocalUser(UID)
    ranges = "--cluster-cidr 10.50.0.0/16 --service-cidr 10.51.0.0/16"
    assert "--cluster-cidr is ipv4" in user.refused("up --ip-family dual -- " + ranges)
    user.skiff("up --ip-family ipv6 --nodes 2")
    api = Api.from_kubeconfig(user.config, "skiff")
    start_pods(api, demo_pod("web", {"ports": [{"containerPort": PORT, "hostPort": 7110}]}, nodeName="node-2"))
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    api.create(service("web", "web", [{"port": 80}]))
    api.create(manifest("Ingress", "web", "networking.k8s.io/v1", spec={"defaultBackend": backend}))
    for name in "pod/default/web:7110", "ingress:http":
        host_reaches("127.0.0.1", user.port("default", name), "web")
    user.skiff("down")
