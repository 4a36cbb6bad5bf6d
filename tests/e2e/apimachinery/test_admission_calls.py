"""How often and how long admission webhooks are called, and what becomes of their answers. Also passes with --upstream."""
import concurrent.futures
import itertools
import json
import threading

import pytest

from common import wait_for
from extensions import admission_rule, admission_webhook, crd, crd_version, establish, patch_response
from extensions import webhook_configuration
from manifests import busybox_pod, manifest


@pytest.fixture(scope="module")
def hooks():
    """Admits objects without the label `test`. For the others, it calls and returns hooks.decide(request)."""

    def decide(path, request):
        if path == "/convert":
            return server.decide(request)
        labels = request["object"]["metadata"].get("labels", {})
        if "probe" in labels:
            return {"warnings": [path]}
        if "test" not in labels:
            return {}
        server.calls.append(request)
        return server.decide(request) or {}

    server = admission_webhook(decide)
    return server


@pytest.fixture
def intercept(admin, configure, hooks):
    """Sends the writes of core resources to `decide`, once for each type of webhook."""
    names = itertools.count()

    def start(decide, *kinds, resource="*/*", **fields):
        hooks.decide, hooks.calls = decide, []
        for kind in kinds or ["Mutating"]:
            name = f"hook{next(names)}-{id(decide)}"
            rule = admission_rule(resource, operations=["CREATE", "UPDATE"])
            configure(webhook_configuration(kind, name, hooks.client_config("/" + name), rule, **fields))
            probe = manifest("ConfigMap", "probe", metadata={"labels": {"probe": ""}})
            path = admin.path("cm", dryRun="All")
            wait_for("the webhook", lambda: name in str(admin.request("POST", path, probe).warnings), 10)

    return start


def marked(kind, name, *version, **fields):
    return manifest(kind, name, *version, metadata={"labels": {"test": ""}}, **fields)


@pytest.mark.parametrize("field", ["annotations", "labels"])
def test_a_webhook_that_changes_the_namespace_is_called_once(admin, intercept, hooks, field):
    def count(_):
        admin.patch("ns", "default", {"metadata": {field: {"calls": str(len(hooks.calls))}}})

    intercept(count, "Mutating", "Validating")
    admin.create(marked("ConfigMap", field))
    assert len(hooks.calls) == 2


@pytest.mark.parametrize(
    "name, kind, operations, status",
    [
        ("added", "Namespace", [{"op": "add", "path": "/metadata/namespace", "value": "default"}], 201),
        ("removed", "ConfigMap", [{"op": "remove", "path": "/metadata/namespace"}], 201),
        ("untyped", "ConfigMap", [{"op": "remove", "path": path} for path in ("/kind", "/apiVersion")], 201),
        ("moved", "ConfigMap", [{"op": "replace", "path": "/metadata/namespace", "value": "kube-system"}], 400),
    ],
)
def test_a_patch_of_the_namespace_or_type(admin, intercept, name, kind, operations, status):
    intercept(lambda _: patch_response(*operations))
    response = admin.request("POST", admin.path(kind), marked(kind, name))
    assert response.status == status
    if status == 201:
        namespace = response.body["metadata"].get("namespace")
        assert (response.body["kind"], namespace) == (kind, "default" if kind == "ConfigMap" else None)


def test_concurrent_services_keep_what_their_webhooks_saw(admin, intercept, hooks):
    together = threading.Barrier(20, timeout=25)
    intercept(lambda _: together.wait() and None, "Validating", timeoutSeconds=30)
    spec = {"type": "NodePort", "ports": [{"name": f"p{port}", "port": port} for port in (1, 2, 3)]}
    with concurrent.futures.ThreadPoolExecutor(20) as pool:
        created = list(pool.map(lambda i: admin.create(marked("Service", f"s{i}", spec=spec)), range(20)))
    seen = [request["object"] for request in hooks.calls]
    by_uid = lambda services: {one["metadata"]["uid"]: one["spec"] for one in services}
    assert len(seen) == 20 and by_uid(seen) == by_uid(created)


def test_an_update_is_admitted_again_if_its_object_changes(admin, intercept, hooks):
    admin.create(manifest("ConfigMap", "contended"))
    intercept(lambda _: len(hooks.calls) == 1 and admin.patch("cm", "contended", {"data": {"a": "b"}}) and None)
    patched = admin.patch("cm", "contended", {"metadata": {"labels": {"test": ""}}})
    assert patched["data"] == {"a": "b"} and len(hooks.calls) == 2


def test_a_binding_is_admitted_once_although_its_pod_changes(admin, intercept, hooks):
    admin.create(busybox_pod("bound"))
    intercept(lambda _: admin.patch("pod", "bound", {"metadata": {"annotations": {"a": "b"}}}) and None, "Validating")
    admin.expect(201, "POST", admin.path("pod", "bound") + "/binding", marked("Binding", "bound", target={"name": "n"}))
    assert len(hooks.calls) == 1


