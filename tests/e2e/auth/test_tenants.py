"""A tenant with every permission in its namespace gets nothing of an earlier namespace of that name, and no more permissions
through a HelmChart. tests/unit/apiserver/testdata/old_revisions.txt tests the age of revisions."""
import base64
import json

import harness
from harness import Cluster, busybox_pod, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
cluster.flags = cluster.flags_to_retain_volumes()
cluster.expected_refusal = "persistentvolumes/history"
CANARY = "canary-of-the-first-tenant"
SECRETS = "/api/v1/namespaces/shop/secrets"
CLAIM_SPEC = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
seen = {}


def revision():
    return json.loads(cluster.kubectl("get", "--raw", "/skiff/v1/store").stdout)["revision"]


def run_as(user, *args, document=None):
    done = cluster.kubectl("--as", user, *args, ok=False, stdin=document and json.dumps(document))
    return done.stdout + done.stderr


def has_canary(text):
    return CANARY in text or base64.b64encode(CANARY.encode()).decode() in text


def claim(name, annotations=None, **spec):
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "spec": {**CLAIM_SPEC, **spec},
        "metadata": {"name": name, "namespace": "shop", "annotations": annotations or {}},
    }


def pod_with(name, script, **source):
    return busybox_pod(
        name,
        script,
        namespace="shop",
        restartPolicy="Never",
        volumes=[{"name": "data", **source}],
        container={"volumeMounts": [{"name": "data", "mountPath": "/data"}]},
    )


def grant(namespace, user, *rules):
    meta = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": user, "namespace": namespace}}
    cluster.apply(
        {**meta, "kind": "Role", "rules": [{"apiGroups": ["*"], "resources": list(rules), "verbs": ["*"]}]},
        {
            **meta,
            "kind": "RoleBinding",
            "subjects": [{"kind": "User", "name": user}],
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": user},
        },
    )


def the_namespace_changes_hands():
    cluster.start()
    cluster.import_busybox()
    seen["before"] = revision()
    cluster.kubectl("create", "namespace", "shop")
    cluster.kubectl("annotate", "namespace", "shop", "note=" + CANARY)
    wait_for(
        "the ServiceAccount", lambda: cluster.kubectl("-n", "shop", "get", "sa", "default", ok=False).returncode == 0
    )
    cluster.apply(
        {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "db", "namespace": "shop"},
            "stringData": {"word": CANARY},
        },
        {
            "apiVersion": "v1",
            "kind": "ServiceAccount",
            "metadata": {"name": "app", "namespace": "shop"},
            "imagePullSecrets": [{"name": CANARY}],
        },
        {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": "note", "namespace": "shop"},
            "message": CANARY,
            "involvedObject": {"kind": "Pod", "name": "app", "namespace": "shop"},
        },
        claim("data"),
        pod_with("app", f"echo {CANARY} > /data/row; cat /data/row", persistentVolumeClaim={"claimName": "data"}),
        claim("kept"),
        pod_with("kept", f"echo {CANARY} > /data/row", persistentVolumeClaim={"claimName": "kept"}),
    )
    cluster.kubectl(
        "-n", "shop", "wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/app", "pod/kept", "--timeout=90s"
    )
    for name in "data", "kept":
        seen[name] = cluster.json("-n", "shop", "get", "pvc", name)["spec"]["volumeName"]
    cluster.kubectl("patch", "pv", seen["kept"], "-p", '{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}')
    seen["old"] = revision()
    cluster.kubectl("delete", "namespace", "shop", "--timeout=90s")
    cluster.kubectl("create", "namespace", "shop")
    wait_for(
        "the ServiceAccount", lambda: cluster.kubectl("-n", "shop", "get", "sa", "default", ok=False).returncode == 0
    )
    grant("shop", "tenant", "*")
    seen["new"] = revision()
    cluster.kubectl("-n", "shop", "create", "secret", "generic", "own")


