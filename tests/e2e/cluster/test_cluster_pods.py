"""Pod networking on three nodes: each has its own pod CIDR, all pods and nodes reach all pods,
Services balance across nodes, and losing a node affects only its own pods. The nodes are network
namespaces on an isolated bridge."""
import collections
import ipaddress
import json
import subprocess
import sys
import time
import urllib.parse

import harness
from harness import check, wait_for
from multinode import TestCluster

harness.fetch_kubectl()
harness.enter_namespace()

REPLICAS = 6
PORT = 8080
NODE_PORT = 30080
MANIFEST = (
    (harness.ROOT / "configs" / "examples" / "web.yaml").read_text().replace("replicas: 3", f"replicas: {REPLICAS}")
)

LISTENER = """
import socket, sys
s = socket.create_server(("0.0.0.0", int(sys.argv[1])))
print("up")
link, who = s.accept()
print(who[0])
"""

testbed = TestCluster()
a, b, c = (testbed.servers[n] for n in "abc")


def objects(kind, server=None):
    server = server or a
    return json.loads(server.kubectl("get", kind, "-o", "json").stdout)["items"]


def pods(server=None):
    """(name, address, node) of the pods that are ready and stay."""
    out = []
    for p in objects("pods", server):
        ready = any(k["type"] == "Ready" and k["status"] == "True" for k in p["status"].get("conditions", []))
        if ready and "deletionTimestamp" not in p["metadata"]:
            out.append((p["metadata"]["name"], p["status"]["podIP"], p["spec"]["nodeName"]))
    return out


def curl(where, url, seconds=3):
    done = subprocess.run(where + ["curl", "-sS", "-m", str(seconds), url], capture_output=True, text=True)
    return done.stdout.strip() if done.returncode == 0 else f"failed: {done.stderr.strip()}"


def fetch(server, url, seconds=3):
    """What a process on the server's machine gets."""
    return curl(["ip", "netns", "exec", server.space], url, seconds)


def fetch_from(pod, url):
    """What the pod gets: its demo program fetches for others."""
    node = testbed.servers[pod[2]]
    response = fetch(node, f"http://{pod[1]}:{PORT}/get?url={urllib.parse.quote(url, safe='')}", 6)
    return response.splitlines()[-1] if response else "nothing"


def spread(request, wanted, times=90):
    """Sends requests until all of `wanted` have responded. Any other response is a failure."""
    count = collections.Counter()
    for _ in range(times):
        response = request()
        assert response in wanted, f"answered {response!r}; so far {dict(count)}"
        count[response] += 1
        if len(count) == len(wanted):
            return
    assert False, f"within {times} requests only {dict(count)}"


def routes(server):
    out = subprocess.run(["ip", "-n", server.space, "route", "show", "proto", "83"], capture_output=True, text=True)
    return sorted(" ".join(line.split()[:3]) for line in out.stdout.splitlines())


def ranges():
    return {n["metadata"]["name"]: n["spec"].get("podCIDR") for n in objects("nodes")}


def three_servers_come_up():
    a.start("--cluster-init")
    wait_for("the first node's range", lambda: ranges().get("a"))
    assert ranges() == {"a": "10.42.0.0/24"}
    token = testbed.command("token", "create").stdout.strip()
    for server in (b, c):
        server.start("--server", f"https://{a.ip}:6443", "--token", token)
    testbed.wait_for_voters()

    def ready():
        nodes = objects("nodes")
        return len(nodes) == 3 and all(
            any(k["type"] == "Ready" and k["status"] == "True" for k in n["status"].get("conditions", []))
            for n in nodes
        )

    wait_for("three nodes", ready)
    given = ranges()
    assert len(set(given.values())) == 3 and all(given.values()), str(given)
    for server in testbed.servers.values():
        wanted = sorted(f"{given[o.name]} via {o.ip}" for o in testbed.others(server))
        wait_for(f"routes of {server.name}", lambda s=server, w=wanted: routes(s) == w)


