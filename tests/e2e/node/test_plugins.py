"""Kubelet plugins, using the official gRPC library: a device plugin, and a CSI driver whose volumes
are attached, staged, mounted, expanded and released, also across a server crash."""
import hashlib
import json
import pathlib
import signal

import pytest

from api import condition
from common import run, wait_equal, wait_for
from kubelet_plugins import COMMAND, Plugin
from manifests import busybox_pod, manifest
from pods import KUBELET, PRIVILEGED, claimed, container, mounted, pod_with, start_pods, volume_and_claim, wait_output

pytestmark = pytest.mark.long
DRIVER, GPU = "disk.test", "example.test/gpu"
DISKS = pathlib.Path("/run/disks")  # NAME.fault in it switches on a fault of the driver
BEFORE_POLL = 30  # seconds; after a minute, the kubelet reads a claim even if it has missed the change
GRACE = {"terminationGracePeriodSeconds": 1}  # so that a pod is gone only after its kubelet has released it


@pytest.fixture(scope="module")
def plugin(server):
    DISKS.mkdir()
    server.api.create(manifest("Secret", "key", stringData={"word": "open"}))
    return Plugin(server, "csi", DRIVER, DISKS)


@pytest.fixture
def driver(server, api, plugin):
    """The CSI driver, without a CSIDriver object. Afterwards, all volumes must be released with their pods."""
    yield plugin
    api.delete("pod", *api.names("pod"))
    wait_equal(lambda: mounts(server), [])
    wait_attachment(api, exists=False)
    api.expect(200, "DELETE", api.path("csidriver"))


def csi_driver(**spec):
    return manifest("CSIDriver", DRIVER, "storage.k8s.io/v1", spec={"attachRequired": False, **spec})


def volume(name, read_only=False, secret="key", **both):
    csi = {
        "driver": DRIVER,
        "volumeHandle": f"vol-{name}",
        "readOnly": read_only,
        "volumeAttributes": {"colour": "blue"},
        "nodeStageSecretRef": {"name": secret, "namespace": "default"},
    }
    return volume_and_claim(name, {"csi": csi}, **both)


def user_of(claim, name="pod", **spec):
    return pod_with(name, claimed(claim), "trap exit TERM; sleep 1000 & wait", **GRACE, **spec)


def mounts(server):
    return [line for line in open("/proc/mounts") if f"{server.data}/kubelet" in line]


def wait_attachment(api, exists=True):
    api.wait("node", "node", lambda node: bool(node["status"].get("volumesInUse")) == exists)
    return api.wait_list("volumeattachment", lambda found: bool(found) == exists)


def answer_attachment(api, **status):
    """What a driver's external-attacher does."""
    (attachment,) = wait_attachment(api)
    return api.patch("volumeattachment", attachment["metadata"]["name"], {"status": status}, subresource="status")


def start_attached(api, name, **both):
    api.create(*volume(name, **both), user_of(name))
    spec = answer_attachment(api, attached=True, attachmentMetadata={"device": "7"})["spec"]
    assert (spec["attacher"], spec["source"]) == (DRIVER, {"persistentVolumeName": name})
    api.wait_ready("pod")


def start_with_block_and_inline_volume(api, name):
    api.create(csi_driver(podInfoOnMount=True, volumeLifecycleModes=["Persistent", "Ephemeral"]))
    api.create(*volume(name, volumeMode="Block"))
    volumes = [
        {"name": "raw", **claimed(name)},
        {"name": "v", "csi": {"driver": DRIVER, "volumeAttributes": {"size": "1"}}},
    ]
    fields = {"volumeDevices": [{"name": "raw", "devicePath": "/dev/raw"}], "volumeMounts": [mounted()]}
    start_pods(api, busybox_pod(name, container=fields, volumes=volumes, **GRACE))


def expand(api, name, size):
    api.patch("pv", name, {"spec": {"capacity": {"storage": size}}})
    api.patch("pvc", name, {"metadata": {"annotations": {"seen": size}}})  # as a resizer writes to the claim


def wait_capacity(api, name, size, **options):
    return api.wait("pvc", name, lambda claim: claim["status"]["capacity"]["storage"] == size, **options)


def test_driver_is_published(api, driver):
    wanted = {"name": DRIVER, "nodeID": f"node-{DRIVER}", "topologyKeys": ["topology.test/zone"]}
    assert api.get("csinode", "node")["spec"]["drivers"] == [{**wanted, "allocatable": {"count": 7}}]
    assert api.get("node", "node")["metadata"]["labels"]["topology.test/zone"] == "z1"


