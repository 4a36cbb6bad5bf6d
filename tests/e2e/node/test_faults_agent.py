"""Agent node failures: the agent, shims and server are killed at each stage of a pod's lifecycle,
and disk, inodes and PIDs are exhausted. The pod reaches the state in its spec, Events report the
problem, other pods are unaffected, and nothing leaks."""
import contextlib
import json
import os
import signal
import subprocess
import time

import harness
from harness import check, wait_for
from multinode import TestCluster

harness.fetch_kubectl()
harness.enter_namespace()
testbed = TestCluster(agents="b")
a, b = testbed.servers["a"], testbed.servers["b"]
spared = set()  # the shim of the pod that must stay unaffected
KUBELET = """
kind: KubeletConfiguration
podPidsLimit: 30
evictionHard: {nodefs.available: 10%, nodefs.inodesFree: 5%}
"""


def pod(name, command, **more):
    """With an init container, a hook and volumes, so that there are many moments."""
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name},
        "spec": {
            "nodeName": "b",
            "terminationGracePeriodSeconds": 1,
            "volumes": [{"name": "d", "emptyDir": {}}],
            "initContainers": [{"name": "init", "image": "local/busybox:1", "command": ["sleep", "0.3"]}],
            "containers": [
                {
                    "name": "box",
                    "image": "local/busybox:1",
                    "command": ["sh", "-c", command],
                    "lifecycle": {"preStop": {"exec": {"command": ["sleep", "0.2"]}}},
                    "volumeMounts": [{"name": "d", "mountPath": "/d"}],
                }
            ],
            **more,
        },
    }


def apply(*documents):
    a.kubectl("apply", "-f", "-", stdin="\n---\n".join(json.dumps(d) for d in documents))


def get(name):
    done = a.kubectl("get", "pod", name, "-o", "json", ok=False)
    return json.loads(done.stdout) if done.returncode == 0 else None


def is_ready(name):
    found = get(name)
    return found and any(c["type"] == "Ready" and c["status"] == "True" for c in found["status"].get("conditions", []))


def events_of(name):
    return a.kubectl(
        "get", "events", "--field-selector", f"involvedObject.name={name}", "-o", "jsonpath={.items[*].message}"
    ).stdout


def count_leftovers():
    """What pods leave on node b."""

    def count(path):
        return len(list(path.iterdir())) if path.exists() else 0

    state = b.data.__class__(b.state)
    links = subprocess.run(["ip", "-n", b.space, "-o", "link"], capture_output=True, text=True).stdout
    return {
        "shims": len(harness.shims_of(b.state)),
        "links": links.count(": skf"),
        "groups": harness.pod_groups(b.state),
        "mounts": sum(b.state in line or f"{b.data}/kubelet" in line for line in open("/proc/mounts")),
        **{d: count(b.data / d) for d in ("kubelet/pods", "runtime/containers")},
        **{d: count(state / d) for d in ("sandboxes", "netns")},
    }


def join():
    a.start()
    token = testbed.command("token", "create", "--agent").stdout.strip()
    b.data.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=160m,nr_inodes=20k", "tmpfs", str(b.data)], check=True)
    (testbed.directory / "kubelet.yaml").write_text(KUBELET)
    start_agent("--token", token)
    wait_for("node b", lambda: " Ready " in a.kubectl("get", "node", "b", "--no-headers", ok=False).stdout, 40)
    archive = testbed.directory / "busybox.tar"
    harness.docker_archive(archive, "local/busybox:1", ["sh"])
    testbed.command("image", "import", str(archive), at="b")
    apply(pod("other", "while true; do echo here; sleep 1; done"))
    wait_for("another pod", lambda: is_ready("other"), 40)
    spared.update(harness.shims_of(b.state))


def start_agent(*more):
    b.begin("--server", f"https://{a.ip}:6443", "--kubelet-config", str(testbed.directory / "kubelet.yaml"), *more)


def kill_agent():
    b.kill()
    start_agent()


def kill_server():
    a.kill()
    a.start()


def kill_shim():
    for shim in set(harness.shims_of(b.state)) - spared:
        with contextlib.suppress(ProcessLookupError):
            os.kill(shim, signal.SIGKILL)


def a_node_marked_unreachable_recovers():
    a.kubectl(
        "patch",
        "node",
        "b",
        "--subresource=status",
        "-p",
        '{"status":{"conditions":[{"type":"Ready","status":"Unknown"}]}}',
    )
    a.kubectl("wait", "--for=condition=Ready", "node/b", "--timeout=40s")


def killed_at_every_moment():
    before = count_leftovers()
    for round, moment in enumerate((0, 0.15, 0.5)):
        for kill in (kill_agent, kill_server, kill_shim):
            name = f"{kill.__name__.replace('_', '-')}-{round}"
            apply(pod(name, "sleep 1000"))
            time.sleep(moment)
            kill()
            wait_for(f"{name} runs", lambda: is_ready(name), 60)
            a.kubectl("delete", "pod", name, "--wait=false")
            time.sleep(moment)
            kill()
            wait_for(f"{name} is gone", lambda: get(name) is None, 60)
    wait_for("the other pod", lambda: is_ready("other"), 60)
    wait_for("no trace", lambda: count_leftovers() == before, 30)


def exhaust_resource(what, hog, message):
    """A pod that exhausts a node resource is evicted. Other pods keep running, and new ones are rejected."""
    apply(pod("hog", hog + "; sleep 1000"))
    wait_for(
        f"the end of a pod that leaves no {what}",
        lambda: message in events_of("hog") and get("hog")["status"]["phase"] == "Failed",
        90,
    )
    assert is_ready("other") and get("other")["status"]["containerStatuses"][0]["restartCount"] == 0, "the other pod was affected"
    wait_for("its log", lambda: a.kubectl("logs", "--tail=1", "--since=3s", "other").stdout == "here\n")
    apply(pod("next", "sleep 1000"))
    wait_for(
        "why another one is refused",
        lambda: "The node had condition: [DiskPressure]" in get("next")["status"].get("message", ""),
        60,
    )
    a.kubectl("delete", "pod", "hog", "next", "--timeout=60s")
    kill_agent()  # the condition would stay for five minutes
    wait_for(
        "no pressure",
        lambda: "False"
        == a.kubectl(
            "get", "node", "b", "-o", "jsonpath={.status.conditions[?(@.type=='DiskPressure')].status}"
        ).stdout,
        30,
    )


def a_full_disk():
    exhaust_resource("space", "cat /dev/zero > /d/zeros", "The node was low on resource: ephemeral-storage")


def no_inodes():
    exhaust_resource(
        "inodes", "i=0; while echo > /d/$i; do i=$((i+1)); done 2> /dev/null", "The node was low on resource: inodes"
    )


def no_processes():
    apply(pod("bomb", "while true; do sleep 1000 & done"))
    wait_for("a pod that may start no more", lambda: "can't fork" in a.kubectl("logs", "bomb", ok=False).stdout, 60)
    assert a.kubectl("exec", "other", "--", "sh", "-c", "true; echo fine").stdout == "fine\n", "the other pod may not either"
    a.kubectl("delete", "pod", "bomb", "--timeout=60s")


def nothing_is_left():
    a.kubectl("delete", "pod", "other", "--timeout=60s")
    wait_for("no trace", lambda: not any(count_leftovers().values()), 30)


STEPS = [
    join,
    a_node_marked_unreachable_recovers,
    killed_at_every_moment,
    a_full_disk,
    no_inodes,
    no_processes,
    nothing_is_left,
]
raise SystemExit(harness.run_steps("faults of an agent", STEPS, testbed))
