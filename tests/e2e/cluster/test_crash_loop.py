"""A server or an agent dies again and again. The loop ends, and the cause can be seen and deleted."""
import os
import platform
import re
import signal
import subprocess

import pytest

from api import ALL
from clusters import FEW_ELECTIONS, NO_NODE, Cluster, curl, wait_for_status
from common import TIMEOUT, text_of, wait_for
from extensions import crd, establish
from manifests import binding, demo_pod, manifest, owned_by, service
from memory_cgroup import limit_memory
from node_state import children_of
from nodes import Server

pytestmark = [pytest.mark.release_build, pytest.mark.isolated]


def with_fault(node, fault):
    """Without the watchdog, no report is written."""
    faults = node.write("faults", fault)
    node.options["env"] = {**os.environ, "SKIFF_TEST_FAULTS": faults, "SKIFF_WATCHDOG_SECONDS": "0"}
    return limit_memory(node, 256 << 20)


def restart_until(node, text, client=None, cause=signal.SIGKILL):
    """Does what a service manager does, while `client` repeats a request. Returns the number of deaths."""
    seen = len(node.log())

    def has_ended():
        if client:
            client.attempt("GET", "/apis/example.com/v1/things")
        return node.process.poll() is not None or text in node.log()[seen:]

    for deaths in range(10):
        wait_for("a death or its end", has_ended, 25)
        if text in node.log()[seen:]:
            print(*re.findall(".*did not shut down.*", node.log()[seen:]), sep="\n")  # explains a wrong number
            return deaths
        assert node.process.wait() == -cause
        node.begin()
    raise AssertionError("the crash loop does not end")


def expose_pod(server, name, **spec):
    """Returns the address of a Service that works."""
    # With cgroup v1, pods are within the server's limit, and the kernel would first kill those of the other QoS classes.
    guaranteed = {"resources": {"limits": {"cpu": "100m", "memory": "24Mi"}}}
    server.api.create(demo_pod(name, guaranteed, **spec))
    address = server.api.create(service(name, name, [{"port": 80, "targetPort": 8080}]))["spec"]["clusterIP"]
    wait_for("the Service", lambda: curl(server.network, address))
    return address


def containers(node):
    return {pid for shim in node.shims() for pid in children_of(shim)}


def test_the_namespace_that_exhausts_the_memory_is_paused_until_it_is_deleted():
    server = with_fault(Server(), "allocate:proxy:rules:greedy").start()
    address, running = expose_pod(server, "before"), containers(server)
    team = server.api.create_namespace("team")
    team.create(demo_pod("web"))
    team.wait_ready("web")
    team.attempt("POST", team.path("services"), service("greedy", "web", [{"port": 80}]))
    assert restart_until(server, "is paused") == 3
    wait_for_status(server.wait_until_ready(), "namespace team is paused", "v1/services greedy")
    team.wait_event("team", "NamespacePaused")
    expose_pod(server, "after")
    assert curl(server.network, address) and running <= containers(server)
    server.api.delete("namespace", "team", wait=False)
    wait_for("the restart", lambda: "restarting to resume" in server.log(), 25)
    wait_for("the end of the pause", lambda: server.log().count("skiff is ready") >= 3 and server.wait_until_ready())
    wait_for("the status", lambda: "paused" not in wait_for_status(server, "1 ready"))


@pytest.mark.full
def test_without_a_suspect_only_the_api_runs():
    server = with_fault(Server(), "allocate:serviceaccount-controller:reconcile:greedy").start()
    address = expose_pod(server, "before")
    server.api.attempt("POST", server.api.path("namespaces"), manifest("Namespace", "greedy"))
    assert restart_until(server, "runs no kubelet") == 4
    wait_for_status(server.wait_until_ready(), "runs no kubelet")
    server.api.wait_list("events", namespace=ALL, fieldSelector="reason=CrashLoop")
    assert curl(server.network, address)
    server.write("faults", "")
    expose_pod(server.restart(), "after")