def test_claim_is_attached_staged_mounted_and_measured(api, driver):
    start_attached(api, "data")
    staged = driver.calls("stage", handle="vol-data")[0]
    assert staged["publish_context"] == {"device": "7"}
    assert staged["secrets"] == {"word": "open"}
    assert staged["volume_context"] == {"colour": "blue"}
    api.sh("pod", "echo kept > /v/file")
    assert (DISKS / "vol-data/file").read_text() == "kept\n"
    assert api.get("node", "node")["status"]["volumesInUse"] == [f"kubernetes.io/csi/{DRIVER}^vol-data"]
    series = f'kubelet_volume_stats_used_bytes{{namespace="{api.namespace}",persistentvolumeclaim="data"}} 400'
    wait_for("the volume's size", lambda: series in api.text(f"{KUBELET}/metrics"))


def test_expanded_block_and_inline_volumes_survive_a_crash_and_are_released(server, api, driver):
    start_attached(api, "kept")
    api.sh("pod", "echo kept > /v/file")
    expand(api, "kept", "2Gi")
    wait_capacity(api, "kept", "2Gi", seconds=BEFORE_POLL)
    assert driver.calls("expand", handle="vol-kept", bytes=2 << 30)
    start_with_block_and_inline_volume(api, "other")
    registrations = len(driver.calls("registered", ok=True))
    server.kill()
    server.start()
    wait_equal(lambda: len(driver.calls("registered", ok=True)), registrations + 1)
    wait_output(api, "pod", "cat /v/file", "kept\n")
    api.delete("pod", "pod", "other")
    wait_for("NodeUnstageVolume", lambda: driver.calls("unstage", handle="vol-kept") and not mounts(server))
    assert (DISKS / "vol-kept/file").exists()


@pytest.mark.full
def test_failed_expansion_is_reported_on_the_claim(api, driver):
    def request(size):
        api.patch("pvc", "grows", {"spec": {"resources": {"requests": {"storage": size}}}})

    def is_infeasible(claim):
        return claim["status"]["allocatedResourceStatuses"] == {"storage": "NodeResizeInfeasible"}

    start_attached(api, "grows", storageClassName="growing")
    api.create(manifest("StorageClass", "growing", "storage.k8s.io/v1", provisioner=DRIVER, allowVolumeExpansion=True))
    request("3Gi")
    (DISKS / "expand.fault").touch()
    expand(api, "grows", "3Gi")
    claim = api.wait("pvc", "grows", lambda claim: "damaged" in condition(claim, "NodeResizeError")["message"])
    assert claim["status"]["allocatedResourceStatuses"] == {"storage": "NodeResizeInProgress"}
    request("2500Mi")  # the resizer accepts a smaller request only after this state
    api.wait("pvc", "grows", is_infeasible, seconds=BEFORE_POLL)
    pending = {"allocatedResourceStatuses": {"storage": "NodeResizePending"}}
    api.patch("pvc", "grows", {"status": pending}, subresource="status")
    api.wait("pvc", "grows", is_infeasible, seconds=BEFORE_POLL)
    (DISKS / "expand.fault").unlink()
    status = wait_capacity(api, "grows", "3Gi")["status"]
    assert not status.get("conditions") and not status.get("allocatedResourceStatuses")


def test_block_and_inline_volumes_reach_containers(api, driver):
    start_with_block_and_inline_volume(api, "raw")
    assert api.sh("raw", "head -c 4 /dev/raw | wc -c; echo x > /v/file") == "4\n"
    context = driver.calls("publish", block=False)[-1]["volume_context"]
    assert (context["csi.storage.k8s.io/ephemeral"], context["csi.storage.k8s.io/pod.name"]) == ("true", "raw")
    handle = hashlib.sha256((context["csi.storage.k8s.io/pod.uid"] + "v").encode()).hexdigest()
    assert driver.calls("publish", handle=f"csi-{handle}")
    fields = {"volumeDevices": [{"name": "v", "devicePath": "/dev/claimed"}], "securityContext": PRIVILEGED}
    start_pods(api, user_of("raw", "privileged", container={**fields, "volumeMounts": []}))
    api.exec("privileged", "ls", "/dev/claimed", "/dev/kmsg")
    assert [call["volume_context"] for call in driver.calls("stage", handle="vol-raw")] == [{"colour": "blue"}]


