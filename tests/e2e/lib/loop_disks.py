"""ext4 file systems on loop devices, for power cuts."""
import fcntl
import os
import struct

import pytest

import sandbox
from common import run, wait_for

FS_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2


def mount_new(disk, size="256M"):
    if not sandbox.has_loop_device():
        pytest.skip("needs loop devices")
    disk.with_suffix(".img").unlink(missing_ok=True)
    run("mke2fs", "-q", "-t", "ext4", f"{disk}.img", size)
    run("mount", "-o", "loop", f"{disk}.img", disk)


def unmount(disk):
    wait_for("the unmount", lambda: run("umount", "-R", disk, ok=False).returncode == 0)


def shut_down(disk):
    """Loses everything that was not synced."""
    assert os.path.ismount(disk)
    root = os.open(disk, os.O_RDONLY)
    fcntl.ioctl(root, FS_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
    os.close(root)


def stop_writing(disk):
    """As after an I/O error with errors=remount-ro."""
    run("mount", "-o", "remount,errors=remount-ro", disk)
    device = os.path.basename(run("findmnt", "-no", "SOURCE", disk).stdout.strip())
    with open(f"/sys/fs/ext4/{device}/trigger_fs_error", "w") as trigger:
        trigger.write("test")


def mount_copy(disk):
    """Like mount_again(), for a disk that the mount namespace of some process may still hold."""
    unmount(disk)
    run("cp", "--sparse=always", f"{disk}.img", f"{disk}.copy")
    os.rename(f"{disk}.copy", f"{disk}.img")
    run("mount", "-o", "loop", f"{disk}.img", disk)


def mount_again(disk):
    unmount(disk)
    run("mount", "-o", "loop", f"{disk}.img", disk)
