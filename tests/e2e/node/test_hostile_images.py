"""Images and volumes that try to defeat the masks of /proc or runAsNonRoot. No kernel setting is written."""
import pytest

from images import directory, entry, layer, link
from manifests import BUSYBOX
from pods import EMPTY_DIR, UNTIL_ALONE, container, host_path, mounted, pod_with

NON_ROOT = {"runAsNonRoot": True}


@pytest.fixture(scope="module")
def links(server):
    return server.load(layer(link("to-proc", "/proc"), link("to-root", "/"), link("to-dev", "/dev")))


@pytest.mark.parametrize("name", ["proc", "sys", "dev"])
def test_kernel_directory_must_not_be_a_link(server, name):
    image = server.load(layer(directory("real"), link(name, "/a/l"), link("a/l", "/real")))
    assert f"/{name} is not a plain directory" in server.run_script(image, mounts={"/a": EMPTY_DIR})


@pytest.mark.parametrize("path", ["/proc", "//proc/.", "/proc/sys", "/to-proc", "/to-proc/sys/kernel", "/to-root"])
def test_volume_on_proc_or_the_root_is_refused(server, links, path):
    assert "failed to mount a volume" in server.run_script(links, mounts={path: EMPTY_DIR})


def test_system_mounts_below_a_volume_follow_no_link(server):
    image = server.load(layer(directory("real"), link("sys/fs", "/real")))
    assert server.run_script(image, "ls /real", {"/sys": EMPTY_DIR}) == ""


@pytest.mark.parametrize(
    "path, script", [("/dev", "busybox ln -s /proc/sys/kernel/core_pattern /v/null"), ("/to-dev", "echo > /v/null")]
)
def test_replaced_null_device_is_refused(server, links, path, script):
    spec = {"initContainers": [container("init", script, volumeMounts=[mounted(name="v0")])]}
    assert "not the null device" in server.run_script(links, mounts={path: EMPTY_DIR}, spec=spec)


@pytest.mark.parametrize(
    "paths",
    [
        {"/sys": "/sys", "/proc/meminfo": "/proc/meminfo"},
        {"/proc": "/proc"},
        {"/host": "/proc", "/host/sys": "/proc/sys"},
    ],
    ids=",".join,
)
def test_usual_host_mounts_keep_the_masks(server, paths):
    script = "test -c /proc/keys && echo masked; busybox grep -c ' /proc/sys proc ro' /proc/mounts"
    assert server.run_script(BUSYBOX, script, {path: host_path(paths[path]) for path in paths}) == "masked 1"


def test_terminal_is_the_console(server):
    assert server.run_script(BUSYBOX, "test -c /dev/console && echo console", tty=True) == "console"


@pytest.mark.parametrize("user", ["00", "+0", "-0", "0:0", ":1000"])
def test_spelling_of_root_is_recognized(server, user):
    assert "will run as root" in server.run_script(server.load(User=user), securityContext=NON_ROOT)


@pytest.mark.parametrize(
    "user, cause", [("4294967295", "invalid user id"), ("4294967296", "invalid user id"), ("9" * 20, "non-numeric")]
)
def test_user_id_does_not_overflow(server, user, cause):
    passwd = layer(entry("etc/passwd", b"99999999999999999999:x:0:0::/:\n4294967296:x:0:0::/:\n"))
    image = server.load(passwd, User=user)
    assert cause in server.run_script(image, securityContext=NON_ROOT)
    assert cause == "non-numeric" or "must be in range" in server.run_script(image)


def test_number_is_not_taken_for_a_name(server):
    accounts = layer(entry("etc/passwd", b"1000:x:0:0::/:\n"), entry("etc/group", b"2000:x:0:\n"))
    image = server.load(accounts, User="1000:2000")
    script = f"id -u; id -G; until test -s /tmp/exec; do sleep 0.1; done; cat /tmp/exec; {UNTIL_ALONE}"
    hook = {"postStart": {"exec": {"command": ["sh", "-c", "id -u > /tmp/exec"]}}}
    assert server.run_script(image, script, securityContext=NON_ROOT, lifecycle=hook) == "1000 2000 1000"


def test_git_repo_volume_is_refused(api):
    api.create(pod_with("git", {"gitRepo": {"repository": "/absent"}}))
    api.wait_event("git", text="no built-in support")
