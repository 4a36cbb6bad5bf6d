"""Pods run with the system calls of Linux 5.10, and an older kernel is refused.

A seccomp filter makes the newer calls and flags fail for this test and all that it starts."""
import ctypes
import errno
import json
import os
import subprocess

import container_differences
import debian
import harness
from harness import check
from image_lab import ImageLab, RootlessLab, Testbeds, entry, layer
from seccomp_filter import ALLOW, FAIL, IF_AT_LEAST, IF_BITS, IF_EQUAL, LOAD, RETURN, load_filter

harness.fetch_kubectl()
harness.enter_namespace()
node, rootless = ImageLab(), RootlessLab()
IMAGE = "busybox:1"
FSCONFIG, CLOSE_RANGE, OPENAT2, FIRST_OF_5_11 = 431, 436, 437, 441
VOLUME = node.data / "host"


def start():
    os.chown(rootless.data, rootless.UID, rootless.UID)  # so that it can be removed if it never starts
    load_filter(
        (LOAD, 0, 0, 0),
        (IF_AT_LEAST, 0, 1, FIRST_OF_5_11),
        (RETURN, 0, 0, FAIL | errno.ENOSYS),
        (IF_EQUAL, 0, 2, FSCONFIG),
        (LOAD, 0, 0, 24),  # the second argument
        (IF_EQUAL, 3, 4, 0),  # FSCONFIG_SET_FLAG, for "lowerdir+"; it also disables the small shim program
        (IF_EQUAL, 0, 3, CLOSE_RANGE),
        (LOAD, 0, 0, 32),  # the third argument
        (IF_BITS, 0, 1, 4),  # CLOSE_RANGE_CLOEXEC
        (RETURN, 0, 0, FAIL | errno.EINVAL),
        (RETURN, 0, 0, ALLOW),
    )
    container_differences.start(node)
    node.load(name=IMAGE)


def same_views():
    def supported(cases):
        newer = ('"hostUsers"', '"recursiveReadOnly": "Enabled"')
        return [case for case in cases if not any(field in json.dumps(case[0]) for field in newer)][:20]

    ignored = ("status Seccomp", f"call {FSCONFIG}", *(f"call {n}" for n in range(FIRST_OF_5_11, 451)))
    container_differences.check_views(node, container_differences.SAMPLE, supported, ignored)


def mount_tmpfs(path, *options):
    path.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", *options, "tmpfs", path], check=True)


def volumes():
    """A read-only volume keeps its other restrictions, and the host keeps its mounts."""
    mount_tmpfs(VOLUME, "--make-shared", "-o", "nosuid,noexec")
    mount_tmpfs(VOLUME / "below")
    (VOLUME / "below/file").write_text("kept")
    before = [line for line in open("/proc/self/mountinfo") if str(VOLUME) in line]
    spec = {"volumes": [{"name": "v", "hostPath": {"path": str(VOLUME)}}]}
    mount = {"name": "v", "mountPath": "/v", "readOnly": True}
    script = "cat /v/below/file; echo; busybox awk '$5 == \"/v\" {print $6}' /proc/self/mountinfo"
    for mode in "Disabled", "IfPossible":
        mounts = [{**mount, "recursiveReadOnly": mode}]
        node.expect("kept ro,nosuid,noexec,relatime", IMAGE, script, spec=spec, volumeMounts=mounts)
    assert "Enabled" not in node.kubectl("get", "pods", "-o", "jsonpath={..status..volumeMounts}").stdout, "the status"
    node.expect_refusal("Linux 5.12", IMAGE, spec=spec, volumeMounts=[{**mount, "recursiveReadOnly": "Enabled"}])
    assert [line for line in open("/proc/self/mountinfo") if str(VOLUME) in line] == before, "the host's mounts changed"


