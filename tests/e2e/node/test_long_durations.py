"""The largest counts of seconds mean a very long time; they do not overflow into the past."""
import json

import harness
from harness import check, wait_for
from image_lab import ImageLab

harness.fetch_kubectl()
harness.enter_namespace()
testbed = ImageLab()
MAX = 2**63 - 1
IMAGE = "busybox:1"


def start():
    testbed.start()
    testbed.load(name=IMAGE)
    wait_for("the default ServiceAccount", lambda: testbed.kubectl("get", "sa", "default", ok=False).returncode == 0)


def run_pod(name, **spec):
    script = "trap 'sleep 0.5; echo draining' TERM; echo started; while true; do sleep 0.1; done"
    testbed.kubectl(
        "run", name, f"--image={IMAGE}", "--overrides", json.dumps({"spec": spec}), "--", "sh", "-c", script
    )
    wait_for(f"the start of {name}", lambda: "started" in testbed.kubectl("logs", name, ok=False).stdout)


def job_deadline():
    testbed.kubectl(
        "create",
        "-f",
        "-",
        stdin=json.dumps(
            {
                "apiVersion": "batch/v1",
                "kind": "Job",
                "metadata": {"name": "job"},
                "spec": {
                    "activeDeadlineSeconds": MAX,
                    "template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": IMAGE}]}},
                },
            }
        ),
    )
    conditions = wait_for("the Job's end", lambda: testbed.json("get", "job", "job")["status"].get("conditions"))
    assert conditions[0]["reason"] == "CompletionsReached", conditions


def grace_period():
    run_pod("grace", terminationGracePeriodSeconds=MAX)
    testbed.kubectl("delete", "pod", "grace", "--wait=false")
    deletion = testbed.json("get", "pod", "grace")["metadata"]["deletionTimestamp"]
    assert deletion > "2090"
    log = f"/api/v1/namespaces/default/pods/grace/log?sinceSeconds={MAX}"
    wait_for("the SIGTERM handler", lambda: "draining" in testbed.kubectl("get", "--raw", log).stdout)
    testbed.kubectl("delete", "pod", "grace", "--grace-period=1", "--timeout=30s")


def second_deletion_shortens_the_grace_period():
    ignores_sigterm = {"name": "slow", "image": IMAGE, "command": ["sleep", "9999"]}
    stops = {"name": "main", "image": IMAGE, "command": ["sh", "-c", "trap exit TERM; while true; do sleep 0.1; done"]}
    pods = {
        "sidecar": {"initContainers": [{**ignores_sigterm, "restartPolicy": "Always"}], "containers": [stops]},
        "hook": {"containers": [{**stops, "lifecycle": {"preStop": {"sleep": {"seconds": 9999}}}}]},
    }
    for name, spec in pods.items():
        testbed.kubectl(
            "create",
            "-f",
            "-",
            stdin=json.dumps(
                {
                    "apiVersion": "v1",
                    "kind": "Pod",
                    "metadata": {"name": name},
                    "spec": {"terminationGracePeriodSeconds": 9999, **spec},
                }
            ),
        )
    testbed.kubectl("wait", "--for=condition=Ready", "pod", *pods, "--timeout=30s")
    testbed.kubectl("delete", "pod", *pods, "--wait=false")
    wait_for(
        "the main container's exit",
        lambda: testbed.kubectl("exec", "sidecar", "-c", "main", "--", "true", ok=False).returncode,
    )
    testbed.kubectl("delete", "pod", *pods, "--grace-period=1", "--timeout=30s")


def toleration():
    for name, seconds in (("stays", MAX), ("leaves", 1)):
        run_pod(
            name,
            terminationGracePeriodSeconds=0,
            tolerations=[{"key": "test", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds}],
        )
    testbed.kubectl("taint", "nodes", "--all", "test:NoExecute")
    wait_for("the eviction", lambda: "leaves" not in testbed.kubectl("get", "pods").stdout)
    assert "deletionTimestamp" not in testbed.json("get", "pod", "stays")["metadata"], "the tolerating pod was evicted"


STEPS = [start, job_deadline, grace_period, second_deletion_shortens_the_grace_period, toleration]
raise SystemExit(harness.run_steps("long_durations", STEPS, testbed))
