"""Debian systems of any release that run in a sandbox, on this machine's kernel."""
import contextlib
import functools
import hashlib
import json
import os
import re
import select
import shutil
import socket
import socketserver
import ssl
import subprocess
import threading

import sandbox
import tools
from api import Api
from common import run, text_of, wait_for
from private_host import enter_cgroup_namespace

PROXY = "127.0.0.1", 3128
DOCKER_PACKAGES = "docker.io", "docker-cli", "docker-buildx"  # of Debian unstable
NO_BRIDGE = {"bridge": "none", "iptables": False, "ip6tables": False}  # so Docker loads no kernel modules
APT_INSTALL = "DEBIAN_FRONTEND=noninteractive apt-get install --yes --quiet --no-install-recommends"
# The kernel gives no user namespace to a process under chroot.
BOOT = """cd "$0"; mount --rbind . .; cd "$0"
for place in dev proc sys; do mount --rbind /$place $place; done
mount -t tmpfs -o mode=755 tmpfs run
pivot_root . mnt; umount -l /mnt; echo; exec sleep infinity"""


class Relay(socketserver.StreamRequestHandler):
    """An HTTP proxy from the sandbox to the host's network."""

    rbufsize = 0
    connecting = threading.Lock()  # sandbox.online() changes a file

    def handle(self):
        head = b"".join(iter(lambda: self.rfile.readline() or b"\r\n", b"\r\n")) + b"\r\n"
        method, host, port = re.match(r"(\w+) (?:http://)?([^:/ ]+):?(\d*)", head.decode()).groups()
        with self.connecting, sandbox.online():
            outside = socket.create_connection((host, int(port or 80)))
        with outside, contextlib.suppress(ConnectionError):
            if method == "CONNECT":
                self.request.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            else:
                outside.sendall(head)
            peers = {outside: self.request, self.request: outside}
            while data := (source := select.select(peers, [], [])[0][0]).recv(1 << 16):
                peers[source].sendall(data)


def mirror_settings():
    """This machine's mirror may be a snapshot, so the systems take its settings for the age of indexes."""
    return run("apt-config", "dump", "Acquire::Check-Valid-Until", "Acquire::Check-Date").stdout


@functools.cache
def start_proxy():
    """Returns the files with which apt, pip and npm use it. Nothing else in the sandbox does."""
    server = socketserver.ThreadingTCPServer(PROXY, Relay)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = "http://{}:{}".format(*PROXY)
    return {
        "etc/proxy-ca.pem": text_of(ssl.get_default_verify_paths().cafile),
        "etc/apt/apt.conf.d/proxy": f'Acquire::http::Proxy "{url}";\n{mirror_settings()}',
        "etc/pip.conf": f"[global]\nproxy = {url}\ncert = /etc/proxy-ca.pem\n",
        "etc/npmrc": f"https-proxy={url}\ncafile=/etc/proxy-ca.pem\n",
    }


@contextlib.contextmanager
def _creating(path):
    """Yields a new name for `path`, or None if that exists."""
    with tools.lock(f"newcomer-{path.name}"), sandbox.online():
        if path.exists():
            yield None
            return
        new = path.with_name(f"{path.name}.new")
        shutil.rmtree(new, ignore_errors=True)
        yield new
        new.rename(path)


def bootstrap(name, release, *options):
    with _creating(path := tools.tools_dir("newcomer") / name) as new:
        if new:
            run("debootstrap", "--variant=minbase", *options, release, new, timeout=None)
    return path