def propagation():
    for mode in "None", "HostToContainer", "Bidirectional":
        container = {"name": "c", "image": IMAGE, "command": ["sleep", "1000"], "securityContext": {"privileged": True}}
        container["volumeMounts"] = [{"name": "v", "mountPath": "/v", "mountPropagation": mode}]
        volumes = [{"name": "v", "hostPath": {"path": str(VOLUME)}}]
        node.create_pod(mode.lower(), containers=[container], volumes=volumes)
        node.wait_until_ready(mode.lower())
        mount_tmpfs(VOLUME / mode)
        script = f"cd /v; busybox mkdir {mode}.own; busybox mount -t tmpfs tmpfs {mode}.own; cat /proc/mounts"
        inside = node.kubectl("exec", mode.lower(), "--", "sh", "-c", script).stdout
        assert (f"/v/{mode} " in inside) == (mode != "None"), f"{mode}: from the host"
        assert (f"{mode}.own" in harness.text_of("/proc/mounts")) == (mode == "Bidirectional"), f"{mode}: to the host"


def protected_host_files():
    for shim in node.shims():
        assert os.statvfs(f"/proc/{shim}/exe").f_flag & os.ST_RDONLY, "the shim's executable is on a writable mount"
    output = node.run(IMAGE, f"busybox chmod {os.stat('/dev/null').st_mode & 0o777:o} /proc/self/fd/0 2>&1")
    assert "Read-only file system" in output, f"a container changed the host's /dev/null: {output}"


def many_layers():
    image = node.load(*(layer(entry("top", b"%d" % n), entry(f"f{n}")) for n in range(100)))
    node.expect("99 100", image, "cat /top; echo; ls /f* | wc -l")


def newer_features_are_refused():
    features = node.json("get", "nodes")["items"][0]["status"]["runtimeHandlers"][0]["features"]
    assert not any(features.values()), f"the node claims {features}"
    node.expect_refusal("Linux 6.3", IMAGE, spec={"hostUsers": False})


def local_cluster():
    node.stop()
    rootless.start()
    rootless.wait_for_service_account()
    script = "busybox awk '$5 == \"/v\" {print substr($6, 1, 2)}' /proc/self/mountinfo"
    rootless.expect("ro", rootless.load(), script, {"/v": {"hostPath": {"path": "/usr"}}})
    rootless.as_user("down", "--all")


def older_kernels():
    def without_openat2():
        load_filter(
            (LOAD, 0, 0, 0), (IF_EQUAL, 0, 1, OPENAT2), (RETURN, 0, 0, FAIL | errno.ENOSYS), (RETURN, 0, 0, ALLOW)
        )

    def linux_2_6():
        ctypes.CDLL(None).personality(0x20000)  # UNAME26

    # Should the installation go ahead, it finds neither the host's files nor its service manager.
    debian.mount_over_host()
    isolated = ["unshare", "-m", "sh", "-c", 'mount -t tmpfs tmpfs /run && mkdir /run/openrc && exec "$0" "$@"']
    data = ["--data-dir", str(node.data / "refused")]

    def refusal(kernel, *command):
        done = subprocess.run(
            [*isolated, node.skiff, *command, *data], preexec_fn=kernel, capture_output=True, text=True, timeout=120
        )
        assert done.returncode > 0, f"{kernel.__name__}: {done}"
        return done.stdout + done.stderr

    cri = "--container-runtime-endpoint"
    for kernel in linux_2_6, without_openat2:
        for command in ["server"], ["install", "--"], ["check"]:
            output = refusal(kernel, *command)
            assert "requires Linux 5.10" in output and cri in output, f"{kernel.__name__}: {command}: {output[-500:]}"
    # With a CRI runtime, the installation gets as far as the next check.
    subprocess.run("ip link add lan up type bridge && ip addr add 10.99.0.2/24 dev lan", shell=True, check=True)
    data[1] += "-new"
    output = refusal(linux_2_6, "install", "--", cri, "unix:///run/absent.sock", "--cluster-cidr", "10.99.0.0/16")
    assert "10.99.0." in output


STEPS = [start, same_views, volumes, propagation, protected_host_files, many_layers, newer_features_are_refused]
raise SystemExit(harness.run_steps("old_kernel", [*STEPS, local_cluster, older_kernels], Testbeds([node, rootless])))
