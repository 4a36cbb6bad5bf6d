"""Agents, and pods that use the Service `kubernetes`, leave a server that is cut off from the others or silent, and lose
their connections to it. A server's own node leaves it too."""
import contextlib
import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from api import Api
from clusters import PODS, Cluster, blocked, create_eventually, http_status, wait_for_endpoints
from common import TIMEOUT, text_of, wait_for
from manifests import demo_pod

WATCH = "/api/v1/namespaces/none/secrets?watch=true"
FAILOVER_SECONDS = 20  # shorter than the timeouts of TCP and of requests, which would end a connection too


def server_of(cluster, agent):
    url = Api.from_kubeconfig(agent.data / "kubeconfig").url
    return next(server for server in cluster.servers if server.api.url == url)


def wait_for_recovery(cluster):
    for server in cluster.servers:
        wait_for_endpoints(server.wait_until_ready(), cluster.servers)
    if not cluster.etcd:
        cluster.wait_for_voters()


def run_pods(name, at, nodes, seconds=FAILOVER_SECONDS):
    for node in nodes:
        create_eventually(at, PODS, demo_pod(f"{name}-{node.name}", nodeName=node.name))
    for node in nodes:
        at.api.wait_phase(f"{name}-{node.name}", "Running", seconds=seconds)


def client_in_pod(name, at, node):
    return Api("https://10.43.0.1", at.api.tls, network=node.pod_network(at.api.get("pod", f"{name}-{node.name}")))


def watch_each_server(client):
    """Starts a watch on each through the Service, and sends nothing further. Returns futures of their ends, by server."""
    watches, pool = {}, ThreadPoolExecutor(3)

    def add_one():
        connection = client.connect(timeout=None)
        connection.request("GET", "/skiff/v1/status?local=true")
        server = json.load(connection.getresponse())["servedBy"]
        if server not in watches:
            connection.request("GET", WATCH)
            watches[server] = pool.submit(connection.getresponse().read)
        return len(watches) == 3

    wait_for("watches on all servers", add_one)
    return watches


def cut_off(cluster, server, peers=None):
    """Only from its datastore: etcd, or else `peers` or all other servers."""
    return blocked(server, [cluster.etcd] if cluster.etcd else peers or cluster.others(server))


@contextlib.contextmanager
def silent(cluster, server):
    cluster.cut(server)
    yield
    cluster.cut(server, False)


class TestRaft:
    datastore = "raft"

    @pytest.fixture(scope="class")
    def cluster(self):
        """The agents learn of servers that join later."""
        a, b, c, g, h = cluster = Cluster("--disable", "ingress", agents="gh", datastore=self.datastore)
        a.start(*([] if cluster.etcd else ["--cluster-init"]))
        for agent, mode in (g, "nftables"), (h, "userspace"):
            agent.begin(*cluster.join_flags(), "--proxy-mode", mode, "--disable", "ingress")
        run_pods("first", a, [g, h], TIMEOUT)
        cluster.join(b, c)
        wait_for_recovery(cluster)
        for agent in g, h:
            wait_for("the server list", lambda: len(text_of(agent.data / "servers").split()) == 3)
        return cluster

    @pytest.mark.parametrize("fault", [cut_off, pytest.param(silent, marks=pytest.mark.full)])
    def test_agents_and_pods_leave_a_server(self, cluster, fault):
        agents = cluster["g"], cluster["h"]
        failed = server_of(cluster, agents[0])
        other = cluster.others(failed)[0]
        watching = [watch_each_server(client_in_pod("first", other, agent)) for agent in agents]
        with fault(cluster, failed):
            run_pods(fault.__name__.replace("_", "-"), other, agents)
            assert all(server_of(cluster, agent) is not failed for agent in agents)
            wait_for("the end of the watches", lambda: all(w[failed.name].done() for w in watching), FAILOVER_SECONDS)
            # A server that is cut off may end its watches before the leader has removed it.
            wait_for_endpoints(other, cluster.others(failed))
            for watches in watching:
                assert [server for server, end in watches.items() if end.done()] == [failed.name]
        wait_for_recovery(cluster)

    @pytest.mark.full
    def test_node_of_a_server_outlives_its_datastore(self, cluster):
        """The server loses etcd, or the Raft leader, but can still reach a ready server."""

        def leads_to_a_ready_server():
            with contextlib.closing(client):
                return client.attempt("GET", "/readyz", timeout=3).status == 200

        healthy = cluster["a"] if cluster.etcd else cluster.leader()
        failed, leases = cluster.others(healthy)[0], healthy.api.in_namespace("kube-node-lease")
        watch = failed.api.connect()
        watch.request("GET", WATCH)
        events = watch.getresponse()
        with cut_off(cluster, failed, [healthy]):
            wait_for("/readyz to fail", lambda: http_status(failed, "/readyz") != 200)
            before = leases.wait("lease", failed.name)["spec"]["renewTime"]
            run_pods("own", healthy, [failed])
            client = client_in_pod("own", healthy, failed)
            wait_for("the Service", lambda: all(leads_to_a_ready_server() for _ in range(20)))
            leases.wait("lease", failed.name, lambda now: now["spec"]["renewTime"] != before, seconds=FAILOVER_SECONDS)
            assert events.status == 200 and events.read() == b"", "a watch on that server does not end cleanly"
            assert http_status(failed, "/readyz") != 200, "the fault had no effect"
        wait_for_recovery(cluster)
        wait_for("the node's return", lambda: "its node uses it again" in failed.log().rsplit("uses another", 1)[1])
        run_pods("back", healthy, [failed])

    @pytest.mark.full
    @pytest.mark.isolated
    def test_agent_prefers_a_server_that_responds_to_none(self, cluster):
        """No server is ready, so the agent cannot tell which will recover."""
        if cluster.etcd:
            cluster.etcd.kill()
        last = cluster.others(server_of(cluster, cluster["g"]))[0]
        for server in cluster.others(last):
            server.kill()
        wait_for("the last server", lambda: server_of(cluster, cluster["g"]) is last, FAILOVER_SECONDS)
        assert cluster["g"].running and cluster["h"].running


@pytest.mark.full
class TestEtcd(TestRaft):
    datastore = "etcd"
