"""Options and request bodies that are not objects are judged as upstream judges them. A malformed precondition or dry
run must never become a plain write."""
import pytest

from common import run, wait_for
from extensions import ANY_OBJECT, crd, crd_version, establish

CORE = "/api/v1/namespaces/default/"
MAPS, POD, TOKEN = CORE + "configmaps", CORE + "pods/a", CORE + "serviceaccounts/default/token"
BOATS = "/apis/x.io/v1/namespaces/default/boats"
TYPES = {MAPS: {"apiVersion": "v1", "kind": "ConfigMap"}, BOATS: {"apiVersion": "x.io/v1", "kind": "Boat"}}
POD_SPEC = {"containers": [{"name": "a", "image": "a"}]}
APPLY, JSON_PATCH = ({"Content-Type": "application/" + kind} for kind in ("apply-patch+yaml", "json-patch+json"))


def named(name, **metadata):
    return {"metadata": {"name": name, **metadata}}


@pytest.fixture(scope="module", autouse=True)
def objects(admin):
    establish(admin, crd("Boat", crd_version(subresources={"status": {}}), group="x.io", names={"shortNames": ["bt"]}))
    admin.post(CORE + "pods", "a", spec=POD_SPEC)
    for collection, kind in TYPES.items():
        admin.post(collection, "a", metadata={"labels": {"a": "b"}}, **kind)


@pytest.mark.parametrize("collection", TYPES, ids=["built-in", "custom"])
def test_a_refused_deletion_deletes_nothing(admin, either, collection):
    undecodable = either(500, 400)
    cases = [
        (409, "uid=other", None),
        (409, "resourceVersion=1", None),
        (409, "", {"preconditions": {"uid": ""}}),
        (409, "", {"preconditions": {"resourceVersion": ""}}),
        (400, "gracePeriodSeconds=", None),
        (422, "propagationPolicy=", None),
        (422, "", {"dryRun": ["all"]}),
        (undecodable, "", {"dryRun": "All"}),
        (undecodable, "", {"dryRun": True}),
        (undecodable, "", {"preconditions": {"resourceVersion": 1}}),
        (undecodable, "", {"preconditions": "uid"}),
        (undecodable, "", {"orphanDependents": "true"}),
        (undecodable, "", {"gracePeriodSeconds": "5"}),
    ]
    for status, query, body in cases:
        admin.expect(status, "DELETE", f"{collection}/a?{query}", body)
    admin.expect(409, "DELETE", collection + "?labelSelector=a&uid=other")
    uid = admin.expect(200, "GET", collection + "/a")["metadata"]["uid"]
    admin.expect(200, "DELETE", f"{collection}/a?uid={uid}&resourceVersion=&dryRun=All")
    admin.expect(200, "GET", collection + "/a")


def test_a_refused_eviction_or_binding_has_no_effect(admin):
    for options in {"dryRun": "All"}, {"preconditions": {"uid": 5}}, "dryRun":
        admin.expect(400, "POST", POD + "/eviction", {**named("a"), "deleteOptions": options})
    for body in {}, [], {**named("a"), "kind": "Pod"}, named("a", namespace="other"):
        admin.expect(400, "POST", POD + "/eviction", body)
    admin.expect(409, "POST", POD + "/eviction", {**named("a"), "deleteOptions": {"preconditions": {"uid": ""}}})
    old = {"apiVersion": "policy/v1beta1", "kind": "Eviction", **named("a")}
    admin.expect(201, "POST", POD + "/eviction?dryRun=All", old)
    target = {"target": {"name": "node"}}
    for status, body in (400, {}), (400, named("a", uid=5)), (409, named("a", resourceVersion="1")):
        admin.expect(status, "POST", POD + "/binding", {**body, **target})
    pod = admin.expect(200, "GET", POD)
    assert "deletionTimestamp" not in pod["metadata"] and "nodeName" not in pod["spec"]


def test_a_malformed_request_gets_no_token(admin):
    for spec in (
        {"audiences": "a"},
        {"expirationSeconds": "700"},
        {"boundObjectRef": "a"},
        {"boundObjectRef": {"name": "a"}},
        {"boundObjectRef": {"apiVersion": "x.io/v1", "kind": "Pod", "name": "a"}},
    ):
        admin.expect(400, "POST", TOKEN, {"spec": spec})
    for status, body in (400, []), (400, {"kind": "Pod"}), (422, named("other")), (409, named("default", uid="other")):
        admin.expect(status, "POST", TOKEN, body)
    admin.expect(400, "POST", TOKEN + "?fieldValidation=Strict", {"spec": {"audience": ["a"]}})
    uid = admin.expect(200, "GET", CORE + "serviceaccounts/default")["metadata"]["uid"]
    issued = admin.request("POST", TOKEN, {**named("default", uid=uid), "spec": {"audience": ["a"]}})
    assert issued.status == 201 and issued.warnings
    assert issued.body["metadata"]["uid"] == uid and "audience" not in issued.body["spec"]
    admin.expect(400, "POST", "/apis/authentication.k8s.io/v1/tokenreviews", {})


