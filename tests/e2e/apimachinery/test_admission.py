"""Admission features that operators rely on: webhook reinvocation, audit logging and conversion
webhooks."""
import base64
import json
import socket

import harness
from extension import Webhook
from harness import check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = harness.Cluster(flags=["--bind-address", "127.0.0.1", "--disable", "kubelet,network,proxy"])
ADMISSION = "admissionregistration.k8s.io/v1"
LONG = "a warning that is rather long " * 6


def patched(*operations):
    return {"patchType": "JSONPatch", "patch": base64.b64encode(json.dumps(operations).encode()).decode()}


def converted(rope, version):
    """v1 has metres, v2 centimetres."""
    length = {"cm": rope["m"] * 100} if version.endswith("v2") else {"m": rope["cm"] // 100}
    return {
        "apiVersion": version,
        "kind": "Rope",
        "metadata": {**rope["metadata"], "finalizers": ["not.its/business"]},
        "junk": 1,
        **length,
    }


class Hooks(Webhook):
    @staticmethod
    def respond(path, request):
        path, response = path.split("?")[0], {"uid": request["uid"], "allowed": True}
        if path == "/convert":
            return {
                **response,
                "result": {"status": "Success"},
                "convertedObjects": [converted(rope, request["desiredAPIVersion"]) for rope in request["objects"]],
            }
        if path == "/lengthen":
            return {**response, **patched({"op": "replace", "path": "/cm", "value": request["object"]["cm"] + 100})}
        if path == "/inject":
            sidecar = {"op": "add", "path": "/spec/containers/-", "value": {"name": "sidecar", "image": "mesh"}}
            return {**response, **patched(sidecar), "auditAnnotations": {"injected": "yes"}, "warnings": [LONG]}
        cause = {"reason": "FieldValueInvalid", "field": "data.size", "message": "too large"}
        return {
            **response,
            "allowed": False,
            "status": {
                "code": 422,
                "reason": "Invalid",
                "details": {"kind": "ConfigMap", "name": "big", "causes": [cause]},
            },
        }


hooks = Hooks(cluster.data)


def create(version, kind, name, **rest):
    return cluster.kubectl(
        "create", "-f", "-", stdin=json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name}, **rest})
    )


def rules(resource, group="", version="v1", **more):
    return [{"operations": ["CREATE"], "apiGroups": [group], "apiVersions": [version], "resources": [resource], **more}]


def client_config(name):
    return {"url": f"https://127.0.0.1:{hooks.server.server_port}/{name}", "caBundle": hooks.ca}


def webhook(sort, name, about):
    create(
        ADMISSION,
        f"{sort}WebhookConfiguration",
        name,
        webhooks=[
            {
                "name": f"{name}.example.com",
                "sideEffects": "None",
                "admissionReviewVersions": ["v1"],
                "clientConfig": client_config(name),
                "rules": about,
            }
        ],
    )


def policy(sort, name, about, binding, **spec):
    create(ADMISSION, f"{sort}AdmissionPolicy", name, spec={"matchConstraints": {"resourceRules": about}, **spec})
    create(ADMISSION, f"{sort}AdmissionPolicyBinding", name, spec={"policyName": name, **binding})


def audited(resource):
    def last():
        events = map(json.loads, harness.text_of(cluster.data / "audit" / "audit.log").split("\n")[:-1])
        return [e["annotations"] for e in events if e["verb"] == "create" and e["objectRef"]["resource"] == resource]

    return wait_for("an audit event", last)[-1]


