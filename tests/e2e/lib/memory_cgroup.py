"""Limits the memory of a server with a cgroup, v1 or v2, as real hosts do.

RLIMIT_DATA would hide faults: it turns an allocation that gets a process killed into an exception that skiff contains."""
import atexit
import contextlib
import itertools
import os
import pathlib
import re
import subprocess

import harness

numbers = itertools.count()


def mount_hierarchies():
    """Returns the root of the hierarchy with the memory controller, and whether it is v1.

    `ip netns exec` gives the test a mount namespace whose /sys shows no cgroups. The server has to see its limit, and all
    controllers for its pods, so they are mounted there as on a host."""
    top = pathlib.Path("/sys/fs/cgroup")
    hierarchies = re.findall(r"(?m)^\d+:([a-z_,]+):", harness.text_of("/proc/self/cgroup"))
    memory = next((name for name in hierarchies if "memory" in name.split(",")), None)
    if not os.path.ismount(top):
        subprocess.run(["mount", "-t", "tmpfs" if memory else "cgroup2", "none", top], check=True)
        for name in hierarchies if memory else []:
            (top / name).mkdir()
            subprocess.run(["mount", "-t", "cgroup", "-o", name, "none", top / name], check=True)
    return (top / memory, True) if memory else (top, False)


def remove(group, own):
    """Processes that are still ending, such as the Ingress proxy, move to the test's own cgroup first."""
    for directory, _, _ in os.walk(group, topdown=False):

        def removed():
            with contextlib.suppress(OSError):
                for pid in pathlib.Path(directory, "cgroup.procs").read_text().split():
                    (own / "cgroup.procs").write_text(pid)
                os.rmdir(directory)
                return True

        harness.wait_for(f"the removal of {directory}", removed)


def limit_memory(cluster, limit):
    """The cluster's server starts in a cgroup with `limit` bytes and no swap, which is removed when the test exits."""
    if harness.SANITIZER:
        return harness.skip_case("not with a sanitizer: the memory limit")
    root, v1 = mount_hierarchies()
    own = (
        root / re.search(r"[:,]memory[^:]*:/(.*)" if v1 else r"(?m)^0::/(.*)", harness.text_of("/proc/self/cgroup"))[1]
    )
    # In v2, only the root can have both processes and children with controllers.
    group = (own if v1 else root) / f"skiff-e2e-memory-{os.getpid()}-{next(numbers)}"
    group.mkdir()
    atexit.register(remove, group, own)
    (group / ("memory.limit_in_bytes" if v1 else "memory.max")).write_text(str(limit))
    swap = group / ("memory.swappiness" if v1 else "memory.swap.max")
    if swap.exists():
        swap.write_text("0")
    cluster.before_exec = lambda: (group / "cgroup.procs").write_text("0")
