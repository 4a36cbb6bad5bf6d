"""More pairs for products.py: one large input that a controller or the kubelet uses once for each of many small ones."""
import base64
import json

from manifests import demo_pod, manifest
from products import NEVER_STARTS, containers, idle_workload, keys, product, remote_pod

LONG_KEY = ".".join(["a" * 61] * 4) + "/" + "a" * 63


def values(n, width=0):
    return [f"{i:0{width}x}" for i in range(n)]


def selecting(workload, *expressions):
    workload["spec"]["selector"]["matchExpressions"] = [
        {"key": key, "operator": operator, "values": items} for key, operator, items in expressions
    ]
    return workload


def claim(name, metadata=None, **spec):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}, **spec}
    return manifest("PersistentVolumeClaim", name, metadata=metadata, spec=spec)


def stateful_set(replicas, templates, **policy):
    workload = idle_workload("StatefulSet", "s", "s")
    workload["spec"] |= {
        "replicas": replicas,
        "podManagementPolicy": "Parallel",
        "persistentVolumeClaimRetentionPolicy": policy or {"whenDeleted": "Delete"},
        "volumeClaimTemplates": templates,
    }
    return workload


@product(100)
def repeated_claim_templates_and_claims(n):
    yield from (claim(f"d-s-{i}", {"annotations": {"a": "x" * 300 * n}}, storageClassName="") for i in range(4))
    yield stateful_set(4, [claim("d")] * n)


@product(3)
def large_claims_and_ordinals(n):
    yield from (claim(f"d-s-{i}", {"annotations": {"a": "x" * 250_000}}, storageClassName="") for i in range(n))
    yield stateful_set(2**31 - 1, [claim("d", storageClassName="")])


@product(25)
def autoscalers_and_their_selector(n):
    yield remote_pod(0, {"app": "scaled"})
    workload = selecting(idle_workload("ReplicaSet", "r", "scaled"), ("x", "NotIn", values(80 * n, 63)))
    yield {**workload, "spec": {**workload["spec"], "replicas": 1}}
    spec = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "r"}, "maxReplicas": 2}
    yield from (manifest("HorizontalPodAutoscaler", f"h{i}", "autoscaling/v2", spec=spec) for i in range(n))


@product(25_000)
def selector_key_and_values(n):
    for i in range(3):
        workload = selecting(idle_workload("Deployment", f"d{i}", "a"), (LONG_KEY, "In", values(n)))
        del workload["spec"]["selector"]["matchLabels"]
        workload["spec"]["template"]["metadata"]["labels"][LONG_KEY] = "0"
        yield workload


@product(6)
def adopters_and_large_orphans(n):
    for i in range(n):
        orphan = idle_workload("ReplicaSet", f"r{i}", "adopted")
        orphan["spec"]["template"]["spec"]["containers"][0]["args"] = ["x" * 2_500_000]
        yield orphan
    for i in range(4):
        adopter = idle_workload("Deployment", f"d{i}", "adopted")
        yield {**adopter, "spec": {**adopter["spec"], "paused": True}}


@product(150)
def template_and_old_replica_sets(n):
    yield from (idle_workload("ReplicaSet", f"r{i}", "old") for i in range(n))
    workload = idle_workload("Deployment", "d", "old")
    workload["spec"] |= {"paused": True, "revisionHistoryLimit": 100_000}
    workload["spec"]["template"]["spec"]["containers"][0]["args"] = values(125 * n)
    yield workload


@product(25)
def selector_values_and_orphans(n):
    for i in range(20):
        workload = idle_workload("Deployment", f"d{i}", "a")
        workload["spec"]["template"]["metadata"]["labels"]["y"] = ""
        yield selecting(workload, ("x", "NotIn", values(750 * n)), ("y", "Exists", []))
    yield from (idle_workload("ReplicaSet", f"r{i}", "a") for i in range(n))


