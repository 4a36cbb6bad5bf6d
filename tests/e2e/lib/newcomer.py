#!/usr/bin/env python3
"""./dev newcomer [--unstable] [COMMIT]: a new user of a minimal Debian follows the README, and runs images that switch users.

The system has this machine's kernel and by default its release, and at first only sudo, git and CA certificates. It runs in a sandbox, where
apt, pip and npm reach the network through a proxy. The user builds COMMIT (default: HEAD) with a copy of the caller's ccache."""
import argparse
import base64
import json
import os
import pathlib
import platform
import re
import shutil
import signal
import subprocess
import sys
import tempfile

import images
import postgres_image
import releases
import sandbox
from common import ROOT, run, text_of, wait_for
from local_clusters import fetch, request
from manifests import busybox_pod
from pods import start_pods
from systems import APT_INSTALL, DOCKER_PACKAGES, System, bootstrap, start_proxy, tree

BUILD_SECONDS = 3 * 3600
PODMAN_MIRROR = """[[registry]]
prefix = "docker.io"
location = "localhost:5000"
insecure = true
"""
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


class Newcomer(System):
    """The user has a clone of this repository in ~/skiff, and the package managers reach the network."""

    def __init__(self, source, commit, **options):
        super().__init__(source, **options)
        self.write(start_proxy())
        clone = self.home / "skiff"
        run("git", "clone", "--quiet", "--no-local", "--no-checkout", "--depth=1", ROOT, clone)
        commit = run("git", "-C", ROOT, "rev-parse", commit).stdout.strip()
        run("git", "-C", clone, "fetch", "--quiet", "--depth=1", "origin", commit)
        run("git", "-C", clone, "checkout", "--quiet", commit)
        self.as_root("cp /etc/npmrc ~you/.npmrc; chown -R you: ~you")

    def copy_compiler_cache(self):
        if shutil.which("ccache") and os.path.isdir(cache := run("ccache", "-k", "cache_dir").stdout.strip()):
            (self.home / ".cache").mkdir()
            run("cp", "-a", cache, self.home / ".cache/ccache", ok=False, timeout=None)  # a build may be changing it
            self.as_root("chown -R you: ~you/.cache")

    def dev_run(self, variables=""):
        """Checks what ./dev run serves, ends it as Ctrl-C does, and returns its output."""
        sandbox.logs.append(log := sandbox.directory() / "dev-run.log")
        with open(log, "w") as output:
            command = self.command(f"cd skiff; {variables} exec ./dev run")
            dev = subprocess.Popen(command, stdout=output, stderr=output, process_group=0)
        wait_for("the dashboard", lambda: dev.poll() is not None or "#key=" in text_of(log), BUILD_SECONDS, 1)
        assert dev.poll() is None and "The demo page is at http://127.0.0.1:30080." in text_of(log)
        wait_for("the demo page", lambda: str(fetch(30080)).startswith("web-"))
        assert request(int(re.search(r":(\d+)/#key=", text_of(log))[1])).status == 200
        check_ordinary_pods(self.api("skiff-dev-run"), "")
        os.killpg(dev.pid, signal.SIGINT)
        dev.wait(300)
        return text_of(log)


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
        self.system = Newcomer(tree(platform.freedesktop_os_release()["VERSION_CODENAME"]), commit)
        self.system.copy_compiler_cache()
        push_images(images.Registry(sandbox.directory()))

    def dev_run_serves_the_page_until_ctrl_c(self):
        system = self.system
        assert not any(map(system.has, ("cc", "cmake", "python3", "newuidmap")))
        system.dev_run()
        system.sh("sudo install skiff/build/skiff /usr/local/bin")
        assert "No clusters" in system.sh("skiff ls")

    def without_uidmap_each_command_names_the_cause(self):
        system = self.system
        system.sh("skiff cache prune; sudo apt-get remove --yes uidmap")
        assert re.search("MISS +subordinate IDs: .*uidmap.*skiff prepare", system.sh("skiff check", ok=False))
        assert "sudo /usr/local/bin/skiff prepare" in system.sh("skiff up")
        system.api("skiff").create(*ordinary_pods())
        for command in *(f"why {name}" for name in SCRIPTS), "status":
            wait_for(command, lambda: "uidmap" in system.sh(f"skiff {command}", ok=False), pause=1)

    def skiff_prepare_repairs_the_cluster(self):
        system = self.system
        system.sh("sudo skiff prepare; skiff check; skiff stop; skiff up")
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


