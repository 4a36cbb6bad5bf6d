"""skiff's own ports, Ingresses, Gateways, Services and host ports: whoever has a port of the node keeps it, and the next one waits."""
import socket

import pytest

from api import Api
from common import sh, wait_equal, wait_for
from ingress_fixtures import addresses_of, gateway, ingress, status
from manifests import PORT, busybox_pod, service
from networks import EXTERNAL, NODE, Network, add_uplink
from nodes import Server

SITE = ingress("site", backend="web", ingress_class=None)


@pytest.fixture(scope="module")
def external():
    return add_uplink()


@pytest.fixture(scope="module")
def server(external):
    server = Server("--service-node-port-range", "1-32767", name="node").start_node()
    server.run_pods(web="web")
    return server


@pytest.fixture
def api(server):
    """Frees all ports after the test."""
    api = server.api
    yield api
    for kind, kept in {"ingress": None, "gateway": None, "service": "kubernetes", "pod": "web"}.items():
        api.delete(kind, *(name for name in api.names(kind) if name != kept))
    api.wait("node", "node", lambda node: not reserved(node, "load-balancers") and not reserved(node, "ingress"))


@pytest.fixture
def victim(server, api, external):
    """A pod with a Service that has the node port 30080."""
    api.create(service("victim", "victim", [{"port": PORT, "nodePort": 30080}], type="NodePort"))
    (pod,) = server.run_pods(victim="victim")
    wait_equal(lambda: external.get(NODE, 30080), "victim")
    return pod


def balancer(name, port):
    return service(name, "web", [{"port": port}], type="LoadBalancer", allocateLoadBalancerNodePorts=False)


def pod_with_host_port(name, port, **spec):
    return busybox_pod(name, container={"ports": [{"containerPort": PORT, "hostPort": port}]}, **spec)


def ingress_answers(external, port=80):
    with external.entered():
        return status(NODE, to=(NODE, port)) == 404


def reserved(node, owner):
    return node["metadata"]["annotations"].get(f"reserved-ports.skiff.io/{owner}", "")


def wait_for_rules(api, external, port):
    """Rules are written in order, so all earlier ones are in place once a new one works."""
    api.create(service("marker", "web", [{"port": port}], externalIPs=[NODE]))
    wait_equal(lambda: external.get(NODE, port), "web")


def test_the_api_server_keeps_its_port(api, external):
    api.create(
        balancer("on-api", 6443),
        service("by-node-port", "web", [{"port": 1, "nodePort": 6443}], type="NodePort"),
        service("by-address", "web", [{"port": 6443}], externalIPs=[NODE]),
        pod_with_host_port("scheduled", 6443),
    )
    api.wait_event("scheduled", text="didn't have free ports")
    for name in "on-api", "by-node-port", "by-address":
        api.wait_event(name, text="TCP/6443 is reserved by skiff (api-server)")
    api.create(pod_with_host_port("assigned", 6443, nodeName="node"))
    api.wait_ready("assigned")
    # Rules are written in order, so those of the others are in place once this one works.
    api.create(balancer("marker", 85))
    wait_equal(lambda: external.get(NODE, 85), "web")
    Api(f"https://{NODE}:6443", api.tls, network=external).text("/version")
    assert not addresses_of(api.get("service", "on-api"))


def test_external_ips_take_nothing_that_has_an_owner(api, external, victim):
    second, cluster_ip = "198.51.100.9", api.get("service", "victim")["spec"]["clusterIP"]
    sh(f"ip address add {second}/24 dev uplink")
    ports = [{"name": f"p{port}", "port": port} for port in (443, 6443, PORT, 30080)]
    api.create(service("a-thief", "web", ports, externalIPs=["10.43.0.1", cluster_ip, victim.ip, second, EXTERNAL]))
    wait_for_rules(api, external, 82)
    wait_equal(lambda: external.get(second, 443), "web")
    owned = ("10.43.0.1", 443), (second, 6443), (EXTERNAL, 6443), (cluster_ip, PORT), (victim.ip, PORT), (second, 30080)
    assert not [target for target in owned if Network().get(*target) == "web"]


