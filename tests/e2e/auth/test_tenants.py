"""A tenant with every permission in its namespace gets nothing of an earlier namespace of that name, and no more permissions
through a HelmChart. tests/unit/controlplane/apiserver/testdata/old_revisions.txt tests the age of revisions."""
import base64

import pytest

from api import ApiError
from common import wait_for
from manifests import BUSYBOX, RBAC, binding, busybox_pod, manifest
from nodes import Server

CANARY = "canary-of-the-first-tenant"
SHOP = "/api/v1/namespaces/shop"
CLAIM_SPEC = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
# In paths, the names in braces are those of the fixture `past`.
EXACT = "resourceVersion={old}&resourceVersionMatch=Exact"
WATCH = "watch=1&timeoutSeconds=1&resourceVersion={before}"
REQUESTS = {
    "list": ("GET", f"{SHOP}/secrets?{EXACT}"),
    "get": ("GET", f"{SHOP}/secrets/db?{EXACT}"),
    "page": ("GET", SHOP + "/secrets?resourceVersion={old}&limit=9"),
    "watch": ("GET", f"{SHOP}/secrets?{WATCH}"),
    "continue": ("GET", SHOP + "/secrets?continue=s2.{old}.-1.99999999999.00"),
    "namespace": ("GET", f"{SHOP}?{EXACT}"),
    "subresource": ("GET", f"{SHOP}/pods/app/status?{EXACT}"),
    "events": ("GET", f"/apis/events.k8s.io/v1/namespaces/shop/events?{WATCH}"),
    "history": ("GET", "/skiff/v1/history?namespace=shop"),
    "history of a secret": ("GET", "/skiff/v1/history?namespace=shop&resource=secrets&name=db"),
    "history of the namespace": ("GET", "/skiff/v1/history?resource=namespaces&name=shop"),
    "state": ("GET", "/skiff/v1/state?revision={old}"),
    "delete": ("DELETE", f"{SHOP}/secrets?{EXACT}&dryRun=All"),
    "undo": ("POST", SHOP + "/pods?dryRun=All&fieldManager=skiff-undo@{old}"),
}


def revision(api):
    return api.expect(200, "GET", "/skiff/v1/store")["revision"]


def has_canary(response):
    return CANARY in response.text or base64.b64encode(CANARY.encode()) in response.data


def claim(name, metadata=None, **spec):
    return manifest("PersistentVolumeClaim", name, metadata=metadata, spec={**CLAIM_SPEC, **spec})


def pod_with(name, script, **source):
    """By default, its volume is the claim of the same name."""
    volume = {"name": "data", **(source or {"persistentVolumeClaim": {"claimName": name}})}
    container = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    return busybox_pod(name, script, container, restartPolicy="Never", volumes=[volume])


def grant(api, user, *resources):
    """Returns the user's client."""
    role = manifest("Role", user, RBAC + "/v1", rules=[{"apiGroups": ["*"], "resources": resources, "verbs": ["*"]}])
    api.apply(role, binding(user, user, user, "RoleBinding", "Role"))
    return api.impersonating(user)


@pytest.fixture(scope="module")
def server():
    server = Server(name="node")
    server.flags += server.kubelet_config(imageGCHighThresholdPercent=100)  # keeps deleted volumes on a full disk
    server.expected_refusal = "persistentvolumes/history"
    return server.start_node()


