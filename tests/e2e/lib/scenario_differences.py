"""Recognizes the differences of docs/reference/differences.md, and what upstream has changed since the recorded version."""
import re


def is_listed(difference, state, scenario):
    """`state` is the recorded one."""
    rules = in_lifecycle if "Processes" in state else in_control_plane
    return any(holds and re.search(field, difference.field) for field, holds in rules(difference, state, scenario))


def in_control_plane(difference, state, scenario):
    """Yields a pattern of fields, and whether they may differ here."""
    actions = [str(step["action"]) for step in scenario["steps"][: difference.step + 1]]
    subject, pods = state.get(difference.alias, {}), [one for alias, one in state.items() if alias.startswith("Pod/")]

    # The conditions of a terminating namespace count its pods.
    yield r"^Namespace\.status\.conditions", pods
    # A changed retention policy applies to every claim at once.
    changed_policy = any("PATCH" in action and "RetentionPolicy" in action for action in actions)
    yield r"^PersistentVolumeClaim\.metadata\.ownerReferences", changed_policy
    # A bound volume returns to its claim.
    yield r"^PersistentVolume", "PATCH" in actions[-1] and "claimRef" in actions[-1]
    # A pod's second budget is updated at once.
    yield r"^PodDisruptionBudget\.status", "PodDisruptionBudget/second" in state
    # A StatefulSet that is being deleted gets no new revision.
    deleted = "metadata.deletionTimestamp" in state.get("StatefulSet/w", {})
    yield r"^ControllerRevision|^StatefulSet\.status\.currentRe", deleted
    # An orphaned EndpointSlice stays.
    yield r"^EndpointSlice$", "Orphan" in actions[-1] and difference.seen
    # Pod-level resources count in scores.
    yield r"^Pod\.spec\.nodeName", "spec.resources.limits.cpu" in subject and difference.recorded and difference.seen
    # Topology spread does not wait for terminating victims.
    waits = "status.nominatedNodeName" in subject and "DoNotSchedule" in subject.values()
    yield r"^Pod\.(spec\.nodeName|status)", waits
    # A shorter toleration advances an eviction.
    expired = any(path.endswith("tolerationSeconds") and value <= 0 for path, value in subject.items())
    pending = "metadata.deletionTimestamp" not in subject
    yield r"^Pod\.(metadata|status\.conditions\.DisruptionTarget)", expired and pending


def ends_pod(step):
    return (step["changes"].get("Pod/p") or {}).get("status.phase") in ("Succeeded", "Failed")


def is_outdated(pod, processes):
    """Whether the status shows a container as running that has ended."""
    for status in (path.partition(".state.")[0] for path in pod if ".state.running" in path):
        name, starts = pod[status + ".name"], pod[status + ".restartCount"] + 1
        if name not in processes["running"] or processes[f"log[{name}]"].count("start") > starts:
            return True
    return False


def in_lifecycle(difference, state, scenario):
    actions = [str(step["action"]) for step in scenario["steps"][: difference.step + 1]]
    pod, only_ours = state.get("Pod/p", {}), difference.recorded is None

    # Resources are reported before a container is created.
    yield r"Statuses\[\]\.(allocatedResources|resources)", only_ours
    # A pod that has ended keeps its address.
    yield r"status\.podIP", only_ours and pod.get("status.phase") in ("Succeeded", "Failed")
    # An unready container stays so while its pod ends.
    ending = "activeDeadline" in str(actions) or ("DELETE" in str(actions) and "['restart']" in actions)
    yield r"Statuses\[\]\.ready|conditions\.(Containers)?Ready\.", ending and "readinessProbe" in str(actions)
    # The status stays current while the kubelet waits for a hook or a container.
    running = state["Processes"]["running"]
    in_hook = any(name.endswith("postStart") for name in running)
    yield r"status\.podIP", only_ours and in_hook
    yield r"Statuses\[\]\.|conditions\.(Containers)?Ready\.", running and is_outdated(pod, state["Processes"])
    # A restarted kubelet leaves the status of an ended pod alone.
    ended_earlier = any(ends_pod(step) for step in scenario["steps"][: difference.step])
    yield r"observedGeneration|^Pod\.status\.(reason|message)", ended_earlier and "['restart']" in actions
    # A second deletion shortens the grace period.
    yield "", "DELETE" in actions[-1] and "DELETE" in str(actions[:-1])
    # Both sides drop a pod's warnings after 25. When a probe that keeps failing has used them up is a matter of timing.
    yield r"Warning \w+ (extra|missing)", re.search("(Readiness|Startup) probe failed", str(scenario["events"]))

    restarted = any(log.count("start") > 1 for log in state["Processes"].values())
    # Version 1.36 keeps the last state of a removed container, reports a new sandbox at once, and has another Event.
    yield r"lastState", only_ours and restarted
    yield r"PodReadyToStartContainers\.status", difference.seen == "True" and running
    yield r"ResizeStarted extra", True
