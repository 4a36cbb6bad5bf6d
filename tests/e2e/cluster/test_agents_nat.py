"""A server and two agents, one of them behind NAT, run configs/examples: logs, exec, cp,
port-forward and proxies reach pods on each of them. An agent whose certificate has expired can
renew it."""
import json
import os
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor

import harness
from harness import check, http_get, wait_for
from multinode import TestCluster, expire

harness.fetch_kubectl()
harness.enter_namespace()
if shutil.which("nft") is None:
    harness.skip("needs nft, to make a router with NAT")

WEB = (harness.ROOT / "configs" / "examples" / "web.yaml").read_text().replace("replicas: 3", "replicas: 6")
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

testbed = TestCluster(agents="b", behind_nat="c")
a, b, c = (testbed.servers[n] for n in "abc")


def objects(kind, *more):
    return json.loads(a.kubectl("get", kind, "-o", "json", *more).stdout)["items"]


def is_ready(o):
    return any(k["type"] == "Ready" and k["status"] == "True" for k in o["status"].get("conditions", []))


def all_ready():
    return sum(map(is_ready, objects("nodes"))) == 3


def pods(label):
    """node -> a pod that is ready there"""
    return {
        p["spec"]["nodeName"]: p["metadata"]["name"]
        for p in objects("pods", "-l", label)
        if is_ready(p) and "deletionTimestamp" not in p["metadata"]
    }


def nodes_join():
    a.start()
    token = testbed.command("token", "create", "--agent").stdout.strip()
    for agent in (b, c):
        # The first address is unreachable.
        agent.begin("--server", f"https://10.77.0.99:6443,https://{a.ip}:6443", "--token", token)
    wait_for("three nodes", all_ready, 60)
    archive = testbed.directory / "busybox.tar"
    harness.docker_archive(archive, "local/busybox:1", ["sh"])
    for name in "abc":
        testbed.command("image", "import", str(archive), at=name)
    refused = testbed.command("image", "import", str(archive), "--kubelet-port", "1", at="b", ok=False)
    assert "another skiff process has locked the image store" in refused.stderr, f"imported behind the node's back: {refused.stderr}"
    a.kubectl("apply", "-f", "-", stdin=WEB + "---" + BOX)
    for label in ("app=web", "app=box"):
        wait_for(f"{label} on three nodes", lambda: len(pods(label)) == 3, 60)


def logs_and_exec_reach_every_node():
    for node, name in pods("app=web").items():
        assert "listening" in a.kubectl("logs", name).stdout, f"no log of {name} on {node}"
    for node, name in pods("app=box").items():
        done = a.kubectl("exec", "-i", name, "--", "cat", stdin=f"to {node}")
        assert done.stdout == f"to {node}", f"exec on {node}: {done}"


def files_are_copied_to_every_node():
    big = os.urandom(5 << 20)
    here = testbed.directory / "big"
    here.write_bytes(big)
    for node, name in pods("app=box").items():
        a.kubectl("cp", str(here), f"{name}:/tmp/big")
        a.kubectl("cp", f"{name}:/tmp/big", str(testbed.directory / f"back-{node}"))
        assert (testbed.directory / f"back-{node}").read_bytes() == big, f"cp changed the file on {node}"


def ports_and_proxies_reach_every_node():
    kubeconfig = str(a.data / "kubeconfig")
    for node, name in pods("app=box").items():
        forward = subprocess.Popen(
            [
                str(harness.tools_dir() / "kubectl"),
                "--kubeconfig",
                kubeconfig,
                "--server",
                f"https://{a.ip}:6443",
                "port-forward",
                name,
                ":8000",
            ],
            stdout=subprocess.PIPE,
            text=True,
        )
        try:
            port = int(forward.stdout.readline().split("127.0.0.1:")[1].split()[0])
            assert "busybox says hello" in http_get("127.0.0.1", port)[1], f"port-forward to {node}"
        finally:
            forward.terminate()
            forward.wait(10)
        response = a.kubectl("get", "--raw", f"/api/v1/namespaces/default/pods/{name}:8000/proxy/index.html").stdout
        assert "busybox says hello" in response, f"a pod's proxy on {node}: {response}"
        assert a.kubectl("get", "--raw", f"/api/v1/nodes/{node}/proxy/healthz").stdout == "ok", f"proxy to {node}"


