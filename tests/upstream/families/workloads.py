"""The controllers of the groups apps and batch."""
import itertools
import time

from .parts import APP, POOL, add_node, advance, alive, claim, container, create_owner, evict, pod, pod_actions
from .parts import report, running, taints, template, tolerations, workload


def rollout_settings(s):
    return {
        "template.spec.containers": (5, lambda: [container(s.one("v1", "v2", "v3", "v4"))]),
        "minReadySeconds": (0.5, lambda: s.one(0, 0, 50000)),
        "revisionHistoryLimit": (0.5, lambda: s.one(0, 1, 10, 10)),
    }


def strategy(s, other, **rolling):
    return s.maybe({"type": other, "rollingUpdate": None}, 0.2) or {"type": "RollingUpdate", "rollingUpdate": rolling}


def limits(s, *pairs):
    return dict(zip(("maxSurge", "maxUnavailable"), s.choice(pairs)))


def deployment(s):
    def time_out():
        if "Progressing" in str(s.get("Deployment", "w", "status.conditions")):
            old = {"type": "Progressing", "lastUpdateTime": "ago:99999"}
            s.set("Deployment", "w", "status.conditions", [old], "strategic")

    def annotate():
        key = s.one("kubernetes.io/change-cause", "note")
        s.set("Deployment", "w", "metadata.annotations", {key: s.one("x", "y", None)})

    pairs = (0, 1), (1, 0), (2, 1), (3, 2), ("25%", "25%"), ("100%", 0), (0, "10%"), ("50%", "50%")
    settings = {
        **rollout_settings(s),
        "replicas": (4, lambda: s.randint(0, 7)),
        "strategy": (1, lambda: strategy(s, "Recreate", **limits(s, *pairs))),
        "paused": (2, lambda: s.chance(0.3)),
    }
    add_node(s, "a")
    actions = create_owner(s, "Deployment", {**workload(), "progressDeadlineSeconds": 60000}, settings)
    advance(s)
    s.walk(
        14,
        *actions,
        *pod_actions(s),
        (1, time_out),
        (1, annotate),
        (0.5, lambda: s.delete("ReplicaSet", s.any("ReplicaSet"))),
        (0.5, lambda: s.set("ReplicaSet", s.any("ReplicaSet"), "spec.replicas", s.randint(0, 4))),
    )


def replicaset(s):
    unbound, cost = {"nodeName": None, "schedulerName": "none"}, "controller.kubernetes.io/pod-deletion-cost"
    for name in "ab":
        add_node(s, name)
        s.create("Pod", "stray" + name, pod(**unbound), {"labels": {"app": s.choice("ab")}})
    advance(s)
    kind, selector = s.one(("ReplicaSet", {"matchLabels": APP}), ("ReplicationController", APP))
    settings = {
        "replicas": (6, lambda: s.randint(0, 6)),
        "minReadySeconds": (1, lambda: s.one(0, 50000)),
        "template.metadata.labels.more": (0.5, lambda: "x"),
    }
    s.walk(
        14,
        *create_owner(s, kind, {"selector": selector, "template": template(**unbound)}, settings),
        *pod_actions(s),
        (2, lambda: s.set("Pod", s.any("Pod", running), "metadata.labels.app", s.choice("ab"))),
        (2, lambda: s.set("Pod", s.any("Pod", running), "metadata.annotations", {cost: s.one("-5", "5")})),
    )


def statefulset(s):
    def retention():
        return {when: s.one("Retain", "Delete") for when in ("whenDeleted", "whenScaled")}

    spec = {
        **workload(),
        "serviceName": s.one("w", ""),
        "podManagementPolicy": s.one("OrderedReady", "Parallel"),
        "volumeClaimTemplates": s.maybe([{"metadata": {"name": "data"}, "spec": claim(storageClassName="")}], 0.6),
    }
    settings = {
        **rollout_settings(s),
        "replicas": (4, lambda: s.one(0, 1, 2, 2, 3, 4)),
        "ordinals": (0.7, lambda: s.maybe({"start": s.randint(0, 2)})),
        "updateStrategy": (1.5, lambda: strategy(s, "OnDelete", partition=s.one(0, 0, 1, 2))),
        "persistentVolumeClaimRetentionPolicy": (1.5, retention),
    }
    add_node(s, "a")
    actions = create_owner(s, "StatefulSet", spec, settings)
    for _ in range(3):
        advance(s)
    s.walk(18, *actions, *pod_actions(s), (4, lambda: advance(s)))


def daemonset(s):
    """Upstream updates nodes in random order. So either they differ and all are updated at once, or they are alike, and
    have names that look generated."""
    alike, s.serial = s.chance(0.5), itertools.repeat(1)
    for name in ["bbbbb", "ccccc", "ddddd"] if alike else "abc":
        add_node(s, name, taints=None if alike else s.maybe(taints(s)))
    pairs = [(0, 1), (0, 1), (1, 0), (0, "50%"), ("100%", 0), (0, "100%")] if alike else [(0, 9), (9, 0)]
    settings = {
        **rollout_settings(s),
        "updateStrategy": (1, lambda: strategy(s, "OnDelete", **limits(s, *pairs))),
        "template.spec.tolerations": (0 if alike else 2, lambda: s.maybe(tolerations(s), 0.7)),
    }
    spec = workload(nodeName=None, nodeSelector=POOL, hostNetwork=s.maybe(True))
    actions = create_owner(s, "DaemonSet", spec, settings)
    if not alike:
        actions.append((3, lambda: s.set("Node", s.any("Node"), "spec.taints", s.maybe(taints(s), 0.6))))
        actions.append((2, lambda: s.set("Node", s.any("Node"), "metadata.labels.pool", s.one("NS", "other"))))
    advance(s)
    s.walk(14, *actions, *pod_actions(s))


