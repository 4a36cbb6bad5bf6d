"""Dynamic Resource Allocation (DRA): a driver using the official gRPC library offers one device.
One pod gets it, and a second waits until the first ends, also across a server crash."""
import json
import os
import pathlib
import signal

import pytest

import languages
import sandbox
from common import SKIFF, USER_NAMESPACES, run, wait_for
from kubelet_plugins import Plugin
from manifests import busybox_pod
from pods import container, container_status, start_pods, wait_container, wait_exec, wait_restarted

DEVICE = """
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: gpus}
spec:
  driver: gpu.test
  nodeName: node
  pool: {name: node, generation: 1, resourceSliceCount: 1}
  devices: [{name: gpu-0, attributes: {cores: {int: 8}}}]
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: gpu}
spec: {selectors: [{cel: {expression: "device.driver == 'gpu.test'"}}]}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: one-gpu}
spec:
  spec:
    devices:
      requests:
      - name: gpu
        exactly: {deviceClassName: gpu, selectors: [{cel: {expression: "device.attributes['gpu.test'].cores >= 8"}}]}
"""


@pytest.fixture(scope="module")
def driver(server):
    return Plugin(server, "claims", "gpu.test", "/var/run/cdi/test.json")


@pytest.fixture(autouse=True)
def device(api, driver):
    api.apply(DEVICE)


def pod(name, script="trap 'exit 1' TERM; echo > /tmp/ready; sleep 1000 & wait"):
    box = container("box", script, resources={"claims": [{"name": "device", "request": "gpu"}]})
    return busybox_pod(
        name,
        containers=[box, container("other", script)],
        terminationGracePeriodSeconds=1,
        restartPolicy="OnFailure",
        resourceClaims=[{"name": "device", "resourceClaimTemplateName": "one-gpu"}],
    )


def claim_of(pod):
    return pod["status"]["resourceClaimStatuses"][0]["resourceClaimName"]


def claim_inside(api, pod, container="box"):
    return api.sh(pod, "echo -n $CLAIM", container=container)


def claims_in(driver, call, api):
    return [one["claim"] for one in driver.calls(call, namespace=api.namespace)]


def test_only_the_container_that_asks_gets_the_device(server, api):
    claim = claim_of(start_pods(api, pod("first")))
    assert claim.startswith("first-device-")
    assert claim_inside(api, "first") == claim
    assert claim_inside(api, "first", "other") == ""
    assert "allocated,reserved" in server.kubectl("get", "resourceclaims", claim, "-n", api.namespace).stdout


def test_unhealthy_device_is_reported(api, driver):
    def health(pod):
        assert "allocatedResourcesStatus" not in container_status(pod, "other")
        found = container_status(pod, "box")["allocatedResourcesStatus"]
        return [(s["name"], r["health"], r.get("message")) for s in found for r in s["resources"]]

    start_pods(api, pod("first"))
    api.wait("pod", "first", lambda pod: health(pod) == [("claim:device/gpu", "Healthy", None)])
    driver.process.send_signal(signal.SIGUSR1)
    api.wait("pod", "first", lambda pod: health(pod) == [("claim:device/gpu", "Unhealthy", "too hot")])


def test_second_pod_waits_for_the_device_across_a_crash(server, api, driver):
    claim = claim_of(start_pods(api, pod("first")))
    api.create(pod("second"))
    api.wait_event("second", text="cannot allocate all claims")
    why = run(SKIFF, "why", "second", "-n", api.namespace, "--kubeconfig", server.kubeconfig).stdout
    assert "1 of 1 devices match, 0 of them free" in why

    server.kill()
    server.start()
    wait_for("the driver again", lambda: len(driver.calls("registered")) == 2)
    api.apply(DEVICE)
    wait_exec(api, "first", "box")
    api.sh("first", "until test -e /tmp/ready; do sleep 0.1; done; kill 1", container="box", ok=False)
    wait_restarted(api, "first")
    assert claim_of(api.wait_ready("first")) == claim_inside(api, "first") == claim
    assert claims_in(driver, "prepare", api) == [claim]

    api.delete("pod", "first")
    assert claim_of(api.wait_ready("second")) == claim_inside(api, "second")
    assert claims_in(driver, "unprepare", api) == [claim]
    api.wait_gone("resourceclaim", claim)
    api.delete("pod", "second")
    wait_for("the release", lambda: len(claims_in(driver, "unprepare", api)) == 2)


def run_hooked(api, edits, script="true", fields=None, **spec):
    """Returns the final state of a container whose CDI device has these edits, and is /dev/zero by another name."""
    node = {"path": "/dev/nvidia0", "hostPath": "/dev/zero"}
    devices = [{"name": "0", "containerEdits": {"deviceNodes": [node]}}]
    document = {"cdiVersion": "0.6.0", "kind": "nvidia.com/gpu", "devices": devices, "containerEdits": edits}
    os.makedirs("/var/run/cdi", exist_ok=True)
    pathlib.Path("/var/run/cdi/nvidia.json").write_text(json.dumps(document))
    hooked = pod("hooked", script)
    hooked["spec"].update(spec, restartPolicy="Never", containers=[hooked["spec"]["containers"][0] | (fields or {})])
    api.create(hooked)
    state = wait_container(api, "hooked", lambda status: status["state"]["terminated"])["state"]["terminated"]
    api.wait_list("resourceclaim", lambda left: not left)
    return state


