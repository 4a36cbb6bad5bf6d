#!/usr/bin/env python3
"""./dev vm NAME...: end-to-end tests under Debian's own kernel, for what this machine's may lack: WireGuard, cgroups v2, AppArmor, SELinux.

The machine is emulated, since KVM inside another virtual machine may hang. It has no network.
It sees this machine's files, and what it writes stays in its memory.

Quote a test with its arguments: ./dev vm "container_parity --views=FILE". SKIFF_VM_KERNEL names another of Debian's kernel
metapackages, such as linux-image-6.12-amd64."""
import base64
import os
import pathlib
import re
import select
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile
import time

import debian
import sandbox
import tools
from common import ROOT, wait_for
from slowdown import scaled

KERNEL_PACKAGE = os.environ.get("SKIFF_VM_KERNEL", "linux-image-amd64")
KERNEL = ROOT / "build" / "tools" / KERNEL_PACKAGE
APPARMOR = KERNEL.with_name("apparmor")
DOCKER = KERNEL.with_name("docker")
RESULT_PORT = "/dev/ttyS1"
FIRST_MODULES = ["virtio_pci", "9pnet_virtio", "9p", "overlay"]  # needed to load the other modules
HOST_FILES = "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap"
# Under -icount, an instruction takes a nanosecond of the guest's time however slow the emulation is, so timeouts and CPU limits
# in the guest behave as on real hardware. The string and vector instructions of newer CPU models are slow to emulate.
ACCELERATION = (
    ["-accel", "kvm", "-cpu", "host"]
    if os.environ.get("SKIFF_VM_ACCEL") == "kvm"
    else ["-icount", "shift=0", "-cpu", "Westmere"]
)

INIT = """#!/busybox sh
for module in /modules/*; do /busybox insmod $module; done
/busybox mkdir /host /memory /new
/busybox mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 host /host
/busybox mount -t tmpfs tmpfs /memory
/busybox mkdir /memory/upper /memory/work
/busybox mount -t overlay -o lowerdir=/host,upperdir=/memory/upper,workdir=/memory/work overlay /new
/busybox cp /tests /new/tests.sh
exec /busybox switch_root /new /bin/sh /tests.sh
"""
TESTS = """export PATH={python}:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t cgroup2 -o nsdelegate,memory_recursiveprot cgroup2 /sys/fs/cgroup
mount -t securityfs securityfs /sys/kernel/security
mount -t devtmpfs devtmpfs /dev
ln -s /proc/self/fd /dev/fd
mkdir -p /dev/pts /dev/shm /dev/mqueue /lib/modules /scratch
mount -t devpts devpts /dev/pts
mount -t tmpfs tmpfs /dev/shm
mount -t mqueue mqueue /dev/mqueue
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /scratch
mount --bind {modules} /lib/modules
install -D /dev/null /etc/apparmor/parser.conf
cp -r {apparmor}/etc/apparmor.d /etc
find {apparmor} -name apparmor_parser -exec cp -t /usr/sbin {{}} +
hostname vm
echo 8 > /proc/sys/vm/nr_hugepages
export TMPDIR=/scratch SKIFF_E2E_VM=1 SKIFF_E2E_SLOWDOWN=2
cd {directory}
status=0
{commands}
echo "vm: ended with $status"
{busybox} poweroff -f
"""


def output(*args, **more):
    return subprocess.run(args, check=True, stdout=subprocess.PIPE, **more).stdout


def unpack(package, directory):
    with tempfile.TemporaryDirectory() as tmp:
        output("apt-get", "-qq", "download", package, cwd=tmp)
        output("dpkg-deb", "-x", next(pathlib.Path(tmp).glob("*.deb")), directory)


def index_modules(kernel, release):
    if not (kernel / "lib").exists():
        (kernel / "lib").symlink_to("usr/lib")
    output("depmod", "-b", kernel, release)


def fetch_kernel():
    """Its release, such as 6.1.0-40-amd64."""
    if not any(KERNEL.glob("lib/modules/*/modules.dep")):
        package = re.search(r"Depends: (linux-image-\S+)", output("apt-cache", "depends", KERNEL_PACKAGE, text=True))[1]
        unpack(package, KERNEL)
        index_modules(KERNEL, package.removeprefix("linux-image-"))
    return next(KERNEL.glob("lib/modules/*")).name


def initramfs(root, release, modules, init, script, kernel=KERNEL, busybox=debian.BUSYBOX):
    (root / "modules").mkdir()
    needed = output("modprobe", "-d", kernel, "-S", release, "--show-depends", "-a", *modules, text=True)
    for number, module in enumerate(dict.fromkeys(re.findall(r"^insmod (\S+)", needed, re.M))):
        shutil.copy(module, root / "modules" / f"{number:02}-{os.path.basename(module)}")
    shutil.copy(busybox, root)
    (root / "init").write_text(init)
    (root / "init").chmod(0o755)
    (root / "tests").write_text(script)
    return output(debian.BUSYBOX, "cpio", "-o", "-H", "newc", input=output("find", ".", cwd=root), cwd=root)


