"""The rules of upstream's generic registry, request handlers and REST strategies. With --upstream, the same checks run
against kube-apiserver."""
import base64
import contextlib

import pytest

from api import condition
from common import run
from extensions import crd, establish

CORE = "/api/v1/namespaces/default/"
CONTAINERS = [{"name": "a", "image": "a"}]


def events_until_deleted(admin, kind, first):
    """Returns the types and the objects of the events that follow the version `first` of an object."""
    metadata, types, versions = first["metadata"], [], []
    query = {"resourceVersion": metadata["resourceVersion"], "fieldSelector": "metadata.name=" + metadata["name"]}
    for event in admin.watch(kind, **query):
        types.append(event["type"])
        versions.append(event["object"])
        if event["type"] == "DELETED":
            break
    return types, versions


def test_a_long_user_agent_is_cut_between_characters(admin):
    agent = {"User-Agent": ("a" + "\u00e9" * 80).encode()}
    created = admin.expect(201, "POST", CORE + "configmaps", {"metadata": {"name": "agent"}, "data": {"a": ""}}, agent)
    assert created["metadata"]["managedFields"][0]["manager"] == "a" + "\u00e9" * 63


def test_the_event_of_a_removal_has_the_stored_object(admin):
    admin.post(CORE + "configmaps", "held", metadata={"finalizers": ["a.io/b"]}, data={"a": "stored"})
    marked = admin.expect(200, "DELETE", CORE + "configmaps/held")
    last = admin.expect(
        200, "PATCH", CORE + "configmaps/held", {"metadata": {"finalizers": None}, "data": {"a": "new"}}
    )
    assert (last["data"], last["metadata"].get("finalizers")) == ({"a": "new"}, None)
    types, (seen,) = events_until_deleted(admin, "configmap", marked)
    assert (types, seen["data"], seen["metadata"]["finalizers"]) == (["DELETED"], {"a": "stored"}, ["a.io/b"])

    orphaning = admin.post(CORE + "configmaps", "orphaning", metadata={"finalizers": ["orphan"]})
    admin.expect(200, "DELETE", CORE + "configmaps/orphaning?propagationPolicy=Background")
    types, (seen,) = events_until_deleted(admin, "configmap", orphaning)
    assert (types, seen["metadata"]["finalizers"]) == (["DELETED"], ["orphan"])


def test_an_object_is_stored_without_managed_fields_that_do_not_fit(admin, either):
    keys = either(4000, 8000)  # for etcd's limit, and for skiff's
    data = {f"{number:0240}": "" for number in range(keys)}
    assert "managedFields" not in admin.post(CORE + "configmaps", "large", data=data)["metadata"]
    applied = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "applied"}, "data": data}
    headers = {"Content-Type": "application/apply-patch+yaml"}
    admin.expect(either(500, 413), "PATCH", CORE + "configmaps/applied?fieldManager=a", applied, headers)


def test_a_custom_object_has_the_size_limit_of_etcd(admin):
    establish(admin, crd("Bulk"))
    bulks, kind = "/apis/example.com/v1/namespaces/default/bulks", {"apiVersion": "example.com/v1", "kind": "Bulk"}
    admin.post(bulks, "fits", spec="a" * 1_500_000, **kind)
    refusal = admin.expect(500, "PATCH", bulks + "/fits", {"spec": "a" * 1_600_000})
    assert refusal["message"] == "etcdserver: request is too large"
    admin.post(bulks + "?dryRun=All", "tried", spec="a" * 1_600_000, **kind)
    keys = {f"{number:0240}": "" for number in range(4000)}
    assert "managedFields" not in admin.post(bulks, "keys", spec=keys, **kind)["metadata"]


