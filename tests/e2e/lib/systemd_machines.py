"""Machines that also have processes and cgroups of their own, with Debian's systemd as process 1."""
import os

import debian
from common import wait_for
from machines import PREPARE, Machine
from node_state import children_of
from private_host import enter_cgroup_namespace

OVERRIDE = "/run/systemd/system/skiff.service.d/override.conf"
ENTER_CGROUPS = """
{mount_cgroups}
for root in /sys/fs/cgroup/*; do mkdir $root/{name}; echo 0 > $root/{name}/cgroup.procs; done
exec "$@"
"""
# As in a container, systemd can change nothing of the real machine. Without /proc/cgroups, it mounts no hierarchies.
SYSTEMD = """
mkdir -p {home}/lib/skiff && mount --bind {home}/lib /var/lib
for place in /var/log /etc/systemd/system; do mount -t tmpfs -o mode=755 tmpfs $place; done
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
    def boot(self, name):
        (self.home / "bin/systemctl").unlink()
        fields = {"name": name, "home": self.home, "root": debian.ROOT, "mount_cgroups": enter_cgroup_namespace()}
        in_cgroups = ["unshare", "--mount", "sh", "-ec", ENTER_CGROUPS.format(**fields), "sh"]
        flags = "--cgroup --pid --fork --mount-proc".split()
        (self.pid,) = children_of(self._unshare((PREPARE + SYSTEMD).format(**fields), *flags, prefix=in_cgroups))
        self.prefix = ["nsenter", "-t", str(self.pid), "-m", "-n", "-u", "-p", "-C", f"--wd={self.home}"]
        wait_for("systemd", lambda: self.shell("systemctl show -p Version || true"))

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
