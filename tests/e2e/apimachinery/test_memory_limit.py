"""Under a memory limit of 256 MB, a server answers an authenticated client's excesses with 413 or 429, and stays up.

The limit is a cgroup's, or RLIMIT_DATA with --rlimit."""
import contextlib
import http.client
import json
import os
import resource
import signal
import socket
import ssl
from concurrent import futures

import pytest

from api import ALL, tls_context
from clusters import MAPS
from common import wait_for
from extensions import ANY_OBJECT, crd, crd_version, establish, object_schema
from extensions import admission_rule, bound_policy, webhook_configuration
from manifests import manifest
from memory_cgroup import limit_memory
from nodes import Server

pytestmark = pytest.mark.release_build
LIMIT = 256 << 20
THINGS = "/apis/example.com/v1/namespaces/default/things"
HEAD = " HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer admin\r\nContent-Type: application/json\r\n"


@pytest.fixture(scope="module")
def server(pytestconfig):
    server = Server("--disable", "kubelet,network,proxy,dns,ingress").with_users("other")
    if pytestconfig.option.rlimit:
        server.options["preexec_fn"] = lambda: resource.setrlimit(resource.RLIMIT_DATA, (LIMIT, LIMIT))
    else:
        limit_memory(server, LIMIT)
    establish(server.start().api, definition())
    return server


@pytest.fixture
def api(server):
    api = server.api.as_user("admin")
    yield api
    check_serving(api)
    assert "unexpected exception" not in server.log()


def send(api, method, path, body=None, headers=None):
    """Uses a new connection. Returns the status, or None if the server closed the connection."""
    api.close()
    with contextlib.closing(api), contextlib.suppress(ConnectionError, ssl.SSLError, http.client.IncompleteRead):
        return api.request(method, path, body, headers, timeout=300).status


def large_map(name, **data):
    return manifest("ConfigMap", name, data={"k": "x" * 900_000, **data})


def check_serving(api):
    assert send(api, "GET", "/api/v1/namespaces/default") == 200
    wait_for("a large write", lambda: send(api, "POST", MAPS + "?dryRun=All", large_map("a")) == 201)


@contextlib.contextmanager
def stalled_clients(count, payload):
    """Connections that send the payload, and then neither send nor read."""
    with contextlib.ExitStack() as sockets:
        for _ in range(count):
            raw = sockets.enter_context(socket.socket())
            raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            raw.settimeout(60)
            raw.connect(("127.0.0.1", 6443))
            with contextlib.suppress(ConnectionError, ssl.SSLError):  # the server may close it at any time
                sockets.enter_context(tls_context().wrap_socket(raw)).sendall(payload)
        yield


def at_once(count, *request):
    with futures.ThreadPoolExecutor(count) as pool:
        return set(pool.map(lambda _: send(*request), range(count)))


def test_unfinished_bodies_do_not_block_others(api):
    with stalled_clients(120, f"POST {MAPS}{HEAD}Content-Length: 3000000\r\n\r\n".encode() + bytes(2_900_000)):
        check_serving(api)


def test_other_users_keep_their_share(api):
    """Requests that wait for a webhook cannot be evicted, unlike those of stalled clients."""
    review = json.dumps({"spec": {"nonResourceAttributes": {"verb": "get", "path": "/"}}}).encode().ljust(3_000_000)
    body = json.dumps({"metadata": {"name": "held"}}).ljust(500_000)
    request = f"POST {api.path('secrets')}{HEAD}Content-Length: {len(body)}\r\n\r\n{body}".encode()

    def ask(user):
        return send(api.as_user(user), "POST", api.path("selfsubjectaccessreviews"), review)

    def fill_until_refused():
        held.enter_context(stalled_clients(20, request))
        before, other, after = ask("admin"), ask("other"), ask("admin")
        assert other == 201
        return 201 not in (before, after)

    with socket.create_server(("127.0.0.1", 0)) as silent, contextlib.ExitStack() as held:
        target = {"url": f"https://127.0.0.1:{silent.getsockname()[1]}"}
        api.create(webhook_configuration("Validating", "silent", target, admission_rule("secrets"), timeoutSeconds=30))
        wait_for("the budget to be full", fill_until_refused)
    api.delete("validatingwebhookconfiguration", "silent")


def definition(**text):
    items = object_schema(text={"type": "string", **text})
    return crd("Thing", crd_version({**ANY_OBJECT, "properties": {"list": {"type": "array", "items": items}}}))


def thing(name, **fields):
    return json.dumps(manifest("Thing", name, "example.com/v1", **fields), separators=",:").encode()


@pytest.mark.full
def test_large_documents_are_refused_or_take_turns(api):
    assert {413} <= at_once(20, api, "POST", THINGS, thing("a", free=[{}] * 1_000_000)) <= {413, 429, None}
    assert {201} <= at_once(30, api, "POST", THINGS + "?dryRun=All", thing("a", free=[{}] * 100_000)) <= {201, 429}


