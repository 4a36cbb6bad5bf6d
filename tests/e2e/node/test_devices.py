"""Dynamic Resource Allocation (DRA): a driver using the official gRPC library offers one device.
One pod gets it, and a second waits until the first ends, also across a server crash."""
import json
import pathlib
import signal
import subprocess
import sys

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
PYTHON = next(
    (
        p
        for p in ("/usr/bin/python3", sys.executable)
        if subprocess.run([p, "-c", "import grpc"], capture_output=True).returncode == 0
    ),
    None,
)
if PYTHON is None:
    harness.skip("needs python3-grpcio, for the driver")
harness.enter_namespace()
cluster = Cluster()
DRIVER = "gpu.test"
CDI_FILE = pathlib.Path("/var/run/cdi") / f"{cluster.data.name}.json"
log_file = cluster.data / "driver.log"
driver = None


def calls(what):
    found = [json.loads(line) for line in log_file.read_text().splitlines() if line.startswith("{")]
    return [c for c in found if c["call"] == what]


def apply(*documents):
    cluster.kubectl("apply", "-f", "-", stdin="\n---\n".join(json.dumps(d) for d in documents))


def resource(kind, name, spec):
    return {"apiVersion": "resource.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def publish(devices=("gpu-0",)):
    """Publishes the ResourceSlice, as a driver's controller does."""
    node = cluster.json("get", "nodes")["items"][0]["metadata"]["name"]
    apply(
        resource(
            "ResourceSlice",
            "gpus",
            {
                "driver": DRIVER,
                "nodeName": node,
                "pool": {"name": node, "generation": 1, "resourceSliceCount": 1},
                "devices": [{"name": d, "attributes": {"cores": {"int": 8}}} for d in devices],
            },
        )
    )


def pod(name, command="trap 'exit 1' TERM; sleep 1000 & wait"):
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "restartPolicy": "OnFailure",
            "resourceClaims": [{"name": "device", "resourceClaimTemplateName": "one-gpu"}],
            "containers": [
                {
                    "name": "box",
                    "image": "local/busybox:1",
                    "command": ["sh", "-c", command],
                    "resources": {"claims": [{"name": "device", "request": "gpu"}]},
                },
                {"name": "other", "image": "local/busybox:1", "command": ["sh", "-c", command]},
            ],
        },
    }


def claim_of(name):
    statuses = cluster.get_pod(name)["status"].get("resourceClaimStatuses", [])
    return statuses[0]["resourceClaimName"] if statuses else ""


def environment(name, container="box"):
    return cluster.kubectl("exec", name, "-c", container, "--", "sh", "-c", "echo $CLAIM").stdout.strip()


def ready(name, seconds=60):
    cluster.kubectl("wait", "--for=condition=Ready", f"pod/{name}", f"--timeout={seconds}s")


def a_driver_registers():
    global driver
    cluster.start()
    archive = cluster.data / "busybox.tar"
    harness.docker_archive(archive, "local/busybox:1", ["sh"])
    cluster.image("import", str(archive))
    root = cluster.data / "kubelet"
    wait_for("the registry of plugins", (root / "plugins_registry").exists)
    driver = subprocess.Popen(
        [PYTHON, str(harness.ROOT / "tests" / "support" / "plugins.py"), "claims", str(root), DRIVER, str(CDI_FILE)],
        stdout=open(log_file, "ab"),
        stderr=subprocess.STDOUT,
    )
    wait_for("registered", lambda: calls("registered"))
    assert calls("registered")[0]["ok"], str(calls("registered"))
    publish()
    apply(
        resource("DeviceClass", "gpu", {"selectors": [{"cel": {"expression": f"device.driver == '{DRIVER}'"}}]}),
        resource(
            "ResourceClaimTemplate",
            "one-gpu",
            {
                "spec": {
                    "devices": {
                        "requests": [
                            {
                                "name": "gpu",
                                "exactly": {
                                    "deviceClassName": "gpu",
                                    "selectors": [{"cel": {"expression": f"device.attributes['{DRIVER}'].cores >= 8"}}],
                                },
                            }
                        ]
                    }
                }
            },
        ),
    )