def test_host_ports_take_nothing_that_has_an_owner(server, api, external, victim):
    owned = (NODE, 30080), ("10.43.0.1", 443), (EXTERNAL, PORT)
    ports = [{"containerPort": PORT, "hostIP": ip, "hostPort": port} for ip, port in (*owned, (NODE, 83))]
    server.run_pods(thief=("thief", ports))
    wait_equal(lambda: external.get(NODE, 83), "thief")
    assert not [target for target in owned if Network().get(*target) == "thief"]
    api.delete("service", "victim")
    wait_equal(lambda: external.get(NODE, 30080), "thief")


def test_a_daemon_of_the_host_keeps_its_port(api, external):
    with socket.create_server(("", 22)):
        api.create(balancer("ssh", 22))
        api.wait("service", "ssh", addresses_of)
        wait_for_rules(api, external, 84)
        assert external.get(NODE, 22) != "web"
        virtual, ports = "198.51.100.10", [{"port": 22, "nodePort": 30022}]
        sh(f"ip address add {virtual}/32 dev uplink")
        api.create(service("git", "web", ports, type="LoadBalancer", loadBalancerClass="a.test/vip"))
        api.patch("service", "git", {"status": {"loadBalancer": {"ingress": [{"ip": virtual}]}}}, subresource="status")
        wait_equal(lambda: external.get(virtual, 22), "web")
    api.delete("service", "marker", "git")
    wait_equal(lambda: external.get(NODE, 22), "web")


def test_the_pod_network_keeps_its_port(api):
    api.create(service("vxlan", "web", [{"port": 8472, "protocol": "UDP", "nodePort": 30472}], type="LoadBalancer"))
    api.wait_event("vxlan", text="UDP/8472 is reserved by skiff (pod-network)")


def test_host_ports_and_load_balancers_wait_for_each_other(api, external):
    api.create(balancer("web", 81))
    api.wait("node", "node", lambda node: reserved(node, "load-balancers") == "TCP/81")
    wait_equal(lambda: external.get(NODE, 81), "web")
    api.create(pod_with_host_port("late", 81))
    api.wait_event("late", text="didn't have free ports")
    api.delete("service", "web")
    api.wait_ready("late")
    api.create(balancer("web", 81))
    api.wait_event("web", text="TCP/81 is a host port of pod default/late")
    assert not addresses_of(api.get("service", "web"))
    api.delete("pod", "late")
    wait_equal(lambda: external.get(NODE, 81), "web")


def test_a_load_balancer_waits_for_the_ingress(server, api, external):
    api.create(SITE)
    api.wait("node", "node", lambda node: "TCP/80" in reserved(node, "ingress"))
    wait_for("the Ingress", lambda: ingress_answers(external))
    api.create(balancer("nginx", 80), service("thief", "web", [{"port": 80}], externalIPs=[NODE]))
    for name in "nginx", "thief":
        api.wait_event(name, text="TCP/80 is reserved by skiff (ingress)")
    server.restart()
    api.create(balancer("marker", 86))
    wait_equal(lambda: external.get(NODE, 86), "web")
    wait_for("the Ingress after a restart", lambda: ingress_answers(external))
    assert not addresses_of(api.get("service", "nginx"))
    api.delete("service", "thief")
    api.delete("ingress", "site")
    wait_equal(lambda: external.get(NODE, 80), "web")


def test_an_ingress_and_a_gateway_wait_for_a_load_balancer(api, external):
    api.create(balancer("nginx", 80), balancer("web", 81))
    for name, port in ("nginx", 80), ("web", 81):
        api.wait("service", name, addresses_of)
        wait_equal(lambda: external.get(NODE, port), "web")
    api.create(SITE)
    api.wait_event("site", text="port 80 is in use by Service default/nginx")
    api.wait("ingress", "site", lambda one: not addresses_of(one))
    api.create(gateway("g", {"port": 81}))
    api.wait("gateway", "g", lambda one: "in use by Service default/web" in str(one))
    for port in 80, 81:
        assert external.get(NODE, port, timeout=10) == "web"
    api.delete("service", "nginx", "web")
    wait_for("both", lambda: ingress_answers(external) and ingress_answers(external, 81))
    api.wait("ingress", "site", lambda one: addresses_of(one) == [NODE])
