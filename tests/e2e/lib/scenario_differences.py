"""Recognizes the differences of docs/reference/differences.md, and what upstream has changed since the recorded version.

Each rule names the fields, the situation and the direction of one difference, so that the opposite fault is still found."""
import re


def is_listed(difference, recorded, seen, scenario):
    """`recorded` and `seen` are the states of upstream and of skiff."""
    steps = scenario["steps"][: difference.step + 1]
    if difference.category == "event":
        rules = in_events(steps, scenario["events"], recorded)
    elif "Processes" in recorded:
        rules = in_lifecycle(difference, steps, recorded, seen)
    else:
        rules = *in_control_plane(difference, steps, recorded, seen), *in_reactions(difference, steps, recorded)
    return any(holds and re.fullmatch(field, difference.field) for field, holds in rules)


def did(steps, *words):
    """Whether the action of one of the steps has all these words."""
    return any(all(word in str(step["action"]) for word in words) for step in steps)


def before_restart(steps):
    return next((steps[:number] for number, step in enumerate(steps) if step["action"] == ["restart"]), [])


def in_control_plane(difference, steps, recorded, seen):
    """Yields a pattern of fields, and whether they may differ here."""
    theirs, ours = recorded.get(difference.alias, {}), seen.get(difference.alias, {})

    # The conditions of a terminating namespace count its pods.
    pods = sum(alias.startswith("Pod/") for alias in recorded)
    counted = f"pods. has {pods} resource" in ours.get("status.conditions.NamespaceContentRemaining.message", "")
    yield r"Namespace\.status\.conditions\.Namespace(\w+Remaining|DeletionContentFailure)\.\w+", counted
    # A changed retention policy applies to every claim at once.
    stateful_set = recorded.get("StatefulSet/w", {})
    deletes = stateful_set.get("spec.persistentVolumeClaimRetentionPolicy.whenDeleted") == "Delete"
    applied = did(steps, "PATCH", "RetentionPolicy") and deletes == ("StatefulSet" in ours.values())
    yield r"PersistentVolumeClaim\.metadata\.ownerReferences.*", applied
    # A bound volume returns to its claim.
    returned = did(steps[-1:], "PATCH", "claimRef") and ours.get("status.phase") == "Bound"
    yield r"PersistentVolume(Claim)?\.(spec\.claimRef|status|metadata\.annotations)\..*", returned
    # A StatefulSet that is being deleted gets no new revision.
    deleted = "metadata.deletionTimestamp" in stateful_set
    yield "ControllerRevision", deleted and not ours
    yield r"StatefulSet\.status\.(currentRevision|currentReplicas|updateRevision)", deleted
    # An orphaned EndpointSlice stays. Upstream loses it if it happens to sync the Service during the deletion.
    yield "EndpointSlice", did(steps[-1:], "'Service'", "Orphan") and ours
    # Pod-level resources count in scores.
    yield r"Pod\.spec\.nodeName", "spec.resources.limits.cpu" in theirs and difference.recorded and difference.seen
    # Topology spread does not wait for terminating victims.
    waits = "status.nominatedNodeName" in theirs and "DoNotSchedule" in theirs.values() and "spec.nodeName" in ours
    yield r"Pod\.(spec\.nodeName|status\.(nominatedNodeName|conditions\.PodScheduled\.\w+))", waits
    # Version 1.36 retries a pod when one is deleted whose anti-affinity kept it out. This covers only a preemptor.
    gone = [alias for alias, change in steps[-1]["changes"].items() if change is None]
    repelled = any("podAntiAffinity.required" in str(step["changes"].get(alias)) for step in steps for alias in gone)
    retried = repelled and ours.get("spec.nodeName", "") == theirs.get("status.nominatedNodeName")
    yield r"Pod\.(spec\.nodeName|status\.conditions\.PodScheduled\.\w+)", retried
    # Since version 1.36, the time for which a Job was suspended does not count against its deadline.
    job = {*recorded.get("Job/w", {}).values()}
    resumed = did(steps[-1:], "'suspend': False") and "JobResumed" in seen.get("Job/w", {}).values()
    yield r"Job\.status\..*|Pod", resumed and {"JobSuspended", "DeadlineExceeded"} <= job


