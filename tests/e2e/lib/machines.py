"""Machines to install skiff on: processes with a network, a host name, and an /etc, /usr/local, /run and /var/lib/skiff of their own."""
import functools
import itertools
import os
import pathlib
import re
import shutil
import subprocess

import sandbox
import tools
from api import Api
from common import ROOT, SKIFF, run, sh
from networks import BRIDGE_MAC, Network
from private_host import enter_cgroup_namespace

INSTALLED = "/usr/local/bin/skiff"
UNIT = "/etc/systemd/system/skiff.service"


def systemctl(home):
    """A stand-in for systemd's, which knows the one service that is installed. It cannot start the program `broken`,
    and `silent` runs without ever answering."""
    return f"""#!/bin/sh
unit=/etc/systemd/system/skiff.service
[ -f $unit ] || unit=/lib/systemd/system/skiff.service
pid={home}/pid
stop() {{
  [ -f $pid ] || return 0
  kill $(cat $pid) && result=success || result=signal
  while kill -0 $(cat $pid); do sleep 0.05; done
  rm $pid
  env SERVICE_RESULT=$result $(sed -n 's/^ExecStopPost=-//p' $unit) >/dev/null
}} 2>/dev/null
case "$1" in
  restart)
    stop
    $(sed -n 's/^ExecStartPre=-//p' $unit) >>{home}/log 2>&1
    command=$(sed -n 's/^ExecStart=//p' $unit)
    cmp -s {home}/broken ${{command%% *}} && exit 1
    cmp -s {home}/silent ${{command%% *}} && command="sleep 1000"
    setsid $command >>{home}/log 2>&1 & echo $! >$pid ;;
  start) [ -f $pid ] || exec "$0" restart ;;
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
    """A fake docker, whose `save` writes an image with busybox's web server. Only root may be able to run the tests' Python."""
    return f"""#!/usr/bin/python3
import pathlib, sys
sys.path.insert(0, "{pathlib.Path(__file__).parent}")
import images
if sys.argv[1] == "save":
    archive = pathlib.Path("{home}/image.tar")
    images.docker_archive(archive, sys.argv[2], ["httpd", "-f", "-p", "8000", "-h", "/www"])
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
  case "$*" in
    server*--cluster-reset) command skiff "$@" ;;
    open*) sign='#key=' run_briefly "$@" --no-browser ;;
    fork*) sign=kubeconfig run_briefly "$@" ;;
    server|"server --"*|"agent --"*) leave_running "$@" ;;
    *) command skiff "$@" ;;
  esac
}
"""


class ShellUser:
    """A shell session. Variables exported by one script are visible to later ones."""

    def __init__(self, uid=0):
        enter_cgroup_namespace()  # nodes with the default data directory would share a cgroup with other sandboxes
        self.uid, self.home = uid, sandbox.directory()
        self.prefix = ["setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups"]
        programs = self.home / "bin"
        programs.mkdir()
        shutil.copy(SKIFF, programs / "skiff")
        shutil.copy(tools.kubectl(), programs)
        (programs / "docker").write_text(docker(self.home))
        (programs / "systemctl").write_text(systemctl(self.home))
        (programs / "k3s-killall.sh").write_text("#!/bin/sh\n")
        shutil.copytree(ROOT / "configs", self.home / "configs")
        for path in [self.home, *self.home.rglob("*")]:
            os.chown(path, uid, uid)
            path.chmod(0o700)
        sandbox.logs.append(self.home / "log")

    def shell(self, text, seconds=180):
        """Runs a script and returns its standard output. Every command must succeed."""
        state = self.home / "exported"
        script = f"{SHELL_PRELUDE}\n[ ! -f {state} ] || . {state}\nset -e\n{text}\nexport -p > {state}\n"
        env = {
            "HOME": str(self.home),
            "USER": str(self.uid),
            "PATH": f"{self.home}/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "SKIFF_CLUSTERS": str(self.home / "clusters"),
        }
        done = run(*self.prefix, "bash", "-c", script, env=env, timeout=seconds, cwd=self.home, ok=False)
        assert done.returncode == 0, f"{text}\n--- output\n{done.stdout}{done.stderr}"
        return done.stdout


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
umount --lazy /run/skiff/cgroup/* 2>/dev/null || true  # of earlier servers; hidden, they would still be listed
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /media
mkdir -p /run/systemd/system /etc/systemd/system
"""


@functools.cache
def _bridge():
    """Creates it at the first call. Returns the numbers for its machines."""
    sh(f"ip link add machines address {BRIDGE_MAC} up type bridge && ip address add 10.78.0.254/24 dev machines")
    return itertools.count(1)


class Machine(ShellUser):
    """One of several on a bridge in the sandbox."""

    def __init__(self, name):
        super().__init__()
        number = next(_bridge())
        self.ip, self.network = f"10.78.0.{number}", Network.create()
        sh(f"ip link add to-{number} master machines up type veth peer name eth0 netns {self.network.name}")
        self.network.add_address("eth0", f"{self.ip}/24")
        self.network.sh("ip route add default via 10.78.0.254")
        self.boot(name)

    def boot(self, name):
        self.pid = self._unshare(PREPARE.format(name=name, home=self.home) + "echo ready; exec sleep infinity")
        self.prefix = ["nsenter", "-t", str(self.pid), "-m", "-n", "-u", f"--wd={self.home}"]

    def _unshare(self, script, *flags, prefix=()):
        """Returns the process ID once the script is ready."""
        command = [*prefix, "ip", "netns", "exec", self.network.name, "unshare", "--mount", "--uts", *flags]
        self._holder = subprocess.Popen([*command, "bash", "-c", script], stdout=subprocess.PIPE, text=True)
        assert self._holder.stdout.readline() == "ready\n", "the machine failed to boot"
        return self._holder.pid

    def api(self):
        """A new client of the server that is installed here."""
        return Api.from_kubeconfig(f"/proc/{self.pid}/root/var/lib/skiff/kubeconfig", network=self.network)

    def join_flags(self):
        """Creates a token, and returns the flags to join this server with it."""
        return f"--server https://{self.ip}:6443 --token {token_in(self.shell('skiff token create'))}"

    def shims(self):
        """Of the pods on this machine."""

        def run_of(pid):
            try:
                return os.stat(f"/proc/{pid}/root/run").st_dev
            except OSError:
                return None  # it has ended

        every = run("pgrep", "-x", "skiff-shim", ok=False).stdout.split()
        return [int(pid) for pid in every if run_of(pid) == run_of(self.pid)]


def token_in(text):
    return re.search(r"^skiff10::\S+$", text, re.M)[0]
