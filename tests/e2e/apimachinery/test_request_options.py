"""Options and request bodies that are not objects are judged as upstream judges them. A malformed precondition or dry
run must never become a plain write."""
import sys

import harness
import upstream
from harness import check, wait_for

cluster = upstream.cluster_from_arguments(__doc__)
harness.fetch_kubectl()
harness.enter_namespace()

CORE = "/api/v1/namespaces/default/"
MAPS, POD, TOKEN = CORE + "configmaps", CORE + "pods/a", CORE + "serviceaccounts/default/token"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
BOATS = "/apis/x.io/v1/namespaces/default/boats"
TYPES = {MAPS: {"apiVersion": "v1", "kind": "ConfigMap"}, BOATS: {"apiVersion": "x.io/v1", "kind": "Boat"}}
POD_SPEC = {"containers": [{"name": "a", "image": "a"}]}
APPLY, JSON_PATCH = ({"Content-Type": "application/" + kind} for kind in ("apply-patch+yaml", "json-patch+json"))
# Upstream answers 500 if it cannot decode DeleteOptions.
UNDECODABLE = 500 if isinstance(cluster, upstream.UpstreamCluster) else 400


def named(name, **metadata):
    return {"metadata": {"name": name, **metadata}}


def merge(status, path, body):
    return cluster.expect(status, "PATCH", path, body, headers={"Content-Type": "application/merge-patch+json"})


def define(kind, subresources, properties, **names):
    plural = kind.lower() + "s"
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True, "properties": properties}
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "subresources": subresources,
        "schema": {"openAPIV3Schema": schema},
    }
    names.update(kind=kind, plural=plural)
    spec = {"group": "x.io", "scope": "Namespaced", "names": names, "versions": [version]}
    cluster.expect(201, "POST", DEFINITIONS, {**named(plural + ".x.io"), "spec": spec})
    return "/apis/x.io/v1/namespaces/default/" + plural


def start():
    cluster.start()
    define("Boat", {"status": {}}, {}, shortNames=["bt"])
    wait_for("the CRD", lambda: cluster.request("GET", BOATS)[0] == 200)
    cluster.expect(201, "POST", CORE + "serviceaccounts", named("default"))
    cluster.expect(201, "POST", CORE + "pods", {**named("a"), "spec": POD_SPEC})
    for collection, kind in TYPES.items():
        cluster.expect(201, "POST", collection, {**kind, **named("a", labels={"a": "b"})})


def a_refused_deletion_deletes_nothing():
    cases = [
        (409, "uid=other", None),
        (409, "resourceVersion=1", None),
        (409, "", {"preconditions": {"uid": ""}}),
        (409, "", {"preconditions": {"resourceVersion": ""}}),
        (400, "gracePeriodSeconds=", None),
        (422, "propagationPolicy=", None),
        (422, "", {"dryRun": ["all"]}),
        (UNDECODABLE, "", {"dryRun": "All"}),
        (UNDECODABLE, "", {"dryRun": True}),
        (UNDECODABLE, "", {"preconditions": {"resourceVersion": 1}}),
        (UNDECODABLE, "", {"preconditions": "uid"}),
        (UNDECODABLE, "", {"orphanDependents": "true"}),
        (UNDECODABLE, "", {"gracePeriodSeconds": "5"}),
    ]
    for collection in TYPES:
        for status, query, body in cases:
            cluster.expect(status, "DELETE", f"{collection}/a?{query}", body)
        cluster.expect(409, "DELETE", collection + "?labelSelector=a&uid=other")
        uid = cluster.expect(200, "GET", collection + "/a")["metadata"]["uid"]
        cluster.expect(200, "DELETE", f"{collection}/a?uid={uid}&resourceVersion=&dryRun=All")


