"""Pod networking on three servers: each has its own pod CIDR, all pods and nodes reach all pods, Services balance across
nodes, and losing a node affects only its own pods."""
import ipaddress
import socket

import pytest

import node_state
from api import CONNECTION_ERRORS
from clusters import Cluster, http_status, run_web_example, wait_for_kubelet, wait_for_pods
from common import TIMEOUT, http_get, wait_for
from manifests import PORT
from pods import log_of

NODE_PORT = 30080


@pytest.fixture(scope="module")
def cluster():
    a, b, c = cluster = Cluster()
    a.start("--cluster-init").api.wait("node", "a", lambda node: node["spec"]["podCIDR"])
    cluster.join(b, c)
    given = ranges(cluster.wait_for_nodes())
    for server in cluster:
        wanted = sorted(f"{given[other.name]} via {other.ip}" for other in cluster.others(server))
        wait_for(f"the routes of {server}", lambda: routes(server) == wanted)
    return cluster


@pytest.fixture(scope="module")
def pods(cluster):
    return run_web_example(cluster["a"].api, 6)


def ranges(cluster):
    return {node["metadata"]["name"]: node["spec"]["podCIDR"] for node in cluster["a"].api.list("node")}


def routes(server):
    return sorted(" ".join(line.split()[:3]) for line in server.network.sh("ip route show proto 83").splitlines())


def network_of_a_pod(server, pods):
    return server.pod_network(server.api.get("pod", next(pod.name for pod in pods if pod.node == server.name)))


def fetch(network, host, port=PORT, path="/"):
    """Returns the last line of the response, which is the name of the pod that answers."""
    try:
        with network.entered():
            return http_get(host, port, path)[1].splitlines()[-1]
    except CONNECTION_ERRORS as problem:
        return repr(problem)


def check_reachable(server, pods):
    for pod in pods:
        assert fetch(server.network, pod.ip) == pod.name


def check_spread(pods, *request):
    """Sends requests until all pods have responded. Any other response is a failure."""
    names, seen = {pod.name for pod in pods}, set()
    for _ in range(90):
        seen.add(fetch(*request))
        if not seen < names:
            break
    assert seen == names


def wait_for_proxy(server, pods):
    def is_current():
        rules = server.network.sh("nft list table ip skiff-proxy")
        return all(f"{pod.ip} . {PORT}" in rules for pod in pods)

    wait_for(f"the proxy of {server}", is_current)


def wait_for_recovery(cluster, pods):
    cluster.wait_for_voters()
    for server in cluster:
        wait_for_kubelet(server.wait_until_ready(), server)
    wait_for_pods(cluster["a"].api, "web", 6, lambda now: now == pods)


def test_pods_land_on_all_nodes_and_in_their_ranges(cluster, pods):
    given = ranges(cluster)
    assert given["a"] == "10.42.0.0/24" and len(set(given.values())) == 3
    assert {pod.node for pod in pods} == set("abc")
    assert len({pod.ip for pod in pods}) == 6
    for pod in pods:
        assert ipaddress.ip_address(pod.ip) in ipaddress.ip_network(given[pod.node])


def test_all_nodes_and_pods_reach_all_pods(cluster, pods):
    for server in cluster:
        check_reachable(server, pods)
    for client in pods:
        for pod in pods:
            assert fetch(cluster[client.node].network, client.ip, path=f"/get?url=http://{pod.ip}:{PORT}/") == pod.name


def test_pods_see_the_address_of_a_pod_and_other_hosts_that_of_its_node(cluster, pods):
    def seen_by(network, address):
        with network.entered(), socket.create_server(("", 9000)) as listener:
            with client.entered(), socket.create_connection((address, 9000), TIMEOUT):
                return listener.accept()[1][0]

    a, b, c = cluster
    client, other = network_of_a_pod(a, pods), network_of_a_pod(b, pods)
    assert seen_by(other, other.ip) == client.ip
    assert seen_by(c.network, c.ip) == a.ip


def test_logs_work_across_nodes(cluster, pods):
    for pod in pods:
        for server in cluster:
            wait_for(f"the log of {pod} at {server}", lambda: "listening on port" in log_of(server.api, pod.name))


def test_services_spread_over_all_pods(cluster, pods):
    service = cluster["a"].api.get("service", "web")["spec"]["clusterIP"]
    for server in cluster:
        wait_for_proxy(server, pods)
        wait_for("the node port", lambda: fetch(server.network, "127.0.0.1", NODE_PORT).startswith("web-"))
    for server in cluster:
        check_spread(pods, server.network, service, 80)
        check_spread(pods, server.network, "127.0.0.1", NODE_PORT)
        check_spread(pods, server.network, cluster.others(server)[0].ip, NODE_PORT)
        inside = network_of_a_pod(server, pods)
        check_spread(pods, inside, service, 80)
        check_spread(pods, inside, cluster["b"].ip, NODE_PORT)


def test_own_routes_are_repaired_and_foreign_ones_kept(cluster):
    a, _, c = cluster
    wanted = routes(a)
    for change in f"add 10.42.78.0/24 via {c.ip}", f"del {wanted[0]}", f"add 10.42.77.0/24 via {c.ip} proto 83":
        a.network.sh("ip route " + change)
    wait_for("the repair of the routes", lambda: routes(a) == wanted, 30)
    assert "10.42.78.0/24" in a.network.sh("ip route")


def test_killed_server_finds_its_pods(cluster, pods):
    _, b, c = cluster
    b.kill()
    check_reachable(c, pods)
    b.start()
    wait_for_recovery(cluster, pods)
    check_reachable(c, pods)


def test_server_knows_its_range_without_a_quorum(cluster, pods):
    a, b, c = cluster
    for server in cluster:
        server.kill()
    seen = a.log().count("pod network ready")
    a.begin()
    wait_for("the pod network", lambda: a.log().count("pod network ready") > seen)
    assert http_status(a, "/readyz") != 200
    check_reachable(a, pods)
    b.start()
    c.start()
    wait_for_recovery(cluster, pods)


@pytest.mark.full
@pytest.mark.isolated
def test_lost_machine_affects_only_its_own_pods(cluster, pods):
    def noticed(slices):
        return {e["nodeName"] for s in slices for e in s["endpoints"] or [] if e["conditions"]["ready"]} == {"a", "b"}

    a, b, c = cluster
    for server in a, b:
        wait_for_proxy(server, pods)
    cluster.cut(c)
    c.kill()
    node_state.end_pods(c.state)
    left = [pod for pod in pods if pod.node != "c"]
    for server in a, b:
        check_reachable(server, left)
    for server in a, b:
        server.wait_until_ready()
    b.api.wait_list("endpointslice", noticed, seconds=70, labelSelector="kubernetes.io/service-name=web")
    service = b.api.get("service", "web")["spec"]["clusterIP"]
    for server in a, b:
        wait_for("the proxy", lambda: all(fetch(server.network, service, 80).startswith("web-") for _ in range(30)))
        check_spread(left, server.network, service, 80)
    b.api.delete("node", "c")
    for server in a, b:
        wait_for(f"the routes of {server}", lambda: len(routes(server)) == 1)
