"""What a cluster holds while it is upgraded, and the checks that all of it stays usable."""
import base64
import itertools
import pathlib
import secrets
import string

import images
import sandbox
from common import wait_equal, wait_for
from manifests import busybox_pod, manifest
from widgets import Widgets, conversion_webhook
from x509 import RSA_KEY, new_certificate

OBJECTS = string.Template(pathlib.Path(__file__).with_name("objects.yaml").read_text())
_numbers = itertools.count()


def webhook_at(name, address="127.0.0.1"):
    """Returns a conversion webhook that listens on `address`, and that servers call by `name`."""
    alternative = f"subjectAltName={'IP' if name == address else 'DNS'}:{name}"
    stem = new_certificate(sandbox.directory() / "hook", "/CN=hook", "-addext", alternative, key=RSA_KEY)
    hook = conversion_webhook(stem=stem, address=address)
    hook.url = f"https://{name}:{hook.server_port}"
    return hook


class Contents:
    """The namespace `name`, with objects.yaml, data in its volumes, two images, and custom resources in two versions."""

    def __init__(self, api, name, hook, load, registry):
        """load(layer, name=NAME) imports an image on all nodes. They pull the other from `registry`, an images.Registry."""
        self.name, self.secret = name, secrets.token_hex(15)
        self.images = {"imported": f"local/{name}:1", "pulled": f"{registry.host}:{registry.port}/{name}:1"}
        layers = {kind: images.layer(images.entry("file", f"{name} {kind}".encode(), uid=1000)) for kind in self.images}
        load(layers["imported"], name=self.images["imported"])
        registry.push(name, "1", ["sh"], [images.busybox_rootfs(), layers["pulled"]])
        api = api.create_namespace(name)
        api.apply(OBJECTS.substitute(self.images, name=name, secret=self.secret))
        self.token = api.token("reader")
        for widgets in self._widgets(api):
            widgets.define(hook if widgets.group.startswith("converted") else None)
            api.apply(widgets.new("v1", "a", size=1, color="red"), widgets.new("v2", "b", replicas=2, color="blue"))
        self._wait_for_workloads(api)
        api.sh("db-0", "echo claim > /claim/file; echo scratch > /scratch/file")

    def _widgets(self, api):
        return [Widgets(api, f"{conversion}.{self.name}.example.com") for conversion in ("converted", "unconverted")]

    def _wait_for_workloads(self, api):
        for kind, name in ("statefulset", "db"), ("daemonset", "pulled"), ("deployment", "web"):
            api.wait_rollout(kind, name)
        api.wait_condition("job", "once", "Complete")

    def check(self, api):
        api = api.in_namespace(self.name)
        self._wait_for_workloads(api)
        files = "cat /claim/file /scratch/file /secret/value; echo; cat /config; echo; echo $SECRET"
        expected = ["claim", "scratch", self.secret, self.name, self.secret]
        wait_equal(lambda: api.sh("db-0", files, ok=False).split(), expected)
        address, name = api.get("service", "web")["spec"]["clusterIP"], f"web.{self.name}.svc.cluster.local"
        wait_for("DNS", lambda: address in api.sh("db-0", f"busybox nslookup -type=a {name}", ok=False))
        wait_for("the Service", lambda: "hello" in api.sh("db-0", f"busybox timeout 3 wget -qO- {address}", ok=False))
        self._check_images(api)

        secret = api.as_user(self.token).get("secret", "data")
        assert base64.b64decode(secret["data"]["value"]).decode() == self.secret
        template = manifest("PodTemplate", self.name, template={"spec": busybox_pod("any")["spec"]})
        assert f"refused by {self.name}" in api.request("POST", api.path("podtemplate"), template).text
        converted = self._widgets(api)[0]
        for name, count in ("a", 1), ("b", 2):
            assert converted.spec("v1", name)["size"] == converted.spec("v2", name)["replicas"] == count

    def _check_images(self, api):
        """A new container starts from each image on each node, without a pull."""
        command = ["sh", "-c", "cat /file; busybox stat -c ' %u' /file"]
        containers = [
            {"name": kind, "image": image, "imagePullPolicy": "Never", "command": command}
            for kind, image in self.images.items()
        ]
        pods = {f"images-{next(_numbers)}": node for node in api.names("node")}
        for pod, node in pods.items():
            api.create(busybox_pod(pod, containers=containers, restartPolicy="Never", nodeName=node))
        for pod in pods:
            api.wait_phase(pod, "Succeeded")
            for kind in self.images:
                wait_equal(lambda: api.logs(pod, container=kind), f"{self.name} {kind} 1000\n")
        api.delete("pod", *pods)
        api.wait("quota", "quota", lambda quota: int(quota["status"]["used"]["pods"]) == 2 + len(pods))

    def check_encrypted(self, data_directory):
        """The files of the database and of the Raft log have the ConfigMap's content, but not the Secret's."""
        paths = [*data_directory.glob("state.db*"), *data_directory.glob("raft/**/*")]
        stored = b"".join(path.read_bytes() for path in paths if path.is_file())
        assert b"/wD+" in stored, f"the objects are not in {paths}"
        assert self.secret.encode() not in stored and base64.b64encode(self.secret.encode()) not in stored
