"""A node's name belongs to one machine, and no agent gets a certificate that passes for a server or another node.
Two servers (a, b), an agent (c), a second machine (d) and a client that uses the CSR API directly."""
import base64
import json
import shutil
from concurrent import futures

import harness
from harness import check, wait_for
from multinode import Agent, Server, TestCluster
from x509 import (
    CSRS,
    NODE_CLIENT,
    NODE_SERVING,
    USER_CLIENT,
    Caller,
    csr_object,
    node_subject,
    openssl,
    signing_request,
)

harness.fetch_kubectl()
harness.enter_namespace()

LIGHT = ["--disable", "network,proxy,dns,ingress"]
testbed = TestCluster(flags=LIGHT, agents="c")
a, b, c = (testbed.servers[n] for n in "abc")
d = testbed.servers["d"] = Agent(testbed, "d", 4)
work = testbed.directory
tokens = {}


def admin():
    return Caller(a.ip, a.data / "pki/admin")


def joiner(server=a):
    return Caller(server.ip, token=tokens["agent"].split("::")[2])


def join_flags(server=a):
    return ["--server", f"https://{server.ip}:6443", "--token", tokens["agent"], *LIGHT]


def wait_for_kubelet(name):
    wait_for(f"the kubelet of {name}", lambda: admin().send("GET", f"/api/v1/nodes/{name}/proxy/healthz")[0] == 200, 60)


def request(caller, stem, name, signer=NODE_CLIENT, names=""):
    return caller.send(
        "POST", CSRS, csr_object(signing_request(work / f"{stem}.key", node_subject(name), names), signer)
    )


def obtain(caller, stem, name, **more):
    status, text = request(caller, stem, name, **more)
    assert status == 201, text
    path = CSRS + "/" + json.loads(text)["metadata"]["name"]
    certificate = wait_for(
        "the certificate", lambda: admin().expect(200, "GET", path).get("status", {}).get("certificate")
    )
    (work / f"{stem}.crt").write_bytes(base64.b64decode(certificate))
    return Caller(a.ip, work / stem)


def start():
    a.start("--cluster-init", "--tls-san", "API.example.com,*.lb.example.com,10.77.0.100", seconds=60)
    tokens["server"] = testbed.command("token", "create").stdout.strip()
    tokens["agent"] = testbed.command("token", "create", "--agent").stdout.strip()
    b.start("--server", f"https://{a.ip}:6443", "--token", tokens["server"], "--disable", "kubelet", seconds=60)
    c.begin(*join_flags())
    for name in "ac":
        wait_for_kubelet(name)


def a_second_machine_is_refused():
    for server in a, b:
        line = d.refused(*join_flags(server), "--node-name", "c")
        assert "belongs to another machine" in line and "kubectl delete node c" in line, line
    for name in "ab":  # b has no Node
        line = d.refused(*join_flags(), "--node-name", name)
        assert "belongs to a server" in line
    assert admin().expect(200, "GET", "/api/v1/nodes/c")["status"]["addresses"][0]["address"] == c.ip, "the Node was taken over"


def a_server_cannot_take_an_agents_name():
    d.wipe()
    d.command = lambda *flags: Server.command(d, *flags)
    line = d.refused("--server", f"https://{a.ip}:6443", "--token", tokens["server"], "--node-name", "c")
    del d.command
    d.wipe()
    assert "belongs to another machine" in line
    assert len(testbed.status()["servers"]) == 2, "the server was added"


def reserved_and_malformed_names_are_refused():
    for name in (
        "kubernetes",
        "Kubernetes",
        "kubernetes.",
        "kubernetes.default",
        "kubernetes.default.svc",
        "localhost",
        "x.localhost",
        "kubernetes.default.svc.cluster.local",
        "hook.shop.svc",
        "api.example.com",
        "x.lb.example.com",
        "*.example.com",
        "C",
        "10.43.0.1",
        b.ip,
        "127.0.0.1",
        "c/x",
    ):
        status, text = request(joiner(), "any", name)
        assert status == 403, f"{name}: {status} {text}"


def one_of_concurrent_joins_wins():
    def attempt(n):
        return request(joiner((a, b)[n % 2]), f"race{n}", "race")[0]

    with futures.ThreadPoolExecutor(8) as pool:
        statuses = list(pool.map(attempt, range(8)))
    assert sorted(statuses) == [201] + [403] * 7, statuses
    assert attempt(statuses.index(201)) == 201, "the winner cannot repeat its request"


def a_dry_run_binds_nothing():
    joiner().expect(
        201, "POST", CSRS + "?dryRun=All", csr_object(signing_request(work / "any.key", node_subject("e")), NODE_CLIENT)
    )
    obtain(joiner(), "e", "e").expect(201, "POST", "/api/v1/nodes", {"metadata": {"name": "e"}})


def approval_cannot_move_a_name():
    status, text = request(admin(), "any", "c", signer=USER_CLIENT)
    assert status == 201, text
    admin().expect(
        403,
        "PATCH",
        f"{CSRS}/{json.loads(text)['metadata']['name']}/approval",
        {"status": {"conditions": [{"type": "Approved", "status": "True"}]}},
    )