@pytest.mark.full
def test_deep_indentation_is_refused(api):
    nested = b"[" * 900 + b"1," * 200_000 + b"1" + b"]" * 900
    assert send(api, "POST", THINGS, thing("deep", free=0).replace(b":0}", b":" + nested + b"}")) == 201
    assert send(api, "GET", THINGS + "/deep?pretty=true") in (413, 429)
    assert send(api, "GET", THINGS + "/deep", None, {"Accept": "application/yaml"}) in (413, 429)
    assert send(api, "DELETE", THINGS + "/deep") == 200


def test_a_large_default_is_refused_but_older_objects_are_served(api):
    api.expect(201, "POST", THINGS, thing("old", list=[{}] * 20_000))
    api.apply(definition(default="x" * 500_000))
    wait_for("status 413", lambda: send(api, "POST", THINGS + "?dryRun=All", thing("new", list=[{}] * 20_000)) == 413)
    assert api.names("things") == ["old"]
    api.expect(200, "DELETE", THINGS + "/old")


@pytest.mark.full
def test_slow_watchers_and_a_history_larger_than_the_limit_do_not_block_others(api):
    api.post(MAPS, "watched")
    with stalled_clients(20, f"GET {MAPS}?watch=1{HEAD}\r\n".encode()):
        for i in range(300):
            wait_for("an update", lambda: send(api, "PUT", MAPS + "/watched", large_map("watched", i=str(i))) == 200)
        check_serving(api)
    history = "/skiff/v1/history?namespace=default&resource=configmaps&limit=0"
    newest = api.expect(200, "GET", history)["changes"]
    assert 1 < len(newest) < 20 and newest[-1]["object"]["data"]["i"] == "299"
    older = api.expect(200, "GET", f"{history}&until={newest[0]['revision'] - 1}")["changes"]
    assert older[-1]["object"] == newest[0]["previous"], "the pages do not continue each other"
    assert at_once(3, api, "GET", history) <= {200, 429, None}


@pytest.mark.full
def test_stalled_large_lists_do_not_block_others(api):
    for i in range(12):
        wait_for("a create", lambda: send(api, "POST", MAPS, large_map(f"listed-{i}")) == 201)
    protobuf = "application/vnd.kubernetes.protobuf"
    assert send(api, "GET", MAPS, None, {"Accept": protobuf}) == 200
    assert send(api, "GET", "/openapi/v2") == 200
    with stalled_clients(40, f"GET {MAPS}{HEAD}Accept: {protobuf}\r\n\r\n".encode()):
        assert send(api, "GET", MAPS, None, {"Accept": protobuf}) in (200, 429, None)
        check_serving(api)


@pytest.mark.full
@pytest.mark.parametrize("kind", ["deployment", "statefulset", "job"])
def test_a_huge_replica_count_stops_at_the_limit_of_unscheduled_pods(api, kind):
    """The pods are large, so that few of them reach the limit."""
    pod, labels = {"containers": [{"name": "a", "image": "a", "args": ["x" * 20_000]}]}, {"app": "huge"}
    template = {"metadata": {"labels": labels}, "spec": pod}
    workload = {"replicas": 2_000_000_000, "selector": {"matchLabels": labels}, "template": template}
    specs = {
        "deployment": workload,
        "statefulset": {**workload, "podManagementPolicy": "Parallel"},
        "job": {"parallelism": 2_000_000_000, "template": {"spec": {**pod, "restartPolicy": "Never"}}},
    }

    def is_reported(events):
        return any(event["involvedObject"]["name"].startswith(kind) for event in events)

    api.post(api.path(kind), kind, spec=specs[kind])
    api.wait_list("events", is_reported, seconds=120, fieldSelector="reason=TooManyUnscheduledPods")
    api.delete(kind, kind)
    wait_for("no pods", lambda: not api.list("pods", limit=1), 120)


def fill(api):
    """Returns how many objects fit."""
    count = next((i for i in range(400) if send(api, "POST", api.path("cm"), large_map(f"fill-{i}")) != 201), None)
    assert count and count > 40
    return count


def create_greedy_policies(api):
    large = "lists.range(2500).map(i, object.data.k)"
    as_string = f"optional.ofNonZeroValue('').or(dyn(optional.of({large}))).value()"  # only its static type
    patch = {"expression": "[JSONPatch{op: 'test', path: '/data/k', value: %s}]" % large}
    for kind, spec in {
        "validating": {"auditAnnotations": [{"key": "a", "valueExpression": as_string}]},
        "mutating": {"reinvocationPolicy": "Never", "mutations": [{"patchType": "JSONPatch", "jsonPatch": patch}]},
    }.items():
        api.create(*bound_policy(kind, admission_rule("configmaps"), {"policy": kind}, failurePolicy="Ignore", **spec))