def test_a_custom_resource_names_its_kind_and_version(admin):
    stored = admin.expect(200, "GET", BOATS + "/a")
    for field in "kind", "apiVersion":
        admin.expect(400, "POST", BOATS, {**TYPES[BOATS], **named("b"), field: None})
        admin.expect(400, "PUT", BOATS + "/a", {**stored, field: None})
    for path in BOATS + "/a", BOATS + "/a/status":
        admin.expect(422, "PUT", path, {**TYPES[BOATS], **named("a"), "status": {"a": 1}})
        admin.expect(400, "PUT", path, {**TYPES[BOATS], **named("b")})


@pytest.mark.parametrize("kind", ["Lease", "ValidatingWebhookConfiguration", "RuntimeClass", "CSIDriver", "CSINode"])
def test_some_updates_need_a_resource_version(admin, kind):
    """Otherwise, two candidates could both take a Lease."""
    fields = {"handler": "a"} if kind == "RuntimeClass" else {}
    stored = admin.post(admin.path(kind), "a", **fields)
    for body in named("a"), named("a", resourceVersion="0"):
        admin.expect(422, "PUT", admin.path(kind, "a"), {**body, **fields})
    admin.expect(200, "PUT", admin.path(kind, "a"), stored)


def test_an_applied_scale_has_preconditions(admin):
    deployments = "/apis/apps/v1/namespaces/default/deployments"
    template = {"metadata": {"labels": {"a": "b"}}, "spec": POD_SPEC}
    spec = {"selector": {"matchLabels": {"a": "b"}}, "template": template}
    stored = admin.post(deployments, "a", spec=spec)["metadata"]
    current = named("a", uid=stored["uid"], resourceVersion=stored["resourceVersion"])
    scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "spec": {"replicas": 2}}
    for status, body in (
        (409, named("a", resourceVersion="1")),
        (409, named("a", uid="b")),
        (400, named("b")),
        (200, current),
    ):
        admin.expect(status, "PATCH", deployments + "/a/scale?fieldManager=a&force=1", {**scale, **body}, headers=APPLY)


def test_a_negative_grace_period_does_not_force_a_deletion(admin):
    admin.post(CORE + "pods", "bound", spec={**POD_SPEC, "nodeName": "node"})
    for seconds in 30, -1, -1:
        admin.expect(200, "DELETE", CORE + "pods/bound", {"gracePeriodSeconds": seconds})
    metadata = admin.expect(200, "GET", CORE + "pods/bound")["metadata"]
    assert metadata["deletionGracePeriodSeconds"] == 1


def test_reviews_are_decoded(admin):
    path = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
    spec = {"user": "a", "resourceAttributes": {"verb": "list", "resource": "pods"}}
    for names in {"kind": "TokenReview"}, {"apiVersion": "authorization.k8s.io/v1beta1"}:
        admin.expect(400, "POST", path, {**names, "spec": spec})
    misspelled = {"spec": {**spec, "group": ["system:masters"]}}
    admin.expect(400, "POST", path + "?fieldValidation=Strict", misspelled)
    review = admin.request("POST", path, misspelled)
    assert review.status == 201 and review.warnings and not review.body["status"]["allowed"]
    for selector in {}, {"rawSelector": "a=b", "requirements": [{"key": "a", "operator": "Exists"}]}:
        attributes = {**spec["resourceAttributes"], "labelSelector": selector}
        admin.expect(422, "POST", path, {"spec": {**spec, "resourceAttributes": attributes}})


def test_the_metadata_and_media_type_of_a_new_object_are_checked(admin):
    for collection, kind in TYPES.items():
        metadata = admin.expect(201, "POST", collection + "?dryRun=All", {**kind, **named("b")})["metadata"]
        assert "resourceVersion" not in metadata
        admin.expect(201, "POST", collection, {**kind, **named("b", resourceVersion="0")})
        path = collection + "/c?fieldManager=a"
        admin.expect(400, "PATCH", path, {**kind, "metadata": {}}, headers=APPLY)
        admin.expect(201, "PATCH", path, {**kind, **named("c", resourceVersion="7")}, headers=APPLY)
    for media in "application/x-www-form-urlencoded", "*/*":
        admin.expect(415, "POST", MAPS, named("d"), headers={"Content-Type": media})


def test_json_patches_take_negative_indices(admin):
    path, numbers = BOATS + "/a?dryRun=All", {"op": "add", "path": "/list", "value": [1, 2, 3]}
    for operation, result in (
        ({"op": "remove", "path": "/list/-1"}, [1, 2]),
        ({"op": "remove", "path": "/list/-3"}, [2, 3]),
        ({"op": "add", "path": "/list/-1", "value": 4}, [1, 2, 3, 4]),
        ({"op": "add", "path": "/list/-4", "value": 4}, [4, 1, 2, 3]),
        ({"op": "add", "path": "/list/0"}, [None, 1, 2, 3]),
    ):
        patched = admin.expect(200, "PATCH", path, [numbers, operation], headers=JSON_PATCH)
        assert patched["list"] == result, f"{operation}: {patched}"
    for operation in {}, {"op": "other", "path": "/a"}, {"op": "remove", "path": "/list/-4"}:
        admin.expect(422, "PATCH", path, [numbers, operation], headers=JSON_PATCH)
    admin.expect(
        415, "PATCH", BOATS + "/absent", {}, headers={"Content-Type": "application/strategic-merge-patch+json"}
    )


