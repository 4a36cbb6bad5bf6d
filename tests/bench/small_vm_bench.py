#!/usr/bin/env python3
"""./dev bench small_vm MIB: checks that skiff serves 20 pods through a Service in a virtual machine with that much memory.

The machine has Debian's kernel, BusyBox, an ext4 disk, and no swap or network. skiff runs with its default settings."""
import json
import pathlib
import shutil
import subprocess
import sys
import tempfile

sys.path[:0] = [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ("e2e/lib", "soak")]
import vm
import workloads
from common import SKIFF
from images import docker_archive

INIT = """#!/busybox sh
for module in /modules/*; do /busybox insmod $module; done
/busybox mkdir -p /new /dev
/busybox mount -t devtmpfs devtmpfs /dev
/busybox mount -t ext4 /dev/vda /new
/busybox cp /busybox /tests /new/
exec /busybox switch_root /new /busybox sh /tests
"""
SCRIPT = """export PATH=/sbin KUBECONFIG=/var/lib/skiff/kubeconfig
/busybox mkdir -p /sbin /proc /sys /dev /run /tmp /etc /var /lib/modules
/busybox mount -t proc proc /proc
/busybox --install -s /sbin
mount -t sysfs sysfs /sys; mount -t cgroup2 cgroup2 /sys/fs/cgroup; mount -t devtmpfs devtmpfs /dev
mount -t tmpfs tmpfs /run; ln -s /run /var/run; mount -t 9p -o ro,trans=virtio modules /lib/modules
hostname vm; touch /etc/resolv.conf; ip link set lo up
modprobe dummy; ip addr add 192.0.2.1/24 dev dummy0; ip link set dummy0 up; ip route add default via 192.0.2.2
memory() { echo "$1:" $(grep -E '^(MemTotal|MemAvailable|AnonPages|SUnreclaim|Shmem):' /proc/meminfo); }
(sleep 180; memory "timed out"; tail /log; poweroff -f) &
memory "before skiff"
/skiff server 2> /log &
until /skiff image import /busybox.tar 2> /dev/null; do sleep 1; done
/skiff kubectl apply -f /objects.json
reach_all_pods() {
  : > /answers
  until [ $(sort -u /answers | wc -l) = 20 ]; do timeout 5 wget -qO- 10.43.0.80/hostname >> /answers 2> /dev/null || sleep 2; done
}
reach_all_pods; sleep 60; reach_all_pods
memory "with 20 pods"
/skiff kubectl get pods --no-headers > /pods
[ $(grep -cE '1/1 +Running +0 ' /pods) = 20 ] && [ $(wc -l < /pods) = 20 ] && grep -q 'oom_kill 0' /proc/vmstat && echo PASSED
poweroff -f
"""


def main(home, mib):
    for name in "root", "initramfs":
        (home / name).mkdir()
    shutil.copy(SKIFF, home / "root/skiff")
    docker_archive(home / "root/busybox.tar", workloads.IMAGE, ["sh"])
    pod = {"containers": [workloads.container(command="httpd -f -h /etc".split())]}
    service = {"clusterIP": "10.43.0.80", "selector": {"app": "web"}, "ports": [{"port": 80}]}
    items = [
        workloads.controller("Deployment", "web", pod, replicas=20),
        workloads.resource("Service", "web", spec=service),
    ]
    (home / "root/objects.json").write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    vm.output("mke2fs", "-q", "-t", "ext4", "-d", home / "root", home / "disk", "2G")
    release = vm.fetch_kernel()
    modules = [*vm.FIRST_MODULES, "virtio_blk", "crc32c_generic", "ext4"]
    (home / "initrd").write_bytes(vm.initramfs(home / "initramfs", release, modules, INIT, SCRIPT))
    command = [
        *f"timeout 900 qemu-system-x86_64 -m {mib} -nodefaults -display none -serial stdio -no-reboot".split(),
        *vm.ACCELERATION,
        *("-kernel", vm.KERNEL / "boot" / f"vmlinuz-{release}", "-initrd", home / "initrd"),
        *("-append", "console=ttyS0 quiet panic=-1", "-drive", f"file={home}/disk,format=raw,if=virtio"),
        *("-virtfs", f"local,path={vm.KERNEL}/lib/modules,mount_tag=modules,security_model=none,readonly=on"),
    ]
    passed = False
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, errors="replace") as machine:
        for line in machine.stdout:
            print(line, end="", flush=True)
            passed |= line == "PASSED\n"
    return 0 if passed else "FAILED"


with tempfile.TemporaryDirectory(prefix="skiff-vm-") as directory:
    sys.exit(main(pathlib.Path(directory), int(sys.argv[1])) if len(sys.argv) == 2 else __doc__)
