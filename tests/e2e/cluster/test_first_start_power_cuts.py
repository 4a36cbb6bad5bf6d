"""A server starts by itself after a power cut at any point of its first start.

The data directory is on an ext4 file system of its own. strace reports each fsync, and the file system is then shut down without
flushing its journal, which loses everything that was not synced. By default every 13th fsync is tried; with the argument `all`, each."""
import base64
import fcntl
import itertools
import os
import shutil
import signal
import struct
import subprocess
import sys

import harness
from harness import check, named, wait_for

harness.fetch_kubectl()
harness.enter_namespace()  # of mounts too
FS_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
STRIDE = 1 if sys.argv[1:] == ["all"] else 13
cluster = harness.Cluster()
HOME = cluster.data
DISK, IMAGE = HOME / "disk", HOME / "disk.img"


def set_data_dir(path):
    cluster.data, cluster.kubeconfig, cluster.state = path, path / "kubeconfig", harness.state_dir(path)


def run(*args):
    subprocess.run(args, check=True, capture_output=True)


def mount_new_disk():
    DISK.mkdir(exist_ok=True)
    IMAGE.unlink(missing_ok=True)
    run("mke2fs", "-q", "-t", "ext4", IMAGE, "256M")
    run("mount", "-o", "loop", IMAGE, DISK)


def unmount():
    wait_for("the unmount", lambda: subprocess.run(["umount", "-R", DISK], capture_output=True).returncode == 0)


def cut_first_start(syncs):
    """Returns whether the server was ready before the cut."""
    tracer = subprocess.Popen(
        [
            "strace",
            "-f",
            "--seccomp-bpf",
            "-qq",
            "-e",
            "signal=none",
            "-e",
            "trace=fsync,fdatasync,syncfs",
            "-e",
            "inject=fsync,fdatasync,syncfs:delay_exit=2ms",
            cluster.skiff,
            "server",
            "--data-dir",
            cluster.data,
            *cluster.flags,
        ],
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    disk = os.open(DISK, os.O_RDONLY)
    try:
        for line in tracer.stderr:
            syncs -= "(DELAYED)" in line
            if syncs == 0 or "skiff is ready" in line:
                fcntl.ioctl(disk, FS_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
                return syncs > 0
        raise harness.Failure("the first start failed: " + line)
    finally:
        os.close(disk)
        os.killpg(tracer.pid, signal.SIGKILL)
        tracer.communicate()


def cuts(*flags):
    def step():
        set_data_dir(DISK / "skiff")
        cluster.flags = list(flags)
        for syncs in itertools.count(1, STRIDE):
            mount_new_disk()
            was_ready = cut_first_start(syncs)
            unmount()
            run("mount", "-o", "loop", IMAGE, DISK)
            try:
                cluster.start(60)
                cluster.kubectl("create", "secret", "generic", "written", "--from-literal=a=b")
                cluster.kill()
            except harness.Failure as failure:
                raise harness.Failure(f"after a cut at fsync {syncs}: {failure}") from None
            unmount()
            if was_ready:
                assert syncs > 20, f"only {syncs} fsyncs were seen"
                return print(f"     cut at up to {syncs} fsyncs")

    return step


def a_root_key_that_its_owner_did_not_sync():
    set_data_dir(HOME / "skiff")  # only the key is on the disk
    mount_new_disk()
    (DISK / "keys").write_bytes(base64.b64encode(os.urandom(32)))
    cluster.flags = ["--disable", "kubelet,network,proxy,dns,ingress", "--encryption-keys", str(DISK / "keys")]
    cut_first_start(sys.maxsize)
    unmount()
    run("mount", "-o", "loop", IMAGE, DISK)
    cluster.start(60)
    cluster.kill()
    unmount()


STEPS = [a_root_key_that_its_owner_did_not_sync, named("single_server", cuts()), named("raft", cuts("--cluster-init"))]
try:
    code = harness.run_steps("first_start_power_cuts", STEPS, cluster)
finally:
    subprocess.run(["umount", "-Rl", DISK], capture_output=True)
    shutil.rmtree(HOME, ignore_errors=True)
raise SystemExit(code)
