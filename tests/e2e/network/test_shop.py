"""configs/examples/shop.yaml on three machines: DNS discovery works, NetworkPolicies are enforced,
and the Ingress keeps serving when any worker is removed."""
import time

import pytest

from api import is_ready, tls_context
from clusters import Cluster
from common import ROOT, wait_equal, wait_for
from ingress_fixtures import Certificate, status
from networks import traffic

pytestmark = pytest.mark.full
HOST = "shop.example"


@pytest.fixture(scope="module")
def cluster():
    return Cluster(servers="a", agents="bc").start()


@pytest.fixture(scope="module")
def api(cluster):
    api = cluster["a"].api.in_namespace("shop")
    api.wait_list("node", lambda nodes: not any(node["spec"].get("taints") for node in nodes))
    api.create(ROOT / "configs/examples/shop.yaml", Certificate(HOST).tls_secret("shop-tls", "shop"))
    wait_until_served(cluster, api)
    return api


def ready_pods(api, app, count):
    return api.wait_list("pod", lambda pods: sum(map(is_ready, pods)) == len(pods) == count, labelSelector=f"app={app}")


def visit(node):
    return status(HOST, tls=tls_context(), to=(node.ip, 443))


def wait_until_served(cluster, api):
    api.wait_list("node", lambda nodes: sum(map(is_ready, nodes)) == 3)
    assert {pod["spec"]["nodeName"] for pod in ready_pods(api, "front", 3)} == set("abc")
    ready_pods(api, "queue", 2)
    ready_pods(api, "database", 1)
    wait_equal(lambda: set(map(visit, cluster)), {200})


def test_network_policies_are_enforced(api):
    def reaches(app, other):
        pod = api.names("pod", labelSelector=f"app={app}")[0]
        done = api.exec(pod, "/skiff", "demo", "get", f"http://{other}/", ok=False)
        return done.returncode == 0 and other in done.stdout

    wait_for("the front end asks the queue", lambda: reaches("front", "queue"))
    wait_for("the queue asks the database", lambda: reaches("queue", "database"))
    assert not reaches("front", "database")


@pytest.mark.parametrize("name", "bc")
def test_a_node_failure_loses_no_request(cluster, api, name):
    server, worker = cluster["a"], cluster[name]
    with traffic(lambda: visit(server), threads=4, pause=0.02):
        cluster.cut(worker)
        worker.kill()
        time.sleep(15)  # the length of the outage
    cluster.cut(worker, False)
    worker.begin("--server", f"https://{server.ip}:6443")
    wait_until_served(cluster, api)
