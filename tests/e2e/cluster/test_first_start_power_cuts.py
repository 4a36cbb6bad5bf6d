"""A server starts by itself after a power cut at any point of its first start.

The data directory is on an ext4 file system of its own. strace reports each fsync, and the file system is then shut down without
flushing its journal, which loses everything that was not synced. Every 13th fsync is tried, or each with --every-fsync."""
import base64
import itertools
import os
import signal
import subprocess
import sys

import pytest

from loop_disks import mount_again, mount_new, shut_down, unmount
from manifests import manifest
from nodes import Server
from sandbox import DISK_RECORDS

SYNCS = "fsync,fdatasync,syncfs"
STRACE = f"strace -f --seccomp-bpf -qq --signal=none --trace={SYNCS} --inject={SYNCS}:delay_exit=2ms".split()


def cut_first_start(server, disk, syncs):
    """Returns whether the server was ready before the cut."""
    tracer = subprocess.Popen(STRACE + server.command_line(), stderr=subprocess.PIPE, text=True, start_new_session=True)
    for line in tracer.stderr:
        syncs -= "(DELAYED)" in line
        if syncs == 0 or "skiff is ready" in line:
            break
    else:
        pytest.fail("the first start failed: " + line)
    shut_down(disk)
    os.killpg(tracer.pid, signal.SIGKILL)
    tracer.communicate()
    mount_again(disk)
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
        for record in DISK_RECORDS.iterdir():  # the next round has a new disk
            record.unlink()
        if was_ready:
            break
    assert syncs > 20


def test_root_key_that_its_owner_did_not_sync_survives(tmp_path):
    mount_new(tmp_path)  # only the key is on this disk
    (tmp_path / "keys").write_bytes(base64.b64encode(os.urandom(32)))
    server = Server("--disable", "kubelet,network,proxy,dns,ingress", "--encryption-keys", tmp_path / "keys")
    cut_first_start(server, tmp_path, sys.maxsize)
    server.start().kill()