def earlier_objects_are_not_readable():
    exact = f"resourceVersion={seen['old']}&resourceVersionMatch=Exact"
    watch = f"watch=1&timeoutSeconds=1&resourceVersion={seen['before']}"
    pod = busybox_pod("probe", namespace="shop", serviceAccountName="app")
    requests = [
        ("get", "--raw", path)
        for path in (
            f"{SECRETS}?{exact}",
            f"{SECRETS}/db?{exact}",
            f"{SECRETS}?resourceVersion={seen['old']}&limit=9",
            f"{SECRETS}?{watch}",
            f"{SECRETS}?continue=s2.{seen['old']}.-1.99999999999.00",
            f"/api/v1/namespaces/shop?{exact}",
            f"/api/v1/namespaces/shop/pods/app/status?{exact}",
            f"/apis/events.k8s.io/v1/namespaces/shop/events?{watch}",
            "/skiff/v1/history?namespace=shop",
            "/skiff/v1/history?namespace=shop&resource=secrets&name=db",
            "/skiff/v1/history?resource=namespaces&name=shop",
            f"/skiff/v1/state?revision={seen['old']}",
        )
    ]
    requests += [
        ("delete", "--raw", f"{SECRETS}?{exact}&dryRun=All"),
        ("create", "-f", "-", "--dry-run=server", "-o", "json", f"--field-manager=skiff-undo@{seen['old']}"),
    ]
    for request in requests:
        assert has_canary(cluster.kubectl(*request, stdin=json.dumps(pod)).stdout), f"{request} shows nothing to an administrator"
    exposed = [request for request in requests if has_canary(run_as("tenant", *request, document=pod))]
    assert not exposed, f"the new tenant reads the canary with {exposed}"
    assert "Expired" in run_as("tenant", *requests[0])
    for request in (("logs", "app"), ("logs", "app", "--previous"), ("get", "events", "-o", "json")):
        assert not has_canary(run_as("tenant", "-n", "shop", *request)), f"the new tenant reads the canary with {request}"


def ordinary_reads_work():
    grant("shop", "reader", "secrets")
    output = run_as("reader", "get", "--raw", f"{SECRETS}?watch=1&timeoutSeconds=1&resourceVersion={seen['new']}")
    assert '"type":"ADDED"' in output and '"name":"own"' in output, output
    assert '"own"' in run_as("tenant", "get", "--raw", "/skiff/v1/history?namespace=shop&resource=secrets"), "no history of its own"


def the_same_holds_after_a_restart():
    cluster.stop()
    cluster.start()
    ordinary_reads_work()
    for query in (
        f"resourceVersion={seen['old']}&resourceVersionMatch=Exact",
        f"watch=1&timeoutSeconds=1&resourceVersion={seen['before']}",
    ):
        output = run_as("tenant", "get", "--raw", f"{SECRETS}?{query}")
        assert "Expired" in output and not has_canary(output), output


def earlier_volumes_are_not_readable():
    restore = {"skiff.io/restore-from-volume": seen["data"]}
    output = run_as("tenant", "create", "-f", "-", document=claim("direct", restore))
    assert "Forbidden" in output and "persistentvolumes/history" in output, output
    run_as("tenant", "create", "-f", "-", document=claim("later"))
    for flags in [], ["--subresource=status"]:
        run_as(
            "tenant",
            "-n",
            "shop",
            "patch",
            "pvc",
            "later",
            "-p",
            json.dumps({"metadata": {"annotations": restore}}),
            *flags,
        )
    template = {"metadata": {"name": "data", "annotations": restore}, "spec": CLAIM_SPEC}
    for document in (
        pod_with(
            "ephemeral",
            "cat /data/row",
            ephemeral={"volumeClaimTemplate": {**template, "metadata": {"annotations": restore}}},
        ),
        {
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "metadata": {"name": "set", "namespace": "shop"},
            "spec": {
                "selector": {"matchLabels": {"a": "b"}},
                "volumeClaimTemplates": [template],
                "template": {"metadata": {"labels": {"a": "b"}}, "spec": busybox_pod("set")["spec"]},
            },
        },
        claim("kept", volumeName=seen["kept"]),
    ):
        output = run_as("tenant", "create", "-f", "-", document=document)
        assert output.endswith("created\n"), output

    def warned():
        return {
            e["involvedObject"]["name"]
            for e in cluster.json("-n", "shop", "get", "events")["items"]
            if e["type"] == "Warning"
        }

    wait_for("the refusals", lambda: warned() >= {"ephemeral", "set"})
    for one in cluster.json("-n", "shop", "get", "pvc")["items"]:
        assert ("skiff.io/restore-from-volume" not in one["metadata"].get("annotations", {})
            and one["status"]["phase"] != "Bound"), str(one)
    cluster.apply(
        claim("restored", restore),
        pod_with("restored", "cat /data/row", persistentVolumeClaim={"claimName": "restored"}),
    )
    wait_for(
        "an administrator's restore",
        lambda: CANARY in cluster.kubectl("-n", "shop", "logs", "restored", ok=False).stdout,
    )
    assert cluster.json("-n", "shop", "get", "pvc", "kept")["status"]["phase"] == "Pending", "the tenant got the retained volume"
    output = run_as("tenant", "-n", "shop", "label", "pvc", "restored", "a=b")
    assert "labeled" in output


