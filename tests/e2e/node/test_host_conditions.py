"""Pods run on hosts with unusual settings, paths and names, and survive damage to the node's files."""
import errno
import os
import pathlib
import shutil
import signal
import socket
import struct
import subprocess

import pytest

import sandbox
from common import SKIFF, TIMEOUT, run, sh, text_of, wait_for
from images import Registry, directory, entry, layer, preload
from manifests import BUSYBOX, busybox_pod, manifest
from node_state import process_with, reset_as_by_reboot
from nodes import Server
from pods import EMPTY_DIR, container_id, host_path, start_pods, wait_exec, wait_log, wait_restarted
from seccomp_filter import fail_call

HOST_NAME = "Edge_Box-.." + "x" * 53
NODE_NAME = "edge-box." + "x" * 52
CLONE_NEWUTS, INOTIFY_INIT1 = 0x04000000, 294


def unusual_parent():
    """What a hardened profile, a minimal init system or a careless wrapper passes on."""
    os.umask(0o077)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    fail_call(INOTIFY_INIT1, errno.EMFILE)  # as when other programs use all instances
    sandbox.call("unshare", CLONE_NEWUTS)
    pathlib.Path("/proc/sys/kernel/hostname").write_text(HOST_NAME)


@pytest.fixture(scope="module")
def server():
    server = Server()
    real = server.files / "a b,c:d"  # overlayfs and mountinfo give these characters a meaning
    real.mkdir()
    acl = ((1, 7, -1), (2, 0, 1000), (4, 7, -1), (16, 7, -1), (32, 0, -1))  # denies the user 1000 everything
    os.setxattr(real, "system.posix_acl_default", struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *e) for e in acl))
    server.data = server.files / "link"
    server.data.symlink_to(real)
    for path in filter(os.path.exists, ("/etc/resolv.conf", "/etc/machine-id", "/etc/hosts")):
        run("mount", "--bind", server.write("empty", ""), path)
    server.options = {"preexec_fn": unusual_parent, "env": {}, "cwd": server.files}
    return server.start_node()


def status(server):
    done = run(SKIFF, "status", env={"SKIFF_DATA_DIR": server.data, "HOME": server.files}, ok=False)
    return done.stdout + done.stderr


def test_long_host_name_becomes_a_node_name(server):
    assert server.api.names("node") == [NODE_NAME]


def test_unprivileged_pod_reads_its_files(server, tmp_path):
    image = server.load(layer(entry("implicit/parent/file", b"image"), directory("work")))
    server.api.create(manifest("ConfigMap", "settings", data={"key": "map"}))
    server.api.create(manifest("Secret", "login", stringData={"key": "secret"}))
    mounts = {
        "/new/map": {"configMap": {"name": "settings", "items": [{"key": "key", "path": "a/b"}]}},
        "/secret": {"secret": {"secretName": "login"}},
        "/scratch": EMPTY_DIR,
        "/host": host_path(tmp_path / "made/here", type="DirectoryOrCreate"),
    }
    script = """set -e
        cat /implicit/parent/file /new/map/a/b /secret/key
        cat /etc/hosts /etc/resolv.conf /etc/hostname > /scratch/copy
        ls / /host /dev/shm > /dev/termination-log
        umask > /dev/stdout"""
    fields = {"securityContext": {"runAsUser": 1000}, "workingDir": "/not/in/the/image"}
    assert server.run_script(image, script, mounts, **fields) == "imagemapsecret0022"


def test_logs_are_followed_without_inotify(api):
    api.create(busybox_pod("slow", "echo 1; sleep 1; echo 2", restartPolicy="Never"))
    wait_log(api, "slow", "1\n2\n", follow=True)


def test_localhost_needs_no_hosts_entry(server, tmp_path):
    Registry(tmp_path).push("app", "1", ["true"], [layer(entry("file"))])
    server.skiff("image", "pull", "localhost:5000/app:1")


def test_other_spellings_of_the_data_directory_keep_the_pods(server, api):
    before = container_id(start_pods(api, busybox_pod("web")))
    for spelling in f"{server.data}/", "./link":
        server.restart("--data-dir", spelling)
        wait_exec(api, "web")
        assert server.run_script(BUSYBOX) == ""
        assert container_id(api.get("pod", "web")) == before
    server.restart()


def test_container_restarts_after_its_logs_were_removed(server, api):
    """As by a cleanup job, or by a tool that keeps /var/log in memory."""
    start_pods(api, busybox_pod("web", "echo up; exec /bin/sleep 1001"))
    pid = wait_for("its process", lambda: process_with("/bin/sleep", "1001"))
    shutil.rmtree(next(server.data.glob(f"kubelet/pod-logs/{api.namespace}_web_*")).readlink())
    os.kill(pid, signal.SIGKILL)
    wait_restarted(api, "web")
    wait_log(api, "web", "up\n")


