"""Which CRDs are valid, and how they are established, served and deleted. Also passes with --upstream."""
import base64

import pytest

from api import condition
from common import wait_for
from extensions import ANY_OBJECT, DEFINITIONS, admission_rule, admission_webhook, crd, crd_version, establish
from extensions import object_schema, webhook_configuration
from manifests import manifest

TEXT, OBJECT = {"type": "string"}, {"type": "object"}
EITHER = [{"type": "integer"}, {"type": "string"}]
INT_OR_STRING = {"x-kubernetes-int-or-string": True}
EMBEDDED = {**ANY_OBJECT, "x-kubernetes-embedded-resource": True}
SCALE = {"specReplicasPath": ".spec.n", "statusReplicasPath": ".status.n"}
APPROVAL = "api-approved.kubernetes.io"
PLACEHOLDER = base64.b64encode(b"\n").decode()


def with_spec(schema):
    return crd_version(object_schema(spec=schema))


def with_embedded(**properties):
    return with_spec({**EMBEDDED, "properties": properties})


def by_webhook(versions=("v1",), **config):
    config = {"url": "https://127.0.0.1:1", **config}
    return {"strategy": "Webhook", "webhook": {"conversionReviewVersions": versions, "clientConfig": config}}


@pytest.mark.parametrize(
    "version",
    [
        with_spec({**OBJECT, "oneOf": [{"properties": {"undeclared": {}}}]}),
        with_spec({**OBJECT, "not": {"additionalProperties": False}}),
        with_spec({**OBJECT, "additionalProperties": {**TEXT, "default": 1}}),
        with_spec({**INT_OR_STRING, "allOf": [{"anyOf": EITHER}, {"pattern": "a"}]}),
        with_spec({**INT_OR_STRING, "default": 0.5}),
        with_spec({**OBJECT, "format": "unknown", "default": "a"}),
        with_spec({**TEXT, "format": "int32", "default": []}),
        with_embedded(metadata={**OBJECT, "default": {"unknown": 1}}),
        crd_version({**ANY_OBJECT, "minProperties": 1}),
        crd_version(object_schema(metadata={**OBJECT, "items": []})),
    ],
)
def test_valid_versions(admin, version):
    admin.expect(201, "POST", DEFINITIONS + "?dryRun=All", crd("Valid", version))


@pytest.mark.parametrize(
    "version, message",
    [
        (crd_version({**OBJECT, "oneOf": [{"properties": {"a": {}}}]}), "because it is defined in"),
        (crd_version({**OBJECT, "minProperties": 1}, subresources={"status": {}}), "status subresource is enabled"),
        (crd_version(object_schema(metadata={**OBJECT, "description": "a"})), "implicitly specified"),
        (crd_version(object_schema(kind={**TEXT, "default": "A"})), "must not be set in top-level kind"),
        (crd_version({**OBJECT, "default": {}}), "default.kind: Required"),
        (with_spec({"type": "integer", "format": "int32", "default": "1"}), "must be of type"),
        (with_spec({**INT_OR_STRING, "anyOf": EITHER, "default": 0.5}), "anyOf"),
        (with_spec({**INT_OR_STRING, "allOf": [{}, {"anyOf": EITHER}]}), "must be empty to be structural"),
        (with_spec({**TEXT, "items": [TEXT]}), "not an array"),
        (with_spec(object_schema(metadata={**OBJECT, "default": {"a": 1}})), "must not have unknown fields"),
        (with_spec({**EMBEDDED, "default": {"apiVersion": "v1", "kind": "a b"}}), "default.kind: Invalid"),
        (with_spec({**TEXT, "default": "a", "x-kubernetes-validations": [{"rule": "self != oldSelf"}]}), "failed rule"),
        (with_embedded(metadata=object_schema(name={**TEXT, "default": "a/b"})), "must result in valid metadata"),
        (with_embedded(metadata=object_schema(a=EMBEDDED)), "inside of resource meta"),
        (
            with_embedded(metadata=object_schema(labels={**OBJECT, "additionalProperties": {**TEXT, "default": "a"}})),
            "applying to object metadata",
        ),
        (crd_version(deprecated=True, deprecationWarning=""), "must not be an empty string"),
        (crd_version(deprecated=True, deprecationWarning="a" * 257), "<= 256"),
        (crd_version(deprecated=True, deprecationWarning="a\nb"), "printable"),
        (crd_version(subresources={"scale": {**SCALE, "labelSelectorPath": ".a.b"}}), "either .spec or .status"),
        (
            crd_version(
                object_schema(metadata=object_schema(name=TEXT)), selectableFields=[{"jsonPath": ".metadata.name"}]
            ),
            "must not point to fields in metadata",
        ),
    ],
)
def test_invalid_versions(admin, version, message):
    assert message in admin.expect(422, "POST", DEFINITIONS + "?dryRun=All", crd("Invalid", version))["message"]