def chart(namespace, name, kind="HelmChart"):
    spec = {"chart": "web", "jobImage": "local/busybox:1"} if kind == "HelmChart" else {"valuesContent": "a: b"}
    return {
        "apiVersion": "helm.cattle.io/v1",
        "kind": kind,
        "metadata": {"name": name, "namespace": namespace},
        "spec": spec,
    }


def job_is_administrator(namespace, name):
    wait_for(
        "the Job",
        lambda: cluster.kubectl("-n", namespace, "get", "job", "helm-install-" + name, ok=False).returncode == 0,
    )
    return run_as(
        f"system:serviceaccount:{namespace}:helm-{name}", "auth", "can-i", "get", "secrets", "-n", "default"
    ).startswith("yes")


def a_helm_chart_grants_nothing_to_a_tenant():
    assert "created" in run_as("tenant", "create", "-f", "-", document=chart("shop", "own")), "the tenant cannot create a HelmChart"
    cluster.apply(chart("shop", "given"))
    for name in "own", "given":
        assert not job_is_administrator("shop", name), f"the tenant can use the ServiceAccount of HelmChart {name}, which reads all Secrets"
    wait_for("an explanation", lambda: "NoDefaultPermissions" in cluster.kubectl("-n", "shop", "get", "events").stdout)
    cluster.kubectl("create", "clusterrolebinding", "helm-shop-own", "--clusterrole=view", "--user=someone")
    cluster.kubectl("-n", "shop", "delete", "helmchart", "own")
    cluster.kubectl("get", "clusterrolebinding", "helm-shop-own")


def a_helm_chart_takes_over_nothing():
    foreign = ("serviceaccount/helm-ci", "configmap/chart-content-ci")
    for name in foreign:
        cluster.kubectl("-n", "shop", "create", *name.split("/"))
    cluster.apply(chart("shop", "ci"))
    wait_for("an explanation", lambda: "ConfigMapConflict" in cluster.kubectl("-n", "shop", "get", "events").stdout)
    cluster.kubectl("-n", "shop", "delete", "helmchart", "ci")
    for item in cluster.json("-n", "shop", "get", *foreign)["items"]:
        assert "ownerReferences" not in item["metadata"], item


def writing_a_helm_chart_needs_the_permissions_of_its_job():
    cluster.apply(chart("kube-system", "system"))
    assert job_is_administrator("kube-system", "system"), "a HelmChart in kube-system lacks its permissions"
    grant("shop", "packager", "helmcharts", "helmchartconfigs")
    grant("kube-system", "packager", "helmcharts", "helmchartconfigs", "jobs")
    for namespace, existing in ("shop", "given"), ("kube-system", "system"):
        for output in (
            run_as("packager", "create", "-f", "-", document=chart(namespace, "new")),
            run_as("packager", "create", "-f", "-", document=chart(namespace, existing, "HelmChartConfig")),
            run_as(
                "packager",
                "-n",
                namespace,
                "patch",
                "helmchart",
                existing,
                "--type=merge",
                "-p",
                '{"spec": {"jobImage": "x"}}',
            ),
        ):
            assert "Forbidden" in output and "a HelmChart " in output, output


raise SystemExit(
    harness.run_steps(
        "tenants",
        [
            the_namespace_changes_hands,
            earlier_objects_are_not_readable,
            ordinary_reads_work,
            the_same_holds_after_a_restart,
            earlier_volumes_are_not_readable,
            a_helm_chart_grants_nothing_to_a_tenant,
            a_helm_chart_takes_over_nothing,
            writing_a_helm_chart_needs_the_permissions_of_its_job,
        ],
        cluster,
    )
)