@pytest.fixture(scope="module")
def past(server):
    """The namespace changes hands. Returns the revisions before, old and new, and the volumes of the claims app and kept."""
    past = {"before": revision(server.api)}
    shop = server.api.create_namespace("shop", annotations={"note": CANARY})
    shop.create(
        manifest("Secret", "db", stringData={"word": CANARY}),
        manifest("ServiceAccount", "app", imagePullSecrets=[{"name": CANARY}]),
        manifest("Event", "note", message=CANARY, involvedObject={"kind": "Pod", "name": "app", "namespace": "shop"}),
    )
    for name in "app", "kept":
        shop.create(claim(name), pod_with(name, f"echo {CANARY} > /data/row; cat /data/row"))
    for name in "app", "kept":
        shop.wait_phase(name, "Succeeded")
        past[name] = shop.get("pvc", name)["spec"]["volumeName"]
    shop.patch("pv", past["kept"], {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    past["old"] = revision(shop)
    shop.delete("namespace", "shop")
    shop.create_namespace("shop")
    past["new"] = revision(shop)
    shop.create(manifest("Secret", "own"))
    return past


@pytest.fixture(scope="module")
def shop(server, past):
    return server.api.in_namespace("shop")


@pytest.fixture(scope="module")
def tenant(shop):
    return grant(shop, "tenant", "*")


@pytest.mark.parametrize("method, path", REQUESTS.values(), ids=REQUESTS)
def test_only_an_administrator_reads_earlier_objects(shop, tenant, past, method, path):
    body = busybox_pod("probe", serviceAccountName="app") if method == "POST" else None
    assert has_canary(shop.request(method, path.format(**past), body))
    assert not has_canary(tenant.request(method, path.format(**past), body))


@pytest.mark.parametrize("path", ["pods/app/log", "pods/app/log?previous=true", "events"])
def test_earlier_logs_and_events_are_gone(tenant, path):
    assert not has_canary(tenant.request("GET", f"{SHOP}/{path}"))


def check_revisions(shop, tenant, past):
    event = next(grant(shop, "reader", "secrets").watch("secrets", resourceVersion=past["new"]))
    assert (event["type"], event["object"]["metadata"]["name"]) == ("ADDED", "own")
    assert '"own"' in tenant.text("/skiff/v1/history?namespace=shop&resource=secrets")
    for query in EXACT, WATCH:
        response = tenant.request("GET", f"{SHOP}/secrets?" + query.format(**past))
        assert "Expired" in response.text and not has_canary(response)


def test_only_earlier_revisions_have_expired(shop, tenant, past):
    check_revisions(shop, tenant, past)


@pytest.mark.isolated
def test_the_same_revisions_have_expired_after_a_restart(server, shop, tenant, past):
    server.restart()
    check_revisions(shop, tenant, past)


@pytest.mark.isolated
def test_only_an_administrator_restores_earlier_volumes(server, shop, tenant, past):
    shop.wait_gone("pv", past["app"])
    server.restart()
    restore = {"annotations": {"skiff.io/restore-from-volume": past["app"]}}
    with pytest.raises(ApiError, match="Forbidden.*persistentvolumes/history"):
        tenant.create(claim("direct", restore))
    tenant.create(claim("later"))
    for subresource in None, "status":
        tenant.request("PATCH", shop.path("pvc", "later", subresource=subresource), {"metadata": restore})
    spec = {
        "selector": {"matchLabels": {"a": "b"}},
        "volumeClaimTemplates": [claim("data", restore)],
        "template": {"metadata": {"labels": {"a": "b"}}, "spec": busybox_pod("set")["spec"]},
    }
    ephemeral = {"volumeClaimTemplate": {"metadata": restore, "spec": CLAIM_SPEC}}
    tenant.create(
        claim("kept", volumeName=past["kept"]),
        pod_with("ephemeral", "cat /data/row", ephemeral=ephemeral),
        manifest("StatefulSet", "set", "apps/v1", spec=spec),
    )
    for name in "ephemeral", "set":
        assert shop.wait_event(name, text="persistentvolumes/history")["type"] == "Warning"
    for one in shop.list("pvc"):
        assert "skiff.io/restore-from-volume" not in one["metadata"].get("annotations", {})
        assert one["status"]["phase"] != "Bound"

    shop.create(claim("restored", restore), pod_with("restored", "cat /data/row"))
    wait_for("the restored data", lambda: has_canary(shop.request("GET", SHOP + "/pods/restored/log")))
    assert shop.get("pvc", "kept")["status"]["phase"] == "Pending", "the tenant got the retained volume"
    tenant.patch("pvc", "restored", {"metadata": {"labels": {"a": "b"}}})


def chart(name):
    return manifest("HelmChart", name, "helm.cattle.io/v1", spec={"chart": "web", "jobImage": BUSYBOX})


def job_reads_all_secrets(api, name):
    api.wait("job", "helm-install-" + name)
    job = api.impersonating(f"system:serviceaccount:{api.namespace}:helm-{name}")
    spec = {"resourceAttributes": {"namespace": "default", "verb": "get", "resource": "secrets"}}
    return job.expect(201, "POST", api.path("selfsubjectaccessreviews"), {"spec": spec})["status"]["allowed"]


def test_a_helm_chart_grants_nothing_to_a_tenant(api):
    grant(api, "tenant", "*").create(chart("own"))
    api.create(chart("given"))
    for name in "own", "given":
        api.wait_event(name, "NoDefaultPermissions")
        assert not job_reads_all_secrets(api, name)
    foreign = f"helm-{api.namespace}-own"
    api.create(binding(foreign, "view", "someone"))
    api.delete("helmchart", "own")
    assert api.find("clusterrolebinding", foreign)


def test_a_helm_chart_takes_over_nothing(api):
    foreign = ("ServiceAccount", "helm-ci"), ("ConfigMap", "chart-content-ci")
    api.create(*(manifest(kind, name) for kind, name in foreign), chart("ci"))
    api.wait_event("ci", "ConfigMapConflict")
    api.delete("helmchart", "ci")
    for kind, name in foreign:
        assert "ownerReferences" not in api.get(kind, name)["metadata"]


def test_writing_a_helm_chart_needs_the_permissions_of_its_job(api):
    system = api.in_namespace("kube-system")
    config = manifest("HelmChartConfig", "given", "helm.cattle.io/v1", spec={"valuesContent": "a: b"})
    for admin, more in (api, []), (system, ["jobs"]):
        admin.create(chart("given"))
        packager = grant(admin, "packager", "helmcharts", "helmchartconfigs", *more)
        for request in (
            ("POST", admin.path("helmcharts"), chart("new")),
            ("POST", admin.path("helmchartconfigs"), config),
            ("PATCH", admin.path("helmchart", "given"), {"spec": {"jobImage": "x"}}),
        ):
            assert "a HelmChart " in packager.expect(403, *request)["message"]
    assert job_reads_all_secrets(system, "given")
