"""Secrets, tokens, registry passwords and the contents of volumes reach neither another local user nor another tenant, nor logs, Events,
metrics or the support bundle. Each holds a random canary, which is then searched for."""
import base64
import contextlib
import ctypes
import gzip
import json
import os
import pathlib
import secrets
import stat

import pytest

import sandbox
from common import TIMEOUT, USER_NAMESPACES, http_get, run, wait_for
from images import Registry
from local_clusters import LocalUser
from manifests import binding, busybox_pod, manifest
from nodes import Server

STRANGER = 54321
IMAGE = "127.0.0.1:5000/team/app:1"
PODS = {
    "root": {},
    "user": {"securityContext": {"runAsUser": 1000, "fsGroup": 1000}},
    **({"mapped": {"hostUsers": False}} if USER_NAMESPACES else {}),
}
PLACES = ["/disk/file", "/memory/file", "/claim/file", "/dev/shm/file", "/tmp/file", "/etc/hostname"]
NODE = "/api/v1/nodes/node/proxy/"
DIAGNOSTICS = [
    *("/api/v1/events", "/metrics", "/flagz", "/statusz", "/readyz?verbose"),
    *("/skiff/v1/" + path for path in ("status", "store", "snapshots")),
    *(NODE + "metrics" + part for part in ("", "/cadvisor", "/resource", "/probes")),
    *(NODE + path for path in ("stats/summary", "configz", "flagz", "images")),
]
INGRESS = """
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: web
  annotations: {nginx.ingress.kubernetes.io/auth-type: basic, nginx.ingress.kubernetes.io/auth-secret: auth}
spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
"""


@pytest.fixture(scope="module")
def canaries():
    """By name. Other fixtures add the credentials that skiff generates."""
    names = "secret", "admin token", "registry password", "volume", "log", "probe"
    return {name: "canary" + secrets.token_hex(12) for name in names}


@pytest.fixture(scope="module")
def public():
    """A directory that any local user may enter."""
    public = sandbox.directory()
    public.chmod(0o755)
    (public / "began").touch()
    (public / "disk").mkdir()
    return public


def found_in(canaries, data):
    """The names of the canaries in `data`, as they are or in base64 at any offset."""

    def forms(value):
        return [value, *(base64.b64encode(bytes(shift) + value)[4:-4] for shift in range(3))]

    return {name for name, value in canaries.items() if any(form in data for form in forms(value.encode()))}


def create_pod(api, canaries, name, spec):
    volumes = {
        "secret": {"secret": {"secretName": "words"}},
        "projected": {"projected": {"sources": [{"secret": {"name": "words"}}]}},
        "disk": {"emptyDir": {}},
        "memory": {"emptyDir": {"medium": "Memory"}},
        "claim": {"persistentVolumeClaim": {"claimName": name}},
    }
    script = f"for f in {' '.join(PLACES)}; do echo $volume > $f; done; echo $log; httpd -f -p 8080 -h /www"
    probe = {
        "httpGet": {"port": 8080, "httpHeaders": [{"name": "X-Key", "value": canaries["probe"]}]},
        "periodSeconds": 1,
    }
    mounts = [{"name": volume, "mountPath": f"/{volume}"} for volume in volumes]
    container = {
        "image": IMAGE,
        "envFrom": [{"secretRef": {"name": "words"}}],
        "readinessProbe": probe,
        "lifecycle": {"postStart": {"exec": {"command": ["test", canaries["probe"]]}}},
        "volumeMounts": [*mounts, {"name": "secret", "mountPath": "/one", "subPath": "secret"}],
    }
    volumes = [{"name": volume, **source} for volume, source in volumes.items()]
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    api.create(manifest("PersistentVolumeClaim", name, spec=claim))
    api.create(busybox_pod(name, script, container, imagePullSecrets=[{"name": "login"}], volumes=volumes, **spec))


def start_registry(api, password):
    """Also creates the pull Secrets "login" and "wrong"."""
    home = sandbox.directory()
    registry = Registry(home, closed=True)
    crypt = ctypes.CDLL("libcrypt.so.1").crypt
    crypt.restype = ctypes.c_char_p
    (home / "registry.users").write_bytes(b"ali:%s\n" % crypt(password.encode(), b"$2y$04$" + b"a" * 22))
    login = base64.b64encode(f"ali:{password}".encode()).decode()
    registry.headers["Authorization"] = "Basic " + login
    registry.push("team/app", "1", ["sh"])
    for name, auth in ("login", {"auth": login}), ("wrong", {"username": "nobody", "password": password}):
        data = {".dockerconfigjson": json.dumps({"auths": {"127.0.0.1:5000": auth}})}
        api.create(manifest("Secret", name, type="kubernetes.io/dockerconfigjson", stringData=data))