@pytest.mark.parametrize(
    "name, node, phase, queries",
    [
        ("unscheduled", "", "Pending", [""]),
        ("failed", "a", "Failed", [""]),
        ("forced", "a", "Running", ["gracePeriodSeconds=0"]),
        ("stopped", "a", "Running", ["gracePeriodSeconds=30", "gracePeriodSeconds=0"]),
    ],
)
def test_a_pod_is_seen_terminating_before_it_is_gone(admin, name, node, phase, queries):
    admin.post(CORE + "pods", name, spec={"nodeName": node, "containers": CONTAINERS})
    path = f"{CORE}pods/{name}"
    first = admin.expect(200, "PATCH", path + "/status", {"status": {"phase": phase}})
    assert admin.expect(200, "DELETE", f"{path}?dryRun=All&{queries[0]}")["metadata"]["deletionTimestamp"]
    for query in queries:
        last = admin.expect(200, "DELETE", f"{path}?{query}")
    admin.expect(404, "GET", path)
    types, pods = events_until_deleted(admin, "pod", first)
    assert types == ["MODIFIED"] * len(queries) + ["DELETED"]
    assert all(pod["metadata"]["deletionTimestamp"] for pod in pods)
    assert pods[-2]["metadata"]["deletionGracePeriodSeconds"] == 0
    assert pods[-1] == last


def test_an_eviction_sets_its_condition_first(admin):
    first = admin.post(CORE + "pods", "evicted", spec={"containers": CONTAINERS})
    options = {"preconditions": {"resourceVersion": first["metadata"]["resourceVersion"]}}
    admin.post(
        CORE + "pods/evicted/eviction", "evicted", apiVersion="policy/v1", kind="Eviction", deleteOptions=options
    )
    types, pods = events_until_deleted(admin, "pod", first)
    assert types == ["MODIFIED", "MODIFIED", "DELETED"]
    assert [one["type"] for one in pods[0]["status"]["conditions"]] == ["DisruptionTarget"]
    assert ["deletionTimestamp" in pod["metadata"] for pod in pods] == [False, True, True]


def message(*fields):
    """Encodes pairs of a field number and bytes as protobuf."""

    def varint(number):
        return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)

    return b"".join(varint(number << 3 | 2) + varint(len(value)) + value for number, value in fields)


def post_protobuf(admin, collection, kind, *fields):
    metadata = message((1, b"binary"))
    body = b"k8s\0" + message((1, message((1, b"v1"), (2, kind))), (2, message((1, metadata), *fields)))
    return admin.expect(201, "POST", CORE + collection, body, {"Content-Type": "application/vnd.kubernetes.protobuf"})


def test_protobuf_strings_may_have_any_bytes(admin):
    values = {"binary": bytes(range(256)), "text": b"a"}
    entries = [(4, message((1, key.encode()), (2, value))) for key, value in values.items()]
    secret = post_protobuf(admin, "secrets", b"Secret", (2, message((1, b"binary"), (2, b"old"))), *entries)
    assert {key: base64.b64decode(value) for key, value in secret["data"].items()} == values

    cut = b"a" * 1022 + "\u20ac".encode()[:2]  # as long as a message may be
    texts = [(3, b"Reason"), (4, cut), (12, b"Action"), (14, b"a.io/b"), (15, b"instance")]
    event = post_protobuf(admin, "events", b"Event", (10, b"\x08\x01"), *texts)
    assert event["message"] == "a" * 1022 + "\ufffd" * 2


def test_removing_a_scheduling_gate_leaves_the_status(admin):
    gated = admin.post(CORE + "pods", "gated", spec={"schedulingGates": [{"name": "a"}], "containers": CONTAINERS})
    free = admin.expect(200, "PATCH", CORE + "pods/gated", {"spec": {"schedulingGates": None}})
    assert free["status"] == gated["status"]


