"""Every kind of owner is deleted in every cascade mode, with pods that own a PVC and a ResourceClaim: no finalizers deadlock."""
import json

import pytest

import images
from common import wait_equal
from manifests import manifest
from nodes import Server

IMAGE = "busybox:e2e"
KINDS = "pod rc replicaset deployment statefulset daemonset job cronjob service pvc resourceclaim controllerrevision endpointslice"
PVC = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
POD = {
    "terminationGracePeriodSeconds": 1,
    "containers": [{"name": "main", "image": IMAGE}],
    "volumes": [{"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": PVC}}}],
    "resourceClaims": [{"name": "r", "resourceClaimTemplateName": "resourceclaimtemplate"}],
}


def workload(name):
    return {
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": POD},
    }


JOB = {"template": {"spec": {**POD, "restartPolicy": "Never"}}}
OBJECTS = [
    ("resource.k8s.io/v1", "ResourceClaimTemplate", {"spec": {"devices": {}}}),
    ("v1", "Pod", POD),
    ("v1", "ReplicationController", {**workload("rc"), "selector": {"app": "rc"}}),
    ("v1", "Service", {"selector": {"app": "rc"}, "ports": [{"port": 80}]}),
    *(("apps/v1", kind, workload(kind)) for kind in ("ReplicaSet", "Deployment", "DaemonSet")),
    (
        "apps/v1",
        "StatefulSet",
        {
            **workload("sts"),
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": PVC}],
            "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"},
        },
    ),
    ("batch/v1", "Job", JOB),
    ("batch/v1", "CronJob", {"schedule": "@yearly", "suspend": True, "jobTemplate": {"spec": JOB}}),
]


@pytest.fixture(scope="module")
def server():
    server = Server()
    (server.data / "preload").mkdir()
    images.docker_archive(server.data / "preload/busybox.tar", IMAGE, ["sleep", "1000"])
    return server.start()


@pytest.mark.parametrize(
    "policy, namespace_policy", [("Foreground", "Orphan"), ("Background", "Background"), ("Orphan", "Foreground")]
)
def test_owners_and_then_their_namespace_are_deleted(server, api, policy, namespace_policy):
    api.create(*(manifest(kind, kind.lower(), version, spec=spec) for version, kind, spec in OBJECTS))
    server.kubectl("create", "-n", api.namespace, "job", "manual", "--from=cronjob/cronjob")
    api.wait_list("pod", lambda pods: len(pods) == 8, fieldSelector="status.phase=Running")
    for _, kind, _ in OBJECTS:
        api.delete(kind, kind.lower(), propagationPolicy=policy, wait=False)
    for _, kind, _ in OBJECTS:
        api.wait_gone(kind, kind.lower())
    if policy == "Orphan":
        assert (len(api.names("pod")), len(api.names("pvc"))) == (7, 9)
    else:
        for kind in KINDS.split():
            api.wait_list(kind, lambda dependents: not dependents)
    api.delete("namespace", api.namespace, propagationPolicy=namespace_policy)
    wait_equal(lambda: api.names("pv"), [])


def test_kubectl_deletes_a_manifest_that_starts_with_its_namespace(server):
    contents = (manifest("ConfigMap", f"c{i}", metadata={"namespace": "bundle"}) for i in range(20))
    objects = manifest("Namespace", "bundle"), *contents
    server.api.create(*objects)
    server.kubectl("delete", "--wait=false", "-f", "-", input="".join(map(json.dumps, objects)))
