"""Runs a test in network, mount and PID namespaces of its own. The only link is lo, so no packet can leave the machine.

/run, /var/log, /etc/skiff.disks and the temporary directory are private too. When the test's process ends, so do all its processes, links,
mounts and temporary files. Only cgroups are shared with the host, and need remove_cgroup_later()."""
import contextlib
import ctypes
import fcntl
import os
import pathlib
import shutil
import signal
import sys
import tempfile
import time

from common import IN_VM, run

CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWPID, CLONE_NEWNET = 0x20000, 0x10000000, 0x20000000, 0x40000000
MS_BIND, MS_REC, MS_SLAVE, MNT_DETACH, PR_SET_PDEATHSIG = 0x1000, 0x4000, 0x80000, 2, 1
LOOP_CTL_GET_FREE = 0x4C82
DISK_RECORDS = pathlib.Path("/etc/skiff.disks")
libc = ctypes.CDLL(None, use_errno=True)

cleanup = contextlib.ExitStack()  # closed after the last test of the sandbox; an exception fails that test
logs = []  # paths, or functions that return text; a failed test shows the end of each
name = None  # unique on this machine, unlike a PID in the sandbox
host_cgroups = None  # a path to the host's /sys/fs/cgroup; the sandbox's own is empty
_host_network = _cgroups = None
_resolver = _host_resolver = None  # the path of our resolv.conf, and the content of the host's
_proxies = {key: value for key, value in os.environ.items() if key.lower().endswith("_proxy")}


def call(function, *args):
    """Calls a function of the C library, and raises OSError if it fails."""
    if getattr(libc, function)(*(os.fsencode(a) if isinstance(a, (str, os.PathLike)) else a for a in args)) < 0:
        raise OSError(ctypes.get_errno(), f"{function}{args}: {os.strerror(ctypes.get_errno())}")


def directory():
    """Returns a new temporary directory."""
    return pathlib.Path(tempfile.mkdtemp(prefix=""))


def remove_cgroup_later(path):
    """Removes a cgroup and its descendants from every hierarchy, once all processes of the sandbox have ended."""
    _cgroups.write(f"{path}\n".encode())


@contextlib.contextmanager
def in_network(descriptor):
    """Moves the calling thread, and the processes that it starts, to a network namespace."""
    with open("/proc/thread-self/ns/net") as own:
        call("setns", descriptor, CLONE_NEWNET)
        try:
            yield
        finally:
            call("setns", own.fileno(), CLONE_NEWNET)


@contextlib.contextmanager
def online():
    """Uses the host's network, to download tools. Never start skiff in it."""
    missing = _proxies.keys() - os.environ.keys()
    os.environ.update({key: _proxies[key] for key in missing})
    if _resolver:
        offline = _resolver.read_text()
        _resolver.write_text(_host_resolver)
    try:
        with in_network(_host_network) if _host_network else contextlib.nullcontext():
            yield
    finally:
        if _resolver:
            _resolver.write_text(offline)
        for key in missing:
            del os.environ[key]


def log_tails():
    """Yields a title and the last lines of each recent log, or its sanitizer report."""
    for log in logs[-8:]:
        if callable(log) or os.path.exists(log):
            text = log() if callable(log) else pathlib.Path(log).read_text(errors="replace")
            lines = text.splitlines()
            start = next((i for i, line in enumerate(lines) if "Sanitizer: " in line), -30)
            yield f"end of {log}", "\n".join(line[:400] for line in lines[start:][:300])


@contextlib.contextmanager
def script():
    """For programs that run without pytest: prints `logs` after a failure, and closes `cleanup`."""
    with cleanup:
        try:
            yield
            cleanup.close()  # its failures need the logs too
        except Exception:
            for title, text in log_tails():
                print(f"--- {title}\n{text}", file=sys.stderr)
            raise


def run_steps(*steps):
    """A script() that calls the functions in order, and prints the name of each that succeeds."""
    with script():
        for step in steps:
            began = time.monotonic()
            step()
            print(f"ok   {step.__name__} ({time.monotonic() - began:.2f} s)", flush=True)


def has_loop_device():
    """A container may have the control device without the devices that it creates."""
    with contextlib.suppress(OSError), open("/dev/loop-control", "rb") as control:
        return os.access(f"/dev/loop{fcntl.ioctl(control, LOOP_CTL_GET_FREE)}", os.W_OK)
    return False


def _mount_disk(place):
    """A sparse file system of a fixed size, because the kubelet acts on the share of its disk that is free."""
    if IN_VM or not has_loop_device():
        return
    image = place / "disk"
    run("mkfs.ext4", "-q", "-O", "^has_journal,^resize_inode,sparse_super2", "-E", "lazy_itable_init", image, "32G")
    with open(image, "r+") as file:
        image.unlink()
        source = f"/proc/self/fd/{file.fileno()}"
        run("mount", "-c", "-t", "ext4", "-o", "loop,nobarrier,noinit_itable", source, place, pass_fds=[file.fileno()])


