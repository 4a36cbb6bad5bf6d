"""Pods run on hosts with unusual settings, paths and names, and survive damage to the node's files."""
import ctypes
import errno
import os
import pathlib
import shutil
import signal
import socket
import struct
import subprocess

import harness
from harness import check, wait_for
from image_lab import ImageLab, directory, entry, layer

harness.fetch_kubectl()
harness.enter_namespace()  # of mounts too
node = ImageLab()
HOME = node.data
REAL = HOME / "a b,c:d"  # overlayfs and mountinfo give these characters a meaning
node.data = HOME / "link"
node.kubeconfig, node.state = node.data / "kubeconfig", harness.state_dir(node.data)
HOST_NAME = "Edge_Box-.." + "x" * 53
NODE_NAME = "edge-box." + "x" * 52
IMAGE = "local/box:1"
CLONE_NEWUTS = 0x04000000


def exhaust_inotify():
    """Makes inotify_init1 fail with EMFILE, as when other programs use all instances, without affecting the host."""
    load, jump_if_equal, give, inotify_init1 = 0x20, 0x15, 0x06, 294
    program = ctypes.create_string_buffer(
        b"".join(
            struct.pack("HBBI", *instruction)
            for instruction in (
                (load, 0, 0, 0),
                (jump_if_equal, 0, 1, inotify_init1),
                (give, 0, 0, 0x50000 | errno.EMFILE),
                (give, 0, 0, 0x7FFF0000),
            )
        )
    )
    assert ctypes.CDLL(None).prctl(22, 2, struct.pack("HP", 4, ctypes.addressof(program))) == 0, "PR_SET_SECCOMP"


def unusual_parent():
    """What a hardened profile, a minimal init system or a careless wrapper passes on."""
    os.umask(0o077)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    os.environ.clear()
    os.chdir(HOME)
    exhaust_inotify()
    assert ctypes.CDLL(None).unshare(CLONE_NEWUTS) == 0, "unshare"
    pathlib.Path("/proc/sys/kernel/hostname").write_text(HOST_NAME)


def container(name="web"):
    return node.get_pod(name)["status"].get("containerStatuses", [{}])[0]


def restart(*flags):
    node.stop()
    node.flags = list(flags)
    node.start()


def start():
    REAL.mkdir()
    acl = ((1, 7, -1), (2, 0, 1000), (4, 7, -1), (16, 7, -1), (32, 0, -1))  # denies the user 1000 everything
    os.setxattr(REAL, "system.posix_acl_default", struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *e) for e in acl))
    node.data.symlink_to(REAL)
    (HOME / "empty").touch()
    for path in filter(os.path.exists, ("/etc/resolv.conf", "/etc/machine-id", "/etc/hosts")):
        subprocess.run(["mount", "--bind", HOME / "empty", path], check=True)
    node.before_exec = unusual_parent
    node.start()
    node.wait_for_service_account()


def a_long_host_name_becomes_a_node_name():
    wait_for("the Node", lambda: node.kubectl("get", "nodes", "-o", "name").stdout == f"node/{NODE_NAME}\n")


def an_unprivileged_pod_reads_its_files():
    node.load(layer(entry("implicit/parent/file", b"image"), directory("work")), name=IMAGE)
    node.kubectl("create", "configmap", "settings", "--from-literal=key=map")
    node.kubectl("create", "secret", "generic", "login", "--from-literal=key=secret")
    mounts = {
        "/new/map": {"configMap": {"name": "settings", "items": [{"key": "key", "path": "a/b"}]}},
        "/secret": {"secret": {"secretName": "login"}},
        "/scratch": {"emptyDir": {}},
        "/host": {"hostPath": {"path": str(HOME / "made/here"), "type": "DirectoryOrCreate"}},
    }
    script = (
        "cat /implicit/parent/file /new/map/a/b /secret/key && cat /etc/hosts /etc/resolv.conf /etc/hostname > /scratch/copy"
        " && ls / /host /dev/shm > /dev/termination-log && umask > /dev/stdout"
    )
    node.expect(
        "imagemapsecret0022",
        IMAGE,
        script,
        mounts=mounts,
        securityContext={"runAsUser": 1000},
        workingDir="/not/in/the/image",
    )


def logs_are_followed_without_inotify():
    node.create_pod(
        "slow",
        restartPolicy="Never",
        containers=[{"name": "main", "image": IMAGE, "command": ["sh", "-c", "echo 1; sleep 1; echo 2"]}],
    )
    wait_for("both lines", lambda: node.kubectl("logs", "-f", "slow", ok=False).stdout == "1\n2\n")


def localhost_needs_no_hosts_entry():
    registry = harness.Registry(HOME)
    try:
        registry.push("app", "1", ["true"], [layer(entry("file"))])
        node.image("pull", "localhost:5000/app:1")
    finally:
        registry.stop()


def other_spellings_of_the_data_directory_keep_the_pods():
    node.create_pod(
        "web", containers=[{"name": "main", "image": IMAGE, "command": ["sh", "-c", "echo up; exec sleep 1000"]}]
    )
    node.wait_until_ready("web")
    before = container()["containerID"]
    for spelling in (f"{node.data}/", "./link"):
        restart("--data-dir", spelling)
        wait_for("exec", lambda: node.kubectl("exec", "web", "--", "true", ok=False).returncode == 0)
        assert container()["containerID"] == before, f"--data-dir {spelling} started the pod again"
    node.expect("", IMAGE)
    restart()


