"""A server and two agents. The agents join with a token, run configs/examples, serve logs, keep PVC data, and recover when
they or the server are killed."""
import base64
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime

import pytest

import images
from api import Api
from clusters import BRIDGE_IP, Cluster, curl, join_at, new_token, run_web_example, wait_for_kubelet, wait_for_pods
from common import ROOT, metric_value, wait_equal, wait_for
from networks import Network
from pods import log_of
from x509 import openssl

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


@pytest.fixture(scope="module")
def cluster():
    a, b, c = cluster = Cluster(servers="a", agents="bc")
    registries = a.start().write(
        "registries.yaml", {"mirrors": {"hub.test": {"endpoint": [f"http://{BRIDGE_IP}:5000"]}}}
    )
    join = cluster.join_flags("--agent")
    for agent in b, c:
        agent.begin(*join, "--registries", registries)
    return cluster.wait_for_nodes()


@pytest.fixture(scope="module")
def server(cluster):
    return cluster["a"]


@pytest.fixture(scope="module")
def web(server):
    return run_web_example(server.api, 6)


def reaches(node, pod):
    return curl(node.network, f"{pod.ip}:8080") == pod.name


def test_wrong_token_is_refused(cluster, server, tmp_path):
    token = new_token(server, "--agent")
    wrong = token[:-1] + ("a" if token[-1] != "a" else "b")
    assert "the token is unknown" in cluster["b"].refused(*join_at(server, wrong), "--data-dir", tmp_path)


def test_join_tokens_expire(server):
    default, long, short = (
        new_token(server, "--agent", *flags).rpartition("::")[2] for flags in ([], ["--ttl", "1h"], ["--ttl", "1s"])
    )
    secret = server.api.get("secret", "bootstrap-token-" + default[:6], "kube-system")
    assert secret["type"] == "bootstrap.kubernetes.io/token"
    created, expires = secret["metadata"]["creationTimestamp"], base64.b64decode(secret["data"]["expiration"]).decode()
    lifetime = datetime.fromisoformat(expires) - datetime.fromisoformat(created)
    assert round(lifetime.total_seconds() / 3600) == 24
    whoami = "POST", server.api.path("selfsubjectreview"), {}
    wait_for("the token's end", lambda: server.api.as_user(short).request(*whoami).status == 401)
    server.api.as_user(long).expect(201, *whoami)


def test_pods_and_logs_work_on_every_node(cluster, server, web):
    assert {pod.node for pod in web} == set("abc")
    for pod in web:
        wait_for(f"the log of {pod}", lambda: "listening" in log_of(server.api, pod.name))
        for node in cluster:
            wait_for(f"{pod} from {node}", lambda: reaches(node, pod))


def test_nodes_have_upstreams_role_label_and_no_ttl(server, web):
    nodes = [node["metadata"] for node in server.api.list("node")]
    roles = {node["name"]: node["labels"].get("node-role.kubernetes.io/control-plane") for node in nodes}
    assert roles == {"a": "", "b": None, "c": None}
    assert not any("node.alpha.kubernetes.io/ttl" in node["annotations"] for node in nodes)


def test_agent_counts_its_api_requests(cluster, server):
    assert server.api.get("node", "b")["status"]["addresses"][0]["address"] == cluster["b"].ip
    wait_for_kubelet(server, cluster["b"])
    text = server.api.text("/api/v1/nodes/b/proxy/metrics")
    assert metric_value(text, "rest_client_requests_total", 'code="200"', 'method="GET"')
    assert metric_value(text, "rest_client_request_duration_seconds_sum")


def test_layer_that_the_registry_has_lost_comes_from_a_peer(cluster, tmp_path):
    images.Registry(tmp_path, host=BRIDGE_IP).push("team/box", "1", ["sh"])
    cluster["b"].skiff("image", "pull", "hub.test/team/box:1")
    layer = images.digest(images.busybox_rootfs()).removeprefix("sha256:")
    (tmp_path / "registry/docker/registry/v2/blobs/sha256" / layer[:2] / layer / "data").unlink()
    assert cluster["c"].skiff("image", "pull", "hub.test/team/box:1").stdout == "hub.test/team/box:1\n"


