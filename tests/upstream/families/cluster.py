"""Disruption budgets, endpoints, quotas, garbage collection, nodes and namespaces."""
from scenarios import dig

from .parts import APP, ZONE, add_node, advance, alive, claim, container, create_owner, demand, evict
from .parts import finish_deletions, pod, pod_actions, report, taints, template, tolerations, workload

HOLD = "example.com/hold"


def pdb(s):
    def budget():
        return {
            "minAvailable": None,
            "maxUnavailable": None,
            s.one("minAvailable", "maxUnavailable"): s.one(0, 1, 1, 2, "30%", "50%", "100%", None),
            "selector": s.maybe({"matchLabels": APP}, 0.7) or s.one({}, None),
            "unhealthyPodEvictionPolicy": s.maybe("AlwaysAllow"),
        }

    add_node(s, "a")
    s.create("PodDisruptionBudget", "b", budget())
    kind = s.one("Deployment", "ReplicaSet", "StatefulSet", "Job")
    spec, settings = workload(), {"replicas": (2, lambda: s.randint(1, 5))}
    if kind == "Job":
        spec = {"template": template(restartPolicy="Never"), "podReplacementPolicy": "Failed", "parallelism": 3}
        settings, s.quiet = {}, 2.5
    actions = create_owner(s, kind, spec, settings)[1:]
    advance(s)
    s.walk(
        12,
        *actions,
        *pod_actions(s),
        (7, lambda: evict(s)),
        (3, lambda: s.set("PodDisruptionBudget", "b", "spec", budget())),
        (1, lambda: s.create("Pod", "bare", pod(), {"labels": APP})),
        (0.5, lambda: s.create("PodDisruptionBudget", "second", budget())),
    )


def endpoints(s):
    def port(name):
        target, protocol = s.one(8080, "web", "web", "side", "absent"), s.maybe("UDP", 0.25)
        return dict(name=name, port=ord(name), targetPort=target, protocol=protocol, appProtocol=s.maybe("h2c"))

    def add_pod():
        sidecar = container(name="s", restartPolicy="Always", ports=[{"name": "side", "containerPort": 90}])
        spec = pod(
            nodeName=s.one("NS-a", "NS-b"),
            hostname=s.maybe("h", 0.5),
            subdomain=s.one("w", "other", None),
            containers=[container(ports=s.maybe([{"name": "web", "containerPort": s.one(80, 81)}], 0.8))],
            initContainers=s.maybe([sidecar]),
        )
        s.create("Pod", f"p{next(s.serial)}", spec, {"labels": APP})

    def subset(number):
        addresses = [{"ip": ip} for ip in s.some(["10.8.0.1", "10.8.0.2", "fd00::1"])]
        return {s.one("addresses", "notReadyAddresses"): addresses, "ports": [{"name": "p", "port": number}]}

    def write_by_hand():
        if s.get("Service", "w") and not s.get("Service", "w", "spec.selector"):
            if not s.get("Endpoints", "w"):
                s.create("Endpoints", "w")
            s.set("Endpoints", "w", "subsets", [subset(number) for number in s.some([1, 2])])

    add_node(s, "a", {ZONE: "one"})
    add_node(s, "b", s.one({ZONE: "two"}, {}))
    for _ in range(3):
        add_pod()
    s.quiet = 2.5  # a changed EndpointSlice is repaired after a second
    settings = {
        "ports": (2, lambda: [port(name) for name in s.some("pq")]),
        "selector": (2, lambda: s.one(APP, APP, APP, {"app": "b"}, None)),
        "publishNotReadyAddresses": (1.5, lambda: s.chance(0.3)),
        "trafficDistribution": (1.5, lambda: s.one(None, None, "PreferClose", "PreferSameNode")),
    }
    actions = create_owner(s, "Service", {"clusterIP": s.maybe("None")}, settings)
    advance(s)
    s.walk(
        14,
        *actions,
        *pod_actions(s),
        (2, add_pod),
        (4, write_by_hand),
        (1, lambda: s.set("Pod", s.any("Pod"), "metadata.labels.app", s.choice("ab"))),
        (1, lambda: s.set("Service", "w", "metadata.labels.team", s.one("x", None))),
        (1, lambda: s.delete(kind := s.one("Endpoints", "EndpointSlice"), s.any(kind))),
    )


def quota(s):
    compute = {"pods": "3", "cpu": "2", "requests.memory": "2Gi", "limits.cpu": "3", "count/pods": "4"}
    others = {
        "services": "2",
        "services.nodeports": "2",
        "services.loadbalancers": "1",
        "count/replicasets.apps": "1",
        "persistentvolumeclaims": "2",
        "requests.storage": "4Gi",
        "NS-c.storageclass.storage.k8s.io/requests.storage": "3Gi",
    }
    types = "ClusterIP", "NodePort", "LoadBalancer"
    kinds = "Pod", "Pod", "Service", "ReplicaSet", "PersistentVolumeClaim"

    def add_quota():
        scope = s.maybe(s.one("BestEffort", "NotBestEffort", "Terminating", "NotTerminating", "PriorityClass"), 0.6)
        hard = dict(s.some(list(compute.items()), 3) + s.sample(list(others.items()), 0 if scope else 4))
        match = {"scopeName": scope, "operator": "Exists"}
        if scope == "PriorityClass":
            match.update(operator=s.one("In", "NotIn"), values=["p1"])
        if scope == "BestEffort":
            hard = {"pods": "1"}
        spec = {"hard": hard, "scopeSelector": scope and {"matchExpressions": [match]}}
        s.create("ResourceQuota", s.choice("qr"), spec)

    def add(kind, spec):
        s.create(kind, f"o{next(s.serial)}", spec)

    def ports():
        return [{"name": name, "port": ord(name)} for name in s.some("pq")]

    add_node(s, "a")
    add_quota()
    s.walk(
        16,
        (1.5, add_quota),
        (7, lambda: add("Pod", pod(**demand(s), activeDeadlineSeconds=s.maybe(9999), priorityClassName=s.maybe("p1")))),
        (2, lambda: report(s, s.any("Pod", alive), s.one("ready", "Succeeded"))),
        (1, lambda: s.set("Pod", s.any("Pod"), "spec.activeDeadlineSeconds", 999)),
        (2, lambda: add("Service", {"type": s.choice(types), "ports": ports()})),
        (1, lambda: s.set("Service", s.any("Service"), "spec.type", s.choice(types))),
        (1, lambda: add("ReplicaSet", {**workload(), "replicas": 0})),
        (2, lambda: add("PersistentVolumeClaim", claim(s.one("1500M", "3Gi"), storageClassName=s.one("NS-c", "")))),
        (4, lambda: s.delete(kind := s.choice(kinds), s.any(kind), grace=s.one(0, None))),
    )