def a_refused_eviction_or_binding_has_no_effect():
    for options in {"dryRun": "All"}, {"preconditions": {"uid": 5}}, "dryRun":
        cluster.expect(400, "POST", POD + "/eviction", {**named("a"), "deleteOptions": options})
    for body in {}, [], {**named("a"), "kind": "Pod"}, named("a", namespace="other"):
        cluster.expect(400, "POST", POD + "/eviction", body)
    cluster.expect(409, "POST", POD + "/eviction", {**named("a"), "deleteOptions": {"preconditions": {"uid": ""}}})
    old = {"apiVersion": "policy/v1beta1", "kind": "Eviction", **named("a")}
    cluster.expect(201, "POST", POD + "/eviction?dryRun=All", old)
    target = {"target": {"name": "node"}}
    for status, body in (400, {}), (400, named("a", uid=5)), (409, named("a", resourceVersion="1")):
        cluster.expect(status, "POST", POD + "/binding", {**body, **target})
    pod = cluster.expect(200, "GET", POD)
    assert "deletionTimestamp" not in pod["metadata"] and "nodeName" not in pod["spec"], pod


def a_malformed_request_gets_no_token():
    for spec in (
        {"audiences": "a"},
        {"expirationSeconds": "700"},
        {"boundObjectRef": "a"},
        {"boundObjectRef": {"name": "a"}},
        {"boundObjectRef": {"apiVersion": "x.io/v1", "kind": "Pod", "name": "a"}},
    ):
        cluster.expect(400, "POST", TOKEN, {"spec": spec})
    for status, body in (400, []), (400, {"kind": "Pod"}), (422, named("other")), (409, named("default", uid="other")):
        cluster.expect(status, "POST", TOKEN, body)
    cluster.expect(400, "POST", TOKEN + "?fieldValidation=Strict", {"spec": {"audience": ["a"]}})
    uid = cluster.expect(200, "GET", CORE + "serviceaccounts/default")["metadata"]["uid"]
    issued = cluster.expect(201, "POST", TOKEN, {**named("default", uid=uid), "spec": {"audience": ["a"]}})
    assert issued["metadata"]["uid"] == uid and "audience" not in issued["spec"] and cluster.warnings, issued
    cluster.expect(400, "POST", "/apis/authentication.k8s.io/v1/tokenreviews", {})


def a_custom_resource_names_its_kind_and_version():
    stored = cluster.expect(200, "GET", BOATS + "/a")
    for field in "kind", "apiVersion":
        cluster.expect(400, "POST", BOATS, {**TYPES[BOATS], **named("b"), field: None})
        cluster.expect(400, "PUT", BOATS + "/a", {**stored, field: None})
    for path in BOATS + "/a", BOATS + "/a/status":
        cluster.expect(422, "PUT", path, {**TYPES[BOATS], **named("a"), "status": {"a": 1}})
        cluster.expect(400, "PUT", path, {**TYPES[BOATS], **named("b")})


def some_updates_need_a_resource_version():
    """Otherwise, two candidates could both take a Lease."""
    for collection, fields in (
        ("coordination.k8s.io/v1/namespaces/default/leases", {}),
        ("admissionregistration.k8s.io/v1/validatingwebhookconfigurations", {}),
        ("node.k8s.io/v1/runtimeclasses", {"handler": "a"}),
        ("storage.k8s.io/v1/csidrivers", {}),
        ("storage.k8s.io/v1/csinodes", {}),
    ):
        stored = cluster.expect(201, "POST", "/apis/" + collection, {**named("a"), **fields})
        for body in named("a"), named("a", resourceVersion="0"):
            cluster.expect(422, "PUT", f"/apis/{collection}/a", {**body, **fields})
        cluster.expect(200, "PUT", f"/apis/{collection}/a", stored)