def in_reactions(difference, steps, recorded):
    """The changes that only skiff reacts to at once. They count as long as upstream has not touched the object."""
    touched = [number for number, step in enumerate(steps) if difference.alias in step["changes"]]
    since = steps[touched[-1] + 1 :] if touched else steps[-1:]
    last, unnoticed = steps[-1:], len(steps[-1]["changes"]) == 1
    pods_changed = any(alias.startswith("Pod/") for step in since for alias in step["changes"])

    budget = r"PodDisruptionBudget\.status\..*"
    yield budget, pods_changed and difference.alias == "PodDisruptionBudget/second"
    yield budget, did(since, "PATCH", "'replicas'")
    yield r"DaemonSet\.status\.\w*[nN]umber\w+", did(since, "'Node'", "'NoSchedule'")
    freed = unnoticed and did(last, "DELETE", "'Pod'")
    recreates = "Recreate" in recorded.get("Deployment/w", {}).values()
    pods = any(one.get("status.phase") in ("Pending", "Running") for one in recorded.values())
    yield r"Deployment\.(status\..*|.*/revision)|ReplicaSet|Pod", freed and recreates and not pods
    foreign = did(steps, "DELETE", "'StatefulSet'")
    yield r"StatefulSet\.status\.\w*[rR]eplicas|Pod", freed and foreign
    # After a restart, upstream ignores the slices that it has not written since.
    yield r"EndpointSlice.*", unnoticed and before_restart(steps) and did(last, "'Endpoint")
    # A new dependent of an owner in foreground deletion is handled at once.
    waiting = any("foregroundDeletion" in one.values() for one in recorded.values())
    dependent = did(last, "ownerReferences") and difference.alias in steps[-1]["changes"]
    yield r"ConfigMap(\.metadata\..*)?", unnoticed and waiting and dependent


def has_ended(steps):
    return any((step["changes"].get("Pod/p") or {}).get("status.phase") in ("Succeeded", "Failed") for step in steps)


def awaited(processes):
    """The hooks and signaled containers that the kubelet waits for."""
    return [name for name in processes["running"] if "." in name or processes.get(f"log[{name}]", [])[-1:] == ["TERM"]]


def outdated_statuses(pod, processes):
    """The paths of the container statuses that show an instance as running that has ended."""
    for status in (path.partition(".state.")[0] for path in pod if ".state.running" in path):
        name, starts = pod[status + ".name"], pod[status + ".restartCount"] + 1
        if name not in processes["running"] or processes.get(f"log[{name}]", []).count("start") > starts:
            yield status


def in_lifecycle(difference, steps, recorded, seen):
    theirs, ours, running = recorded.get("Pod/p", {}), seen.get("Pod/p", {}), recorded["Processes"]["running"]
    only_ours, status = difference.recorded is None, difference.path.partition("]")[0] + "]"
    container, readiness = r"Pod\.status\.\w+Statuses\[\]\.", r"Pod\.status\.conditions\.(Containers)?Ready\.(?!obs)\w+"
    unready = ours.get("status.conditions.Ready.status") == "False"
    waits = awaited(recorded["Processes"])
    in_first_sync = waits and "status.podIP" not in theirs

    # A pod that has ended keeps its address.
    yield r"Pod\.status\.podIP.*", only_ours and has_ended(steps)
    # An unready container stays so while its pod ends.
    no_probes = did(steps, "readinessProbe") and (did(steps, "activeDeadline") or did(before_restart(steps), "DELETE"))
    yield container + "ready", no_probes and difference.seen is False
    yield readiness, no_probes and unready
    # The status stays current while the kubelet waits for a hook or a container.
    outdated = list(outdated_statuses(theirs, recorded["Processes"])) if waits else []
    yield r"Pod\.status\.podIP.*", in_first_sync
    yield container + r"(ready|started|(state|lastState|resources)\..*)", status in outdated
    yield readiness, outdated and unready
    yield r"Pod\.status\.conditions\.PodResizeInProgress\..*", outdated and difference.seen is None
    # The message of a failed hook has no output.
    start = str(difference.recorded).partition("error: command")[0] + "error: command exited with"
    yield container + r"state\.waiting\.message", str(difference.seen).startswith(start)
    # A restarted kubelet leaves the status of an ended pod alone.
    yield r".*observedGeneration|Pod\.status\.(reason|message)", has_ended(before_restart(steps))
    # A second deletion shortens the grace period.
    stopped = running and not seen["Processes"]["running"] and did(steps[:-1], "DELETE")
    yield ".*", did(steps[-1:], "'gracePeriodSeconds': 1}") and stopped
    # Version 1.36 keeps the last state of a removed container, and reports a new sandbox at once.
    forgotten = theirs.get(status + ".restartCount") and status + ".lastState.terminated.reason" not in theirs
    yield container + r"lastState\..*", forgotten
    yield r"Pod\.status\.conditions\.PodReadyToStartContainers\.status", difference.seen == "True" and in_first_sync


def in_events(steps, events, recorded):
    # Both sides drop a pod's warnings after 25. When a probe that keeps failing has used them up is a matter of timing.
    yield r"spec\.\w+ Warning .*", re.search("(Readiness|Startup) probe failed", str(events))
    yield "Pod Normal DeadlineExceeded missing", has_ended(before_restart(steps))
    # Version 1.36 has added it.
    yield "Pod Normal ResizeStarted extra", did(steps, "'resize'")
    # It counts among the 25 normal Events, as do three for each start.
    logs, resizes = str(recorded.get("Processes")), sum(did([step], "'resize'") for step in steps)
    normal = 3 * logs.count("'start'") + logs.count("'TERM'") + 2 * resizes
    yield r"spec\.\w+ Normal Killing missing", resizes and normal > 25