def _set_up(scratch, host_disk):
    global _resolver, _host_resolver
    call("mount", None, "/", None, MS_REC | MS_SLAVE, None)
    call("mount", "proc", "/proc", "proc", 0, None)
    libc.umount2(b"/sys", MNT_DETACH)  # a user namespace can only cover it
    call("mount", "sysfs", "/sys", "sysfs", 0, None)
    if IN_VM:  # for AppArmor
        call("mount", "securityfs", "/sys/kernel/security", "securityfs", 0, None)
    resolver = pathlib.Path("/etc/resolv.conf").resolve()
    _host_resolver = resolver.read_text() if resolver.exists() else ""
    call("mount", "tmpfs", "/run", "tmpfs", 0, "mode=755")
    # The host's nameservers are out of reach, which `skiff status` would wait for and report.
    empty = resolver if resolver.is_relative_to("/run") else pathlib.Path("/run/resolv.conf")
    empty.parent.mkdir(parents=True, exist_ok=True)
    empty.touch()
    _resolver = empty
    if empty != resolver and resolver.exists():
        call("mount", empty, resolver, None, MS_BIND, None)
    with contextlib.suppress(OSError):  # without the right to create it, skiff records nothing either
        DISK_RECORDS.mkdir(exist_ok=True)
        call("mount", "tmpfs", DISK_RECORDS, "tmpfs", 0, "mode=700")
    if not host_disk:
        _mount_disk(scratch)
    scratch.chmod(0o1777)
    (scratch / "log").mkdir()
    call("mount", scratch / "log", "/var/log", None, MS_BIND, None)
    run("ip", "link", "set", "lo", "up")
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)  # on a terminal, commands that delete data would ask
    for key in _proxies:
        del os.environ[key]
    # No test uses the AWS credentials of the user, or asks for those of the machine.
    for key in [key for key in os.environ if key.startswith("AWS_")]:
        del os.environ[key]
    os.environ.update(AWS_EC2_METADATA_DISABLED="true", AWS_SHARED_CREDENTIALS_FILE=os.devnull)
    tempfile.tempdir = str(scratch)
    os.environ["SKIFF_E2E_SANDBOX"] = name
    # kubectl caches discovery by the server's address, and collects garbage several times while it starts.
    os.environ.update(TMPDIR=str(scratch), KUBECACHEDIR=str(scratch / "kubectl"), GOGC="400")


def _fork_and_wait(finish):
    """Returns only in the child, which ends with its parent. The parent reaps, calls `finish`, and exits as the child did."""
    child = os.fork()
    if child == 0:
        return call("prctl", PR_SET_PDEATHSIG, signal.SIGKILL)

    def forward(number, _):
        with contextlib.suppress(ProcessLookupError):  # `finish` must go on
            os.kill(child, number)

    try:
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        signal.signal(signal.SIGTERM, forward)
        signal.signal(signal.SIGHUP, forward)
        with contextlib.suppress(PermissionError):  # it leads a session
            os.setpgid(0, 0)  # to reach `finish` when the caller's process group is killed
        while (ended := os.wait())[0] != child:
            pass
        finish()
        os._exit(os.waitstatus_to_exitcode(ended[1]) & 0xFF)
    finally:
        os._exit(1)


def _end_other_processes():
    """The kernel would do that too, but without accounting for their CPU time."""
    assert os.getpid() == 1
    with contextlib.suppress(ProcessLookupError, ChildProcessError):
        os.kill(-1, signal.SIGKILL)
        while True:
            os.wait()


def _clean_host(scratch):
    shutil.rmtree(scratch, ignore_errors=True)
    _cgroups.seek(0)
    root = pathlib.Path("/sys/fs/cgroup")
    hierarchies = [root] if (root / "cgroup.procs").exists() else root.iterdir()
    # skiff may create its cgroups below the one in which it was started.
    own = {line.split(":/", 1)[1] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines()}
    parents = [hierarchy / group for hierarchy in hierarchies for group in {"", *own}]
    for path in set(_cgroups.read().decode().split()):
        for parent in parents:
            for group, _, _ in os.walk(parent / path, topdown=False):
                with contextlib.suppress(OSError):  # another sandbox uses the same data directory
                    os.rmdir(group)


def enter(host_disk=False):
    """Returns in a new process inside a new sandbox; the calling process exits with it. The caller must have one thread.

    Measurements need `host_disk`, because fsync does not reach the hardware from the sandbox's own disk."""
    global name, host_cgroups, _host_network, _cgroups
    sys.stdout.flush()
    parent = os.environ.get("TMPDIR", "/var/tmp") if host_disk else None  # /tmp may be a tmpfs
    scratch = pathlib.Path(tempfile.mkdtemp(prefix="e2e-", dir=parent))
    name = "skiff-" + scratch.name
    host_cgroups = pathlib.Path(f"/proc/1/fd/{os.open('/sys/fs/cgroup', os.O_RDONLY)}")
    _host_network = os.open("/proc/self/ns/net", os.O_RDONLY)
    _cgroups = tempfile.TemporaryFile(buffering=0)
    if os.geteuid() != 0:
        host_disk = True  # a user namespace cannot mount ext4
        maps = {"setgroups": "deny", "uid_map": f"0 {os.geteuid()} 1", "gid_map": f"0 {os.getegid()} 1"}
        call("unshare", CLONE_NEWUSER)
        for file, text in maps.items():
            pathlib.Path("/proc/self", file).write_text(text)
    call("unshare", CLONE_NEWPID)
    _fork_and_wait(lambda: _clean_host(scratch))
    call("unshare", CLONE_NEWNS | CLONE_NEWNET)
    _set_up(scratch, host_disk)
    _fork_and_wait(_end_other_processes)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
