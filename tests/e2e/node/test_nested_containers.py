"""Images are built and containers run inside pods, with the host's buildah and Podman through hostPath mounts."""
import os
import pathlib
import stat
import struct

import pytest

import debian
from common import USER_NAMESPACES
from images import directory, entry, host_libraries, layer
from manifests import BUSYBOX, busybox_pod
from pods import EMPTY_DIR, PRIVILEGED, add_ephemeral, container, host_path, mounted, start_pods, wait_log

MOUNTS = {"/usr": host_path("/usr"), "/unpacked": host_path(debian.ROOT / "usr/bin"), "/var": EMPTY_DIR}
PREPARE = """
export PATH=/mappers:/usr/bin:/usr/sbin:/bin:/unpacked HOME=/var/home XDG_RUNTIME_DIR=/var/xdg
mkdir -p /var/tmp $HOME $XDG_RUNTIME_DIR
"""
CONTAINERFILE = b'FROM scratch\nCOPY busybox /\nRUN ["/busybox", "sh", "-c", "echo from-$((40+2)) > /result"]\n'
BUILDAH, PODMAN = "buildah --storage-driver vfs", "podman --storage-driver vfs"
OWN_USERS = {"hostUsers": False}
user_namespaces = pytest.mark.skipif(not USER_NAMESPACES, reason="hostUsers needs Linux 6.3")


def id_mapper(name, capability):
    """With a file capability, as in Podman's own image. Debian's setuid programs would need CAP_SYS_ADMIN."""
    attribute = struct.pack("<5I", 0x02000001, 1 << capability, 0, 0, 0).decode(errors="surrogateescape")
    headers = {"SCHILY.xattr.security.capability": attribute}
    return entry(f"mappers/{name}", pathlib.Path("/usr/bin", name).read_bytes(), mode=0o755, pax_headers=headers)


def check_build_and_run(server, builder, runner, spec=None, **context):
    files = layer(
        directory("run", 0o1777),
        id_mapper("newgidmap", 6),
        id_mapper("newuidmap", 7),
        entry("etc/passwd", b"root:x:0:0::/var/home:/bin/sh\nuser:x:1000:1000::/var/home:/bin/sh\n"),
        entry("etc/group", b"root:x:0:\nuser:x:1000:\n"),
        *(entry(f"etc/{name}", b"root:1:65535\nuser:2000:60000\n") for name in ("subuid", "subgid")),
        entry("etc/containers/policy.json", b'{"default": [{"type": "insecureAcceptAnything"}]}'),
        entry("etc/containers/containers.conf", b'[engine]\ncgroup_manager="cgroupfs"\nevents_logger="file"\n'),
        entry("context/busybox", debian.BUSYBOX.read_bytes(), mode=0o755),
        entry("context/Containerfile", CONTAINERFILE),
    )
    image = server.load(host_libraries(), files)
    script = f"{builder} build --network host -q -t built --isolation chroot /context && {runner} /busybox cat /result"
    context["appArmorProfile"] = {"type": "Unconfined"}  # the default profile denies mount(2), also under containerd
    assert server.run_script(image, PREPARE + script, MOUNTS, spec, securityContext=context).endswith("from-42")


def test_buildah_runs_in_an_ordinary_pod(server):
    check_build_and_run(server, BUILDAH, f"{BUILDAH} run --isolation chroot $({BUILDAH} from built)")


@pytest.mark.full
def test_rootless_podman_runs_in_an_ordinary_pod(server):
    """With the masks of /proc, no new procfs can be mounted."""
    runner = f"{PODMAN} run --network host --uts host --cgroups disabled -v /proc:/proc built"
    check_build_and_run(server, PODMAN, runner, runAsUser=1000)


@pytest.mark.full
@user_namespaces
def test_nested_container_gets_namespaces_and_a_procfs_in_a_user_namespace(server):
    runner = f"{PODMAN} run --network host --cgroups disabled built"
    check_build_and_run(server, BUILDAH, runner, OWN_USERS, privileged=True)


@user_namespaces
@pytest.mark.parametrize("shared", [False, True], ids=["own-pids", "shared-pids"])
def test_privileges_end_at_the_user_namespace(server, tmp_path, shared):
    spec = {**OWN_USERS, "shareProcessNamespace": shared, "volumes": [{"name": "v", **host_path(tmp_path)}]}
    disks = [f"/dev/{name}" for name in os.listdir("/dev") if stat.S_ISBLK(os.lstat(f"/dev/{name}").st_mode)]
    script = f"""
        busybox mount -t tmpfs t /tmp && busybox mount -t proc proc /tmp && echo mounted; exec 2>/dev/null
        busybox mount -o remount,bind,rw /v; echo > /v/file
        for device in /dev/kmsg {' '.join(disks)}; do busybox test -O $device && echo owns $device; done; true"""
    fields = {"volumeMounts": [mounted(readOnly=True)], "securityContext": PRIVILEGED}
    assert server.run_script(BUSYBOX, script, spec=spec, **fields) == "mounted"
    assert not os.listdir(tmp_path)


@user_namespaces
def test_failures_in_a_user_namespace_are_reported(server):
    assert "inside /proc" in server.run_script(BUSYBOX, spec=OWN_USERS, mounts={"/proc/sys/kernel": EMPTY_DIR})
    assert "not found" in server.run_script(BUSYBOX, spec=OWN_USERS, command=["absent"])


@user_namespaces
def test_debug_container_joins_a_user_namespace(api):
    start_pods(api, busybox_pod("target", container={"command": ["sleep", "1000"]}, **OWN_USERS))
    add_ephemeral(
        api, "target", container("debug", "test -c /proc/keys && cat /proc/1/comm", targetContainerName="box")
    )
    wait_log(api, "target", "sleep\n", container="debug")
    api.delete("pod", "target")
