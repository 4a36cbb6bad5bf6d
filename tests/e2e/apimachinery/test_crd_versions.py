"""Custom objects are stored in their storage version, and every request sees its own. Also runs with --upstream."""
import itertools
import threading

import pytest

from api import ApiError
from common import TIMEOUT, wait_for
from extensions import admission_rule, admission_webhook, bound_policy, patch_response, webhook_configuration
from manifests import manifest
from widgets import Widgets, conversion_webhook

_groups = itertools.count()


@pytest.fixture(scope="module")
def hook():
    return conversion_webhook()


@pytest.fixture
def w(admin, hook):
    hook.works = lambda: True
    return Widgets(admin, f"g{next(_groups)}.example.com").define(hook)


def revision(one):
    return one["metadata"]["resourceVersion"]


def managers(one):
    return sorted(entry["manager"] for entry in one["metadata"].get("managedFields", []))


def events(api, kind, since, count, **query):
    found = itertools.islice(api.watch(kind, resourceVersion=revision(since), **query), count)
    return [(event["type"], event["object"]["metadata"]["name"], event["object"]["spec"]) for event in found]


def test_an_apply_removes_only_what_it_omits(admin, w):
    admin.apply(w.new("v1", labels={"a": "b"}, size=3, color="red"))
    admin.patch(w.v2, "a", {"status": {"readyReplicas": 1}}, subresource="status")
    assert admin.apply(w.new("v1", size=3, color="red"))["spec"] == {"size": 3, "color": "red", "mode": "auto"}
    assert admin.apply(w.new("v2", replicas=3))["spec"] == {"replicas": 3, "mode": "auto"}


def test_managers_of_different_versions_conflict(admin, w):
    admin.apply(w.new("v1", size=3), fieldManager="first")
    with pytest.raises(ApiError, match=r'409.*"first": \.spec\.size'):
        admin.apply(w.new("v2", replicas=4), force=False)
    assert managers(admin.patch(w.v2, "a", {"spec": {"replicas": 4}}, fieldManager="second")) == ["second"]


def test_responses_and_dry_runs_pass_through_the_storage_version(admin, w):
    lossy, kept = w.new("v1", size=1, old="x"), {"size": 1, "mode": "auto"}
    assert admin.create(lossy, dryRun="All")["spec"] == admin.apply(lossy)["spec"] == kept
    labeled = admin.patch(w.v2, "a", {"metadata": {"labels": {"a": "b"}}})
    again = admin.apply(lossy, dryRun="All")
    assert (again["spec"], again["metadata"]["generation"]) == (kept, 1)
    assert revision(admin.apply(lossy)) == revision(admin.patch(w.v1, "a", {})) == revision(labeled)


def test_a_repeated_draft_has_one_name_and_warns_once(admin, w):
    given = admin.create(w.new("v2", replicas=1), fieldManager="first")["metadata"]["managedFields"]
    copy = {**w.new("v1", color="red", unknown=1), "metadata": {"generateName": "a", "managedFields": given}}
    response = admin.request("POST", admin.path(w.v1), copy)
    assert managers(response.body) == ["e2e", "first"] and str(response.warnings).count("spec.unknown") == 1


def test_a_version_that_was_never_stored_can_be_removed(admin, w):
    admin.apply(w.new("v1", size=3))
    assert w.stored_versions() == ["v2"]
    assert w.define(versions=["v2"]).spec("v2") == {"replicas": 3, "mode": "auto"}
    with pytest.raises(ApiError, match="500.*invalid group/version"):
        admin.apply(w.new("v2", replicas=3))
    assert managers(admin.patch(w.v2, "a", {})) == []
    admin.apply(w.new("v2", replicas=3))


