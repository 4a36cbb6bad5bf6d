"""Control characters in API objects do not reach the terminal (CVE-2021-25743), and data reaches programs unchanged."""
import os
import pty
import re
import subprocess
import tty

import pytest

import tools
from common import SKIFF, run, wait_for
from manifests import RBAC, busybox_pod, manifest

COMMON = "canary\x1b[2Jx\ry"  # what kubectl escapes too
HOSTILE = "canary\x1b]0;x\x07\x1b[2J\x9b2J\x08\x7f\rend"
CONTROLS = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f]")
POLICY = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: hostile}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [pods]}]}
  validations: [{expression: "!has(object.metadata.labels)", messageExpression: string(oldObject.metadata.annotations.hostile)}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: hostile}
spec: {policyName: hostile, validationActions: [Deny]}
"""


def piped(line, program=SKIFF):
    done = subprocess.run([program, *line.split()], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60)
    return done.stdout.decode()


def on_a_terminal(line):
    master, terminal = pty.openpty()
    tty.setraw(terminal)
    with subprocess.Popen([SKIFF, *line.split()], stdout=terminal, stderr=terminal):
        os.close(terminal)
        output = b""
        try:
            while piece := os.read(master, 65536):
                output += piece
        except OSError:  # the program has ended
            pass
    os.close(master)
    return output.decode()


def event(name, message):
    pod = {"apiVersion": "v1", "kind": "Pod", "name": name, "namespace": "default"}
    return manifest("Event", name, type="Warning", reason="Test", message=message, involvedObject=pod)


@pytest.fixture(scope="module", autouse=True)
def objects(server):
    os.environ["KUBECONFIG"] = str(server.kubeconfig)
    text = {"env": [{"name": "TEXT", "value": HOSTILE}]}
    server.api.create(
        busybox_pod(
            "running", 'echo "$TEXT"; sleep 1000', text, {"annotations": {"hostile": HOSTILE, "common": COMMON}}
        ),
        busybox_pod("failing", 'echo "$TEXT" > /dev/termination-log; exit 1', text),
        busybox_pod("image", container={"image": HOSTILE}),
        event("hostile", HOSTILE),
        event("common", COMMON),
        manifest("Role", HOSTILE, RBAC + "/v1"),
        POLICY,
    )
    server.api.wait_ready("running")
    server.api.wait("pod", "failing", lambda pod: "canary" in str(pod["status"]))
    for line in "status", "kubectl logs running", "kubectl label pod running a=b --dry-run=server":
        wait_for(line, lambda: "canary" in piped(line))


@pytest.mark.parametrize(
    "line",
    [
        "status",
        "history roles",
        "history pod image",
        "kubectl get events",
        "kubectl events",
        "kubectl describe pod running",
        "kubectl describe pod failing",
        "kubectl describe pod image",
        "kubectl describe roles",
        "kubectl get roles",
        "kubectl get pods -o custom-columns=IMAGE:.spec.containers[0].image",
        "kubectl label pod running a=b",
        "kubectl delete roles --all --dry-run=server",
    ],
)
def test_text_is_escaped(server, line):
    for text in piped(line), on_a_terminal(line):
        assert "canary" in text and not CONTROLS.search(text)
    assert not CONTROLS.search(server.log_file.read_bytes().decode())


def test_kubectl_aligns_escaped_columns_alike():
    line = "get pod running -o custom-columns=A:.metadata.annotations.common,B:.metadata.name"
    assert piped("kubectl " + line) == piped(line, tools.kubectl())


@pytest.mark.parametrize("line", ["get event common", "describe pod running", "events --for pod/common"])
def test_kubectl_escapes_alike(line):
    ours, theirs = (
        re.findall(r"canary\^\[\[.*", text) for text in (piped("kubectl " + line), piped(line, tools.kubectl()))
    )
    assert ours and set(ours) == set(theirs)


@pytest.mark.parametrize(
    "line",
    [
        "get pod running -o jsonpath={.metadata.annotations.hostile}",
        "get event hostile -o json",
        "get event common -o yaml",
        "get roles -o name",
        "get --raw /api/v1/namespaces/default/events/hostile",
    ],
)
def test_data_is_escaped_only_on_a_terminal(line):
    assert piped("kubectl " + line) == piped(line, tools.kubectl())
    text = on_a_terminal("kubectl " + line)
    assert "canary" in text and not CONTROLS.search(text)


@pytest.mark.parametrize("line", ["logs running", "logs running --prefix", "exec running -- env"])
def test_the_output_of_containers_is_unchanged(line):
    assert HOSTILE in piped("kubectl " + line)
    assert HOSTILE in on_a_terminal("kubectl " + line)


def test_output_that_cannot_be_written_is_an_error():
    done = run("sh", "-c", '"$0" kubectl version --client >/dev/full', SKIFF, ok=False)
    assert done.returncode == 1 and "failed to write to the standard output" in done.stderr