@pytest.mark.full
def test_sigkill_pauses_nothing():
    server = limit_memory(Server(), 256 << 20).start()
    for i in range(4):
        expose_pod(server, f"p{i}")
        server.kill()
        server.start()
    expose_pod(server, "last")
    assert "died repeatedly" not in server.log()


@pytest.mark.full
def test_sigkill_pauses_nothing_although_the_kernel_has_killed_pods():
    def recorded_kills():
        return int(re.search(r'"oomKills": ?(\d+)', text_of(server.data / "crashes/running.json"))[1])

    server = limit_memory(Server(), 96 << 20).start()  # of which an idle server has more than an eighth
    for run in range(4):
        before = recorded_kills()
        hog = limit_memory(Server(), 16 << 20).options
        assert subprocess.run(["tail", "/dev/zero"], **hog).returncode == -signal.SIGKILL
        if run > 0:  # the first process samples nothing
            wait_for("the count", lambda: recorded_kills() > before)
        server.kill()
        server.start()
    assert "died repeatedly" not in server.log()


@pytest.mark.full
def test_a_server_that_runs_only_the_api_does_not_stay_the_leader():
    cluster = Cluster(*NO_NODE, *FEW_ELECTIONS).start()
    a, b, c = cluster
    a.stop()
    with_fault(a, "worker:crash")
    for _ in range(3):
        a.start().process.send_signal(signal.SIGUSR1)
        assert a.process.wait(TIMEOUT) < 0
    assert "runs no kubelet" in a.start().log()
    cluster.wait_for_voters()
    next(server for server in (b, c) if server is not cluster.leader()).stop()
    cluster.leader().restart()  # it hands over to the only other voter
    a.api.create_namespace("served-by-controllers")


@pytest.mark.full
def test_an_agent_pauses_a_namespace_and_resumes_it_by_itself():
    a, b = cluster = Cluster(servers="a", agents="b")
    a.start()
    with_fault(b, "allocate:kubelet:sync:greedy").flags += cluster.join_flags("--agent")
    b.begin()
    cluster.wait_for_nodes()
    team = a.api.create_namespace("team")
    team.create(demo_pod("greedy", nodeName="b"))
    assert restart_until(b, "is paused") == 3
    wait_for_status(a, "namespace team is paused on b", "v1/pods greedy")
    expose_pod(a, "beside", nodeName="b")
    team.delete("pod", "greedy")
    team.create(demo_pod("modest", nodeName="b"))
    team.wait_ready("modest", seconds=240)
    assert "restarting to resume" in b.log()
    wait_for("the status", lambda: "paused" not in a.skiff("status").stdout)


CRASH = signal.SIGILL if platform.machine() == "x86_64" else signal.SIGTRAP


def api_server_with(fault, prepare):
    """The fault begins with a restart after prepare(api), whose result is returned with the server."""
    server = with_fault(Server(*NO_NODE).with_users("eve", "bob"), "").start()
    prepared = prepare(server.api)
    server.stop()
    server.write("faults", fault)
    return server.begin(), prepared


def wait_for_resumption(server):
    wait_for("the restart", lambda: "skiff is ready" in server.log().partition("restarting to resume")[2], 25)
    server.wait_until_ready()


def delete_things(api):
    api.delete("crd", "things.example.com", wait=False)
    api.patch("crd", "things.example.com", {"metadata": {"finalizers": None}})


def status_of(client):
    return client.attempt("GET", "/api").status


@pytest.mark.parametrize("fault", ["crash", pytest.param("allocate", marks=pytest.mark.full)])
def test_a_namespace_whose_requests_end_the_server_is_refused(fault):
    def tokens(api):
        clients = []
        for namespace, name in ("team", "operator"), ("team", "second"), ("default", "other"):
            api.attempt("POST", api.path("namespaces"), manifest("Namespace", namespace))
            api.in_namespace(namespace).create(manifest("ServiceAccount", name))
            clients.append(api.as_user(api.token(name, namespace)))
        api.create(binding("operator", "cluster-admin", "system:serviceaccount:team:operator"))
        return clients

    server, (operator, second, other) = api_server_with(
        f"{fault}:*:request:system:serviceaccount:team:operator", tokens
    )
    deaths = restart_until(server, "is paused", operator, CRASH if fault == "crash" else signal.SIGKILL)
    assert deaths == (2 if fault == "crash" else 3)
    wait_for_status(server.wait_until_ready(), "namespace team is paused", "system:serviceaccount:team:operator")
    assert [status_of(client) for client in (operator, second, other, server.api)] == [503, 503, 200, 200]
    server.api.delete("namespace", "team", wait=False)
    wait_for_resumption(server)
    assert status_of(operator) == 401


