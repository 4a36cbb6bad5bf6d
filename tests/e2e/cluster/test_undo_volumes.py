"""`skiff undo` restores deleted namespaces and PVCs with their data, or says beforehand that it cannot."""
import json

import harness
from harness import Cluster, busybox_pod, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
cluster.flags = cluster.flags_to_retain_volumes()
RELEASED = cluster.data / "storage" / ".released"
CLAIM_SPEC = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
MOUNT = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}


def skiff(*args, ok=True):
    return cluster.skiff_command(*args, "--data-dir", str(cluster.data), ok=ok)


def claim(name, namespace, **metadata):
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "spec": CLAIM_SPEC,
        "metadata": {"name": name, "namespace": namespace, **metadata},
    }


def user_of(name, namespace):
    return busybox_pod(
        name,
        container=MOUNT,
        namespace=namespace,
        volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
    )


def shell(namespace, pod, script):
    wait_for(
        f"pod {pod}",
        lambda: cluster.kubectl("-n", namespace, "exec", pod, "--", "true", ok=False).returncode == 0,
        60,
        0.3,
    )
    return cluster.kubectl("-n", namespace, "exec", pod, "--", "sh", "-c", script).stdout.strip()


def volume_of(name):
    return cluster.json("-n", "app", "get", "pvc", name)["spec"]["volumeName"]


