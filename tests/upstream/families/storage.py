"""Binding, attaching and detaching volumes."""
from scenarios import dig

from .parts import APP, HOST, POOL, add_node, alive, claim, pod, report, startable

VOLUME, CLAIM, DRIVER = "PersistentVolume", "PersistentVolumeClaim", "example.com"
RESYNC = 17  # upstream looks at waiting claims every 15 s


def volume(name, size=1, **fields):
    source = {"driver": DRIVER, "volumeHandle": name}
    return {"capacity": {"storage": f"{size}Gi"}, "storageClassName": "NS-c", "csi": source, **fields}


def pending(one):
    return dig(one, "status.phase") == "Pending"


def wait_for_resyncs(s):
    s.retry_delay = lambda: RESYNC if s.all(CLAIM, pending) else 0


def volumes(s):
    wait_for_resyncs(s)
    sizes = iter(s.sample(range(1, 30), 29))  # no two volumes tie

    def shape():
        modes = s.maybe(s.one(["ReadWriteMany"], ["ReadWriteOnce", "ReadWriteMany"], ["ReadWriteOncePod"]), 0.4)
        return {"accessModes": modes or ["ReadWriteOnce"], "volumeMode": s.maybe("Block", 0.1)}

    def add_volume():
        size, match = next(sizes), {"key": HOST, "operator": "In", "values": [s.one("NS-a", "NS-b")]}
        spec = {
            **volume(f"NS-v{size}", size, **shape()),
            "persistentVolumeReclaimPolicy": s.one("Retain", "Retain", "Delete"),
            "claimRef": s.maybe({"namespace": "NS", "name": s.choice("xyz")}, 0.15),
            "nodeAffinity": s.maybe({"required": {"nodeSelectorTerms": [{"matchExpressions": [match]}]}}),
        }
        s.create(VOLUME, f"NS-v{size}", spec, {"labels": {"app": s.choice("ab")}})

    def add_claim():
        if name := s.any(CLAIM, pending):  # two would race for a volume
            return s.delete(CLAIM, name)
        choice = {"selector": s.maybe({"matchLabels": APP}, 0.2), "volumeName": s.maybe(s.any(VOLUME), 0.2)}
        s.create(CLAIM, s.choice("xyz"), claim(s.one("1Gi", "5Gi", "15Gi"), **shape(), **choice))

    def free():
        name = s.any(VOLUME, lambda one: dig(one, "spec.claimRef"))
        s.set(VOLUME, name, s.one("spec.claimRef", "spec.claimRef.uid"), None, quiet=RESYNC)

    def add_pod():
        ephemeral = {"ephemeral": {"volumeClaimTemplate": {"spec": claim()}}}
        source = s.maybe(ephemeral, 0.15) or {"persistentVolumeClaim": {"claimName": s.any(CLAIM) or "x"}}
        s.create("Pod", s.choice("pq"), pod(nodeName=None, nodeSelector=POOL, volumes=[{"name": "v", **source}]))

    add_node(s, "a")
    for _ in range(3):
        add_volume()
    provisioner, mode = s.one("kubernetes.io/no-provisioner", DRIVER), s.one("Immediate", "WaitForFirstConsumer")
    s.create("StorageClass", "NS-c", provisioner=provisioner, allowVolumeExpansion=True, volumeBindingMode=mode)
    s.quiet = 3  # the scheduler polls for bindings
    add_claim()
    s.walk(
        12,
        (2, add_volume),
        (4, add_claim),
        (4, add_pod),
        (1, free),
        (1, lambda: s.delete("Pod", s.any("Pod"), grace=0)),
        (1, lambda: report(s, s.any("Pod", startable), "Succeeded")),
        (2, lambda: s.delete(CLAIM, s.any(CLAIM))),
        (1, lambda: s.delete(VOLUME, s.any(VOLUME))),
        (0.5, lambda: s.set(CLAIM, s.any(CLAIM), "spec.resources.requests.storage", "40Gi")),
    )


def attach(s):
    def add_pod():
        used = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in s.some("xy")]
        s.create("Pod", f"p{next(s.serial)}", pod(nodeName=s.any("Node"), volumes=used, restartPolicy="Never"))

    def report_mounts():
        node = s.any("Node")
        attached = sorted(one["name"] for one in s.get("Node", node, "status.volumesAttached") or [])
        s.set("Node", node, "status.volumesInUse", [name for name in attached if s.chance(0.7)])

    def toggle_out_of_service():
        node, taint = s.any("Node"), {"key": "node.kubernetes.io/out-of-service", "effect": "NoSchedule"}
        s.set("Node", node, "spec.taints", None if s.get("Node", node, "spec.taints") else [taint])

    def play_attacher():
        for name in s.all("VolumeAttachment", lambda one: not dig(one, "status.attached")):
            s.set("VolumeAttachment", name, "status.attached", True)

    wait_for_resyncs(s)
    for name in "ab":
        add_node(s, name, annotations={"volumes.kubernetes.io/controller-managed-attach-detach": "true"})
    for name in "xy":
        modes = [s.one("ReadWriteOnce", "ReadWriteOnce", "ReadWriteMany", "ReadOnlyMany")]
        s.create(VOLUME, f"NS-{name}", volume(f"NS-{name}", accessModes=modes))
        s.create(CLAIM, name, claim(accessModes=modes, volumeName=f"NS-{name}"))
    s.quiet = 3  # upstream polls each VolumeAttachment
    s.walk(
        12,
        (4, add_pod),
        (3, report_mounts),
        (0.7, toggle_out_of_service),
        (4, lambda: s.delete("Pod", s.any("Pod"), grace=s.one(0, 0, None))),
        (2, lambda: report(s, s.any("Pod", alive), s.one("ready", "Succeeded", "Failed"))),
        after=play_attacher,
    )


FAMILIES = volumes, attach