class Machine:
    """A guest that runs commands in a shell. It boots from the files `initrd` and `disk` in self.home."""

    def __init__(self, log_command):
        self.home = pathlib.Path(tempfile.mkdtemp(prefix="skiff-vm-"))
        self.process = None
        self.environment = ""  # lines that precede each script
        sandbox.logs += [self.home / "console", lambda: self.is_running() and self.run(log_command, ok=False) or ""]
        sandbox.cleanup.callback(self.remove)

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def start(self, emulator, shell_device, kernel, kernel_flags, memory="1G"):
        """`shell_device` are the flags that connect the character device `shell`. The guest writes "done 0" to it."""
        self.shell, guest = socket.socketpair()
        command = [*emulator, "-m", memory, "-nodefaults", "-display", "none", "-no-reboot"]
        command += ["-serial", f"file:{self.home}/console"]
        command += ["-chardev", f"socket,id=shell,fd={guest.fileno()}", *shell_device]
        command += ["-kernel", kernel, "-initrd", self.home / "initrd"]
        command += ["-append", f"loglevel=5 panic=-1 mitigations=off {kernel_flags}"]
        command += ["-drive", f"file={self.home}/disk,format=raw,if=virtio", "-virtfs", HOST_FILES]
        with guest:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, pass_fds=[guest.fileno()])
        self.read_result()

    def read_result(self, seconds=600):
        text, end = b"", time.monotonic() + scaled(seconds)
        while not (done := re.search(rb"done (\d+)\r?\n$", text)):
            assert select.select([self.shell], [], [], max(0, end - time.monotonic()))[
                0
            ], f"the guest timed out: {text}"
            text += (more := self.shell.recv(65536))
            assert more, f"the guest stopped: {text}"
        return int(done[1]), text[: done.start()].decode(errors="replace").replace("\r", "")

    def run(self, script, ok=True):
        """Returns the output; with ok=False, None if the script fails."""
        encoded = base64.b64encode((self.environment + script).encode()).decode()
        self.shell.sendall(f'sh -ec "$(echo {encoded} | base64 -d)" </dev/null 2>&1; echo "done $?"\n'.encode())
        status, text = self.read_result()
        assert not ok or status == 0, f"{script}: {text}"
        return text if status == 0 else None

    def until(self, script):
        wait_for(script, lambda: self.run(script, ok=False) is not None, 300, 2)

    def cut_power(self):
        self.process.kill()
        self.process.wait()
        self.shell.close()

    def remove(self):
        if self.process:
            self.cut_power()
        shutil.rmtree(self.home)


def start_docker(home, *flags):
    """Starts Debian's Docker in a sandbox of the guest, and returns its command."""
    os.environ["PATH"] = f"{DOCKER}/usr/bin:{DOCKER}/usr/sbin:{os.environ['PATH']}"
    sandbox.logs.append(home / "log")
    with open(home / "log", "w") as log:
        daemon = "dockerd", "--data-root", home / "root", "--log-level", "warn", *flags
        subprocess.Popen(daemon, stdout=log, stderr=log)
    wait_for("Docker", lambda: subprocess.run(["docker", "ps"], capture_output=True).returncode == 0, pause=1)
    return ["docker"]


def run(commands, kernel_options="", result=os.devnull):
    """Runs each list of arguments, and returns 0 if all succeed. What they write to RESULT_PORT goes to the file `result`."""
    release = fetch_kernel()
    if not APPARMOR.exists():
        unpack("apparmor", APPARMOR)
    with tempfile.TemporaryDirectory() as tmp, tempfile.NamedTemporaryFile() as archive:
        script = TESTS.format(
            python=shlex.quote(os.path.dirname(sys.executable)),
            modules=shlex.quote(str(KERNEL / "lib" / "modules")),
            apparmor=shlex.quote(str(APPARMOR)),
            directory=shlex.quote(os.getcwd()),
            commands="\n".join(f"{shlex.join(map(str, command))} || status=$?" for command in commands),
            busybox=shlex.quote(str(debian.BUSYBOX)),
        )
        archive.write(initramfs(pathlib.Path(tmp), release, FIRST_MODULES, INIT, script))
        archive.flush()
        machine = subprocess.Popen(
            [
                "timeout",
                "1800",
                "qemu-system-x86_64",
                *ACCELERATION,
                "-m",
                "4G",
                "-nodefaults",
                "-display",
                "none",
                "-serial",
                "stdio",
                "-serial",
                f"file:{result}",
                "-no-reboot",
                "-kernel",
                KERNEL / "boot" / f"vmlinuz-{release}",
                "-initrd",
                archive.name,
                "-append",
                f"console=ttyS0 quiet panic=-1 mitigations=off init_on_alloc=0 {kernel_options}",
                "-virtfs",
                HOST_FILES,
            ],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
            errors="replace",
        )
        status, has_skipped_suite = 1, False
        for line in machine.stdout:
            print(line, end="", flush=True)
            if ended := re.match(r"vm: ended with (\d+)", line):
                status = int(ended[1])
            if re.match(r"=+ \d+ skipped", line):  # pytest succeeds even if no test has run
                has_skipped_suite = True
        return machine.wait() or status or int(has_skipped_suite)


def main(names):
    if names in (["arm64"], ["arm64-4k"], ["arm64-16k"], ["armv7"], ["linux-5.10"]):
        import vm_kernels

        return vm_kernels.main(names[0])
    if names == ["rootless"]:
        import vm_rootless

        return vm_rootless.main()
    if names[0] == "systemd":
        import vm_systemd

        return vm_systemd.main(names[1:])
    tools.kubectl()  # the guest cannot download it
    if any(name.startswith(("container_image", "docker")) for name in names) and not DOCKER.exists():
        for package in "docker.io", "docker-cli":  # Debian 12 has both programs in the first
            if output("apt-cache", "madison", package):
                unpack(package, DOCKER)
    commands = [[ROOT / "tests/e2e/run", *shlex.split(name), "--color=no"] for name in names]
    return run(commands, "lsm=selinux" if "selinux" in names else "")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]) if sys.argv[1:] else __doc__)
