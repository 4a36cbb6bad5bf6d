"""What a CRD's schema keeps of an object, and which fields its rules can name. Also passes with --upstream."""
import itertools

import pytest

from api import ApiError
from extensions import crd, crd_version, establish, object_schema
from manifests import manifest

PRESERVE = {"x-kubernetes-preserve-unknown-fields": True}
TEXT, OBJECT = {"type": "string", "maxLength": 9}, {"type": "object"}
KEYED = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}
NAMED = {**object_schema(name=TEXT), "required": ["name"]}
RESERVED = "as break const continue else for function if import let loop package namespace return var void while"
_numbers = itertools.count()


def list_of(items, **fields):
    return {"type": "array", "items": items, **fields}


def with_rule(schema, rule, **fields):
    return {**schema, "x-kubernetes-validations": [{"rule": rule, **fields}]}


def define(admin, schema):
    """Returns a function that makes an object of a new kind from its spec."""
    kind = f"Kind{next(_numbers)}"
    establish(admin, crd(kind, crd_version(object_schema(spec=schema))))
    return lambda spec, name="a": manifest(kind, name, "example.com/v1", spec=spec)


@pytest.mark.parametrize(
    "schema, spec",
    [
        (list_of(OBJECT, **PRESERVE), [{"a": {"b": None}}]),
        (list_of(NAMED, **PRESERVE), [{"name": "a", "more": [{"b": 1}]}]),
        (list_of(NAMED, **PRESERVE, **KEYED), [{"name": "a", "more": 1}]),
        (list_of(list_of(NAMED), **PRESERVE), [[{"name": "a", "more": 1}]]),
        ({"items": NAMED, **PRESERVE}, [{"name": "a", "more": 1}]),
        ({**OBJECT, "additionalProperties": True}, {"a": None, "b": 1}),
    ],
)
def test_content_is_kept(admin, schema, spec):
    make = define(admin, schema)
    assert admin.create(make(spec))["spec"] == spec
    assert admin.apply(make(spec, "applied"))["spec"] == spec


def test_declared_properties_of_preserved_items_are_pruned(admin):
    make = define(admin, list_of(object_schema(inner=NAMED), **PRESERVE))
    sent, kept = [{"inner": {"name": "a", "more": 1}, "more": 1}], [{"inner": {"name": "a"}, "more": 1}]
    path = admin.path(make(sent)["kind"])
    assert admin.expect(201, "POST", path, make(sent))["spec"] == kept
    headers = {"Content-Type": "application/apply-patch+yaml"}
    assert admin.expect(201, "PATCH", path + "/b?fieldManager=e2e", make(sent, "b"), headers)["spec"] == kept


def test_objects_below_additional_properties_true(admin, either):
    one = define(admin, {**OBJECT, "additionalProperties": True})({"a": {"b": 1}})
    assert admin.expect(201, "POST", admin.path(one["kind"]), one)["spec"]["a"] == either({}, {"b": 1})


def test_a_forbidden_property_is_refused_and_not_dropped(admin):
    one = define(admin, {**OBJECT, "additionalProperties": False})({"a": 1})
    refusal = admin.expect(422, "POST", admin.path(one["kind"]), one)
    assert 'spec: Invalid value: "a": spec.a in body is a forbidden property' in refusal["message"]


def test_an_apply_fails_for_a_valid_object_of_another_type(admin):
    make = define(admin, {**OBJECT, "x-kubernetes-int-or-string": True})
    kind = admin.create(make(1))["kind"]
    headers = {"Content-Type": "application/apply-patch+yaml"}
    refusal = admin.expect(500, "PATCH", admin.path(kind) + "/a?fieldManager=e2e", make({}), headers)
    assert refusal["message"].endswith(": .spec: expected map, got &{1}")


def test_managers_share_a_list_below_a_schema_without_a_type(admin):
    make = define(admin, {"properties": {"list": list_of(NAMED, **KEYED)}, **PRESERVE})
    admin.apply(make({"list": [{"name": "a"}]}), fieldManager="a")
    merged = admin.apply(make({"list": [{"name": "b"}]}), fieldManager="b")
    assert merged["spec"]["list"] == [{"name": "a"}, {"name": "b"}]


@pytest.mark.parametrize("junctor", ["oneOf", "anyOf", "not"])
def test_unchanged_members_count_in_alternatives(admin, junctor):
    def mode(name, **count):
        return {"properties": {"mode": {"enum": [name]}, "count": count}}

    choices = {"anyOf": [mode("A", minimum=6), mode("B")]} if junctor == "not" else [mode("A", maximum=5), mode("B")]
    make = define(admin, {**object_schema(mode=TEXT, count={"type": "integer"}), junctor: choices})
    admin.apply(make({"mode": "A", "count": 1}), make({"mode": "A", "count": 2}))
    with pytest.raises(ApiError, match=f"422.*{junctor}"):
        admin.apply(make({"mode": "A", "count": 6}))


def check_rule(admin, schema, rule, valid, invalid):
    make = define(admin, with_rule(schema, rule, message="broken"))
    admin.create(make(valid))
    with pytest.raises(ApiError, match="broken"):
        admin.create(make(invalid, "b"))


@pytest.mark.parametrize("form", ["self.{} == 'a'", "has(self.{})", "self.?{}.hasValue()", "has(self.__{}__)"])
def test_reserved_words_need_no_escaping(admin, form):
    words = RESERVED.split()
    schema, rule = object_schema(**dict.fromkeys(words, TEXT)), " && ".join(map(form.format, words))
    check_rule(admin, schema, rule, dict.fromkeys(words, "a"), {"namespace": "b"})


@pytest.mark.parametrize("word", ["in", "true", "null"])
def test_keywords_need_escaping(admin, word):
    define(admin, with_rule(object_schema(**{word: TEXT}), f"has(self.__{word}__)"))
    with pytest.raises(ApiError, match="compilation failed"):
        define(admin, with_rule(object_schema(**{word: TEXT}), f"has(self.{word})"))


@pytest.mark.parametrize("fields", [{}, {"message": "broken\n"}])
def test_rules_and_messages_may_end_with_a_line_break(admin, fields):
    define(admin, with_rule(TEXT, "self != ''\n", **fields))


def test_an_unknown_field_cannot_pass_for_an_escaped_one(admin):
    schema = {**object_schema(namespace=TEXT), **PRESERVE}
    check_rule(admin, schema, "self.__namespace__ == 'a'", {"namespace": "a"}, {"namespace": "b", "__namespace__": "a"})


def test_keys_of_a_map_are_not_escaped(admin):
    schema = {**OBJECT, "additionalProperties": TEXT}
    check_rule(admin, schema, "has(self.a__dash__b)", {"a__dash__b": ""}, {"a-b": ""})


def test_rules_see_the_declared_metadata_of_an_embedded_resource(admin):
    metadata = object_schema(name=TEXT, generateName=TEXT, namespace=TEXT)
    schema = {**object_schema(kind=TEXT, apiVersion=TEXT, metadata=metadata), "x-kubernetes-embedded-resource": True}
    elsewhere = manifest("Pod", "a", metadata={"namespace": "b"})
    check_rule(admin, schema, "!has(self.metadata.namespace)", manifest("Pod", "a"), elsewhere)
