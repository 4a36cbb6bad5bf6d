"""Odd JSON and YAML in requests, and the managers of their fields. Also passes with --upstream of 1.34."""
import pytest

from common import wait_for
from extensions import DEFINITIONS, admission_rule, admission_webhook, crd, crd_version, establish, object_schema
from extensions import webhook_configuration
from manifests import manifest

CORE, BAGS = "/api/v1/namespaces/default/", "/apis/example.com/v1/namespaces/default/bags"
APPLY, YAML = {"Content-Type": "application/apply-patch+yaml"}, {"Content-Type": "application/yaml"}
TEXT = {"type": "string"}
SET = {"type": "array", "x-kubernetes-list-type": "set"}


@pytest.fixture(scope="module")
def apply(admin):
    """Defines the kind Bag, and returns a function that applies one."""
    spec = object_schema(
        text=TEXT,
        nullable={**TEXT, "nullable": True},
        defaulted={**TEXT, "default": "x"},
        untyped={"x-kubernetes-preserve-unknown-fields": True},
        either={"x-kubernetes-int-or-string": True},
        map={"type": "object", "additionalProperties": TEXT},
        numbers={**SET, "items": {"type": "number"}},
        objects={**SET, "items": {"type": "object", "x-kubernetes-map-type": "atomic"}},
    )
    schema = object_schema(spec=spec, status=object_schema(text=TEXT))
    establish(admin, crd("Bag", crd_version(schema, subresources={"status": {}})))

    def apply(code, name, subresource="", **content):
        bag = manifest("Bag", name, "example.com/v1", **content)
        return admin.expect(code, "PATCH", f"{BAGS}/{name}{subresource}?fieldManager=a", bag, APPLY)

    return apply


def test_repeated_keys_of_a_built_in_kind_are_merged(admin):
    body = b"""{"metadata": {"name": "a", "labels": {"a": "1", "b": "1"}, "annotations": {"a": "1"}},
        "metadata": {"name": null, "labels": {"b": "2"}, "annotations": null},
        "spec": {"containers": [{"name": "a", "image": "a", "args": ["x", "y"]}, {"name": "b", "image": "b"}]},
        "spec": {"containers": [{"image": "c", "args": ["z"]}]}}"""
    pod = admin.expect(201, "POST", CORE + "pods?dryRun=All", body)
    assert (pod["metadata"]["labels"], pod["metadata"].get("annotations")) == ({"a": "1", "b": "2"}, None)
    assert [(c["name"], c["image"], c["args"]) for c in pod["spec"]["containers"]] == [("a", "c", ["z"])]
    admin.expect(400, "POST", CORE + "configmaps", b'{"metadata": {"name": "a"}, "data": {"a": 1, "a": "1"}}')
    many = ",".join(f'"k{i}": ""' for i in range(20))
    body = '{"metadata": {"name": "a"}, "data": {%s, "k0": "1"}, "data": {"b": ""}}' % many
    data = admin.expect(201, "POST", CORE + "configmaps", body.encode())["data"]
    assert (len(data), data["k0"]) == (21, "1")
    admin.expect(409, "DELETE", CORE + "configmaps/a", b'{"preconditions": {"uid": "other"}, "preconditions": {}}')


def test_a_repeated_key_replaces_the_value_in_a_custom_object_or_patch(admin, apply):
    body = b"""{"apiVersion": "example.com/v1", "kind": "Bag", "metadata": {"name": "repeated"},
        "spec": {"text": "a"}, "spec": {}}"""
    assert "text" not in admin.expect(201, "POST", BAGS, body)["spec"]
    admin.post(CORE + "configmaps", "patched")
    patch = b'{"data": {"a": ""}, "data": {"b": ""}}'
    assert admin.expect(200, "PATCH", CORE + "configmaps/patched", patch)["data"] == {"b": ""}


def test_yaml_1_2_is_refused(admin):
    def status(data, head=""):
        body = f"{head}metadata: {{name: yaml}}\ndata: {data}".encode()
        return admin.request("POST", CORE + "configmaps?dryRun=All", body, YAML).status

    assert [status(data) for data in (r'{a: "\/"}', "{a: b?c}", "{a: http://b/?c}")] == [400] * 3
    assert [status(data) for data in (r'{a: "\\/"}', r"{a: '\/'}", "{a: 'b?c'}", "\n  a: b?\\/")] == [201] * 4
    assert [status("{}", f"%YAML {version}\n---\n") for version in ("1.1", "1.2")] == [201, 400]
    body = rb'{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "json"}, "data": {"a": "\/"}}'
    admin.expect(400, "PATCH", CORE + "configmaps/json?fieldManager=a", body, APPLY)


