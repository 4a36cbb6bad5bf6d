"""Shims run a small embedded program: each needs little memory, has its own addresses, and cannot be changed."""
import errno
import os
import re

import harness
from harness import Cluster, busybox_pod, check, text_of

PRIVATE_KB = 200  # the budget of a shim with one container; the whole binary needs 1,400

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()


def start_pod(name):
    """Returns the PID of its shim."""
    before = set(cluster.shims())
    cluster.apply(busybox_pod(name))
    cluster.kubectl("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=90s")
    assert cluster.kubectl("exec", name, "--", "echo", "ok").stdout == "ok\n", f"exec in {name} failed"
    (shim,) = set(cluster.shims()) - before
    return shim


def is_whole_binary(shim):
    return os.path.getsize(f"/proc/{shim}/exe") == os.path.getsize(cluster.skiff)


def a_shim_stays_within_its_budget():
    cluster.start()
    cluster.import_busybox()
    for name in ("a", "b"):
        private = int(re.search(r"Anonymous: +(\d+)", text_of(f"/proc/{start_pod(name)}/smaps_rollup"))[1])
        print(f"  {private} kB")
        assert private <= PRIVATE_KB, f"a shim has {private} kB of private memory"


def shims_share_the_file_but_not_addresses():
    a, b = cluster.shims()
    assert os.path.samefile(f"/proc/{a}/exe", f"/proc/{b}/exe"), "each shim has a copy of the program"
    addresses = {text_of(f"/proc/{pid}/maps").split("-")[0] for pid in (a, b, cluster.process.pid)}
    assert len(addresses) == 3, "two processes have the same addresses"


def the_program_cannot_be_changed():
    exe = f"/proc/{cluster.shims()[0]}/exe"
    for name, change in {
        "chmod": lambda: os.chmod(exe, 0o4755),
        "chown": lambda: os.chown(exe, 1, 1),
        "truncate": lambda: os.truncate(exe, 0),
    }.items():
        try:
            change()
            assert False, f"{name} succeeded"
        except OSError as error:
            assert error.errno == errno.EROFS, f"{name}: {error}"


def pods_start_if_the_program_is_refused():
    with cluster.traced("--trace=execveat", "--inject=execveat:error=EACCES:when=1"):
        shim = start_pod("refused")
    assert is_whole_binary(shim), "the execution was not refused, so this test proves nothing"
    assert os.statvfs(f"/proc/{shim}/exe").f_flag & os.ST_RDONLY, "the shim's executable is on a writable mount"
    assert not is_whole_binary(start_pod("accepted")), "later shims run the whole binary too"


def a_busy_program_file_is_created_again():
    cluster.stop()
    cluster.start()
    with cluster.traced("--trace=fsconfig", "--inject=fsconfig:error=EBUSY:when=3") as trace:
        shim = start_pod("busy")
    assert re.search("RECONFIGURE.*INJECTED", text_of(trace), re.S), "nothing failed, so this test proves nothing"
    assert not is_whole_binary(shim), "the shim runs the whole binary"


raise SystemExit(
    harness.run_steps(
        "shim_program",
        [
            a_shim_stays_within_its_budget,
            shims_share_the_file_but_not_addresses,
            the_program_cannot_be_changed,
            pods_start_if_the_program_is_refused,
            a_busy_program_file_is_created_again,
        ],
        cluster,
    )
)
