"""skiff's own ports, Ingresses, Gateways, Services and host ports: whoever has a port of the node keeps it, and the next one waits."""
import http.client
import json
import socket
import sys

import harness
from harness import check, wait_for
from node_network import EXTERNAL, IMAGE, NODE, PORT, Node, service

harness.fetch_kubectl()
harness.enter_namespace()
node = Node(["--service-node-port-range", "1-32767"])


def events(name):
    listed = node.json("get", "events", "--field-selector", f"involvedObject.name={name}")["items"]
    return "\n".join(f"{e['reason']}: {e['message']}" for e in listed)


def has_event(name, text):
    wait_for(f"an Event of {name} with {text}", lambda: text in events(name))


def addresses(kind, name):
    return [a["ip"] for a in node.json("get", kind, name)["status"]["loadBalancer"].get("ingress", [])]


def balancer(name, port):
    node.apply(service(name, "web", [{"port": port}], type="LoadBalancer", allocateLoadBalancerNodePorts=False))


def pod_with_host_port(name, port, **spec):
    container = {"name": "main", "image": IMAGE, "ports": [{"containerPort": PORT, "hostPort": port}]}
    spec = {"terminationGracePeriodSeconds": 0, "containers": [container], **spec}
    node.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})


def ingress_answers(port=80):
    with node.external.entered():
        try:
            return harness.http_get(NODE, port)[0] == 404
        except (OSError, http.client.HTTPException):
            return False


def create_ingress():
    node.kubectl("create", "ingress", "site", "--rule=site.test/*=web:80")


def reserved(owner):
    return node.json("get", "node", "node")["metadata"]["annotations"].get(f"reserved-ports.skiff.io/{owner}", "")


def the_api_server_keeps_its_port():
    node.start()
    node.run_pods(web="web")
    balancer("on-api", 6443)
    node.apply(service("by-node-port", "web", [{"port": 1, "nodePort": 6443}], type="NodePort"))
    node.apply(service("by-address", "web", [{"port": 6443}], externalIPs=[NODE]))
    pod_with_host_port("scheduled", 6443)
    pod_with_host_port("assigned", 6443, nodeName="node")
    for name in "on-api", "by-node-port", "by-address":
        has_event(name, "TCP/6443 is reserved by skiff (api-server)")
    has_event("scheduled", "didn't have free ports")
    node.kubectl("wait", "pod/assigned", "--for=condition=Ready", "--timeout=90s")
    # Rules are written in order, so those of the others are in place once this one works.
    balancer("web", 81)
    wait_for("a load balancer", lambda: node.external.get(NODE, 81) == "web")
    node.external.sh(f"curl -sSk https://{NODE}:6443/version")
    assert not addresses("service", "on-api"), "the Service has an address"
    node.kubectl(
        "delete", "pods,services", "on-api", "by-node-port", "by-address", "scheduled", "assigned", "--ignore-not-found"
    )


def wait_for_rules(port):
    """Rules are written in order, so all earlier ones are in place once a new one works."""
    node.apply(service("marker", "web", [{"port": port}], externalIPs=[NODE]))
    wait_for("the rules", lambda: node.external.get(NODE, port) == "web")


def external_ips_take_nothing_that_has_an_owner():
    second = "198.51.100.9"
    node.host.sh(f"ip address add {second}/24 dev uplink")
    node.run_pods(victim="victim")
    victim = node.pods["victim"].ip
    node.apply(service("victim", "victim", [{"port": PORT, "nodePort": 30080}], type="NodePort"))
    wait_for("the node port", lambda: node.external.get(NODE, 30080) == "victim")
    cluster_ip = node.json("get", "service", "victim")["spec"]["clusterIP"]
    ports = [{"name": f"p{port}", "port": port} for port in (443, 6443, PORT, 30080)]
    node.apply(service("a-thief", "web", ports, externalIPs=["10.43.0.1", cluster_ip, victim, second, EXTERNAL]))
    wait_for_rules(82)
    owned = ("10.43.0.1", 443), (second, 6443), (EXTERNAL, 6443), (cluster_ip, PORT), (victim, PORT), (second, 30080)
    taken = [target for target in owned if node.host.get(*target) == "web"]
    assert not taken, f"an external IP has taken {taken}"
    wait_for("a port without an owner", lambda: node.external.get(second, 443) == "web")
    node.kubectl("delete", "service", "a-thief")


