"""Every command merges the files of $KUBECONFIG as kubectl does."""
import base64
import json

import pytest
import yaml

import tools
from common import SKIFF, run

with_both = pytest.mark.parametrize("real", [False, True])


@pytest.fixture(autouse=True)
def files(api_server, tmp_path, monkeypatch):
    """The context, its cluster and its user are in three directories. The last file has entries that must lose."""
    own = yaml.safe_load(api_server.kubeconfig.read_text())
    cluster, user = own["clusters"][0]["cluster"], own["users"][0]["user"]
    contents = {
        "cluster": {"clusters": [{"name": "c", "cluster": cluster}], "current-context": ""},
        "context": {"contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}], "current-context": "x"},
        "user": {"users": [{"name": "u", "user": user}]},
        "last": {
            "clusters": [{"name": "c", "cluster": {"server": "https://127.0.0.1:1"}}],
            "users": [{"name": "u", "user": {"token": "wrong"}}, {"name": "other", "user": {**user, "as": "jane"}}],
            "contexts": [{"name": name, "context": {"cluster": "c", "user": "other"}} for name in "xy"],
            "current-context": "y",
        },
    }
    for name in contents:
        (tmp_path / name).mkdir()
    for name, entry, field in ("cluster", cluster, "certificate-authority"), ("user", user, "client-key"):
        (tmp_path / name / "pem").write_bytes(base64.b64decode(entry.pop(field + "-data")))
        entry[field] = "pem"
    files = {name: tmp_path / name / "config" for name in contents}
    for name, path in files.items():
        path.write_text(json.dumps(contents[name]))
    monkeypatch.setenv("KUBECONFIG", ":".join(map(str, [tmp_path / "missing", "", *files.values()])))
    monkeypatch.chdir(tmp_path)  # for the empty entry, kubectl creates a lock file here
    return files


def kubectl(real, line, **options):
    return run(*([tools.kubectl()] if real else [SKIFF, "kubectl"]), *line.split(), **options)


@pytest.mark.parametrize("line", ["history", "undo configmap a --dry-run", "status"])
def test_a_command_reaches_the_cluster(line):
    kubectl(False, "create configmap a")
    kubectl(False, "delete configmap a")
    run(SKIFF, *line.split())


def test_a_mistake_is_not_reported_as_a_missing_cluster(files):
    files["user"].write_text("users: [{name: u, user: {client-key: gone, client-certificate: gone}}]")
    assert "gone" in (error := run(SKIFF, "status", ok=False).stderr) and "no cluster is" not in error
    files["user"].write_text("users: {name: u}")
    assert "line 1" in (error := run(SKIFF, "status", ok=False).stderr) and "no cluster is" not in error
    assert "no cluster is configured" in run(SKIFF, "status", "--kubeconfig", "/dev/null", ok=False).stderr


@with_both
def test_the_first_entry_wins(real):
    assert kubectl(real, "config get-contexts -o name").stdout == "x\ny\n"
    assert kubectl(real, "get namespace default -o name").stdout == "namespace/default\n"


@with_both
def test_changes_go_to_the_file_of_the_entry_or_else_the_first(files, real):
    kubectl(real, "config set-context --current --namespace=shop")
    kubectl(real, "config use-context y")
    assert yaml.safe_load(files["context"].read_text())["contexts"][0]["context"]["namespace"] == "shop"
    assert yaml.safe_load(files["cluster"].read_text())["current-context"] == "y"


@with_both
def test_the_flag_names_one_file_that_must_exist(files, tmp_path, real):
    line = f"config current-context --kubeconfig {tmp_path}/a:b"
    assert kubectl(real, line, ok=False).stderr.startswith("error: ")
    files["last"].rename(tmp_path / "a:b")
    assert kubectl(real, line).stdout == "y\n"


@with_both
def test_a_malformed_file_is_an_error(files, real):
    files["last"].write_text("[")
    assert str(files["last"]) in kubectl(real, "get namespaces", ok=False).stderr


def test_impersonation_is_not_ignored():
    assert 'relies on "as"' in kubectl(False, "get namespaces --context y", ok=False).stderr


def test_a_context_may_be_that_of_this_machines_server(tmp_path, monkeypatch):
    (tmp_path / "kubeconfig").write_text("contexts: [{name: own, context: {cluster: c}}]")
    monkeypatch.delenv("KUBECONFIG")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("SKIFF_DATA_DIR", str(tmp_path))
    assert "own" in kubectl(False, "config get-contexts --context own").stdout