def pods_land_on_all_three():
    a.kubectl("apply", "-f", "-", stdin=MANIFEST)
    try:
        wait_for(f"{REPLICAS} pods", lambda: len(pods()) == REPLICAS, 30)
    except harness.Failure as failure:
        raise harness.Failure(f"{failure}\n{a.kubectl('get', 'pods,nodes,events', '-o', 'wide').stdout}") from None
    given = ranges()
    there = pods()
    assert {node for _, _, node in there} == set("abc"), str(there)
    assert len({ip for _, ip, _ in there}) == REPLICAS, f"addresses given twice: {there}"
    for name, ip, node in there:
        assert ipaddress.ip_address(ip) in ipaddress.ip_network(given[node]), f"{name}: {ip} on {node}: {given}"


def all_pods_are_reachable():
    there = pods()
    for name, ip, _ in there:
        for server in testbed.servers.values():
            response = fetch(server, f"http://{ip}:{PORT}/")
            assert response == name, f"{name} from machine {server.name}: {response}"
        for other in there:
            response = fetch_from(other, f"http://{ip}:{PORT}/")
            assert response == name, f"{name} from pod {other}: {response}"


def process_in(pod):
    """A process in the pod's network namespace."""
    for shim in harness.shims_of(testbed.servers[pod[2]].state):
        for pid in harness.children_of(shim):
            output = subprocess.run(
                ["nsenter", "-t", str(pid), "-n", "ip", "-o", "-4", "addr", "show", "eth0"],
                capture_output=True,
                text=True,
            ).stdout
            if f" {pod[1]}/" in output:
                return str(pid)
    raise harness.Failure(f"no process of {pod}")


def seen_by(where, port, request):
    """The address a listener behind `where` (a command prefix) sees when request() is called."""
    listener = subprocess.Popen(where + [sys.executable, "-uc", LISTENER, str(port)], stdout=subprocess.PIPE, text=True)
    try:
        listener.stdout.readline()
        request()
        return listener.stdout.readline().strip()
    finally:
        listener.kill()
        listener.wait()


def source_addresses_are_preserved():
    """Nothing on the way rewrites the address of a pod that talks to one on another machine; to the rest of the world
    it shows its node's."""
    there = pods()
    one = next(p for p in there if p[2] == "a")
    other = next(p for p in there if p[2] == "b")
    inside = ["nsenter", "-t", process_in(other), "-n"]
    seen = seen_by(inside, 9000, lambda: fetch_from(one, f"http://{other[1]}:9000/"))
    assert seen == one[1], f"a pod at b sees {seen} instead of {one[1]}"
    seen = seen_by(["ip", "netns", "exec", c.space], 9001, lambda: fetch_from(one, f"http://{c.ip}:9001/"))
    assert seen == a.ip, f"machine c sees {seen} instead of {a.ip}"


def logs_work_across_nodes():
    for name, _, _ in pods():
        for server in testbed.servers.values():
            text = server.kubectl("logs", name).stdout
            assert "listening on port" in text, f"logs of {name} at {server.name}: {text}"


def services_spread_over_all():
    there = pods()
    names = {name for name, _, _ in there}
    service = json.loads(a.kubectl("get", "service", "web", "-o", "json").stdout)["spec"]["clusterIP"]
    for server in testbed.servers.values():
        wait_for(
            f"the proxy of {server.name}",
            lambda s=server: fetch(s, f"http://{service}/") in names
            and fetch(s, f"http://127.0.0.1:{NODE_PORT}/") in names,
        )
        spread(lambda s=server: fetch(s, f"http://{service}/"), names)
        spread(lambda s=server: fetch(s, f"http://127.0.0.1:{NODE_PORT}/"), names)
        neighbour = testbed.others(server)[0]
        spread(lambda s=server, n=neighbour: fetch(s, f"http://{n.ip}:{NODE_PORT}/"), names)
    for pod in (next(p for p in there if p[2] == n) for n in "abc"):
        inside = ["nsenter", "-t", process_in(pod), "-n"]  # the demo program would keep its connection
        spread(lambda w=inside: curl(w, f"http://{service}/"), names)
        spread(lambda w=inside: curl(w, f"http://{b.ip}:{NODE_PORT}/"), names)