def test_service_fields_are_cleared_when_they_no_longer_apply(admin):
    ports = [{"name": "a", "port": 1}, {"name": "b", "port": 2}]
    spec = {"type": "NodePort", "ports": ports, "externalIPs": ["192.0.2.1"], "externalTrafficPolicy": "Local"}
    spec = admin.post(CORE + "services", "a", spec=spec)["spec"]
    spec = admin.patch("service", "a", {"spec": {"type": "ClusterIP", "ports": spec["ports"][:1]}})["spec"]
    assert spec["externalTrafficPolicy"] == "Local" and "nodePort" not in spec["ports"][0]
    spec = admin.patch("service", "a", {"spec": {"externalIPs": None}})["spec"]
    assert "externalTrafficPolicy" not in spec


def test_a_health_check_port_is_not_shared(admin):
    ports = {"ports": [{"port": 1, "nodePort": 30001}]}
    spec = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": 30001}
    admin.post(CORE + "services", "b", 500, spec={**spec, **ports})
    admin.post(CORE + "services", "b", spec={**spec, "ports": [{"port": 1, "nodePort": 30002}]})
    admin.expect(422, "PATCH", CORE + "services/b", {"spec": ports})


def test_a_resize_keeps_the_metadata(admin):
    pod = admin.expect(200, "PATCH", POD + "/resize", named("a", labels={"a": "b"}, finalizers=["x.io/a"]))
    assert "labels" not in pod["metadata"] and "finalizers" not in pod["metadata"]


def test_a_custom_resource_may_have_only_a_scale_subresource(admin):
    scale = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    spec = {"type": "object", "properties": {"replicas": {"type": "integer", "maximum": 3}}}
    version = crd_version({**ANY_OBJECT, "properties": {"spec": spec}}, subresources={"scale": scale})
    establish(admin, crd("Fleet", version, group="x.io"))
    fleets = admin.path("fleets")
    admin.post(fleets, "a", apiVersion="x.io/v1", kind="Fleet", spec={"replicas": 1})
    metadata = admin.expect(200, "PATCH", fleets + "/a", {"status": {"replicas": 1}})["metadata"]
    assert metadata["generation"] == 2
    for status, replicas in (422, 4), (200, 3):
        admin.expect(status, "PATCH", fleets + "/a/scale", {"spec": {"replicas": replicas}})


@pytest.mark.parametrize("kind, path", [("Raft", ".pools[0].size"), ("Barge", ".a" * 70)], ids=["index", "long"])
def test_the_path_of_a_scale_is_split_at_dots(admin, kind, path):
    scale = {"specReplicasPath": ".spec" + path, "statusReplicasPath": ".status.size"}
    establish(admin, crd(kind, crd_version(subresources={"scale": scale}), group="x.io"))
    admin.post(admin.path(kind), "a", apiVersion="x.io/v1", kind=kind, spec={"pools": [{"size": 1}]})
    assert admin.patch(kind, "a", {"spec": {"replicas": 2}}, subresource="scale")["spec"] == {"replicas": 2}
    assert admin.get(kind, "a")["spec"]["pools"] == [{"size": 1}]


def test_a_crd_gets_a_name_that_an_update_frees(admin):
    admin.create(crd("Boot", group="x.io", names={"shortNames": ["bt"]}))
    admin.wait("crd", "boots.x.io", lambda one: "ShortNamesConflict" in str(one))
    admin.patch("crd", "boats.x.io", {"spec": {"names": {"shortNames": None}}})
    wait_for("the CRD", lambda: admin.request("GET", "/apis/x.io/v1/namespaces/default/boots").status == 200)


def test_the_options_of_reads_are_checked(admin):
    assert admin.expect(200, "GET", MAPS + "/a?watch=true")["kind"] == "ConfigMap", "only a collection is watched"
    for status, query in (400, "limit="), (400, "timeoutSeconds=x"), (422, "sendInitialEvents=true"):
        admin.expect(status, "GET", f"{MAPS}?{query}")
    admin.expect(400, "GET", POD + "/log?sinceTime=x")


def test_a_client_without_aes_hardware_gets_chacha20(admin):
    chacha = "TLS_CHACHA20_POLY1305_SHA256"
    client = ["openssl", "s_client", "-connect", admin.url.removeprefix("https://"), "-ciphersuites"]
    assert f"Cipher is {chacha}" in run(*client, f"{chacha}:TLS_AES_128_GCM_SHA256").stdout
    assert "Cipher is TLS_AES_128" in run(*client, "TLS_AES_256_GCM_SHA384:TLS_AES_128_GCM_SHA256").stdout
