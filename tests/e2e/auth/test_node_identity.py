"""A node's name belongs to one machine, and no agent gets a certificate that passes for a server or another node.
Two servers (a, b), an agent (c), a second machine (d) and a client that uses the CSR API directly."""
import base64
from concurrent import futures

import pytest

from api import Api
from clusters import NO_ELECTIONS, Cluster, http_status, join_at, new_token, status_of
from common import wait_for
from extensions import admission_rule, bound_policy
from nodes import Server
from x509 import CSRS, NODE_CLIENT, NODE_SERVING, USER_CLIENT
from x509 import csr_object, key_pair, node_subject, openssl, signing_request

LIGHT = ["--disable", "network,proxy,dns,ingress"]
A, B, C, BALANCER = "10.77.0.1", "10.77.0.2", "10.77.0.3", "10.77.0.100"
BAD_NODE_NAMES = f"""kubernetes Kubernetes kubernetes. kubernetes.default kubernetes.default.svc localhost x.localhost
    kubernetes.default.svc.cluster.local hook.shop.svc api.example.com x.lb.example.com *.example.com C c/x
    10.43.0.1 {B} 127.0.0.1""".split()
BAD_SERVING_NAMES = f"""DNS:kubernetes DNS:KUBERNETES DNS:*.default.svc DNS:*.example.com DNS:api.example.com.
    DNS:b DNS:c DNS:localhost IP:127.0.0.1 IP:127.9.9.9 IP:::1 IP:0.0.0.0 IP:10.43.0.1 IP:::ffff:10.43.0.1
    IP:{A} IP:{B} IP:{C} IP:::ffff:{C} IP:{BALANCER}""".split()


@pytest.fixture(scope="module")
def cluster():
    a, b, c, _ = cluster = Cluster(*LIGHT, *NO_ELECTIONS, servers="ab", agents="cd")
    assert (a.ip, b.ip, c.ip) == (A, B, C)
    a.start("--cluster-init", "--tls-san", "API.example.com,*.lb.example.com," + BALANCER)
    b.start(*cluster.join_flags(), "--disable", "kubelet")
    c.begin(*cluster.join_flags("--agent"), *LIGHT)
    for name in "ac":
        wait_for_kubelet(a, name)
    return cluster


@pytest.fixture(scope="module")
def api(cluster):
    return cluster["a"].api


@pytest.fixture(scope="module")
def token(cluster):
    return new_token(cluster["a"], "--agent")


@pytest.fixture(scope="module")
def joiner(api, token):
    return api.as_user(token.split("::")[2])


@pytest.fixture(scope="module")
def rogue(cluster, api, joiner):
    """The client of a node "e", which has no kubelet."""
    return register(api, joiner, cluster["a"].files / "e", "e")


def wait_for_kubelet(server, name):
    wait_for(f"the kubelet of {name}", lambda: http_status(server, f"/api/v1/nodes/{name}/proxy/healthz") == 200)


def csr(stem, node, signer=NODE_CLIENT, names=""):
    """For STEM.key, which is created if it is missing."""
    return csr_object(signing_request(stem.with_suffix(".key"), node_subject(node), names), signer)


def obtain(api, caller, stem, *args):
    """Returns a client with the certificate that `caller` gets for csr()."""
    name = caller.expect(201, "POST", CSRS, csr(stem, *args))["metadata"]["name"]
    status = api.wait("csr", name, lambda one: one["status"]["certificate"])["status"]
    stem.with_suffix(".crt").write_bytes(base64.b64decode(status["certificate"]))
    return api.as_user(**key_pair(stem))


def register(api, joiner, stem, name):
    node = obtain(api, joiner, stem, name)
    node.post("/api/v1/nodes", name)
    return node


def report(rogue, *ips, hostnames=(), **status):
    addresses = [{"type": "InternalIP", "address": ip} for ip in ips]
    addresses += [{"type": "Hostname", "address": name} for name in hostnames]
    rogue.expect(200, "PATCH", "/api/v1/nodes/e/status", {"status": {"addresses": addresses, **status}})


def test_a_second_machine_is_refused(cluster, token):
    a, b, c, d = cluster
    for server in a, b:
        line = d.refused(*join_at(server, token), *LIGHT, "--node-name", "c")
        assert "belongs to another machine" in line and "kubectl delete node c" in line
    for name in "ab":  # b has no Node
        assert "belongs to a server" in d.refused(*join_at(a, token), *LIGHT, "--node-name", name)
    assert a.api.get("node", "c")["status"]["addresses"][0]["address"] == c.ip


def test_a_server_cannot_take_an_agents_name(cluster):
    server = Server(*LIGHT, name="c", network=cluster["d"].network, ip=cluster["d"].ip)
    assert "belongs to another machine" in server.refused(*cluster.join_flags())
    assert len(status_of(cluster["a"])["servers"]) == 2


@pytest.mark.parametrize("name", BAD_NODE_NAMES)
def test_a_reserved_or_malformed_name_is_refused(joiner, tmp_path, name):
    joiner.expect(403, "POST", CSRS, csr(tmp_path / "any", name))


def test_one_of_concurrent_joins_wins(cluster, token, tmp_path):
    requests = [csr(tmp_path / str(n), "race") for n in range(8)]

    def attempt(n):
        return cluster.servers[n % 2].api.as_user(token.split("::")[2]).request("POST", CSRS, requests[n]).status

    with futures.ThreadPoolExecutor(8) as pool:
        statuses = list(pool.map(attempt, range(8)))
    assert sorted(statuses) == [201] + [403] * 7
    winner = statuses.index(201)
    requests[winner] = csr(tmp_path / str(winner), "race")
    assert attempt(winner) == 201