def tree(release, *packages, then=""):
    """Returns the directory of a minimal system with sudo, git, CA certificates and the packages, in which the script
    `then` has run. It is created once."""
    minimal = bootstrap(release, release, "--include=sudo,git,ca-certificates")
    if not packages:
        return minimal
    name = f"{release}-{hashlib.sha256((' '.join(packages) + then).encode()).hexdigest()[:8]}"
    with _creating(path := minimal.with_name(name)) as new:
        if new:
            run("cp", "-a", minimal, new, timeout=None)
            (new / "etc/apt/apt.conf.d/mirror").write_text(mirror_settings())
            # The package scripts have no /sys and a read-only /proc, so they cannot change this machine's kernel.
            script = f"""echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/unsafe-io
                printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
                mount -t proc -o ro proc /proc
                apt-get update; INITRD=No {APT_INSTALL} "$@"; apt-get clean
                {then}"""
            run("unshare", "--mount", "chroot", new, "sh", "-ec", script, "sh", *packages, timeout=None)
    return path


class System:
    """A copy of a tree(), whose user "you" may use sudo."""

    def __init__(self, source, cgroups=False):
        self.root = sandbox.directory() / "root"
        self.home = self.root / "home/you"
        self.fill_root(source)
        mount_cgroups = enter_cgroup_namespace() if cgroups else "true"
        boot = "unshare", "--mount", "sh", "-ec", BOOT, self.root
        self.init = subprocess.Popen(boot, stdout=subprocess.PIPE)
        assert self.init.stdout.readline()
        self.enter = ["nsenter", "--mount", f"--target={self.init.pid}"]
        self.as_root(f"{mount_cgroups}; useradd --create-home --shell=/bin/bash you")
        self.write(
            {
                "etc/resolv.conf": "",
                "etc/hosts": f"127.0.0.1 localhost {socket.gethostname()}\n",
                "etc/sudoers.d/you": "you ALL=NOPASSWD: ALL\n",
            }
        )
        sandbox.logs.append(lambda: "".join(map(text_of, self.home.glob(".local/share/skiff/clusters/*/log"))))

    def fill_root(self, source):
        run("cp", "-a", source, self.root, timeout=None)

    def write(self, files):
        for path, text in files.items():
            (self.root / path).parent.mkdir(parents=True, exist_ok=True)
            (self.root / path).write_text(text)

    def command(self, script, user="you"):
        setpriv = "setpriv", f"--reuid={user}", f"--regid={user}", "--init-groups", "--reset-env"
        # ccache's keys include the locale.
        variables = [f"LANG={os.environ.get('LANG', 'C')}"]
        variables += ["PATH=/usr/local/bin:/usr/bin:/bin"] if user == "you" else []
        return [*self.enter, *setpriv, "env", "--default-signal=INT", *variables, "bash", "-ec", f"cd; {script}"]

    def sh(self, script, user="you", **options):
        """Runs a script in the user's home directory, and returns what it writes to both streams."""
        return run(*self.command(f"exec 2>&1; {script}", user), **options).stdout

    def as_root(self, script, **options):
        return self.sh(script, "root", timeout=None, **options)

    def has(self, program):
        return (self.root / "usr/bin" / program).exists()

    def api(self, context, user="you"):
        return Api.from_kubeconfig((self.home if user == "you" else self.root / user) / ".kube/config", context)

    def start_docker(self, **settings):
        """Starts the system's own Docker, for root and the group docker. Its containers have no bridge."""
        self.write({"etc/docker/daemon.json": json.dumps(NO_BRIDGE | settings)})
        sandbox.logs.append(log := self.root / "docker.log")
        with open(log, "w") as output:
            daemon = subprocess.Popen(self.command("exec dockerd", "root"), stdout=output, stderr=output)
        wait_for("Docker", lambda: "API listen" in text_of(log) or daemon.poll() is not None, 600, 0.5)
        assert daemon.poll() is None, text_of(log)
        return daemon


class OverlaySystem(System):
    """Starts sooner, but has no package database. The directories of engines and clusters are not on the overlay."""

    def fill_root(self, source):
        script = """umask 022; mkdir root upper work
            mount -t overlay -o "lowerdir=$0,upperdir=upper,workdir=work" overlay root
            for place in home root var/lib; do mkdir -p disk/$place; mount --bind disk/$place root/$place; done"""
        run("sh", "-ec", script, source, cwd=self.root.parent)