@pytest.mark.parametrize("version, subresource", [("v1", None), ("v2", None), ("v1", "status"), ("v2", "scale")])
def test_a_write_without_changes_migrates_an_object(admin, w, hook, version, subresource):
    admin.create(w.define(hook, storage="v1").new("v1", size=3))
    assert w.define(hook).spec("v2") == {"replicas": 3}, "only the stored version's defaults apply"
    admin.patch(getattr(w, version), "a", {}, subresource=subresource)
    hook.works = lambda: False
    assert w.spec("v2") == {"replicas": 3, "mode": "auto"}


def test_only_the_storage_version_works_without_the_webhook(admin, w, hook):
    admin.apply(w.new("v1", size=3, color="red"))
    hook.works = lambda: False
    assert admin.names(w.v2) == ["a"]
    for refused in w.new("v1", "b", size=1), w.new("v1", size=1), w.new("v2", replicas=1):  # the manager is in v1
        with pytest.raises(ApiError, match="500.*out of order"):
            admin.apply(refused)
    admin.patch(w.v2, "a", {"spec": {"replicas": 4}}, subresource="scale", fieldManager="scaler")
    assert managers(admin.get(w.v2, "a")) == ["e2e", "scaler"]
    assert managers(admin.patch(w.v2, "a", {"spec": {"replicas": 5}})) == []
    admin.delete(w.v2, "a")


def test_a_scale_uses_the_paths_of_its_version(admin, w):
    admin.apply(w.new("v2", replicas=3), fieldManager="first")
    assert admin.get(w.v1, "a", subresource="scale")["spec"] == {"replicas": 3}
    assert admin.patch(w.v1, "a", {"spec": {"replicas": 4}}, subresource="scale")["spec"] == {"replicas": 4}
    assert w.spec("v2")["replicas"] == 4 and managers(admin.get(w.v2, "a")) == ["e2e"]


def test_a_missing_count_is_not_taken_for_zero(admin, w):
    admin.create(w.new("v2", color="red"))
    path = admin.path(w.v1, "a", subresource="scale")
    admin.expect(500, "GET", path)
    admin.expect(400, "PATCH", path, {})
    admin.expect(200, "PATCH", path, {"spec": {"replicas": 0}})
    assert w.spec("v2")["replicas"] == 0


def test_selectors_see_converted_objects(admin, w):
    for name, count in zip("abcd", (1, 2, 1, 2)):
        admin.create(w.new("v2", name, {"version": "v2"}, replicas=count))
    assert admin.names(w.v1, labelSelector="version=v1") == list("abcd")
    page = admin.get(w.v1, None, fieldSelector="spec.size=2", limit=1)
    assert [one["metadata"]["name"] for one in page["items"]] == ["b"]
    assert admin.names(w.v1, fieldSelector="spec.size=2", **{"continue": page["metadata"]["continue"]}) == ["d"]
    admin.expect(200, "DELETE", admin.path(w.v1, fieldSelector="spec.size=1"))
    assert admin.names(w.v2) == ["b", "d"]


def test_a_list_may_exceed_the_limit_of_a_webhook_response(admin, w):
    admin.create(*(w.new("v2", name, color="x" * 1_000_000) for name in "abcdefg"))
    assert len(admin.list(w.v1)) == 7


def test_a_watch_reports_only_what_its_selector_has_matched(admin, w):
    since = admin.create(w.new("v2", "other", replicas=7), w.new("v2", replicas=1))
    wait_for("upstream's watch cache", lambda: len(admin.list(w.v1, resourceVersion="0")) == 2)
    for name, count in ("other", 8), ("a", 2), ("a", 3):
        admin.patch(w.v2, name, {"spec": {"replicas": count}})
    spec = {"size": 2, "mode": "auto"}
    assert events(admin, w.v1, since, 1, fieldSelector="metadata.name=a") == [("MODIFIED", "a", spec)]
    assert events(admin, w.v1, since, 2, fieldSelector="spec.size=2") == [("ADDED", "a", spec), ("DELETED", "a", spec)]


