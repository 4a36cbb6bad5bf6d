"""Secrets, tokens, registry passwords and the contents of volumes reach neither another local user nor another tenant, nor logs, Events,
metrics or the support bundle. Each holds a random canary, which is then searched for."""
import base64
import ctypes
import gzip
import http.client
import json
import os
import pathlib
import secrets
import shutil
import ssl
import stat
import subprocess
import tempfile

import harness
from harness import Registry, check, wait_for
from local_clusters import LocalCluster

harness.fetch_kubectl()
if shutil.which("docker-registry") is None:
    harness.skip("needs docker-registry")
harness.enter_namespace()
STRANGER = 54321
CANARIES = {
    name: "canary" + secrets.token_hex(12)
    for name in ("secret", "admin token", "registry password", "volume", "log", "probe")
}
# Any local user may enter this directory.
PUBLIC = pathlib.Path(tempfile.mkdtemp(prefix="skiff-e2e-public-"))
PUBLIC.chmod(0o755)
(PUBLIC / "began").touch()
IMAGE = "127.0.0.1:5000/team/app:1"
PODS = {
    "root": {},
    "user": {"securityContext": {"runAsUser": 1000, "fsGroup": 1000}},
    **({"mapped": {"hostUsers": False}} if harness.USER_NAMESPACES else {}),
}
PLACES = ["/disk/file", "/memory/file", "/claim/file", "/dev/shm/file", "/tmp/file", "/etc/hostname"]
cluster = harness.Cluster()
developer = LocalCluster(65534)


def found_in(data):
    """The names of the canaries in `data`, as they are or in base64 at any offset."""

    def forms(value):
        return [value, *(base64.b64encode(bytes(shift) + value)[4:-4] for shift in range(3))]

    return {name for name, value in CANARIES.items() if any(form in data for form in forms(value.encode()))}


