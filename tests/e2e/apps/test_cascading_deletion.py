"""Every kind of owner is deleted in every cascade mode, with pods that own a PVC and a ResourceClaim: no finalizers deadlock."""
import json
import sys

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
IMAGE = "busybox:e2e"


def start_server():
    (cluster.data / "preload").mkdir()
    harness.docker_archive(cluster.data / "preload" / "busybox.tar", IMAGE, ["sleep", "1000"])
    cluster.start()
    cluster.wait_for_node()


MODES = ("foreground", "background", "orphan")
ALL = "pod,rc,replicaset,deployment,statefulset,daemonset,job,cronjob,service,pvc,resourceclaim,controllerrevision,endpointslice"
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


def names(namespace, *query):
    return cluster.kubectl("get", "-n", namespace, *query, "-o", "name").stdout.split()


def create_owners():
    for mode in MODES:
        cluster.kubectl("create", "namespace", mode)
        cluster.kubectl(
            "create",
            "-n",
            mode,
            "-f",
            "-",
            stdin="\n".join(
                json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": kind.lower()}, "spec": spec})
                for version, kind, spec in OBJECTS
            ),
        )
        cluster.kubectl("create", "-n", mode, "job", "manual", "--from=cronjob/cronjob")
    for mode in MODES:
        wait_for(
            f"running pods in {mode}", lambda: len(names(mode, "pod", "--field-selector=status.phase=Running")) == 8, 90
        )


def delete_owners():
    for mode in MODES:
        cluster.kubectl(
            "delete",
            "-n",
            mode,
            *(f"{kind}/{kind}".lower() for _, kind, _ in OBJECTS),
            f"--cascade={mode}",
            "--timeout=60s",
        )
    for mode in ("foreground", "background"):
        wait_for(f"no dependents in {mode}", lambda: not names(mode, ALL), 60)
    assert len(names("orphan", "pod")) == 7 and len(names("orphan", "pvc")) == 9, f"wrong orphans: {names('orphan', ALL)}"


def delete_a_manifest_that_starts_with_its_namespace():
    objects = [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "bundle"}},
        *(
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"c{i}", "namespace": "bundle"}}
            for i in range(20)
        ),
    ]
    cluster.apply(*objects)
    cluster.kubectl("delete", "--wait=false", "-f", "-", stdin="".join(map(json.dumps, objects)))


def delete_namespaces():
    for namespace, mode in zip(MODES, reversed(MODES)):
        cluster.kubectl("delete", "namespace", namespace, f"--cascade={mode}", "--wait=false")
    wait_for("no namespaces", lambda: not cluster.kubectl("get", "namespaces", *MODES, "--ignore-not-found").stdout, 90)
    wait_for("no PersistentVolumes", lambda: not names("default", "pv"))


sys.exit(
    harness.run_steps(
        "cascading_deletion",
        [
            start_server,
            create_owners,
            delete_owners,
            delete_a_manifest_that_starts_with_its_namespace,
            delete_namespaces,
        ],
        cluster,
    )
)