@product(800)
def orphans_and_one_selector(n):
    yield from (idle_workload("ReplicaSet", f"r{i}", "b") for i in range(n))
    workload = selecting(idle_workload("Deployment", "d", "c"), ("app", "In", ["a"] * 25 * n + ["c"]))
    del workload["spec"]["selector"]["matchLabels"]
    yield workload


@product(50)
def mounts_and_their_depth(n):
    mounts = [{"name": "v", "mountPath": f"/{i:03500}" + "/a" * (n * 5 // 8)} for i in range(n)]
    yield demo_pod("p", {"volumeMounts": mounts}, volumes=[{"name": "v", "emptyDir": {}}])


@product(15)
def probes_and_substitutions(n):
    """The image has no shell, so the probes fail."""
    probe = {"exec": {"command": ["sh", *["$(A)" * 12] * (n // 8)]}, "periodSeconds": 1}
    fields = {"image": "skiff/demo", "env": [{"name": "A", "value": "x" * 10_000}], "readinessProbe": probe}
    yield demo_pod(
        "p", containers=[{"name": f"c{i}", "args": [f"--port={10_000 + i}"], **fields} for i in range(n // 8)]
    )


def pull_secret(name, auths):
    data = {".dockerconfigjson": base64.b64encode(json.dumps({"auths": auths}, separators=",:").encode()).decode()}
    return manifest("Secret", name, type="kubernetes.io/dockerconfigjson", data=data)


@product(100)
def pull_error_and_containers(n):
    yield pull_secret("s", {"a" * 900 * n: {"auth": "eA=="}})
    pulled = containers(n, image="x.invalid/a", imagePullPolicy="IfNotPresent")
    yield demo_pod("p", containers=pulled, imagePullSecrets=[{"name": "s"}])


@product(9000)
def pull_secrets_and_pods(n):
    yield from (pull_secret(f"s{i}", dict.fromkeys(values(n), {})) for i in range(8))
    secrets = [{"name": f"s{i}"} for i in range(8)]
    yield from (demo_pod(f"p{i}", {"image": "x.invalid/a"}, imagePullSecrets=secrets) for i in range(8))


@product(20)
def groups_and_containers(n):
    ending = containers(n, image="skiff/demo", args=["--help"])
    yield demo_pod(
        "p", containers=ending, restartPolicy="Never", securityContext={"supplementalGroups": [1] * 1500 * n}
    )


@product(2500)
def mounts_and_substitutions(n):
    mounts = [{"name": "v", "mountPath": f"/{key}", "subPathExpr": "$(A)"} for key in keys(n)]
    container = {"env": [{"name": "A", "value": "a" * 4000}], "volumeMounts": mounts}
    yield from (demo_pod(f"p{i}", container, volumes=[{"name": "v", "emptyDir": {}}]) for i in range(4))


def pod_with_claims(names):
    volumes = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in names]
    return demo_pod("p", NEVER_STARTS, volumes=volumes)


@product(10_000)
def access_modes_of_claim_and_volume(n):
    yield claim("c", accessModes=["ReadWriteOnce"] * n + ["ReadWriteMany"] * n)
    yield pod_with_claims(["c"])


@product(100)
def pod_and_large_claims(n):
    yield from (claim(name, {"annotations": {"a": "x" * 250_000}}) for name in keys(n))
    yield pod_with_claims(keys(n))


@product(100)
def new_resource_claims_and_large_pods(n):
    term = {"labelSelector": {"matchExpressions": [{"key": "x", "operator": "NotIn", "values": values(180 * n)}]}}
    affinity = {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{**term, "topologyKey": "x"}]}}
    claims = [{"name": name, "resourceClaimName": name} for name in keys(n)]
    yield from (demo_pod(f"p{i}", affinity=affinity, resourceClaims=claims) for i in range(4))
    yield from (manifest("ResourceClaim", name, "resource.k8s.io/v1", spec={}) for name in keys(n))
