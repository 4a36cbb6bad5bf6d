"""Every response has the fields that OpenAPI calls required, and has `null` where upstream writes it."""
import contextlib
import http.client
import json
import sys

import harness
import seeds
import upstream
from harness import check

cluster = upstream.cluster_from_arguments(__doc__)
harness.fetch_kubectl()
harness.enter_namespace()

CORE = "/api/v1/namespaces/default/"
definitions, paths = {}, []


def missing_fields(value, schema, path):
    schema = definitions[schema["$ref"].rpartition("/")[2]] if "$ref" in schema else schema
    if isinstance(value, list):
        for index, item in enumerate(value):
            yield from missing_fields(item, schema.get("items", {}), f"{path}[{index}]")
    elif isinstance(value, dict):
        yield from (f"{path}.{name}" for name in schema.get("required", []) if name not in value)
        for name, member in value.items():
            inner = schema.get("properties", {}).get(name) or schema.get("additionalProperties") or {}
            yield from missing_fields(member, inner, f"{path}.{name}")


def complete(document):
    """Checks the document against the definition of its kind, and returns it."""
    group, _, version = document["apiVersion"].rpartition("/")
    kind = {"group": group, "version": version, "kind": document["kind"]}
    schema = next(s for s in definitions.values() if kind in s.get("x-kubernetes-group-version-kind", []))
    missing = list(missing_fields(document, schema, f"{document['apiVersion']} {document['kind']}"))
    assert not missing, f"required fields are absent: {missing}"
    return document


def null_fields(value, path=""):
    if value is None:
        yield path[1:]
    for key, member in (
        value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    ):
        yield from null_fields(member, f"{path}.{key}")


def expect_nulls(document, fields):
    found = sorted(null_fields(complete(document)))
    assert found == sorted(fields.split()), f"{document['kind']}: want null in {fields!r}, got {found}"


def create(collection, name, fields):
    body = f"---\n{{metadata: {{name: {name}}}, {fields}}}".encode()
    return cluster.expect(201, "POST", collection, body, headers={"Content-Type": "application/yaml"})


def start():
    cluster.start()
    definitions.update(cluster.expect(200, "GET", "/openapi/v2", headers={"Accept": "application/json"})["definitions"])
    create(CORE + "serviceaccounts", "default", "")
    paths.extend(seeds.create_one_object_per_resource(cluster))


def every_kind_has_its_required_fields():
    for path in paths:
        complete(cluster.expect(200, "GET", path))
        complete(cluster.expect(200, "PATCH", path, {}))
    for root, resource in seeds.built_in_resources(cluster):
        if "watch" in resource["verbs"]:
            complete(cluster.expect(200, "GET", f"{root}/{resource['name']}"))


def unset_fields_are_null():
    group = lambda name: f"/apis/{name}/v1/namespaces/default/"
    pod = "spec: {automountServiceAccountToken: false, containers: [{name: a, image: a}], volumes: [{name: a, projected: {}}]}"
    claim = seeds.CLAIM[:-1] + ", dataSource: {kind: PersistentVolumeClaim, name: a}}"
    for collection, fields, nulls in (
        (CORE + "events", "involvedObject: {namespace: default}", "eventTime firstTimestamp lastTimestamp"),
        (CORE + "limitranges", "", "spec.limits"),
        (CORE + "configmaps", "", ""),
        (CORE + "pods", pod, "spec.volumes.0.projected.sources"),
        (CORE + "persistentvolumeclaims", "spec: " + claim, "spec.dataSource.apiGroup spec.dataSourceRef.apiGroup"),
        (group("rbac.authorization.k8s.io") + "roles", "", "rules"),
        (group("discovery.k8s.io") + "endpointslices", "addressType: IPv4", "endpoints ports"),
        ("/apis/storage.k8s.io/v1/csinodes", "", "spec.drivers"),
    ):
        created = create(collection, "unset", fields)
        expect_nulls(created, nulls)
        path = collection + "/unset"
        assert cluster.expect(200, "GET", path) == created, f"{path} differs when it is read"
        expect_nulls(cluster.expect(200, "PUT", path, created), nulls)
    status = {"status": {"conditions": [{"type": "Ready", "status": "False"}]}}
    expect_nulls(
        cluster.expect(200, "PATCH", CORE + "pods/unset/status", status),
        "spec.volumes.0.projected.sources status.conditions.0.lastProbeTime status.conditions.0.lastTransitionTime",
    )
    token = cluster.expect(201, "POST", CORE + "serviceaccounts/default/token", {})
    expect_nulls(token, "spec.boundObjectRef")