@pytest.mark.parametrize(
    "conversion",
    [
        by_webhook(["v1", "v1"]),
        by_webhook(["v1", "V2"]),
        {"strategy": "None", "webhook": {"conversionReviewVersions": ["v1"]}},
    ],
)
def test_invalid_conversions(admin, conversion):
    refusal = admin.expect(422, "POST", DEFINITIONS, crd("Invalid", conversion=conversion))
    assert "conversionReviewVersions" in refusal["message"]


def test_only_new_unrecognized_formats_cause_warnings(admin):
    def warnings(**formats):
        version = crd_version(object_schema(**{k: {**TEXT, "format": v} for k, v in formats.items()}))
        path = f"{DEFINITIONS}/warns.example.com?fieldManager=e2e"
        return admin.request(
            "PATCH", path, crd("Warn", version), {"Content-Type": "application/apply-patch+yaml"}
        ).warnings

    assert warnings(a="int32", b="date") == [r'299 - "unrecognized format \"int32\""']
    assert warnings(a="int32", b="day") == [r'299 - "unrecognized format \"day\""']


def wait_reason(admin, name, kind, reason):
    wait_for(reason, lambda: condition(admin.get("crd", name), kind).get("reason") == reason)


def test_api_approval_is_reported(admin):
    definition, kind = crd("Official", group="a.k8s.io"), "KubernetesAPIApprovalPolicyConformant"
    definition["metadata"]["annotations"] = {APPROVAL: "see https://example.com/1"}
    admin.expect(422, "POST", DEFINITIONS, definition)
    for text, reason in ("unapproved", "UnapprovedAnnotation"), ("https://example.com/1", "ApprovedAnnotation"):
        definition["metadata"]["annotations"][APPROVAL] = text
        wait_reason(admin, admin.apply(definition)["metadata"]["name"], kind, reason)


def test_a_crd_is_established_once_its_ca_bundle_is_valid(admin):
    name = admin.apply(crd("Trust", conversion=by_webhook(caBundle=PLACEHOLDER)))["metadata"]["name"]
    wait_reason(admin, name, "Established", "InvalidCABundle")
    valid = by_webhook(**admission_webhook(lambda *_: {}).client_config("/"))
    establish(admin, crd("Trust", conversion=valid, scope="Cluster"))  # the scope can change until then
    for spec in {"conversion": by_webhook(caBundle=PLACEHOLDER)}, {"scope": "Namespaced"}:
        admin.expect(422, "PATCH", f"{DEFINITIONS}/{name}", {"spec": spec})


def discovered(admin, group, plural):
    resources = admin.expect(200, "GET", f"/apis/{group}/v1")["resources"]
    return next(one for one in resources if one["name"] == plural)


def test_a_name_that_conflicts_is_not_served(admin):
    group = "names.example.com"
    establish(admin, crd("First", group=group, names={"shortNames": ["x"]}))
    establish(admin, crd("Second", group=group, names={"shortNames": ["y"]}))
    admin.apply(crd("Second", group=group, names={"shortNames": ["x"], "categories": ["new"]}))
    wait_reason(admin, "seconds." + group, "NamesAccepted", "ShortNamesConflict")
    wait_for("discovery", lambda: discovered(admin, group, "seconds").get("categories"))
    assert discovered(admin, group, "seconds")["shortNames"] == ["y"]


