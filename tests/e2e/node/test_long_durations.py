"""The largest counts of seconds mean a very long time; they do not overflow into the past."""
from common import wait_for
from manifests import busybox_pod, manifest
from pods import container, start_pods, wait_logged

MAX = 2**63 - 1
LOOP = "echo started; while true; do sleep 0.1; done"


def test_job_completes_before_its_deadline(api):
    template = {"spec": {"restartPolicy": "Never", "containers": [container("main", "true")]}}
    api.create(manifest("Job", "job", "batch/v1", spec={"activeDeadlineSeconds": MAX, "template": template}))
    job = api.wait("job", "job", lambda job: job["status"]["conditions"])
    assert job["status"]["conditions"][0]["reason"] == "CompletionsReached"


def test_pod_gets_its_grace_period(api):
    api.create(busybox_pod("grace", f"trap 'sleep 0.5; echo draining' TERM; {LOOP}", terminationGracePeriodSeconds=MAX))
    wait_logged(api, "grace", "started")
    api.delete("pod", "grace", wait=False)
    assert api.get("pod", "grace")["metadata"]["deletionTimestamp"] > "2090"
    wait_logged(api, "grace", "draining", sinceSeconds=MAX)
    api.delete("pod", "grace", gracePeriodSeconds=1)


def test_second_deletion_shortens_the_grace_period(api):
    script, slow = f"trap exit TERM; {LOOP}", {"terminationGracePeriodSeconds": 9999}
    start_pods(
        api,
        busybox_pod("sidecar", script, initContainers=[container("ignores-sigterm", restartPolicy="Always")], **slow),
        busybox_pod("hook", script, {"lifecycle": {"preStop": {"sleep": {"seconds": 9999}}}}, **slow),
    )
    wait_logged(api, "sidecar", "started", container="box")
    api.delete("pod", "hook", "sidecar", wait=False)
    wait_for("the main container's exit", lambda: api.exec("sidecar", "true", container="box", ok=False).returncode)
    api.delete("pod", "hook", "sidecar", gracePeriodSeconds=1)


def test_toleration_does_not_expire(api):
    taint = {"key": "test", "effect": "NoExecute"}
    for name, seconds in ("stays", MAX), ("leaves", 1):
        start_pods(api, busybox_pod(name, tolerations=[{**taint, "operator": "Exists", "tolerationSeconds": seconds}]))
    api.patch("node", "node", {"spec": {"taints": [taint]}})
    api.wait_gone("pod", "leaves")
    assert "deletionTimestamp" not in api.get("pod", "stays")["metadata"]
    api.patch("node", "node", {"spec": {"taints": None}})
