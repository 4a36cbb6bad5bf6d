"""Images with exactly specified layers, and a registry for them."""
import base64
import functools
import hashlib
import http.client
import io
import json
import pathlib
import re
import subprocess
import tarfile

import debian
import sandbox
from common import TIMEOUT, http_get, run, wait_for

INDEX = "application/vnd.oci.image.index.v1+json"
MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
APPLETS = "sh sleep echo cat httpd hostname wget true false env id ls tar stty seq wc test md5sum kill".split()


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


def layer_of(**files):
    """A layer with these files (name=bytes) at its root."""
    return layer(*(entry(name, data) for name, data in files.items()))


@functools.cache
def busybox_rootfs(busybox=debian.BUSYBOX):
    """A layer with busybox and links to its tools."""
    return layer(
        directory("bin"),
        directory("tmp", 0o1777),
        directory("www"),
        entry("bin/busybox", busybox.read_bytes(), mode=0o755),
        *(link(f"bin/{applet}", "busybox") for applet in APPLETS),
        entry("www/index.html", b"busybox says hello\n"),
    )


def digest(data):
    return "sha256:" + hashlib.sha256(data).hexdigest()


def image_config(layers, command, entrypoint=None, search="/bin", **settings):
    return json.dumps(
        {
            "architecture": "amd64",
            "os": "linux",
            "config": {
                "Cmd": command,
                "Entrypoint": entrypoint,
                "Env": [f"PATH={search}", "GREETING=hello"],
                **settings,
            },
            "rootfs": {"type": "layers", "diff_ids": [digest(layer) for layer in layers]},
        }
    ).encode()


def docker_archive(path, name, command, entrypoint=None, layers=None, search="/bin", gzipped=None, **settings):
    """What `docker save` writes: an image of these layers, busybox when there are none, with `search` as its PATH.
    `gzipped` has the blobs to store in place of the layers."""
    layers = layers or [busybox_rootfs()]
    names = [f"{number}.tar" for number in range(len(layers))]
    config = image_config(layers, command, entrypoint, search, **settings)
    manifest = json.dumps([{"Config": "config.json", "RepoTags": [name], "Layers": names}]).encode()
    with tarfile.open(path, "w") as tar:
        for file, data in [("config.json", config), *zip(names, gzipped or layers), ("manifest.json", manifest)]:
            info = tarfile.TarInfo(file)
            info.size = len(data)
            tar.addfile(info, io.BytesIO(data))


def preload(node, name, command=("true",), layers=None):
    """Writes an image that the node imports when it starts."""
    (node.data / "preload").mkdir(exist_ok=True)
    docker_archive(node.data / "preload/image.tar", name, command, layers=layers)


def host_libraries():
    """A layer with which the host's programs run, if its /usr is mounted."""
    return layer(link("lib", "usr/lib"), link("lib64", "usr/lib64"))


def build(context, name, *flags):
    """Builds `context`/Containerfile with buildah, and returns the OCI archive."""
    work = sandbox.directory()
    storage = "--root", work / "root", "--runroot", work / "run", "--storage-driver=vfs"
    target = f"oci-archive:{work}/built.tar:{name}"
    # RUN mounts /sys, so it needs a mount namespace of its own.
    run("unshare", "--mount", "buildah", *storage, "bud", "-q", "--isolation=chroot", *flags, "-t", target, context)
    return work / "built.tar"


class Registry:
    """Debian's docker-registry, on loopback or another address. With `closed`, it lets in only the user "ali" with the password
    "open sesame"."""

    def __init__(self, directory, port=5000, closed=False, host="127.0.0.1"):
        self.directory, self.host, self.port = directory, host, port
        self.headers = {}
        config = pathlib.Path(directory) / "registry.yml"
        text = (
            f"version: 0.1\nstorage:\n  filesystem:\n    rootdirectory: {directory}/registry\n"
            f"http:\n  addr: {host}:{port}\nlog:\n  level: error\n"
        )
        if closed:
            users = pathlib.Path(directory) / "registry.users"
            users.write_text("ali:$2y$05$abcdefghijklmnopqrstuupx2xBUC4954936wVIjyyPHmUBFu0wCW\n")
            text += f"auth:\n  htpasswd:\n    realm: cave\n    path: {users}\n"
            self.headers["Authorization"] = "Basic " + base64.b64encode(b"ali:open sesame").decode()
        config.write_text(text)
        self.process = subprocess.Popen(
            ["docker-registry", "serve", str(config)], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )

        def up():
            try:
                return http_get(host, port, "/v2/")[0] == (401 if closed else 200)
            except OSError:
                return False

        wait_for("docker-registry", up)

    @classmethod
    def at(cls, port):
        """A client for a registry that already runs on loopback."""
        registry = cls.__new__(cls)
        registry.host, registry.port, registry.headers = "127.0.0.1", port, {}
        return registry

    def call(self, method, path, body=None, kind=None):
        connection = http.client.HTTPConnection(self.host, self.port, timeout=TIMEOUT)
        connection.request(method, path, body, {**self.headers, **({"Content-Type": kind} if kind else {})})
        answer = connection.getresponse()
        answer.read()
        assert answer.status < 300, f"{method} {path}: {answer.status}"
        return answer.getheader("Location")

    def push_blob(self, repository, data):
        place = self.call("POST", f"/v2/{repository}/blobs/uploads/")
        place = place[place.index("/v2/") :]
        self.call(
            "PUT", f"{place}{'&' if '?' in place else '?'}digest={digest(data)}", data, "application/octet-stream"
        )

    def push(self, repository, tag, command, layers=None, gzipped=None):
        """`gzipped` has the blobs to send in place of the plain `layers`."""
        layers = layers or [busybox_rootfs()]
        return self.push_image(repository, tag, image_config(layers, command), gzipped or layers, bool(gzipped))

    def push_archive(self, path):
        """Pushes the images of a `docker save` archive, under their names without the registry."""
        with tarfile.open(path) as archive:
            for image in json.load(archive.extractfile("manifest.json")):
                config, *layers = (archive.extractfile(name).read() for name in (image["Config"], *image["Layers"]))
                for name in image["RepoTags"]:
                    repository, tag = re.sub(r"^[^/]*[.:][^/]*/", "", name).rsplit(":", 1)
                    self.push_image(repository, tag, config, layers, layers[0].startswith(b"\x1f\x8b"))

    def push_image(self, repository, tag, config, layers, gzipped):
        """Returns the digest of the manifest."""
        for blob in (*layers, config):
            self.push_blob(repository, blob)
        manifest = json.dumps(
            {
                "schemaVersion": 2,
                "mediaType": "application/vnd.docker.distribution.manifest.v2+json",
                "config": {
                    "mediaType": "application/vnd.docker.container.image.v1+json",
                    "size": len(config),
                    "digest": digest(config),
                },
                "layers": [
                    {
                        "mediaType": "application/vnd.docker.image.rootfs.diff.tar" + (".gzip" if gzipped else ""),
                        "size": len(layer),
                        "digest": digest(layer),
                    }
                    for layer in layers
                ],
            }
        )
        self.call(
            "PUT", f"/v2/{repository}/manifests/{tag}", manifest, "application/vnd.docker.distribution.manifest.v2+json"
        )
        return digest(manifest.encode())

    def blob_file(self, blob_digest):
        name = blob_digest.removeprefix("sha256:")
        return self.directory / "registry/docker/registry/v2/blobs/sha256" / name[:2] / name / "data"

    def lose_blob(self, data):
        self.blob_file(digest(data)).unlink()

    def stop(self):
        self.process.terminate()
        self.process.wait(TIMEOUT)