def test_an_apply_of_null_needs_a_nullable_field(apply):
    for spec in None, {"text": None}, {"either": None}, {"map": None}, {"map": {"a": None}}:
        apply(422, "null", spec=spec)
    bag = apply(201, "null", spec={"nullable": None, "defaulted": None, "untyped": None, "text": "a"}, status=None)
    assert (bag["spec"], "status" in bag) == ({"nullable": None, "defaulted": "x", "text": "a"}, False)
    apply(422, "null", spec={"text": None})
    apply(422, "null", "/status", status={"text": None})
    assert apply(200, "null", "/status", spec={"map": None}, status={"text": "a"})["spec"] == bag["spec"]
    assert apply(200, "null", spec={"text": "b"}, status={"text": None})["status"] == {"text": "a"}


def test_an_apply_fails_for_an_object_that_cannot_be_merged(admin, apply):
    admin.create(manifest("Bag", "objects", "example.com/v1", spec={"objects": [{}]}))
    apply(500, "objects", spec={"text": "a"})
    admin.patch("Bag", "objects", {"spec": {"objects": None}})
    apply(200, "objects", spec={"text": "a"})


def test_an_integer_differs_from_a_float_in_a_set(admin, apply):
    bag = manifest("Bag", "numbers", "example.com/v1")
    admin.expect(422, "POST", BAGS, {**bag, "spec": {"numbers": [1.0, 1.0]}})
    admin.expect(201, "POST", BAGS, {**bag, "spec": {"numbers": [1, 1.0]}})
    assert apply(200, "numbers", spec={"text": "a"})["spec"]["numbers"] == [1, 1]


def test_requests_that_are_not_stored_have_a_manager(admin):
    def managers(path, spec):
        response = admin.expect(201, "POST", path + "?fieldManager=a", {"spec": spec})
        entries = response["metadata"].get("managedFields", [])
        return [(one["manager"], one.get("subresource"), one["fieldsV1"]) for one in entries]

    assert managers(CORE + "serviceaccounts/default/token", {}) == [
        ("a", "token", {"f:spec": {"f:expirationSeconds": {}}})
    ]
    assert managers("/apis/authentication.k8s.io/v1/tokenreviews", {"token": "a"}) == [
        ("a", None, {"f:spec": {"f:token": {}}})
    ]
    assert managers("/apis/authorization.k8s.io/v1/selfsubjectrulesreviews", {"namespace": "a"}) == []


def test_a_warning_has_no_control_characters(admin, apply, configure):
    def warnings(path, body):
        return admin.request("POST", path + "?dryRun=All", body).warnings

    bag = manifest("Bag", "warned", "example.com/v1")
    bag["metadata"]["a\nb"] = 1
    assert warnings(BAGS, bag) == []  # only built-in kinds escape the name
    secret = manifest("Secret", "warned")
    assert warnings(CORE + "secrets", {**secret, "a\nb": 1}) == [r'299 - "unknown field \"a\\nb\""']
    webhook = admission_webhook(lambda path, request: {"warnings": ["a\nb", "a\x7fb", "a\x85b", "kept"]})
    configure(webhook_configuration("Validating", "warn", webhook.client_config("/"), admission_rule("secrets")))
    assert wait_for("the webhook", lambda: warnings(CORE + "secrets", secret)) == ['299 - "kept"']


@pytest.mark.parametrize("keyword", [{"definitions": {}}, {"enum": []}])
def test_an_empty_keyword_counts_at_the_root_of_a_schema_with_a_status(admin, keyword):
    for code, subresources in (201, {}), (422, {"status": {}}):
        version = crd_version({"type": "object", **keyword}, subresources=subresources)
        admin.expect(code, "POST", DEFINITIONS + "?dryRun=All", crd("Root", version))


def packed(name, content):
    return f"google.protobuf.Any{{type_url: 'a/google.protobuf.{name}', value: b'{content}'}}"


def test_cel_builds_any_and_empty(admin):
    def status(rule):  # which is evaluated for the default
        field = {**TEXT, "default": "a", "x-kubernetes-validations": [{"rule": rule}]}
        return admin.request(
            "POST", DEFINITIONS + "?dryRun=All", crd("Rule", crd_version(object_schema(a=field)))
        ).status

    empty = "google.protobuf.Empty"
    true = [
        f"type({empty}{{}}) == {empty} && !(dyn({empty}{{}}) == 1)",
        f"!optional.ofNonZeroValue({empty}{{}}).hasValue()",
        "google.protobuf.NullValue.NULL_VALUE == 0",
        f"type({packed('Empty', '')}) == {empty}",
        packed("Int32Value", r"\x08\xff\xff\xff\xff\x0f\x10\x01") + " == -1",
        packed("FloatValue", r"\x0d\x00\x00\xc0\x3f") + " == 1.5",
        packed("StringValue", "") + " == ''",
        packed("Duration", r"\x08\x01\x08\x02") + " == duration('2s')",
        packed("Struct", r"\x0a\x0b\x0a\x01a\x12\x06\x32\x04\x0a\x02\x20\x01") + " == {'a': [true]}",
    ]
    assert [rule for rule in true if status(rule) != 201] == []
    invalid = ["google.protobuf.Any{}", packed("Other", ""), packed("Int32Value", r"\x08"), empty + "{a: 1}"]
    assert [value for value in invalid if status(f"type({value}) != bytes") != 422] == []
