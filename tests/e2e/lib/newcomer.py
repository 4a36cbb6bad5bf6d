#!/usr/bin/env python3
"""./dev newcomer [COMMIT]: a new user of a minimal Debian follows the README, and runs images that switch users.

The system has this machine's release and kernel, and at first only sudo, git and CA certificates. It runs in a sandbox, where
apt, pip and npm reach the network through a proxy. The user builds COMMIT (default: HEAD) with a copy of the caller's ccache."""
import base64
import contextlib
import json
import os
import pathlib
import platform
import re
import select
import shutil
import signal
import socket
import socketserver
import ssl
import subprocess
import sys
import tempfile
import threading

import images
import postgres_image
import sandbox
import tools
from api import Api
from common import ROOT, run, text_of, wait_for
from local_clusters import fetch, request
from manifests import busybox_pod
from pods import start_pods

PROXY = "127.0.0.1", 3128
BUILD_SECONDS = 3 * 3600
# The kernel gives no user namespace to a process under chroot.
BOOT = """cd "$0"; mount --bind . .; cd "$0"
for place in dev proc sys; do mount --rbind /$place $place; done
mount -t tmpfs -o mode=755 tmpfs run
pivot_root . mnt; umount -l /mnt; echo; exec sleep infinity"""
NGINX_CONF = b"""user nginx; daemon off; pid /tmp/pid; error_log stderr; events {}
http { access_log off; server { root /www; } }"""
ACCOUNTS = {"nginx": 101, "postgres": 999, "app": 1000}
# Each does with users and owners what the official images of its kind do.
SCRIPTS = {
    "nginx": "exec /usr/sbin/nginx -e stderr -c /etc/nginx.conf",
    "postgres": """busybox chown postgres /data && exec busybox su postgres -c 'export PGDATA=/data
        cd /usr/lib/postgresql/*/bin && ./initdb --locale=C --no-sync && exec ./postgres -k /tmp'""",
    "app": "echo written >/home/app/file && sleep 1000",
}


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


def minimal_system(release):
    """Returns its directory, which is created once."""
    path = tools.tools_dir("newcomer") / release
    with tools.lock("newcomer"), sandbox.online():
        if not path.exists():
            new = path.with_suffix(".new")
            shutil.rmtree(new, ignore_errors=True)
            run("debootstrap", "--variant=minbase", "--include=sudo,git,ca-certificates", release, new, timeout=None)
            new.rename(path)
    return path


class System:
    """A copy of the minimal system, whose user "you" may use sudo, and has a clone of this repository in ~/skiff."""

    def __init__(self, release, commit):
        self.root = sandbox.directory() / "root"
        self.home = self.root / "home/you"
        run("cp", "-a", minimal_system(release), self.root, timeout=None)
        boot = "unshare", "--mount", "sh", "-ec", BOOT, self.root
        self.init = subprocess.Popen(boot, stdout=subprocess.PIPE)
        assert self.init.stdout.readline()
        self.enter = ["nsenter", "--mount", f"--target={self.init.pid}"]
        run(*self.enter, "useradd", "--create-home", "--shell=/bin/bash", "you")
        proxy = "http://{}:{}".format(*PROXY)
        for path, text in {
            "etc/resolv.conf": "",
            "etc/hosts": f"127.0.0.1 localhost {socket.gethostname()}\n",
            "etc/sudoers.d/you": "you ALL=NOPASSWD: ALL\n",
            "etc/apt/apt.conf.d/proxy": f'Acquire::http::Proxy "{proxy}";\n',
            "home/you/ca.pem": text_of(ssl.get_default_verify_paths().cafile),
            "etc/pip.conf": f"[global]\nproxy = {proxy}\ncert = /home/you/ca.pem\n",
            "home/you/.npmrc": f"https-proxy={proxy}\ncafile=/home/you/ca.pem\n",
        }.items():
            (self.root / path).write_text(text)
        run("git", "clone", "--quiet", "--no-local", "--no-checkout", "--depth=1", ROOT, self.home / "skiff")
        commit = run("git", "-C", ROOT, "rev-parse", commit).stdout.strip()
        run("git", "-C", self.home / "skiff", "fetch", "--quiet", "--depth=1", "origin", commit)
        run("git", "-C", self.home / "skiff", "checkout", "--quiet", commit)
        if shutil.which("ccache") and os.path.isdir(cache := run("ccache", "-k", "cache_dir").stdout.strip()):
            (self.home / ".cache").mkdir()
            run("cp", "-a", cache, self.home / ".cache/ccache", ok=False, timeout=None)  # a build may be changing it
        run(*self.enter, "chown", "-R", "you:", "/home/you")
        sandbox.logs.append(lambda: "".join(map(text_of, self.home.glob(".local/share/skiff/clusters/*/log"))))

    def command(self, script):
        user = "setpriv", "--reuid=you", "--regid=you", "--init-groups", "--reset-env"
        # ccache's keys include the locale.
        variables = "PATH=/usr/local/bin:/usr/bin:/bin", f"LANG={os.environ.get('LANG', 'C')}"
        return [*self.enter, *user, "env", "--default-signal=INT", *variables, "bash", "-ec", f"cd ~/skiff; {script}"]

    def sh(self, script, **options):
        """Runs a script as the user, and returns what it writes to both streams."""
        return run(*self.command(f"exec 2>&1; {script}"), **options).stdout

    def has(self, program):
        return (self.root / "usr/bin" / program).exists()

    def api(self, context):
        return Api.from_kubeconfig(self.home / ".kube/config", context)


