"""Shims run a small embedded program: each needs little memory, has its own addresses, and cannot be changed."""
import os
import re
import shutil

import pytest

from common import SKIFF, run, text_of
from manifests import busybox_pod
from pods import start_pods, wait_exec

PRIVATE_KB = 200  # the budget of a shim with one container; the whole binary needs 1,400


def start_shim(server, pod):
    """Returns its directory in /proc."""
    before = set(server.shims())
    start_pods(server.api, busybox_pod(pod))
    assert server.api.sh(pod, "echo ok") == "ok\n"
    (shim,) = set(server.shims()) - before
    return f"/proc/{shim}"


def is_whole_binary(shim):
    return os.path.getsize(f"{shim}/exe") == os.path.getsize(SKIFF)


@pytest.fixture(scope="module")
def shims(server):
    return [start_shim(server, name) for name in "ab"]


@pytest.mark.release_build
def test_shim_stays_within_its_budget(shims):
    for shim in shims:
        assert int(re.search(r"Anonymous: +(\d+)", text_of(f"{shim}/smaps_rollup"))[1]) <= PRIVATE_KB


@pytest.mark.release_build
def test_shims_share_the_file_but_not_addresses(server, shims):
    assert os.path.samefile(*(f"{shim}/exe" for shim in shims))
    assert len({text_of(f"{process}/maps").split("-")[0] for process in (*shims, f"/proc/{server.process.pid}")}) == 3


@pytest.mark.parametrize("change, arguments", [(os.chmod, [0o4755]), (os.chown, [1, 1]), (os.truncate, [0])])
def test_program_cannot_be_changed(shims, change, arguments):
    with pytest.raises(OSError, match="Read-only file system"):
        change(f"{shims[0]}/exe", *arguments)


@pytest.mark.release_build
def test_pods_start_if_the_program_is_refused(server, shims):
    with server.traced("--trace=execveat", "--inject=execveat:error=EACCES"):
        shim = start_shim(server, "refused")
    assert is_whole_binary(shim), "the execution was not refused, so this test proves nothing"
    assert os.statvfs(f"{shim}/exe").f_flag & os.ST_RDONLY
    assert not is_whole_binary(start_shim(server, "accepted"))


def test_shim_refuses_a_writable_executable(tmp_path):
    done = run(shutil.copy(SKIFF, tmp_path), "shim", tmp_path, ok=False)
    assert done.returncode != 0 and "executable read-only" in done.stderr


@pytest.mark.release_build
def test_busy_program_file_is_created_again(server, shims):
    server.restart()
    wait_exec(server.api, "a")
    with server.traced("--trace=fsconfig", "--inject=fsconfig:error=EBUSY:when=3") as trace:
        shim = start_shim(server, "busy")
    assert re.search("RECONFIGURE.*INJECTED", text_of(trace), re.S), "nothing failed, so this test proves nothing"
    assert not is_whole_binary(shim)