def a_pod_gets_its_device():
    apply(pod("first"))
    ready("first")
    claim = claim_of("first")
    assert claim.startswith("first-device-"), claim
    assert environment("first") == claim, "the container has no device"
    assert environment("first", "other") == "", "a container has a device that it did not ask for"
    state = cluster.kubectl("get", "resourceclaims", claim, "--no-headers").stdout
    assert "allocated,reserved" in state


def an_unhealthy_device_is_reported():
    def health():
        statuses = {s["name"]: s for s in cluster.get_pod("first")["status"]["containerStatuses"]}
        assert "allocatedResourcesStatus" not in statuses["other"]
        found = statuses["box"].get("allocatedResourcesStatus", [])
        return [(s["name"], r["health"], r.get("message")) for s in found for r in s["resources"]]

    wait_for("a healthy device", lambda: health() == [("claim:device/gpu", "Healthy", None)])
    driver.send_signal(signal.SIGUSR1)
    wait_for("an unhealthy device", lambda: health() == [("claim:device/gpu", "Unhealthy", "too hot")])


def the_next_waits():
    apply(pod("second"))
    wait_for("a reason", lambda: "cannot allocate all claims" in cluster.kubectl("describe", "pod", "second").stdout)
    why = cluster.skiff_command("why", "second", "--kubeconfig", str(cluster.kubeconfig)).stdout
    assert "1 of 1 devices match, 0 of them free" in why


def device_allocations_survive_sigkill():
    cluster.kill()
    cluster.start()
    wait_for("the driver again", lambda: len(calls("registered")) == 2)
    publish()
    cluster.kubectl("exec", "first", "-c", "box", "--", "kill", "1", ok=False)
    wait_for("a restart", lambda: cluster.get_pod("first")["status"]["containerStatuses"][0]["restartCount"] == 1)
    ready("first")
    assert environment("first") == claim_of("first"), "the container lost its device"
    assert len(calls("prepare")) == 1, "prepared twice: " + str(calls("prepare"))


def a_released_device_is_reallocated():
    claim = claim_of("first")
    cluster.kubectl("delete", "pod", "first", "--timeout=60s")
    ready("second")
    assert [c["claim"] for c in calls("unprepare")] == [claim], str(calls("unprepare"))
    assert environment("second") == claim_of("second"), "the second pod has no device"
    wait_for("the first claim gone", lambda: cluster.kubectl("get", "resourceclaims", claim, ok=False).returncode != 0)


def a_device_with_hooks_is_refused():
    cluster.kubectl("delete", "pod", "second", "--timeout=60s")
    apply(pod("hooked", "echo $(cat /by-a-hook); sleep 1000"))
    wait_for("the refusal", lambda: "has hooks" in cluster.kubectl("describe", "pod", "hooked").stdout)
    cluster.kubectl("delete", "pod", "hooked", "--timeout=60s")


def a_terminated_pod_releases_its_device():
    apply(pod("third", "true"), pod("fourth", "true"))
    for name in ("third", "fourth"):
        cluster.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", f"pod/{name}", "--timeout=60s")
    wait_for("no claims", lambda: not cluster.json("get", "resourceclaims")["items"])
    wait_for("the release of each device", lambda: len(calls("unprepare")) >= 5)
    assert len(calls("unprepare")) == 5, str(calls("unprepare"))


STEPS = [
    a_driver_registers,
    a_pod_gets_its_device,
    an_unhealthy_device_is_reported,
    the_next_waits,
    device_allocations_survive_sigkill,
    a_released_device_is_reallocated,
    a_device_with_hooks_is_refused,
    a_terminated_pod_releases_its_device,
]
try:
    code = harness.run_steps("devices", STEPS, cluster)
finally:
    if driver:
        driver.kill()
        driver.wait()
    CDI_FILE.unlink(missing_ok=True)
raise SystemExit(code)