def test_webhooks_see_and_may_remove_managed_fields(admin, intercept, hooks):
    admin.create(manifest("ConfigMap", "managed", data={"a": "b"}), fieldManager="one")
    intercept(lambda _: patch_response({"op": "remove", "path": "/metadata/managedFields"}))
    patched = admin.patch("cm", "managed", {"metadata": {"labels": {"test": ""}}}, fieldManager="two")
    managers = lambda field: {entry["manager"] for entry in hooks.calls[0][field]["metadata"]["managedFields"]}
    assert (managers("oldObject"), managers("object")) == ({"one"}, {"one", "two"})
    assert "managedFields" not in patched["metadata"]


@pytest.mark.parametrize(
    "status, code, reason",
    [
        ({}, 400, None),
        ({"code": 200, "reason": "Invalid"}, 400, "Invalid"),
        ({"code": 418, "reason": "Tea"}, 418, "Tea"),
    ],
)
def test_a_denial_keeps_its_code_and_reason(admin, intercept, status, code, reason):
    intercept(lambda _: {"allowed": False, "status": status})
    body = admin.expect(code, "POST", admin.path("cm"), marked("ConfigMap", "denied"))
    assert (body["code"], body.get("reason"), body.get("details")) == (code, reason, None)


def test_a_denial_keeps_its_details(admin, intercept):
    details = {"name": "n", "retryAfterSeconds": 7, "causes": [{"reason": "R", "message": "m", "field": "f"}]}
    intercept(lambda _: {"allowed": False, "status": {"code": 429, "details": details}})
    response = admin.request("POST", admin.path("cm"), marked("ConfigMap", "denied"))
    assert (response.status, response.headers["Retry-After"], response.body["details"]) == (429, "7", details)


def test_a_call_is_repeated_only_after_retry_after(admin, intercept, hooks):
    intercept(lambda _: None, resource="configmaps")
    hooks.failures += [(429, {"Retry-After": "0"}), (503, {"Retry-After": "0"})]
    admin.create(marked("ConfigMap", "repeated"))
    assert len(hooks.calls) == 3
    hooks.failures += [(503, {})]
    admin.expect(500, "POST", admin.path("cm"), marked("ConfigMap", "failed"))


def test_calls_are_counted(admin, intercept):
    intercept(lambda _: {"allowed": False, "status": {"code": 417}}, "Validating")
    admin.expect(417, "POST", admin.path("cm"), marked("ConfigMap", "denied"))
    counted = [line for line in admin.text("/metrics").splitlines() if 'code="417"' in line and "admission" in line]
    names = {line.partition("{")[0] for line in counted if line.endswith(" 1")}
    assert names == {"apiserver_admission_webhook_rejection_count", "apiserver_admission_webhook_request_total"}


@pytest.mark.parametrize("kind", ["Mutating", "Validating"])
def test_a_patch_type_needs_a_patch(admin, intercept, kind):
    intercept(lambda _: {"patchType": "JSONPatch"}, kind)
    admin.expect(500, "POST", admin.path("cm"), marked("ConfigMap", "typed"))


def test_no_validating_webhook_is_called_if_matching_fails_for_one(admin, intercept, hooks):
    intercept(lambda _: None, "Validating")
    broken = {"name": "c", "expression": "!('test' in object.metadata.?labels.orValue({})) || object.absent"}
    intercept(lambda _: None, "Validating", matchConditions=[broken])
    admin.expect(403, "POST", admin.path("cm"), marked("ConfigMap", "unmatched"))
    assert hooks.calls == []


def test_the_timeout_of_a_request_ends_its_webhooks(admin, intercept, hooks):
    answered = threading.Event()
    intercept(lambda _: answered.wait(20) and None, failurePolicy="Ignore", timeoutSeconds=30)
    admin.expect(504, "POST", admin.path("cm", timeout="300ms"), marked("ConfigMap", "late"))
    answered.set()
    assert not admin.find("cm", "late")


def test_the_timeout_of_a_request_ends_its_conversion(admin, hooks):
    answered = threading.Event()
    hooks.decide = lambda _: answered.wait(20) and {"result": {"status": "Failure"}}
    webhook = {"conversionReviewVersions": ["v1"], "clientConfig": hooks.client_config("/convert")}
    versions = crd_version(), crd_version(name="v2", storage=False)
    establish(admin, crd("Line", *versions, scope="Cluster", conversion={"strategy": "Webhook", "webhook": webhook}))
    line = json.dumps(manifest("Line", "a", "example.com/v2")).encode()
    admin.expect(504, "POST", "/apis/example.com/v2/lines?timeout=300ms", line)
    answered.set()