@pytest.mark.full
def test_a_user_and_one_kind_of_an_administrators_requests_are_refused():
    server, _ = api_server_with(
        "crash:*:request:eve\ncrash:*:request:things", lambda api: api.create(binding("eve", "cluster-admin", "eve"))
    )
    eve = server.api.as_user("eve")
    assert restart_until(server, "requests (user eve) are refused", eve, CRASH) == 2
    assert [status_of(client) for client in (server.wait_until_ready().api, eve, server.api.as_user("bob"))] == [
        200,
        503,
        200,
    ]
    assert restart_until(server, "requests (list things) are refused", server.api, CRASH) == 1
    wait_for_status(server.wait_until_ready(), "user eve", "list things")
    server.api.expect(503, "GET", "/apis/example.com/v1/things")
    server.api.create_namespace("served-by-controllers")


@pytest.mark.full
def test_a_stored_object_that_crashes_the_start_is_quarantined():
    def define(api):
        for kind in "Thing", "Other":
            establish(api, crd(kind))
        thing = api.create(manifest("Thing", "owner", "example.com/v1"))
        api.create(manifest("ConfigMap", "of-a-thing", metadata=owned_by(thing)))

    server, _ = api_server_with("crash:*:load:things.example.com", define)
    assert restart_until(server, "quarantining an object", cause=CRASH) == 2
    wait_for_status(
        server.wait_until_ready(), "delete customresourcedefinitions.apiextensions.k8s.io things.example.com"
    )
    server.api.expect(404, "GET", "/apis/example.com/v1/things")
    server.api.create(manifest("Other", "served", "example.com/v1"))
    server.api.create_namespace("served-by-controllers")
    owner = server.api.create(manifest("ConfigMap", "owner"))
    server.api.create(manifest("ConfigMap", "dependent", metadata=owned_by(owner)))
    server.api.delete("configmap", "owner")
    server.api.wait_gone("configmap", "dependent", seconds=TIMEOUT + 40)  # the collector waits that long for Things
    server.api.delete("namespace", "served-by-controllers")
    assert server.api.find("configmap", "of-a-thing")
    delete_things(server.api)
    wait_for("the release", lambda: "quarantined" not in server.skiff("status").stdout)
    assert server.running


@pytest.mark.full
def test_without_a_quarantined_policy_only_administrators_are_served():
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]}
    spec = {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "false"}]}
    policy = manifest("ValidatingAdmissionPolicy", "fatal", "admissionregistration.k8s.io/v1", spec=spec)
    server, _ = api_server_with("crash:*:load:fatal", lambda api: api.create(policy))
    assert restart_until(server, "serves only administrators", cause=CRASH) == 2
    wait_for_status(server, "serves only administrators", "fatal is quarantined")
    assert status_of(server.api.as_user("bob")) == 503 and server.api.attempt("GET", "/readyz").status == 500
    server.api.delete("validatingadmissionpolicy", "fatal")
    wait_for_resumption(server)
    assert status_of(server.api.as_user("bob")) == 200


@pytest.mark.full
def test_a_stored_object_that_exhausts_the_memory_at_the_start_can_be_deleted():
    server, _ = api_server_with("allocate:*:load:things.example.com", lambda api: establish(api, crd("Thing")))
    assert restart_until(server, "without custom resources", server.api) == 6
    wait_for_status(server, "serves only administrators, without custom resources")
    assert status_of(server.api.as_user("bob")) == 403  # no role is loaded
    delete_things(server.api)
    server.restart().api.create_namespace("served-by-controllers")