def shell_hook(stage, script, **fields):
    return {"hookName": stage, "path": "/bin/sh", "args": ["sh", "-ec", script], **fields}


def test_hooks_run_in_order_and_outside_the_pods_reach(api):
    log = sandbox.directory() / "log"
    stages = ["prestart", "createRuntime", "createContainer", "poststart", "poststop"]
    script = f"echo $STAGE$SECRET $(readlink /proc/self/ns/pid /proc/self/ns/mnt) $(cat) >>{log}"
    hooks = [shell_hook(stage, script, env=[f"STAGE={stage}"]) for stage in reversed(stages)]
    hooks.append(shell_hook("startContainer", "echo $(id -u) $SECRET >/tmp/started"))
    fields = {"env": [{"name": "SECRET", "value": "pod"}], "securityContext": {"runAsUser": 7}}
    script = "cat /tmp/started; busybox readlink /proc/self/ns/mnt"
    state = run_hooked(api, {"hooks": hooks}, script, fields, shareProcessNamespace=True)
    assert state["reason"] == "Completed", state
    started, inside = api.logs("hooked").splitlines()
    assert started == "7 pod"
    wait_for("the last hook", lambda: log.read_text().count("\n") == len(stages))
    names, pids, mounts, states = zip(*(line.split(maxsplit=3) for line in log.read_text().splitlines()))
    assert list(names) == stages
    assert set(pids) == {os.readlink("/proc/self/ns/pid")}
    assert [name for name, mount in zip(names, mounts) if mount == inside] == ["createContainer"]
    assert [json.loads(state)["status"] for state in states] == ["creating"] * 3 + ["running", "stopped"]


@pytest.mark.full
@pytest.mark.parametrize("stage", ["createRuntime", "createContainer", "startContainer", "poststart"])
@pytest.mark.parametrize(
    "fields, message",
    [
        ({"script": "echo no driver >&2; exit 3"}, "exited with code 3: no driver"),
        ({"script": "sleep 1000", "timeout": 1}, "timed out"),
        ({"script": "", "path": "/missing"}, "no such file"),
    ],
)
def test_a_failed_hook_stops_the_container(api, stage, fields, message):
    cleaned = sandbox.directory() / "cleaned"
    run_hooked(api, {"hooks": [shell_hook(stage, **fields), shell_hook("poststop", f">{cleaned}")]}, "sleep 1000")
    api.wait_event("hooked", text=message)
    wait_for("the poststop hook", cleaned.exists)


@pytest.mark.full
@pytest.mark.parametrize("spec", [{}, {"shareProcessNamespace": True}, *[{"hostUsers": False}] * USER_NAMESPACES])
def test_nvidias_hook_program_sets_up_libraries(api, spec):
    """The edits have the form that `nvidia-ctk cdi generate` writes. There is no GPU, and the library is empty."""
    program = languages.go_install("github.com/NVIDIA/nvidia-container-toolkit/cmd/nvidia-cdi-hook", "v1.18.0")
    library = sandbox.directory() / "libcuda.so.570.1"
    run("gcc", "-shared", "-Wl,-soname,libcuda.so.1", "-xc", "/dev/null", "-o", library)
    commands = [
        "create-symlinks --link libcuda.so.1::/usr/lib/libcuda.so",
        "enable-cuda-compat --host-driver-version=570.1",
        "update-ldcache --folder /usr/lib",
        "disable-device-node-modification",
        "chmod --mode 604 --path /dev/nvidia0",
    ]
    hook = {"hookName": "createContainer", "path": program, "env": ["NVIDIA_CTK_DEBUG=false"]}
    options = ["ro", "nosuid", "nodev", "rbind", "rprivate"]
    edits = {
        "hooks": [{**hook, "args": ["nvidia-cdi-hook", *command.split()]} for command in commands],
        "mounts": [{"hostPath": str(library), "containerPath": f"/usr/lib/{library.name}", "options": options}],
    }
    script = """busybox realpath /usr/lib/libcuda.so; busybox strings /etc/ld.so.cache | busybox grep '^/.*so.1$'
        busybox stat -c %a /dev/nvidia0; busybox head -c 3 /dev/nvidia0 | wc -c; ! busybox touch /x 2>/dev/null"""
    security = {"readOnlyRootFilesystem": True, "seccompProfile": {"type": "RuntimeDefault"}}
    state = run_hooked(api, edits, script, {"securityContext": security}, **spec)
    assert state["reason"] == "Completed", state
    assert api.logs("hooked").split() == [f"/usr/lib/{library.name}", "/usr/lib/libcuda.so.1", "604", "3"]


def test_terminated_pod_releases_its_device(api, driver):
    api.create(pod("a", "true"), pod("b", "true"))
    claims = [claim_of(api.wait_phase(name, "Succeeded")) for name in "ab"]
    api.wait_list("resourceclaim", lambda left: not left)
    wait_for("the release of each device", lambda: sorted(claims_in(driver, "unprepare", api)) == claims)
