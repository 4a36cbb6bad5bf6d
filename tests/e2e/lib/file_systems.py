"""File systems that users keep their data on. Each function mounts one on an empty directory of the sandbox."""
import functools
import shutil

import pytest

import sandbox
from common import run


def on_loop_device(kind, place, options="loop"):
    if not sandbox.has_loop_device() or not shutil.which(f"mkfs.{kind}"):
        pytest.skip(f"needs loop devices and mkfs.{kind}")
    image = sandbox.directory() / "disk"
    run("truncate", "--size=2G", image)
    run(f"mkfs.{kind}", "-q", image)
    run("mount", "-t", kind, "-o", options, image, place)


def in_memory(kind, place, options="rw"):
    run("mount", "-t", kind, "-o", options, kind, place)


def overlayfs(place, options="rw"):
    """As the root of a container."""
    lower, upper, work = (sandbox.directory() for _ in range(3))
    run("mount", "-t", "overlay", "-o", f"{options},lowerdir={lower},upperdir={upper},workdir={work}", "overlay", place)


def fuse(place, *flags):
    run("bindfs", *flags, sandbox.directory(), place)


FILE_SYSTEMS = {
    "ext4": functools.partial(on_loop_device, "ext4"),
    "xfs": functools.partial(on_loop_device, "xfs"),
    "btrfs": functools.partial(on_loop_device, "btrfs"),
    "tmpfs": functools.partial(in_memory, "tmpfs"),
    "noexec": functools.partial(on_loop_device, "ext4", options="loop,noexec,nosuid,nodev"),
    "overlayfs": overlayfs,
    "noexec-overlayfs": functools.partial(overlayfs, options="noexec,nosuid,nodev"),
    # These two have no extended attributes.
    "ramfs": functools.partial(in_memory, "ramfs"),
    "fuse": lambda place: fuse(place, "--xattr-none"),
}
