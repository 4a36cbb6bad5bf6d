"""Layer structures, names and registry redirects that occur with real images."""
import concurrent.futures
import http.server
import json
import os
import subprocess
import tarfile
import threading

import harness
from harness import check
from image_lab import BUSYBOX, ImageLab, directory, entry, layer, link

harness.fetch_kubectl()
harness.enter_namespace()
testbed = ImageLab()


def start():
    testbed.start()
    harness.wait_for(
        "the default ServiceAccount", lambda: testbed.kubectl("get", "sa", "default", ok=False).returncode == 0
    )


def repeated_layers():
    a, b, empty = layer(entry("f", b"a ")), layer(entry("f", b"b "), entry("g", b"g ")), bytes(1024)
    image = testbed.load(empty, a, b, empty, a, empty)
    testbed.expect("a g a g", image, "cat /f /g /v/f /v/g", {"/v": {"image": {"reference": image}}})


def implicit_directories():
    top = layer(entry("tmp/x"), entry("home/app/y"), entry("late/z"), directory("late", 0o751))
    for uid in (1000, 2000):  # the top layer is shared, the result is not
        image = testbed.load(layer(directory("home/app", 0o750, uid), directory("late", 0o700)), top)
        testbed.expect(
            f"1777:0 750:{uid} 751:0 1777:0",
            image,
            "busybox stat -c %a:%u /tmp /home/app /late /v/tmp",
            {"/v": {"image": {"reference": image}}},
        )


def passwd_across_layers():
    store = layer(entry("store/passwd", b"app:x:1000:1000::/:/bin/sh\n"))
    linked = layer(link("etc/passwd", "../store/passwd"))
    testbed.expect("1000", testbed.load(store, linked, User="app"), "id -u")
    testbed.expect("1000", testbed.load(store, layer(link("etc", "/store")), User="app"), "id -u")
    for removal in ("store/.wh..wh..opq", ".wh.store"):
        testbed.expect_refusal("unable to find user", testbed.load(store, linked, layer(entry(removal)), User="app"))


def unusual_configurations():
    testbed.expect("cleared", testbed.load(Entrypoint=[""], Cmd=["echo", "cleared"]), command=None)
    testbed.expect(
        "/tmp 7 /",
        testbed.load(cmd=["sh", "-c", "echo $PWD $(id -u) $HOME"], workingdir="/tmp", user="7", env=["HOME="]),
        command=None,
    )


def spellings_of_a_name():
    testbed.load(layer(entry("f", b"old")), name="docker.io/x:1")
    testbed.load(layer(entry("f", b"new")), name="docker.io/library/x:1")
    for name in ("docker.io/x:1", "index.docker.io/x:1", "library/x:1", "x:1"):
        testbed.expect("new", name, "cat /f")


def buildah_image():
    context = testbed.data / "context"
    context.mkdir()
    (context / "root.tar").write_bytes(BUSYBOX)
    (context / "data.tar").write_bytes(layer(directory("var/data", 0o700, 1000), entry("var/data/seed")))
    (context / "Containerfile").write_text("FROM scratch\nADD root.tar data.tar /\nVOLUME /var/data /new\nUSER 1000\n")
    subprocess.run(
        [
            "buildah",
            "--root",
            testbed.data / "buildah",
            "--runroot",
            testbed.data / "buildah-run",
            "--storage-driver=vfs",
            "bud",
            "-q",
            "--isolation=chroot",
            "-t",
            f"oci-archive:{testbed.data}/built.tar:example.test/built:1",
            context,
        ],
        check=True,
        stdout=subprocess.DEVNULL,
    )
    testbed.image("import", str(testbed.data / "built.tar"))


def imported_digest():
    with tarfile.open(testbed.data / "built.tar") as tar:
        digest = json.load(tar.extractfile("index.json"))["manifests"][0]["digest"]
    testbed.expect("1000", f"example.test/built:1@{digest}", "id -u")
    testbed.expect_refusal("ErrImageNeverPull", "example.test/built:1@" + harness.digest(b"other"))


def volume_instruction():
    image = "example.test/built:1"
    for name in ("first", "second"):  # each container gets its own copy
        testbed.expect(
            f"{name} seed",
            image,
            f"echo > /var/data/{name}; ls /var/data",
            securityContext={"readOnlyRootFilesystem": True},
        )
    testbed.expect("", image, "ls /var", {"/var": {"emptyDir": {}}})


