"""Pods run with the system calls of Linux 5.10, and an older kernel is refused.

A seccomp filter makes the newer calls and flags fail for the tests and all that they start."""
import errno
import json
import os

import pytest

import debian
import sandbox
from common import SKIFF, run, sh, text_of, wait_for
from container_differences import check_views, start_server
from images import entry, layer
from manifests import BUSYBOX, busybox_pod
from node_state import mount_tmpfs, process_with
from pods import PRIVILEGED, container_status, host_path, mounted, pod_with, start_pods
from rootless_node import RootlessNode
from seccomp_filter import ALLOW, FAIL, IF_AT_LEAST, IF_BITS, IF_EQUAL, LOAD, RETURN, fail_call, load_filter

FSCONFIG, CLOSE_RANGE, OPENAT2, FIRST_OF_5_11 = 431, 436, 437, 441
CRI = "--container-runtime-endpoint"


@pytest.fixture(scope="module", autouse=True)
def linux_5_10():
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


@pytest.fixture(scope="module")
def server():
    return start_server()


@pytest.fixture
def volume(tmp_path):
    mount_tmpfs(tmp_path, "shared,nosuid,noexec")
    mount_tmpfs(tmp_path / "below")
    return tmp_path


@pytest.mark.full
def test_containers_see_the_same_as_with_containerd(server):
    def supported(cases):
        newer = ('"hostUsers"', '"recursiveReadOnly": "Enabled"')
        return [case for case in cases if not any(field in json.dumps(case[0]) for field in newer)][:20]

    check_views(supported, ignored=["status Seccomp", *(f"call {n}" for n in (FSCONFIG, *range(FIRST_OF_5_11, 451)))])


def test_read_only_volume_keeps_its_restrictions_and_the_host_its_mounts(server, api, volume):
    def host_mounts():
        return [line for line in open("/proc/self/mountinfo") if str(volume) in line]

    (volume / "below/file").write_text("kept ")
    before, script = host_mounts(), "cat /v/below/file; busybox awk '$5 == \"/v\" {print $6}' /proc/self/mountinfo"
    for mode in "Disabled", "IfPossible":
        mount = {"readOnly": True, "recursiveReadOnly": mode}
        api.create(pod_with(mode.lower(), host_path(volume), script, mount=mount, restartPolicy="Never"))
        assert "Enabled" not in str(container_status(api.wait_phase(mode.lower(), "Succeeded"))["volumeMounts"])
        assert api.logs(mode.lower()) == "kept ro,nosuid,noexec,relatime\n"
    mounts = [mounted(name="v0", readOnly=True, recursiveReadOnly="Enabled")]
    assert "Linux 5.12" in server.run_script(BUSYBOX, mounts={"/v": host_path(volume)}, volumeMounts=mounts)
    assert host_mounts() == before


@pytest.mark.parametrize("mode", ["None", "HostToContainer", "Bidirectional"])
def test_mounts_propagate(api, volume, mode):
    fields = {"container": {"securityContext": PRIVILEGED}, "mount": {"mountPropagation": mode}}
    start_pods(api, pod_with("pod", host_path(volume), **fields))
    mount_tmpfs(volume / "host")
    inside = api.sh("pod", "busybox mkdir /v/own && busybox mount -t tmpfs tmpfs /v/own && cat /proc/mounts")
    assert ("/v/host " in inside) == (mode != "None")
    assert (f"{volume}/own" in text_of("/proc/mounts")) == (mode == "Bidirectional")


@pytest.mark.parametrize(
    "propagation, mode, error",
    [
        ("private", "HostToContainer", "not a shared or slave mount"),
        ("slave", "HostToContainer", None),
        ("slave", "Bidirectional", "not a shared mount"),
    ],
)
def test_propagation_needs_a_mount_that_propagates(server, volume, propagation, mode, error):
    source = sandbox.directory()
    sh(f"mount --bind {volume} {source} && mount --make-{propagation} {source}")
    fields = {"volumeMounts": [mounted(name="v0", mountPropagation=mode)], "securityContext": PRIVILEGED}
    assert (error or "started") in server.run_script(BUSYBOX, "echo started", {"/v": host_path(source)}, **fields)


