"""Every writable mount in a container's mount table is bounded, or counts against the pod's ephemeral-storage limit.
The node's runtime directory is a small tmpfs, like /run on a small device."""
import json
import os
import shutil
import subprocess

import harness
from harness import check, wait_for
from image_lab import ImageLab

harness.fetch_kubectl()
harness.enter_namespace()
node = ImageLab()
IMAGE = "volumes:1"
MIB = 1 << 20
# Nothing can be stored in these. RLIMIT_MSGQUEUE bounds mqueue.
KERNEL_FILE_SYSTEMS = {"proc", "devpts", "mqueue"}
VOLUMES = [
    {"name": "disk", "emptyDir": {}},
    {"name": "memory", "emptyDir": {"medium": "Memory"}},
    {"name": "config", "configMap": {"name": "kube-root-ca.crt"}},
    {"name": "image", "image": {"reference": IMAGE}},
]
MOUNTS = [
    *({"name": v["name"], "mountPath": "/" + v["name"]} for v in VOLUMES),
    {"name": "disk", "mountPath": "/part", "subPath": "part"},
]
LIMITS = {"limits": {"ephemeral-storage": "1Mi", "memory": "64Mi"}}
TABLE = (
    "while read source point type options rest; do echo $point $type $options $(busybox stat -f -c '%b %S' $point) "
    "$(busybox stat -c %F $point); done < /proc/mounts"
)


def container(name, script):
    return {
        "name": name,
        "image": IMAGE,
        "command": ["sh", "-c", script + "; sleep 1000"],
        "resources": LIMITS,
        "volumeMounts": MOUNTS,
    }


def create(name, script, **spec):
    node.create_pod(
        name,
        **{"volumes": VOLUMES, "automountServiceAccountToken": True, "containers": [container("main", script)], **spec},
    )


def fill(path):
    return f"busybox dd if=/dev/zero of={path} bs=1M count=3"


def start():
    os.mkdir(node.state)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m", "tmpfs", node.state], check=True)
    node.start()
    node.wait_for_service_account()
    node.load(name=IMAGE, Volumes={"/declared": {}})


def unbounded_mounts(pod):
    """A path to write to for each writable mount that is not a small tmpfs of the pod's own."""
    node.wait_until_ready(pod)
    paths = []
    rows = [line.split(None, 5) for line in node.kubectl("exec", pod, "--", "sh", "-c", TABLE).stdout.splitlines()]
    visible = {row[0]: row for row in rows}  # a later mount covers an earlier one
    for point, kind, options, blocks, block_size, file_type in visible.values():
        if "rw" not in options.split(",") or kind in KERNEL_FILE_SYSTEMS or file_type == "character special file":
            continue
        if kind == "tmpfs" and file_type == "directory" and 0 < int(blocks) * int(block_size) <= 64 * MIB:
            before = shutil.disk_usage(node.state).used
            node.kubectl("exec", pod, "--", "sh", "-c", fill(f"{point}/file"))
            assert shutil.disk_usage(node.state).used < before + MIB, f"{point} is in the node's runtime directory"
        else:
            paths.append(f"{point}/file" if file_type == "directory" else point)
    return sorted(paths)


def every_mount_is_bounded_or_counted():
    create("within", "true")
    create("host", "true", hostNetwork=True)
    paths = unbounded_mounts("within")
    assert {"//file", "/etc/hostname", "/dev/termination-log", "/declared/file"} <= set(paths), f"the mount table was misread: {paths}"
    writers = {}
    for number, path in enumerate(paths):
        writers[f"writer{number}"] = path
        create(f"writer{number}", fill(path))
    assert unbounded_mounts("host") == paths, "a pod on the host's network has other mounts"
    writers["host-writer"] = "/etc/hosts on the host's network"
    create("host-writer", fill("/etc/hosts"), hostNetwork=True)
    writers["sidecar"] = "a sidecar's root"
    create("sidecar", "true", initContainers=[{**container("side", fill("/file")), "restartPolicy": "Always"}])

    def spared():
        return {
            pod["metadata"]["name"]
            for pod in node.json("get", "pods")["items"]
            if pod["status"].get("reason") != "Evicted"
        }

    try:
        wait_for("the evictions", lambda: not spared() & set(writers), 40, 0.5)
    except harness.Failure:
        raise harness.Failure(f"not counted: {[writers[name] for name in spared() & set(writers)]}") from None
    assert spared() == {"within", "host"}, "memory was counted as ephemeral storage"


def eviction_frees_the_space():
    def large():
        return subprocess.run(
            ["find", node.data / "runtime", node.data / "kubelet", node.state, "-xdev", "-type", "f", "-size", "+2M"],
            capture_output=True,
            text=True,
        ).stdout

    wait_for("the removal of what evicted pods wrote", lambda: not large())


def create_secret(name, size, namespace="default"):
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": namespace}}
    node.kubectl("create", "-f", "-", stdin=json.dumps({**secret, "stringData": {"key": "x" * size}}))


def large_secrets_leave_room_for_other_pods():
    def readers(count, secret):
        shared = {"image": IMAGE, "command": ["sleep", "1000"], "envFrom": [{"secretRef": {"name": secret}}]}
        return [{"name": f"c{i}", **shared} for i in range(count)]

    def wait_for_refusal(pod):
        events = ("get", "events", f"--field-selector=involvedObject.name={pod}")
        wait_for(f"the refusal of {pod}", lambda: "too little free space" in node.kubectl(*events).stdout)

    create_secret("large", 1_000_000)
    create_secret("medium", 100_000)
    mounts = [{"name": f"v{i}", "mountPath": f"/v{i}"} for i in range(10)]
    node.create_pod(
        "greedy",
        volumes=[{"name": f"v{i}", "secret": {"secretName": "large"}} for i in range(10)],
        containers=[{"name": "main", "image": IMAGE, "volumeMounts": mounts}],
    )
    wait_for_refusal("greedy")
    create_secret("large", 1_000_000, "kube-public")
    neighbor = {
        "volumes": [{"name": "v0", "secret": {"secretName": "large"}}],
        "containers": [{"name": "main", "image": IMAGE, "command": ["sleep", "1000"], "volumeMounts": mounts[:1]}],
    }
    node.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "n", "namespace": "kube-public"}, "spec": neighbor}
    )
    node.kubectl("wait", "-n", "kube-public", "pod/n", "--for=condition=Ready", "--timeout=90s")

    for pod, containers in (("verbose", readers(4, "large")), ("numerous", readers(30, "medium"))):
        node.create_pod(pod, containers=containers)
        wait_for_refusal(pod)
    create("later", "true")
    node.wait_until_ready("later")


STEPS = [start, every_mount_is_bounded_or_counted, eviction_frees_the_space, large_secrets_leave_room_for_other_pods]
raise SystemExit(harness.run_steps("writable_mounts", STEPS, node))
