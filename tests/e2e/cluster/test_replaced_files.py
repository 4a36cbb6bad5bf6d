"""People edit a node's files, and put back older ones or another cluster's. skiff reverts no edit, and loses no version
that has worked. test_damaged_files.py has the damage."""
import os
import re
import shutil

import pytest

from clusters import wait_for_status
from common import text_of, wait_for
from manifests import manifest
from nodes import API_ONLY, Server
from x509 import new_certificate, openssl

pytestmark = pytest.mark.isolated


@pytest.fixture
def server():
    server = Server(*API_ONLY, name="node").start()
    server.api.create(manifest("Secret", "kept", stringData={"a": "b"}))
    return server.restart()  # the stop has copied all files


def replaced(server, name):
    return {path.read_text(): path for path in server.data.glob(f"pki/.damaged/{name}.replaced.*")}


def new_key():
    return openssl("ecparam", "-name", "prime256v1", "-genkey", "-noout")


def rotate_root_key(server):
    server.skiff("encryption", "rotate-root")
    wait_for("the rotation", lambda: "no longer needed" in server.skiff("encryption", "status").stdout)


def edit(path, old, new):
    """The time of the file says nothing about who has changed it."""
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))
    os.utime(path, (1, 1))


def test_edits_of_the_kubeconfig_outlast_checks_and_new_credentials(server):
    edit(server.kubeconfig, "    cluster: skiff\n", "    cluster: skiff\n    namespace: team-b\n")
    server.restart()
    edit(server.kubeconfig, "team-b", "team-c")
    edit(server.kubeconfig, "//127.0.0.1:", "//localhost:")
    server.stop()
    before = server.kubeconfig.read_text()
    for path in server.data.glob("pki/admin.*"):
        path.unlink()
    after = text_of(server.start().kubeconfig)
    assert "team-c" in before and "team-c" in after and "//localhost:" in after and after != before
    assert not (server.data / "damaged").exists()


def test_commands_for_the_data_directory_ignore_a_context_of_another_cluster(server):
    other = "- name: other\n  context: {cluster: other, user: skiff-admin}\ncurrent-context: other\n"
    edit(server.kubeconfig, "current-context: skiff\n", other)
    edit(server.kubeconfig, "users:\n", "- name: other\n  cluster: {server: 'https://127.0.0.1:1'}\nusers:\n")
    server.stop()
    server.begin()
    wait_for("the third start", lambda: server.log().count("skiff is ready") == 3)
    assert "current-context: other" in text_of(server.kubeconfig)
    assert "in use" in server.skiff("encryption", "status").stdout


@pytest.mark.parametrize("state", ["running", "running, with its copy", "stopped", "stopped, of another cluster"])
def test_root_keys_in_use_come_back(server, state):
    keys, copy = server.data / "pki/encryption.keys", server.data / "pki/.copies/encryption.keys"
    wrong, old_copy = keys.read_text(), copy.read_text()
    rotate_root_key(server)
    good = keys.read_text()
    if "stopped" in state:
        server.stop()
    if "another" in state:
        wrong = openssl("rand", "-base64", "32")
    keys.write_text(wrong)
    if "copy" in state:
        copy.write_text(old_copy)
    server.restart()  # a stop checks too
    assert server.api.get("secret", "kept")["data"] == {"a": "Yg=="}
    assert keys.read_text() == good and copy.read_text().endswith(good)
    assert (server.data / "pki/.damaged/pki-encryption.keys.1").read_text() == wrong
    wait_for_status(server, r"had lost the root key \w+, which is in use")
    assert server.skiff("encryption", "status").stdout.count("\n  ") == 2


def test_a_retired_root_key_can_be_removed(server):
    keys = server.data / "pki/encryption.keys"
    retired = keys.read_text().splitlines(keepends=True)[-1]
    rotate_root_key(server)
    both = text_of(keys)
    edit(keys, retired, "")
    server.restart()
    assert retired not in keys.read_text() and both in replaced(server, "pki-encryption.keys")


def test_generated_root_keys_that_the_supplied_ones_lack_are_kept(server):
    keys = server.data / "pki/encryption.keys"
    retired = keys.read_text().splitlines(keepends=True)[-1]
    rotate_root_key(server)
    server.stop()
    (current,) = (line for line in keys.read_text().splitlines(keepends=True) if line[0] != "#" and line != retired)
    server.flags += ["--encryption-keys", server.write("keys", current)]
    keys.unlink()
    server.start().restart()
    wait_for_status(server, "older snapshots may need")
    assert list(replaced(server, "pki-former-root-keys")) == [retired]
    assert not [path for path in server.data.glob("pki/**/*") if path.is_file() and current in path.read_text()]


def test_a_half_done_rotation_is_neither_reverted_nor_copied(server):
    pki, new = server.data / "pki", new_certificate(server.files / "new", "/CN=new")
    old = text_of(pki / "ca.key")
    shutil.copy(f"{new}.key", pki / "ca.key")
    server.stop()
    refusal = server.refused()
    assert "salvage" not in refusal and "repair-a-key-by-hand" in refusal
    named = re.search(r"the last pki/ca.key that worked is kept as ([^\s;]+)", refusal)
    assert text_of(pki / "ca.key") == text_of(f"{new}.key") and text_of(pki / ".copies/ca.key").endswith(old)
    assert named and named[1] == str(replaced(server, "pki-ca.key")[old])
    shutil.copy(f"{new}.crt", pki / "ca.crt")
    server.start()
    assert text_of(pki / ".copies/ca.key").endswith(text_of(f"{new}.key")) and old in replaced(server, "pki-ca.key")


def test_a_start_keeps_and_reports_what_it_replaces(server):
    pki, own = server.data / "pki", new_certificate(server.files / "own", "/CN=own")
    server.stop()
    account_key, front_proxy_key = text_of(pki / "service-account.key"), new_key()
    (pki / "service-account.key").write_text(new_key())
    (pki / "front-proxy-ca.key").write_text(front_proxy_key)
    for suffix in "crt", "key":
        shutil.copy(f"{own}.{suffix}", pki / f"server.{suffix}")
    server.start()
    assert text_of(f"{own}.key") in replaced(server, "pki-server.key")
    assert front_proxy_key in replaced(server, "pki-front-proxy-ca.key")
    kept = replaced(server, "pki-service-account.key")[account_key]
    output = wait_for_status(server, "replaced pki/server.key", "replaced pki/front-proxy-ca.key", f"kept as {kept}")
    assert "may be failing" not in output
    assert not [path for path in pki.glob(".damaged/*") if path.stat().st_mode & 0o077]


@pytest.mark.full
def test_removing_the_kept_version_ends_the_warning(server):
    (server.data / "pki/service-account.key").write_text(new_key())
    wait_for_status(server.restart(), "service-account.key was edited or replaced")
    for path in replaced(server, "pki-service-account.key").values():
        path.unlink()
    wait_for("the end of the warning", lambda: "or replaced" not in server.skiff("status").stdout, pause=1)
