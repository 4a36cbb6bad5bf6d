"""Limits the memory of a server with a cgroup, v1 or v2, as real hosts do.

RLIMIT_DATA would hide faults: it turns an allocation that gets a process killed into an exception that skiff contains."""
import itertools
import os
import pathlib
import re

import sandbox
from common import SANITIZER, run, text_of

numbers = itertools.count()


def mount_hierarchies():
    """Returns the root of the hierarchy with the memory controller, and whether it is v1.

    The sandbox's /sys shows no cgroups. The server has to see its limit, and all controllers for its pods, so they are
    mounted there as on a host."""
    top = pathlib.Path("/sys/fs/cgroup")
    hierarchies = re.findall(r"(?m)^\d+:([a-z_,]+):", text_of("/proc/self/cgroup"))
    memory = next((name for name in hierarchies if "memory" in name.split(",")), None)
    if not os.path.ismount(top):
        run("mount", "-t", "tmpfs" if memory else "cgroup2", "none", top)
        for name in hierarchies if memory else []:
            (top / name).mkdir()
            run("mount", "-t", "cgroup", "-o", name, "none", top / name)
    return (top / memory, True) if memory else (top, False)


def limit_memory(node, limit):
    """Returns the node, which will start in a cgroup with `limit` bytes and no swap. A sanitizer build gets no limit."""
    if SANITIZER:
        return node
    root, v1 = mount_hierarchies()
    # In v2, only the root can have both processes and children with controllers.
    parent = re.search(r"[:,]memory[^:]*:/(.*)", text_of("/proc/self/cgroup"))[1] if v1 else ""
    group = root / parent / f"{sandbox.name}-memory-{next(numbers)}"
    sandbox.remove_cgroup_later(group.relative_to(root))
    group.mkdir()
    (group / ("memory.limit_in_bytes" if v1 else "memory.max")).write_text(str(limit))
    swap = group / ("memory.swappiness" if v1 else "memory.swap.max")
    if swap.exists():
        swap.write_text("0")
    node.options["preexec_fn"] = lambda: (group / "cgroup.procs").write_text("0")
    return node


def peak_kib(pid):
    return int(re.search(r"VmHWM:\s*(\d+)", text_of(f"/proc/{pid}/status"))[1])
