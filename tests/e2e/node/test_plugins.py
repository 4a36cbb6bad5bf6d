"""Kubelet plugins, using the official gRPC library: a device plugin, and a CSI driver whose volumes
are attached, staged, mounted, expanded and released, also across a server crash."""
import functools
import json
import os
import signal
import subprocess
import sys

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
# Debian's gRPC belongs to Debian's Python, whichever comes first on the path.
PYTHON = next(
    (
        p
        for p in ("/usr/bin/python3", sys.executable)
        if subprocess.run([p, "-c", "import grpc"], capture_output=True).returncode == 0
    ),
    None,
)
if PYTHON is None:
    harness.skip("needs python3-grpcio, for the driver and the plugin")
harness.enter_namespace()
cluster = Cluster()
ROOT = cluster.data / "kubelet"
DRIVER = "disk.test"
plugins = {}


class Plugin:
    def __init__(self, name, *args):
        self.log = cluster.data / f"{name}.log"
        self.process = subprocess.Popen(
            [PYTHON, str(harness.ROOT / "tests" / "support" / "plugins.py"), *args],
            stdout=open(self.log, "ab"),
            stderr=subprocess.STDOUT,
        )
        plugins[name] = self

    def calls(self, what, **wanted):
        found = [json.loads(line) for line in self.log.read_text().splitlines() if line.startswith("{")]
        return [c for c in found if c["call"] == what and all(c[k] == v for k, v in wanted.items())]

    def end(self):
        self.process.kill()
        self.process.wait()


def apply(*documents):
    cluster.kubectl("apply", "-f", "-", stdin="\n---\n".join(json.dumps(d) for d in documents))


def pod(name, volumes=(), container=None, **spec):
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "volumes": list(volumes),
            **spec,
            "containers": [
                {"name": "box", "image": "local/busybox:1", "command": ["sleep", "1000"], **(container or {})}
            ],
        },
    }


def volume(name, handle, **spec):
    claim = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": name},
        "spec": {"accessModes": ["ReadWriteOnce"], "volumeName": name, "resources": {"requests": {"storage": "1Gi"}}},
    }
    if "volumeMode" in spec:
        claim["spec"]["volumeMode"] = spec["volumeMode"]
    claim["spec"]["storageClassName"] = spec.get("storageClassName", "")
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "1Gi"},
            "persistentVolumeReclaimPolicy": "Retain",
            "csi": {
                "driver": DRIVER,
                "volumeHandle": handle,
                "volumeAttributes": {"colour": "blue"},
                "nodeStageSecretRef": {"name": "key", "namespace": "default"},
            },
            **spec,
        },
    }, claim


def ready(name):
    cluster.kubectl("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=60s")


def attach_all():
    """What a driver's external-attacher does."""
    for a in cluster.json("get", "volumeattachments")["items"]:
        if not a.get("status", {}).get("attached"):
            cluster.kubectl(
                "patch",
                "volumeattachment",
                a["metadata"]["name"],
                "--subresource=status",
                "--type=merge",
                "-p",
                '{"status": {"attached": true, "attachmentMetadata": {"device": "7"}}}',
            )
            return a["spec"]
    return None


def mounts():
    return [line.split()[1] for line in open("/proc/mounts") if str(ROOT) in line]


def a_driver_registers():
    cluster.start()
    wait_for(
        "the node",
        lambda: "True"
        in cluster.kubectl("get", "nodes", "-o", "jsonpath={..status.conditions[?(@.type=='Ready')].status}").stdout,
    )
    archive = cluster.data / "busybox.tar"
    harness.docker_archive(archive, "local/busybox:1", ["sh"])
    cluster.image("import", str(archive))
    wait_for("the registry of plugins", (ROOT / "plugins_registry").exists)
    Plugin("driver", "csi", str(ROOT), DRIVER, str(cluster.data / "disks"))
    wait_for("registered", lambda: plugins["driver"].calls("registered", ok=True))
    node = cluster.json("get", "csinodes")["items"][0]
    assert (node["spec"]["drivers"]
        == [
            {
                "name": DRIVER,
                "nodeID": "node-" + DRIVER,
                "topologyKeys": ["topology.test/zone"],
                "allocatable": {"count": 7},
            }
        ]), str(node["spec"])
    labels = cluster.json("get", "nodes")["items"][0]["metadata"]["labels"]
    assert labels.get("topology.test/zone") == "z1", str(labels)
    apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "key"}, "stringData": {"word": "open"}})