def push_images(registry):
    """Debian's nginx and PostgreSQL, and an image whose files belong to its user."""
    with sandbox.online(), tempfile.TemporaryDirectory() as tmp:
        run("apt-get", "-qq", "download", "nginx", cwd=tmp)
        run("dpkg-deb", "-x", next(pathlib.Path(tmp).glob("*.deb")), tmp)
        nginx = pathlib.Path(tmp, "usr/sbin/nginx").read_bytes()
    accounts = {"root": 0, **ACCOUNTS}.items()
    own = images.layer(
        images.entry("etc/passwd", "".join(f"{name}:x:{n}:{n}::/tmp:/bin/sh\n" for name, n in accounts).encode()),
        images.entry("etc/group", "".join(f"{name}:x:{n}:\n" for name, n in accounts).encode()),
        images.entry("etc/nginx.conf", NGINX_CONF),
        images.entry("usr/sbin/nginx", nginx, mode=0o755),
        images.directory("var/lib/nginx"),
        images.directory("data", 0o700),
        images.directory("home/app", uid=ACCOUNTS["app"]),
    )
    layers = [postgres_image.fetch_postgres().read_bytes(), images.busybox_rootfs(), own]
    registry.push("debian", "1", ["sh"], layers)


def ordinary_pods(suffix=""):
    image = {"image": "localhost:5000/debian:1"}
    pods = {name: busybox_pod(name + suffix, script, image) for name, script in SCRIPTS.items()}
    pods["app"]["spec"]["securityContext"] = {"runAsUser": ACCOUNTS["app"]}
    return pods.values()


def check_ordinary_pods(api, suffix):
    start_pods(api, *ordinary_pods(suffix))
    for name, script, expected in (
        ("nginx", "wget -qO- http://127.0.0.1", "busybox says hello"),
        ("postgres", "/usr/lib/postgresql/*/bin/psql -h /tmp -U postgres -Atc 'select 6 * 7'", "42"),
        ("app", "cat /home/app/file", "written"),
    ):
        wait_for(name, lambda: api.sh(name + suffix, script, ok=False).strip() == expected, pause=0.5)


class FirstHour:
    def __init__(self, commit):
        self.system = System(platform.freedesktop_os_release()["VERSION_CODENAME"], commit)
        self.proxy = socketserver.ThreadingTCPServer(PROXY, Relay)
        self.proxy.daemon_threads = True
        threading.Thread(target=self.proxy.serve_forever, daemon=True).start()
        push_images(images.Registry(sandbox.directory()))

    def dev_run_serves_the_page_until_ctrl_c(self):
        system, log = self.system, sandbox.directory() / "dev-run.log"
        assert not any(map(system.has, ("cc", "cmake", "python3", "newuidmap")))
        sandbox.logs.append(log)
        with open(log, "w") as output:
            dev = subprocess.Popen(system.command("./dev run"), stdout=output, stderr=output, start_new_session=True)
        wait_for("the dashboard", lambda: dev.poll() is not None or "#key=" in text_of(log), BUILD_SECONDS, 1)
        assert dev.poll() is None and "The demo page is at http://127.0.0.1:30080." in text_of(log)
        wait_for("the demo page", lambda: str(fetch(30080)).startswith("web-"))
        assert request(int(re.search(r":(\d+)/#key=", text_of(log))[1])).status == 200
        check_ordinary_pods(system.api("skiff-dev-run"), "")
        os.killpg(dev.pid, signal.SIGINT)
        dev.wait(300)
        system.sh("sudo install build/skiff /usr/local/bin")
        assert "No clusters" in system.sh("skiff ls")

    def without_uidmap_each_command_names_the_cause(self):
        system = self.system
        system.sh("skiff cache prune; sudo apt-get remove --yes uidmap")
        assert re.search("MISS +subordinate IDs: .*install the package uidmap", system.sh("skiff check", ok=False))
        assert "install the package uidmap" in system.sh("skiff up")
        system.api("skiff").create(*ordinary_pods())
        for command in *(f"why {name}" for name in SCRIPTS), "status":
            wait_for(command, lambda: "uidmap" in system.sh(f"skiff {command}", ok=False), pause=1)

    def installing_uidmap_repairs_the_cluster(self):
        system = self.system
        system.sh("sudo apt-get install --yes uidmap; skiff check; skiff stop; skiff up")
        check_ordinary_pods(system.api("skiff"), "-repaired")
        system.sh("skiff down")

    def sudo_uses_the_logins_of_its_caller(self):
        system = self.system
        images.Registry(sandbox.directory(), 5002, closed=True).push("private", "1", ["sh"])
        login = {"auths": {"localhost:5002": {"auth": base64.b64encode(b"ali:open sesame").decode()}}}
        system.sh("mkdir ~/.docker; cat >~/.docker/config.json", input=json.dumps(login))
        sandbox.cleanup.callback(system.sh, "sudo skiff down --all", ok=False)  # for the cgroups
        system.sh("sudo skiff up; skiff kubectl get nodes")
        start_pods(system.api("skiff"), busybox_pod("private", container={"image": "localhost:5002/private:1"}))
        system.sh("sudo skiff down")


def main(commit="HEAD"):
    if os.geteuid() != 0:
        sys.exit("./dev newcomer needs root")
    sandbox.enter()
    hour = FirstHour(commit)
    sandbox.run_steps(
        hour.dev_run_serves_the_page_until_ctrl_c,
        hour.without_uidmap_each_command_names_the_cause,
        hour.installing_uidmap_repairs_the_cluster,
        hour.sudo_uses_the_logins_of_its_caller,
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
