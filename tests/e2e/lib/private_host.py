"""Turns this process into a host of its own, whose whole state can be compared. Call it in the harness's namespaces."""
import contextlib
import hashlib
import json
import os
import pathlib
import re

from harness import check
from node_network import libc, sh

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


class Cpuset:
    """A cpuset cgroup for this process. Kubelet and containerd need that controller, which PrivateHost leaves out in cgroup v1."""

    def __init__(self):
        self.own = re.search(r"^\d+:cpuset:(.*)", pathlib.Path("/proc/self/cgroup").read_text(), re.M)
        if not self.own:
            return
        mount_hierarchy("cpuset", "/mnt")
        self.parent = pathlib.Path(f"/proc/self/fd/{os.open('/mnt' + self.own[1], os.O_RDONLY)}")
        sh("umount --lazy /mnt")  # the kubelet would use this mount
        self.group = self.parent / f"skiff-e2e-host-{os.getpid()}"
        self.group.mkdir()
        for name in "cpuset.cpus", "cpuset.mems":
            (self.group / name).write_text((self.parent / name).read_text())
        (self.group / "cgroup.procs").write_text("0")

    def remove(self):
        if self.own:
            (self.parent / "cgroup.procs").write_text("0")
            for directory, _, _ in os.walk(self.group, topdown=False):
                os.rmdir(directory)


class PrivateCgroups:
    def __init__(self):
        sh(f"mount --make-rprivate / && mount -t tmpfs tmpfs {HOME}")
        self.inherited_mounts = set(mount_table())  # other tests can remove these
        self.group = f"skiff-e2e-host-{os.getpid()}"
        self.parents = []  # descriptors: the cgroup that holds self.group, and the one that this process came from
        self.enter_cgroups()

    def enter_cgroups(self):
        """Makes a new cgroup the root of every hierarchy, with this process in a scope, as under systemd."""
        memberships = [line.split(":", 2)[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines()]
        memberships = [
            (controllers, path) for controllers, path in memberships if controllers != "cpuset"
        ]  # it needs CPUs assigned
        for controllers, path in memberships:
            mount_hierarchy(controllers, f"{HOME}/cgroup")
            own = f"{HOME}/cgroup{path}"
            parent = own if controllers else f"{HOME}/cgroup"  # in v2, a cgroup with processes passes no controllers on
            self.parents.append([os.open(directory, os.O_RDONLY) for directory in (parent, own)])
            os.makedirs(f"{parent}/{self.group}/test.scope")
            pathlib.Path(f"{parent}/{self.group}/cgroup.procs").write_text("0")
            sh(f"umount --lazy {HOME}/cgroup")
        assert libc.unshare(CLONE_NEWCGROUP) == 0, "unshare"
        sh("mount -t tmpfs tmpfs /sys/fs/cgroup")
        self.hierarchies = {
            "/sys/fs/cgroup/" + (controllers.removeprefix("name=") or "unified"): controllers
            for controllers, _ in memberships
        }
        sh(self.mount_commands())
        for place in self.hierarchies:
            pathlib.Path(f"{place}/test.scope/cgroup.procs").write_text("0")

    def mount_commands(self):
        return " && ".join(mount_command(controllers, place) for place, controllers in self.hierarchies.items())

    def remove(self):
        """The test's processes must have ended."""
        for parent, own in self.parents:
            with contextlib.suppress(OSError):
                pathlib.Path(f"/proc/self/fd/{own}/cgroup.procs").write_text("0")
                for directory, _, _ in os.walk(f"/proc/self/fd/{parent}/{self.group}", topdown=False):
                    os.rmdir(directory)


class PrivateHost(PrivateCgroups):
    def __init__(self):
        super().__init__()
        for place in filter(os.path.isdir, OVERLAID):
            sh(
                f"mkdir -p {HOME}/lower{place} {HOME}/upper{place} {HOME}/work{place} && mount --bind {place} {HOME}/lower{place}"
                f" && chmod --reference={place} {HOME}/upper{place}"
                f" && mount -t overlay overlay -o lowerdir={place},upperdir={HOME}/upper{place},workdir={HOME}/work{place} {place}"
            )
        for place in EMPTIED:
            sh(f"mount -t tmpfs -o mode=755 tmpfs {place}")

    @staticmethod
    def processes():
        """Returns the command lines of the host's other processes, by pid."""
        found = {}
        for procs in pathlib.Path("/sys/fs/cgroup").glob("*/**/cgroup.procs"):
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