def also_in_other_versions_and_in_watches():
    events = "/apis/events.k8s.io/v1/namespaces/default/events"
    nulls = "eventTime deprecatedFirstTimestamp deprecatedLastTimestamp"
    expect_nulls(cluster.expect(200, "GET", events + "/unset"), nulls)
    event = cluster.expect(200, "GET", events + "?watch=true&timeoutSeconds=2&fieldSelector=metadata.name=unset")
    expect_nulls(event["object"], nulls)
    autoscaler = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers/sample"
    expect_nulls(cluster.expect(200, "GET", autoscaler), "status.currentMetrics")


def bookmarks_have_the_required_fields():
    query = "?watch=true&labelSelector=none&allowWatchBookmarks=true"
    query += "&sendInitialEvents=true&resourceVersionMatch=NotOlderThan"

    def first_event(path):
        connection = http.client.HTTPSConnection("127.0.0.1", cluster.port, timeout=60, context=cluster.tls)
        with contextlib.closing(connection):
            connection.request("GET", path + query, headers={"Authorization": "Bearer admin"})
            return json.loads(connection.getresponse().readline())

    for root, resource in seeds.built_in_resources(cluster):
        if "watch" in resource["verbs"]:
            event = first_event(f"{root}/{resource['name']}")
            assert event["type"] == "BOOKMARK", event
            complete(event["object"])


def null_in_embedded_json_is_data():
    path = "/apis/apps/v1/namespaces/default/controllerrevisions"
    data = {"apiVersion": "v1", "kind": "Event", "lastTimestamp": None}
    create(path, "embedded", "revision: 1, data: " + json.dumps(data))
    assert cluster.expect(200, "PATCH", path + "/embedded", {"revision": 2})["data"] == data, "the data changed"


def reviews_and_discovery():
    attributes = {"resourceAttributes": {"namespace": "default", "verb": "get", "resource": "pods"}}
    for path, spec in (
        ("authorization.k8s.io/v1/selfsubjectrulesreviews", {"namespace": "default"}),
        ("authorization.k8s.io/v1/selfsubjectaccessreviews", attributes),
        ("authorization.k8s.io/v1/subjectaccessreviews", {"user": "nobody", **attributes}),
        ("authorization.k8s.io/v1/namespaces/default/localsubjectaccessreviews", {"user": "nobody", **attributes}),
        ("authentication.k8s.io/v1/tokenreviews", {"token": "wrong"}),
        ("authentication.k8s.io/v1/selfsubjectreviews", None),
    ):
        complete(cluster.expect(201, "POST", "/apis/" + path, {"spec": spec} if spec else {}))
    meta = "io.k8s.apimachinery.pkg.apis.meta.v1."
    for root in {root for root, _ in seeds.built_in_resources(cluster)}:
        missing = list(missing_fields(cluster.expect(200, "GET", root), definitions[meta + "APIResourceList"], root))
        assert not missing, missing


sys.exit(
    harness.run_steps(
        "response fields",
        [
            start,
            every_kind_has_its_required_fields,
            unset_fields_are_null,
            also_in_other_versions_and_in_watches,
            null_in_embedded_json_is_data,
            reviews_and_discovery,
            bookmarks_have_the_required_fields,  # kube-apiserver needs etcd 3.5.13 or later for this
        ],
        cluster,
    )
)