def push_base_image(registry):
    """A debootstrapped Debian 13 stands for the Dockerfile's base image."""
    root = bootstrap("base-trixie", "trixie")
    files = run("tar", "-c", "--exclude=*.deb", "-C", root, ".", text=False, timeout=None).stdout
    proxy = start_proxy() | {"root/.npmrc": start_proxy()["etc/npmrc"]}
    mirror = text_of(root / "etc/apt/sources.list").split()[1]
    suites = f"{mirror} trixie", f"{mirror} trixie-updates", f"{mirror}-security trixie-security"
    sources = "".join(f"deb {suite} main\n" for suite in suites)
    settings = proxy | {"etc/apt/sources.list": sources}
    layers = [files, images.layer(*(images.entry(name, text.encode()) for name, text in settings.items()))]
    config = images.image_config(layers, ["bash"], search="/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
    registry.push_image("library/debian", "13-slim", config, layers, False)


class ContainerBuilds:
    """Debian unstable lacks Boost 1.83, and so builds in a container, as Ubuntu does."""

    def __init__(self, commit):
        self.system = Newcomer(tree("sid", *DOCKER_PACKAGES), commit, cgroups=True)
        registry = images.Registry(sandbox.directory())
        push_images(registry)
        push_base_image(registry)
        self.system.write({"etc/containers/registries.conf.d/mirror.conf": PODMAN_MIRROR})
        self.system.start_docker(**{"registry-mirrors": ["http://localhost:5000"]})

    def dev_run_installs_podman_where_docker_is_closed_to_the_user(self):
        assert not any(map(self.system.has, ("cc", "python3", "podman", "newuidmap")))
        log = self.system.dev_run()
        plan = re.search(r"this command will\n.*install with apt, as root: .*podman.*\n.*with podman\n", log)
        assert plan and plan.end() < log.index("./dev: installing uidmap")
        assert re.search(r"^\[ *50%, step \d+ of \d+|^\[100%, step", log, re.M)

    def dev_run_builds_with_docker(self):
        """Keeps the objects that Podman's container has compiled, and links them again."""
        self.system.as_root("usermod --append --groups docker you; apt-get remove --yes podman")
        self.system.sh("rm skiff/build/skiff skiff/build/container/build/skiff")
        assert re.search(r"with docker\n(?s:.*)Linking CXX executable skiff", self.system.dev_run())
        self.system.sh("test -O skiff/build/container/build/skiff")

    def the_package_starts_a_cluster_on_a_clean_system(self):
        check_package(self.system.home / "skiff/build/skiff")


def check_package(binary):
    clean = System(tree("sid"))
    clean.write(start_proxy())
    releases.package(binary, clean.root / "srv/package")
    clean.as_root(f"apt-get update; {APT_INSTALL} /srv/package/skiff_*.deb")
    clean.as_root(": >/etc/subuid; : >/etc/subgid")
    state = "dpkg-query --show; cat /etc/subuid /etc/subgid; ls -A /etc"
    before = clean.sh(state)
    assert "sudo skiff prepare" in clean.sh("skiff check", ok=False)
    clean.sh("sudo skiff prepare; skiff check; skiff up", timeout=None)
    check_ordinary_pods(clean.api("skiff"), "")
    clean.sh("skiff down; sudo skiff prepare --undo")
    assert clean.sh(state) == before
    clean.sh("sudo apt-get purge --yes skiff")
    assert not clean.has("skiff")


def main():
    parser = argparse.ArgumentParser(prog="./dev newcomer", description=__doc__)
    parser.add_argument("--unstable", action="store_true", help="use Debian unstable, with Podman and with Docker")
    parser.add_argument("commit", nargs="?", default="HEAD")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("./dev newcomer needs root")
    sandbox.enter()
    if options.unstable:
        builds = ContainerBuilds(options.commit)
        return sandbox.run_steps(
            builds.dev_run_installs_podman_where_docker_is_closed_to_the_user,
            builds.dev_run_builds_with_docker,
            builds.the_package_starts_a_cluster_on_a_clean_system,
        )
    hour = FirstHour(options.commit)
    sandbox.run_steps(
        hour.dev_run_serves_the_page_until_ctrl_c,
        hour.without_uidmap_each_command_names_the_cause,
        hour.skiff_prepare_repairs_the_cluster,
        hour.sudo_uses_the_logins_of_its_caller,
    )


if __name__ == "__main__":
    main()