def test_read_only_volume_is_read_only_for_every_pod(api, driver):
    api.create(csi_driver(), *volume("fixed", read_only=True))
    start_pods(api, user_of("fixed"))
    assert "Read-only" in api.exec("pod", "sh", "-c", "echo x > /v/file", ok=False).stderr


def test_read_only_volume_is_not_expanded(api, driver):
    api.create(csi_driver(), *volume("small", read_only=True))
    start_pods(api, user_of("small"))
    expand(api, "small", "2Gi")
    api.wait_event("pod", text="requested read-only file system")
    assert not driver.calls("expand", handle="vol-small")


def test_driver_of_inline_volumes_gets_no_claim(api, driver):
    api.create(csi_driver(volumeLifecycleModes=["Ephemeral"]), *volume("lasting"), user_of("lasting"))
    api.wait_event("pod", text='volume mode "Persistent" not supported')


def test_unfinished_attachment_is_removed_with_its_pod_or_once_the_driver_needs_none(api, driver):
    api.create(*volume("waiting"), user_of("waiting"))
    wait_attachment(api)
    api.delete("pod", "pod")
    wait_attachment(api, exists=False)
    api.create(user_of("waiting"))
    wait_attachment(api)
    api.create(csi_driver())
    api.wait_ready("pod")
    wait_attachment(api, exists=False)


def test_error_of_the_driver_is_reported_and_nothing_is_unstaged(api, driver):
    api.create(manifest("Secret", "temporary"), namespace="default")
    api.create(csi_driver(), *volume("missing", secret="temporary"), user_of("missing"))
    api.wait_event("pod", text="rpc error: code = NotFound desc = volume missing: 100% gone")
    # A retry that the deletion interrupts has an unknown outcome, and is undone. Without the Secret, none gets that far.
    api.delete("secret", "temporary", namespace="default")
    api.wait_event("pod", text='"temporary" not found')
    api.delete("pod", "pod")
    assert not driver.calls("unstage", handle="vol-missing")


@pytest.mark.parametrize("timed_out", [False, pytest.param(True, marks=pytest.mark.full)])
def test_volume_that_the_driver_has_refused_is_unpublished_only_after_a_timeout(api, driver, timed_out):
    if timed_out:
        (DISKS / "timeout.fault").touch()
    csi = {"driver": DRIVER, "volumeAttributes": {"refuse": "yes"}, "nodePublishSecretRef": {"name": "temporary"}}
    api.create(manifest("Secret", "temporary"), csi_driver(volumeLifecycleModes=["Ephemeral"]))
    api.create(pod_with("pod", {"csi": csi}, **GRACE))
    api.wait_event("pod", text="unknown attribute")
    api.delete("secret", "temporary")  # so that the deletion interrupts no call
    api.wait_event("pod", text='"temporary" not found')
    handle = hashlib.sha256((api.get("pod", "pod")["metadata"]["uid"] + "v").encode()).hexdigest()
    api.delete("pod", "pod")
    assert driver.calls("publish", handle=f"csi-{handle}")
    assert bool(driver.calls("unpublish", handle=f"csi-{handle}")) == timed_out


@pytest.mark.full
@pytest.mark.isolated
def test_driver_is_registered_only_with_a_version_1(server, api, tmp_path):
    Plugin(server, "csi", DRIVER, tmp_path).process.kill()
    (tmp_path / "version.fault").touch()
    Plugin(server, "csi", DRIVER, tmp_path, refused=True).process.kill()
    (tmp_path / "version.fault").unlink()
    Plugin(server, "csi", DRIVER, tmp_path)
    api.create(csi_driver(volumeLifecycleModes=["Ephemeral"]))
    start_pods(api, pod_with("pod", {"csi": {"driver": DRIVER}}))


def test_failed_unstage_does_not_hold_the_pod_and_is_repeated_after_a_crash(server, api, driver):
    api.create(csi_driver(), *volume("busy"))
    start_pods(api, user_of("busy"))
    (DISKS / "unstage.fault").touch()
    api.delete("pod", "pod")
    server.kill()
    (DISKS / "unstage.fault").unlink()
    assert mounts(server)
    server.start()
    wait_equal(lambda: mounts(server), [])
    wait_equal(lambda: list(server.data.glob("kubelet/pods/unstage-*")), [])