def unfinished_attachments_are_removed():
    def in_use():
        return cluster.json("get", "nodes")["items"][0]["status"].get("volumesInUse")

    def attachments():
        return cluster.json("get", "volumeattachments")["items"]

    waiting = pod(
        "waiting",
        [{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}],
        {"volumeMounts": [{"name": "d", "mountPath": "/d"}]},
    )
    cluster.kubectl("delete", "csidriver", DRIVER)
    apply(waiting)
    wait_for("a pending attachment", lambda: in_use() and attachments())
    cluster.kubectl("delete", "pod", "waiting")
    wait_for("its removal with the pod", lambda: not in_use() and not attachments())
    apply(waiting)
    wait_for("a pending attachment", lambda: in_use() and attachments())
    apply(
        {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "CSIDriver",
            "metadata": {"name": DRIVER},
            "spec": {"attachRequired": False},
        }
    )
    ready("waiting")
    wait_for("its removal once the driver needs none", lambda: not in_use() and not attachments())
    cluster.kubectl("delete", "pod", "waiting")


def a_claim_is_attached_staged_and_mounted():
    apply(
        *volume("data", "vol-1", storageClassName="growing"),
        pod(
            "one",
            [{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}],
            {"volumeMounts": [{"name": "d", "mountPath": "/d"}]},
        ),
    )
    attachment = wait_for("a VolumeAttachment", attach_all)
    assert attachment["attacher"] == DRIVER and attachment["source"] == {"persistentVolumeName": "data"}, str(attachment)
    ready("one")
    staged = plugins["driver"].calls("stage")[0]
    assert (staged["publish_context"] == {"device": "7"}
        and staged["secrets"] == {"word": "open"}
        and staged["volume_context"] == {"colour": "blue"}), str(staged)
    cluster.kubectl("exec", "one", "--", "sh", "-c", "echo kept > /d/file")
    assert (cluster.data / "disks" / "vol-1" / "file").read_text() == "kept\n", "the file is not on the volume"
    in_use = wait_for("volumesInUse", lambda: cluster.json("get", "nodes")["items"][0]["status"].get("volumesInUse"))
    assert in_use == [f"kubernetes.io/csi/{DRIVER}^vol-1"]


def a_volume_grows():
    cluster.kubectl("patch", "pv", "data", "-p", '{"spec": {"capacity": {"storage": "2Gi"}}}')
    cluster.kubectl("annotate", "pvc", "data", "seen=1")  # as a resizer writes to the claim
    wait_for("NodeExpandVolume", lambda: plugins["driver"].calls("expand", bytes=2 << 30))
    wait_for("its size", lambda: cluster.json("get", "pvc", "data")["status"]["capacity"]["storage"] == "2Gi")


def fault(name):
    return cluster.data / "disks" / f"{name}.fault"


def user_of(name, claim, **spec):
    return pod(
        name,
        [{"name": "d", "persistentVolumeClaim": {"claimName": claim}}],
        {"volumeMounts": [{"name": "d", "mountPath": "/d"}]},
        **spec,
    )


@functools.cache
def node_name():
    return cluster.json("get", "nodes")["items"][0]["metadata"]["name"]


