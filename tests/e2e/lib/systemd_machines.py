"""Machines that also have processes and cgroups of their own, with Debian's systemd as process 1."""
import os
import shutil
import signal
import subprocess

import debian
import harness
from harness import check, wait_for
from machines import PREPARE, Machine, make_bridge
from private_host import PrivateCgroups

OVERRIDE = "/run/systemd/system/skiff.service.d/override.conf"
ENTER_CGROUPS = """
for root in /sys/fs/cgroup/*; do mkdir $root/{name}; echo 0 > $root/{name}/cgroup.procs; done
exec "$@"
"""
# As in a container, systemd can change nothing of the real machine. Without /proc/cgroups, it mounts no hierarchies.
SYSTEMD = """
mkdir -p {home}/lib/skiff && mount --bind {home}/lib /var/lib
for place in /var/log /etc/systemd/system /sys/fs/cgroup; do mount -t tmpfs -o mode=755 tmpfs $place; done
{mount_cgroups}
mount --bind /proc/sys/net /proc/sys/net && mount --rbind /proc/sys /proc/sys && mount -o remount,bind,ro /proc/sys
for file in /proc/cgroups /dev/console /dev/kmsg; do [ ! -e $file ] || mount --bind /dev/null $file; done
echo {name} > /etc/hostname
ln -sf {root}/usr/bin/systemctl {root}/usr/bin/systemd-run /usr/local/bin/
cd /run/systemd/system
for target in default multi-user sysinit; do echo '[Unit]' > $target.target; done
mkdir skiff.service.d
printf '[Service]\\nStandardOutput=append:{home}/log\\n' > skiff.service.d/log.conf
echo ready
exec setpriv --bounding-set -sys_time,-sys_module,-sys_boot env -i container=test \\
  SYSTEMD_UNIT_PATH=/etc/systemd/system:/run/systemd/transient:/run/systemd/system \\
  SYSTEMD_GENERATOR_PATH=/nonexistent SYSTEMD_ENVIRONMENT_GENERATOR_PATH=/nonexistent \\
  {root}/lib/systemd/systemd --log-target=null --show-status=false
"""


class SystemdMachine(Machine):
    def __init__(self, name, number, cgroups):
        self.cgroups = cgroups
        super().__init__(name, number)

    def boot(self, name):
        (self.home / "bin/systemctl").unlink()
        script = (PREPARE + SYSTEMD).format(
            name=name, home=self.home, root=debian.ROOT, mount_cgroups=self.cgroups.mount_commands()
        )
        unshare = "unshare --mount --uts --cgroup --pid --fork --kill-child --mount-proc".split()
        in_cgroups = ["sh", "-ec", ENTER_CGROUPS.format(name=name), "sh"]
        self.holder = subprocess.Popen(
            [*in_cgroups, "ip", "netns", "exec", self.space, *unshare, "bash", "-c", script],
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self.holder.stdout.readline() == "ready\n", f"{name} failed to boot"
        (self.systemd,) = harness.children_of(self.holder.pid)
        self.prefix = ["nsenter", "-t", str(self.systemd), "-m", "-n", "-u", "-p", "-C", f"--wd={self.home}"]
        wait_for("systemd", lambda: self.shell("systemctl show -p Version || true"), 60)

    def override_service(self, line=""):
        """Adds a line to skiff.service, in place of that of the last call."""
        self.shell(f"printf '[Service]\\n{line}\\n' > {OVERRIDE}; systemctl daemon-reload")

    def fail_with_new_binary(self, good="/usr/local/bin/skiff"):
        """The service starts only with the content that `good` has now."""
        self.shell(f"cp {good} {self.home}/good")
        self.override_service(f"ExecStartPre=cmp -s /usr/local/bin/skiff {self.home}/good")

    def path(self, name):
        """The name of one of its files outside the machine."""
        return self.home / "lib" / os.path.relpath(name, "/var/lib")

    def tail(self, lines=40):
        return "\n".join(harness.text_of(self.home / "log").splitlines()[-lines:])

    def remove(self):
        os.kill(self.systemd, signal.SIGKILL)  # which ends all its processes
        self.holder.wait()
        subprocess.run(["ip", "netns", "del", self.space])
        shutil.rmtree(self.home, ignore_errors=True)


class SystemdMachines:
    """Machines with these names on a new bridge, for harness.run_steps(). Call it in the harness's namespaces."""

    def __init__(self, *names):
        self.cgroups = PrivateCgroups()
        make_bridge()
        self.all = [SystemdMachine(name, number, self.cgroups) for number, name in enumerate(names, 1)]

    def tail(self, lines):
        return "\n".join(f"--- {machine.ip}\n{machine.tail(lines // 2)}" for machine in self.all)

    def remove(self):
        for machine in self.all:
            machine.remove()
        self.cgroups.remove()
