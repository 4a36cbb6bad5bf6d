"""Debian unstable in QEMU, with its own kernel, systemd and cgroups v2. The guest has no network, and its disk forgets
all writes. It has skiff in /usr/local/bin, the user "you" with a session, and a registry with the matrix's image."""
import shlex

import host_matrix
import images
import sandbox
import systems
import tools
import vm
from common import SKIFF, run

PACKAGES = """systemd-sysv udev dbus-user-session kmod linux-image-amd64 apparmor policycoreutils selinux-utils
firewalld ufw uidmap curl iproute2 procps docker-registry""".split()
# The policy is only unpacked, because its package script fails without a running systemd.
SET_UP = """cd /tmp; apt-get download selinux-policy-default; dpkg-deb -x selinux-policy-default_*.deb /; rm *.deb
semodule --noreload --store default $(sed 's|.*|--install /usr/share/selinux/default/&.pp.bz2|' \
/usr/share/selinux/default/.modules)
useradd --create-home --shell /bin/bash you; echo 'you ALL=NOPASSWD: ALL' >/etc/sudoers.d/you
echo box >/etc/hostname; echo 127.0.0.1 localhost box >/etc/hosts; : >/etc/resolv.conf; rm /usr/sbin/policy-rc.d
systemctl disable firewalld ufw docker-registry
systemctl mask getty.target timers.target ldconfig.service systemd-firstboot.service
cat >/etc/systemd/system/shell.service <<'END'
[Unit]
After=systemd-user-sessions.service
[Service]
ExecStart=/bin/sh -c 'stty raw -echo; echo "done 0"; exec sh'
StandardInput=tty
StandardOutput=tty
TTYPath=/dev/ttyS1
SELinuxContext=-unconfined_u:unconfined_r:unconfined_t:s0-s0:c0.c1023
Environment=HOME=/root SYSTEMD_PAGER= SYSTEMD_COLORS=0 TERM=dumb PS1= PS2=
[Install]
WantedBy=multi-user.target
END
systemctl enable shell; mkdir /host
setfiles -F -e /proc /etc/selinux/default/contexts/files/file_contexts /"""
INIT = """#!/busybox sh
for module in /modules/*; do /busybox insmod $module; done
/busybox mkdir -p /new /dev
/busybox mount -t devtmpfs devtmpfs /dev
/busybox mount -t ext4 /dev/vda /new
exec /busybox switch_root /new /lib/systemd/systemd
"""
START = """mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 host /host
install /host{skiff} /usr/local/bin/skiff; cp -r /host{registry}/registry /host{registry}/registry.yml /srv
sed -i 's|rootdirectory:.*|rootdirectory: /srv/registry|' /srv/registry.yml
setsid docker-registry serve /srv/registry.yml >/dev/null 2>&1 &
ip link add uplink up type dummy; ip address add 192.0.2.2/24 dev uplink; ip route add default via 192.0.2.1
loginctl enable-linger you"""
# Emulating these would take minutes. The first compiles the profiles of other programs.
MASKED = "apparmor systemd-udev-trigger systemd-udevd systemd-hwdb-update systemd-journal-catalog-update".split()
IMAGE = f"localhost:5000/{host_matrix.REPOSITORY}:{host_matrix.TAG}"


def system():
    return systems.tree("sid", *PACKAGES, then=SET_UP)


def disk():
    """Returns the image of the root file system, which is created once."""
    path = system().with_suffix(".ext4")
    with tools.lock(path.name):
        if not path.exists():
            run("mke2fs", "-qF", "-t", "ext4", "-d", system(), path.with_suffix(".part"), "8G", timeout=None)
            path.with_suffix(".part").rename(path)
    return path


class Guest(vm.Machine):
    def __init__(self, kernel_flags=""):
        super().__init__(
            "tail -n 20 /var/lib/skiff*/clusters/*/log ~you/.local/share/skiff/clusters/*/log; dmesg | tail"
        )
        self.launcher = ""  # a command that starts the user's scripts
        root = system()
        (release,) = (path.name for path in (root / "lib/modules").iterdir())
        (self.home / "root").mkdir()
        initrd = vm.initramfs(self.home / "root", release, ["virtio_blk", "ext4"], INIT, "", root)
        (self.home / "initrd").write_bytes(initrd)
        (self.home / "disk").symlink_to(disk())
        registry = images.Registry(sandbox.directory())
        host_matrix.publish(registry)
        registry.stop()
        kernel_flags += "".join(f" systemd.mask={name}.service" for name in MASKED)
        self.start(
            ["qemu-system-x86_64", *vm.ACCELERATION, "-snapshot"],
            ["-serial", "chardev:shell"],
            root / "boot" / f"vmlinuz-{release}",
            f"console=ttyS0 systemd.show_status=0 cryptomgr.notests init_on_alloc=0 {kernel_flags}",
            "2G",
        )
        self.run(START.format(skiff=SKIFF, registry=registry.directory))
        self.until("curl -fs http://localhost:5000/v2/ && test -S /run/user/1000/bus")

    def sh(self, who, script, **options):
        """Runs a script as "root", or for "rootless" as the user."""
        if who == "rootless":
            user = "setpriv --reuid you --regid you --init-groups --reset-env env XDG_RUNTIME_DIR=/run/user/1000"
            script = f"cd ~you; {user} {self.launcher} sh -ec {shlex.quote(script)}"
        return self.run(script, **options)