def test_pods_start_after_a_power_cut_has_zeroed_their_files(server, api):
    assert server.run_script(BUSYBOX) == ""  # a finished pod has files too
    start_pods(api, busybox_pod("web"))
    server.kill()
    reset_as_by_reboot(server.state)
    for path in *server.data.glob("kubelet/**/*"), *server.data.glob("runtime/**/*"):
        if path.is_file() and not path.is_symlink():
            path.write_bytes(bytes(path.stat().st_size))
    server.start()
    wait_exec(api, "web")


@pytest.mark.full
def test_removed_images_are_preloaded_again(server):
    preload(server, "preloaded:1", layers=[layer(entry("preloaded"))])
    (server.data / "preload/broken.tar").write_text("no archive")
    for _ in range(2):
        server.restart()
        wait_for("the image", lambda: "preloaded" in server.skiff("image", "ls").stdout)
        server.skiff("image", "rm", "preloaded:1")
    wait_for("the warning", lambda: "broken.tar" in status(server))


def test_status_names_a_failed_start(server):
    server.stop()
    with socket.create_server(("0.0.0.0", 6443)):
        server.refused()
    assert "failed to start on this machine: address already in use" in status(server)
    server.start().stop()
    assert "failed to start" not in status(server)
    server.start()


@pytest.mark.isolated
def test_the_oom_killer_spares_skiff_but_not_its_containers():
    may_lower = run("choom", "-n", "-999", "true", ok=False).returncode == 0
    server = Server()
    if run("choom", "-n", "0", "true", ok=False).returncode == 0:
        server.prefix = ["choom", "-n", "0", "--"]
    score = sh(" ".join([*server.prefix, "cat /proc/self/oom_score_adj"]))
    server.start_node()
    assert text_of(f"/proc/{server.process.pid}/oom_score_adj") == ("-999\n" if may_lower else score)
    assert ("not protected from the OOM killer" in server.log()) == (not may_lower and score == "0\n")
    assert server.run_script(BUSYBOX, "cat /proc/self/oom_score_adj") == "1000"


def test_status_names_a_mistake_in_the_installed_configuration(tmp_path):
    script = """
        mount -t tmpfs none /run
        mount -t tmpfs none /etc
        echo 'data-dir: /nowhere' > /etc/skiff.yaml
        mkdir /etc/skiff.yaml.d
        echo 'node-lable: a=b' > /etc/skiff.yaml.d/site.yaml
        ! $0 server --config /etc/skiff.yaml 2> /dev/null && $0 status"""
    done = run("unshare", "--mount", "sh", "-ec", script, SKIFF, env={"PATH": os.defpath, "HOME": tmp_path}, ok=False)
    assert "failed to start on this machine" in done.stderr and "node-lable" in done.stderr


@pytest.mark.isolated
def test_status_names_a_deleted_node(server):
    assert server.run_script(BUSYBOX) == ""  # a kubelet that is still starting would register the Node again
    assert "not registered" not in status(server)
    server.api.delete("node", NODE_NAME)
    wait_for("the warning", lambda: f"node {NODE_NAME} is not registered" in status(server))


@pytest.mark.isolated
def test_stop_during_the_restart_for_a_new_address_is_obeyed(server):
    with socket.create_server(("127.0.0.1", 5001)) as silent:  # a pull from there delays the restart
        subprocess.Popen([SKIFF, "image", "pull", "127.0.0.1:5001/app:1", "--data-dir", server.data])
        silent.settimeout(TIMEOUT)
        with silent.accept()[0]:
            run("ip", "addr", "add", "192.0.2.1/32", "dev", "lo")
            wait_for("the restart", lambda: "address changed; restarting" in server.log())
            server.process.terminate()
            assert server.process.wait(TIMEOUT) in (0, -signal.SIGTERM)  # it has no handler during the restart


@pytest.mark.parametrize(
    "flag, value", [("--node-name", "Box_1"), ("--node-label", "site=Main Street"), ("--node-label", "a/b/c=d")]
)
def test_invalid_names_and_labels_are_refused(flag, value):
    assert flag in Server().refused("--https-port", "7443", flag, value)


@pytest.mark.full
@pytest.mark.isolated
def test_kernel_tunables_are_left_alone(tmp_path):
    value = tmp_path / "value"
    value.write_text("2\n")
    sh(
        f"cd /proc/sys; for f in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_*; do mount --bind {value} $f || exit; done"
    )
    Server().start_node().stop()
    assert value.read_text() == "2\n"
