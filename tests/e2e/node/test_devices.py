"""Dynamic Resource Allocation (DRA): a driver using the official gRPC library offers one device.
One pod gets it, and a second waits until the first ends, also across a server crash."""
import signal

import pytest

from common import SKIFF, run, wait_for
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


def test_device_with_hooks_is_refused(api, driver):
    api.create(pod("hooked"))
    wait_container(api, "hooked", lambda status: "has hooks" in str(status))
    api.delete("pod", "hooked")
    wait_for("the release", lambda: len(claims_in(driver, "unprepare", api)) == 1)


def test_terminated_pod_releases_its_device(api, driver):
    api.create(pod("a", "true"), pod("b", "true"))
    claims = [claim_of(api.wait_phase(name, "Succeeded")) for name in "ab"]
    api.wait_list("resourceclaim", lambda left: not left)
    wait_for("the release of each device", lambda: sorted(claims_in(driver, "unprepare", api)) == claims)