def job_spec(s, indexed):
    policy, verdicts = s.one("Never", "Never", "Never", "OnFailure"), ["Ignore", "FailJob", "Count"]
    spec = {
        "template": template(restartPolicy=policy),
        "completions": s.randint(2, 5) if indexed else s.one(None, 1, 3, 4),
        "backoffLimit": s.one(0, 1, 2, 6),
        "podReplacementPolicy": s.maybe("Failed"),
        "ttlSecondsAfterFinished": s.maybe(0, 0.1),
    }
    if indexed:
        rules = [{"succeededIndexes": "0"}, {"succeededCount": 2}, {"succeededIndexes": "0-1", "succeededCount": 1}]
        spec.update(completionMode="Indexed", successPolicy=s.maybe({"rules": s.some(rules)}))
    if indexed and policy == "Never" and s.chance(0.5):
        spec.update(backoffLimitPerIndex=s.randint(0, 2), maxFailedIndexes=s.one(None, 0, 1), backoffLimit=s.maybe(2))
        verdicts.append("FailIndex")
    if policy == "Never" and s.chance(0.5):
        causes = [
            {"onExitCodes": {"operator": "In", "values": [42]}},
            {"onExitCodes": {"operator": "NotIn", "values": [1, 42], "containerName": "c"}},
            {"onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]},
        ]
        spec["podFailurePolicy"] = {"rules": [{"action": s.choice(verdicts), **cause} for cause in s.some(causes, 3)]}
    return spec


def job(s):
    def disrupt():
        """Other failures are dated so far back that their back-off is over."""
        if (failures := s.get("Job", "w", "status.failed") or 0) < 2:
            evict(s, quiet=2 + (10 << failures))

    add_node(s, "a")
    indexed, s.quiet = s.chance(0.55), 2.5  # the controller collects changes for a second
    settings = {"parallelism": (2, lambda: s.one(0, 1, 2, 2, 3, 3, 4)), "suspend": (2.5, lambda: s.chance(0.3))}
    actions = create_owner(s, "Job", job_spec(s, indexed), settings)
    advance(s)
    s.walk(
        14,
        *actions,
        (5, lambda: advance(s)),
        (4, lambda: report(s, s.any("Pod", alive), "Succeeded")),
        (4, lambda: report(s, s.any("Pod", alive), "Failed", s.one(1, 2, 42))),
        (1.5, disrupt),
        (0.3, lambda: s.set("Job", "w", "spec.activeDeadlineSeconds", 1)),
        (indexed, lambda: s.set("Job", "w", "spec", dict.fromkeys(["completions", "parallelism"], s.randint(2, 5)))),
    )


def cronjob(s):
    """The last run was a year ago, and time passes by moving a yearly schedule to a later month. A Job's name tells which run
    was chosen, so a recording is valid only for some days."""
    months = itertools.cycle((time.gmtime().tm_mon + ahead) % 12 + 1 for ahead in range(1, 11))

    def reschedule(**spec):
        """A new schedule alone does not wake upstream's controller, but the change after it does."""
        s.set("CronJob", "w", "spec", {"suspend": True, **spec})
        s.set("CronJob", "w", "spec.suspend", False)

    def schedule():
        return f"{s.one(0, 30)} {s.one(0, 2, 2, 23)} {s.one(1, 8, 25, 29, 31)} {next(months)} {s.choice('*?')}"

    settings = {
        "suspend": (1, lambda: s.chance(0.2)),
        "concurrencyPolicy": (1, lambda: s.one("Allow", "Forbid", "Replace")),
        "startingDeadlineSeconds": (1, lambda: s.maybe(s.one(60, 250 * 86400))),
        "successfulJobsHistoryLimit": (1, lambda: s.randint(0, 2)),
        "failedJobsHistoryLimit": (1, lambda: s.randint(0, 1)),
    }
    spec = {"backoffLimit": 0, "template": template(restartPolicy="Never")}
    spec = {"schedule": schedule(), "jobTemplate": {"metadata": {"labels": APP, "annotations": APP}, "spec": spec}}
    add_node(s, "a")
    s.quiet = 2.5
    actions = create_owner(s, "CronJob", spec, settings)
    last = time.strftime("%Y-%m-%dT00:00:00Z", time.gmtime(time.time() - 366 * 86400))
    s.set("CronJob", "w", "status.lastScheduleTime", last)
    s.walk(
        14,
        *actions,
        (7, lambda: reschedule(schedule=schedule())),
        (2, lambda: reschedule(timeZone=s.one(None, "Europe/Berlin", "America/New_York", "Asia/Kathmandu"))),
        (6, lambda: report(s, s.any("Pod", alive), s.one("Succeeded", "Failed"))),
        (1, lambda: s.delete("Job", s.any("Job"))),
    )


FAMILIES = deployment, replicaset, statefulset, daemonset, job, cronjob
