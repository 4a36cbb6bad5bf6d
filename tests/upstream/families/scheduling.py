"""Where the scheduler puts one pod after another, and which pods it preempts."""
from .parts import APP, HOST, POOL, add_node, advance, demand, finish_deletions, pod, taints, tolerations

RACK = "NS/rack"  # a topology that the nodes of other scenarios are not in


def selector(s):
    return {"matchLabels": {"app": s.choice("ab")}}


def constrained_pod(s, chance):
    """Has each kind of rule with this probability."""

    def node_term():
        if s.chance(0.1):
            return {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [s.any("Node")]}]}
        racks = (RACK, "In", s.some("xyz")), (RACK, "NotIn", ["x"]), (RACK, "Exists", None)
        key, operator, values = s.one(*racks, ("rank", "Gt", ["1"]), ("rank", "Lt", ["3"]))
        return {"matchExpressions": [{"key": key, "operator": operator, "values": values}]}

    def pod_term():
        keys = {s.one("matchLabelKeys", "mismatchLabelKeys"): s.maybe(["rev"], 0.2)}
        return {"labelSelector": selector(s), "topologyKey": s.one(HOST, RACK), **keys}

    def affinity(required, key, term):
        preferred = [{"weight": s.randint(1, 100), key: term()} for _ in range(s.randint(1, 2))]
        return {
            "requiredDuringSchedulingIgnoredDuringExecution": s.maybe(required, chance / 2),
            "preferredDuringSchedulingIgnoredDuringExecution": s.maybe(preferred, chance),
        }

    def spread(key):
        hard = s.chance(0.5)
        return {
            "topologyKey": key,
            "maxSkew": s.one(1, 1, 2),
            "labelSelector": selector(s),
            "whenUnsatisfiable": "DoNotSchedule" if hard else "ScheduleAnyway",
            "minDomains": s.maybe(4) if hard else None,
            "nodeAffinityPolicy": s.maybe("Ignore") if key == RACK else None,
            "nodeTaintsPolicy": s.maybe("Honor"),
        }

    spec = pod(**demand(s), nodeName=None, nodeSelector=POOL, tolerations=s.maybe(tolerations(s)))
    spec["topologySpreadConstraints"] = s.maybe([spread(key) for key in s.some([HOST, RACK])], chance)
    terms = [node_term() for _ in range(s.randint(1, 2))]
    spec["affinity"] = {
        "nodeAffinity": affinity({"nodeSelectorTerms": terms}, "preference", node_term),
        "podAffinity": affinity([pod_term()], "podAffinityTerm", pod_term),
        "podAntiAffinity": affinity([pod_term()], "podAffinityTerm", pod_term),
    }
    port = {"containerPort": 80, "hostPort": 80, "hostIP": s.one(None, "10.0.0.1", "10.0.0.2")}
    spec["containers"][0]["ports"] = s.maybe([port], 0.15)
    return spec


def add_random_node(s, cpus, chance):
    labels = {"rank": str(s.randint(0, 4)), RACK: s.maybe(s.choice("xyz"), 0.9)}
    capacity = {"cpu": s.choice(cpus), "memory": s.one("3Gi", "4Gi", "7Gi", "16Gi"), "pods": s.one("3", "20", "20")}
    add_node(s, f"n{len(s.all('Node'))}", labels, s.maybe(taints(s), chance), **capacity)


def place(s, name, spec, make_room):
    """A pod that fits nowhere is deleted, unless make_room() helps. After a tie, it is created again on upstream's choice."""
    s.maybe_restart(0.2)
    metadata = {"labels": {"app": s.choice("ab"), "rev": s.choice("12")}}
    s.create("Pod", name, spec, metadata)
    if not s.get("Pod", name, "spec.nodeName"):
        s.quiet = 2.5  # for the scheduler's back-off
        make_room()
        s.quiet = 1
    if not (node := s.get("Pod", name, "spec.nodeName")):
        s.delete("Pod", name, grace=0)
    elif len(best := s.cluster.best_nodes(s.namespace, name)) > 1:
        s.steps[-1]["tied_nodes"] = best
        s.delete("Pod", name, grace=0)
        s.create("Pod", name, {**spec, "nodeName": node}, metadata)


def scheduling(s):
    changes = (
        lambda: add_random_node(s, "2348", 0.3),
        lambda: s.delete("Pod", s.any("Pod"), grace=0),
        lambda: s.set("Node", s.any("Node"), "spec.taints", None),
        lambda: s.set("Node", s.any("Node"), "metadata.labels", {RACK: s.choice("xyz")}),
        lambda: s.set("Pod", s.any("Pod"), "metadata.labels.app", s.choice("ab")),
    )
    for _ in range(s.randint(3, 5)):
        add_random_node(s, "2348", 0.3)
    if s.chance(0.3):  # for the default spreading
        s.create("Service", "w", {"selector": APP, "type": "ExternalName", "externalName": "example.com"})
    for number in range(14):
        place(s, f"p{number}", constrained_pod(s, 0.3), s.choice(changes))


def preemption(s):
    for _ in range(s.randint(2, 3)):
        add_random_node(s, ["1500m", "2", "3"], 0.1)
    if s.chance(0.5):
        s.create("PodDisruptionBudget", "b", {"selector": selector(s), "minAvailable": s.one(1, 9)})
    for number in range(14):
        spec = {**constrained_pod(s, 0.1), "priorityClassName": f"p{number // 5 + s.randint(0, 1)}"}
        place(s, f"p{number}", spec, lambda: finish_deletions(s))
        advance(s)


FAMILIES = scheduling, preemption