def create(*documents):
    cluster.kubectl("create", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": documents}))


def item(kind, name, version="v1", **fields):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": "default"}, **fields}


def pod(name, spec):
    volumes = {
        "secret": {"secret": {"secretName": "words"}},
        "projected": {"projected": {"sources": [{"secret": {"name": "words"}}]}},
        "disk": {"emptyDir": {}},
        "memory": {"emptyDir": {"medium": "Memory"}},
        "claim": {"persistentVolumeClaim": {"claimName": name}},
    }
    script = f"for f in {' '.join(PLACES)}; do echo $volume > $f; done; echo $log; httpd -f -p 8080 -h /www"
    probe = {
        "httpGet": {"port": 8080, "httpHeaders": [{"name": "X-Key", "value": CANARIES["probe"]}]},
        "periodSeconds": 1,
    }
    return [
        item(
            "PersistentVolumeClaim",
            name,
            spec={"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}},
        ),
        harness.busybox_pod(
            name,
            script,
            {
                "image": IMAGE,
                "envFrom": [{"secretRef": {"name": "words"}}],
                "readinessProbe": probe,
                "lifecycle": {"postStart": {"exec": {"command": ["test", CANARIES["probe"]]}}},
                "volumeMounts": [
                    *({"name": v, "mountPath": f"/{v}"} for v in volumes),
                    {"name": "secret", "mountPath": "/one", "subPath": "secret"},
                ],
            },
            imagePullSecrets=[{"name": "login"}],
            volumes=[{"name": v, **source} for v, source in volumes.items()],
            **spec,
        ),
    ]


def start():
    library = ctypes.CDLL("libcrypt.so.1")
    library.crypt.restype = ctypes.c_char_p
    password = CANARIES["registry password"]
    (cluster.data / "registry.users").write_bytes(
        b"ali:" + library.crypt(password.encode(), b"$2y$04$" + b"a" * 22) + b"\n"
    )
    login = base64.b64encode(f"ali:{password}".encode()).decode()
    registry.headers["Authorization"] = "Basic " + login
    registry.push("team/app", "1", ["sh"])
    (PUBLIC / "disk").mkdir()
    (cluster.data / "storage").symlink_to(PUBLIC / "disk")
    (cluster.data / "audit.yaml").write_text("{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}")
    cluster.flags += [
        "--token",
        CANARIES["admin token"],
        "--log-level",
        "debug",
        "--audit-policy-file",
        str(cluster.data / "audit.yaml"),
        "--audit-log-path",
        str(PUBLIC / "audit.log"),
    ]
    cluster.with_admin_token(CANARIES["admin token"]).start()
    wait_for("the ServiceAccount", lambda: cluster.kubectl("get", "sa", "default", ok=False).returncode == 0)
    wrong = {"auths": {"127.0.0.1:5000": {"username": "nobody", "password": password}}}
    create(
        item("Secret", "words", stringData={name: CANARIES[name] for name in ("secret", "volume", "log")}),
        *(
            item(
                "Secret",
                name,
                type="kubernetes.io/dockerconfigjson",
                stringData={".dockerconfigjson": json.dumps(config)},
            )
            for name, config in (("login", {"auths": {"127.0.0.1:5000": {"auth": login}}}), ("wrong", wrong))
        ),
        *(document for name, spec in PODS.items() for document in pod(name, spec)),
        harness.busybox_pod(
            "refused", container={"image": IMAGE, "imagePullPolicy": "Always"}, imagePullSecrets=[{"name": "wrong"}]
        ),
    )
    cluster.kubectl("wait", "--for=condition=Ready", *(f"pod/{name}" for name in PODS), "--timeout=100s")


def use_features():
    for name in PODS:
        read = cluster.kubectl(
            "exec", name, "--", "cat", "/secret/secret", "/projected/secret", "/one", "/claim/file"
        ).stdout
        assert read == CANARIES["secret"] * 3 + CANARIES["volume"] + "\n", f"{name} cannot read its volumes: {read}"
        token = cluster.kubectl("exec", name, "--", "cat", "/var/run/secrets/kubernetes.io/serviceaccount/token").stdout
        CANARIES[f"token of {name}"] = token.split(".")[2]
        assert CANARIES["log"] in cluster.kubectl("logs", name).stdout, "the log is empty"
    CANARIES["join token"] = cluster.skiff_command("token", "create", "-d", str(cluster.data)).stdout.split()[0][-16:]
    secret = item("Secret", "auth", stringData={"auth": "ali:{PLAIN}" + CANARIES["secret"]})
    ingress = item(
        "Ingress",
        "web",
        "networking.k8s.io/v1",
        spec={"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}},
    )
    ingress["metadata"]["annotations"] = {
        "nginx.ingress.kubernetes.io/auth-type": "basic",
        "nginx.ingress.kubernetes.io/auth-secret": "auth",
    }
    create(secret, ingress, item("Secret", "deleted", stringData={"key": CANARIES["secret"]}))
    cluster.kubectl("delete", "secret", "deleted")
    cluster.skiff_command("snapshot", "save", str(PUBLIC / "copy.snapshot"), "-d", str(cluster.data))
    cluster.skiff_command("support", "-o", str(PUBLIC / "support.tar.gz"), "-d", str(cluster.data))
    wait_for("the failed pull", lambda: "Failed to pull" in cluster.kubectl("get", "events").stdout)


def use_a_rootless_cluster():
    developer.up("up", "--nodes", "2")
    listing = json.loads(
        developer.kubectl(
            "get", "secrets", "-n", "kube-system", "--field-selector=type=bootstrap.kubernetes.io/token", "-o", "json"
        )
    )
    CANARIES["local cluster's join token"] = base64.b64decode(listing["items"][0]["data"]["token-secret"]).decode()
    manifest = developer.home / "pod.json"
    manifest.write_text(
        json.dumps(
            {
                "apiVersion": "v1",
                "kind": "List",
                "items": [
                    item("Secret", "words", stringData={"secret": CANARIES["secret"]}),
                    item(
                        "Pod",
                        "reader",
                        spec={
                            "volumes": [{"name": "v", "secret": {"secretName": "words"}}],
                            "terminationGracePeriodSeconds": 0,
                            "containers": [
                                {
                                    "name": "c",
                                    "image": "skiff/demo",
                                    "volumeMounts": [{"name": "v", "mountPath": "/secret"}],
                                }
                            ],
                        },
                    ),
                ],
            }
        )
    )
    wait_for("the ServiceAccount", lambda: "default" in developer.kubectl("get", "sa"))
    developer.kubectl("create", "-f", manifest)
    developer.kubectl("wait", "--for=condition=Ready", "pod/reader", "--timeout=80s")


def files_below(*roots, newer=()):
    listing = subprocess.run(
        ["find", *roots, "-xdev", "-type", "f", *newer, "-size", "-64M", "-print0"], capture_output=True
    ).stdout
    return [os.fsdecode(name) for name in listing.split(b"\0") if name]


def changed_files():
    """Root lists them, so the stranger knows even the names that he cannot list."""
    mounts = [line.split()[1:3] for line in open("/proc/mounts")]
    roots = {
        point
        for point, kind in mounts
        if not point.startswith(("/proc", "/sys")) and "cgroup" not in kind and "fuse" not in kind
    }
    return files_below(*roots, newer=("-cnewer", PUBLIC / "began"))


def process_files():
    inside = [*PLACES, "/secret/secret", "/one"]
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        yield from (
            f"{process}/{name}" for name in ("cmdline", "environ", "mountinfo", *(f"root{path}" for path in inside))
        )
        try:
            yield from (f"{process}/fd/{fd}" for fd in os.listdir(process / "fd"))
        except OSError:
            pass


def canaries_by_file(paths):
    found = {}
    for path in paths:
        try:
            if stat.S_ISREG(os.stat(path).st_mode):
                with open(path, "rb") as file:
                    found[path] = sorted(found_in(file.read(64 << 20)))
        except OSError:
            pass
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


def another_local_user_finds_nothing():
    control = PUBLIC / "control"
    control.write_text(CANARIES["secret"])
    control.chmod(0o644)
    paths = [*changed_files(), *process_files()]
    for root, wanted in (
        (cluster.state, {"secret", "token of root"}),
        (cluster.data, {"volume"}),
        (PUBLIC / "disk", {"volume"}),
    ):
        present = {
            name for names in canaries_by_file(p for p in paths if p.startswith(str(root))).values() for name in names
        }
        assert wanted <= present, f"the search does not cover {wanted - present} in {root}"
    found = as_stranger(lambda: canaries_by_file(paths))
    assert found.pop(str(control), None), "the search does not work"
    assert not found, f"another user reads {json.dumps(found, indent=1)}"
    assert not as_stranger(lambda: os.access(PUBLIC / "support.tar.gz", os.R_OK)), "another user reads the support bundle"


def directories_of_an_older_version_are_closed():
    cluster.stop()
    subprocess.run(
        ["find", cluster.state, PUBLIC / "disk", "-maxdepth", "3", "-type", "d", "-exec", "chmod", "o+rx", "{}", "+"],
        check=True,
    )
    paths = files_below(f"{cluster.state}/volumes", PUBLIC / "disk")
    assert as_stranger(lambda: canaries_by_file(paths)), "the directories were not opened"
    cluster.start()
    wait_for("the repair", lambda: not as_stranger(lambda: canaries_by_file(paths)))


def get(path, token):
    context = ssl.create_default_context(cafile=cluster.data / "pki/ca.crt")
    connection = http.client.HTTPSConnection("127.0.0.1", 6443, timeout=60, context=context)
    try:
        connection.request("GET", path, headers={"Authorization": "Bearer " + token})
        return connection.getresponse().read()
    finally:
        connection.close()


def node_paths(*paths):
    name = cluster.json("get", "nodes")["items"][0]["metadata"]["name"]
    return [f"/api/v1/nodes/{name}/proxy/{path}" for path in paths]


def diagnostic_paths():
    return [
        "/api/v1/events",
        "/metrics",
        "/flagz",
        "/statusz",
        "/readyz?verbose",
        "/skiff/v1/status",
        "/skiff/v1/store",
        "/skiff/v1/snapshots",
        *node_paths(
            "metrics",
            "metrics/cadvisor",
            "metrics/resource",
            "metrics/probes",
            "stats/summary",
            "configz",
            "flagz",
            "images",
        ),
    ]


def diagnostics_have_none():
    texts = {path: get(path, CANARIES["admin token"]) for path in diagnostic_paths()}
    assert b"Failed to pull" in texts["/api/v1/events"], "the administrator's token does not work"
    texts.update(
        {
            "server log": cluster.log_file.read_bytes(),
            "audit log": (PUBLIC / "audit.log").read_bytes(),
            "local cluster's log": developer.tail(100_000).encode(),
            "support bundle": gzip.decompress((PUBLIC / "support.tar.gz").read_bytes()),
            "skiff status": cluster.skiff_command("status", "-d", str(cluster.data), ok=False).stdout.encode(),
        }
    )
    found = {place: names for place, text in texts.items() if (names := found_in(text))}
    assert not found, f"{found}"


def api_paths():
    """Every collection, object and readable subresource that discovery and the administrator know."""

    def admin(path):
        return json.loads(get(path, CANARIES["admin token"]))

    for base in [
        "/api/v1",
        *(f"/apis/{group['preferredVersion']['groupVersion']}" for group in admin("/apis")["groups"]),
    ]:
        resources = admin(base)["resources"]
        for resource in (r for r in resources if "list" in r["verbs"]):
            name = resource["name"]
            yield from (f"{base}{scope}/{name}" for scope in ("", "/namespaces/default", "/namespaces/other"))
            parts = [
                "",
                *(
                    r["name"].removeprefix(name)
                    for r in resources
                    if r["name"].startswith(name + "/") and "get" in r["verbs"]
                ),
            ]
            for meta in (one["metadata"] for one in admin(f"{base}/{name}").get("items", [])[:20]):
                scope = f"/namespaces/{meta['namespace']}" if "namespace" in meta else ""
                yield from (f"{base}{scope}/{name}/{meta['name']}{part}" for part in parts)


def another_tenant_finds_nothing():
    cluster.kubectl("create", "namespace", "other")
    cluster.kubectl("create", "serviceaccount", "-n", "other", "tenant")
    cluster.kubectl(
        "create", "rolebinding", "-n", "other", "tenant", "--clusterrole=admin", "--serviceaccount=other:tenant"
    )
    token = cluster.kubectl("create", "token", "-n", "other", "tenant").stdout.strip()
    wait_for("the tenant's rights", lambda: b"SecretList" in get("/api/v1/namespaces/other/secrets", token))
    paths = [
        *api_paths(),
        *diagnostic_paths(),
        "/skiff/v1/state",
        "/skiff/v1/snapshot",
        "/skiff/v1/token-proofs",
        *(f"/skiff/v1/history?resource=secrets{scope}" for scope in ("", "&namespace=default", "&namespace=other")),
        *node_paths("pods", "logs/pods/", "containerLogs/default/root/box"),
    ]
    assert {"/api/v1/namespaces/default/secrets/words", "/api/v1/namespaces/default/pods/root/log"} <= set(paths), "the paths are incomplete"
    found = {path: names for path in paths if (names := found_in(get(path, token)))}
    assert not found, f"another tenant reads {found}"


class Everything:
    tail = staticmethod(cluster.tail)

    @staticmethod
    def remove():
        registry.stop()
        developer.remove()
        cluster.remove()
        shutil.rmtree(PUBLIC)


registry = Registry(str(cluster.data), closed=True)
STEPS = [
    start,
    use_features,
    use_a_rootless_cluster,
    another_local_user_finds_nothing,
    diagnostics_have_none,
    another_tenant_finds_nothing,
    directories_of_an_older_version_are_closed,
]
raise SystemExit(harness.run_steps("canaries", STEPS, Everything))
