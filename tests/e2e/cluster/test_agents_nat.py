"""A server and two agents, of which c is behind NAT: logs, exec, cp, port-forward and proxies reach pods on each of them.
An agent whose certificate has expired can renew it."""
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

import tools
from clusters import PODS, Cluster, expire, join_at, move_out_as_advised, new_token
from clusters import run_web_example, wait_for_kubelet, wait_for_pods
from common import http_get, wait_for
from manifests import BUSYBOX
from pods import wait_exec
from x509 import openssl

each_node = pytest.mark.parametrize("node", "abc")

# With a shell and tar, for cp.
BOX = """
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: box}
spec:
  selector: {matchLabels: {app: box}}
  template:
    metadata: {labels: {app: box}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: box, image: "local/busybox:1", command: [httpd, -f, -p, "8000", -h, /www]}]
"""


@pytest.fixture(scope="module")
def cluster():
    a, b, c = cluster = Cluster(servers="a", agents="b", behind_nat="c")
    token = new_token(a.start(), "--agent")
    for agent in b, c:  # the first address is unreachable
        agent.begin("--server", f"https://10.77.0.99:6443,{a.api.url}", "--token", token)
    for node in cluster.wait_for_nodes():
        wait_for_kubelet(a, node)
        node.load(name=BUSYBOX)
    return cluster


@pytest.fixture(scope="module")
def server(cluster):
    return cluster["a"]


@pytest.fixture(scope="module")
def boxes(server):
    """The name of a pod for each node."""
    server.api.create(BOX)
    return {pod.node: pod.name for pod in wait_for_pods(server.api, "box", 3)}


def test_import_does_not_bypass_a_running_agent(cluster):
    refused = cluster["b"].skiff("image", "import", cluster["b"].files / "image.tar", "--kubelet-port", "1", ok=False)
    assert "another skiff process has locked the image store" in refused.stderr


def test_logs_reach_every_node(api):
    pods = run_web_example(api, 6)
    assert {pod.node for pod in pods} == set("abc")
    for pod in pods:
        wait_for(f"the log of {pod}", lambda: "listening" in api.logs(pod.name))


@each_node
def test_exec_reaches_the_node(server, boxes, node):
    assert server.kubectl("exec", "-i", boxes[node], "--", "cat", input=f"to {node}").stdout == f"to {node}"


@pytest.mark.full
@each_node
def test_files_are_copied_to_the_node_and_back(server, boxes, node, tmp_path):
    (tmp_path / "big").write_bytes(big := os.urandom(5 << 20))
    server.kubectl("cp", tmp_path / "big", f"{boxes[node]}:/tmp/big")
    server.kubectl("cp", f"{boxes[node]}:/tmp/big", tmp_path / "back")
    assert (tmp_path / "back").read_bytes() == big


@each_node
def test_ports_and_proxies_reach_the_node(server, boxes, node):
    page = f"{PODS}/{boxes[node]}:8000/proxy/index.html"
    wait_for("httpd", lambda: server.api.sh(boxes[node], "wget -qO- 127.0.0.1:8000", ok=False))
    kubectl = [tools.kubectl(), "--kubeconfig", server.kubeconfig, "--server", server.api.url]
    forward = subprocess.Popen([*kubectl, "port-forward", boxes[node], ":8000"], stdout=subprocess.PIPE, text=True)
    port = int(forward.stdout.readline().split("127.0.0.1:")[1].split()[0])
    assert "busybox says hello" in http_get("127.0.0.1", port)[1]
    forward.terminate()
    assert "busybox says hello" in server.api.text(page)
    assert server.api.text(f"/api/v1/nodes/{node}/proxy/healthz") == "ok"


@pytest.mark.full
def test_tunnels_are_not_used_up(server, boxes):
    def listeners():
        return set(server.network.sh("ss -Hltn src 127.0.0.1").split()[3::5])

    def get(port):
        return server.api.request("GET", f"{PODS}/{boxes['c']}:{port}/proxy/index.html").status

    server.api.sh(boxes["c"], "for p in $(seq 9000 9119); do httpd -p $p -h /www; done")
    before = listeners()
    # Closed ports end the agent's idle connections faster than it replaces them.
    with ThreadPoolExecutor(130) as pool:
        assert list(pool.map(get, range(8990, 9120))) == [503] * 10 + [200] * 120
    # One may be the kubelet's, whose connections are pooled.
    wait_for("the listeners to close", lambda: len(listeners() - before) <= 1, 30)


@pytest.mark.full
def test_tunnel_ends_when_the_node_is_reachable(cluster, boxes):
    def is_direct():
        """Through the tunnel, the kubelet's client is the agent itself."""
        a.api.exec(boxes["b"], "true")
        return "packets 0 " not in b.network.sh("nft list table ip test")

    a, b, _ = cluster
    rule = f"add rule ip test in ip saddr {a.ip} tcp dport 10250"
    b.stop()
    b.network.nft("table ip test { chain in { type filter hook input priority 0; }; }")
    b.network.nft(f"{rule} reject with tcp reset")
    b.begin(*join_at(a))
    wait_exec(a.api, boxes["b"])
    # The server's probes carry no data and are not counted.
    b.network.nft(f"flush chain ip test in; {rule} ip length > 200 counter")
    wait_for("a direct connection", is_direct)


@pytest.mark.full
def test_tunnels_to_all_but_the_latest_former_servers_end(cluster, boxes):
    def attempts(url):
        return b.log().count(f"failed to open a tunnel to the server server={url} ")

    a, b, _ = cluster
    urls = [f"https://127.0.0.1:{port}" for port in range(1, 6)]
    b.stop()
    (b.data / "servers").write_text("\n".join(urls))
    b.begin(*join_at(a), "--log-level", "debug")
    wait_for("the current list", lambda: urls[-1] not in (b.data / "servers").read_text())
    kept, ended = attempts(urls[0]), attempts(urls[-1])
    # A tunnel has two connections, each of which may have one attempt in progress.
    wait_for("further attempts", lambda: attempts(urls[0]) >= kept + 6, 120)
    assert attempts(urls[-1]) <= ended + 2
    b.stop()
    (b.data / "servers").write_text(a.api.url)
    b.begin(*join_at(a))
    wait_exec(a.api, boxes["b"])


def test_agents_reconnect_after_a_server_restart(cluster, server, boxes):
    server.kill()
    server.start()
    cluster.wait_for_nodes()
    for name in boxes.values():
        wait_exec(server.api, name)


def test_node_renews_an_expired_certificate(cluster, boxes):
    a, _, c = cluster
    c.stop()
    expire(a, c)
    c.begin(*join_at(a))
    wait_exec(a.api, boxes["c"])
    openssl("x509", "-in", c.data / "pki/node.crt", "-noout", "-checkend", "86400")


@pytest.mark.full
@pytest.mark.isolated
def test_node_that_was_removed_needs_a_token(cluster, boxes):
    a, _, c = cluster
    c.stop()
    a.api.delete("node", "c")
    expire(a, c)
    error = c.refused(*join_at(a))
    assert "the cluster has no node c any more" in error
    move_out_as_advised(c, error)
    c.begin(*cluster.join_flags("--agent"))
    a.api.wait("node", "c")