def test_a_deprecated_version_names_its_successor(admin):
    others = [crd_version(name=name, storage=False) for name in ("v1alpha1", "v1", "v2beta1")]
    establish(admin, crd("Old", crd_version(name="v1beta1", deprecated=True), *others))
    (warning,) = admin.request("GET", "/apis/example.com/v1beta1/namespaces/default/olds/a").warnings
    assert "example.com/v1beta1 Old is deprecated; use example.com/v1 Old" in warning


def test_writes_need_a_namespace(admin):
    establish(admin, crd("Local"))
    path, one = "/apis/example.com/v1/locals", manifest("Local", "a", "example.com/v1", {"namespace": "default"})
    admin.expect(404, "POST", path, one)
    admin.expect(404, "DELETE", path)


def test_openapi_has_the_types_of_int_or_string(admin):
    establish(admin, crd("Port", with_spec(INT_OR_STRING), group="openapi.example.com"))
    path = "/openapi/v3/apis/openapi.example.com/v1"
    wait_for("OpenAPI", lambda: admin.request("GET", path).status == 200)
    schemas = admin.expect(200, "GET", path)["components"]["schemas"]
    assert schemas["com.example.openapi.v1.Port"]["properties"]["spec"]["anyOf"] == EITHER


def test_a_terminating_crd_deletes_its_objects_without_webhooks(admin):
    group = "doomed.example.com"
    establish(admin, crd("Doomed", group=group))
    path = admin.path("Doomed")
    admin.create(manifest("Doomed", "a", group + "/v1", {"finalizers": ["example.com/a"]}))
    rule = admission_rule("doomeds", group, operations=["DELETE"])
    admin.create(webhook_configuration("Validating", "absent", {"url": "https://127.0.0.1:1"}, rule))
    wait_for("the webhook", lambda: admin.request("DELETE", path + "/a?dryRun=All").status == 500)
    admin.delete("crd", "doomeds." + group, wait=False)
    wait_for("the deletion", lambda: "deletionTimestamp" in admin.expect(200, "GET", path + "/a")["metadata"])
    admin.expect(403, "POST", path, manifest("Doomed", "b", group + "/v1"))
    wait_for("discovery", lambda: "create" not in discovered(admin, group, "doomeds")["verbs"])
    admin.expect(200, "PATCH", path + "/a", {"metadata": {"finalizers": None}})
    wait_for("the CRD's removal", lambda: not admin.find("crd", "doomeds." + group))


def test_deleting_a_crd_named_like_a_built_in_resource_spares_its_objects(admin):
    group = "networking.k8s.io"
    admin.create(manifest("IngressClass", "kept", group + "/v1", spec={"controller": "example.com/a"}))
    definition = crd("IngressClass", group=group, names={"plural": "ingressclasses"}, scope="Cluster")
    definition["metadata"]["annotations"] = {APPROVAL: "unapproved"}
    establish(admin, definition)
    admin.delete("crd", "ingressclasses." + group)
    admin.expect(200, "GET", f"/apis/{group}/v1/ingressclasses/kept")


def test_a_crd_does_not_replace_a_built_in_definition_of_openapi_v2(admin):
    name, path = "io.k8s.api.core.v1.Pod", "/apis/core.api.k8s.io/v1/pods/{name}"

    def document():
        return admin.expect(200, "GET", "/openapi/v2", headers={"Accept": "application/json"})

    before = document()["definitions"]
    definition = crd("Pod", crd_version(object_schema(own=TEXT)), group="core.api.k8s.io", scope="Cluster")
    definition["metadata"]["annotations"] = {APPROVAL: "unapproved"}
    establish(admin, definition)
    wait_for("the CRD's path", lambda: path in document()["paths"])
    after = document()
    for built_in in name, name + "List":
        assert after["definitions"][built_in] == before[built_in]
    assert after["paths"][path]["get"]["responses"]["200"]["schema"]["$ref"] == f"#/definitions/{name}_v2"
    assert "own" in after["definitions"][name + "_v2"]["properties"]
    admin.delete("crd", "pods.core.api.k8s.io")
