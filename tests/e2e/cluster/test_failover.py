"""Agents, and pods that use the Service `kubernetes`, leave a server that is cut off from the others or silent, and lose
their connections to it. One agent has the nftables proxy, the other the userspace proxy. A server's own node leaves
it too. With --etcd, the datastore is etcd instead of Raft."""
import json
import re
import shutil
import subprocess
import sys
import threading
import time

import harness
from harness import check, wait_for
from multinode import Agent, Etcd, TestCluster, run

WITH_ETCD = sys.argv[1:] == ["--etcd"]
if WITH_ETCD and shutil.which("etcd") is None:
    harness.skip("needs etcd (Debian's etcd-server)")
harness.fetch_kubectl()
harness.enter_namespace()

PODS = "/api/v1/namespaces/default/pods"
# Starts a watch on each server through the Service, sends nothing further, and prints the servers whose watch ends.
WATCHER = """
import http.client, json, ssl, sys, threading
tls = ssl.create_default_context(cafile=sys.argv[1] + "/ca.crt")
tls.load_cert_chain(sys.argv[1] + "/admin.crt", sys.argv[1] + "/admin.key")
watches = {}
while len(watches) < 3:
    link = http.client.HTTPSConnection("10.43.0.1", context=tls)
    link.request("GET", "/skiff/v1/status?local=true")
    server = json.load(link.getresponse())["servedBy"]
    if server not in watches:
        link.request("GET", "/api/v1/namespaces/none/secrets?watch=true")
        watches[server] = link.getresponse()
print("watching", flush=True)
def wait(server):
    try:
        watches[server].read()
    finally:
        print(server, flush=True)
for server in watches:
    threading.Thread(target=wait, args=(server,)).start()
"""

# Fails unless 20 new connections to the Service all lead to a ready server.
PROBER = """
import ssl, sys, urllib.request
tls = ssl.create_default_context(cafile=sys.argv[1] + "/ca.crt")
direct = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
for _ in range(20):
    direct.open("https://10.43.0.1/readyz", timeout=3)
"""

testbed = TestCluster(["--disable", "ingress"] + (["--datastore", Etcd.URL] if WITH_ETCD else []))
etcd = Etcd(testbed) if WITH_ETCD else None
servers = a, b, c = [testbed.servers[n] for n in "abc"]
agents = [Agent(testbed, "g", 4), Agent(testbed, "h", 5)]
watchers = []


def in_pod(node, script):
    """The command that runs `script` in the network namespace of one of the node's pods."""
    pid = harness.children_of(harness.shims_of(node.state)[0])[0]
    return ["nsenter", "-t", str(pid), "-n", sys.executable, "-c", script, str(a.data / "pki")]


class Watcher:
    def __init__(self, agent):
        self.process = subprocess.Popen(
            in_pod(agent, WATCHER), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
        )
        watchers.append(self)
        self.lines = []
        threading.Thread(daemon=True, target=self.read).start()

    def read(self):
        for line in self.process.stdout:
            self.lines.append(line.strip())

    def stop(self):
        self.process.kill()
        self.process.wait()


def server_of(agent):
    address = re.search(r"server: \"?https://([\d.]+)", (agent.data / "kubeconfig").read_text())[1]
    return next(s for s in servers if s.ip == address)


def endpoints(at):
    status, body, _ = at.get("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes")
    return status == 200 and {e["addresses"][0] for e in json.loads(body)["endpoints"]}


def await_recovery():
    for server in servers:
        wait_for("three endpoints", lambda: endpoints(server) == {s.ip for s in servers}, 40)
    if not etcd:
        testbed.wait_for_voters()


def run_pods(name, at, nodes=agents):
    """One on each of the nodes."""

    def running(pod):
        status, body, _ = at.get(f"{PODS}/{pod}")
        return status == 200 and json.loads(body)["status"]["phase"] == "Running"

    for node in nodes:
        pod = {
            "metadata": {"name": f"{name}-{node.name}"},
            "spec": {
                "nodeName": node.name,
                "containers": [{"name": "c", "image": "skiff/demo", "imagePullPolicy": "Never"}],
            },
        }
        wait_for("a new pod", lambda: at.request("POST", PODS, pod)[0] in (201, 409))
    for node in nodes:
        wait_for(f"the pod on {node.name}", lambda: running(f"{name}-{node.name}"), 20)


