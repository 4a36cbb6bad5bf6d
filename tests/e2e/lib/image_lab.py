"""Images with exactly specified layers, and pods that run one script in them."""
import io
import itertools
import json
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


def layer(*entries):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for info, data in entries:
            tar.addfile(info, io.BytesIO(data))
    return out.getvalue()


class ImageLab(harness.Cluster):
    numbers = itertools.count()

    def load(self, *layers, name=None, **settings):
        """Imports busybox with `layers` on top and returns the image's name. `settings` go into its configuration."""
        name = name or f"image{next(self.numbers)}:1"
        archive = self.data / "image.tar"
        harness.docker_archive(archive, name, ["true"], layers=[BUSYBOX, *layers], **settings)
        self.image("import", str(archive))
        return name

    def add_runtime_class(self, name):
        self.kubectl("create", "-f", "-", stdin=json.dumps(
            {"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": name}, "handler": name}))

    def run(self, image, script="true", mounts=None, spec=None, **fields):
        """Returns the script's output, or "REASON: message" if the container does not start.

        `mounts` maps mount paths to volume sources. `spec` and `fields` extend the pod's spec and the container."""
        name = f"pod{next(self.numbers)}"
        mounts = mounts or {}
        container = {"name": "main", "image": image, "imagePullPolicy": "Never", "command": ["sh", "-c", script],
                     "volumeMounts": [{"name": f"v{i}", "mountPath": path} for i, path in enumerate(mounts)], **fields}
        self.kubectl("create", "-f", "-", stdin=json.dumps({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
            "spec": {"restartPolicy": "Never", "automountServiceAccountToken": False, "containers": [container],
                     "volumes": [{"name": f"v{i}", **source} for i, source in enumerate(mounts.values())], **(spec or {})}}))

        def outcome():
            for status in self.json("get", "pod", name)["status"].get("containerStatuses", []):
                state = next(iter(status["state"].values()))
                if state.get("reason") not in (None, "ContainerCreating", "PodInitializing"):
                    return state
            return None
        state = wait_for(f"the outcome of {name}", outcome)
        if state["reason"] in ("Completed", "Error"):
            return " ".join(self.kubectl("logs", name, "-c", "main").stdout.split())
        return f"{state['reason']}: {state.get('message')}"

    def expect(self, output, *args, **kwargs):
        actual = self.run(*args, **kwargs)
        check(actual == output, f"{args} {kwargs}: expected {output!r}, got {actual!r}")

    def expect_refusal(self, cause, image, **kwargs):
        actual = self.run(image, "echo started", **kwargs)
        check(cause in actual, f"{kwargs}: expected a refusal with {cause!r}, got {actual!r}")
