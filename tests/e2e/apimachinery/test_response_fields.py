"""Every response has the fields that OpenAPI calls required, and has `null` where upstream writes it."""
import json

import pytest

import seeds
from api import ALL
from seeds import create_from_yaml

CORE = "/api/v1/namespaces/default/"
POD = "spec: {automountServiceAccountToken: false, containers: [{name: a, image: a}], volumes: [{name: a, projected: {}}]}"
CLAIM = "spec: " + seeds.CLAIM[:-1] + ", dataSource: {kind: PersistentVolumeClaim, name: a}}"
# The fields of a new object, and those that are null.
UNSET = {
    "events": ("involvedObject: {namespace: default}", "eventTime firstTimestamp lastTimestamp"),
    "limitranges": ("", "spec.limits"),
    "configmaps": ("", ""),
    "pods": (POD, "spec.volumes.0.projected.sources"),
    "persistentvolumeclaims": (CLAIM, "spec.dataSource.apiGroup spec.dataSourceRef.apiGroup"),
    "roles": ("", "rules"),
    "endpointslices": ("addressType: IPv4", "endpoints ports"),
    "csinodes": ("", "spec.drivers"),
}


@pytest.fixture(scope="module")
def definitions(admin):
    return admin.expect(200, "GET", "/openapi/v2", headers={"Accept": "application/json"})["definitions"]


@pytest.fixture(scope="module", autouse=True)
def paths(admin):
    return seeds.create_one_object_per_resource(admin)


def missing_fields(definitions, value, schema, path):
    schema = definitions[schema["$ref"].rpartition("/")[2]] if "$ref" in schema else schema
    if isinstance(value, list):
        for index, item in enumerate(value):
            yield from missing_fields(definitions, item, schema.get("items", {}), f"{path}[{index}]")
    elif isinstance(value, dict):
        yield from (f"{path}.{name}" for name in schema.get("required", []) if name not in value)
        for name, member in value.items():
            inner = schema.get("properties", {}).get(name) or schema.get("additionalProperties") or {}
            yield from missing_fields(definitions, member, inner, f"{path}.{name}")


def complete(definitions, document):
    """Checks the document against the definition of its kind, and returns it."""
    group, _, version = document["apiVersion"].rpartition("/")
    kind = {"group": group, "version": version, "kind": document["kind"]}
    schema = next(s for s in definitions.values() if kind in s.get("x-kubernetes-group-version-kind", []))
    missing = list(missing_fields(definitions, document, schema, f"{document['apiVersion']} {document['kind']}"))
    assert not missing
    return document


def null_fields(value, path=""):
    if value is None:
        yield path[1:]
    for key, member in (
        value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    ):
        yield from null_fields(member, f"{path}.{key}")


def expect_nulls(definitions, document, fields):
    found = sorted(null_fields(complete(definitions, document)))
    assert found == sorted(fields.split())


def test_every_kind_has_its_required_fields(admin, definitions, paths):
    for path in paths:
        complete(definitions, admin.expect(200, "GET", path))
        complete(definitions, admin.expect(200, "PATCH", path, {}))
    for root, resource in seeds.built_in_resources(admin):
        if "watch" in resource["verbs"]:
            complete(definitions, admin.expect(200, "GET", f"{root}/{resource['name']}"))


@pytest.mark.parametrize("kind", UNSET)
def test_unset_fields_are_null(admin, definitions, kind):
    fields, nulls = UNSET[kind]
    created = create_from_yaml(admin, admin.path(kind), "unset", fields)
    expect_nulls(definitions, created, nulls)
    assert admin.get(kind, "unset") == created
    expect_nulls(definitions, admin.replace(created), nulls)


def test_unset_fields_are_null_in_subresources(admin, definitions):
    create_from_yaml(admin, CORE + "pods", "unready", POD)
    status = {"status": {"conditions": [{"type": "Ready", "status": "False"}]}}
    expect_nulls(
        definitions,
        admin.expect(200, "PATCH", CORE + "pods/unready/status", status),
        "spec.volumes.0.projected.sources status.conditions.0.lastProbeTime status.conditions.0.lastTransitionTime",
    )
    token = admin.expect(201, "POST", CORE + "serviceaccounts/default/token", {})
    expect_nulls(definitions, token, "spec.boundObjectRef")


def test_unset_fields_are_null_in_other_versions_and_in_watches(admin, definitions):
    create_from_yaml(admin, CORE + "events", "converted", UNSET["events"][0])
    events = "/apis/events.k8s.io/v1/namespaces/default/events"
    nulls = "eventTime deprecatedFirstTimestamp deprecatedLastTimestamp"
    expect_nulls(definitions, admin.expect(200, "GET", events + "/converted"), nulls)
    event = admin.expect(200, "GET", events + "?watch=true&timeoutSeconds=2&fieldSelector=metadata.name=converted")
    expect_nulls(definitions, event["object"], nulls)
    autoscaler = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers/sample"
    expect_nulls(definitions, admin.expect(200, "GET", autoscaler), "status.currentMetrics")


def test_bookmarks_have_the_required_fields(admin, definitions):
    """kube-apiserver needs etcd 3.5.13 or later for this."""
    query = {"allowWatchBookmarks": True, "sendInitialEvents": True, "resourceVersionMatch": "NotOlderThan"}
    for root, resource in seeds.built_in_resources(admin):
        if "watch" in resource["verbs"]:
            event = next(admin.watch(f"{root.split('/', 2)[2]}/{resource['name']}", ALL, labelSelector="none", **query))
            assert event["type"] == "BOOKMARK"
            complete(definitions, event["object"])


def test_null_in_embedded_json_is_data(admin):
    path = "/apis/apps/v1/namespaces/default/controllerrevisions"
    data = {"apiVersion": "v1", "kind": "Event", "lastTimestamp": None}
    create_from_yaml(admin, path, "embedded", "revision: 1, data: " + json.dumps(data))
    assert admin.expect(200, "PATCH", path + "/embedded", {"revision": 2})["data"] == data, "the data changed"


def test_reviews_and_discovery_have_their_required_fields(admin, definitions):
    attributes = {"resourceAttributes": {"namespace": "default", "verb": "get", "resource": "pods"}}
    for path, spec in (
        ("authorization.k8s.io/v1/selfsubjectrulesreviews", {"namespace": "default"}),
        ("authorization.k8s.io/v1/selfsubjectaccessreviews", attributes),
        ("authorization.k8s.io/v1/subjectaccessreviews", {"user": "nobody", **attributes}),
        ("authorization.k8s.io/v1/namespaces/default/localsubjectaccessreviews", {"user": "nobody", **attributes}),
        ("authentication.k8s.io/v1/tokenreviews", {"token": "wrong"}),
        ("authentication.k8s.io/v1/selfsubjectreviews", None),
    ):
        complete(definitions, admin.expect(201, "POST", "/apis/" + path, {"spec": spec} if spec else {}))
    meta = "io.k8s.apimachinery.pkg.apis.meta.v1."
    for root in {root for root, _ in seeds.built_in_resources(admin)}:
        missing = list(
            missing_fields(definitions, admin.expect(200, "GET", root), definitions[meta + "APIResourceList"], root)
        )
        assert not missing
