"""Under a memory limit of 256 MB, a server answers an authenticated client's excesses with 413 or 429, and stays up.

The limit is a cgroup's, or RLIMIT_DATA with --rlimit. With other arguments: only the named steps."""
import concurrent.futures
import contextlib
import http.client
import json
import os
import re
import resource
import signal
import socket
import ssl
import sys

import harness
from harness import check, wait_for
from memory_cgroup import limit_memory
from rest import RestCluster

LIMIT = 256 << 20
CORE = "/api/v1/namespaces/default/"
THINGS = "/apis/example.com/v1/namespaces/default/things"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
HEAD = " HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer admin\r\nContent-Type: application/json\r\n"
LARGE = {"k": "x" * 900_000}

harness.fetch_kubectl()
harness.enter_namespace()
cluster = RestCluster(users=["other"])
cluster.flags[1] = "kubelet,network,proxy,dns,ingress"  # the value of --disable
expect = cluster.expect


def start():
    cluster.start(60)


def send(method, path, body=None, headers=None):
    """Returns the status, or None if the server closed the connection."""
    connection = http.client.HTTPSConnection("127.0.0.1", 6443, timeout=300, context=cluster.tls)
    try:
        connection.request(
            method, path, body, {"Authorization": "Bearer admin", "Content-Type": "application/json", **(headers or {})}
        )
        response = connection.getresponse()
        response.read()
        return response.status
    except (ConnectionError, ssl.SSLError, http.client.IncompleteRead):
        return None
    finally:
        connection.close()


def create(name, **fields):
    return send("POST", CORE + "configmaps", json.dumps({"metadata": {"name": name}, **fields}))


def check_serving():
    assert cluster.process.poll() is None, f"the server exited with {cluster.process.poll()}"
    expect(200, "GET", "/api/v1/namespaces/default")
    wait_for(
        "a large write",
        lambda: send("POST", CORE + "configmaps?dryRun=All", json.dumps({"metadata": {"name": "a"}, "data": LARGE}))
        == 201,
        90,
    )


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
                sockets.enter_context(cluster.tls.wrap_socket(raw)).sendall(payload)
        yield


def at_once(count, *request):
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        return set(pool.map(lambda _: send(*request), range(count)))


def unfinished_bodies():
    with stalled_clients(
        120, f"POST {CORE}configmaps{HEAD}Content-Length: 3000000\r\n\r\n".encode() + bytes(2_900_000)
    ):
        check_serving()


def other_users_keep_their_share():
    review = json.dumps({"spec": {"nonResourceAttributes": {"verb": "get", "path": "/"}}}).ljust(3_000_000)

    def request(user):
        return send(
            "POST",
            "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews",
            review,
            {"Authorization": "Bearer " + user},
        )

    # Requests that wait for a webhook cannot be evicted, unlike those of stalled clients.
    webhooks = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
    body = json.dumps({"metadata": {"name": "held"}}).encode().ljust(500_000)
    with socket.create_server(("127.0.0.1", 0)) as silent, contextlib.ExitStack() as held:
        rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]}
        webhook = {
            "name": "silent.example.com",
            "clientConfig": {"url": f"https://127.0.0.1:{silent.getsockname()[1]}"},
            "rules": [rule],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
            "timeoutSeconds": 30,
        }
        expect(201, "POST", webhooks, {"metadata": {"name": "silent"}, "webhooks": [webhook]})

        def fill_until_refused():
            held.enter_context(
                stalled_clients(20, f"POST {CORE}secrets{HEAD}Content-Length: {len(body)}\r\n\r\n".encode() + body)
            )
            before, other, after = request("admin"), request("other"), request("admin")
            assert other == 201, "another user is refused"
            return 201 not in (before, after)

        wait_for("the budget to be full", fill_until_refused, 90)
    expect(200, "DELETE", webhooks + "/silent")
    check_serving()


def definition(item):
    schema = {
        "type": "object",
        "x-kubernetes-preserve-unknown-fields": True,
        "properties": {
            "list": {"type": "array", "items": {"type": "object", "properties": {"text": {"type": "string", **item}}}}
        },
    }
    return {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "things", "kind": "Thing"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}],
    }