def an_application_has_data():
    cluster.start()
    cluster.import_busybox()
    cluster.apply(
        {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": "widgets.test.example"},
            "spec": {
                "group": "test.example",
                "scope": "Namespaced",
                "names": {"plural": "widgets", "kind": "Widget"},
                "versions": [
                    {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
                ],
            },
        }
    )
    cluster.kubectl("wait", "--for=condition=Established", "crd/widgets.test.example")
    cluster.kubectl("create", "namespace", "app")
    wait_for(
        "the ServiceAccount", lambda: cluster.kubectl("-n", "app", "get", "sa", "default", ok=False).returncode == 0
    )
    cluster.apply(
        claim("files", "app"),
        user_of("files", "app"),
        claim("kept", "app"),
        user_of("kept", "app"),
        {"apiVersion": "test.example/v1", "kind": "Widget", "metadata": {"name": "w", "namespace": "app"}},
        {
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "metadata": {"name": "db", "namespace": "app"},
            "spec": {
                "selector": {"matchLabels": {"app": "db"}},
                "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": CLAIM_SPEC}],
                "template": {"metadata": {"labels": {"app": "db"}}, "spec": busybox_pod("db", container=MOUNT)["spec"]},
            },
        },
    )
    for pod in ("files", "kept", "db-0"):
        shell("app", pod, f"echo {pod} > /data/row")
    cluster.kubectl(
        "patch", "pv", volume_of("kept"), "-p", json.dumps({"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    )


def a_namespace_comes_back_with_its_data():
    for _ in range(2):  # the second time, the volumes are restored ones
        cluster.kubectl("delete", "namespace", "app", "--timeout=60s")
        history = skiff("history", "-n", "app").stdout
        assert "requested the deletion of namespace/app" in history and "system:serviceaccount" not in history, history
        assert skiff("undo", "namespace", "app", "--dry-run").stdout.count("with its data") == 3, "the dry run does not mention the data"
        assert cluster.kubectl("get", "namespace", "app", ok=False).returncode != 0, "the dry run created the namespace"
        skiff("undo", "namespace", "app")
        for pod in ("files", "kept", "db-0"):
            assert shell("app", pod, "cat /data/row") == pod, f"{pod} has lost its data"
        cluster.kubectl("-n", "app", "get", "widget", "w")


def revision():
    return str(json.loads(cluster.kubectl("get", "--raw", "/skiff/v1/store").stdout)["revision"])


def a_recreated_namespace_is_not_taken_for_the_old_one():
    cluster.kubectl("-n", "app", "create", "job", "once", "--image=local/busybox:1", "--", "true")
    cluster.kubectl("-n", "app", "wait", "--for=condition=Complete", "job/once")
    cluster.kubectl("-n", "app", "create", "service", "nodeport", "web", "--tcp=80", "--node-port=30080")
    before = revision()
    cluster.kubectl("delete", "namespace", "app", "--timeout=60s")
    cluster.kubectl("create", "service", "nodeport", "rival", "--tcp=80", "--node-port=30080")
    cluster.kubectl("create", "namespace", "app")
    cluster.apply(claim("files", "app"))
    for args in (["-n", "app"], ["-n", "app", "pvc/files"]):
        refused = skiff("undo", *args, "--to-revision", before, ok=False)
        assert "persistentvolumeclaim/files cannot be restored" in refused.stderr, refused.stdout + refused.stderr
    advised = skiff("undo", "namespace", "app", ok=False).stderr.split()[-2:]
    cluster.kubectl("delete", "namespace", "app", "--timeout=60s")
    output = skiff("undo", "namespace", "app", *advised).stdout
    assert "job.batch/once is not recreated" in output and "service/web recreated" in output, output
    assert shell("app", "files", "cat /data/row") == "files", "the claim has lost its data"


def deleting_a_claim_is_confirmed():
    cluster.kubectl("create", "namespace", "asking")
    before = revision()
    cluster.apply(claim("newer", "asking"))
    undo = [cluster.skiff, "undo", "-n", "asking", "--to-revision", before, "--data-dir", cluster.data]
    code, output = harness.on_terminal(undo, "\n")
    assert code == 1 and "persistentvolumeclaim/newer" in output and "[y/N]" in output, output
    assert "deletionTimestamp" not in cluster.json("-n", "asking", "get", "pvc", "newer")["metadata"], "it was deleted"
    code, output = harness.on_terminal(undo, "y\n")
    assert code == 0 and "persistentvolumeclaim/newer deleted" in output, output


def an_incomplete_undo_is_refused():
    cluster.kubectl("-n", "app", "create", "configmap", "sealed", "--from-literal=a=1")
    before = revision()
    cluster.kubectl("-n", "app", "patch", "configmap", "sealed", "-p", '{"data": {"a": "2"}, "immutable": true}')
    cluster.kubectl("-n", "app", "label", "widget", "w", "a=b")
    assert "widget.test.example/w" in skiff("history", "-n", "app").stdout, "the history lacks custom resources"
    skiff("undo", "widget", "w", "-n", "app")
    assert "skiff-undo" in skiff("history", "widget", "w", "-n", "app").stdout, "a custom resource has no history"
    cluster.kubectl("delete", "crd", "widgets.test.example")
    cluster.kubectl("-n", "app", "delete", "service", "web")
    refused = skiff("undo", "-n", "app", "--to-revision", before, ok=False).stderr
    assert "configmap/sealed" in refused and "skiff undo crd widgets.test.example" in refused, refused
    assert cluster.kubectl("-n", "app", "get", "service", "web", ok=False).returncode != 0, "the refused undo changed something"
    skiff("undo", "crd", "widgets.test.example")
    cluster.kubectl("wait", "--for=condition=Established", "crd/widgets.test.example")
    skiff("undo", "-n", "app", "--to-revision", before, "--partial", ok=False)
    cluster.kubectl("-n", "app", "get", "service/web", "widget/w")


def admission_runs_before_any_change():
    def policy(name, resource, expression, reason):
        meta = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": name}}
        rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": [resource]}
        cluster.apply(
            {
                **meta,
                "kind": "ValidatingAdmissionPolicy",
                "spec": {
                    "matchConstraints": {
                        "resourceRules": [rule],
                        "namespaceSelector": {"matchLabels": {"tier": "strict"}},
                    },
                    "validations": [{"expression": expression, "reason": reason}],
                },
            },
            {
                **meta,
                "kind": "ValidatingAdmissionPolicyBinding",
                "spec": {"policyName": name, "validationActions": ["Deny"]},
            },
        )

    for line in (
        "create namespace team",
        "label namespace team tier=strict",
        "-n team create serviceaccount worker",
        "-n team create configmap old",
        "-n team create configmap fine",
        "-n team create secret generic token",
        "-n team create quota lowered --hard=secrets=0",
        "-n team create role reader --verb=get --resource=pods",
        "-n team create rolebinding reader --role=reader --user=jane",
    ):
        cluster.kubectl(*line.split())
    cluster.apply(busybox_pod("bare", namespace="team", serviceAccountName="worker"))
    cluster.kubectl("label", "namespace", "team", "pod-security.kubernetes.io/enforce=restricted")
    policy(
        "no-old", "configmaps", "object.metadata.name != 'old' || namespaceObject.metadata.name != 'team'", "Forbidden"
    )
    before = revision()
    cluster.kubectl("-n", "team", "delete", "configmap", "old", "fine")
    refused = skiff("undo", "-n", "team", "--to-revision", before, ok=False).stderr
    assert "configmap/old" in refused and "Nothing was changed" in refused, refused
    cluster.kubectl("delete", "namespace", "team", "--timeout=60s")
    cluster.stop()  # the earlier revisions are now only on disk
    cluster.start()
    for flags in ([], ["--dry-run"]):
        done = skiff("undo", "namespace", "team", "--to-revision", before, *flags, ok=False)
        named = sorted(
            line.removeprefix("error: ").split(":")[0] for line in done.stderr.splitlines() if "forbidden" in line
        )
        assert done.returncode == 1 and named == ["configmap/old", "pod/bare"] and "PodSecurity" in done.stderr, done.stderr
        assert cluster.kubectl("get", "namespace", "team", ok=False).returncode != 0, "the refused undo changed something"
    real = cluster.kubectl("-n", "team", "create", "configmap", "x", f"--field-manager=skiff-undo@{before}", ok=False)
    assert 'namespaces "team" not found' in real.stderr, "an object was created without its namespace"
    assert "2 failed" in skiff("undo", "namespace", "team", "--to-revision", before, "--partial", ok=False).stdout, "others failed too"
    cluster.kubectl("-n", "team", "get", "configmap/fine", "secret/token", "quota/lowered", "rolebinding/reader")


def another_namespace_cannot_take_the_data():
    volume = volume_of("files")
    cluster.kubectl("-n", "app", "delete", "pod/files", "pvc/files")
    wait_for("the retained data", (RELEASED / f"app_{volume}").exists)
    cluster.apply(
        claim("thief", "default", annotations={"skiff.io/restore-from-volume": volume}), user_of("thief", "default")
    )
    wait_for("a refusal", lambda: "does not retain its data" in cluster.kubectl("get", "events").stdout)
    cluster.kubectl("delete", "pod/thief", "pvc/thief")
    skiff("undo", "pvc", "files", "-n", "app")
    cluster.apply(user_of("files", "app"))
    assert shell("app", "files", "cat /data/row") == "files", "the claim has lost its data"


def lost_data_is_reported_before_anything_is_done():
    cluster.stop()
    cluster.flags = ["--deleted-volume-retention", "0"]
    cluster.start()
    cluster.kubectl("delete", "namespace", "app", "--timeout=60s")
    refused = skiff("undo", "namespace", "app", ok=False)
    assert refused.returncode == 1 and "persistentvolumeclaim/data-db-0 cannot be restored" in refused.stderr, refused.stderr
    assert cluster.kubectl("get", "namespace", "app", ok=False).returncode != 0, "the refused undo changed something"
    assert "cannot be restored" in skiff("undo", "namespace", "app", "--dry-run").stdout, "the dry run does not warn"
    skiff("undo", "namespace", "app", "--allow-empty-volumes")
    assert shell("app", "db-0", "ls /data; echo new > /data/row") == "", "the volume is not empty"


def disk_pressure_removes_retained_data():
    cluster.stop()
    cluster.flags = cluster.flags_to_retain_volumes()
    cluster.start()
    cluster.apply(claim("live", "default"), user_of("live", "default"))
    shell("default", "live", "true")
    referenced = RELEASED / f"default_{cluster.json('get', 'pvc', 'live')['spec']['volumeName']}"
    referenced.mkdir()
    cluster.kubectl("delete", "namespace", "app", "--timeout=60s")
    wait_for("retained data", lambda: list(RELEASED.glob("app_*/row")))
    cluster.stop()
    config = cluster.data / "kubelet.yaml"
    config.write_text("kind: KubeletConfiguration\nevictionHard: {nodefs.available: 99.9%}\n")
    cluster.flags = ["--kubelet-config", str(config)]
    cluster.start()
    wait_for("its removal", lambda: not list(RELEASED.glob("app_*")))
    wait_for("the pressure", lambda: "KubeletHasDiskPressure" in cluster.kubectl("get", "nodes", "-o", "json").stdout)
    assert list(RELEASED.iterdir()) == [referenced], "only data that a PersistentVolume names must be left"


raise SystemExit(
    harness.run_steps(
        "undo_volumes",
        [
            an_application_has_data,
            a_namespace_comes_back_with_its_data,
            a_recreated_namespace_is_not_taken_for_the_old_one,
            deleting_a_claim_is_confirmed,
            an_incomplete_undo_is_refused,
            admission_runs_before_any_change,
            another_namespace_cannot_take_the_data,
            lost_data_is_reported_before_anything_is_done,
            disk_pressure_removes_retained_data,
        ],
        cluster,
    )
)