def held(one):
    return HOLD in (dig(one, "metadata.finalizers") or [])


def release(s, kind, name):
    s.set(kind, name, "metadata", {"$deleteFromPrimitiveList/finalizers": [HOLD]}, "strategic")


def gc(s):
    def owners():
        names = {s.maybe(s.any("ConfigMap"), 0.93) or "gone" for _ in range(s.one(0, 1, 1, 1, 2, 2))}
        return [
            dict(apiVersion="v1", kind="ConfigMap", name=name, uid="uid:" + name, blockOwnerDeletion=s.chance(0.6))
            for name in sorted(names)
        ]

    def add():
        s.create("ConfigMap", f"o{next(s.serial)}", None, {"ownerReferences": owners(), "finalizers": s.maybe([HOLD])})

    s.create("ConfigMap", "root")
    for _ in range(6):
        add()
    s.walk(
        10,
        (2, add),
        (2, lambda: release(s, "ConfigMap", s.any("ConfigMap", held))),
        (4, lambda: s.delete("ConfigMap", s.any("ConfigMap"), s.maybe("Foreground", 0.5) or s.maybe("Orphan", 0.5))),
        (2, lambda: s.set("ConfigMap", s.any("ConfigMap"), "metadata.ownerReferences", owners())),
    )


def nodes(s):
    def add_pod():
        key, seconds = s.one("t", "u", "node.kubernetes.io/not-ready"), s.one(0, -1, 9999)
        timed = {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds}
        tolerated = (s.maybe([timed], 0.5) or []) + (s.maybe(tolerations(s), 0.8) or [])
        # In place of the default of five minutes, which could pass while the scenario waits for the restart.
        tolerated.append({**timed, "key": "node.kubernetes.io/not-ready", "tolerationSeconds": 9998})
        s.create("Pod", f"p{next(s.serial)}", pod(tolerations=tolerated))

    def taint():
        own = [{**one, "timeAdded": None} for one in s.get("Node", "NS-a", "spec.taints") or [] if "/" in one["key"]]
        s.set("Node", "NS-a", "spec.taints", own + (s.maybe(taints(s), 0.7) or []))

    def toggle_condition():
        kind = s.one("Ready", "Ready", "MemoryPressure", "DiskPressure", "PIDPressure", "NetworkUnavailable")
        true = [one["type"] for one in s.get("Node", "NS-a", "status.conditions") if one["status"] == "True"]
        now = f"ago:{100 - len(s.steps)}"
        new = {"type": kind, "status": str(kind not in true), "lastHeartbeatTime": now, "lastTransitionTime": now}
        # Readiness is subject to the monitor's period and the eviction rate.
        s.set("Node", "NS-a", "status.conditions", [new], "strategic", quiet=12 if kind == "Ready" else 0)

    for name in "ab":
        add_node(s, name, {ZONE: "NS"})
    for _ in range(3):
        add_pod()
    advance(s)
    s.walk(
        10,
        (3, add_pod),
        (4, taint),
        (3, toggle_condition),
        (2, lambda: advance(s)),
        (1, lambda: s.set("Node", "NS-a", "spec.unschedulable", s.chance(0.6))),
    )


def namespace(s):
    specs = {
        "Pod": pod(terminationGracePeriodSeconds=14),
        "ConfigMap": None,
        "Service": {"ports": [{"port": 80}]},
        "PersistentVolumeClaim": claim(storageClassName=""),
        "ReplicaSet": {**workload(), "replicas": 0},
    }

    def add():
        kind = s.choice(list(specs))
        s.create(kind, f"o{next(s.serial)}", specs[kind], {"finalizers": s.maybe([HOLD], 0.25)})

    add_node(s, "a")
    s.walk(5, (6, add), (1, lambda: advance(s)), (1, lambda: s.set("Namespace", "NS", "metadata.finalizers", [HOLD])))
    # While pods remain, upstream reports a failure and backs off for up to a minute.
    s.retry_delay = lambda: 65 if "DeletionFailed" in str(s.get("Namespace", "NS")) and not s.all("Pod") else 12
    s.delete("Namespace", "NS")
    s.create("ConfigMap", "late")
    finish_deletions(s)
    for kind in *specs, "Namespace":
        for name in s.all(kind, held):
            release(s, kind, name)


FAMILIES = pdb, endpoints, quota, gc, nodes, namespace