def an_applied_scale_has_preconditions():
    deployments = "/apis/apps/v1/namespaces/default/deployments"
    template = {"metadata": {"labels": {"a": "b"}}, "spec": POD_SPEC}
    spec = {"selector": {"matchLabels": {"a": "b"}}, "template": template}
    stored = cluster.expect(201, "POST", deployments, {**named("a"), "spec": spec})["metadata"]
    current = named("a", uid=stored["uid"], resourceVersion=stored["resourceVersion"])
    scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "spec": {"replicas": 2}}
    for status, body in (
        (409, named("a", resourceVersion="1")),
        (409, named("a", uid="b")),
        (400, named("b")),
        (200, current),
    ):
        cluster.expect(
            status, "PATCH", deployments + "/a/scale?fieldManager=a&force=1", {**scale, **body}, headers=APPLY
        )


def a_negative_grace_period_does_not_force_a_deletion():
    cluster.expect(201, "POST", CORE + "pods", {**named("bound"), "spec": {**POD_SPEC, "nodeName": "node"}})
    for seconds in 30, -1, -1:
        cluster.expect(200, "DELETE", CORE + "pods/bound", {"gracePeriodSeconds": seconds})
    metadata = cluster.expect(200, "GET", CORE + "pods/bound")["metadata"]
    assert metadata["deletionGracePeriodSeconds"] == 1, metadata


def reviews_are_decoded():
    path = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
    spec = {"user": "a", "resourceAttributes": {"verb": "list", "resource": "pods"}}
    for names in {"kind": "TokenReview"}, {"apiVersion": "authorization.k8s.io/v1beta1"}:
        cluster.expect(400, "POST", path, {**names, "spec": spec})
    misspelled = {"spec": {**spec, "group": ["system:masters"]}}
    cluster.expect(400, "POST", path + "?fieldValidation=Strict", misspelled)
    assert not cluster.expect(201, "POST", path, misspelled)["status"]["allowed"] and cluster.warnings, "no warning"
    for selector in {}, {"rawSelector": "a=b", "requirements": [{"key": "a", "operator": "Exists"}]}:
        attributes = {**spec["resourceAttributes"], "labelSelector": selector}
        cluster.expect(422, "POST", path, {"spec": {**spec, "resourceAttributes": attributes}})


def new_objects():
    for collection, kind in TYPES.items():
        metadata = cluster.expect(201, "POST", collection + "?dryRun=All", {**kind, **named("b")})["metadata"]
        assert "resourceVersion" not in metadata
        cluster.expect(201, "POST", collection, {**kind, **named("b", resourceVersion="0")})
        path = collection + "/c?fieldManager=a"
        cluster.expect(400, "PATCH", path, {**kind, "metadata": {}}, headers=APPLY)
        cluster.expect(201, "PATCH", path, {**kind, **named("c", resourceVersion="7")}, headers=APPLY)
    for media in "application/x-www-form-urlencoded", "*/*":
        cluster.expect(415, "POST", MAPS, named("d"), headers={"Content-Type": media})


def json_patches():
    path, numbers = BOATS + "/a?dryRun=All", {"op": "add", "path": "/list", "value": [1, 2, 3]}
    for operation, result in (
        ({"op": "remove", "path": "/list/-1"}, [1, 2]),
        ({"op": "remove", "path": "/list/-3"}, [2, 3]),
        ({"op": "add", "path": "/list/-1", "value": 4}, [1, 2, 3, 4]),
        ({"op": "add", "path": "/list/-4", "value": 4}, [4, 1, 2, 3]),
        ({"op": "add", "path": "/list/0"}, [None, 1, 2, 3]),
    ):
        patched = cluster.expect(200, "PATCH", path, [numbers, operation], headers=JSON_PATCH)
        assert patched["list"] == result, f"{operation}: {patched}"
    for operation in {}, {"op": "other", "path": "/a"}, {"op": "remove", "path": "/list/-4"}:
        cluster.expect(422, "PATCH", path, [numbers, operation], headers=JSON_PATCH)
    cluster.expect(
        415, "PATCH", BOATS + "/absent", {}, headers={"Content-Type": "application/strategic-merge-patch+json"}
    )


