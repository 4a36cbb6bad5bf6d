"""`skiff prepare` changes what it prints, and --undo restores the host. The host is an overlay in the sandbox.

./dev hosts loads the profile into a real AppArmor, and ./dev newcomer uses the real apt."""
import os
import pathlib
import re
import shutil

import pytest

from common import SKIFF, run, sh, text_of
from private_host import HOME, PrivateHost

pytestmark = pytest.mark.isolated

SUBUID, SUBGID = pathlib.Path("/etc/subuid"), pathlib.Path("/etc/subgid")
RECORD, SETTING = pathlib.Path("/etc/skiff.prepared"), pathlib.Path("/etc/sysctl.d/00-skiff.conf")
FIRST_PORT = pathlib.Path("/proc/sys/net/ipv4/ip_unprivileged_port_start")  # of the sandbox's network
UID = 12362


@pytest.fixture
def host():
    host = PrivateHost()
    with open("/etc/passwd", "a") as passwd:
        passwd.write(f"ada:x:{UID}:{UID}::/home/ada:/bin/sh\n")
    pathlib.Path("/etc/.pwd.lock").touch()
    SUBUID.write_text("other:7000000:65536")
    SUBUID.chmod(0o664)
    SUBGID.unlink(missing_ok=True)
    return host


def prepare(*flags, binary=SKIFF, ok=True):
    env = {"PATH": f"{HOME}:/usr/bin:/bin", "SUDO_UID": str(UID), "SUDO_GID": str(UID), "SUDO_USER": "ada"}
    return run(binary, "prepare", *flags, env=env, ok=ok)


def state(host):
    return set(host.files()), FIRST_PORT.read_text()


def test_the_preview_is_applied_once_and_undone_exactly(host):
    shutil.rmtree("/etc/sysctl.d", ignore_errors=True)
    before = state(host)
    preview = prepare("--ports", "--dry-run").stdout.splitlines()
    assert state(host) == before
    assert prepare("--ports").stdout.splitlines()[:-1] == preview[:-1]
    assert text_of(SUBUID) == "other:7000000:65536\nada:7065536:65536\n" and text_of(SUBGID) == "ada:100000:65536\n"
    assert text_of(FIRST_PORT) == "80\n" and "ip_unprivileged_port_start = 80" in text_of(SETTING)
    for line in state(host)[0] - before[0]:
        assert line.split()[0] == str(RECORD) or any(line.split()[0] in change for change in preview)
    assert "nothing needs to change" in prepare("--ports").stdout
    prepare("--undo")
    assert state(host) == before
    assert "has changed nothing" in prepare("--undo").stdout


def test_undo_covers_all_runs_and_keeps_what_others_changed(host):
    prepare()
    assert text_of(FIRST_PORT) == "1024\n" and not SETTING.exists()
    prepare("--ports")
    sh(f"echo later:9000000:10 | tee -a {SUBUID} >>{SUBGID}; echo '# mine' >>{SETTING}; echo 0 >{FIRST_PORT}")
    assert f"Kept {SETTING}, which was changed later." in prepare("--undo").stdout
    assert text_of(SUBUID) == "other:7000000:65536\nlater:9000000:10\n" and text_of(SUBGID) == "later:9000000:10\n"
    assert text_of(FIRST_PORT) == "0\n" and not RECORD.exists()


def test_refusals_change_nothing(host):
    binary = shutil.copy(SKIFF, HOME)
    before = state(host)
    assert f"sudo {binary} prepare --ports" in run(binary, "prepare", "--ports", user=UID, ok=False).stderr
    assert "ada:7065536:65536" in run(binary, "prepare", "--dry-run", user=UID).stdout
    assert "no other flag" in prepare("--undo", "--ports", ok=False).stderr
    assert "with sudo from the account" in run(binary, "prepare", env={}, ok=False).stderr
    for text in "{damaged", '{"formatVersion": 2, "changes": []}':
        RECORD.write_text(text)
        assert all(str(RECORD) in prepare(*flags, ok=False).stderr for flags in ([], ["--undo"]))
        assert text_of(RECORD) == text
    RECORD.unlink()
    assert state(host) == before


def test_profiles_name_only_skiff(host):
    """Files stand for the settings of Ubuntu's kernel."""
    sh(
        """mount -t tmpfs tmpfs /proc/sys/kernel; echo 1 >/proc/sys/kernel/apparmor_restrict_unprivileged_userns
        mount -t tmpfs tmpfs /sys/module; mkdir -p /sys/module/apparmor/parameters /etc/apparmor.d/abi
        echo Y >/sys/module/apparmor/parameters/enabled; touch /etc/apparmor.d/abi/4.0; rm -f /etc/apparmor.d/skiff*"""
    )
    parser = HOME / "apparmor_parser"
    parser.write_text("#!/bin/sh\necho no such feature >&2; exit 1\n")
    parser.chmod(0o755)
    binary = shutil.copy(SKIFF, HOME / "my skiff")
    before = state(host)
    assert "no such feature" in prepare(binary=binary, ok=False).stderr
    assert state(host) == before

    parser.write_text(f'#!/bin/sh\necho "$2" >>{HOME}/calls\n')
    prepare(binary=binary)
    profiles = "".join(map(text_of, sorted(pathlib.Path("/etc/apparmor.d").glob("skiff*"))))
    assert re.findall(r'^profile \S+ "(.*)"', profiles, re.M) == ["/usr/{,local/}bin/skiff", str(binary)]
    os.rename(binary, binary := HOME / "*")
    assert "reads as a pattern" in prepare(binary=binary, ok=False).stderr
    prepare("--undo")
    assert text_of(HOME / "calls").split() == ["--replace"] * 2 + ["--remove"] * 2
    assert state(host) == before
