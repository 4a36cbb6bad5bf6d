"""./dev vm systemd: skiff as a service on Debian's kernel, systemd and systemd-resolved, with cgroups v2 alone.

The guest's root is an overlay of this machine's files and an ext4 disk, which keeps what the guest
writes across boots. A power cut kills QEMU, so the guest's page cache is lost."""
import base64
import os
import pathlib
import re
import select
import shutil
import socket
import subprocess
import sys
import tempfile
import time

import harness
import vm
from harness import check, wait_for

SKIFF = os.environ.get("SKIFF", str(harness.ROOT / "build" / "skiff"))
INIT = """#!/busybox sh
for module in /modules/*; do /busybox insmod $module; done
/busybox mkdir -p /host /disk /new /dev
/busybox mount -t devtmpfs devtmpfs /dev
/busybox mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 host /host
/busybox mount -t ext4 /dev/vda /disk
/busybox mkdir -p /disk/upper /disk/work /disk/data
/busybox mount -t overlay -o lowerdir=/host,upperdir=/disk/upper,workdir=/disk/work overlay /new
if [ ! -e /disk/prepared ]; then
  /busybox cp /tests /new/prepare.sh && /busybox chroot /new /bin/sh -e /prepare.sh || /busybox poweroff -f
  /busybox touch /disk/prepared
  /busybox sync
fi
/busybox mount --bind /disk/data /new/var/lib/skiff
exec /busybox switch_root /new /lib/systemd/systemd
"""
# None of the host's services start. A shell on the second serial port runs the test's commands.
PREPARE = """export PATH=/usr/sbin:/usr/bin:/sbin:/bin
rm -rf /etc/systemd/system /etc/rc?.d /etc/fstab /etc/resolv.conf /.dockerenv /etc/skiff* /usr/local/bin/skiff* /lib/modules
mkdir -p /etc/systemd/system/multi-user.target.wants /var/lib/skiff
ln -s {kernel}/lib/modules /lib/modules
echo box > /etc/hostname
mkdir /etc/skiff.yaml.d
echo "node-ip: 127.0.0.1" > /etc/skiff.yaml.d/vm.yaml
cp -r {resolved}/lib/. /lib/
cp -r {resolved}/usr/. /usr/
echo systemd-resolve:x:60999:60999::/:/usr/sbin/nologin >> /etc/passwd
echo systemd-resolve:x:60999: >> /etc/group
ln -s /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
cd /etc/systemd/system
for unit in getty.target timers.target systemd-logind.service ldconfig.service systemd-tmpfiles-setup.service; do ln -s /dev/null $unit; done
cat > shell.service <<END
[Unit]
DefaultDependencies=no
After=basic.target
[Service]
ExecStart=/bin/sh -c 'stty raw -echo; echo "done 0"; exec sh'
StandardInput=tty
StandardOutput=tty
TTYPath=/dev/ttyS1
Environment=HOME=/root SYSTEMD_PAGER= SYSTEMD_COLORS=0 TERM=dumb PS1= PS2= KUBECONFIG=/var/lib/skiff/kubeconfig
END
ln -s ../shell.service /lib/systemd/system/systemd-resolved.service multi-user.target.wants/
"""
POD = """
apiVersion: v1
kind: Pod
metadata: {name: bare}
spec:
  volumes: [{name: host, hostPath: {path: /var/lib/skiff/test}}]
  containers:
  - name: main
    image: local/box:1
    command: [sh, -c, "echo start >> /host/trace; trap 'echo term >> /host/trace; exit 0' TERM; sleep 9999 & wait"]
    lifecycle: {preStop: {exec: {command: [sh, -c, "echo preStop >> /host/trace"]}}}
    volumeMounts: [{name: host, mountPath: /host}]
"""
CRON_JOB = """
apiVersion: batch/v1
kind: CronJob
metadata: {name: yearly}
spec:
  schedule: "0 0 1 1 *"
  jobTemplate: {spec: {suspend: true, template: {spec: {restartPolicy: Never, containers: [{name: main, image: local/box:1}]}}}}
"""


