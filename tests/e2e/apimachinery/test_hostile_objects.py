"""Small inputs that ask for huge amounts of work: a server with limited memory and CPU time keeps serving, and restarts.

With arguments: only the named steps."""
import resource
import sys

import harness
from harness import check, wait_for
from memory_cgroup import limit_memory
from rest import RestCluster

harness.fetch_kubectl()
harness.enter_namespace()
cluster = RestCluster(users=["owner"])
cluster.flags[1] = "dns,ingress"  # the value of --disable
limit_memory(cluster, 768 << 20)
expect = cluster.expect
CORE = "/api/v1/namespaces/default/"
APPS = "/apis/apps/v1/namespaces/default/"
CONTAINER = {"name": "a", "image": "skiff/demo"}


def create(path, name, status=201, user="admin", **fields):
    return expect(status, "POST", path, {"metadata": {"name": name}, **fields}, user=user)


def workload(labels, **spec):
    pod = {"containers": [CONTAINER], "schedulerName": "none"}
    return {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}, **spec}


def wait_for_text(path, text):
    wait_for(text, lambda: text in str(expect(200, "GET", path)))


def start():
    cluster.start()
    if harness.SANITIZER:
        return harness.skip_case("not with a sanitizer: the limit on CPU time")
    resource.prlimit(cluster.process.pid, resource.RLIMIT_CPU, (20, 20))


def nested_yaml():
    body = b"spec: " + b"[" * 990 + b"1," * 1_400_000 + b"]" * 990
    status = expect(
        400,
        "POST",
        "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews",
        body,
        headers={"Content-Type": "application/yaml"},
    )
    assert "deeply nested" in status["message"]


def empty_containers():
    status = create(CORE + "pods?dryRun=All", "p", 422, spec={"containers": [{}] * 30_000})
    assert len(status["details"]["causes"]) == 256, "the error list is not capped"
    status = create(CORE + "pods?dryRun=All", "p", 413, spec={"containers": [{}] * 700_000})
    assert "100000 objects" in status["message"]


def large_maps():
    secret = create(CORE + "secrets?dryRun=All", "s", stringData={f"k{i}": "" for i in range(100_000)})
    assert len(secret["data"]) == 100_000, "keys are missing"
    create(APPS + "replicasets", "labels", spec=workload({f"k{i}": "" for i in range(30_000)}, replicas=0))


def json_patch():
    create(CORE + "configmaps", "patched")
    moves = [{"op": "move", "from": "/a", "path": "/b"}, {"op": "move", "from": "/b", "path": "/a"}] * 4900
    expect(
        413,
        "PATCH",
        CORE + "configmaps/patched",
        [{"op": "add", "path": "/a", "value": [[]] * 600_000}] + moves,
        headers={"Content-Type": "application/json-patch+json"},
    )


def role_cross_product():
    cluster.kubectl("create", "rolebinding", "owner", "--clusterrole=admin", "--user=owner")
    wait_for_text("/apis/rbac.authorization.k8s.io/v1/clusterroles/admin", "'pods'")
    rule = {
        "verbs": ["get"] * 300,
        "apiGroups": [""] * 300,
        "resources": ["pods"] * 300,
        "resourceNames": [f"n{i}" for i in range(300)],
    }
    create("/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles", "wide", user="owner", rules=[rule])


def pods():
    env = [{"name": "V0", "value": "x"}] + [{"name": f"V{i + 1}", "value": f"$(V{i})" * 2} for i in range(40)]
    create(CORE + "pods", "env", spec={"containers": [{**CONTAINER, "env": env}]})
    wait_for_text(CORE + "pods/env", "CreateContainerConfigError")
    create(CORE + "configmaps", "large", data={"k": "x" * 1_000_000})
    volume = {
        "name": "v",
        "configMap": {"name": "large", "items": [{"key": "k", "path": f"p{i}"} for i in range(3000)]},
    }
    container = {**CONTAINER, "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    create(CORE + "pods", "items", spec={"containers": [container], "volumes": [volume]})
    wait_for_text(CORE + "events", "exceed 64 MiB")


def large_environments():
    """Each container's environment is 4 MiB, and within its own limit."""
    env = [{"name": f"V{i + 1}", "value": "$(V0)"} for i in range(64)]
    containers = [
        {**CONTAINER, "name": f"c{i}", "env": env, "envFrom": [{"configMapRef": {"name": "base"}}]} for i in range(6)
    ]
    create(CORE + "configmaps", "base", data={"V0": "x" * 64_000})
    create(CORE + "pods", "environments", spec={"containers": containers, "terminationGracePeriodSeconds": 0})
    wait_for_text(CORE + "pods/environments", "CreateContainerConfigError")
    expect(200, "DELETE", CORE + "pods/environments")


def large_volumes():
    """Each pod is within its own limit, but together they exceed the server's memory."""

    def pod(name, megabytes, sources):
        files = {"configMap": {"name": "shared", "items": [{"key": "k", "path": f"p{i}"} for i in range(megabytes)]}}
        container = {**CONTAINER, "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
        volume = {"name": "v", "projected": {"sources": [files, *sources]}}
        create(CORE + "pods", name, spec={"containers": [container], "volumes": [volume]})

    names = [f"volume-{i}" for i in range(16)]
    optional = [{"secret": {"name": f"s{i}", "optional": True}} for i in range(50)]
    for name in names:
        pod(name, 60, [*optional, {"secret": {"name": name}}])
    for name in names:
        wait_for_text(CORE + f"events?fieldSelector=involvedObject.name={name}", "FailedMount")
    create(CORE + "configmaps", "shared", data={"k": "x" * 1_000_000})
    for name in names:
        wait_for_text(CORE + "events", f'secret "{name}" not found')
        expect(200, "DELETE", CORE + f"pods/{name}")
    pod("complete", 2, [])
    wait_for_text(CORE + "pods/complete", "Running")
    expect(200, "DELETE", CORE + "pods/complete")
    wait_for("the deletions", lambda: "'shared'" not in str(expect(200, "GET", CORE + "pods")))


def stateful_sets():
    create(CORE + "resourcequotas", "pods", spec={"hard": {"pods": "5"}})
    wait_for_text(CORE + "resourcequotas/pods", "'used'")
    for policy in ("OrderedReady", "Parallel"):
        name = policy.lower()
        create(
            APPS + "statefulsets",
            name,
            spec=workload({"app": name}, replicas=2_000_000_000, podManagementPolicy=policy),
        )
        wait_for_text(CORE + "pods", name + "-0")


def restart():
    cluster.stop()
    start()
    create(APPS + "deployments", "after", spec=workload({"app": "after"}, replicas=0))
    wait_for_text(APPS + "deployments/after", "observedGeneration")
    assert "unexpected exception" not in cluster.log_file.read_text(), "an input caused an exception"


STEPS = [
    nested_yaml,
    empty_containers,
    large_maps,
    json_patch,
    role_cross_product,
    pods,
    large_environments,
    large_volumes,
    stateful_sets,
    restart,
]
sys.exit(
    harness.run_steps(
        "hostile_objects", [start] + [s for s in STEPS if s.__name__ in sys.argv or not sys.argv[1:]], cluster
    )
)
