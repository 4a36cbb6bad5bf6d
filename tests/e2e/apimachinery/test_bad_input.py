"""Each user error must produce one clear line (or Status) and lose no acknowledged data."""
import http.client
import json
import os
import ssl
import subprocess
import sys

import harness
from harness import Cluster, check

harness.fetch_kubectl()
harness.enter_namespace()
TOKEN = "test-token"
cluster = Cluster(flags=["--disable", "kubelet,proxy"]).with_admin_token(TOKEN)


def refused(*flags, data=None):
    """Expects `skiff server FLAGS` to fail, and returns the error line."""
    done = subprocess.run(
        [cluster.skiff, "server", "--data-dir", str(data or cluster.data)] + list(flags),
        capture_output=True,
        text=True,
        timeout=30,
    )
    assert done.returncode == 1, f"{flags}: exit code {done.returncode}"
    lines = [line for line in done.stderr.splitlines() if line.startswith("skiff:")]
    assert len(lines) == 1, f"{flags}: not one line: {done.stderr}"
    return lines[0]


def request(method, path, body=None, kind="application/json", token=TOKEN, port=6443):
    connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=20, context=ssl._create_unverified_context())
    headers = {"Content-Type": kind}
    if token:
        headers["Authorization"] = "Bearer " + token
    connection.request(method, path, body, headers)
    response = connection.getresponse()
    return response.status, response.read().decode(errors="replace")


def start():
    cluster.start()
    cluster.kubectl("create", "configmap", "kept", "--from-literal=a=b")


def wrong_flags():
    assert "did you mean --data-dir" in refused("--data-dri", "x"), "misspelt flag"
    assert "--https-port" in refused("--https-port", "many"), "not a number"
    assert "unknown component" in refused("--disable", "everything"), "component"
    assert "file not found" in refused("--config", "/no/such/file"), "config"


def busy_port_and_locked_data():
    other = str(cluster.data) + "-other"
    line = refused("--disable", "kubelet,proxy", data=other)
    assert "in use" in line and "--https-port" in line, line
    subprocess.run(["rm", "-rf", other], check=True)
    line = refused("--https-port", "7443", "--disable", "kubelet,proxy")
    assert "another" in line or "in use" in line or "locked" in line, line


def bad_bodies():
    maps = "/api/v1/namespaces/default/configmaps"
    rows = [
        ("{", 400),
        ("[" * 200000, 400),
        ('{"kind":"ConfigMap"', 400),
        ("null", 400),
        ('"text"', 400),
        ('{"apiVersion":"v1","kind":"Pod","metadata":{"name":"x"}}', 400),
        ('{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":7}}', 400),
        ('{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"Not A Name"}}', 422),
        ('{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"kept"}}', 409),
        ('{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"x"},"data":{"a":"' + "x" * (4 << 20) + '"}}', 413),
        ('{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"x"},"data":{"a":"' + "x" * (2 << 20) + '"}}', 422),
    ]
    for body, expected in rows:
        status, text = request("POST", maps, body)
        assert status == expected and '"kind":"Status"' in text, f"{body[:60]}: {status}, not {expected}: {text[:200]}"
    strict = '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"x"},"colour":"red"}'
    status, text = request("POST", maps + "?fieldValidation=Strict", strict)
    assert status == 400 and 'unknown field \\"colour\\"' in text, f"strict: {status} {text}"
    assert request("POST", maps + "?fieldValidation=Ignore", strict)[0] == 201, "ignore"
    assert request("POST", maps, "<a/>", "application/xml")[0] == 415, "xml"
    assert request("GET", maps, token=None)[0] == 401 and request("GET", maps, token="guess")[0] == 401, "an unauthenticated request was accepted"
    assert request("GET", "/apis/none/v1/things")[0] == 404, "unknown group"
    stale = '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"kept","resourceVersion":"1"}}'
    assert request("PUT", maps + "/kept", stale)[0] == 409, "stale"
    assert request("GET", "/readyz")[1] == "ok", "the server is still there"


def both_versions_of_http():
    """An oversized request gets status 413 over both HTTP versions."""
    body = cluster.data / "body"
    body.write_bytes(b"x" * (4 << 20))
    for flag, version in (("--http2", "2"), ("--http1.1", "1.1")):
        done = subprocess.run(
            [
                "curl",
                "-sk",
                flag,
                "-H",
                f"Authorization: Bearer {TOKEN}",
                "--data-binary",
                f"@{body}",
                "-w",
                "\n%{http_version} %{http_code}",
                "https://127.0.0.1:6443/api/v1/namespaces",
            ],
            capture_output=True,
            text=True,
            timeout=60,
        )
        assert done.stdout.endswith(f"\n{version} 413"), f"{flag}: {done.stdout[-300:]} {done.stderr}"
        assert "Request entity too large" in done.stdout, done.stdout[-300:]


def bad_archives():
    path = cluster.data / "bad.tar"
    path.write_bytes(os.urandom(100000))
    for file in (str(path), "/no/such/file"):
        done = cluster.image("import", file, ok=False)
        assert done.returncode == 1 and done.stderr.startswith("skiff image import:"), done.stderr


def damaged_database():
    cluster.stop()
    database = cluster.data / "state.db"
    good = database.read_bytes()
    database.write_bytes(os.urandom(4096) + good[4096:])
    line = refused("--disable", "kubelet,proxy")
    assert "state.db" in line
    database.write_bytes(good)
    cluster.start()
    assert cluster.json("get", "configmap", "kept")["data"] == {"a": "b"}, "what was acknowledged is there"


def full_disk():
    small = Cluster(flags=["--disable", "kubelet,proxy", "--https-port", "7443"]).with_admin_token(TOKEN)
    disk = small.data / "disk"
    disk.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=12m", "none", str(disk)]).returncode != 0:
        harness.skip_case("a small file system cannot be mounted here")
        return
    home, small.data, small.kubeconfig = small.data, disk, disk / "kubeconfig"
    maps = "/api/v1/namespaces/default/configmaps"
    kept = []

    def create(name, size=50000):
        body = json.dumps(
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"a": "x" * size}}
        )
        status, text = request("POST", maps, body, port=7443)
        if status == 201:
            kept.append(name)
        return status, text

    def all_objects_exist():
        names = {item["metadata"]["name"] for item in json.loads(request("GET", maps, port=7443)[1])["items"]}
        return set(kept) <= names

    try:
        small.start()
        assert create("first")[0] == 201, "room at first"
        free = os.statvfs(disk)
        (disk / "filler").write_bytes(b"x" * (free.f_bavail * free.f_bsize - (1 << 20)))
        for i in range(200):
            status, text = create(f"filling-{i}")
            if status != 201:
                break
        assert status == 503 and "disk is full" in text, f"{status} {text[:300]}"
        assert all_objects_exist(), "reads go on, and show all that was acknowledged"
        assert "store" in request("GET", "/readyz?verbose", port=7443)[1], "readiness says so"
        (disk / "filler").unlink()
        harness.wait_for("writing again", lambda: create(f"again-{len(kept)}")[0] == 201)
        harness.wait_for("readiness", lambda: request("GET", "/readyz", port=7443)[1] == "ok")
        small.kill()
        small.start()
        assert all_objects_exist(), "after a kill and a restart too"
    finally:
        small.remove()
        subprocess.run(["rm", "-rf", str(home)], check=True)


sys.exit(
    harness.run_steps(
        "bad input",
        [
            start,
            wrong_flags,
            busy_port_and_locked_data,
            bad_bodies,
            both_versions_of_http,
            bad_archives,
            damaged_database,
            full_disk,
        ],
        cluster,
    )
)