def service_fields_are_cleared_when_they_no_longer_apply():
    ports = [{"name": "a", "port": 1}, {"name": "b", "port": 2}]
    spec = {"type": "NodePort", "ports": ports, "externalIPs": ["192.0.2.1"], "externalTrafficPolicy": "Local"}
    spec = cluster.expect(201, "POST", CORE + "services", {**named("a"), "spec": spec})["spec"]
    spec = merge(200, CORE + "services/a", {"spec": {"type": "ClusterIP", "ports": spec["ports"][:1]}})["spec"]
    assert spec["externalTrafficPolicy"] == "Local" and "nodePort" not in spec["ports"][0], spec
    spec = merge(200, CORE + "services/a", {"spec": {"externalIPs": None}})["spec"]
    assert "externalTrafficPolicy" not in spec


def a_health_check_port_is_not_shared():
    ports = {"ports": [{"port": 1, "nodePort": 30001}]}
    spec = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": 30001}
    refused = 500 if isinstance(cluster, upstream.UpstreamCluster) else 422
    cluster.expect(refused, "POST", CORE + "services", {**named("b"), "spec": {**spec, **ports}})
    cluster.expect(
        201, "POST", CORE + "services", {**named("b"), "spec": {**spec, "ports": [{"port": 1, "nodePort": 30002}]}}
    )
    merge(422, CORE + "services/b", {"spec": ports})


def a_resize_keeps_the_metadata():
    metadata = merge(200, POD + "/resize", named("a", labels={"a": "b"}, finalizers=["x.io/a"]))["metadata"]
    assert "labels" not in metadata and "finalizers" not in metadata, metadata


def a_custom_resource_with_only_a_scale_subresource():
    scale = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    spec = {"type": "object", "properties": {"replicas": {"type": "integer", "maximum": 3}}}
    fleets = define("Fleet", {"scale": scale}, {"spec": spec})
    wait_for("the CRD", lambda: cluster.request("GET", fleets)[0] == 200)
    cluster.expect(
        201, "POST", fleets, {"apiVersion": "x.io/v1", "kind": "Fleet", **named("a"), "spec": {"replicas": 1}}
    )
    metadata = merge(200, fleets + "/a", {"status": {"replicas": 1}})["metadata"]
    assert metadata["generation"] == 2, metadata
    for status, replicas in (422, 4), (200, 3):
        merge(status, fleets + "/a/scale", {"spec": {"replicas": replicas}})


def a_crd_gets_a_name_that_an_update_frees():
    boots = define("Boot", {}, {}, shortNames=["bt"])
    wait_for(
        "the conflict", lambda: "ShortNamesConflict" in str(cluster.expect(200, "GET", DEFINITIONS + "/boots.x.io"))
    )
    merge(200, DEFINITIONS + "/boats.x.io", {"spec": {"names": {"shortNames": None}}})
    wait_for("the CRD", lambda: cluster.request("GET", boots)[0] == 200)


def reads():
    assert cluster.expect(200, "GET", MAPS + "/a?watch=true")["kind"] == "ConfigMap", "only a collection is watched"
    for status, query in (400, "limit="), (400, "timeoutSeconds=x"), (422, "sendInitialEvents=true"):
        cluster.expect(status, "GET", f"{MAPS}?{query}")
    cluster.expect(400, "GET", POD + "/log?sinceTime=x")


sys.exit(
    harness.run_steps(
        "request_options",
        [
            start,
            a_refused_deletion_deletes_nothing,
            a_refused_eviction_or_binding_has_no_effect,
            a_malformed_request_gets_no_token,
            a_custom_resource_names_its_kind_and_version,
            some_updates_need_a_resource_version,
            an_applied_scale_has_preconditions,
            a_negative_grace_period_does_not_force_a_deletion,
            reviews_are_decoded,
            new_objects,
            json_patches,
            service_fields_are_cleared_when_they_no_longer_apply,
            a_health_check_port_is_not_shared,
            a_resize_keeps_the_metadata,
            a_custom_resource_with_only_a_scale_subresource,
            a_crd_gets_a_name_that_an_update_frees,
            reads,
        ],
        cluster,
    )
)