def thing(name, **fields):
    return json.dumps(
        {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": name}, **fields}, separators=",:"
    ).encode()


def large_documents():
    expect(201, "POST", DEFINITIONS, {"metadata": {"name": "things.example.com"}, "spec": definition({})})
    wait_for("the custom resource", lambda: send("GET", THINGS) == 200)
    statuses = at_once(20, "POST", THINGS, thing("a", free=[{}] * 1_000_000))
    assert 413 in statuses and statuses <= {413, 429, None}, statuses
    statuses = at_once(30, "POST", THINGS + "?dryRun=All", thing("a", free=[{}] * 100_000))
    assert 201 in statuses and statuses <= {201, 429}, statuses
    check_serving()


def deep_indentation():
    nested = b"[" * 900 + b"1," * 200_000 + b"1" + b"]" * 900
    expect(201, "POST", THINGS, thing("deep", free=0).replace(b":0}", b":" + nested + b"}"))
    assert send("GET", THINGS + "/deep?pretty=true") in (413, 429), "pretty JSON"
    assert send("GET", THINGS + "/deep", None, {"Accept": "application/yaml"}) in (413, 429), "YAML"
    assert send("DELETE", THINGS + "/deep") == 200, "the object cannot be deleted"


def large_default():
    expect(201, "POST", THINGS, thing("old", list=[{}] * 20_000))
    expect(200, "PATCH", DEFINITIONS + "/things.example.com", {"spec": definition({"default": "x" * 500_000})})
    wait_for("status 413", lambda: send("POST", THINGS + "?dryRun=All", thing("new", list=[{}] * 20_000)) == 413)
    assert len(expect(200, "GET", THINGS)["items"]) == 1, "the older object is not listed"
    expect(200, "DELETE", THINGS + "/old")


def slow_watchers():
    assert create("watched") == 201, "create"
    with stalled_clients(20, f"GET {CORE}configmaps?watch=1{HEAD}\r\n".encode()):
        for i in range(300):
            body = json.dumps({"metadata": {"name": "watched"}, "data": {**LARGE, "i": str(i)}})
            wait_for("an update", lambda: send("PUT", CORE + "configmaps/watched", body) == 200, 90)
        check_serving()


def large_history():
    """The old versions that slow_watchers has left are larger than the memory limit."""
    history = "/skiff/v1/history?namespace=default&resource=configmaps&limit=0"
    newest = expect(200, "GET", history)["changes"]
    assert 1 < len(newest) < 20 and newest[-1]["object"]["data"]["i"] == "299", f"{len(newest)} changes"
    older = expect(200, "GET", f"{history}&until={newest[0]['revision'] - 1}")["changes"]
    assert older[-1]["object"] == newest[0]["previous"], "the pages do not continue each other"
    assert at_once(3, "GET", history) <= {200, 429, None}, "concurrent history requests"
    check_serving()


def large_lists():
    for i in range(12):
        wait_for("a create", lambda: create(f"listed-{i}", data=LARGE) == 201)
    protobuf = "application/vnd.kubernetes.protobuf"
    assert send("GET", CORE + "configmaps", None, {"Accept": protobuf}) == 200, "one list is not served"
    assert send("GET", "/openapi/v2") == 200, "the OpenAPI document is not served"
    with stalled_clients(40, f"GET {CORE}configmaps{HEAD}Accept: {protobuf}\r\n\r\n".encode()):
        assert send("GET", CORE + "configmaps", None, {"Accept": protobuf}) in (200, 429, None), "a list among stalled ones"
        check_serving()


def fill(collection):
    """Returns how many objects fit."""
    count = next(
        (
            i
            for i in range(400)
            if send("POST", collection, json.dumps({"metadata": {"name": f"fill-{i}"}, "data": LARGE})) != 201
        ),
        None,
    )
    assert count and count > 40, f"objects stored: {count}"
    return count


def check_policies_fail_closed(statuses):
    """A worker refuses to build 20 MB. That is not an error of the expression, so `failurePolicy: Ignore` does not apply."""
    api = "/apis/admissionregistration.k8s.io/v1/"
    large = "lists.range(2500).map(i, object.data.k)"
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}
    mutation = {
        "patchType": "JSONPatch",
        "jsonPatch": {"expression": "[JSONPatch{op: 'test', path: '/data/k', value: %s}]" % large},
    }
    for kind, policy, binding in (
        (
            "validating",
            {"auditAnnotations": [{"key": "a", "valueExpression": f"dyn({large})"}]},
            {"validationActions": ["Deny"]},
        ),
        ("mutating", {"reinvocationPolicy": "Never", "mutations": [mutation]}, {}),
    ):
        if send("GET", f"{api}{kind}admissionpolicies/large") == 404:
            match = {"resourceRules": [rule], "objectSelector": {"matchLabels": {"policy": kind}}}
            expect(
                201,
                "POST",
                f"{api}{kind}admissionpolicies",
                {
                    "metadata": {"name": "large"},
                    "spec": {"failurePolicy": "Ignore", "matchConstraints": match, **policy},
                },
            )
            expect(
                201,
                "POST",
                f"{api}{kind}admissionpolicybindings",
                {"metadata": {"name": "large"}, "spec": {"policyName": "large", **binding}},
            )
        for size, wanted in ((10, {201}), (8000, statuses)):
            body = json.dumps({"metadata": {"name": "a", "labels": {"policy": kind}}, "data": {"k": "x" * size}})
            status = send("POST", "/api/v1/namespaces/kube-public/configmaps?dryRun=All", body)
            assert status in wanted, f"{kind} policy on {size} bytes: status {status}"