def run_pods(api, canaries):
    api.create(manifest("Secret", "words", stringData={name: canaries[name] for name in ("secret", "volume", "log")}))
    for name, spec in PODS.items():
        create_pod(api, canaries, name, spec)
    pulled = {"image": IMAGE, "imagePullPolicy": "Always"}
    api.create(busybox_pod("refused", container=pulled, imagePullSecrets=[{"name": "wrong"}]))
    for name in PODS:
        api.wait_ready(name)
        read = api.sh(name, "cat /secret/secret /projected/secret /one /claim/file")
        assert read == canaries["secret"] * 3 + canaries["volume"] + "\n"
        token = api.sh(name, "cat /var/run/secrets/kubernetes.io/serviceaccount/token")
        canaries[f"token of {name}"] = token.split(".")[2]
        wait_for("the log", lambda: canaries["log"] in api.logs(name))
    api.wait_event("refused", text="Failed to pull")


def proxy_asks_for_a_password():
    with contextlib.suppress(ConnectionError):
        return http_get("127.0.0.1", 80, timeout=TIMEOUT)[0] == 401


@pytest.fixture(scope="module")
def server(canaries, public):
    """It has used the canaries in every feature that handles them."""
    server = Server("--token", canaries["admin token"], "--log-level", "debug", name="node")
    policy = server.write("audit.yaml", "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}")
    tokens = server.data / "tokens.csv"
    tokens.write_text(canaries["admin token"] + ",system:admin,admin,system:masters\n")
    server.flags += [
        "--audit-policy-file",
        policy,
        "--audit-log-path",
        public / "audit.log",
        "--token-auth-file",
        tokens,
    ]
    (server.data / "storage").symlink_to(public / "disk")
    api = server.start().api
    api.wait("serviceaccount", "default")
    start_registry(api, canaries["registry password"])
    run_pods(api, canaries)
    canaries["join token"] = server.skiff("token", "create").stdout.split()[0][-16:]
    api.create(manifest("Secret", "auth", stringData={"auth": "ali:{PLAIN}" + canaries["secret"]}), INGRESS)
    wait_for("the Ingress", proxy_asks_for_a_password)
    api.create(manifest("Secret", "deleted", stringData={"key": canaries["secret"]}))
    api.delete("secret", "deleted")
    server.skiff("snapshot", "save", public / "copy.snapshot")
    server.skiff("support", "-o", public / "support.tar.gz")
    return server


@pytest.fixture(scope="module")
def developer(server, canaries):
    """A user with a rootless cluster. It starts after `server`, whose port it would take."""
    developer = LocalUser(65534)
    developer.skiff("up --nodes 2")
    api = developer.api()
    token = api.list("secrets", "kube-system", fieldSelector="type=bootstrap.kubernetes.io/token")[0]
    canaries["local cluster's join token"] = base64.b64decode(token["data"]["token-secret"]).decode()
    container = {"name": "c", "image": "skiff/demo", "volumeMounts": [{"name": "v", "mountPath": "/secret"}]}
    spec = {"containers": [container], "volumes": [{"name": "v", "secret": {"secretName": "words"}}]}
    api.wait("serviceaccount", "default")
    api.create(
        manifest("Secret", "words", stringData={"secret": canaries["secret"]}), manifest("Pod", "reader", spec=spec)
    )
    api.wait_ready("reader")
    return developer


def files_below(*roots, newer=()):
    tests = "-type", "f", *newer, "-size", "-64M"
    listing = run("find", *roots, "-xdev", *tests, "-print0", ok=False, text=False, timeout=None).stdout
    return [os.fsdecode(name) for name in listing.split(b"\0") if name]


def changed_files(public, everywhere):
    """Root lists them, so the stranger knows even the names that he cannot list."""
    mounts = [line.split()[1:3] for line in open("/proc/mounts")]
    roots = {
        point
        for point, kind in mounts
        if not point.startswith(("/proc", "/sys")) and "cgroup" not in kind and "fuse" not in kind
    }
    if not everywhere:  # the host's file systems can have millions of files
        own = str(public.parent), "/run", "/var/log", "/dev/shm"
        roots = {*own, *(point for point in roots if point.startswith(own))}
    return files_below(*roots, newer=("-cnewer", public / "began"))


def process_files():
    inside = [*PLACES, "/secret/secret", "/one"]
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        yield from (
            f"{process}/{name}" for name in ("cmdline", "environ", "mountinfo", *(f"root{path}" for path in inside))
        )
        with contextlib.suppress(OSError):
            yield from (f"{process}/fd/{fd}" for fd in os.listdir(process / "fd"))


