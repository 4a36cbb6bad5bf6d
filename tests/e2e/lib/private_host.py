"""Turns a sandbox into a host of its own, whose whole state can be compared."""
import contextlib
import functools
import hashlib
import json
import os
import pathlib
import tempfile

import sandbox
from common import sh
from node_state import find_groups

HOME = pathlib.Path("/media")  # for the test's own files; not compared
OVERLAID = ("/etc", "/usr", "/opt", "/srv", "/root", "/home", "/tmp", "/var")
EMPTIED = ("/run", "/var/lib", "/var/log")
CLONE_NEWCGROUP = 0x02000000


def mount_command(controllers, place):
    options = "none," + controllers if "=" in controllers else controllers
    return (
        f"mkdir -p {place} && mount -t " + (f"cgroup -o {options}" if controllers else "cgroup2") + f" cgroup {place}"
    )


def mount_hierarchy(controllers, place):
    sh(mount_command(controllers, place))


def mount_table():
    return pathlib.Path("/proc/self/mountinfo").read_text().splitlines()


def describe(path):
    status = path.lstat()
    content = (
        os.readlink(path)
        if path.is_symlink()
        else hashlib.sha256(path.read_bytes()).hexdigest()[:8]
        if path.is_file()
        else ""
    )
    return f"{status.st_mode:o} {status.st_uid}:{status.st_gid} {content}"


def _create_cgroup(controllers, parent):
    """Returns a path to the sandbox's new cgroup in one hierarchy."""
    place = sandbox.directory()
    mount_hierarchy(controllers, place)
    group = pathlib.Path(f"/proc/self/fd/{os.open(f'{place}{parent}', os.O_RDONLY)}", sandbox.name)
    sandbox.call("umount2", place, sandbox.MNT_DETACH)  # a kubelet would use this mount
    sandbox.remove_cgroup_later(f"{parent}/{sandbox.name}".lstrip("/"))
    group.mkdir()
    return group


@functools.cache
def enter_cgroup_namespace():
    """Makes a new cgroup the root of every hierarchy, with this process in a scope, as under systemd.

    Returns the commands that mount the hierarchies in /sys/fs/cgroup."""
    groups, commands = [], ["mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup"]
    for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, own = line.split(":", 2)
        # In v2, a cgroup with processes passes no controllers on.
        group = _create_cgroup(controllers, own if controllers else "/")
        if controllers == "cpuset":  # each of its cgroups needs CPUs assigned, so it is not mounted
            for name in "cpuset.cpus", "cpuset.mems":
                (group / name).write_text((group.parent / name).read_text())
        else:
            groups.append(group)
            name = controllers.removeprefix("name=") or "unified"
            commands.append(mount_command(controllers, f"/sys/fs/cgroup/{name}"))
        (group / "cgroup.procs").write_text("0")
    sandbox.call("unshare", CLONE_NEWCGROUP)
    for group in groups:
        (group / "test.scope").mkdir()
        (group / "test.scope/cgroup.procs").write_text("0")
    return " && ".join(commands)


def complete_cgroup_mounts():
    """Upstream's kubelet and container runtimes also need cpuset in cgroup v1, or v2 at its usual place."""
    if ":cpuset:" in pathlib.Path("/proc/self/cgroup").read_text():
        mount_hierarchy("cpuset", "/sys/fs/cgroup/cpuset")
    else:
        mount_hierarchy("", "/sys/fs/cgroup")


class PrivateHost:
    """The sandbox's temporary directory stays as it is, and is not compared."""

    def __init__(self):
        sh(f"mount --make-rprivate / && mount -t tmpfs tmpfs {HOME}")
        self.inherited_mounts = set(mount_table())  # other tests can remove these
        sh(enter_cgroup_namespace())
        scratch = os.open(tempfile.gettempdir(), os.O_RDONLY)
        for place in filter(os.path.isdir, OVERLAID):
            sh(
                f"mkdir -p {HOME}/lower{place} {HOME}/upper{place} {HOME}/work{place} && mount --bind {place} {HOME}/lower{place}"
                f" && chmod --reference={place} {HOME}/upper{place}"
                f" && mount -t overlay overlay -o lowerdir={place},upperdir={HOME}/upper{place},workdir={HOME}/work{place} {place}"
            )
        for place in EMPTIED:
            sh(f"mount -t tmpfs -o mode=755 tmpfs {place}")
        sandbox.call("mount", f"/proc/self/fd/{scratch}", tempfile.gettempdir(), None, sandbox.MS_BIND, None)

    @staticmethod
    def processes():
        """Returns the command lines of the host's other processes, by pid."""
        found = {}
        for procs in find_groups("*/**/cgroup.procs"):
            with contextlib.suppress(OSError):
                for pid in set(map(int, procs.read_text().split())) - {os.getpid()}:
                    found[pid] = pathlib.Path(f"/proc/{pid}/cmdline").read_text().replace("\0", " ")
        return found

    @staticmethod
    def files():
        for path in (HOME / "upper").rglob("*"):
            name = path.relative_to(HOME / "upper")
            original = HOME / "lower" / name
            if not (
                os.path.lexists(original) and describe(original) == describe(path)
            ):  # overlayfs copies parent directories
                yield f"/{name} {describe(path)}"
        for place in EMPTIED:
            yield from sh(f"find {place} -xdev -ignore_readdir_race -printf '%p %M %u:%g %l\\n'").splitlines()

    @staticmethod
    def sysctls():
        """Those of the network namespace. The others are the real machine's, where anything may change them."""
        for path in pathlib.Path("/proc/sys/net").rglob("*"):
            with contextlib.suppress(OSError):
                if path.is_file() and path.stat().st_mode & 0o200:
                    yield f"{path} = {path.read_text().strip()}"

    def state(self):
        """Returns a set of lines for each kind of state."""
        links = json.loads(sh("ip -j address"))
        profiles = pathlib.Path("/sys/kernel/security/apparmor/profiles")
        return {
            kind: set(lines)
            for kind, lines in {
                "files": self.files(),
                "mounts": (line.split(" ", 3)[3] for line in set(mount_table()) - self.inherited_mounts),
                "links": (
                    f"{link['ifname']} {link['mtu']} {link.get('master')} {'UP' in link['flags']}" for link in links
                ),
                "addresses": (
                    f"{link['ifname']} {a['local']}/{a['prefixlen']}" for link in links for a in link["addr_info"]
                ),
                "routes": sh("ip route show table all; ip -6 route show table all; ip rule; ip -6 rule").splitlines(),
                "rules": sh("nft --stateless list ruleset; iptables -S; ip6tables -S").splitlines(),
                "sysctls": self.sysctls(),
                "cgroups": sh("find /sys/fs/cgroup -type d").splitlines(),
                "profiles": profiles.read_text().splitlines() if profiles.exists() else (),
                "processes": self.processes().values(),
            }.items()
        }