def test_a_dry_run_binds_nothing(api, joiner, tmp_path):
    joiner.expect(201, "POST", CSRS + "?dryRun=All", csr(tmp_path / "first", "dry"))
    register(api, joiner, tmp_path / "second", "dry")


def test_approval_cannot_move_a_name(api, tmp_path):
    name = api.expect(201, "POST", CSRS, csr(tmp_path / "any", "c", USER_CLIENT))["metadata"]["name"]
    approval = {"status": {"conditions": [{"type": "Approved", "status": "True"}]}}
    api.expect(403, "PATCH", f"{CSRS}/{name}/approval", approval)


@pytest.mark.parametrize("name", BAD_SERVING_NAMES)
def test_a_serving_certificate_names_only_its_node(rogue, tmp_path, name):
    report(rogue, B, C, BALANCER, hostnames=["kubernetes"])
    rogue.expect(403, "POST", CSRS, csr(tmp_path / "any", "e", NODE_SERVING, "DNS:e," + name))


def test_a_node_gets_only_its_own_certificates(api, rogue, tmp_path):
    report(rogue, B, C, BALANCER, hostnames=["kubernetes"])
    for signer, names in (NODE_SERVING, "DNS:c"), (NODE_CLIENT, ""):
        rogue.expect(403, "POST", CSRS, csr(tmp_path / "any", "c", signer, names))
    obtain(api, rogue, tmp_path / "any", "e", NODE_SERVING, "DNS:e,IP:10.77.0.50")


def test_an_agent_needs_no_certificate_for_loopback(cluster):
    assert "127.0.0.1" not in openssl("x509", "-in", cluster["c"].data / "pki/kubelet.crt", "-text")
    cluster["c"].skiff("image", "ls")


def test_a_reported_address_does_not_lead_to_another_kubelet(api, rogue):
    report(rogue, C, daemonEndpoints={"kubeletEndpoint": {"Port": 10250}})
    assert "certificate" in api.expect(503, "GET", "/api/v1/nodes/e/proxy/healthz")["message"]


def test_a_node_can_renew_with_a_new_key(api, joiner, tmp_path):
    old = register(api, joiner, tmp_path / "old", "renewed")
    new = obtain(api, old, tmp_path / "new", "renewed")
    for caller in old, new:
        caller.get("node", "renewed")
    newest = obtain(api, new, tmp_path / "newest", "renewed")
    old.expect(401, "GET", "/api/v1/nodes/renewed")
    newest.get("node", "renewed")


@pytest.mark.isolated
def test_a_node_is_replaced_on_purpose(cluster, token, joiner, rogue):
    a, b, c, d = cluster
    c.stop()
    report(rogue, d.ip)  # which must not keep the new machine out
    a.api.delete("node", "c")
    d.begin(*join_at(b, token), *LIGHT, "--node-name", "c")
    wait_for_kubelet(a, "c")
    pki = c.data / "pki"
    old = key_pair(pki / "node")
    for server in a, b:
        assert "belongs to another machine" in server.api.as_user(**old).expect(401, "GET", "/api/v1/nodes")["message"]
    a.api.as_user(**old).expect(401, "GET", "/skiff/v1/tunnel")
    for path in "/pods", "/images":
        Api(f"https://{d.ip}:10250").as_user(**old).expect(403, "GET", path)
    request = signing_request(pki / "node.key", node_subject("c"))
    renewal = {"certificate": (pki / "node.crt").read_text(), "request": request}
    a.api.as_user().expect(401, "POST", "/skiff/v1/node-certificate", renewal)
    joiner.expect(403, "POST", CSRS, csr(pki / "node", "c"))


@pytest.mark.isolated
def test_a_removed_servers_name_is_free_and_bindings_survive_a_restart(cluster, api, joiner, rogue, tmp_path):
    obtain(api, rogue, tmp_path / "renewed", "e")
    cluster["a"].skiff("server", "remove", "b")
    wait_for("the end of b", lambda: not cluster["b"].running)
    obtain(api, joiner, tmp_path / "b", "b")
    cluster["a"].restart()
    joiner.expect(403, "POST", CSRS, csr(tmp_path / "any", "e"))


@pytest.mark.full
@pytest.mark.isolated
def test_a_join_survives_a_deleted_request_and_a_server_restart():
    server, agent = cluster = Cluster(*LIGHT, *NO_ELECTIONS, servers="a", agents="d")
    api = server.start("--cluster-init").api
    rule = admission_rule("certificatesigningrequests/approval", "certificates.k8s.io", operations=["UPDATE"])
    api.create(*bound_policy("hold", rule, validations=[{"expression": "false"}]))
    server.restart()  # after a start, the policy is certain to be in effect
    assert not api.list("csr")
    agent.begin(*cluster.join_flags("--agent"), *LIGHT)
    (first,) = api.wait_list("csr")
    api.delete("csr", first["metadata"]["name"])
    api.wait_list("csr", seconds=30)
    server.stop()
    wait_for("the agent to notice the outage", lambda: agent.log().count("certificates; retrying") >= 2, 30)
    server.start().api.delete("validatingadmissionpolicybinding", "hold")
    wait_for_kubelet(server, "d")