def a_container_restarts_after_its_logs_were_removed():
    """As by a cleanup job, or by a tool that keeps /var/log in memory."""
    shutil.rmtree(next(node.data.glob("kubelet/pod-logs/default_web_*")).readlink())
    for shim in node.shims():
        for pid in harness.children_of(shim):
            os.kill(pid, signal.SIGKILL)
    wait_for("the log of a new container", lambda: node.kubectl("logs", "web", ok=False).stdout == "up\n", 60)


def pods_start_after_a_power_cut_has_zeroed_their_files():
    node.kill()
    harness.end_pods(node.state)
    harness.remove_files(node.state, node.state)
    for top in ("kubelet", "runtime"):
        for path in (REAL / top).rglob("*"):
            if path.is_file() and not path.is_symlink():
                path.write_bytes(bytes(path.stat().st_size))
    node.start()
    wait_for("exec", lambda: node.kubectl("exec", "web", "--", "true", ok=False).returncode == 0, 60)


def status():
    done = node.skiff_command("status", env={"SKIFF_DATA_DIR": str(node.data), "HOME": str(HOME)}, ok=False)
    return done.stdout + done.stderr


def removed_images_are_preloaded_again():
    (node.data / "preload").mkdir()
    (node.data / "preload/broken.tar").write_text("no archive")
    harness.docker_archive(node.data / "preload/good.tar", "preloaded:1", ["true"], layers=[layer(entry("preloaded"))])
    for _ in range(2):
        restart()
        wait_for("the image", lambda: "preloaded" in node.image("ls").stdout)
        node.image("rm", "preloaded:1")
    wait_for("the warning", lambda: "broken.tar" in status(), 60, 0.5)


def status_names_a_failed_start():
    node.stop()
    with socket.create_server(("0.0.0.0", 6443)):
        node.skiff_command("server", "--data-dir", str(node.data), ok=False, timeout=60)
    assert "failed to start on this machine: address already in use" in status()
    node.start()
    node.stop()
    assert "failed to start" not in status()
    node.start()


def status_names_a_mistake_in_the_installed_configuration():
    script = (
        "mount -t tmpfs none /run && mount -t tmpfs none /etc && echo 'data-dir: /nowhere' > /etc/skiff.yaml && mkdir /etc/skiff.yaml.d"
        " && echo 'node-lable: a=b' > /etc/skiff.yaml.d/site.yaml && ! $0 server --config /etc/skiff.yaml 2> /dev/null && $0 status"
    )
    done = subprocess.run(
        ["unshare", "--mount", "sh", "-c", script, node.skiff],
        capture_output=True,
        text=True,
        env={"PATH": os.defpath, "HOME": str(HOME)},
    )
    assert "failed to start on this machine" in done.stderr and "node-lable" in done.stderr, done.stderr


def status_names_a_deleted_node():
    node.expect("", IMAGE)  # a kubelet that is still starting would register the Node again
    assert "not registered" not in status()
    node.kubectl("delete", "node", NODE_NAME)
    wait_for("the warning", lambda: f"node {NODE_NAME} is not registered" in status())


def a_stop_during_the_restart_for_a_new_address_is_obeyed():
    with socket.create_server(("127.0.0.1", 5001)) as silent:  # a pull from there delays the restart
        pull = subprocess.Popen(
            [node.skiff, "image", "pull", "127.0.0.1:5001/app:1", "--data-dir", node.data], stderr=subprocess.DEVNULL
        )
        silent.settimeout(60)
        with silent.accept()[0]:
            subprocess.run(["ip", "addr", "add", "192.0.2.1/32", "dev", "lo"], check=True)
            wait_for("the restart", lambda: "address changed; restarting" in node.log_file.read_text(), 60)
            node.stop()
        pull.kill()
        pull.wait()


def invalid_names_and_labels_are_refused():
    for flag, value in (("--node-name", "Box_1"), ("--node-label", "site=Main Street"), ("--node-label", "a/b/c=d")):
        done = node.skiff_command(
            "server", "--data-dir", str(HOME / "unused"), "--https-port", "7443", flag, value, ok=False, timeout=20
        )
        assert done.returncode == 1 and flag in done.stderr, done.stderr
    (HOME / "numeric.yaml").write_text("token: 12345678901234567890123456789012")
    done = node.skiff_command(
        "server", "--data-dir", str(HOME / "unused"), "--config", str(HOME / "numeric.yaml"), ok=False, timeout=20
    )
    assert "put it in quotes" in done.stderr


try:
    code = harness.run_steps(
        "host_conditions",
        [
            start,
            a_long_host_name_becomes_a_node_name,
            an_unprivileged_pod_reads_its_files,
            logs_are_followed_without_inotify,
            localhost_needs_no_hosts_entry,
            other_spellings_of_the_data_directory_keep_the_pods,
            a_container_restarts_after_its_logs_were_removed,
            pods_start_after_a_power_cut_has_zeroed_their_files,
            removed_images_are_preloaded_again,
            status_names_a_failed_start,
            status_names_a_mistake_in_the_installed_configuration,
            status_names_a_deleted_node,
            a_stop_during_the_restart_for_a_new_address_is_obeyed,
            invalid_names_and_labels_are_refused,
        ],
        node,
    )
finally:
    shutil.rmtree(HOME, ignore_errors=True)
raise SystemExit(code)
