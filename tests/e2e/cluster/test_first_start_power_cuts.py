"""A server starts by itself after a power cut at any point of its first start.

The data directory is on an ext4 file system of its own. strace reports each fsync, and the file system is then shut down without
flushing its journal, which loses everything that was not synced. Every 13th fsync is tried, or each with --every-fsync."""
import base64
import fcntl
import itertools
import os
import signal
import struct
import subprocess
import sys

import pytest

import sandbox
from common import run, wait_for
from manifests import manifest
from nodes import Server

FS_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
SYNCS = "fsync,fdatasync,syncfs"
STRACE = f"strace -f --seccomp-bpf -qq --signal=none --trace={SYNCS} --inject={SYNCS}:delay_exit=2ms".split()


def mount_new(disk):
    if not sandbox.has_loop_device():
        pytest.skip("needs loop devices")
    disk.with_suffix(".img").unlink(missing_ok=True)
    run("mke2fs", "-q", "-t", "ext4", f"{disk}.img", "256M")
    run("mount", "-o", "loop", f"{disk}.img", disk)


def unmount(disk):
    wait_for("the unmount", lambda: run("umount", "-R", disk, ok=False).returncode == 0)


def cut_first_start(server, disk, syncs):
    """Returns whether the server was ready before the cut."""
    tracer = subprocess.Popen(STRACE + server.command_line(), stderr=subprocess.PIPE, text=True, start_new_session=True)
    root = os.open(disk, os.O_RDONLY)
    for line in tracer.stderr:
        syncs -= "(DELAYED)" in line
        if syncs == 0 or "skiff is ready" in line:
            break
    else:
        pytest.fail("the first start failed: " + line)
    fcntl.ioctl(root, FS_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
    os.close(root)
    os.killpg(tracer.pid, signal.SIGKILL)
    tracer.communicate()
    unmount(disk)
    run("mount", "-o", "loop", f"{disk}.img", disk)
    return syncs > 0


@pytest.mark.time_limit(3600)
@pytest.mark.parametrize(
    "flags", [[], pytest.param(["--cluster-init"], marks=pytest.mark.full)], ids=["single", "raft"]
)
def test_server_starts_after_each_cut(flags, tmp_path, pytestconfig):
    server = Server(*flags)
    server.data = tmp_path / "skiff"
    for syncs in itertools.count(1, 1 if pytestconfig.option.every_fsync else 13):
        print("a cut at fsync", syncs)
        mount_new(tmp_path)
        was_ready = cut_first_start(server, tmp_path, syncs)
        server.start().api.create(manifest("Secret", "written", stringData={"a": "b"}))
        server.kill()
        unmount(tmp_path)
        if was_ready:
            break
    assert syncs > 20


def test_root_key_that_its_owner_did_not_sync_survives(tmp_path):
    mount_new(tmp_path)  # only the key is on this disk
    (tmp_path / "keys").write_bytes(base64.b64encode(os.urandom(32)))
    server = Server("--disable", "kubelet,network,proxy,dns,ingress", "--encryption-keys", tmp_path / "keys")
    cut_first_start(server, tmp_path, sys.maxsize)
    server.start().kill()
