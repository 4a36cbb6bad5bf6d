"""A server and two agents, each in its own network namespace on one bridge. The agents join with a
token, run configs/examples, serve logs, keep PVC data, and recover when they or the server are
killed."""
import base64
import json
import shutil
import subprocess
from concurrent import futures
from datetime import datetime

import harness
from harness import check, wait_for
from multinode import TestCluster

harness.fetch_kubectl()
harness.enter_namespace()

PORT = 8080
WEB = (harness.ROOT / "configs" / "examples" / "web.yaml").read_text().replace("replicas: 3", "replicas: 6")
STORE = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  replicas: 2
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: db, image: skiff/demo, imagePullPolicy: Never, volumeMounts: [{name: data, mountPath: /data}]}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""
REGISTRIES = """
mirrors:
  hub.test: {endpoint: ["http://10.77.0.254:5000"]}
"""

testbed = TestCluster(agents="bc")
a, b, c = (testbed.servers[n] for n in "abc")


def objects(kind, *more):
    return json.loads(a.kubectl("get", kind, "-o", "json", *more).stdout)["items"]


def is_ready(o):
    return any(k["type"] == "Ready" and k["status"] == "True" for k in o["status"].get("conditions", []))


def pods(label):
    """name -> (address, node) of those that are ready and stay."""
    return {
        p["metadata"]["name"]: (p["status"]["podIP"], p["spec"]["nodeName"])
        for p in objects("pods", "-l", label)
        if is_ready(p) and "deletionTimestamp" not in p["metadata"]
    }


def fetch(server, address):
    done = subprocess.run(
        ["ip", "netns", "exec", server.space, "curl", "-sS", "-m", "3", f"http://{address}:{PORT}/"],
        capture_output=True,
        text=True,
    )
    return done.stdout.strip()


def two_agents_join():
    a.start()
    token = testbed.command("token", "create", "--agent").stdout.strip()
    b.data.mkdir()
    # Guarantees free disk space.
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", str(b.data)], check=True)
    (testbed.directory / "registries.yaml").write_text(REGISTRIES)
    for agent in (b, c):
        agent.begin(
            "--server",
            f"https://{a.ip}:6443",
            "--token",
            token,
            "--registries",
            str(testbed.directory / "registries.yaml"),
        )
    wait_for("three nodes", lambda: sum(map(is_ready, objects("nodes"))) == 3, 40)
    error = b.refused(
        "--server",
        f"https://{a.ip}:6443",
        "--token",
        token[:-1] + ("a" if token[-1] != "a" else "b"),
        "--data-dir",
        str(testbed.directory / "nobody"),
    )
    assert "the token is unknown" in error


def join_tokens_expire():
    (secret,) = objects("secrets", "-n", "kube-system", "--field-selector=type=bootstrap.kubernetes.io/token")
    created, expires = secret["metadata"]["creationTimestamp"], base64.b64decode(secret["data"]["expiration"]).decode()
    lifetime = datetime.fromisoformat(expires) - datetime.fromisoformat(created)
    assert round(lifetime.total_seconds() / 3600) == 24, lifetime
    whoami = ["auth", "whoami", "--kubeconfig=/dev/null", f"--certificate-authority={a.data}/pki/ca.crt", "--token"]
    long, short = (
        testbed.command("token", "create", "--agent", "--ttl", ttl).stdout.strip().rpartition("::")[2]
        for ttl in ("1h", "1s")
    )
    wait_for("the token's end", lambda: "Unauthorized" in a.kubectl(*whoami, short, ok=False).stderr)
    a.kubectl(*whoami, long)


def nodes_have_upstreams_role_label_and_no_ttl():
    nodes = {node["metadata"]["name"]: node["metadata"] for node in objects("nodes")}
    roles = {name: node["labels"].get("node-role.kubernetes.io/control-plane") for name, node in nodes.items()}
    assert roles == {"a": "", "b": None, "c": None}
    assert not any("node.alpha.kubernetes.io/ttl" in node["annotations"] for node in nodes.values()), "a ttl-controller"


def pods_and_logs_work_on_every_node():
    a.kubectl("apply", "-f", "-", stdin=WEB)
    wait_for("6 pods", lambda: len(pods("app=web")) == 6, 60)
    there = pods("app=web")
    assert {node for _, node in there.values()} == set("abc"), str(there)
    for name, (address, node) in there.items():
        assert "listening" in a.kubectl("logs", name).stdout, f"no log of {name} on {node}"
        for server in testbed.servers.values():
            assert fetch(server, address) == name, f"{name} on {node} from {server.name}"


def an_agent_counts_its_api_requests():
    node = next(n["metadata"]["name"] for n in objects("nodes") if n["status"]["addresses"][0]["address"] == b.ip)
    text = a.kubectl("get", "--raw", f"/api/v1/nodes/{node}/proxy/metrics").stdout
    assert harness.metric_value(text, "rest_client_requests_total", 'code="200"', 'method="GET"'), "no requests are counted"
    assert harness.metric_value(text, "rest_client_request_duration_seconds_sum"), "no requests are timed"


def layers_come_from_peers():
    """The second node gets one that the registry has lost."""
    if shutil.which("docker-registry") is None:
        harness.skip_case("needs docker-registry")
        return
    registry = harness.Registry(str(testbed.directory), host="10.77.0.254")
    try:
        registry.push("team/box", "1", ["sh"])
        testbed.command("image", "pull", "hub.test/team/box:1", at="b")
        layer = harness.digest(harness.busybox_rootfs()).removeprefix("sha256:")
        (testbed.directory / "registry/docker/registry/v2/blobs/sha256" / layer[:2] / layer / "data").unlink()
        done = testbed.command("image", "pull", "hub.test/team/box:1", at="c")
        assert done.stdout == "hub.test/team/box:1\n"
    finally:
        registry.stop()


