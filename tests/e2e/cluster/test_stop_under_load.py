"""A node answers requests while its components end. Under `./dev asan`, a handler that uses an ended one fails."""
import concurrent.futures
import threading

import pytest

from clusters import NO_ELECTIONS, PODS, Cluster
from common import wait_for
from manifests import BUSYBOX, busybox_pod
from pods import start_pods

SERVER_PATHS = [
    *("/readyz?verbose", "/metrics", "/statusz", PODS, "/apis/metrics.k8s.io/v1beta1/pods"),
    *(f"/skiff/v1/{name}" for name in ("status", "status?local=true", "snapshots", "history", "store", "upgrade")),
]
KUBELET_PATHS = "healthz", "pods", "stats/summary", "metrics", "metrics/cadvisor", "metrics/probes", "configz"


@pytest.fixture(scope="module")
def cluster():
    cluster = Cluster(*NO_ELECTIONS, servers="a", agents="b").start("--cluster-init").wait_for_nodes()
    cluster["a"].api.wait("serviceaccount", "default")
    for node in cluster:
        node.load(name=BUSYBOX)
        start_pods(cluster["a"].api, busybox_pod(node.name, "exec sleep 1000", nodeName=node.name))
    return cluster


def paths_of(node):
    return [f"{PODS}/{node.name}/log", *(f"/api/v1/nodes/{node.name}/proxy/{path}" for path in KUBELET_PATHS)]


def stop_while_reading(node, api, paths):
    stopped, unanswered = threading.Event(), set(paths)

    def read(path):
        while not stopped.is_set():
            status = api.attempt("GET", path).status
            if status == 200:
                unanswered.discard(path)
            elif status == 0:
                stopped.wait(0.05)

    with concurrent.futures.ThreadPoolExecutor(len(paths)) as pool:
        readers = [pool.submit(read, path) for path in paths]
        try:
            wait_for("an answer for each path", lambda: not unanswered)
            node.stop()
        finally:
            stopped.set()
    for reader in readers:
        reader.result()
    assert node.process.returncode == 0


def test_agent_and_then_server_stop_cleanly_while_clients_read(cluster):
    server, agent = cluster
    stop_while_reading(agent, server.api, paths_of(agent))
    stop_while_reading(server, server.api, SERVER_PATHS + paths_of(server))