class Gateway(http.server.ThreadingHTTPServer):
    """Redirects each request once within itself, then to `upstream`. Requires `token`, if given, and issues it."""

    def __init__(self, upstream, token=None):
        super().__init__(("127.0.0.1", 0), GatewayHandler)
        self.upstream, self.token = upstream, token
        self.host = f"127.0.0.1:{self.server_port}"
        self.authorizations = set()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class GatewayHandler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        gateway, authorization = self.server, self.headers["Authorization"]
        gateway.authorizations.add(authorization)
        if self.path.startswith("/token"):
            self.respond(200, "Content-Type", "application/json", json.dumps({"token": gateway.token}).encode())
        elif gateway.token and authorization != f"Bearer {gateway.token}":
            self.respond(401, "WWW-Authenticate", f'Bearer realm="http://{gateway.host}/token"')
        elif not self.path.startswith("/moved"):
            self.respond(307, "Location", "/moved" + self.path)
        else:
            self.respond(307, "Location", f"http://{gateway.upstream}{self.path.removeprefix('/moved')}")

    def respond(self, status, header, value, body=b""):
        self.send_response(status)
        self.send_header(header, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *args):
        pass


def pull_through(name, token):
    """Pulls with a password from a registry that redirects to a second host, which requires `token`."""
    registry = harness.Registry(testbed.data)
    try:
        top = layer(entry("f", name.encode()))
        registry.push(name, "1", ["true"], [BUSYBOX, top, top])
        second = Gateway(f"127.0.0.1:{registry.port}", token)
        first = Gateway(second.host, "private")
        testbed.kubectl(
            "create",
            "secret",
            "docker-registry",
            name,
            f"--docker-server={first.host}",
            "--docker-username=user",
            "--docker-password=password",
        )
        output = testbed.run(
            f"{first.host}/{name}:1", "cat /f", spec={"imagePullSecrets": [{"name": name}]}, imagePullPolicy="Always"
        )
        assert any(str(a).startswith("Basic") for a in first.authorizations), "the password was not used"
        assert second.authorizations <= {None, f"Bearer {token}"}, f"credentials leaked: {second.authorizations}"
        assert output == name
    finally:
        registry.stop()


def redirect_to_storage():
    pull_through("storage", None)


def redirect_to_another_registry():
    pull_through("other", "public")


def digest_does_not_move_the_tag():
    registry = harness.Registry(testbed.data)
    try:
        name = f"127.0.0.1:{registry.port}/pinned:1"
        digest = registry.push("pinned", "other", ["true"], [BUSYBOX, layer(entry("f", b"pinned"))])
        testbed.load(layer(entry("f", b"tagged")), name=name)
        for policy in ("IfNotPresent", "Never"):
            testbed.expect("pinned", f"{name}@{digest}", "cat /f", imagePullPolicy=policy)
        testbed.expect("tagged", name, "cat /f")
    finally:
        registry.stop()


def concurrent_pulls_of_one_layer():
    registry = harness.Registry(testbed.data)
    try:
        shared = layer(entry("large", os.urandom(16 << 20)))
        for tag in "abcd":
            registry.push("shared", tag, [tag], [shared])
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda tag: testbed.image("pull", f"127.0.0.1:{registry.port}/shared:{tag}"), "abcd"))
    finally:
        registry.stop()


def import_after_the_pod_was_created():
    testbed.kubectl("run", "early", "--image=late:1", "--image-pull-policy=Never", "--restart=Never")
    harness.wait_for("the refusal", lambda: "ErrImageNeverPull" in testbed.kubectl("get", "pod", "early").stdout)
    testbed.load(name="late:1")
    testbed.kubectl("wait", "pod/early", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=30s")


STEPS = [
    start,
    repeated_layers,
    implicit_directories,
    passwd_across_layers,
    unusual_configurations,
    spellings_of_a_name,
    buildah_image,
    imported_digest,
    volume_instruction,
    redirect_to_storage,
    redirect_to_another_registry,
    digest_does_not_move_the_tag,
    concurrent_pulls_of_one_layer,
    import_after_the_pod_was_created,
]
raise SystemExit(harness.run_steps("image_formats", STEPS, testbed))