def a_failed_expansion_is_reported_on_the_claim():
    def status():
        return cluster.json("get", "pvc", "data")["status"]

    def request(size):
        cluster.kubectl(
            "patch", "pvc", "data", "-p", json.dumps({"spec": {"resources": {"requests": {"storage": size}}}})
        )

    def wait_for_state(state):
        wait_for(state, lambda: status()["allocatedResourceStatuses"] == {"storage": state})

    cluster.apply(
        {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": "growing"},
            "provisioner": DRIVER,
            "allowVolumeExpansion": True,
        }
    )
    request("3Gi")
    fault("expand").touch()
    cluster.kubectl("patch", "pv", "data", "-p", '{"spec": {"capacity": {"storage": "3Gi"}}}')
    cluster.kubectl("annotate", "pvc", "data", "seen=2", "--overwrite")
    wait_for(
        "the condition",
        lambda: any(
            c["type"] == "NodeResizeError" and "damaged" in c["message"] for c in status().get("conditions", [])
        ),
    )
    assert status()["allocatedResourceStatuses"] == {"storage": "NodeResizeInProgress"}, str(status())
    request("2500Mi")  # the resizer accepts a smaller request only after this state
    wait_for_state("NodeResizeInfeasible")
    cluster.kubectl(
        "patch",
        "pvc",
        "data",
        "--subresource=status",
        "-p",
        '{"status": {"allocatedResourceStatuses": {"storage": "NodeResizePending"}}}',
    )
    wait_for_state("NodeResizeInfeasible")
    fault("expand").unlink()
    wait_for("the retry", lambda: status()["capacity"]["storage"] == "3Gi", 60)
    assert not status().get("conditions") and not status().get("allocatedResourceStatuses"), str(status())
    metrics = cluster.kubectl("get", "--raw", f"/api/v1/nodes/{node_name()}/proxy/metrics").stdout
    assert 'kubelet_volume_stats_used_bytes{namespace="default",persistentvolumeclaim="data"} 400' in metrics, "no volume statistics"


def a_failed_unstage_does_not_hold_the_pod():
    apply(*volume("busy", "vol-3"), user_of("four", "busy"))
    ready("four")
    fault("unstage").touch()
    cluster.kubectl("delete", "pod", "four", "--timeout=30s")
    cluster.kill()
    fault("unstage").unlink()
    assert mounts(), "the volume is not staged"
    cluster.start()
    wait_for("the retry after a restart", lambda: not mounts(), 60)
    wait_for("the removal of its checkpoint", lambda: not list(ROOT.glob("pods/unstage-*")))


def unused_and_exclusive_claims():
    exclusive, claim = volume("exclusive", "vol-4", accessModes=["ReadWriteOncePod"])
    claim["spec"]["accessModes"] = ["ReadWriteOncePod"]
    apply(
        exclusive,
        claim,
        *volume("unused", "vol-5"),
        user_of("first", "exclusive"),
        pod("idle", [{"name": "d", "persistentVolumeClaim": {"claimName": "unused"}}]),
    )
    ready("first")
    ready("idle")
    assert not plugins["driver"].calls("stage", handle="vol-5"), "a claim that no container uses was mounted"
    apply(user_of("second", "exclusive", nodeName=node_name()))
    wait_for("a refusal", lambda: "already in use by another pod" in cluster.kubectl("get", "events").stdout)
    cluster.kubectl("delete", "pod", "first", "idle")
    ready("second")
    cluster.kubectl("delete", "pod", "second")


def a_pod_over_the_attach_limit_fails():
    cluster.kubectl("delete", "csidriver", DRIVER)
    apply(
        {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "CSIDriver",
            "metadata": {"name": DRIVER},
            "spec": {"nodeAllocatableUpdatePeriodSeconds": 10},
        },
        user_of("five", "data"),
    )
    fault("small").touch()
    attachment = wait_for("an attachment", lambda: cluster.json("get", "volumeattachments")["items"])[0]["metadata"][
        "name"
    ]
    cluster.kubectl(
        "patch",
        "volumeattachment",
        attachment,
        "--subresource=status",
        "--type=merge",
        "-p",
        '{"status": {"attached": false, "attachError": {"message": "no slot", "errorCode": 8}}}',
    )
    wait_for(
        "the failure",
        lambda: cluster.json("get", "pod", "five")["status"].get("reason") == "VolumeAttachmentLimitExceeded",
    )

    def limit():
        return cluster.json("get", "csinodes")["items"][0]["spec"]["drivers"][0]["allocatable"]["count"]

    assert limit() == 3, "the limit was not read again"
    fault("small").unlink()
    wait_for("the periodic update", lambda: limit() == 7, pause=0.5)