def stored_objects():
    check_policies_fail_closed({413, 429})
    fill(CORE + "configmaps")
    # The server measures its memory, so more objects can fit after a refusal, once it has trimmed its heap.
    more = {"metadata": {"generateName": "more-"}, "data": LARGE}
    responses = (cluster.request("POST", CORE + "configmaps", more) for _ in range(50))
    refusal = next((body for status, body in responses if status != 201), {})
    assert refusal.get("code") == 429 and "low on memory" in refusal["message"], f"the refusal: {refusal}"
    check_policies_fail_closed({429})
    assert send("GET", CORE + "configmaps") == 200, "a JSON list is not served"
    expect(201, "POST", "/api/v1/namespaces/kube-public/configmaps", {"metadata": {"name": "small-namespace"}})
    assert send("GET", "/skiff/v1/state") == 200, "the state is not exported"
    restart()
    assert send("DELETE", CORE + "configmaps") == 200, "the collection was not deleted"
    wait_for("a create", lambda: create("afterwards", data=LARGE) == 201, 90)


def full_namespace():
    namespace = "/api/v1/namespaces/full"
    expect(201, "POST", "/api/v1/namespaces", {"metadata": {"name": "full"}})
    count = fill(namespace + "/configmaps")
    metadata_only = {"Accept": "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"}
    page = expect(200, "GET", namespace + "/configmaps?limit=500", headers=metadata_only)
    assert len(page["items"]) < 20 and len(page["items"]) + page["metadata"]["remainingItemCount"] == count + 1, page["metadata"]  # kube-root-ca.crt
    expect(200, "DELETE", namespace)
    wait_for("the namespace is gone", lambda: send("GET", namespace) == 404, 180)


def replica_counts():
    """The pods are large, so that few of them reach the limit."""
    pod = {"containers": [{"name": "a", "image": "a", "args": ["x" * 20_000]}]}
    labels = {"app": "huge"}
    spec = {
        "replicas": 2_000_000_000,
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    }
    job = {"parallelism": 2_000_000_000, "template": {"spec": {**pod, "restartPolicy": "Never"}}}
    for group, plural, fields in (
        ("apps", "deployments", spec),
        ("apps", "statefulsets", {**spec, "podManagementPolicy": "Parallel"}),
        ("batch", "jobs", job),
    ):
        collection = f"/apis/{group}/v1/namespaces/default/{plural}"
        expect(201, "POST", collection, {"metadata": {"name": plural}, "spec": fields})
        wait_for(
            plural,
            lambda: any(
                event["involvedObject"]["name"].startswith(plural)
                for event in expect(200, "GET", CORE + "events?fieldSelector=reason=TooManyUnscheduledPods")["items"]
            ),
            120,
        )
        expect(200, "DELETE", f"{collection}/{plural}?propagationPolicy=Background")
        wait_for("no pods", lambda: not expect(200, "GET", CORE + "pods?limit=1")["items"], 120)


def exhausting_object_is_quarantined():
    if "--rlimit" in sys.argv:
        return  # the allocation throws instead
    faults = cluster.data / "faults"
    faults.write_text("allocate:serviceaccount-controller:reconcile:greedy")
    os.environ["SKIFF_TEST_FAULTS"] = str(faults)
    restart()
    send("POST", "/api/v1/namespaces", json.dumps({"metadata": {"name": "greedy"}}))
    assert cluster.process.wait(120) == -signal.SIGABRT, "the kernel killed the server first"
    assert "exhausting the memory" in (cluster.data / "crashes" / "latest.txt").read_text(), "the cause"
    with contextlib.suppress(harness.Failure):  # it may crash before it is ready
        start()
    assert cluster.process.wait(120) == -signal.SIGABRT, "the kernel killed the server first"
    start()
    wait_for("an Event", lambda: expect(200, "GET", "/api/v1/events?fieldSelector=reason=Quarantined")["items"], 90)
    check_serving()


def restart():
    print("     peak memory:", re.search(r"VmHWM:\s*(.*)", harness.text_of(f"/proc/{cluster.process.pid}/status"))[1])
    cluster.stop()
    start()
    assert "unexpected exception" not in cluster.log_file.read_text(), "a request caused an exception"


def main():
    names = [argument for argument in sys.argv[1:] if argument != "--rlimit"]
    steps = [
        unfinished_bodies,
        other_users_keep_their_share,
        large_documents,
        deep_indentation,
        large_default,
        slow_watchers,
        large_history,
        large_lists,
        replica_counts,
        stored_objects,
        full_namespace,
        exhausting_object_is_quarantined,
    ]
    if "--rlimit" in sys.argv:
        cluster.before_exec = lambda: resource.setrlimit(resource.RLIMIT_DATA, (LIMIT, LIMIT))
    else:
        limit_memory(cluster, LIMIT)
    return harness.run_steps("memory_limit", [start] + [s for s in steps if s.__name__ in names or not names], cluster)


sys.exit(main())