def fetch_resolved():
    """Unpacked instead of installed, because the package would replace this machine's resolv.conf."""
    directory = vm.KERNEL.parent / "systemd-resolved"
    if not directory.exists():
        with tempfile.TemporaryDirectory() as tmp:
            version = vm.output("dpkg-query", "-W", "-f", "${Version}", "systemd", text=True)
            vm.output("apt-get", "-qq", "download", f"systemd-resolved={version}", cwd=tmp)
            vm.output("dpkg-deb", "-x", next(pathlib.Path(tmp).glob("*.deb")), directory)
    return directory


class Machine:
    def __init__(self):
        self.home = pathlib.Path(tempfile.mkdtemp(prefix="skiff-vm-"))
        self.release = vm.fetch_kernel()
        self.process = None
        (self.home / "root").mkdir()
        prepare = PREPARE.format(kernel=vm.KERNEL, resolved=fetch_resolved())
        modules = [*vm.FIRST_MODULES, "virtio_blk", "crc32c_generic", "ext4"]
        (self.home / "initrd").write_bytes(vm.initramfs(self.home / "root", self.release, modules, INIT, prepare))
        vm.output("mke2fs", "-q", "-t", "ext4", self.home / "disk", "2G")
        harness.docker_archive(self.home / "box.tar", "local/box:1", ["sh"])
        vm.output(sys.executable, harness.ROOT / "packaging" / "make.py", SKIFF, self.home / "package")

    def boot(self, clock="utc"):
        self.shell, guest = socket.socketpair()
        with guest:
            self.process = subprocess.Popen(
                ["qemu-system-x86_64", "-accel", os.environ.get("SKIFF_VM_ACCEL", "tcg"), "-cpu", "max", "-m", "1G", "-nodefaults",
                 "-display", "none", "-no-reboot", "-rtc", f"base={clock}", "-serial", f"file:{self.home}/console",
                 "-chardev", f"socket,id=shell,fd={guest.fileno()}", "-serial", "chardev:shell",
                 "-kernel", vm.KERNEL / "boot" / f"vmlinuz-{self.release}", "-initrd", self.home / "initrd",
                 "-append", "console=ttyS0 loglevel=5 panic=-1 mitigations=off systemd.show_status=0 systemd.unit=multi-user.target",
                 "-drive", f"file={self.home}/disk,format=raw,if=virtio",
                 "-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap"],
                stdin=subprocess.DEVNULL, pass_fds=[guest.fileno()])
        self.read_result()

    def read_result(self, seconds=600):
        text, end = b"", time.monotonic() + seconds
        while not (done := re.search(rb"done (\d+)\r?\n$", text)):
            check(select.select([self.shell], [], [], max(0, end - time.monotonic()))[0], f"the guest timed out: {text}")
            text += (more := self.shell.recv(65536))
            check(more, f"the guest stopped: {text}")
        return int(done[1]), text[:done.start()].decode(errors="replace").replace("\r", "")

    def run(self, script, ok=True):
        """Returns the output; with ok=False, None if the script fails."""
        encoded = base64.b64encode(script.encode()).decode()
        self.shell.sendall(f'sh -ec "$(echo {encoded} | base64 -d)" </dev/null 2>&1; echo "done $?"\n'.encode())
        status, text = self.read_result()
        check(not ok or status == 0, f"{script}: {text}")
        return text if status == 0 else None

    def until(self, script):
        wait_for(script, lambda: self.run(script, ok=False) is not None, 300, 2)

    def cut_power(self):
        self.process.kill()
        self.process.wait()
        self.shell.close()

    def tail(self, lines):
        journal = self.run(f"journalctl -u skiff -n {lines} -o cat", ok=False) if self.process.poll() is None else ""
        return harness.text_of(self.home / "console")[-3000:] + (journal or "")

    def remove(self):
        if self.process:
            self.cut_power()
        shutil.rmtree(self.home)


machine = None
READY = "skiff kubectl get --raw /readyz"
TRACE = "/var/lib/skiff/test/trace"


def create(manifest):
    machine.until(f"skiff kubectl create -f - <<'END'\n{manifest}\nEND")


def pod_has_started(times):
    machine.until(f"test $(grep -c start {TRACE}) = {times}")