def blocks_and_inline_volumes():
    apply(
        {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "CSIDriver",
            "metadata": {"name": DRIVER},
            "spec": {
                "attachRequired": False,
                "podInfoOnMount": True,
                "volumeLifecycleModes": ["Persistent", "Ephemeral"],
            },
        },
        *volume("raw", "vol-2", volumeMode="Block"),
        pod(
            "two",
            [
                {"name": "r", "persistentVolumeClaim": {"claimName": "raw"}},
                {"name": "i", "csi": {"driver": DRIVER, "volumeAttributes": {"size": "1"}}},
            ],
            {
                "volumeDevices": [{"name": "r", "devicePath": "/dev/raw"}],
                "volumeMounts": [{"name": "i", "mountPath": "/i"}],
            },
        ),
    )
    ready("two")
    zeros = cluster.kubectl(
        "exec", "two", "--", "sh", "-c", "head -c 4 /dev/raw | wc -c; echo x > /i/file"
    ).stdout.strip()
    assert zeros == "4", f"the device: {zeros}"
    context = plugins["driver"].calls("publish", block=False)[-1]["volume_context"]
    assert context["csi.storage.k8s.io/ephemeral"] == "true" and context["csi.storage.k8s.io/pod.name"] == "two", str(context)


def a_privileged_container_gets_its_block_volume():
    apply(
        pod(
            "privileged",
            [{"name": "r", "persistentVolumeClaim": {"claimName": "raw"}}],
            {"volumeDevices": [{"name": "r", "devicePath": "/dev/claimed"}], "securityContext": {"privileged": True}},
        )
    )
    ready("privileged")
    cluster.kubectl("exec", "privileged", "--", "ls", "/dev/claimed", "/dev/kmsg")
    cluster.kubectl("delete", "pod", "privileged")


def a_read_only_volume_is_read_only_for_every_pod():
    source, claim = volume("fixed", "vol-fixed")
    source["spec"]["csi"]["readOnly"] = True
    volumes = [{"name": "d", "persistentVolumeClaim": {"claimName": "fixed"}}]
    apply(source, claim, pod("reader", volumes, {"volumeMounts": [{"name": "d", "mountPath": "/d"}]}))
    ready("reader")
    refusal = cluster.kubectl("exec", "reader", "--", "sh", "-c", "echo x > /d/file", ok=False).stderr
    assert "Read-only" in refusal
    cluster.kubectl("delete", "pod", "reader")


def volumes_survive_and_are_released():
    cluster.kill()
    cluster.start()
    wait_for("the driver again", lambda: len(plugins["driver"].calls("registered", ok=True)) == 2)
    wait_for("exec", lambda: cluster.kubectl("exec", "one", "--", "true", ok=False).returncode == 0)
    assert cluster.kubectl("exec", "one", "--", "cat", "/d/file").stdout == "kept\n", "the volume is gone"
    cluster.kubectl("delete", "pod", "one", "two", "--timeout=60s")
    wait_for("nothing mounted", lambda: not mounts())
    assert (cluster.data / "disks" / "vol-1" / "file").exists(), "the volume's data was removed"
    wait_for("NodeUnstageVolume", lambda: plugins["driver"].calls("unstage", handle="vol-1"))
    wait_for("no attachment", lambda: not cluster.json("get", "volumeattachments")["items"])