def test_claim_that_no_container_uses_is_not_staged(api, driver):
    api.create(csi_driver(), *volume("unused"))
    start_pods(api, user_of("unused", container={"volumeMounts": []}))
    assert not driver.calls("stage", handle="vol-unused")


def test_kubelet_gives_an_exclusive_claim_to_one_pod_at_a_time(api, driver):
    api.create(csi_driver(), *volume("exclusive", accessModes=["ReadWriteOncePod"]))
    start_pods(api, user_of("exclusive", "first"))
    api.create(user_of("exclusive", "second", nodeName="node"))
    api.wait_event("second", text="already in use by another pod")
    api.delete("pod", "first")
    api.wait_ready("second")


@pytest.mark.full
def test_pod_over_the_attach_limit_fails_and_the_limit_is_read_again(api, driver):
    def limit(node):
        return node["spec"]["drivers"][0]["allocatable"]["count"]

    api.create(csi_driver(attachRequired=True, nodeAllocatableUpdatePeriodSeconds=10), *volume("over"), user_of("over"))
    (DISKS / "small.fault").touch()
    answer_attachment(api, attached=False, attachError={"message": "no slot", "errorCode": 8})
    api.wait("pod", "pod", lambda pod: pod["status"]["reason"] == "VolumeAttachmentLimitExceeded")
    assert limit(api.get("csinode", "node")) == 3
    (DISKS / "small.fault").unlink()
    api.wait("csinode", "node", lambda node: limit(node) == 7, seconds=30)


@pytest.mark.isolated
class TestDevicePlugin:
    BOTH = {"resources": {"limits": {GPU: "2"}}}

    def wait_allocatable(self, api, count):
        api.wait(
            "node", "node", lambda n: (n["status"]["capacity"][GPU], n["status"]["allocatable"][GPU]) == ("2", count)
        )

    @pytest.fixture
    def gpus(self, server, api):
        """The pod "worker" has both devices."""
        plugin = Plugin(server, "device", GPU, "g0", "g1")
        self.wait_allocatable(api, "2")
        start_pods(api, busybox_pod("worker", container=self.BOTH, **GRACE))
        return plugin

    def test_devices_are_given_to_one_pod_at_a_time_while_they_are_healthy(self, server, api, gpus):
        assert api.sh("worker", "echo $TEST_DEVICES; test -c /dev/test-device") == "g0,g1\n"
        assert (
            run(*COMMAND, "resources", server.data / "kubelet").stdout == f"worker box {GPU} g0\nworker box {GPU} g1\n"
        )
        api.create(busybox_pod("later", container=self.BOTH))
        api.wait_condition("pod", "later", "PodScheduled", "False")
        api.delete("pod", "worker")
        api.wait_ready("later")
        api.create(busybox_pod("bound", initContainers=[container("init", "true", **self.BOTH)], nodeName="node"))
        api.wait_phase("bound", "Failed")
        gpus.process.send_signal(signal.SIGUSR1)
        self.wait_allocatable(api, "1")

    def test_device_of_an_init_container_is_reused_before_those_that_the_plugin_prefers(self, server, api):
        Plugin(server, "device", GPU, "g0", "g1", "g2")
        api.wait("node", "node", lambda node: node["status"]["allocatable"][GPU] == "3")
        init = container("init", "true", resources={"limits": {GPU: "1"}})
        main = {**self.BOTH, "env": [{"name": "SET_BY", "value": "pod"}]}
        start_pods(api, busybox_pod("worker", container=main, initContainers=[init], **GRACE))
        assert api.sh("worker", "echo $TEST_DEVICES $SET_BY") == "g2,g0 pod\n"

    def test_restart_removes_the_allocations_of_deleted_pods_and_the_sockets_of_plugins(self, server, gpus):
        server.kill()
        checkpoint = server.data / "kubelet/device-plugins/kubelet_internal_checkpoint"
        state = json.loads(checkpoint.read_text())
        kept = state["grants"]
        checkpoint.write_text(json.dumps({**state, "grants": [*kept, {**kept[0], "podUID": "deleted"}]}))
        server.start()
        wait_equal(lambda: json.loads(checkpoint.read_text())["grants"], kept)
        wait_equal(lambda: [path.name for path in checkpoint.parent.iterdir() if path.is_socket()], ["kubelet.sock"])