def serving_certificates_name_only_their_node():
    e = Caller(a.ip, work / "e")
    reported = [{"type": "InternalIP", "address": ip} for ip in (b.ip, c.ip, "10.77.0.100")] + [
        {"type": "Hostname", "address": "kubernetes"}
    ]
    e.expect(200, "PATCH", "/api/v1/nodes/e/status", {"status": {"addresses": reported}})
    for name in (
        "DNS:kubernetes",
        "DNS:KUBERNETES",
        "DNS:*.default.svc",
        "DNS:*.example.com",
        "DNS:api.example.com.",
        "DNS:b",
        "DNS:c",
        "DNS:localhost",
        "IP:127.0.0.1",
        "IP:127.9.9.9",
        "IP:::1",
        "IP:0.0.0.0",
        "IP:10.43.0.1",
        "IP:::ffff:10.43.0.1",
        f"IP:{a.ip}",
        f"IP:{b.ip}",
        f"IP:{c.ip}",
        f"IP:::ffff:{c.ip}",
        "IP:10.77.0.100",
    ):
        status, text = request(e, "serving", "e", NODE_SERVING, "DNS:e," + name)
        assert status == 403, f"{name}: {status} {text}"
    for signer, names in (NODE_SERVING, "DNS:c"), (NODE_CLIENT, ""):
        assert request(e, "serving", "c", signer, names)[0] == 403, "a node requested another node's certificate"
    obtain(e, "serving", "e", signer=NODE_SERVING, names="DNS:e,IP:10.77.0.50")
    assert "127.0.0.1" not in openssl("x509", "-in", c.data / "pki/kubelet.crt", "-text"), "an agent's certificate names loopback"
    testbed.command("image", "ls", at="c")


def a_reported_address_does_not_lead_to_another_kubelet():
    status = {
        "addresses": [{"type": "InternalIP", "address": c.ip}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
    }
    Caller(a.ip, work / "e").expect(200, "PATCH", "/api/v1/nodes/e/status", {"status": status})
    assert "certificate" in admin().expect(503, "GET", "/api/v1/nodes/e/proxy/healthz")["message"], "not a verification error"


def a_node_can_renew_with_a_new_key():
    old = Caller(a.ip, work / "e")
    new = obtain(old, "e2", "e")
    for caller in old, new:
        caller.expect(200, "GET", "/api/v1/nodes/e")
    obtain(new, "e3", "e")
    old.expect(401, "GET", "/api/v1/nodes/e")


def a_node_is_replaced_on_purpose():
    c.stop()
    for suffix in "crt", "key":
        shutil.copy(c.data / f"pki/node.{suffix}", work / f"old.{suffix}")
    # Another node claims the new machine's address, which must not keep it out.
    Caller(a.ip, work / "e3").expect(
        200, "PATCH", "/api/v1/nodes/e/status", {"status": {"addresses": [{"type": "InternalIP", "address": d.ip}]}}
    )
    a.kubectl("delete", "node", "c")
    d.begin(*join_flags(b), "--node-name", "c")
    wait_for_kubelet("c")
    old = Caller(a.ip, work / "old")
    for server in a, b:
        assert "belongs to another machine" in old.expect(401, "GET", "/api/v1/nodes", host=server.ip)["message"], "no explanation"
    old.expect(401, "GET", "/skiff/v1/tunnel")
    for path in "/pods", "/images":
        old.expect(403, "GET", path, host=d.ip, port=10250)
    renewal = {
        "certificate": (work / "old.crt").read_text(),
        "request": signing_request(work / "old.key", node_subject("c")),
    }
    Caller(a.ip).expect(401, "POST", "/skiff/v1/node-certificate", renewal)
    assert request(joiner(), "old", "c")[0] == 403, "the old machine joined again"


def a_removed_servers_name_is_free():
    testbed.command("server", "remove", "b")
    wait_for("the end of b", lambda: b.process.poll() is not None)
    obtain(joiner(), "b", "b")


def bindings_survive_a_restart():
    a.stop()
    a.start(seconds=60)
    assert request(joiner(), "any", "e")[0] == 403, "the binding was lost"


def a_join_survives_a_deleted_request_and_a_server_restart():
    policies = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolic"
    rule = {
        "apiGroups": ["certificates.k8s.io"],
        "apiVersions": ["v1"],
        "operations": ["UPDATE"],
        "resources": ["certificatesigningrequests/approval"],
    }
    admin().expect(
        201,
        "POST",
        policies + "ies",
        {
            "metadata": {"name": "hold"},
            "spec": {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "false"}]},
        },
    )
    admin().expect(
        201,
        "POST",
        policies + "ybindings",
        {"metadata": {"name": "hold"}, "spec": {"policyName": "hold", "validationActions": ["Deny"]}},
    )
    a.stop()  # after a start, the policy is certain to be in effect
    a.start(seconds=60)

    def requests():
        return {item["metadata"]["name"] for item in admin().expect(200, "GET", CSRS)["items"]}

    def next_request(known):
        assert d.process.poll() is None, "the agent exited:\n" + d.tail()
        return requests() - known

    known = requests()
    d.stop()
    d.wipe()
    d.begin(*join_flags(), "--node-name", "late")
    (first,) = wait_for("the first request", lambda: next_request(known), 30)
    admin().expect(200, "DELETE", f"{CSRS}/{first}")
    wait_for("a second request", lambda: next_request(known), 30)
    a.stop()
    wait_for("the agent to notice the outage", lambda: d.tail(50).count("certificates; retrying") >= 2, 30)
    a.start(seconds=60)
    admin().expect(200, "DELETE", policies + "ybindings/hold")
    wait_for_kubelet("late")


STEPS = [
    start,
    a_second_machine_is_refused,
    a_server_cannot_take_an_agents_name,
    reserved_and_malformed_names_are_refused,
    one_of_concurrent_joins_wins,
    a_dry_run_binds_nothing,
    approval_cannot_move_a_name,
    serving_certificates_name_only_their_node,
    a_reported_address_does_not_lead_to_another_kubelet,
    a_node_can_renew_with_a_new_key,
    a_node_is_replaced_on_purpose,
    a_removed_servers_name_is_free,
    bindings_survive_a_restart,
    a_join_survives_a_deleted_request_and_a_server_restart,
]
raise SystemExit(harness.run_steps("node_identity", STEPS, testbed))
