"""Images are built and containers run inside pods, with the host's buildah and Podman through hostPath mounts."""
import json
import os
import pathlib
import stat
import struct

import debian
import harness
from harness import check, wait_for
from image_lab import ImageLab, directory, entry, layer, link

harness.fetch_kubectl()
harness.enter_namespace()
node = ImageLab()
IMAGE = "builder:1"
MOUNTS = {
    "/usr": {"hostPath": {"path": "/usr"}},
    "/unpacked": {"hostPath": {"path": str(debian.ROOT / "usr/bin")}},
    "/var": {"emptyDir": {}},
}
# AppArmor's default profile denies mount(2), also under containerd.
NO_APPARMOR = {"appArmorProfile": {"type": "Unconfined"}}
PREPARE = (
    "export PATH=/mappers:/usr/bin:/usr/sbin:/bin:/unpacked HOME=/var/home XDG_RUNTIME_DIR=/var/xdg; "
    "mkdir -p /var/tmp $HOME $XDG_RUNTIME_DIR; "
)
BUILD = "--storage-driver vfs build --network host -q -t built"


def id_mapper(name, capability):
    """With a file capability, as in Podman's own image. Debian's setuid programs would need CAP_SYS_ADMIN."""
    attribute = struct.pack("<5I", 0x02000001, 1 << capability, 0, 0, 0).decode(errors="surrogateescape")
    headers = {"SCHILY.xattr.security.capability": attribute}
    return entry(f"mappers/{name}", pathlib.Path("/usr/bin", name).read_bytes(), mode=0o755, pax_headers=headers)


def start():
    node.start()
    node.wait_for_service_account()
    node.load(
        layer(
            link("lib", "usr/lib"),
            link("lib64", "usr/lib64"),
            directory("run", 0o1777),
            id_mapper("newgidmap", 6),
            id_mapper("newuidmap", 7),
            entry("etc/passwd", b"root:x:0:0::/var/home:/bin/sh\nuser:x:1000:1000::/var/home:/bin/sh\n"),
            entry("etc/group", b"root:x:0:\nuser:x:1000:\n"),
            *(entry(f"etc/{name}", b"root:1:65535\nuser:2000:60000\n") for name in ("subuid", "subgid")),
            entry("etc/containers/policy.json", b'{"default": [{"type": "insecureAcceptAnything"}]}'),
            entry("etc/containers/containers.conf", b'[engine]\ncgroup_manager="cgroupfs"\nevents_logger="file"\n'),
            entry("context/busybox", debian.BUSYBOX.read_bytes(), mode=0o755),
            entry(
                "context/Containerfile",
                b'FROM scratch\nCOPY busybox /\nRUN ["/busybox", "sh", "-c", "echo from-$((40+2)) > /result"]\n',
            ),
        ),
        name=IMAGE,
    )


def check_result(script, spec=None, **context):
    output = node.run(IMAGE, PREPARE + script, MOUNTS, spec, securityContext={**NO_APPARMOR, **context})
    assert output.endswith("from-42"), output


def buildah_in_an_ordinary_pod():
    run = "buildah --storage-driver vfs run --isolation chroot $(buildah --storage-driver vfs from built)"
    check_result(f"buildah {BUILD} --isolation chroot /context && {run} /busybox cat /result")


def rootless_podman_in_an_ordinary_pod():
    # With the masks of /proc, no new procfs can be mounted.
    options = "--network host --uts host --cgroups disabled -v /proc:/proc"
    run = f"podman --storage-driver vfs run {options} built"
    check_result(f"podman {BUILD} --isolation chroot /context && {run} /busybox cat /result", runAsUser=1000)


def build_in_a_user_namespace():
    """The nested container gets mount and PID namespaces and a procfs of its own."""
    run = "podman --storage-driver vfs run --network host --cgroups disabled built"
    script = f"buildah {BUILD} --isolation chroot /context && {run} /busybox cat /result"
    check_result(script, {"hostUsers": False}, privileged=True)


def privileges_end_at_the_user_namespace():
    canary = node.data / "canary"
    canary.mkdir()
    spec = {"hostUsers": False, "volumes": [{"name": "v", "hostPath": {"path": str(canary)}}]}
    disks = [f"/dev/{name}" for name in os.listdir("/dev") if stat.S_ISBLK(os.lstat(f"/dev/{name}").st_mode)]
    script = (
        "busybox mount -t tmpfs t /tmp && busybox mount -t proc proc /tmp && echo mounted; exec 2>/dev/null; "
        "busybox mount -o remount,bind,rw /v; echo > /v/file; "
        f"for device in /dev/kmsg {' '.join(disks)}; do busybox test -O $device && echo owns $device; done; true"
    )
    mounts = [{"name": "v", "mountPath": "/v", "readOnly": True}]
    for shared in False, True:
        fields = {"volumeMounts": mounts, "securityContext": {"privileged": True}}
        node.expect("mounted", IMAGE, script, spec={**spec, "shareProcessNamespace": shared}, **fields)
    assert not os.listdir(canary), "a read-only volume was written to"


def failures_and_debugging_in_a_user_namespace():
    spec = {"hostUsers": False}
    node.expect_refusal("inside /proc", IMAGE, spec=spec, mounts={"/proc/sys/kernel": {"emptyDir": {}}})
    node.expect_refusal("not found", IMAGE, spec=spec, command=["absent"])
    node.create_pod("target", **spec, containers=[{"name": "c", "image": IMAGE, "command": ["sleep", "1000"]}])
    node.wait_until_ready("target")
    script = "test -c /proc/keys && cat /proc/1/comm"
    debug = {"name": "debug", "image": IMAGE, "targetContainerName": "c", "command": ["sh", "-c", script]}
    patch = json.dumps({"spec": {"ephemeralContainers": [debug]}})
    node.kubectl("patch", "pod", "target", "--subresource=ephemeralcontainers", "-p", patch)
    wait_for("its output", lambda: node.kubectl("logs", "target", "-c", "debug", ok=False).stdout == "sleep\n")
    node.kubectl("delete", "pod", "target")


STEPS = [start, buildah_in_an_ordinary_pod, rootless_podman_in_an_ordinary_pod]
if harness.USER_NAMESPACES:
    STEPS += [
        build_in_a_user_namespace,
        privileges_end_at_the_user_namespace,
        failures_and_debugging_in_a_user_namespace,
    ]
else:
    harness.skip_case("hostUsers needs Linux 6.3")
raise SystemExit(harness.run_steps("nested_containers", STEPS, node))
