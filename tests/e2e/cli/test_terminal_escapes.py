"""Control characters in API objects do not reach the terminal (CVE-2021-25743), and data reaches programs unchanged."""
import os
import pty
import re
import subprocess
import tty

import harness
from harness import Cluster, busybox_pod, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
KUBECTL = [str(harness.tools_dir() / "kubectl")]
SKIFF = [cluster.skiff]
BUILT_IN = [cluster.skiff, "kubectl"]
ENV = dict(os.environ, KUBECONFIG=str(cluster.kubeconfig))
COMMON = "canary\x1b[2Jx\ry"  # what kubectl escapes too
HOSTILE = "canary\x1b]0;x\x07\x1b[2J\x9b2J\x08\x7f\rend"
CONTROLS = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f]")


def piped(program, line):
    done = subprocess.run(program + line.split(), env=ENV, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60)
    return done.stdout.decode()


def on_a_terminal(program, line):
    master, terminal = pty.openpty()
    tty.setraw(terminal)
    with subprocess.Popen(program + line.split(), env=ENV, stdin=subprocess.DEVNULL, stdout=terminal, stderr=terminal):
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
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": name},
        "type": "Warning",
        "reason": "Test",
        "message": message,
        "involvedObject": {"apiVersion": "v1", "kind": "Pod", "name": name, "namespace": "default"},
    }


def objects_contain_control_characters():
    cluster.start()
    cluster.import_busybox()
    wait_for("the ServiceAccount", lambda: cluster.kubectl("get", "sa", "default", ok=False).returncode == 0)
    running = busybox_pod(
        "running", 'echo "$TEXT"; sleep 1000', container={"env": [{"name": "TEXT", "value": HOSTILE}]}
    )
    running["metadata"]["annotations"] = {"hostile": HOSTILE, "common": COMMON}
    failing = busybox_pod(
        "failing",
        'echo "$TEXT" > /dev/termination-log; exit 1',
        container={"env": [{"name": "TEXT", "value": HOSTILE}]},
    )
    policy = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": "hostile"}}
    cluster.apply(
        running,
        failing,
        busybox_pod("image", container={"image": HOSTILE}),
        event("hostile", HOSTILE),
        event("common", COMMON),
        {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": HOSTILE}},
        {
            **policy,
            "kind": "ValidatingAdmissionPolicy",
            "spec": {
                "matchConstraints": {
                    "resourceRules": [
                        {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["pods"]}
                    ]
                },
                "validations": [
                    {
                        "expression": "!has(object.metadata.labels)",
                        "messageExpression": "oldObject.metadata.annotations.hostile",
                    }
                ],
            },
        },
        {
            **policy,
            "kind": "ValidatingAdmissionPolicyBinding",
            "spec": {"policyName": "hostile", "validationActions": ["Deny"]},
        },
    )
    cluster.kubectl("wait", "--for=condition=Ready", "pod/running", "--timeout=60s")
    wait_for("the termination message", lambda: "canary" in str(cluster.json("get", "pod", "failing")["status"]))
    wait_for("the diagnosis", lambda: "canary" in piped(SKIFF, "status"))


def text_is_escaped():
    lines = ["status", "history roles", "history pod image"] + [
        "kubectl " + line
        for line in (
            "get events",
            "events",
            "describe pod running",
            "describe pod failing",
            "describe pod image",
            "describe roles",
            "get roles",
            "get pods -o custom-columns=IMAGE:.spec.containers[0].image",
            "label pod running a=b",
            "delete roles --all --dry-run=server",
        )
    ]
    for line in lines:
        for run in piped, on_a_terminal:
            text = run(SKIFF, line)
            assert "canary" in text and not CONTROLS.search(text), f"{run.__name__}: {line}: {text!r}"
    log = cluster.log_file.read_bytes().decode()
    assert not CONTROLS.search(log), "the server's log has control characters"


def check_same_output(line):
    ours, theirs = piped(BUILT_IN, line), piped(KUBECTL, line)
    assert ours == theirs, f"{line}: {ours!r}, not {theirs!r}"


def kubectl_escapes_alike():
    line = "get pod running -o custom-columns=A:.metadata.annotations.common,B:.metadata.name"
    check_same_output(line)
    for line in "get event common", "describe pod running", "events --for pod/common":
        ours, theirs = (re.findall(r"canary\^\[\[.*", piped(program, line)) for program in (BUILT_IN, KUBECTL))
        assert ours and set(ours) == set(theirs), f"{line}: {ours}, not {theirs}"


def data_is_escaped_only_on_a_terminal():
    for line in (
        "get pod running -o jsonpath={.metadata.annotations.hostile}",
        "get pod running -o go-template={{.metadata.annotations.hostile}}",
        "get event hostile -o json",
        "get event common -o yaml",
        "get roles -o name",
        "get --raw /api/v1/namespaces/default/events/hostile",
    ):
        check_same_output(line)
        text = on_a_terminal(BUILT_IN, line)
        assert "canary" in text and not CONTROLS.search(text), f"{line}: {text!r}"


def the_output_of_containers_is_unchanged():
    for line in "logs running", "logs running --prefix", "exec running -- env":
        for run in piped, on_a_terminal:
            assert HOSTILE in run(BUILT_IN, line), f"{run.__name__}: {line}: {run(BUILT_IN, line)!r}"


raise SystemExit(
    harness.run_steps(
        "terminal_escapes",
        [
            objects_contain_control_characters,
            text_is_escaped,
            kubectl_escapes_alike,
            data_is_escaped_only_on_a_terminal,
            the_output_of_containers_is_unchanged,
        ],
        cluster,
    )
)
