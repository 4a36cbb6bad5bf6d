"""Every writable mount in a container's mount table is bounded, or counts against the pod's ephemeral-storage limit.
The node's runtime directory is a small tmpfs, like /run on a small device."""
import os
import shutil

import pytest

from common import run, wait_equal
from manifests import busybox_pod, manifest
from node_state import mount_tmpfs
from nodes import Server
from pods import container, mounted, pod_with, start_pods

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
MOUNTS = [*(mounted("/" + v["name"], v["name"]) for v in VOLUMES), mounted("/part", "disk", subPath="part")]
LIMITS = {"limits": {"ephemeral-storage": "1Mi", "memory": "64Mi"}}
TABLE = (
    "while read source point type options rest; do echo $point $type $options $(busybox stat -f -c '%b %S' $point) "
    "$(busybox stat -c %F $point); done < /proc/mounts"
)


@pytest.fixture(scope="module")
def server():
    server = Server()
    mount_tmpfs(server.state, "size=16m,nr_inodes=8192")
    server.start_node().load(name=IMAGE, Volumes={"/declared": {}})
    return server


def limited(name, script):
    return container(name, script + "; sleep 1000", image=IMAGE, resources=LIMITS, volumeMounts=MOUNTS)


def pod(name, script="true", **spec):
    return busybox_pod(name, containers=[limited("main", script)], volumes=VOLUMES, **spec)


def fill(path):
    return f"busybox dd if=/dev/zero of={path} bs=1M count=3"


def unbounded_mounts(server, api, name):
    """A path to write to for each writable mount that is not a small tmpfs of the pod's own."""
    paths = []
    rows = [line.split(None, 5) for line in api.sh(name, TABLE).splitlines()]
    visible = {row[0]: row for row in rows}  # a later mount covers an earlier one
    for point, kind, options, blocks, block_size, file_type in visible.values():
        if "rw" not in options.split(",") or kind in KERNEL_FILE_SYSTEMS or file_type == "character special file":
            continue
        if kind == "tmpfs" and file_type == "directory" and 0 < int(blocks) * int(block_size) <= 64 * MIB:
            before = shutil.disk_usage(server.state).used
            api.sh(name, fill(f"{point}/file"))
            assert shutil.disk_usage(server.state).used < before + MIB, f"{point} is in the node's runtime directory"
        else:
            paths.append(f"{point}/file" if file_type == "directory" else point)
    return sorted(paths)


def test_every_mount_is_bounded_or_counted_and_eviction_frees_the_space(server, api):
    def spared(pods):
        return {pod["metadata"]["name"] for pod in pods if pod["status"].get("reason") != "Evicted"}

    start_pods(api, pod("within"), pod("host", hostNetwork=True))
    paths = unbounded_mounts(server, api, "within")
    assert {"//file", "/etc/hostname", "/dev/termination-log", "/declared/file"} <= set(paths)
    assert unbounded_mounts(server, api, "host") == paths
    api.create(
        *(pod("writes" + path.replace("/", "-"), fill(path)) for path in paths),
        pod("host-writer", fill("/etc/hosts"), hostNetwork=True),
        pod("sidecar", initContainers=[{**limited("side", fill("/file")), "restartPolicy": "Always"}]),
    )
    wait_equal(lambda: spared(api.list("pod")), {"within", "host"}, pause=1)  # memory is not ephemeral storage
    places = server.data / "runtime", server.data / "kubelet", server.state
    wait_equal(lambda: run("find", *places, "-xdev", "-type", "f", "-size", "+2M", ok=False).stdout, "", seconds=30)


@pytest.mark.isolated
def test_large_secrets_leave_room_for_other_pods(server, api):
    def check_refused(name, **spec):
        api.create(busybox_pod(name, automountServiceAccountToken=False, **spec))
        api.wait_event(name, text="too little free space")

    def readers(count, secret):
        return [container(f"c{i}", envFrom=[{"secretRef": {"name": secret}}]) for i in range(count)]

    large, source = manifest("Secret", "large", stringData={"key": "x" * 1_000_000}), {
        "secret": {"secretName": "large"}
    }
    api.create(large, manifest("Secret", "medium", stringData={"key": "x" * 100_000}))
    mounts = {"volumeMounts": [mounted(f"/v{i}", f"v{i}") for i in range(10)]}
    check_refused("greedy", container=mounts, volumes=[{"name": f"v{i}", **source} for i in range(10)])
    check_refused("verbose", containers=readers(4, "large"))
    check_refused("numerous", containers=readers(30, "medium"))
    start_pods(api, pod("later"))


@pytest.mark.isolated
@pytest.mark.full
def test_a_namespace_may_fill_the_space_until_a_smaller_one_needs_it(server, api):
    def reader(name, count):
        mounts = {"volumeMounts": [mounted(f"/v{i}", f"v{i}") for i in range(count)]}
        volumes = [{"name": f"v{i}", "secret": {"secretName": "large"}} for i in range(count)]
        return busybox_pod(name, container=mounts, volumes=volumes)

    for namespace in api, server.api:
        namespace.create(manifest("Secret", "large", stringData={"key": "x" * 1_000_000}))
    start_pods(api, reader("largest", 5), reader("smaller", 2))  # of the 8 MiB beyond the reserve
    server.api.create(reader("neighbor", 2))
    api.wait_event("largest", "Evicted", text="low on space in /run", seconds=120)
    api.create(reader("replacement", 5))
    server.api.wait_ready("neighbor", seconds=120)
    api.wait_event("replacement", text="too little free space")
    assert api.get("pod", "smaller")["status"]["phase"] == "Running"


@pytest.mark.isolated
def test_directories_leave_inodes_for_other_pods(server, api):
    def downward(paths):
        return {"downwardAPI": {"items": [{"path": p, "fieldRef": {"fieldPath": "metadata.name"}} for p in paths]}}

    deep = [f"d{i}/" + "a/" * 200 + "file" for i in range(50)]
    api.create(pod_with("items", downward(deep)))
    api.wait_event("items", text="too little free space")
    mounts = [mounted("/v", "v"), *(mounted("/v/" + path, "inner") for path in deep)]
    volumes = [{"name": "v", **downward(["name"])}, {"name": "inner", "emptyDir": {}}]
    api.create(busybox_pod("mounts", container={"volumeMounts": mounts}, volumes=volumes))
    api.wait_event("mounts", text="too little free space")
    missing = [mounted(f"/m{i}", "v", subPath=path) for i, path in enumerate(deep)]
    api.create(busybox_pod("sub-paths", container={"volumeMounts": missing}, volumes=volumes))
    api.wait_event("sub-paths", text="too little free space")
    assert os.statvfs(server.state).f_favail > 4000
    server.api.create(pod_with("neighbor", downward(deep[:1])))
    server.api.wait_ready("neighbor", seconds=120)