def test_an_update_of_a_pod_must_repeat_its_service_account(admin):
    pod = {"metadata": {"name": "replaced"}, "spec": {"containers": CONTAINERS}}
    spec = admin.expect(201, "POST", CORE + "pods", pod)["spec"]
    admin.expect(422, "PUT", CORE + "pods/replaced", pod)
    del spec["priority"], spec["preemptionPolicy"]
    assert admin.expect(200, "PUT", CORE + "pods/replaced", {**pod, "spec": spec})["spec"]["priority"] == 0


def test_a_pod_status_keeps_the_observed_generations_that_it_omits(admin):
    admin.post(CORE + "pods", "observed", spec={"containers": CONTAINERS})
    for observed in {"observedGeneration": 1}, {}:
        status = {"conditions": [{"type": "a.io/b", "status": "True", **observed}], **observed}
        pod = {"metadata": {"name": "observed"}, "spec": {"containers": CONTAINERS}, "status": status}
        stored = admin.expect(200, "PUT", CORE + "pods/observed/status", pod)["status"]
        assert stored["observedGeneration"] == stored["conditions"][0]["observedGeneration"] == 1


def test_a_signer_cannot_change_the_approval(admin, tmp_path):
    key = ["-newkey", "ed25519", "-nodes", "-keyout", tmp_path / "key"]
    run("openssl", "req", "-new", *key, "-subj", "/CN=a", "-out", tmp_path / "request")
    request = base64.b64encode((tmp_path / "request").read_bytes()).decode()
    requests = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
    admin.post(requests, "a", spec={"request": request, "signerName": "a.io/b", "usages": ["client auth"]})

    def send(subresource, **fields):
        patch = {"status": {"conditions": [{"type": "Approved", "status": "True", **fields}]}}
        return admin.expect(200, "PATCH", f"{requests}/a/{subresource}", patch)["status"]["conditions"][0]

    approved = send("approval", reason="First", lastTransitionTime="2020-01-01T00:00:00Z")
    assert send("status", reason="Second") == approved
    assert send("approval", reason="Third")["lastTransitionTime"] == "2020-01-01T00:00:00Z"


def test_the_lesser_rules_of_creation(admin):
    assert admin.post(CORE + "configmaps", "counted", metadata={"generation": 5})["metadata"]["generation"] == 5
    admin.post(CORE + "configmaps", "negative", 422, metadata={"generation": -1})
    assert len(admin.post(CORE + "limitranges?dryRun=All", "", spec={"limits": []})["metadata"]["name"]) == 36
    admin.expect(201, "PUT", "/apis/node.k8s.io/v1/runtimeclasses/a", {"metadata": {"name": "a"}, "handler": "a"})


def workload(**spec):
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": CONTAINERS}}
    return {"selector": {"matchLabels": {"a": "b"}}, "template": template, **spec}


def test_the_creator_of_a_daemon_set_manages_its_template_generation(admin):
    metadata = admin.post("/apis/apps/v1/namespaces/default/daemonsets", "a", spec=workload())["metadata"]
    assert metadata["annotations"] == {"deprecated.daemonset.template.generation": "1"}
    managed = metadata["managedFields"][0]["fieldsV1"]["f:metadata"]["f:annotations"]
    assert "f:deprecated.daemonset.template.generation" in managed


OLD_LABEL = "beta.kubernetes.io/os"
JOB = {"template": {"spec": {"restartPolicy": "Never", "containers": CONTAINERS}}}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1500m"}}}
LARGE_JOB = {**JOB, "completionMode": "Indexed", "completions": 100001, "parallelism": 10001}
TOPOLOGY = {"matchLabelExpressions": [{"key": OLD_LABEL, "values": ["a"]}]}
ENFORCED = {"name": "a", "annotations": {"kubernetes.io/enforce-mountable-secrets": "true"}}
DOTTED = {"name": "a.b"}


