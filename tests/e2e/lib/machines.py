"""Machines to install skiff on: processes with a network, a host name, and an /etc, /usr/local, /run and /var/lib/skiff of their own."""
import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile

import harness
from harness import check

SKIFF = os.environ.get("SKIFF", str(harness.ROOT / "build" / "skiff"))


def systemctl(home):
    """A stand-in for systemd's, which knows the one service that is installed. It cannot start the program `broken`,
    and `silent` runs without ever answering."""
    return f"""#!/bin/sh
unit=/etc/systemd/system/skiff.service
[ -f $unit ] || unit=/lib/systemd/system/skiff.service
pid={home}/pid
stop() {{ [ ! -f $pid ] || {{ kill $(cat $pid); while kill -0 $(cat $pid); do sleep 0.05; done; rm $pid; }} 2>/dev/null; }}
case "$1" in
  restart)
    stop
    $(sed -n 's/^ExecStartPre=-//p' $unit) >>{home}/log 2>&1
    command=$(sed -n 's/^ExecStart=//p' $unit)
    cmp -s {home}/broken ${{command%% *}} && exit 1
    cmp -s {home}/silent ${{command%% *}} && command="sleep 1000"
    setsid $command >>{home}/log 2>&1 & echo $! >$pid ;;
  try-restart) [ ! -f $pid ] || exec "$0" restart ;;
  show) grep ^ExecStart= $unit ;;
  stop) [ "$2" != skiff ] || stop; true ;;
  is-active) [ -f $pid ] && kill -0 $(cat $pid) ;;
  disable) stop; true ;;
  enable) [ -f $unit ] ;;
  daemon-reload) ;;
  *) exit 1 ;;
esac
"""


def docker(home):
    """A fake docker, whose `save` writes an image with busybox's web server."""
    return f"""#!{sys.executable}
import pathlib, sys
sys.path.insert(0, "{pathlib.Path(__file__).parent}")
import harness
if sys.argv[1] == "save":
    archive = pathlib.Path("{home}/image.tar")
    harness.docker_archive(archive, sys.argv[2], ["httpd", "-f", "-p", "8000", "-h", "/www"])
    sys.stdout.buffer.write(archive.read_bytes())
"""


# Emulates an interactive user: retries until the server responds, interrupts commands that only
# display something, and runs a server in its own terminal, stopping it before starting another.
SHELL_PRELUDE = """
sudo() { "$@"; }
curl() { for i in $(seq 300); do command curl -fsS "$@" && return; sleep 0.1; done; return 1; }
run_briefly() { for limit in 2 20; do command timeout -s INT $limit skiff "$@" | grep "$sign" && return; done; return 1; }
leave_running() {
  systemctl stop skiff
  : >$HOME/log
  setsid skiff "$@" >>$HOME/log 2>&1 &
  echo $! >$HOME/pid
  [ "$1" = server ] || return 0
  until grep -q "skiff is ready" $HOME/log; do
    kill -0 $(cat $HOME/pid) || return 1
    sleep 0.05
  done
}
skiff() {
  case "$1 $2" in
    open*) sign='#key=' run_briefly "$@" --no-browser ;;
    fork*) sign=kubeconfig run_briefly "$@" ;;
    "server "|"server --"*|"agent --"*) leave_running "$@" ;;
    *) command skiff "$@" ;;
  esac
}
"""


class ShellUser:
    """A shell session. Variables exported by one code block are visible to later ones."""

    def __init__(self, uid=0, prefix=()):
        self.home = pathlib.Path(tempfile.mkdtemp(prefix="skiff-doc-"))
        self.uid, self.prefix = uid, list(prefix)
        programs = self.home / "bin"
        programs.mkdir()
        shutil.copy(SKIFF, programs / "skiff")
        shutil.copy(harness.tools_dir() / "kubectl", programs / "kubectl")
        (programs / "docker").write_text(docker(self.home))
        (programs / "systemctl").write_text(systemctl(self.home))
        (programs / "k3s-killall.sh").write_text("#!/bin/sh\n")
        shutil.copytree(harness.ROOT / "configs", self.home / "configs")
        for path in [self.home, *self.home.rglob("*")]:
            os.chown(path, uid, uid)
            path.chmod(0o700)

    def shell(self, text, seconds=120):
        """Runs a script and returns its standard output. Raises Failure if a command fails."""
        state = self.home / "exported"
        script = f"{SHELL_PRELUDE}\n[ ! -f {state} ] || . {state}\nset -e\n{text}\nexport -p > {state}\n"
        env = {
            "HOME": str(self.home),
            "USER": str(self.uid),
            "PATH": f"{self.home}/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "SKIFF_CLUSTERS": str(self.home / "clusters"),
        }
        more = {} if self.prefix else {"user": self.uid, "group": self.uid, "extra_groups": []}
        done = subprocess.run(
            [*self.prefix, "bash", "-c", script],
            capture_output=True,
            text=True,
            env=env,
            timeout=seconds,
            cwd=self.home,
            stdin=subprocess.DEVNULL,
            **more,
        )
        assert done.returncode == 0, f"{text}\n--- output\n{done.stdout}{done.stderr}"
        return done.stdout

    def tail(self, lines=40):
        text = "".join(p.read_text(errors="replace") for p in self.home.rglob("log") if p.is_file())
        return "\n".join(text.splitlines()[-lines:])

    def remove(self):
        self.shell("skiff down --all || true")
        shutil.rmtree(self.home, ignore_errors=True)