def routes_are_kept():
    """A deleted route is restored, a stale one is removed, and foreign ones are kept."""
    wanted = routes(a)
    gone = wanted[0].split()[0]
    for args in (
        ["del", gone],
        ["add", "10.42.77.0/24", "via", c.ip, "proto", "83"],
        ["add", "10.42.78.0/24", "via", c.ip],
    ):
        subprocess.run(["ip", "-n", a.space, "route"] + args, check=True)
    wait_for("the repair of the routes", lambda: routes(a) == wanted)
    left = subprocess.run(["ip", "-n", a.space, "route"], capture_output=True, text=True).stdout
    assert "10.42.78.0/24" in left


def a_killed_server_finds_its_pods():
    """The server of one machine dies: its pods go on, and are what they were when it comes back."""
    before = sorted(pods())
    name, ip, _ = next(p for p in before if p[2] == "b")
    b.kill()
    assert fetch(c, f"http://{ip}:{PORT}/") == name, "a pod died with its server"
    b.start()
    testbed.wait_for_voters()
    wait_for("the same pods", lambda: sorted(pods()) == before)
    assert fetch(c, f"http://{ip}:{PORT}/") == name, "a pod is out of reach"


def without_a_quorum():
    """A server that starts alone knows its range: it has it from before."""
    before = sorted(pods())
    for server in testbed.servers.values():
        server.kill()
    message = "pod network ready"
    seen = a.tail(10_000).count(message)
    a.begin()
    wait_for("the pod network", lambda: a.tail(10_000).count(message) > seen)
    assert a.get("/readyz")[0] != 200, "ready without a quorum"
    for name, ip, _ in before:
        assert fetch(a, f"http://{ip}:{PORT}/") == name, f"{name} is out of reach"
    b.start()
    c.start()
    testbed.wait_for_voters()
    wait_for("the same pods", lambda: sorted(pods()) == before)


def a_machine_is_lost():
    lost = c
    before = pods()
    lost.cut(True)
    lost.kill()
    harness.end_pods(lost.state)
    began = time.monotonic()
    left = [p for p in before if p[2] != "c"]
    for name, ip, _ in left:
        for server in (a, b):
            assert fetch(server, f"http://{ip}:{PORT}/") == name, f"{name} from {server.name}"
    wait_for("a leader of those left", lambda: a.get("/readyz")[0] == 200 and b.get("/readyz")[0] == 200)

    def noticed():
        slices = objects("endpointslices", b)
        ready = [
            e
            for s in slices
            if s["metadata"]["name"].startswith("web")
            for e in s.get("endpoints") or []
            if e["conditions"]["ready"]
        ]
        return {e["nodeName"] for e in ready} == {"a", "b"}

    wait_for("endpoints without the lost machine's", noticed, 70, 0.5)
    print(f"     the machine's pods left the service after {time.monotonic() - began:.1f} s")
    names = {name for name, _, _ in left}
    service = json.loads(b.kubectl("get", "service", "web", "-o", "json").stdout)["spec"]["clusterIP"]
    for server in (a, b):
        wait_for("the proxy", lambda s=server: all(fetch(s, f"http://{service}/", 1) in names for _ in range(10)))
        spread(lambda s=server: fetch(s, f"http://{service}/"), names)
    # Deleting the Node removes its route.
    b.kubectl("delete", "node", "c")
    for server in (a, b):
        wait_for(f"routes of {server.name}", lambda s=server: len(routes(s)) == 1)


STEPS = [
    three_servers_come_up,
    pods_land_on_all_three,
    all_pods_are_reachable,
    source_addresses_are_preserved,
    logs_work_across_nodes,
    services_spread_over_all,
    routes_are_kept,
    a_killed_server_finds_its_pods,
    without_a_quorum,
    a_machine_is_lost,
]
raise SystemExit(harness.run_steps("cluster_pods", STEPS, testbed))
