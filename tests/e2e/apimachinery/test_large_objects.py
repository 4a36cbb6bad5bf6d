"""Tables and metadata lists are made from the summaries of large objects, which no other response may show."""
import base64
import concurrent.futures
import contextlib
import gzip
import json

import pytest

from common import metric_value, wait_for
from manifests import manifest
from paging import BYTES, create_large_secret, wait_until_paged_out

TABLE = "application/json;as=Table;g=meta.k8s.io;v=v1"
METADATA = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
TEXT = '{"path": "C:\\\\", "é": [1]}\n' * 4000 + "\\"
BINARY = base64.b64encode(TEXT.encode()).decode()
SCHEMA = {"openAPIV3Schema": {"type": "object", "description": TEXT}}
CRD = {
    "group": "example.com",
    "scope": "Cluster",
    "names": {"kind": "Large", "plural": "larges"},
    "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
}
OBJECTS = [
    manifest("ConfigMap", "text", data={"a": TEXT, "data": "", "spec": "}"}, binaryData={"b": BINARY}, immutable=True),
    manifest("ConfigMap", "many-keys", data={f"key-{i}": "1" for i in range(4000)}),
    manifest("ConfigMap", "annotated", metadata={"annotations": {"a": TEXT}}, data={"a": TEXT}),
    manifest("Secret", "release", type="helm.sh/release.v1", data={"a": BINARY, "b": ""}),
    manifest("CustomResourceDefinition", "larges.example.com", "apiextensions.k8s.io/v1", spec=CRD),
]


def list_as(api, accept, kind, **query):
    return api.expect(200, "GET", api.path(kind, **query), headers={"Accept": accept})


@pytest.mark.parametrize("written", OBJECTS, ids=lambda one: one["metadata"]["name"])
def test_all_forms_of_a_list_agree(admin, written):
    kind, name = written["kind"], written["metadata"]["name"]
    admin.create(written)
    if "spec" in written:
        admin.wait_condition(kind, name, "Established")
    stored = admin.patch(kind, name, {"metadata": {"labels": {"name": name}}})
    query = {"labelSelector": f"name={name}", "fieldSelector": f"type={written['type']}" if "type" in written else ""}
    (whole,) = list_as(admin, TABLE, kind, includeObject="Object", **query)["rows"]
    (row,) = list_as(admin, TABLE, kind, **query)["rows"]
    (partial,) = list_as(admin, METADATA, kind, **query)["items"]
    (item,) = admin.list(kind, **query)
    assert whole["object"] == {"kind": kind, "apiVersion": stored["apiVersion"], **item} == stored
    assert row["cells"][:-1] == whole["cells"][:-1]  # the last is the age
    assert row["object"]["metadata"] == partial["metadata"] == stored["metadata"]


def define(api, kind, *paths, type="string"):
    """Creates a CRD with a printer column for each path, a default, and a selectable field."""
    spec = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    schema = {
        "type": "object",
        "properties": {
            "spec": {**spec, "properties": {"project": {"type": "string", "default": "none"}}},
            "status": {**spec, "properties": {"parts": {**spec, "properties": {"id": {"type": "string"}}}}},
        },
    }
    version = {**CRD["versions"][0], "schema": {"openAPIV3Schema": schema}}
    version["additionalPrinterColumns"] = [{"name": path, "type": type, "jsonPath": path} for path in paths]
    version["selectableFields"] = [{"jsonPath": ".status.parts.id"}]
    definition = {**CRD, "names": {"kind": kind, "plural": kind.lower()}, "versions": [version]}
    name = f"{kind.lower()}.example.com"
    api.create(manifest("CustomResourceDefinition", name, "apiextensions.k8s.io/v1", spec=definition))
    api.wait_condition("crd", name, "Established")


def application(kind, items=3000):
    status = {
        "conditions": [{"type": "Ready", "status": "True"}],
        "resources": [{"name": f"resource-{i}", "message": "x" * 300} for i in range(items)],
        "parts": {"id": "7", **{f"part-{i}": "y" * 100 for i in range(200)}},
        "a[b": "z" * 5000,
    }
    return manifest(kind, "app", "example.com/v1", spec={"text": TEXT}, status=status)


COLUMNS = {
    "Small": '.status.conditions[?(@.type=="Ready")].status',
    "Defaulted": ".spec.project",
    "Element": ".status.resources[7].name",
    "Member": ".status.parts.id",
    "Text": ".spec.text",
    "Parent": ".spec",
    "Descendant": "..id",
    "Wildcard": ".status.*.id",
    "Escaped": r".status.a\[b",
}