@pytest.mark.parametrize(
    "kind, fields, text",
    [
        ("pod", {"metadata": DOTTED, "spec": {"containers": CONTAINERS}}, "metadata.name"),
        ("deployment", {"metadata": DOTTED, "spec": workload()}, "metadata.name"),
        ("replicaset", {"metadata": DOTTED, "spec": workload()}, "metadata.name"),
        ("replicationcontroller", {"metadata": DOTTED, "spec": workload(selector={"a": "b"})}, "metadata.name"),
        ("job", {"metadata": DOTTED, "spec": JOB}, "metadata.name"),
        (
            "cronjob",
            {"metadata": DOTTED, "spec": {"schedule": "@daily", "jobTemplate": {"spec": JOB}}},
            "metadata.name",
        ),
        ("job", {"spec": LARGE_JOB}, "completedIndexes"),
        ("statefulset", {"spec": workload(revisionHistoryLimit=-1)}, "spec.revisionHistoryLimit"),
        ("statefulset", {"spec": workload(volumeClaimTemplates=[{"metadata": {"name": "a"}, "spec": CLAIM}])}, "1500m"),
        ("serviceaccount", {"metadata": ENFORCED}, "enforce-mountable-secrets"),
        ("endpointslice", {"addressType": "FQDN"}, "FQDN"),
        ("runtimeclass", {"handler": "a", "scheduling": {"nodeSelector": {OLD_LABEL: "a"}}}, "scheduling.nodeSelector"),
        ("storageclass", {"provisioner": "a", "allowedTopologies": [TOPOLOGY]}, "allowedTopologies[0]"),
        ("csistoragecapacity", {"storageClassName": "a", "nodeTopology": {"matchLabels": {OLD_LABEL: "a"}}}, OLD_LABEL),
    ],
)
def test_warnings(admin, kind, fields, text):
    response = admin.request("POST", admin.path(kind, dryRun="All"), {"metadata": {"name": "warned"}, **fields})
    assert response.status == 201, response.text
    assert [text in warning for warning in response.warnings] == [True]


SLICE = {"driver": "A.io", "allNodes": True, "pool": {"name": "a", "resourceSliceCount": 1}}


@pytest.mark.parametrize(
    "kind, fields",
    [
        ("csidriver", {"spec": {"tokenRequests": [{"audience": "a"}]}}),
        ("resourceslice", {"spec": SLICE}),
        ("resourcequota", {"spec": {"hard": {"requests.cpu": "2", "limits.cpu": "1"}}}),
        ("validatingwebhookconfiguration", {"metadata": {"name": "a.static.k8s.io"}}),
    ],
)
def test_warnings_that_1_34_lacks(admin, either, kind, fields):
    response = admin.request("POST", admin.path(kind, dryRun="All"), {"metadata": {"name": "warned"}, **fields})
    assert (response.status, len(response.warnings)) == (201, either(0, 1))


def test_an_update_without_a_change_has_warnings_too(admin):
    service = admin.post(CORE + "services", "warned", spec={"externalName": "a.io", "ports": [{"port": 1}]})
    assert "spec.externalName" in admin.request("PUT", CORE + "services/warned", service).warnings[0]


@pytest.fixture(scope="module")
def patched(admin):
    admin.post("/apis/apps/v1/namespaces/default/deployments", "patched", spec=workload())
    return "/apis/apps/v1/namespaces/default/deployments/patched"


def containers(*items, **directives):
    return {"spec": {"template": {"spec": {"containers": list(items), **directives}}}}


IMAGE = "/spec/template/spec/containers/00/image"
MISORDERED = containers({"name": "a"}, **{"$setElementOrder/containers": [{"name": "b"}]})


