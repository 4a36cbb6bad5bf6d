"""Which values a CRD's schema accepts. Also passes with --upstream of 1.34, which lacks the formats of numbers."""
import pytest

from common import wait_for
from extensions import ANY_OBJECT, crd, crd_version, establish, object_schema
from manifests import manifest

TEXT, INTEGER, NUMBER = {"type": "string"}, {"type": "integer"}, {"type": "number"}
EMBEDDED = {**ANY_OBJECT, "x-kubernetes-embedded-resource": True}
ATOMIC = {**object_schema(a=INTEGER, b=INTEGER), "x-kubernetes-map-type": "atomic"}
KEYED = {"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}
POD = {"apiVersion": "v1", "kind": "Pod"}
# Valid and invalid texts.
FORMATS = {
    "date-time": (
        ["2024-02-29t23:59:59,5+01:00"],
        ["2026-02-30T00:00:00Z", "2026-01-01T00:00:00", "2026-01-01 00:00:00Z", "2026-01-01T00:00:60Z"],
    ),
    "date": (["2024-02-29"], ["2026-02-29", "2026-1-01"]),
    "duration": (["1.5µs", "0", "1 hr", "2 WEEKS", "about 3 days"], ["", "1", "1 year", "1 hrs"]),
    "byte": (["YQ=="], ["", "YQ", "YWJj\nYWJj", "Y==="]),
    "uri": (
        ["*", "/a b", "a:", "https://u@[fe80::1%25a]:1/?%", "a://b:1,c:2"],
        ["a", "http://a b/", "http://a:b", "/%zz", "http://[1.2.3.4]"],
    ),
    "email": (["a@b", 'A "b" (c) <a@b>', "g: a@b;", '"a b"@c'], ["a..b@c", "a@b, c@d", "a@b.", "<a@b", "a(b@c"]),
    "hostname": (["a-b", "my-host.example", "bü.de"], ["my-host", "a_b.example", "a.example.", "1.2.3.4"]),
    "ipv4": (["010.0.0.1", "::ffff:1.2.3.4"], ["::1", "1.2.3.256"]),
    "ipv6": (["::ffff:1.2.3.4"], ["1.2.3.4", "fe80::1%a"]),
    "cidr": (["010.0.0.1/08"], ["10.0.0.0/33", "10.0.0.0"]),
    "isbn": (["0-8044-2957-X"], ["0-8044-2957-x", "ISBN 9780321751041"]),
    "creditcard": (["4111-1111-1111-1111 x"], ["0000000000000000"]),
    "ssn": (["123-45 6789"], ["123456789"]),
    "rgbcolor": (["rgb( 255,0,9 )"], ["rgb(256,0,0)", "rgb(01,0,0)"]),
}
# A schema, and its valid and invalid values.
CASES = {
    **{name: ({**TEXT, "format": name}, *texts) for name, texts in FORMATS.items()},
    "integer": (INTEGER, [2.0, 2**63 - 1], [1e21, 1e17, 1.5]),
    "large-limit": ({**INTEGER, "maximum": 2**53}, [2**53], [2**53 + 1]),
    "fractional-limit": ({**NUMBER, "minimum": 0.5}, [0, 0.5], [0.25]),
    "fractional-factor": ({**NUMBER, "multipleOf": 0.1}, [0.3], [0.35, 1]),
    "negative-factor": ({**INTEGER, "multipleOf": -1}, [], [1]),
    "null-in-enum": ({**TEXT, "nullable": True, "enum": ["a", None]}, ["a"], [None]),
    "format-of-either": ({"x-kubernetes-int-or-string": True, "format": "ipv4"}, [1, "1.2.3.4"], ["a"]),
    "format-without-type": ({"x-kubernetes-preserve-unknown-fields": True, "format": "ipv4"}, ["1.2.3.4"], [1, {}]),
    "set": (
        {"type": "array", "x-kubernetes-list-type": "set", "items": ATOMIC},
        [[{"a": 1}, {"b": 1}]],
        [[{"a": 1, "b": 2}, {"b": 2, "a": 1}]],
    ),
    "embedded": (
        EMBEDDED,
        [{**POD, "metadata": {"name": "A:b", "finalizers": ["a"]}}, {**POD, "metadata": None}],
        [
            {**POD, "kind": "a b"},
            {**POD, "apiVersion": "a/b/c"},
            *({**POD, "metadata": one} for one in [{"name": "a/b"}, {"namespace": "A"}, {"labels": {"a": "-"}}]),
        ],
    ),
}
NUMBER_FORMATS = {
    "int32": ({**INTEGER, "format": "int32"}, 2**31),
    "float": ({**NUMBER, "format": "float"}, 1e39),
    "limit-beyond-int32": ({**INTEGER, "format": "int32", "maximum": 2**32}, 1),
    "limit-with-fraction": ({**INTEGER, "maximum": 1.5}, 1),
}
PATH = "/apis/example.com/v1/namespaces/default/values"


@pytest.fixture(scope="module")
def check(admin):
    """Returns a function that returns the status of a create with one field."""
    schemas = {name: case[0] for name, case in {**CASES, **NUMBER_FORMATS}.items()}
    establish(admin, crd("Value", crd_version(object_schema(**schemas))))
    new = manifest("Value", "a", "example.com/v1")
    return lambda field, value: admin.request("POST", PATH + "?dryRun=All", {**new, field: value}).status


@pytest.mark.parametrize("name", CASES)
def test_values(check, name):
    _, valid, invalid = CASES[name]
    assert [value for value in valid if check(name, value) != 201] == []
    assert [value for value in invalid if check(name, value) != 422] == []


@pytest.mark.parametrize("name", NUMBER_FORMATS)
def test_numbers_and_their_limits_must_fit_the_format(check, either, name):
    assert check(name, NUMBER_FORMATS[name][1]) == either(201, 422)


def test_a_list_does_not_pass_for_a_string_with_a_format(check, either):
    assert check("date", []) == either(201, 422)


def redefine(admin, kind, schema, **version):
    """Returns once requests use the new schema."""
    definition = crd(kind, crd_version(schema, deprecated=True, deprecationWarning="redefined", **version))
    establish(admin, definition)
    wait_for("the schema", lambda: "redefined" in str(admin.request("GET", admin.path(kind, "absent")).warnings))


def test_a_status_is_validated_by_itself(admin):
    schema = object_schema(spec=TEXT, status=object_schema(phase={**TEXT, "pattern": "^a"}, pod=EMBEDDED))
    establish(admin, crd("Report", crd_version(schema, subresources={"status": {}})))
    admin.create(manifest("Report", "a", "example.com/v1"))
    redefine(admin, "Report", {**schema, "required": ["spec"]}, subresources={"status": {}})
    path = admin.path("Report", "a", subresource="status")
    admin.expect(200, "PATCH", path, {"status": {"phase": "a", "pod": {}}})
    refusal = admin.expect(422, "PATCH", path, {"status": {"phase": "b"}})
    assert 'status.phase: Invalid value: "b": phase in body should match' in refusal["message"]


def test_a_reordered_map_list_is_unchanged(admin):
    spec = object_schema(list={**KEYED, "items": {**object_schema(name=TEXT), "required": ["name"]}}, added=TEXT)
    establish(admin, crd("Order", crd_version(object_schema(spec=spec))))
    admin.create(manifest("Order", "a", "example.com/v1", spec={"list": [{"name": "a"}, {"name": "b"}]}))
    redefine(admin, "Order", object_schema(spec={**spec, "required": ["added"]}))
    admin.expect(200, "PATCH", admin.path("Order", "a"), {"spec": {"list": [{"name": "b"}, {"name": "a"}]}})
    admin.expect(422, "PATCH", admin.path("Order", "a"), {"spec": {"list": [{"name": "c"}, {"name": "a"}]}})


def test_objects_survive_becoming_embedded_resources(admin, either):
    establish(admin, crd("Holder", crd_version(object_schema(spec=ANY_OBJECT))))
    metadata = {"name": "a", "annotations": 1, "labels": {"a": "-"}}
    admin.create(manifest("Holder", "a", "example.com/v1", spec={**POD, "metadata": metadata, "size": 1}))
    redefine(admin, "Holder", object_schema(spec=EMBEDDED))
    assert admin.get("Holder", "a")["spec"]["metadata"] == {"name": "a", "labels": {"a": "-"}}
    admin.expect(either(422, 200), "PATCH", admin.path("Holder", "a"), {"spec": {"size": 2}})


def test_a_merge_patch_removes_nulls_within_lists(admin):
    establish(admin, crd("Merge"))
    admin.create(manifest("Merge", "a", "example.com/v1"))
    assert admin.patch("Merge", "a", {"spec": [None, {"a": None}]})["spec"] == [None, {}]


def test_a_strict_apply_prunes_an_object_without_properties(admin):
    establish(admin, crd("Value", crd_version(object_schema(spec={"type": "object"}))))
    body, headers = manifest("Value", "a", "example.com/v1", spec={"a": 1}), {
        "Content-Type": "application/apply-patch+yaml"
    }
    assert admin.expect(201, "PATCH", PATH + "/a?fieldManager=a&fieldValidation=Strict", body, headers)["spec"] == {}


def test_a_whole_number_with_a_fraction_is_an_integer(admin):
    establish(admin, crd("Count", crd_version(object_schema(count=INTEGER))))
    admin.create(manifest("Count", "a", "example.com/v1", count=1))
    assert admin.patch("Count", "a", {"count": 1.0})["metadata"]["generation"] == 2
    assert admin.patch("Count", "a", {"count": 1})["metadata"]["generation"] == 2


@pytest.mark.parametrize(
    "kind, rule",
    [
        ("Read", "self.n > 0"),
        ("Presence", "has(self.n)"),
        ("Loop", "self.list.all(n, n > 0)"),
        ("Choice", "self.either != 0"),
    ],
)
def test_a_rule_cannot_read_a_fraction_as_an_integer(admin, kind, rule):
    integers = {"type": "array", "items": INTEGER}
    spec = object_schema(n=INTEGER, list=integers, either={"x-kubernetes-int-or-string": True})
    establish(admin, crd(kind, crd_version(object_schema(spec={**spec, "x-kubernetes-validations": [{"rule": rule}]}))))
    with_all = lambda n: manifest(kind, "a", "example.com/v1", spec={"n": n, "list": [n], "either": n})
    assert "invalid data" in admin.expect(422, "POST", admin.path(kind), with_all(1.0))["message"]
    admin.create(with_all(1))


def test_a_rule_reads_a_stored_whole_number_as_an_integer(admin):
    spec = {**object_schema(n=INTEGER, a=TEXT), "x-kubernetes-validations": [{"rule": "self.n >= oldSelf.n"}]}
    establish(admin, crd("Stored", crd_version(object_schema(spec=spec))))
    admin.create(manifest("Stored", "a", "example.com/v1", spec={"n": 1.0}))
    admin.patch("Stored", "a", {"spec": {"a": "a"}})


def test_defaults_are_pruned(admin):
    values = {"type": "object", "additionalProperties": {**object_schema(a=TEXT), "default": {"a": "a", "b": "b"}}}
    pod = {**EMBEDDED, "properties": {"metadata": {"type": "object", "default": {"name": "a", "unknown": 1}}}}
    establish(admin, crd("Default", crd_version(object_schema(values=values, pod=pod))))
    created = admin.create(manifest("Default", "a", "example.com/v1", values={"x": None}, pod=POD))
    assert (created["values"], created["pod"]) == ({"x": {"a": "a"}}, {**POD, "metadata": {"name": "a"}})


def test_the_paths_of_the_scale_must_have_its_types(admin):
    scale = {"specReplicasPath": ".spec.a.n", "statusReplicasPath": ".status.n", "labelSelectorPath": ".spec.selector"}
    establish(admin, crd("Pool", crd_version(subresources={"scale": scale})))
    for spec in {"selector": {}}, {"a": 1}, {"a": {"n": None}}:
        admin.expect(422, "POST", admin.path("Pool"), manifest("Pool", "a", "example.com/v1", spec=spec))
    admin.create(manifest("Pool", "a", "example.com/v1", spec={"a": None, "selector": "a=b"}))


def test_an_error_says_that_rules_were_skipped(admin):
    spec = {**object_schema(a=TEXT), "required": ["a"], "x-kubernetes-validations": [{"rule": "self.a == 'a'"}]}
    establish(admin, crd("Rule", crd_version(object_schema(spec=spec))))
    refusal = admin.expect(422, "POST", admin.path("Rule"), manifest("Rule", "a", "example.com/v1", spec={}))
    assert "<nil>: Invalid value: null: some validation rules were not checked" in refusal["message"]


def test_transition_rules_also_apply_to_an_update_without_changes(admin):
    count = {**INTEGER, "x-kubernetes-validations": [{"rule": "self > oldSelf"}]}
    establish(admin, crd("Counter", crd_version(object_schema(count=count))))
    admin.create(manifest("Counter", "a", "example.com/v1", count=1))
    admin.expect(422, "PATCH", admin.path("Counter", "a"), {"count": 1})


def test_another_kind_is_invalid_and_a_status_can_be_yaml(admin, check):
    refusal = admin.expect(422, "POST", PATH, manifest("Other", "a", "example.com/v1"), {"Accept": "application/yaml"})
    assert b"\nreason: Invalid\n" in refusal and b"must be Value" in refusal
    admin.create(manifest("Value", "b", "example.com/v1"))
    assert b"\nstatus: Success\n" in admin.expect(200, "DELETE", PATH + "/b", None, {"Accept": "application/yaml"})


CELLS = {
    r".spec['a\.b']": "dotted",
    ".spec['a.b']": "nested",
    ".spec.a=b": "sign",
    ".spec['absent','a'].b": "nested",
    ".spec.list[1,0].name": "y",
    ".spec.list[-1:].name": "y",
    ".spec.list[0:3].name": None,
    ".spec.list.[0].name": None,
    ".spec.a[*]": None,
    ".spec.list[?(@.size > 1)].name": "y",
    ".spec.list[?(@.size > 0.5)].name": None,
    ".spec.list[?(@.name != 1)].name": None,
    ".spec.list[?(@.name == 'x')]": '{"name":"x","size":1}',
    ".spec..b": "nested",
    ".spec.a.b word": None,
}


def test_printer_columns(admin):
    paths = [*CELLS, '.spec["a"]', ".spec.a.b"]  # the columns end at an invalid path
    columns = [{"name": str(i), "type": "string", "jsonPath": path} for i, path in enumerate(paths)]
    establish(admin, crd("Row", crd_version(additionalPrinterColumns=columns)))
    items = [{"size": 1, "name": "x"}, {"size": 2, "name": "y"}]
    spec = {"a.b": "dotted", "a": {"b": "nested"}, "a=b": "sign", "list": items}
    admin.create(manifest("Row", "a", "example.com/v1", spec=spec))
    table = admin.expect(
        200, "GET", admin.path("Row"), None, {"Accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}
    )
    assert dict(zip(paths, table["rows"][0]["cells"][1:])) == CELLS