def host_ports_take_nothing_that_has_an_owner():
    owned = (NODE, 30080), ("10.43.0.1", 443), (EXTERNAL, PORT)
    ports = [{"containerPort": PORT, "hostIP": ip, "hostPort": port} for ip, port in (*owned, (NODE, 83))]
    node.run_pods(thief=("thief", ports))
    wait_for("a port without an owner", lambda: node.external.get(NODE, 83) == "thief")
    taken = [target for target in owned if node.host.get(*target) == "thief"]
    assert not taken, f"a host port has taken {taken}"
    node.kubectl("delete", "service", "victim")
    wait_for("the port that has become free", lambda: node.external.get(NODE, 30080) == "thief")
    node.kubectl("delete", "pods", "thief", "victim")


def a_daemon_of_the_host_keeps_its_port():
    with socket.create_server(("", 22)):
        balancer("ssh", 22)
        wait_for("the address", lambda: addresses("service", "ssh"))
        wait_for_rules(84)
        assert node.external.get(NODE, 22) != "web", "a load balancer has taken the port"
        virtual = "198.51.100.10"
        node.host.sh(f"ip address add {virtual}/32 dev uplink")
        node.apply(
            service(
                "git", "web", [{"port": 22, "nodePort": 30022}], type="LoadBalancer", loadBalancerClass="a.test/vip"
            )
        )
        status = json.dumps({"status": {"loadBalancer": {"ingress": [{"ip": virtual}]}}})
        node.kubectl("patch", "service", "git", "--subresource=status", "-p", status)
        wait_for("a load balancer with its own address", lambda: node.external.get(virtual, 22) == "web")
    node.kubectl("delete", "service", "marker", "git")
    wait_for("the port that has become free", lambda: node.external.get(NODE, 22) == "web")
    node.kubectl("delete", "service", "ssh")


def the_pod_network_keeps_its_port():
    node.apply(service("vxlan", "web", [{"port": 8472, "protocol": "UDP", "nodePort": 30472}], type="LoadBalancer"))
    has_event("vxlan", "UDP/8472 is reserved by skiff (pod-network)")
    node.kubectl("delete", "service", "vxlan")


def host_ports_and_load_balancers_wait_for_each_other():
    wait_for("the reservation", lambda: reserved("load-balancers") == "TCP/81")
    pod_with_host_port("late", 81)
    has_event("late", "didn't have free ports")
    node.kubectl("delete", "service", "web")
    node.kubectl("wait", "pod/late", "--for=condition=Ready", "--timeout=90s")
    balancer("web", 81)
    has_event("web", "TCP/81 is a host port of pod default/late")
    assert not addresses("service", "web"), "the Service has an address"
    node.kubectl("delete", "pod", "late")
    wait_for("the load balancer", lambda: node.external.get(NODE, 81) == "web")


def a_load_balancer_waits_for_the_ingress():
    create_ingress()
    wait_for("the Ingress", lambda: ingress_answers() and "TCP/80" in reserved("ingress"))
    balancer("nginx", 80)
    node.apply(service("thief", "web", [{"port": 80}], externalIPs=[NODE]))
    for name in "nginx", "thief":
        has_event(name, "TCP/80 is reserved by skiff (ingress)")
    node.stop()
    node.start()
    wait_for("the Ingress after a restart", ingress_answers)
    assert not addresses("service", "nginx"), "the Service has an address"
    node.kubectl("delete", "service/thief", "ingress/site")
    wait_for("the load balancer", lambda: node.external.get(NODE, 80) == "web")


def an_ingress_and_a_gateway_wait_for_a_load_balancer():
    create_ingress()
    has_event("site", "port 80 is in use by Service default/nginx")
    wait_for("no address", lambda: not addresses("ingress", "site"))
    spec = {"gatewayClassName": "skiff", "listeners": [{"name": "http", "protocol": "HTTP", "port": 81}]}
    node.apply(
        {"apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "metadata": {"name": "g"}, "spec": spec}
    )
    wait_for("the listener's status", lambda: "in use by Service default/web" in str(node.json("get", "gateway", "g")))
    for port in 80, 81:
        assert node.external.get(NODE, port, timeout=10) == "web", f"a load balancer has lost port {port}"
    node.kubectl("delete", "services", "nginx", "web")
    wait_for("both", lambda: ingress_answers() and ingress_answers(81) and addresses("ingress", "site") == [NODE])


steps = [
    the_api_server_keeps_its_port,
    external_ips_take_nothing_that_has_an_owner,
    host_ports_take_nothing_that_has_an_owner,
    a_daemon_of_the_host_keeps_its_port,
    the_pod_network_keeps_its_port,
    host_ports_and_load_balancers_wait_for_each_other,
    a_load_balancer_waits_for_the_ingress,
    an_ingress_and_a_gateway_wait_for_a_load_balancer,
]
sys.exit(harness.run_steps("reserved_ports", steps, node))