@pytest.mark.parametrize("kind", COLUMNS)
def test_a_column_shows_any_part_of_a_large_custom_resource(admin, kind):
    define(admin, kind, COLUMNS[kind])
    stored = admin.create(application(kind, 300))
    (whole,) = list_as(admin, TABLE, kind, includeObject="Object")["rows"]
    assert whole["object"] == stored and whole["cells"][1]
    for query in {}, {"labelSelector": "!a"}, {"fieldSelector": "status.parts.id=7"}:
        assert [row["cells"] for row in list_as(admin, TABLE, kind, **query)["rows"]] == [whole["cells"]]
        assert admin.list(kind, **query) == [stored]
    with contextlib.closing(admin.connect()) as connection:
        connection.request("GET", admin.path(kind, watch=1), headers={**admin.headers, "Accept": TABLE})
        assert json.loads(connection.getresponse().readline())["object"]["rows"][0]["cells"] == whole["cells"]


@pytest.mark.full
@pytest.mark.isolated
def test_a_table_leaves_a_large_custom_resource_on_disk(api):
    define(api, "Cold", COLUMNS["Small"])
    api.create(application("Cold"))
    wait_until_paged_out(api)
    assert list_as(api, TABLE, "Cold")["rows"][0]["cells"] == ["app", "True"]
    assert len(list_as(api, METADATA, "Cold")["items"]) == 1
    assert api.list("Cold", labelSelector="a") == []
    assert metric_value(api.text("/metrics"), "skiff_store_paged_out_bytes") > BYTES


@pytest.mark.parametrize(
    "type, cells",
    {
        "string": ["a", "1.5", "<no value>"],
        "integer": [None, 1, None],
        "number": [None, 1.5, None],
        "date": ["<invalid>", None, None],
    }.items(),
)
def test_cells_are_those_of_upstream(admin, type, cells):
    kind = f"Of{type}"
    define(admin, kind, ".spec.list[*]", ".spec.fraction", ".spec.nothing", type=type)
    admin.create(manifest(kind, "a", "example.com/v1", spec={"list": ["a", "b"], "fraction": 1.5, "nothing": None}))
    assert list_as(admin, TABLE, kind)["rows"][0]["cells"][1:] == cells


def test_a_cached_openapi_document_follows_its_crd(admin):
    def get(**headers):
        return admin.request("GET", "/openapi/v3/apis/example.com/v1", headers=headers)

    define(admin, "Described")
    first, compressed = get(), get(**{"Accept-Encoding": "gzip"})
    assert "com.example.v1.Described" in first.text and gzip.decompress(compressed.data) == first.data
    unchanged = {"If-None-Match": first.headers["ETag"]}
    assert get(**unchanged).status == 304
    change = {"op": "add", "path": "/spec/versions/0/schema/openAPIV3Schema/description", "value": "Changed."}
    admin.patch("crd", "described.example.com", [change], type="json")
    wait_for("the new description", lambda: '"Changed."' in get(**unchanged).text)


def test_concurrent_watches_in_protobuf_get_whole_values(admin):
    value = base64.b64decode(create_large_secret(admin, "watched")["release"])
    path = admin.path("secret", watch=1, timeoutSeconds=2, fieldSelector="metadata.name=watched")

    def watch(_):
        return admin.expect(200, "GET", path, headers={"Accept": "application/vnd.kubernetes.protobuf"})

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        assert [body.count(value) for body in pool.map(watch, range(8))] == [1] * 8


@pytest.mark.full
@pytest.mark.isolated
def test_only_readers_of_a_value_bring_it_back_from_disk(api):
    data = create_large_secret(api, "cold")
    api.create(manifest("ResourceQuota", "count", spec={"hard": {"secrets": "9"}}))
    wait_until_paged_out(api)
    assert list_as(api, TABLE, "secret")["rows"][0]["cells"][:3] == ["cold", "Opaque", 1]
    assert len(list_as(api, METADATA, "secret", labelSelector="!a")["items"]) == 1
    assert api.list("secret", labelSelector="owner=helm") == []
    watch = api.path("secret", watch=1, timeoutSeconds=1)
    assert '"name":"cold"' in api.request("GET", watch, headers={"Accept": TABLE}).text
    assert api.request("GET", watch + "&sendInitialEvents=false&resourceVersionMatch=NotOlderThan").text == ""
    api.create(manifest("Secret", "small"))
    api.wait("quota", "count", lambda quota: quota["status"]["used"] == {"secrets": "2"})
    assert metric_value(api.text("/metrics"), "skiff_store_paged_out_bytes") > BYTES
    assert api.list("secret", labelSelector="!a")[0]["data"] == data


@pytest.mark.full
@pytest.mark.isolated
def test_a_selected_page_reads_only_the_values_that_fit(api):
    written = [create_large_secret(api, f"cold-{i:02}") for i in range(60)]
    wait_until_paged_out(api, len(written))
    page = api.get("secret", None, labelSelector="!a", limit=500)
    assert metric_value(api.text("/metrics"), "skiff_store_paged_out_bytes") > 10 * BYTES
    read = page["items"]
    while token := page["metadata"].get("continue"):
        page = api.get("secret", None, labelSelector="!a", limit=500, **{"continue": token})
        read += page["items"]
    assert [secret["data"] for secret in read] == written