def canaries_by_file(canaries, paths):
    found = {}
    for path in paths:
        with contextlib.suppress(OSError):
            if stat.S_ISREG(os.stat(path).st_mode):
                with open(path, "rb") as file:
                    found[path] = sorted(found_in(canaries, file.read(64 << 20)))
    return {path: names for path, names in found.items() if names}


def as_stranger(function):
    read, write = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            os.setgroups([])
            os.setgid(STRANGER)
            os.setuid(STRANGER)
            with open(write, "w") as out:
                json.dump(function(), out)
        finally:
            os._exit(0)
    os.close(write)
    with open(read) as result:
        value = json.load(result)
    os.waitpid(child, 0)
    return value


@pytest.mark.parametrize("everywhere", [False, pytest.param(True, marks=pytest.mark.full)], ids=["sandbox", "host"])
def test_another_local_user_finds_nothing(server, developer, canaries, public, everywhere):
    control = public / "control"
    control.write_text(canaries["secret"])
    control.chmod(0o644)
    paths = [*changed_files(public, everywhere), *process_files()]
    for root, wanted in (
        (server.state, {"secret", "token of root"}),
        (server.data, {"volume"}),
        (public / "disk", {"volume"}),
    ):
        found = canaries_by_file(canaries, [path for path in paths if path.startswith(str(root))])
        assert wanted <= set().union(*found.values()), f"the search does not cover {root}"
    found = as_stranger(lambda: canaries_by_file(canaries, paths))
    assert found.pop(str(control), None), "the search does not work"
    assert not found, f"another user reads {json.dumps(found, indent=1)}"
    assert not as_stranger(lambda: os.access(public / "support.tar.gz", os.R_OK))


def test_diagnostics_have_none(server, developer, canaries, public):
    admin = server.api.as_user(canaries["admin token"])
    texts = {
        **{path: admin.request("GET", path).data for path in DIAGNOSTICS},
        "server log": server.log_file.read_bytes(),
        "audit log": (public / "audit.log").read_bytes(),
        "local cluster's log": developer.log().encode(),
        "support bundle": gzip.decompress((public / "support.tar.gz").read_bytes()),
        "skiff status": server.skiff("status", ok=False).stdout.encode(),
    }
    assert b"Failed to pull" in texts["/api/v1/events"], "the administrator's token does not work"
    assert not {place: names for place, text in texts.items() if (names := found_in(canaries, text))}


def api_paths(api):
    """Every collection, object and readable subresource that discovery and the administrator know."""
    groups = api.expect(200, "GET", "/apis")["groups"]
    for base in "/api/v1", *(f"/apis/{group['preferredVersion']['groupVersion']}" for group in groups):
        verbs = {one["name"]: one["verbs"] for one in api.expect(200, "GET", base)["resources"]}
        for name in (name for name in verbs if "list" in verbs[name]):
            yield from (f"{base}{scope}/{name}" for scope in ("", "/namespaces/default", "/namespaces/other"))
            parts = [one.removeprefix(name) for one in verbs if one.startswith(name + "/") and "get" in verbs[one]]
            for meta in (one["metadata"] for one in api.request("GET", f"{base}/{name}").body.get("items", [])[:20]):
                scope = f"/namespaces/{meta['namespace']}" if "namespace" in meta else ""
                yield from (f"{base}{scope}/{name}/{meta['name']}{part}" for part in ("", *parts))


def test_another_tenant_finds_nothing(server, canaries):
    other = server.api.create_namespace("other")
    other.create(binding("tenant", "admin", "system:serviceaccount:other:default", "RoleBinding"))
    tenant = other.as_user(other.token("default"))
    wait_for("the tenant's rights", lambda: "SecretList" in tenant.request("GET", other.path("secrets")).text)
    paths = [
        *api_paths(server.api),
        *DIAGNOSTICS,
        *("/skiff/v1/" + path for path in ("state", "snapshot", "token-proofs")),
        *(f"/skiff/v1/history?resource=secrets{scope}" for scope in ("", "&namespace=default", "&namespace=other")),
        *(NODE + path for path in ("pods", "logs/pods/", "containerLogs/default/root/box")),
    ]
    assert {"/api/v1/namespaces/default/secrets/words", "/api/v1/namespaces/default/pods/root/log"} <= set(paths)
    assert not {path: names for path in paths if (names := found_in(canaries, tenant.request("GET", path).data))}


@pytest.mark.isolated
def test_directories_of_an_older_version_are_closed(server, canaries, public):
    server.stop()
    run("find", server.state, public / "disk", *"-maxdepth 3 -type d -exec chmod o+rx {} +".split())
    paths = files_below(f"{server.state}/volumes", public / "disk")
    assert as_stranger(lambda: canaries_by_file(canaries, paths)), "the directories were not opened"
    server.start()
    wait_for("the repair", lambda: not as_stranger(lambda: canaries_by_file(canaries, paths)))