def check_policies_fail_closed(api, *statuses):
    """A worker refuses to build 20 MB. That is not an error of the expression, so `failurePolicy: Ignore` does not apply."""
    path = "/api/v1/namespaces/kube-public/configmaps?dryRun=All"
    for kind in "validating", "mutating":
        for size, wanted in (10, 201), (8000, statuses):
            api.post(path, "a", wanted, {"labels": {"policy": kind}}, data={"k": "x" * size})


@pytest.mark.full
def test_a_full_server_serves_restarts_and_can_be_emptied(server, api):
    create_greedy_policies(api)
    check_policies_fail_closed(api, 413, 429)
    fill(api)
    # The server measures its memory, so more objects can fit after a refusal, once it has trimmed its heap.
    responses = (api.request("POST", MAPS, large_map(f"more-{i}")) for i in range(50))
    refusal = next(response.body for response in responses if response.status != 201)
    assert refusal["code"] == 429 and "low on memory" in refusal["message"]
    check_policies_fail_closed(api, 429)
    assert "MiB of memory left" in api.text("/skiff/v1/status")
    assert send(api, "GET", MAPS) == 200
    api.post("/api/v1/namespaces/kube-public/configmaps", "small-namespace")
    assert send(api, "GET", "/skiff/v1/state") == 200
    server.restart()
    assert send(api, "DELETE", MAPS) == 200
    wait_for("a create", lambda: send(api, "POST", MAPS, large_map("afterwards")) == 201)


@pytest.mark.full
@pytest.mark.isolated
def test_small_updates_cannot_use_up_a_full_server(api):
    full = api.create_namespace("growing")
    names = [f"small-{i}" for i in range(7000)]
    full.create(*(manifest("ConfigMap", name) for name in names))
    fill(full)
    grown = (full.request("PUT", full.path("cm", n), manifest("ConfigMap", n, data={"k": "x" * 15_000})) for n in names)
    refusal = next(response.body for response in grown if response.status != 200)
    assert refusal["code"] == 429 and "low on memory" in refusal["message"]
    api.post("/api/v1/namespaces/kube-public/configmaps", "still-small")
    full.delete("cm", names[0])
    full.expect(200, "DELETE", full.path("cm"))


@pytest.mark.full
@pytest.mark.isolated
def test_the_namespace_with_the_most_events_loses_its_oldest(api):
    def record(ns, name, size):
        event = manifest("Event", name, involvedObject={"namespace": ns}, message="x" * size)
        return send(api, "POST", f"/api/v1/namespaces/{ns}/events", event)

    noisy = api.create_namespace("noisy")
    assert record("default", "kept", 10) == 201
    for i in range(60):  # a fifth of the memory
        assert record("noisy", f"e{i}", 900_000) == 201
    noisy.wait_list("events", fieldSelector="reason=EventsDropped")
    assert [send(api, "GET", noisy.path("events", name)) for name in ("e0", "e59")] == [404, 200]
    assert "kept" in api.names("events")
    noisy.expect(200, "DELETE", noisy.path("events"))


@pytest.mark.full
def test_a_full_namespace_can_be_listed_and_deleted(server, api):
    full = api.create_namespace("full")
    full.wait("configmap", "kube-root-ca.crt")
    count = 1 + fill(full)
    metadata_only = {"Accept": "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"}
    assert len(api.expect(200, "GET", full.path("configmaps", limit=500), headers=metadata_only)["items"]) == count
    page = api.expect(200, "GET", full.path("configmaps", limit=500))
    assert len(page["items"]) < 20 and len(page["items"]) + page["metadata"]["remainingItemCount"] == count
    api.delete("namespace", "full", wait=False)
    api.wait_gone("namespace", "full", seconds=180)
    server.restart()


@pytest.mark.full
@pytest.mark.isolated
@pytest.mark.skipif("config.option.rlimit", reason="the allocation throws instead")
def test_an_object_that_exhausts_the_memory_is_quarantined(server):
    faults = server.write("faults", "allocate:serviceaccount-controller:reconcile:greedy")
    server.options["env"] = dict(os.environ, SKIFF_TEST_FAULTS=str(faults))
    send(server.restart().api, "POST", "/api/v1/namespaces", manifest("Namespace", "greedy"))
    assert server.process.wait(120) == -signal.SIGABRT, "the kernel killed the server first"
    assert "exhausting the memory" in (server.data / "crashes/latest.txt").read_text()
    assert server.begin().process.wait(120) == -signal.SIGABRT, "the kernel killed the server first"
    server.start().api.wait_list("events", namespace=ALL, fieldSelector="reason=Quarantined")
    check_serving(server.api)