def an_injected_container_is_admitted_like_the_others():
    cluster.start()
    cluster.kubectl("label", "namespace", "default", "pod-security.kubernetes.io/audit=restricted")
    create("v1", "LimitRange", "limits", spec={"limits": [{"type": "Container", "default": {"cpu": "1"}}]})
    count = "Object{metadata: Object.metadata{labels: {'containers': string(size(object.spec.containers))}}}"
    policy(
        "Mutating",
        "count",
        rules("pods"),
        {},
        reinvocationPolicy="IfNeeded",
        mutations=[{"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": count}}],
    )
    webhook("Mutating", "inject", rules("pods"))
    stderr = cluster.kubectl("run", "web", "--image=web").stderr
    assert LONG.strip() in stderr
    pod = cluster.json("get", "pod", "web")
    own, sidecar = pod["spec"]["containers"]
    assert sidecar["volumeMounts"] == own["volumeMounts"] and sidecar["resources"]["limits"] == {"cpu": "1"}, str(sidecar)
    assert pod["metadata"]["labels"]["containers"] == "2", "the policy was not asked again"
    annotations = audited("pods")
    assert (annotations["inject.example.com/injected"] == "yes"
        and "restricted" in annotations["pod-security.kubernetes.io/audit-violations"]), str(annotations)
    assert (json.loads(annotations["mutation.webhook.admission.k8s.io/round_0_index_0"])["mutated"]
        and "mesh" not in str(annotations)), str(annotations)


def a_policy_may_only_warn_and_audit():
    policy(
        "Validating",
        "size",
        rules("configmaps", resourceNames=["watched"]),
        {"validationActions": ["Warn", "Audit"]},
        variables=[
            {"name": "unused", "expression": "1 / 0"},
            {"name": "size", "expression": "quantity(object.data.size)"},
        ],
        validations=[{"expression": "variables.size.isLessThan(quantity('1Gi'))", "message": "large"}],
        auditAnnotations=[{"key": "asked", "valueExpression": "string(object.data.size)"}],
    )
    stderr = create("v1", "ConfigMap", "watched", data={"size": "2Gi"}).stderr
    assert stderr == "Warning: Validation failed for ValidatingAdmissionPolicy 'size' with binding 'size': large\n"
    annotations = audited("configmaps")
    assert (annotations["size/asked"] == "2Gi"
        and '"message":"large"' in annotations["validation.policy.admission.k8s.io/validation_failure"]), str(annotations)
    assert create("v1", "ConfigMap", "other", data={"size": "2Gi"}).stderr == "", "it is about one name only"


def rejection_keeps_causes():
    webhook("Validating", "refuse", rules("configmaps"))
    stderr = cluster.kubectl(
        "create", "-f", "-", ok=False, stdin="apiVersion: v1\nkind: ConfigMap\nmetadata: {name: big}"
    ).stderr
    assert 'The ConfigMap "big" is invalid: data.size: too large' in stderr


def an_unresponsive_webhook_times_out():
    with socket.create_server(("127.0.0.1", 0)) as listener:  # never accepts
        create(
            ADMISSION,
            "ValidatingWebhookConfiguration",
            "unresponsive",
            webhooks=[
                {
                    "name": "unresponsive.example.com",
                    "sideEffects": "None",
                    "admissionReviewVersions": ["v1"],
                    "timeoutSeconds": 1,
                    "clientConfig": {"url": f"https://127.0.0.1:{listener.getsockname()[1]}"},
                    "rules": rules("secrets"),
                }
            ],
        )
        error = cluster.kubectl("create", "secret", "generic", "delayed", ok=False).stderr
    assert 'failed calling webhook "unresponsive.example.com"' in error and "deadline exceeded" in error, error
    cluster.kubectl("delete", "validatingwebhookconfiguration", "unresponsive")


def a_webhook_sees_the_version_it_asked_for():
    def version(name, field):
        return {
            "name": name,
            "served": True,
            "storage": name == "v2",
            "schema": {"openAPIV3Schema": {"type": "object", "properties": {field: {"type": "integer"}}}},
        }

    create(
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        "ropes.example.com",
        spec={
            "group": "example.com",
            "scope": "Cluster",
            "names": {"plural": "ropes", "kind": "Rope"},
            "versions": [version("v1", "m"), version("v2", "cm")],
            "conversion": {
                "strategy": "Webhook",
                "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": client_config("convert")},
            },
        },
    )
    cluster.kubectl("wait", "--for=condition=Established", "crd/ropes.example.com")
    webhook("Mutating", "lengthen", rules("ropes", "example.com", "v2"))
    create("example.com/v1", "Rope", "sheet", m=3)
    rope = cluster.json("get", "ropes.v2.example.com", "sheet")
    assert rope["cm"] == 400 and "junk" not in rope and "finalizers" not in rope["metadata"], str(rope)