@pytest.mark.parametrize(
    "media_type, patch, status",
    [
        ("strategic-merge-patch+json", containers({"image": "b"}), 500),
        ("strategic-merge-patch+json", containers({"$patch": "merge"}), 500),
        ("strategic-merge-patch+json", containers("a"), 500),
        ("strategic-merge-patch+json", MISORDERED, 500),
        ("strategic-merge-patch+json", {"spec": {"$patch": "merge"}}, 500),
        ("strategic-merge-patch+json", {"spec": {"$retainKeys": 1}}, 400),
        ("strategic-merge-patch+json", containers([]), 500),
        ("merge-patch+json", b"null", 400),
        ("merge-patch+json", {"kind": None}, 200),
        ("json-patch+json", b"null", 200),
        ("json-patch+json", [{"op": "replace", "path": IMAGE, "value": "b"}], 200),
        ("json-patch+json", [{"op": "test", "path": "/metadata/a~b", "value": None}], 200),
        ("json-patch+json", [{"op": "remove", "path": "spec"}], 422),
        ("json-patch+json", [{"op": "test", "path": "/kind", "value": "Deployment", "note": ""}], 422),
        ("apply-patch+yaml", b"{apiVersion: apps/v1, kind: Deployment, kind: Deployment}", 400),
    ],
)
def test_the_status_of_an_odd_patch(admin, patched, media_type, patch, status):
    path = patched + "?dryRun=All&fieldManager=a&fieldValidation=Strict"
    admin.expect(status, "PATCH", path, patch, {"Content-Type": "application/" + media_type})


@pytest.mark.parametrize(
    "path, accept, status",
    [
        ("serviceaccounts/default?export=true", "", 400),
        ("serviceaccounts/default?export=false", "", 200),
        ("serviceaccounts?includeObject=Other", "", 200),
        ("serviceaccounts?includeObject=Other", "application/json;as=Table;g=meta.k8s.io;v=v1", 400),
        ("serviceaccounts", "text/yaml", 406),
        ("serviceaccounts", "application/json;g=meta.k8s.io;v=v1", 406),
        ("serviceaccounts", "application/json;stream=other", 406),
        ("serviceaccounts", "application/json;q=0", 200),
        ("pods/absent/exec?dryRun=All&command=a&stdout=1", "", 400),
    ],
)
def test_the_status_of_an_odd_read(admin, path, accept, status):
    assert admin.request("GET", CORE + path, headers={"Accept": accept}).status == status


def test_field_selectors(admin):
    admin.post(CORE + "pods", "hosted", spec={"nodeName": "host", "containers": CONTAINERS})
    assert admin.names("pod", fieldSelector="spec.host=host") == ["hosted"]
    assert "cluster-admin" in admin.names("clusterrole", fieldSelector="metadata.namespace=")
    assert not admin.names("clusterrole", fieldSelector="metadata.namespace=default")
    admin.expect(400, "GET", "/api/v1/nodes?fieldSelector=metadata.namespace=")
    admin.expect(400, "GET", "/api/v1/namespaces?fieldSelector=name=default")


def test_a_list_from_any_version_ignores_its_limit(admin):
    listed = admin.expect(200, "GET", "/api/v1/namespaces?resourceVersion=0&limit=1")
    assert len(listed["items"]) > 1 and "continue" not in listed["metadata"]


def test_the_initial_events_of_every_watch_end_with_a_bookmark(admin):
    query = {"resourceVersion": "0", "fieldSelector": "metadata.name=default"}
    events = admin.watch("serviceaccount", allowWatchBookmarks=True, **query)
    assert next(events)["type"] == "ADDED"
    assert next(events)["object"]["metadata"]["annotations"] == {"k8s.io/initial-events-end": "true"}


def test_a_streaming_list_reports_a_future_version_as_an_event(admin):
    query = {"sendInitialEvents": True, "resourceVersionMatch": "NotOlderThan"}
    event = next(admin.watch("serviceaccount", resourceVersion=999999, **query))
    assert (event["type"], event["object"]["code"]) == ("ERROR", 504)
    admin.expect(422, "GET", admin.path("serviceaccount", watch=True, **query, **{"continue": "a"}))