def ingress_works_on_every_node():
    """Names, policies and Ingresses of configs/examples/shop.yaml, whose parts lie on different machines."""

    def of(part):
        return {
            p["metadata"]["name"]: p["spec"]["nodeName"]
            for p in objects("pods", "-n", "shop", "-l", f"app={part}")
            if is_ready(p)
        }

    def request(pod, url):
        """Returns the response to a request from the pod, or "" if it is blocked."""
        return a.kubectl("exec", "-n", "shop", pod, "--", "/skiff", "demo", "get", url, ok=False).stdout

    key, certificate = str(testbed.directory / "shop.key"), str(testbed.directory / "shop.crt")
    subprocess.run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-subj",
            "/CN=shop.example",
            "-keyout",
            key,
            "-out",
            certificate,
        ],
        check=True,
        capture_output=True,
    )
    a.kubectl("apply", "-f", str(harness.ROOT / "configs" / "examples" / "shop.yaml"))
    a.kubectl("-n", "shop", "create", "secret", "tls", "shop-tls", f"--cert={certificate}", f"--key={key}")
    wait_for("its pods", lambda: [len(of(part)) for part in ("front", "queue", "database")] == [3, 2, 1], 60)
    assert set(of("front").values()) == set("abc"), f"{of('front')}"
    for server in testbed.servers.values():
        page = [
            "curl",
            "-sS",
            "-m",
            "3",
            "--cacert",
            certificate,
            "--resolve",
            f"shop.example:443:{server.ip}",
            "https://shop.example/",
        ]
        wait_for(
            f"the shop at {server.name}",
            lambda: "welcome to front-" in subprocess.run(page, capture_output=True, text=True).stdout,
        )
    for pod, node in of("front").items():
        wait_for(f"the queue from {node}", lambda: "queue" in request(pod, "http://queue/"))
    with futures.ThreadPoolExecutor() as pool:  # each waits until it gives up
        responses = list(pool.map(lambda pod: request(pod, "http://database/"), of("front")))
    assert responses == ["", "", ""], f"the front reaches the database: {responses}"
    for pod, node in of("queue").items():
        wait_for(f"the database from {node}", lambda: "database" in request(pod, "http://database/"))
    a.kubectl("delete", "namespace", "shop", "--timeout=60s")


def a_node_reads_only_its_own_objects():
    def request(*error):
        return subprocess.run(
            [
                "ip",
                "netns",
                "exec",
                b.space,
                str(harness.tools_dir() / "kubectl"),
                "--kubeconfig",
                str(b.data / "kubeconfig"),
            ]
            + list(error),
            capture_output=True,
            text=True,
        )

    assert request("get", "nodes").returncode == 0, "a node cannot see nodes"
    for error in (
        ["get", "secrets", "-A"],
        ["get", "pods", "-A"],
        ["delete", "node", "c"],
        ["label", "node", "c", "x=y"],
    ):
        done = request(*error)
        assert "orbidden" in done.stderr, f"{error}: {done.stdout}{done.stderr}"


def pvcs_keep_their_data():
    a.kubectl("apply", "-f", "-", stdin=STORE)
    wait_for("two pods with claims", lambda: len(pods("app=db")) == 2, 60)
    before = pods("app=db")
    volume = json.loads(a.kubectl("get", "pvc", "data-db-0", "-o", "json").stdout)["spec"]["volumeName"]
    node = testbed.servers[before["db-0"][1]]
    (node.data / "storage" / volume / "kept").write_text("data")
    a.kubectl("delete", "pod", "db-0")
    wait_for("the pod again", lambda: len(pods("app=db")) == 2, 60)
    assert pods("app=db")["db-0"][1] == node.name, "the pod left its volume"
    assert (node.data / "storage" / volume / "kept").read_text() == "data", "the data is gone"
    a.kubectl("delete", "statefulset", "db")
    a.kubectl("delete", "pvc", "--all")
    wait_for("no directory", lambda: not (node.data / "storage" / volume).exists(), 30)
    wait_for("no volumes", lambda: not objects("pv"), 30)


def nodes_recover_from_sigkill():
    before = pods("app=web")
    b.kill()
    a.kill()
    for name, (address, node) in before.items():
        assert fetch(c, address) == name, f"{name} on {node} without server and agent"
    b.begin("--server", f"https://{a.ip}:6443")
    a.start()
    wait_for("three nodes", lambda: sum(map(is_ready, objects("nodes"))) == 3, 60)
    wait_for("the same pods", lambda: pods("app=web") == before, 30)


def a_node_is_drained_and_removed():
    a.kubectl("drain", "c", "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=60s")
    wait_for(
        "6 pods elsewhere",
        lambda: [n for _, n in pods("app=web").values()].count("c") == 0 and len(pods("app=web")) == 6,
        60,
    )
    c.stop()
    a.kubectl("delete", "node", "c")
    assert {n["metadata"]["name"] for n in objects("nodes")} == {"a", "b"}, "node c is still there"


STEPS = [
    two_agents_join,
    join_tokens_expire,
    pods_and_logs_work_on_every_node,
    nodes_have_upstreams_role_label_and_no_ttl,
    an_agent_counts_its_api_requests,
    layers_come_from_peers,
    ingress_works_on_every_node,
    a_node_reads_only_its_own_objects,
    pvcs_keep_their_data,
    nodes_recover_from_sigkill,
    a_node_is_drained_and_removed,
]
raise SystemExit(harness.run_steps("agents", STEPS, testbed))
