"""A pod with restartPolicy Never runs once, even if the kubelet cannot report that it has failed."""
import json

import harness
from harness import check, text_of, wait_for
from image_lab import ImageLab

harness.fetch_kubectl()
harness.enter_namespace()
testbed = ImageLab()
SHARED = testbed.data / "shared"
POLICY = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: no-status}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [pods/status]}]}
  validations: [{expression: "false"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: no-status}
spec: {policyName: no-status, validationActions: [Deny]}
"""


def start():
    SHARED.mkdir()
    testbed.start()
    wait_for("the default ServiceAccount", lambda: testbed.kubectl("get", "sa", "default", ok=False).returncode == 0)
    container = {"image": testbed.load(), "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    script = "echo run >> /v/runs; test -e /v/end && exit 0; until test -e /v/end; do sleep 0.1; done; exit 1"
    testbed.kubectl(
        "create",
        "-f",
        "-",
        stdin=json.dumps(
            {
                "apiVersion": "v1",
                "kind": "Pod",
                "metadata": {"name": "once"},
                "spec": {
                    "restartPolicy": "Never",
                    "automountServiceAccountToken": False,
                    "volumes": [{"name": "v", "hostPath": {"path": str(SHARED)}}],
                    "initContainers": [{"name": "init", "command": ["sh", "-c", script], **container}],
                    "containers": [{"name": "main", **container}],
                },
            }
        ),
    )
    wait_for("the init container", lambda: text_of(SHARED / "runs"))


def init_container_fails_unreported():
    testbed.kubectl("create", "-f", "-", stdin=POLICY)
    wait_for(
        "the policy",
        lambda: "no-status"
        in testbed.kubectl(
            "patch",
            "pod",
            "once",
            "--subresource=status",
            "--dry-run=server",
            "-p",
            '{"status": {"message": "x"}}',
            ok=False,
        ).stderr,
    )
    (SHARED / "end").touch()
    wait_for("the pod's cleanup", lambda: not any((testbed.data / "kubelet/pods").iterdir()))
    testbed.kill()
    testbed.start()
    testbed.kubectl("delete", "-f", "-", stdin=POLICY)
    phase = wait_for(
        "a final phase", lambda: {testbed.json("get", "pod", "once")["status"]["phase"]} & {"Failed", "Succeeded"}
    )
    runs = text_of(SHARED / "runs").count("run")
    assert phase == {"Failed"} and runs == 1, f"{phase} after {runs} runs"


raise SystemExit(harness.run_steps("run_once", [start, init_container_fails_unreported], testbed))