def test_names_policies_and_ingress_of_the_shop_work_across_nodes(cluster, server, tmp_path):
    def request(pod, host):
        """Returns "" if it is blocked."""
        return shop.exec(pod.name, "/skiff", "demo", "get", f"http://{host}/", ok=False).stdout

    shop, key, cert = server.api.in_namespace("shop"), tmp_path / "key", tmp_path / "crt"
    openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=shop.example", "-keyout", key, "-out", cert)
    server.api.create(ROOT / "configs/examples/shop.yaml")
    server.kubectl("-n", "shop", "create", "secret", "tls", "shop-tls", f"--cert={cert}", f"--key={key}")
    front, queue = wait_for_pods(shop, "front", 3), wait_for_pods(shop, "queue", 2)
    wait_for_pods(shop, "database", 1)
    assert {pod.node for pod in front} == set("abc")
    for node in cluster:
        page = Network(), "--cacert", cert, "--resolve", f"shop.example:443:{node.ip}", "https://shop.example/"
        wait_for(f"the shop at {node}", lambda: "welcome to front-" in curl(*page))
    for pod in front:
        wait_for(f"the queue from {pod}", lambda: "queue" in request(pod, "queue"))
    for pod in queue:
        wait_for(f"the database from {pod}", lambda: "database" in request(pod, "database"))
    with ThreadPoolExecutor() as pool:  # each waits until it gives up
        assert list(pool.map(lambda pod: request(pod, "database"), front)) == ["", "", ""]
    shop.delete("namespace", "shop")


def test_node_reads_only_its_own_objects(cluster):
    node = Api.from_kubeconfig(cluster["b"].data / "kubeconfig")
    node.list("node")
    node.expect(403, "GET", "/api/v1/secrets")
    node.expect(403, "GET", "/api/v1/pods")
    node.expect(403, "DELETE", "/api/v1/nodes/c")
    node.expect(403, "PATCH", "/api/v1/nodes/c", {"metadata": {"labels": {"x": "y"}}})


def test_pvcs_keep_their_data(cluster, api):
    api.create(STORE)
    node = wait_for_pods(api, "db", 2)[0].node
    directory = cluster[node].data / "storage" / api.get("pvc", "data-db-0")["spec"]["volumeName"]
    (directory / "kept").write_text("data")
    api.delete("pod", "db-0")
    assert wait_for_pods(api, "db", 2)[0].node == node
    assert (directory / "kept").read_text() == "data"
    api.delete("statefulset", "db")
    api.delete("pvc", *api.names("pvc"))
    wait_for("no directory", lambda: not directory.exists())
    api.wait_list("pv", lambda volumes: not volumes)


@pytest.mark.full
@pytest.mark.isolated
def test_killed_nodes_recover_and_take_the_pods_of_a_drained_one(cluster, web):
    a, b, c = cluster
    wait_for("the routes", lambda: all(reaches(c, pod) for pod in web))
    b.kill()
    a.kill()
    for pod in web:
        assert reaches(c, pod)
    b.begin(*join_at(a))
    a.start()
    wait_for_kubelet(a, b)
    cluster.wait_for_nodes()
    wait_for_pods(a.api, "web", 6, lambda pods: pods == web)

    a.kubectl("drain", "c", "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=60s")
    wait_for_pods(a.api, "web", 6, lambda pods: all(pod.node != "c" for pod in pods))
    c.stop()
    a.api.delete("node", "c")
    assert a.api.names("node") == ["a", "b"]


@pytest.mark.full
def test_a_kubelet_that_does_not_answer_has_no_metrics(cluster, server):
    def measured():
        nodes = server.api.expect(200, "GET", "/apis/metrics.k8s.io/v1beta1/nodes")["items"]
        return "c" in [node["metadata"]["name"] for node in nodes]

    wait_for("its metrics", measured)
    with cluster["c"].paused():
        wait_equal(measured, False)
    wait_for("its metrics", measured)