def a_driver_returns_an_error():
    apply(
        *volume("bad", "missing"),
        pod(
            "three",
            [{"name": "d", "persistentVolumeClaim": {"claimName": "bad"}}],
            {"volumeMounts": [{"name": "d", "mountPath": "/d"}]},
        ),
    )
    why = "rpc error: code = NotFound desc = volume missing: 100% gone"
    wait_for(
        "an Event with the driver's error",
        lambda: why in cluster.kubectl("get", "events", "-o", "jsonpath={.items[*].message}").stdout,
        30,
    )
    cluster.kubectl("delete", "pod", "three", "--timeout=60s")
    assert not plugins["driver"].calls("unstage", handle="missing"), "a volume that was never staged was unstaged"


def devices_are_given_to_containers():
    Plugin("gpus", "device", str(ROOT), "example.test/gpu", "g0", "g1")

    def amounts():
        status = cluster.json("get", "nodes")["items"][0]["status"]
        return status["capacity"].get("example.test/gpu"), status["allocatable"].get("example.test/gpu")

    wait_for("two devices", lambda: amounts() == ("2", "2"))
    two_gpus = {"resources": {"limits": {"example.test/gpu": "2"}}}
    apply(pod("worker", container=two_gpus), pod("later", container=two_gpus))
    ready("worker")
    seen = cluster.kubectl(
        "exec", "worker", "--", "sh", "-c", "echo $TEST_DEVICES; test -c /dev/test-device && echo there"
    ).stdout
    assert seen.split() == ["g0,g1", "there"], seen
    listed = subprocess.run(
        [PYTHON, str(harness.ROOT / "tests/support/plugins.py"), "resources", ROOT], capture_output=True, text=True
    )
    assert listed.stdout == "worker box example.test/gpu g0\nworker box example.test/gpu g1\n", listed.stdout + listed.stderr
    assert cluster.json("get", "pod", "later")["status"]["phase"] == "Pending", "there was no device left"
    cluster.kubectl("delete", "pod", "worker")
    ready("later")
    init = [{"name": "init", "image": "local/busybox:1", "command": ["true"], **two_gpus}]
    apply(pod("bound", initContainers=init, nodeName=node_name()))
    wait_for("a rejection", lambda: cluster.json("get", "pod", "bound")["status"]["phase"] == "Failed")
    os.kill(plugins["gpus"].process.pid, signal.SIGUSR1)
    wait_for("an unhealthy device", lambda: amounts() == ("2", "1"))


def a_restart_releases_the_devices_of_deleted_pods():
    cluster.kill()
    checkpoint = ROOT / "device-plugins/kubelet_internal_checkpoint"
    state = json.loads(checkpoint.read_text())
    kept = state["grants"]
    checkpoint.write_text(json.dumps({**state, "grants": [*kept, {**kept[0], "podUID": "deleted"}]}))
    cluster.start()
    wait_for("only the allocations of existing pods", lambda: json.loads(checkpoint.read_text())["grants"] == kept)


def a_restart_deletes_the_sockets_of_device_plugins():
    sockets = [path.name for path in (ROOT / "device-plugins").iterdir() if path.is_socket()]
    assert sockets == ["kubelet.sock"]


STEPS = [
    a_driver_registers,
    a_claim_is_attached_staged_and_mounted,
    a_volume_grows,
    a_failed_expansion_is_reported_on_the_claim,
    blocks_and_inline_volumes,
    a_privileged_container_gets_its_block_volume,
    a_read_only_volume_is_read_only_for_every_pod,
    volumes_survive_and_are_released,
    unfinished_attachments_are_removed,
    a_driver_returns_an_error,
    a_failed_unstage_does_not_hold_the_pod,
    unused_and_exclusive_claims,
    a_pod_over_the_attach_limit_fails,
    devices_are_given_to_containers,
    a_restart_releases_the_devices_of_deleted_pods,
    a_restart_deletes_the_sockets_of_device_plugins,
]
try:
    code = harness.run_steps("plugins", STEPS, cluster)
finally:
    for plugin in plugins.values():
        plugin.end()
raise SystemExit(code)