def the_package_is_installed_in_1970():
    machine.boot()
    machine.run("test -e /sys/fs/cgroup/cgroup.controllers")
    machine.until("systemctl is-active systemd-resolved")
    machine.run(f"date -s @1000; mkdir -p /tmp/dpkg; dpkg --admindir /tmp/dpkg -i {machine.home}/package/skiff_*.deb; systemctl enable --now skiff")
    machine.until(READY)
    machine.until(f"mkdir -p /var/lib/skiff/test; skiff image import {machine.home}/box.tar")
    create(POD)
    pod_has_started(1)


def certificates_and_cron_jobs_follow_clock_steps():
    process = machine.run("systemctl show -p MainPID skiff")
    machine.run("date -s 2028-06-01")
    machine.until(READY)
    create(CRON_JOB)
    machine.run("date -s '2029-01-01 00:00:01'")
    machine.until("skiff kubectl get jobs -o name | grep yearly")
    machine.run("date -s 2030-06-01")
    machine.until(READY)
    machine.run("date -s @2000")
    machine.until(READY)
    machine.run(f"date -s @{int(time.time())}")
    check(machine.run("systemctl show -p MainPID skiff") == process, "skiff was restarted")


def systemd_keeps_restarting():
    machine.run("echo 'no-such-flag: 1' >> /etc/skiff.yaml; kill -9 $(systemctl show -p MainPID --value skiff)")
    machine.until("test $(systemctl show -p NRestarts --value skiff) -ge 8")
    machine.run("sed -i /no-such-flag/d /etc/skiff.yaml")
    machine.until(READY)
    pod_has_started(1)


def a_reboot_is_graceful():
    machine.until("skiff kubectl exec bare -- true")
    began = time.monotonic()
    machine.shell.sendall(b"systemctl reboot\n")
    machine.process.wait(300)
    print(f"     the shutdown took {time.monotonic() - began:.0f} s")
    check("Waiting for process" not in harness.text_of(machine.home / "console"), "systemd waited for a process")
    machine.boot()
    pod_has_started(2)
    check(machine.run(f"cat {TRACE}") == "start\npreStop\nterm\nstart\n", machine.run(f"cat {TRACE}"))


def a_power_cut_after_skiff_install():
    machine.run(f"sync; systemctl disable --now skiff; sync; SKIFF_NODE_LABEL=from=environment {SKIFF} install")
    machine.run("skiff kubectl create configmap acknowledged")
    machine.cut_power()
    machine.boot()
    machine.until("skiff kubectl get configmap acknowledged")
    machine.run("skiff kubectl get nodes -l from=environment -o name | grep box; systemctl cat skiff | grep /usr/local/bin/skiff")
    machine.until("skiff kubectl exec bare -- true")


def an_upgrade_keeps_pods():
    starts = machine.run(f"cat {TRACE}")
    machine.run("cp /usr/local/bin/skiff /tmp/newer; echo newer >> /tmp/newer; /tmp/newer install; cmp /tmp/newer /usr/local/bin/skiff")
    machine.until("skiff kubectl exec bare -- true")
    check(machine.run(f"cat {TRACE}") == starts, "the pod was restarted")


def a_failed_upgrade_is_rolled_back():
    starts = machine.run(f"cat {TRACE}")
    # The service fails for as long as the binary differs from the installed one.
    machine.run("""mkdir /etc/systemd/system/skiff.service.d
        printf '[Service]\\nExecStartPre=cmp -s /tmp/newer /usr/local/bin/skiff\\n' > /etc/systemd/system/skiff.service.d/fail.conf
        cp /tmp/newer /tmp/broken; echo broken >> /tmp/broken
        /tmp/broken install 2>&1 | grep 'rolled back to the previous version'
        skiff kubectl get configmap acknowledged""")
    check(machine.run(f"cat {TRACE}") == starts, "the pod was restarted")


def main():
    global machine
    machine = Machine()
    return harness.run_steps("systemd", [
        the_package_is_installed_in_1970, certificates_and_cron_jobs_follow_clock_steps, systemd_keeps_restarting, a_reboot_is_graceful,
        a_power_cut_after_skiff_install, an_upgrade_keeps_pods, a_failed_upgrade_is_rolled_back], machine)
