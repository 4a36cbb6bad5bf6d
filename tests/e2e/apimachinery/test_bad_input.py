"""Each user error must produce one clear line (or Status) and lose no acknowledged data."""
import os
import re

import pytest

from clusters import MAPS
from common import run, wait_for
from manifests import manifest
from nodes import Server

FLAGS = ["--disable", "kubelet,proxy"]
BODIES = {
    "brace": (b"{", 400),
    "nested": (b"[" * 200000, 400),
    "unfinished": (b'{"kind":"ConfigMap"', 400),
    "null": (b"null", 400),
    "string": (b'"text"', 400),
    "other kind": (manifest("Pod", "x"), 400),
    "number as name": (manifest("ConfigMap", 7), 400),
    "invalid name": (manifest("ConfigMap", "Not A Name"), 422),
    "existing name": (manifest("ConfigMap", "kept"), 409),
}


@pytest.fixture(scope="module")
def api_server():
    server = Server(*FLAGS).with_users().start()
    server.api.create(manifest("ConfigMap", "kept", data={"a": "b"}))
    return server


@pytest.fixture
def api(api_server):
    yield api_server.api.as_user("admin")
    assert api_server.api.text("/readyz") == "ok"
    assert api_server.api.get("configmap", "kept")["data"] == {"a": "b"}


@pytest.mark.parametrize(
    "flags, message",
    [
        ("--data-dri x", "did you mean --data-dir"),
        ("--https-port many", "--https-port"),
        ("--disable everything", "expected scheduler, controllers"),
        ("--config /no/such/file", "file not found"),
    ],
)
def test_a_wrong_flag_is_named(api_server, flags, message):
    assert message in api_server.refused(*flags.split())


def test_a_busy_port_is_named(api_server):
    line = Server(*FLAGS).refused()
    assert "in use" in line and "--https-port" in line


def test_the_data_directory_is_locked(api_server, api):
    assert re.search("another|in use|locked", api_server.refused("--https-port", "7443"))


@pytest.mark.parametrize("body, status", BODIES.values(), ids=BODIES)
def test_a_bad_body_gets_a_status(api, body, status):
    assert api.expect(status, "POST", MAPS, body)["kind"] == "Status"


@pytest.mark.parametrize("mebibytes, status", [(4, 413), (2, 422)])
def test_a_large_object_gets_a_status(api, mebibytes, status):
    assert api.post(MAPS, "x", status, data={"a": "x" * (mebibytes << 20)})["kind"] == "Status"


def test_an_unknown_field_is_refused_only_if_validation_is_strict(api):
    assert 'unknown field "colour"' in api.post(MAPS + "?fieldValidation=Strict", "red", 400, colour="red")["message"]
    api.post(MAPS + "?fieldValidation=Ignore", "red", colour="red")


def test_other_bad_requests_get_their_statuses(api):
    api.expect(415, "POST", MAPS, b"<a/>", {"Content-Type": "application/xml"})
    for token in None, "guess":
        api.as_user(token).expect(401, "GET", MAPS)
    api.expect(404, "GET", "/apis/none/v1/things")
    api.expect(409, "PUT", MAPS + "/kept", manifest("ConfigMap", "kept", metadata={"resourceVersion": "1"}))


@pytest.mark.parametrize("version", ["2", "1.1"])
def test_an_oversized_request_gets_413_in_each_http_version(api, version):
    curl = [
        "curl",
        "-sk",
        "--http" + version,
        "-H",
        "Authorization: Bearer admin",
        "-w",
        "\n%{http_version} %{http_code}",
    ]
    output = run(*curl, "--data-binary", "@-", api.url + "/api/v1/namespaces", input="x" * (4 << 20), ok=False).stdout
    assert output.endswith(f"\n{version} 413") and "Request entity too large" in output


def test_a_bad_archive_is_not_imported(api_server, tmp_path):
    (tmp_path / "bad.tar").write_bytes(os.urandom(100000))
    for file in tmp_path / "bad.tar", "/no/such/file":
        done = api_server.skiff("image", "import", file, ok=False)
        assert done.returncode == 1 and done.stderr.startswith("skiff image import:")


def test_a_damaged_database_is_named(api_server):
    api_server.stop()
    database = api_server.data / "state.db"
    good = database.read_bytes()
    database.write_bytes(os.urandom(4096) + good[4096:])
    assert api_server.start().api.get("configmap", "kept")["data"] == {"a": "b"}
    assert "state.db" in api_server.skiff("status", ok=False).stdout


def test_a_full_disk_loses_no_acknowledged_write():
    server = Server(*FLAGS, "--https-port", "7443")
    run("mount", "-t", "tmpfs", "-o", "size=12m", "none", server.data)
    api, acknowledged = server.start().api, set()

    def create(name):
        response = api.request("POST", MAPS, manifest("ConfigMap", name, data={"a": "x" * 50000}))
        if response.status == 201:
            acknowledged.add(name)
        return response

    assert create("first").status == 201
    free = os.statvfs(server.data)
    (server.data / "filler").write_bytes(b"x" * (free.f_bavail * free.f_bsize - (1 << 20)))
    for i in range(200):
        if (response := create(f"filling-{i}")).status != 201:
            break
    assert response.status == 503 and "disk is full" in response.text
    assert acknowledged <= set(api.names("configmaps"))
    assert "store" in api.request("GET", "/readyz?verbose").text
    (server.data / "filler").unlink()
    wait_for("writing again", lambda: create("again").status == 201)
    server.wait_until_ready().kill()
    server.start()
    assert acknowledged <= set(api.names("configmaps"))