@pytest.mark.full
def test_the_mount_table_is_not_read_for_each_mount(server, volume):
    source, count = sandbox.directory(), 300
    sh(f"mount --bind {volume} {source} && mount --make-rshared {source}")

    def bytes_read(mode):
        mounts = [mounted(f"/m{i}", "v0", mountPropagation=mode) for i in range(count)]
        before = int(text_of(f"/proc/{server.process.pid}/io").split()[1])
        assert server.run_script(BUSYBOX, "echo started", {"/v": host_path(source)}, volumeMounts=mounts) == "started"
        return int(text_of(f"/proc/{server.process.pid}/io").split()[1]) - before

    table = len(text_of(f"/proc/{server.process.pid}/mountinfo"))
    assert bytes_read("HostToContainer") - bytes_read("None") < table * count / 2


def test_executable_of_the_shim_and_null_device_of_the_host_are_read_only(server, api):
    start_pods(api, busybox_pod("pod", container={"command": ["sleep", "1001"]}))
    pid = wait_for("its process", lambda: process_with("sleep", "1001"))
    shim = text_of(f"/proc/{pid}/stat").split()[3]
    assert os.statvfs(f"/proc/{shim}/exe").f_flag & os.ST_RDONLY
    script = f"busybox chmod {os.stat('/dev/null').st_mode & 0o777:o} /proc/self/fd/0 2>&1"
    assert "Read-only file system" in server.run_script(BUSYBOX, script)


@pytest.mark.full
def test_image_can_have_many_layers(server):
    image = server.load(*(layer(entry("top", b"%d" % n), entry(f"f{n}")) for n in range(100)))
    assert server.run_script(image, "cat /top; echo; ls /f* | wc -l") == "99 100"


def test_newer_features_are_refused(server):
    assert not any(server.api.get("node", "node")["status"]["runtimeHandlers"][0]["features"].values())
    assert "Linux 6.3" in server.run_script(BUSYBOX, spec={"hostUsers": False})


@pytest.mark.isolated
def test_local_cluster_mounts_the_host_read_only():
    node, script = RootlessNode(), "busybox awk '$5 == \"/v\" {print substr($6, 1, 2)}' /proc/self/mountinfo"
    assert node.run_script(BUSYBOX, script, {"/v": host_path("/usr/lib")}) == "ro"
    node.skiff("down", "--all")


def without_openat2():
    fail_call(OPENAT2, errno.ENOSYS)


def linux_2_6():
    sandbox.call("personality", 0x20000)  # UNAME26


class TestOlderKernel:
    @pytest.fixture(scope="class", autouse=True)
    def private_files(self):
        """Should an installation go ahead, it finds neither the host's files nor its service manager."""
        debian.mount_over_host()
        os.mkdir("/run/openrc")

    def refusal(self, kernel, *command):
        done = run(SKIFF, *command, "--data-dir", sandbox.directory() / "data", preexec_fn=kernel, ok=False)
        assert done.returncode > 0
        return done.stdout + done.stderr

    @pytest.mark.parametrize("command", ["server", "install --", "check"])
    @pytest.mark.parametrize("kernel", [linux_2_6, without_openat2])
    def test_command_recommends_a_cri_runtime(self, kernel, command):
        output = self.refusal(kernel, *command.split())
        assert "requires Linux 5.10" in output and CRI in output

    def test_installation_with_a_cri_runtime_reaches_the_next_check(self):
        sh("ip link add lan up type bridge && ip addr add 10.99.0.2/24 dev lan")
        flags = CRI, "unix:///run/absent.sock", "--cluster-cidr", "10.99.0.0/16"
        assert "10.99.0." in self.refusal(linux_2_6, "install", "--", *flags)