def test_a_deletion_in_another_version_reports_the_stored_object(admin, w):
    created = admin.create(w.new("v2", tier="gold"))
    admin.delete(w.v1, "a")
    assert events(admin, w.v2, created, 1) == [("DELETED", "a", created["spec"])]


def test_a_watch_ends_when_its_definition_changes_or_goes(admin, w, hook):
    admin.create(w.new("v2", replicas=1))
    for kind, remove, last in (
        (w.v2, lambda: admin.patch("crd", w.crd, {"spec": {"names": {"categories": ["a"]}}}), []),
        (w.v1, lambda: w.define(hook, unserved=["v1"]), []),
        (w.v2, lambda: admin.delete("crd", w.crd), ["DELETED"]),
    ):
        wait_for("upstream's watch cache", lambda: admin.request("GET", admin.path(kind)).status == 200)
        stream = admin.watch(kind, resourceVersion="0")
        assert next(stream)["type"] == "ADDED"
        remove()
        assert [event["type"] for event in stream] == last


def test_no_bookmark_overtakes_a_conversion(admin, w, hook):
    since, released = admin.get(w.v1, None), threading.Event()
    hook.works = lambda: released.wait(TIMEOUT)
    created = admin.create(w.new("v2", replicas=1))
    admin.create(manifest("Secret", "later"))
    sent = list(admin.watch(w.v1, resourceVersion=revision(since), allowWatchBookmarks=True, timeoutSeconds=1))
    released.set()
    assert all(int(revision(event["object"])) < int(revision(created)) for event in sent)


def test_without_a_webhook_an_apply_is_refused_rather_than_pruned(admin, w):
    admin.apply(w.define().new("v1", color="red"))
    with pytest.raises(ApiError, match="500.*field not declared in schema"):
        admin.apply(w.new("v2", color="red", mode="mine", tier="gold"))


def test_without_a_webhook_the_storage_version_prunes(admin, w):
    admin.create(w.define().new("v1", size=1, color="red"))
    assert admin.names(w.v1, fieldSelector="spec.size=1") == []
    assert w.define(storage="v1").spec("v1") == {"color": "red", "mode": "auto"}


def wait_for_denial(api, one):
    path = api.path(f"{one['apiVersion']}/{one['kind']}", dryRun="All")
    wait_for("the policy", lambda: "failed expression" in api.request("POST", path, one).text, 45)


def test_a_policy_matches_a_version_that_is_not_served(admin, w, hook):
    w.define(hook, unserved=["v1"])
    small = [{"expression": "object.spec.size < 5"}]
    admin.create(*bound_policy(w.group, admission_rule("widgets", w.group), validations=small))
    wait_for_denial(admin, w.new("v2", replicas=5))
    admin.create(w.new("v2", replicas=4))


def test_a_policy_gets_converted_parameters(admin, w, hook):
    admin.create(w.new("v2", replicas=3))
    policy, binding = bound_policy(
        w.group,
        admission_rule("configmaps"),
        paramKind={"apiVersion": w.group + "/v1", "kind": "Widget"},
        validations=[{"expression": "size(object.metadata.name) <= params.spec.size"}],
    )
    binding["spec"]["paramRef"] = {"name": "a", "parameterNotFoundAction": "Allow"}
    admin.create(policy, binding)
    wait_for_denial(admin, manifest("ConfigMap", "long"))
    hook.works = lambda: False
    admin.create(manifest("ConfigMap", "ok"))


def test_a_mutating_webhook_of_another_version_keeps_the_fields_that_it_lacks(admin, w):
    paint = admission_webhook(lambda *_: patch_response({"op": "add", "path": "/spec/color", "value": "red"}))
    rule = admission_rule("widgets", w.define().group)
    admin.create(webhook_configuration("Mutating", "paint", paint.client_config("/"), rule))
    wait_for("the webhook", lambda: admin.create(w.new("v2"), dryRun="All")["spec"].get("color"))
    assert admin.create(w.new("v2", tier="gold"))["spec"] == {"tier": "gold", "color": "red", "mode": "auto"}
