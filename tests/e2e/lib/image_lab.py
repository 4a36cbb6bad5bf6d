"""Images with exactly specified layers, and pods that run one script in them."""
import io
import itertools
import json
import os
import pathlib
import shutil
import subprocess
import tarfile

import harness
from harness import check, wait_for

BUSYBOX = harness.busybox_rootfs()


def entry(name, data=b"", **fields):
    info = tarfile.TarInfo(name)
    info.size = len(data)
    for field, value in fields.items():
        setattr(info, field, value)
    return info, data


def directory(name, mode=0o755, uid=0):
    return entry(name, type=tarfile.DIRTYPE, mode=mode, uid=uid)


def link(name, target):
    return entry(name, type=tarfile.SYMTYPE, linkname=target)


def hard_link(name, target, **fields):
    return entry(name, type=tarfile.LNKTYPE, linkname=target, **fields)


def layer(*entries, **options):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", **options) as tar:
        for info, data in entries:
            tar.addfile(info, io.BytesIO(data))
    return out.getvalue()


def process_with(*args):
    """The ID of the process with exactly these arguments, or None."""
    wanted = "".join(word + "\0" for word in args).encode()
    for path in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        try:
            if path.read_bytes() == wanted:
                return int(path.parent.name)
        except OSError:
            pass
    return None


class ImageLab(harness.Cluster):
    numbers = itertools.count()

    def wait_for_service_account(self):
        wait_for("the default ServiceAccount", lambda: self.kubectl("get", "sa", "default", ok=False).returncode == 0)

    def create_pod(self, name, **spec):
        self.kubectl(
            "create",
            "-f",
            "-",
            stdin=json.dumps(
                {
                    "apiVersion": "v1",
                    "kind": "Pod",
                    "metadata": {"name": name},
                    "spec": {"automountServiceAccountToken": False, "terminationGracePeriodSeconds": 0, **spec},
                }
            ),
        )

    def wait_until_ready(self, name):
        def ready():
            statuses = self.get_pod(name)["status"].get("containerStatuses", [])
            failed = [s for s in statuses if "Error" in json.dumps(s["state"])]
            check(not failed, f"{name}: {failed}")
            return statuses and all(s["ready"] for s in statuses)

        wait_for(f"the pod {name}", ready, 120, 0.3)

    def host_id(self, number):
        """The host's UID or GID for one in a container."""
        return number

    def load(self, *layers, name=None, **settings):
        """Imports busybox with `layers` on top and returns the image's name. `settings` go into its configuration."""
        name = name or f"image{next(self.numbers)}:1"
        archive = self.data / "image.tar"
        harness.docker_archive(archive, name, ["true"], layers=[BUSYBOX, *layers], **settings)
        self.image("import", str(archive))
        return name

    def add_runtime_class(self, name):
        self.kubectl(
            "create",
            "-f",
            "-",
            stdin=json.dumps(
                {"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": name}, "handler": name}
            ),
        )

    def run(self, image, script="true", mounts=None, spec=None, **fields):
        """Returns the script's output, or "REASON: message" if the container does not start.

        `mounts` maps mount paths to volume sources. `spec` and `fields` extend the pod's spec and the container."""
        name = f"pod{next(self.numbers)}"
        mounts = mounts or {}
        container = {
            "name": "main",
            "image": image,
            "imagePullPolicy": "Never",
            "command": ["sh", "-c", script],
            "volumeMounts": [{"name": f"v{i}", "mountPath": path} for i, path in enumerate(mounts)],
            **fields,
        }
        self.create_pod(
            name,
            **{
                "restartPolicy": "Never",
                "containers": [container],
                "volumes": [{"name": f"v{i}", **source} for i, source in enumerate(mounts.values())],
                **(spec or {}),
            },
        )

        def outcome():
            for status in self.get_pod(name)["status"].get("containerStatuses", []):
                state = next(iter(status["state"].values()))
                if state.get("reason") not in (None, "ContainerCreating", "PodInitializing"):
                    return state
            return None

        state = wait_for(f"the outcome of {name}", outcome, 120)
        if state["reason"] in ("Completed", "Error"):
            return " ".join(self.kubectl("logs", name, "-c", "main").stdout.split())
        return f"{state['reason']}: {state.get('message')}"

    def expect(self, output, *args, **kwargs):
        actual = self.run(*args, **kwargs)
        check(actual == output, f"{args} {kwargs}: expected {output!r}, got {actual!r}")

    def expect_refusal(self, cause, image, **kwargs):
        actual = self.run(image, "echo started", **kwargs)
        check(cause in actual, f"{kwargs}: expected a refusal with {cause!r}, got {actual!r}")


class RootlessLab(ImageLab):
    """The same with `skiff up` as the user nobody, who gets subordinate IDs in the test's own mount namespace."""

    UID, FIRST_SUBORDINATE = 65534, 700000

    def __init__(self):
        super().__init__()
        self.skiff = shutil.copy(self.skiff, self.data / "skiff")  # the user may not read the checkout
        self.kubeconfig = self.data / ".kube/config"

    def as_user(self, *args, ok=True):
        env = {"HOME": str(self.data), "XDG_DATA_HOME": str(self.data / "share"), "PATH": os.environ["PATH"]}
        return self.skiff_command(
            *args, ok=ok, env=env, cwd=self.data, user=self.UID, group=self.UID, extra_groups=[], timeout=180
        )

    def start(self):
        ranges = self.data / "subordinate"
        ranges.write_text(f"nobody:{self.FIRST_SUBORDINATE}:65536\n")
        for path in ("/etc/subuid", "/etc/subgid"):
            subprocess.run(["mount", "--bind", ranges, path], check=True)
        os.chown(self.data, self.UID, self.UID)
        self.as_user("up")

    def image(self, *args, ok=True):
        return self.as_user("image", *args, ok=ok)

    def host_id(self, number):
        return self.FIRST_SUBORDINATE + number - 1 if number else self.UID

    def tail(self, lines=15):
        return "\n".join(
            "".join(
                p.read_text(errors="replace") for p in self.data.glob("share/skiff/clusters/*/**/log") if p.is_file()
            ).splitlines()[-lines:]
        )

    def remove(self):
        self.as_user("down", "--all", ok=False)
        super().remove()


class Testbeds(list):
    """Several things that harness.run_steps() removes at the end."""

    def tail(self, lines):
        return "\n".join(one.tail(lines) for one in self if hasattr(one, "tail"))

    def remove(self):
        for one in self:
            one.remove()