def tunnels_are_not_used_up():
    def listeners():
        return set(subprocess.check_output(["ss", "-N", a.space, "-Hltn", "src", "127.0.0.1"], text=True).split()[3::5])

    def get(port):
        return a.get(f"/api/v1/namespaces/default/pods/{name}:{port}/proxy/index.html", timeout=60)[0]

    name = pods("app=box")["c"]
    a.kubectl("exec", name, "--", "sh", "-c", "for p in $(seq 9000 9119); do httpd -p $p -h /www; done")
    before = listeners()
    # Closed ports end the agent's idle connections faster than it replaces them.
    with ThreadPoolExecutor(130) as pool:
        statuses = list(pool.map(get, range(8990, 9120)))
    assert statuses == [503] * 10 + [200] * 120, f"statuses: {statuses}"
    # One may be the kubelet's, whose connections are pooled.
    wait_for("the listeners to close", lambda: len(listeners() - before) <= 1)


def a_tunnel_ends_when_the_node_is_reachable():
    def nft(rules):
        subprocess.run(["ip", "netns", "exec", b.space, "nft", rules], check=True)

    def is_direct():
        """Through the tunnel, the kubelet's client is the agent itself."""
        a.kubectl("exec", name, "--", "true")
        rule = subprocess.check_output(["ip", "netns", "exec", b.space, "nft", "list table ip test"], text=True)
        return "packets 0 " not in rule

    name = pods("app=box")["b"]
    b.stop()
    nft(
        "add table ip test; add chain ip test in { type filter hook input priority 0; };"
        f"add rule ip test in ip saddr {a.ip} tcp dport 10250 reject with tcp reset"
    )
    b.begin("--server", f"https://{a.ip}:6443")
    wait_for("exec through the tunnel", lambda: a.kubectl("exec", name, "--", "true", ok=False).returncode == 0, 40)
    # The server's probes carry no data and are not counted.
    nft(f"flush chain ip test in; add rule ip test in ip saddr {a.ip} tcp dport 10250 ip length > 200 counter")
    wait_for("a direct connection", is_direct, 40, 0.5)


def agents_reconnect_after_a_server_restart():
    a.kill()
    a.start()
    wait_for("three nodes", all_ready, 60)

    def reached():
        return all(a.kubectl("exec", name, "--", "true", ok=False).returncode == 0 for name in pods("app=box").values())

    wait_for("exec on every node", reached, 40)


def a_node_comes_back_after_a_year():
    c.stop()
    expire(c)
    c.begin("--server", f"https://{a.ip}:6443")
    name = pods("app=box")["c"]
    wait_for("exec on node c", lambda: a.kubectl("exec", name, "--", "true", ok=False).returncode == 0, 40)
    end = subprocess.run(
        ["openssl", "x509", "-in", str(c.data / "pki" / "node.crt"), "-noout", "-checkend", "86400"],
        capture_output=True,
        text=True,
    )
    assert end.returncode == 0, "the certificate was not renewed: " + end.stdout


def a_node_that_was_removed_needs_a_token():
    c.stop()
    a.kubectl("delete", "node", "c")
    expire(c)
    error = c.refused("--server", f"https://{a.ip}:6443")
    assert "the cluster has no node c any more" in error
    c.move_out_as_advised(error)
    c.begin("--server", f"https://{a.ip}:6443", "--token", testbed.command("token", "create", "--agent").stdout.strip())
    wait_for("node c", lambda: a.get("/api/v1/nodes/c")[0] == 200, 60)


STEPS = [
    nodes_join,
    logs_and_exec_reach_every_node,
    files_are_copied_to_every_node,
    ports_and_proxies_reach_every_node,
    tunnels_are_not_used_up,
    a_tunnel_ends_when_the_node_is_reachable,
    agents_reconnect_after_a_server_restart,
    a_node_comes_back_after_a_year,
    a_node_that_was_removed_needs_a_token,
]
raise SystemExit(harness.run_steps("agents behind NAT", STEPS, testbed))