def isolate(server, on, peers=None):
    """Only from its datastore: etcd, or else `peers` or all other servers."""
    others = Etcd.IP if etcd else ", ".join(s.ip for s in peers or testbed.others(server))
    rules = (
        f"table ip isolated {{\n chain in {{ type filter hook input priority 0; ip saddr {{ {others} }} drop; }}\n}}\n"
        if on
        else "delete table ip isolated\n"
    )
    run("ip", "netns", "exec", server.space, "nft", "-f", "-", input=rules)


def fail_over(name, fault):
    failed = server_of(agents[0])
    other = next(s for s in servers if s is not failed)
    await_recovery()
    watching = [Watcher(agent) for agent in agents]
    wait_for("watches on all servers", lambda: all(w.lines for w in watching))
    fault(failed, True)
    began = time.monotonic()
    run_pods(name, other)
    print(f"     new pods ran after {time.monotonic() - began:.1f} s")
    assert all(server_of(agent) is not failed for agent in agents), "an agent stayed"
    wait_for("the end of the pods' watches", lambda: all(len(w.lines) > 1 for w in watching), 20)
    print(f"     the pods' watches had ended after {time.monotonic() - began:.1f} s")
    # A server that is cut off may end its watches before the leader has removed it.
    wait_for("two endpoints", lambda: endpoints(other) == {s.ip for s in testbed.others(failed)})
    for watcher in watching:
        assert watcher.lines == ["watching", failed.name], f"watches that ended: {watcher.lines}"
        watcher.stop()
    fault(failed, False)


def agents_learn_of_servers_that_join_later():
    if etcd:
        wait_for("etcd", etcd.is_healthy)
    a.start(*([] if etcd else ["--cluster-init"]))
    join = ["--server", f"https://{a.ip}:6443", "--token", testbed.command("token", "create").stdout.strip()]
    for agent, mode in zip(agents, ("nftables", "userspace")):
        agent.begin(*join, "--proxy-mode", mode, "--disable", "ingress")
    run_pods("first", a)
    for server in (b, c):
        server.start(*join)
    await_recovery()
    for agent in agents:
        wait_for("the server list", lambda: len(harness.text_of(agent.data / "servers").split()) == 3)


def a_server_is_cut_off_from_the_others():
    fail_over("cut", isolate)


def a_server_becomes_silent():
    fail_over("silent", lambda server, on: server.cut(on))


def the_node_of_a_server_outlives_its_datastore():
    """The server loses etcd, or the Raft leader, but can still reach a ready server."""
    await_recovery()
    healthy = a if etcd else testbed.leader()
    failed = testbed.others(healthy)[0]

    def heartbeat():
        status, body, _ = healthy.get(f"/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{failed.name}")
        return status == 200 and json.loads(body)["spec"]["renewTime"]

    watch = failed.connect(60)
    watch.request("GET", "/api/v1/namespaces/none/secrets?watch=true")
    events = watch.getresponse()
    isolate(failed, True, [healthy])
    wait_for("/readyz fails", lambda: failed.get("/readyz")[0] != 200)
    before = wait_for("the Lease", heartbeat)
    run_pods("own", healthy, [failed])
    wait_for("the Service", lambda: subprocess.run(in_pod(failed, PROBER), capture_output=True).returncode == 0)
    wait_for("a heartbeat", lambda: heartbeat() not in (False, before), 20)
    assert events.status == 200 and events.read() == b"", "a watch on that server does not end cleanly"
    assert failed.get("/readyz")[0] != 200, "the fault had no effect"
    isolate(failed, False, [healthy])
    await_recovery()
    wait_for("the node's return", lambda: "its node uses it again" in failed.tail(1000).rsplit("uses another", 1)[1])
    run_pods("back", healthy, [failed])


def an_agent_prefers_a_server_that_responds_to_none():
    """No server is ready, so the agent cannot tell which will recover."""
    await_recovery()
    if etcd:
        etcd.stop()
    last = next(s for s in servers if s is not server_of(agents[0]))
    for server in testbed.others(last):
        server.kill()
    wait_for("the last server", lambda: server_of(agents[0]) is last, 20)
    assert all(agent.process.poll() is None for agent in agents), "an agent ended"


class Machines:
    def tail(self, lines):
        return "\n".join(m.tail(lines // 2) for m in servers + agents)

    def remove(self):
        for watcher in watchers:
            watcher.stop()
        for agent in agents:
            agent.remove()
        if etcd:
            etcd.stop()
        testbed.remove()


raise SystemExit(
    harness.run_steps(
        "failover",
        [
            agents_learn_of_servers_that_join_later,
            a_server_is_cut_off_from_the_others,
            a_server_becomes_silent,
            the_node_of_a_server_outlives_its_datastore,
            an_agent_prefers_a_server_that_responds_to_none,
        ],
        Machines(),
    )
)