def writing_it_again_migrates_it():
    cluster.kubectl("replace", "-f", "-", stdin=json.dumps(cluster.json("get", "ropes.v2.example.com", "sheet")))
    review_count = len(hooks.reviews)
    cluster.kubectl("get", "ropes.v2.example.com", "sheet")
    assert len(hooks.reviews) == review_count, "it is still stored in v1"


def a_watch_after_a_list_reports_listed_objects():
    ropes = "/apis/example.com/v1/ropes"
    since = json.loads(cluster.kubectl("get", "--raw", ropes).stdout)["metadata"]["resourceVersion"]
    cluster.kubectl("delete", "rope", "sheet")
    events = cluster.kubectl("get", "--raw", f"{ropes}?watch=1&timeoutSeconds=1&resourceVersion={since}").stdout
    assert [(e["type"], e["object"]["m"]) for e in map(json.loads, events.splitlines())] == [("DELETED", 4)], events


def define_trips(properties, *expressions):
    spec = {
        "type": "object",
        "properties": properties,
        "x-kubernetes-validations": [{"rule": rule} for rule in expressions],
    }
    cluster.kubectl(
        "apply",
        "-f",
        "-",
        stdin=json.dumps(
            {
                "apiVersion": "apiextensions.k8s.io/v1",
                "kind": "CustomResourceDefinition",
                "metadata": {"name": "trips.example.com"},
                "spec": {
                    "group": "example.com",
                    "scope": "Cluster",
                    "names": {"plural": "trips", "kind": "Trip"},
                    "versions": [
                        {
                            "name": "v1",
                            "served": True,
                            "storage": True,
                            "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}},
                        }
                    ],
                },
            }
        ),
    )
    cluster.kubectl("wait", "--for=condition=Established", "crd/trips.example.com")


TRIP = {
    "start": {"type": "string", "format": "date-time"},
    "lasts": {"type": "string", "format": "duration"},
    "miles": {"type": "number"},
    "crew": {"type": "array", "x-kubernetes-list-type": "set", "maxItems": 9, "items": {"type": "integer"}},
    "cargo": {"type": "object", "x-kubernetes-embedded-resource": True, "properties": {"data": {"type": "string"}}},
}


def rules_know_the_types_of_their_schema():
    define_trips(
        TRIP,
        "self.start + self.lasts < timestamp('2030-01-01T00:00:00Z')",
        "self.miles / 2.0 == 1.5",
        "self.crew + [2] == [2, 1]",
    )
    spec = {
        "start": "2029-12-31T00:00:00Z",
        "lasts": "1h",
        "miles": 3,
        "crew": [1, 2],
        "cargo": {"apiVersion": "v1", "kind": "Box", "metadata": {"name": "b"}},
    }
    cluster.kubectl(
        "apply",
        "--server-side",
        "-f",
        "-",
        stdin=json.dumps({"apiVersion": "example.com/v1", "kind": "Trip", "metadata": {"name": "t"}, "spec": spec}),
    )
    stderr = cluster.kubectl("patch", "trip", "t", "--type=merge", "-p", '{"spec": {"lasts": "25h"}}', ok=False).stderr
    assert "failed rule: self.start" in stderr


def objects_survive_a_stricter_crd():
    properties = {name: schema for name, schema in TRIP.items() if name != "cargo"}
    define_trips({**properties, "flag": {"type": "string", "default": "red"}}, "self.miles > 100.0", "self == oldSelf")
    stderr = cluster.kubectl("label", "trip", "t", "seen=yes").stderr
    assert "Warning: spec: Invalid value: failed rule: self.miles > 100.0" in stderr
    trip = cluster.json("get", "trip", "t")
    assert trip["metadata"]["generation"] == 1 and trip["spec"]["flag"] == "red" and "cargo" not in trip["spec"], str(trip)


STEPS = [
    an_injected_container_is_admitted_like_the_others,
    a_policy_may_only_warn_and_audit,
    rejection_keeps_causes,
    an_unresponsive_webhook_times_out,
    a_webhook_sees_the_version_it_asked_for,
    writing_it_again_migrates_it,
    a_watch_after_a_list_reports_listed_objects,
    rules_know_the_types_of_their_schema,
    objects_survive_a_stricter_crd,
]
raise SystemExit(harness.run_steps("admission", STEPS, cluster))
