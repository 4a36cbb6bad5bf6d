"""Lays out the data directory of a k3s server, around a datastore that tests/upstream/k3s_record.py has recorded."""
import base64
import contextlib
import json
import pathlib
import sqlite3
import tarfile

from x509 import NEW_KEY, issue, openssl

RECORDINGS = pathlib.Path(__file__).with_name("k3s_recordings")
SERVER, AGENT = "box", "edge"
SERVER_VOLUME = "pvc-00000000-0000-4000-8000-000000000001"
AGENT_VOLUME = "pvc-00000000-0000-4000-8000-000000000002"
LOST_VOLUME = "pvc-00000000-0000-4000-8000-000000000003"


def encryption_config():
    def entry(resource, provider):
        secret = base64.b64encode(provider.encode().ljust(32, b".")).decode()
        keys = [{"name": "test", "secret": secret}]
        return {"resources": [resource], "providers": [{provider: {"keys": keys}}, {"identity": {}}]}

    return {
        "kind": "EncryptionConfiguration",
        "apiVersion": "apiserver.config.k8s.io/v1",
        "resources": [
            entry("secrets", "aescbc"),
            entry("configmaps", "secretbox"),
            entry("widgets.example.com", "aesgcm"),
        ],
    }


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def delete_object(database, key):
    with contextlib.closing(sqlite3.connect(database)) as kine, kine:
        kine.execute("delete from kine where name = ?", (f"/registry/{key}",))


def insert_object(database, key, document):
    """Adds it to kine's database, as JSON, which kube-apiserver reads too."""
    delete_object(database, key)
    with contextlib.closing(sqlite3.connect(database)) as kine, kine:
        insert = "insert into kine (name, created, deleted, prev_revision, value) values (?, 1, 0, 0, ?)"
        kine.execute(insert, (f"/registry/{key}", json.dumps(document).encode()))


def insert_node(database, name, number, arguments, version, labels=None):
    annotations = {"k3s.io/node-args": json.dumps(arguments.split())}
    uid = f"00000000-0000-4000-8000-{number:012}"
    metadata = {"name": name, "uid": uid, "creationTimestamp": "2026-01-01T00:00:00Z", "annotations": annotations}
    metadata["labels"] = labels or {}
    spec = {"podCIDR": f"10.42.{number}.0/24", "podCIDRs": [f"10.42.{number}.0/24"]}
    status = {"nodeInfo": {"kubeletVersion": version}}
    node = {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": spec, "status": status}
    insert_object(database, f"minions/{name}", node)


def make_agent(root, tls, name):
    (root / "agent").mkdir(parents=True)
    issue(tls / "client-ca", root / "agent/client-kubelet", f"/O=system:nodes/CN=system:node:{name}")


def make_server(root, recording):
    """Returns what kube-apiserver had answered: {"objects": {PATH: [...]}, "tokens": [...], "key": PEM}."""
    with tarfile.open(RECORDINGS / f"{recording}.tar.xz") as tar:
        tar.extractall(root / "server/db")
    answers = root / "server/db/answers.json"
    recorded = json.loads(answers.read_text())
    answers.unlink()
    tls = root / "server/tls"
    tls.mkdir()
    for name in ("server-ca", "client-ca"):
        files = ["-keyout", tls / f"{name}.key", "-out", tls / f"{name}.crt"]
        openssl("req", "-x509", *NEW_KEY, "-days", "3650", "-subj", f"/CN=k3s-{name}@1700000000", *files)
    # As after a rotation, so that the recording needs no private key.
    write(tls / "service.key", openssl("genrsa", "-traditional", "2048") + recorded["key"])
    issue(tls / "client-ca", tls / "client-admin", "/O=system:masters/CN=system:admin")
    write(root / "server/cred/encryption-config.json", json.dumps(encryption_config()))
    make_agent(root, tls, SERVER)
    for file in (root / "server/db").iterdir():  # k3s writes its datastore last
        file.touch()
    return recorded