def test_scaling_gives_no_manager_to_a_count_that_has_none(admin):
    def managers_after_scaling(name, **spec):
        admin.apply(
            {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": workload(**spec)}
        )
        admin.expect(200, "PATCH", admin.path("deployment", name, subresource="scale"), {"spec": {"replicas": 3}})
        return [one.get("subresource") for one in admin.get("deployment", name)["metadata"]["managedFields"]]

    assert managers_after_scaling("unmanaged") == [None]
    assert managers_after_scaling("managed", replicas=2) == [None, "scale"]


def test_the_endpoints_of_a_service_are_deleted_with_it(admin):
    admin.post(CORE + "services", "manual", spec={"ports": [{"port": 1}]})
    admin.post(CORE + "endpoints", "manual")
    admin.expect(200, "DELETE", CORE + "services/manual?dryRun=All")
    admin.expect(200, "GET", CORE + "endpoints/manual")
    admin.expect(200, "DELETE", CORE + "services/manual")
    admin.expect(404, "GET", CORE + "endpoints/manual")


PROTOBUF = "application/vnd.kubernetes.protobuf"


@pytest.mark.parametrize(
    "accept, start", [(PROTOBUF, b"k8s\0\n\x0c\n\x02v1\x12\x06Status"), ("application/yaml", b"apiV")]
)
def test_a_status_has_the_accepted_encoding(admin, accept, start):
    admin.post(CORE + "configmaps", "encoded")
    for status in 200, 404:
        response = admin.request("DELETE", CORE + "configmaps/encoded", headers={"Accept": accept})
        assert (response.status, response.headers["Content-Type"]) == (status, accept)
        assert response.data.startswith(start)


@pytest.mark.parametrize(
    "method, path, status, media_type",
    [
        ("GET", "/apis/example.com/v1/things", 404, "text/plain"),
        ("POST", "/nowhere", 404, "text/plain"),
        ("GET", "/apis/apps/v9/deployments", 404, "application/json"),
        ("POST", "/api", 405, "application/json"),
        ("GET", "/api/v1/namespaces/default/status/more", 404, "application/json"),
        ("POST", "/api/v1/watch/namespaces/default/configmaps", 405, "application/json"),
        ("HEAD", CORE + "configmaps", 405, "application/json"),
        ("GET", CORE + "configmaps/a%25b", 400, "application/json"),
        ("GET", CORE + "serviceaccounts/default?limit=a&resourceVersionMatch=Exact", 200, "application/json"),
        ("POST", CORE + "bindings", 400, "application/json"),
    ],
)
def test_the_status_of_an_odd_path(admin, method, path, status, media_type):
    response = admin.request(method, path, {"target": {"name": "a"}} if method == "POST" else None)
    assert (response.status, response.headers["Content-Type"].split(";")[0]) == (status, media_type)


def test_only_some_internal_errors_have_a_reason(admin):
    assert "reason" not in admin.post(CORE + "configmaps", "versioned", 500, metadata={"resourceVersion": "1"})
    spec = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": 1, "ports": [{"port": 1}]}
    status = admin.post(CORE + "services", "checked", 500, spec=spec)
    assert status["reason"] == "InternalError" and status["details"]["causes"]


def test_a_read_waits_for_a_future_version(admin):
    def touch():
        return int(
            admin.expect(201, "POST", CORE + "secrets", {"metadata": {"generateName": "a"}})["metadata"][
                "resourceVersion"
            ]
        )

    future = touch() + 5
    with contextlib.closing(admin.connect()) as connection:
        connection.request("GET", f"{CORE}secrets?resourceVersion={future}", headers=admin.headers)
        while touch() < future:
            pass
        assert connection.getresponse().status == 200


def test_the_managers_of_a_scale(admin):
    path = "/apis/apps/v1/namespaces/default/deployments/scaled"

    def apply(status, query="", **spec):
        scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": {"name": "scaled"}, "spec": spec}
        headers = {"Content-Type": "application/apply-patch+yaml"}
        return admin.expect(status, "PATCH", f"{path}/scale?fieldManager=a&{query}", scale, headers)

    def owners():
        entries = admin.expect(200, "GET", path)["metadata"]["managedFields"]
        return {one["manager"] for one in entries if "f:replicas" in one["fieldsV1"].get("f:spec", {})}

    admin.apply({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "scaled"}, "spec": workload()})
    assert "before-first-apply" in apply(409, replicas=2)["message"]
    apply(500, replicas=1, other=1)
    apply(200, replicas=1)
    assert owners() == {"a", "before-first-apply"}
    apply(200, "force=true", replicas=2)
    assert owners() == {"a"}
    admin.expect(200, "PATCH", path + "/scale", {"spec": {"replicas": 0}})
    assert owners() == set()


