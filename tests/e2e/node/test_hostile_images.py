"""Images and volumes that try to defeat the masks of /proc or runAsNonRoot. No kernel setting is written."""
import harness
from image_lab import ImageLab, directory, entry, layer, link

harness.fetch_kubectl()
harness.enter_namespace()
testbed = ImageLab()


def start():
    testbed.start()
    harness.wait_for(
        "the default ServiceAccount", lambda: testbed.kubectl("get", "sa", "default", ok=False).returncode == 0
    )


EMPTY = {"emptyDir": {}}
NON_ROOT = {"runAsNonRoot": True}


def kernel_directories_as_links():
    for name in ("proc", "sys", "dev"):
        image = testbed.load(layer(directory("real"), link(name, "/a/l"), link("a/l", "/real")))
        testbed.expect_refusal(f"/{name} is not a plain directory", image, mounts={"/a": EMPTY})


def volumes_on_proc_or_the_root():
    image = testbed.load(layer(link("to-proc", "/proc"), link("to-root", "/")))
    for path in ("/proc", "//proc/.", "/proc/sys", "/to-proc", "/to-proc/sys/kernel", "/to-root"):
        testbed.expect_refusal("failed to mount a volume", image, mounts={path: EMPTY})


def system_mounts_below_a_volume():
    image = testbed.load(layer(directory("real"), link("sys/fs", "/real")))
    testbed.expect("", image, "ls /real", {"/sys": EMPTY})


def replaced_null_device():
    image = testbed.load(layer(link("to-dev", "/dev")))
    for path, script in (
        ("/dev", "busybox ln -s /proc/sys/kernel/core_pattern /v/null"),
        ("/to-dev", "echo > /v/null"),
    ):
        init = {
            "name": "init",
            "image": image,
            "command": ["sh", "-c", script],
            "volumeMounts": [{"name": "v0", "mountPath": "/v"}],
        }
        testbed.expect_refusal("not the null device", image, mounts={path: EMPTY}, spec={"initContainers": [init]})


def usual_host_mounts_keep_working():
    image = testbed.load()
    script = "test -c /proc/keys && echo masked; busybox grep -c ' /proc/sys proc ro' /proc/mounts"
    for mounts in (
        {"/sys": "/sys", "/proc/meminfo": "/proc/meminfo"},
        {"/proc": "/proc"},
        {"/host": "/proc", "/host/sys": "/proc/sys"},
    ):
        testbed.expect(
            "masked 1", image, script, {path: {"hostPath": {"path": source}} for path, source in mounts.items()}
        )
    testbed.expect("console", image, "test -c /dev/console && echo console", tty=True)


def spellings_of_root():
    passwd = layer(entry("etc/passwd", b"99999999999999999999:x:0:0::/:\n4294967296:x:0:0::/:\n"))
    for user in ("00", "+0", "-0", "0:0", ":1000"):
        testbed.expect_refusal("will run as root", testbed.load(User=user), securityContext=NON_ROOT)
    for user, cause in (
        ("4294967295", "must be in range"),
        ("4294967296", "must be in range"),
        ("9" * 20, "non-numeric"),
    ):
        testbed.expect_refusal(cause, testbed.load(passwd, User=user), securityContext=NON_ROOT)


def numeric_names():
    image = testbed.load(
        layer(entry("etc/passwd", b"1000:x:0:0::/:\n"), entry("etc/group", b"2000:x:0:\n")), User="1000:2000"
    )
    hook = {"postStart": {"exec": {"command": ["sh", "-c", "id -u > /tmp/exec"]}}}
    testbed.expect(
        "1000 2000 1000",
        image,
        "id -u; id -G; until test -s /tmp/exec; do sleep 0.1; done; cat /tmp/exec",
        securityContext=NON_ROOT,
        lifecycle=hook,
    )


def git_repo_volumes_are_refused():
    testbed.create_pod(
        "git",
        volumes=[{"name": "v", "gitRepo": {"repository": "/absent"}}],
        containers=[{"name": "c", "image": testbed.load(), "volumeMounts": [{"name": "v", "mountPath": "/v"}]}],
    )
    harness.wait_for(
        "the refusal", lambda: "no built-in support" in testbed.kubectl("events", "--for", "pod/git").stdout
    )


STEPS = [
    start,
    kernel_directories_as_links,
    volumes_on_proc_or_the_root,
    system_mounts_below_a_volume,
    replaced_null_device,
    usual_host_mounts_keep_working,
    spellings_of_root,
    numeric_names,
    git_repo_volumes_are_refused,
]
raise SystemExit(harness.run_steps("hostile_images", STEPS, testbed))