PREPARE = """
set -e
echo {name} > /proc/sys/kernel/hostname
mount --make-rprivate /
for place in /etc /usr/local; do
  mkdir -p {home}/over$place {home}/work$place
  mount -t overlay overlay -o lowerdir=$place,upperdir={home}/over$place,workdir={home}/work$place $place
done
mkdir -p /var/lib/skiff {home}/data
mount --bind {home}/data /var/lib/skiff
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /media
mkdir -p /run/systemd/system /etc/systemd/system
"""


class Machine(ShellUser):
    """One of several on a bridge, called `machines`, in this network namespace."""

    def __init__(self, name, number):
        super().__init__()
        self.ip = f"10.78.0.{number}"
        self.space = f"skdoc-{os.getpid()}-{name}"
        run = lambda *args: subprocess.run(args, check=True, capture_output=True)  # noqa: E731
        run("ip", "netns", "add", self.space)
        run("ip", "link", "add", f"to-{name}", "type", "veth", "peer", "name", "eth0", "netns", self.space)
        run("ip", "link", "set", f"to-{name}", "master", "machines", "up")
        for args in (
            f"addr add {self.ip}/24 dev eth0",
            "link set eth0 up",
            "link set lo up",
            "route add default via 10.78.0.254",
        ):
            run("ip", "-n", self.space, *args.split())
        self.boot(name)

    def boot(self, name):
        script = PREPARE.format(name=name, home=self.home) + "echo ready; exec sleep infinity"
        self.holder = subprocess.Popen(
            ["ip", "netns", "exec", self.space, "unshare", "--mount", "--uts", "bash", "-c", script],
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self.holder.stdout.readline() == "ready\n", f"{name} failed to boot"
        self.prefix = ["nsenter", "-t", str(self.holder.pid), "-m", "-n", "-u", f"--wd={self.home}"]

    def shims(self):
        """Of the pods on this machine."""

        def run_of(pid):
            try:
                return os.stat(f"/proc/{pid}/root/run").st_dev
            except OSError:
                return None  # it has ended

        every = subprocess.run(["pgrep", "-x", "skiff-shim"], capture_output=True, text=True).stdout.split()
        return [int(pid) for pid in every if run_of(pid) == run_of(self.holder.pid)]

    def remove(self):
        try:
            self.shell("systemctl stop skiff; skiff uninstall || true")
        finally:
            left = subprocess.run(["ip", "netns", "pids", self.space], capture_output=True, text=True).stdout.split()
            for pid in {*map(int, left), *self.shims()}:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            self.holder.wait()
            subprocess.run(["ip", "netns", "del", self.space])
            shutil.rmtree(self.home, ignore_errors=True)


def make_bridge():
    for args in (
        f"link add machines address {harness.BRIDGE_MAC} type bridge",
        "addr add 10.78.0.254/24 dev machines",
        "link set machines up",
    ):
        subprocess.run(["ip", *args.split()], check=True)


typed = set()  # the (document, user) pairs whose code blocks were run


def marked(document):
    """The code blocks that stand below a mark <!-- run: PERSON ... -->, each with its users."""
    found = re.findall(
        r"^<!-- run: ([\w ]+) -->\n```[^\n]*\n(.*?)^```", (harness.ROOT / document).read_text(), flags=re.M | re.S
    )
    return [(users.split(), block) for users, block in found]


def blocks(document, user):
    """Returns the document's code blocks for this user."""
    mine = [block for users, block in marked(document) if user in users]
    assert mine, f"{document} has nothing for {user} to run"
    typed.add((document, user))
    return mine


def left_out():
    """Returns the (document, user) pairs whose code blocks were not run."""
    documents = [harness.ROOT / "README.md", *(harness.ROOT / "docs").rglob("*.md")]
    names = [str(path.relative_to(harness.ROOT)) for path in documents]
    return {(name, user) for name in names for users, _ in marked(name) for user in users} - typed