def test_a_manager_keeps_an_absent_field_when_its_parent_is_added(admin):
    fields = {"f:data": {"f:a": {}}}
    entry = {"manager": "a", "operation": "Update", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": fields}
    created = admin.post(CORE + "configmaps", "parent", metadata={"managedFields": [entry]}, data={"b": ""})
    assert entry in created["metadata"]["managedFields"]


def test_which_ports_share_a_node_port(admin):
    def ports(*pairs):
        return [
            {"name": protocol.lower(), "protocol": protocol, "port": port, "nodePort": node_port}
            for protocol, (port, node_port) in zip(["TCP", "UDP"], pairs)
        ]

    def node_ports(service):
        return [port["nodePort"] for port in service["spec"]["ports"]]

    shared = admin.post(CORE + "services", "shared", spec={"type": "NodePort", "ports": ports((1, 0), (1, 30001))})
    assert node_ports(shared) == [30001, 30001]
    admin.post(CORE + "services", "refused", 422, spec={"type": "NodePort", "ports": ports((1, 30002), (2, 30002))})
    admin.post(CORE + "services", "exposed", spec={"ports": ports((1, 0), (1, 0))})
    exposed = admin.expect(200, "PATCH", CORE + "services/exposed", {"spec": {"type": "NodePort"}})
    assert len(set(node_ports(exposed))) == 2


def test_the_states_of_a_definition(admin):
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    spec = {"group": "a.io", "scope": "Cluster", "names": {"plural": "things", "kind": "Thing"}, "versions": [version]}
    collection = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    created = admin.post(collection, "things.a.io", metadata={"finalizers": ["a.io/b"]}, spec=spec)
    query = {"resourceVersion": created["metadata"]["resourceVersion"], "fieldSelector": "metadata.name=things.a.io"}
    states = (event["object"] for event in admin.watch("crd", **query))

    def reasons(kind, count):
        return [condition(next(states), kind)["reason"] for _ in range(count)]

    assert reasons("Established", 2) == ["Installing", "InitialNamesAccepted"]
    metadata = admin.expect(200, "DELETE", collection + "/things.a.io?propagationPolicy=Foreground")["metadata"]
    assert metadata["finalizers"] == ["a.io/b", "customresourcecleanup.apiextensions.k8s.io"]
    assert (metadata["generation"], metadata.get("deletionGracePeriodSeconds")) == (1, None)
    assert reasons("Terminating", 3) == ["InstanceDeletion" + step for step in ("Pending", "InProgress", "Completed")]


def test_an_emptied_namespace_is_deleted_like_any_object(admin):
    admin.post("/api/v1/namespaces", "emptied", metadata={"finalizers": ["a.io/b"]})
    path = "/api/v1/namespaces/emptied"
    admin.expect(200, "PUT", path + "/finalize", {**admin.expect(200, "DELETE", path), "spec": {}})
    assert admin.expect(200, "DELETE", path + "?propagationPolicy=Orphan")["metadata"]["finalizers"][1] == "orphan"


def test_the_garbage_collector_cannot_hold_an_event(admin):
    admin.post(CORE + "events", "held", metadata={"finalizers": ["orphan"]}, involvedObject={"namespace": "default"})
    admin.expect(200, "DELETE", CORE + "events/held")
    admin.expect(404, "GET", CORE + "events/held")


def test_deleting_no_job_warns_of_orphans_too(admin):
    for path in "jobs/absent", "jobs?labelSelector=absent":
        assert admin.request("DELETE", "/apis/batch/v1/namespaces/default/" + path).warnings


def test_the_table_row_of_a_finished_pod_has_a_condition(admin):
    admin.post(CORE + "pods", "finished", spec={"containers": CONTAINERS})
    table = {"Accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}
    (row,) = admin.expect(200, "PATCH", CORE + "pods/finished/status", {"status": {"phase": "Failed"}}, table)["rows"]
    assert [(one["type"], one["reason"]) for one in row["conditions"]] == [("Completed", "Failed")]


def test_an_autoscaler_of_version_1_prints_all_its_metrics(admin):
    metric = {
        "type": "Resource",
        "resource": {"name": "memory", "target": {"type": "AverageValue", "averageValue": "1"}},
    }
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "A", "name": "a"},
        "maxReplicas": 1,
        "metrics": [metric],
    }
    path = "/apis/autoscaling/{}/namespaces/default/horizontalpodautoscalers"
    admin.post(path.format("v2"), "memory", spec=spec)
    table = {"Accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}
    assert (
        "memory: <unknown>/1"
        in admin.expect(200, "GET", path.format("v1") + "/memory", None, table)["rows"][0]["cells"]
    )


def test_the_protobuf_form_of_openapi_has_its_extensions_as_yaml(admin):
    accept = {"Accept": "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"}
    assert (
        b"- group: apps\n  kind: Deployment\n  version: v1\n" in admin.request("GET", "/openapi/v2", None, accept).data
    )


def test_the_metadata_of_an_attachment_is_limited(admin):
    attachments = "/apis/storage.k8s.io/v1/volumeattachments"
    admin.post(attachments, "a", spec={"attacher": "a", "nodeName": "a", "source": {"persistentVolumeName": "a"}})
    for status, size in (200, 256 * 1024 - 1), (422, 256 * 1024):
        admin.expect(status, "PATCH", attachments + "/a/status", {"status": {"attachmentMetadata": {"k": "v" * size}}})


def test_an_extended_resource_leaves_room_for_the_prefix_of_quotas(admin):
    for status, length in (201, 244), (422, 245):
        container = {**CONTAINERS[0], "resources": {"limits": {"a" * length + "/b": 1}}}
        template = {"metadata": {"name": "a"}, "template": {"spec": {"containers": [container]}}}
        admin.expect(status, "POST", CORE + "podtemplates?dryRun=All", template)


def test_a_list_at_an_older_revision_counts_the_remaining_objects(admin):
    admin.post("/api/v1/namespaces", "counted")
    path = "/api/v1/namespaces/counted/secrets"
    version = [admin.post(path, name) for name in "abcd"][-1]["metadata"]["resourceVersion"]
    admin.expect(200, "DELETE", path + "/d")
    for name in "ef":
        admin.post(path, name)
    first = admin.expect(200, "GET", f"{path}?limit=1&resourceVersion={version}&resourceVersionMatch=Exact")["metadata"]
    second = admin.expect(200, "GET", f"{path}?limit=1&continue={first['continue']}")["metadata"]
    assert (first.get("remainingItemCount"), second.get("remainingItemCount")) == (3, 2)


@pytest.mark.parametrize(
    "method, path, status",
    [("GET", "/metrics", 403), ("GET", "/api/v1/nothing", 404), ("POST", CORE + "configmaps/a", 405)],
)
def test_errors_without_an_object_have_empty_details(admin, method, path, status):
    user = {"Impersonate-User": "nobody"} if status == 403 else {}
    assert admin.expect(status, method, path, {} if method == "POST" else None, user)["details"] == {}
