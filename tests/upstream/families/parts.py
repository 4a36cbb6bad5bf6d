"""What the families share. A family is a function that takes a scenarios.Recorder, `s`. Those of the control plane play the
kubelets themselves."""
from scenarios import dig

HOST, ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"
APP, POOL = {"app": "a"}, {"pool": "NS"}


def container(image="v1", name="c", **fields):
    return {"name": name, "image": image, **fields}


def pod(**fields):
    return {"containers": [container()], "nodeName": "NS-a", "terminationGracePeriodSeconds": 3600, **fields}


def template(**fields):
    return {"metadata": {"labels": APP}, "spec": pod(**fields)}


def workload(**fields):
    return {"selector": {"matchLabels": APP}, "template": template(**fields)}


def claim(size="1Gi", **fields):
    resources = {"requests": {"storage": size}}
    return {"accessModes": ["ReadWriteOnce"], "resources": resources, "storageClassName": "NS-c", **fields}


def taints(s):
    effects = "NoSchedule", "NoExecute", "PreferNoSchedule"
    return [{"key": key, "value": s.choice("xy"), "effect": s.choice(effects)} for key in s.some("tu")]


def tolerations(s):
    effects, matches = (None, None, "NoSchedule", "NoExecute"), ({"operator": "Exists"}, {"value": "x"})
    return [{"key": key, "effect": s.choice(effects), **s.choice(matches)} for key in s.some("tu")]


def demand(s):
    """Fields of a pod whose requests are hard to add up."""

    def amounts():
        cpu, memory = s.one("100m", "300m", "700m", "1"), s.one("128Mi", "500M", "1Gi")
        return {s.one("requests", "requests", "limits"): {"cpu": s.maybe(cpu, 0.85), "memory": s.maybe(memory, 0.85)}}

    inits = [container(name=name, resources=amounts(), restartPolicy=s.maybe("Always", 0.5)) for name in s.some("ij")]
    return {
        "containers": [container(name=name, resources=s.maybe(amounts(), 0.85)) for name in s.one("c", "c", "cd")],
        "initContainers": s.maybe(inits),
        "resources": s.maybe({"limits": {"cpu": "3", "memory": "4Gi"}}, 0.08),
    }


def add_node(s, name, labels=None, taints=None, annotations=None, **capacity):
    capacity = {"cpu": "64", "memory": "256Gi", "pods": "500", **capacity}
    ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": "ago:0"}
    metadata = {"labels": {HOST: f"NS-{name}", **POOL, **(labels or {})}, "annotations": annotations}
    status = {"capacity": capacity, "allocatable": capacity, "conditions": [ready]}
    s.create("Node", f"NS-{name}", {"taints": taints}, metadata, status=status)


def running(one):
    return dig(one, "status.phase") == "Running"


def alive(one):
    return dig(one, "status.phase") in ("Pending", "Running")


def startable(one):
    placed = dig(one, "spec.nodeName") or dig(one, "spec.schedulerName") == "none"
    return placed and dig(one, "status.phase") == "Pending" and not dig(one, "metadata.deletionTimestamp")


def report(s, name, what, code=1):
    """Reports a pod as ready, fresh (ready just now), unready, Succeeded or Failed.

    Pods get different ages and restart counts, so that the order in which a controller deletes them has no ties."""
    if not (old := s.get("Pod", name)):
        return
    if not dig(old, "spec.nodeName"):
        s.write("POST", "Pod", name, {"metadata": {"name": "SELF"}, "target": {"name": s.any("Node")}}, "binding")
    ip = dig(old, "status.podIP") or f"10.9.0.{next(s.serial)}"
    number, ended, ready = int(ip.split(".")[-1]), what in ("Succeeded", "Failed"), what in ("ready", "fresh")
    since = f"ago:{0 if what == 'fresh' else 98_000 << number * 7 % 15}"  # ages are compared by their logarithms
    end = {"exitCode": code if what == "Failed" else 0, "finishedAt": f"ago:{9999 - len(s.steps)}"}
    state = {"terminated": end} if ended else {"running": {"startedAt": since}}
    restarts = {"Always": number, "OnFailure": number % 2, "Never": 0}[old["spec"]["restartPolicy"]]
    status = {
        "phase": what if ended else "Running",
        "podIP": ip,
        "podIPs": [{"ip": ip}],
        "startTime": f"ago:{9999 + number * 37 % 101}",
        "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": since}],
        "containerStatuses": [container(imageID="i", ready=ready, restartCount=restarts, state=state)],
    }
    backs_off = ended and "DaemonSet" in str(dig(old, "metadata.ownerReferences"))
    s.set("Pod", name, "status", status, "strategic", quiet=9 if backs_off else 0)


def finish_deletions(s):
    for name in s.all("Pod", lambda one: dig(one, "metadata.deletionGracePeriodSeconds")):
        if s.get("Pod", name, "metadata.finalizers") and alive(s.get("Pod", name)):
            report(s, name, "Failed", 137)
        s.delete("Pod", name, grace=0)


def advance(s):
    for name in s.all("Pod", startable):
        if startable(s.get("Pod", name)):
            report(s, name, "ready")
    finish_deletions(s)


def evict(s, **options):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "SELF"}}
    s.write("POST", "Pod", s.any("Pod"), eviction, "eviction", **options)


def pod_actions(s):
    return [
        (6, lambda: advance(s)),
        (1, lambda: finish_deletions(s)),
        (2, lambda: report(s, s.any("Pod", startable), s.one("ready", "fresh", "unready"))),
        (2, lambda: report(s, s.any("Pod", running), s.one("ready", "unready", "unready", "Failed", "Succeeded"))),
        (1, lambda: s.delete("Pod", s.any("Pod"))),
    ]


def create_owner(s, kind, spec, settings):
    """Creates the object "w". `settings` maps paths in its spec to a weight and a function that returns a random value.

    Returns actions: the first deletes the object or creates it again, and the others change a setting."""
    spec = {**spec, **{path: value() for path, (_, value) in settings.items() if "." not in path}}

    def toggle():
        if s.get(kind, "w"):
            s.delete(kind, "w", s.one("Orphan", "Orphan", "Foreground", "Background"))
        else:
            s.create(kind, "w", spec)

    def change(path, value):
        return lambda: s.set(kind, "w", "spec." + path, value()) if s.get(kind, "w") else toggle()

    toggle()
    return [(0.6, toggle), *((weight, change(path, value)) for path, (weight, value) in settings.items())]
