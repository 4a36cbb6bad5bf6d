"""What ./dev run and skiff say on a host that nobody has prepared."""
import pathlib
import re
import shutil

import pytest

import images
from common import ROOT, run, text_of, wait_for
from local_clusters import LocalUser
from manifests import BUSYBOX, busybox_pod
from networks import override_file

pytestmark = pytest.mark.isolated


@pytest.fixture
def checkout(tmp_path):
    """Has no sources, so a build on the host would fail."""
    (tmp_path / "third_party").mkdir()
    shutil.copytree(ROOT / "scripts", tmp_path / "scripts")
    for name in "dev", "Dockerfile", "third_party/packages.txt":
        shutil.copy(ROOT / name, tmp_path / name)
    return tmp_path


def dev_run_with(user, sysctl, **env):
    """A limit in a new user namespace makes the kernel refuse, and a file stands for the sysctl."""
    dev = user.copy(ROOT / "dev", "dev")
    shutil.copytree(ROOT / "scripts", user.home / "scripts")
    script = f"""echo 1 >/proc/sys/user/max_user_namespaces && mount -t tmpfs tmpfs /proc/sys && mkdir /proc/sys/kernel &&
        cd /proc/sys/kernel && echo {sysctl} && exec unshare --map-user=1 --map-group=1 "$@" """
    done = user.run("unshare", "-Urm", "sh", "-c", script, "sh", dev, "run", env=user.env | env, ok=False)
    assert done.returncode == 1
    return done.stderr


def test_dev_run_names_the_command_that_enables_user_namespaces_before_it_builds():
    user = LocalUser(12360)
    assert "sudo sysctl -w kernel.unprivileged_userns_clone=1" in dev_run_with(user, "0 >unprivileged_userns_clone")
    assert not (user.home / "build").exists()


def test_dev_run_points_to_prepare_where_apparmor_restricts_skiff():
    user = LocalUser(12360)
    errors = dev_run_with(user, "1 >apparmor_restrict_unprivileged_userns", SKIFF=str(user.binary))
    assert errors.startswith(f"./dev: this command will\n  1. ask you to run sudo {user.binary} prepare, because")
    assert f"allow them for skiff with: sudo {user.binary} prepare, then" in errors


def test_dev_builds_in_a_container_where_apt_lacks_the_packages(checkout):
    override_file("/etc/os-release", "ID=ubuntu\nVERSION_CODENAME=jammy\n")
    (checkout / "lists/partial").mkdir(parents=True)
    (checkout / "status").write_text("")
    settings = {"Dir::State::Lists": checkout / "lists", "Dir::State::status": checkout / "status"}
    settings |= {"Dir::Etc::SourceList": "/dev/null", "Dir::Etc::SourceParts": "/dev/null", "Dir::Cache": checkout}
    (checkout / "apt.conf").write_text("".join(f'{name} "{value}";\n' for name, value in settings.items()))
    # No base image can be pulled here, so the engine only records its arguments. The first has no daemon.
    (checkout / "bin").mkdir()
    built = "touch build/container/build/skiff build/container/build/skiff.debug"
    for name, script in ("podman", "exit 1"), ("docker", f'echo "$@" >>calls; [ "$1" != run ] || {built}'):
        (checkout / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (checkout / "bin" / name).chmod(0o755)
    env = {"PATH": f"{checkout}/bin:/usr/bin:/bin", "APT_CONFIG": str(checkout / "apt.conf")}
    done = run(checkout / "dev", "build", env=env)
    assert re.search("building in a Debian container, because apt lacks clang-22 .*libraft-dev", done.stderr)
    assert text_of(checkout / "calls").endswith(" dev build\n") and (checkout / "build/skiff").exists()


def test_check_status_and_why_name_missing_subordinate_ids_until_the_remedy():
    user = LocalUser(12361)
    override_file("/etc/passwd", text_of("/etc/passwd") + f"newcomer:x:12361:12361::{user.home}:/bin/sh\n")
    for path in "/etc/subuid", "/etc/subgid":
        override_file(path, "other:7000000:65536\n")
    remedy = f"sudo {user.binary} prepare"
    assert re.search(f"MISS +subordinate IDs: .*{remedy}\n", user.skiff("check", ok=False).stdout)
    assert remedy in user.skiff("up").stdout
    images.docker_archive(user.home / "busybox.tar", BUSYBOX, ["sh"])
    user.skiff("image import busybox.tar")
    assert "subordinate" not in user.skiff("status", ok=False).stdout
    user.api().create(busybox_pod("owner", "touch /f && chown 999 /f && sleep 1000"))
    causes = "no subordinate IDs (uidmap)", "| chown: /f: Invalid argument"
    wait_for("the cause", lambda: all(map(user.skiff("why owner").stdout.__contains__, causes)), pause=0.3)
    wait_for("the warning", lambda: causes[0] in user.skiff("status", ok=False).stdout, pause=0.3)

    for path in "/etc/subuid", "/etc/subgid":
        pathlib.Path(path).write_text("newcomer:7065536:65536\n")
    assert "ok    subordinate IDs" in user.skiff("check", ok=False).stdout
    user.skiff("stop")
    user.skiff("up")
    user.api().wait("node", "node-1", lambda node: node["metadata"]["labels"]["skiff.io/subordinate-ids"] == "true")
    user.api().create(busybox_pod("again", "touch /f && chown 999 /f", restartPolicy="Never"))
    user.api().wait_phase("again", "Succeeded")
    user.skiff("down")
