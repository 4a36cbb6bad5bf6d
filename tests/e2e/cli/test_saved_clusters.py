"""docs/guides/save-and-clone.md without root: a cluster with an operator, a webhook, an Ingress and PostgreSQL is saved,
cloned four times at once, damaged, reset, exported, and started by another user who has nothing but the file."""
import base64
import os
import pathlib
import shutil

import pytest

import garden
import images
import languages
import postgres_image
from api import is_ready
from common import run, wait_for
from local_clusters import LocalUser, fetch
from manifests import manifest
from x509 import openssl

COPIES = ["a", "b", "c", "d"]
APPLICATIONS = """
apiVersion: v1
kind: ServiceAccount
metadata: {name: gardener}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: gardener}
spec:
  selector: {matchLabels: {app: gardener}}
  template:
    metadata: {labels: {app: gardener}}
    spec:
      nodeName: node-1
      serviceAccountName: gardener
      containers:
      - name: operator
        image: local/postgres:1
        command: [/operator]
        env: [{name: PROBES, value: ":8081"}, {name: WEBHOOK_CERTIFICATES, value: /tls}]
        readinessProbe: {httpGet: {path: /readyz, port: 8081}, periodSeconds: 1}
        volumeMounts: [{name: tls, mountPath: /tls}]
      volumes: [{name: tls, secret: {secretName: webhook}}]
---
apiVersion: v1
kind: Service
metadata: {name: gardener}
spec: {selector: {app: gardener}, ports: [{port: 443, targetPort: 9443}]}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers:
  - name: web
    image: local/postgres:1
    command: [httpd, -f, -h, /site]
    readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 1}
    volumeMounts: [{name: site, mountPath: /site}]
  volumes: [{name: site, emptyDir: {}}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
"""
WEBHOOK = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: gardens}
webhooks:
- name: gardens.example.com
  admissionReviewVersions: [v1]
  sideEffects: None
  rules: [{apiGroups: [example.com], apiVersions: [v1], operations: [CREATE], resources: ["*"]}]
  clientConfig: {service: {namespace: default, name: gardener, path: /validate-example-com-v1-garden}, caBundle: %s}
"""


def plant(api, name, *plants):
    return api.request("POST", api.path("garden"), manifest("Garden", name, "example.com/v1", spec={"plants": plants}))


def sql(api, text):
    return api.exec("db-0", "psql", "-h", "/tmp", "-U", "postgres", "-Atc", text).stdout


def data_of(api):
    """The rows, and the password that the operator has made."""
    rows = sql(api, "select count(*), md5(string_agg(word, '' order by n)) from kept")
    return rows, api.get("secret", "back-password")["data"]["password"]


def check_cluster(user, name, data):
    """Does not wait for PostgreSQL or the webhook, because clone and reset have."""
    api = user.api(name)
    assert data_of(api) == data
    assert "weeds are not allowed" in plant(api, "wild", "weed").text
    assert api.names("garden") == ["back"]
    wait_for(f"the Ingress of {name}", lambda: fetch(user.port(name, "ingress:http")) == "saved")


def check_operator(api):
    assert plant(api, "front", "mint").status == 201
    api.wait_condition("garden", "front", "Planted")


def start_copies_at_once(user, command, data):
    for done in user.at_once(*(f"{command} {name}" for name in COPIES)):
        assert "3 pods are ready" in done.stdout
    for name in COPIES:
        check_cluster(user, name, data)


def prepare_seed(user):
    operator = pathlib.Path(languages.go("operator")[0]).read_bytes()
    postgres_image.make_image(user.home / "image.tar", images.layer(images.entry("operator", operator, mode=0o755)))
    user.skiff("up seed --nodes 2 --images ./image.tar")
    (user.home / "image.tar").unlink()
    api, key, certificate = user.api("seed"), user.home / "tls.key", user.home / "tls.crt"
    openssl(
        *"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=gardener".split(),
        *("-addext", "subjectAltName=DNS:gardener.default.svc", "-keyout", key, "-out", certificate),
    )
    files = {path.name: path.read_text() for path in (key, certificate)}
    api.create(manifest("Secret", "webhook", type="kubernetes.io/tls", stringData=files))
    database = postgres_image.DATABASE.replace(
        "      securityContext:", "      nodeSelector: {kubernetes.io/hostname: node-2}\n      securityContext:"
    )
    webhook = WEBHOOK % base64.b64encode(certificate.read_bytes()).decode()
    api.create(garden.DEFINITION, garden.ROLE, garden.BINDING, webhook, APPLICATIONS, database)
    api.wait_list("pod", lambda pods: sum(map(is_ready, pods)) == 3, seconds=120)
    wait_for("the webhook", lambda: plant(api, "back", "rose").status == 201)
    api.wait_condition("garden", "back", "Planted")
    sql(api, "create table kept as select n, md5(random()::text) word from generate_series(1, 10000) n")
    api.sh("web", "echo saved > /site/index.html")
    return api


def damage_each_copy_differently(user):
    api = user.api("a")
    sql(api, "drop table kept")
    check_operator(api)
    api.sh("web", "echo changed > /site/index.html")
    user.kubectl("--context skiff-b delete statefulset/db pvc/data-db-0 validatingwebhookconfiguration/gardens")
    user.kubectl("--context skiff-b delete secret/back-password node/node-2 ingress/web")
    user.skiff("stop c")
    shutil.rmtree(user.clusters / "c/node-2")
    (user.clusters / "c/node-1/state.db").write_text("not a database")
    user.skiff("pause d")
    for path in user.clusters.glob("d/node-2/storage/*/data/base/*/*"):
        path.write_bytes(b"")


def start_as_another_user(file, data):
    colleague = LocalUser(23002, 4_000_000)
    os.chown(file.rename(colleague.home / "seed.skiff"), colleague.uid, colleague.uid)
    assert run("ip", "route", "get", "192.0.2.1", ok=False).returncode != 0, "there is a network"
    colleague.skiff("clone seed.skiff ci", timeout=300)
    check_cluster(colleague, "ci", data)
    check_operator(colleague.api("ci"))
    (version,) = colleague.clusters.glob("ci/node-2/storage/*/data/PG_VERSION")
    assert version.stat().st_uid == colleague.subuid + postgres_image.USER - 1


@pytest.mark.full
@pytest.mark.time_limit(1500)
def test_a_cluster_is_saved_cloned_reset_and_handed_over():
    user = LocalUser(23001, 3_000_000)
    seed = prepare_seed(user)
    saved = data_of(seed)
    check_cluster(user, "seed", saved)
    user.skiff("save seed")
    sql(seed, "delete from kept where n > 10")
    changed = data_of(seed)

    start_copies_at_once(user, "clone seed", saved)
    assert len(list(user.clusters.glob("**/layers/*/operator"))) == 1, "the clusters do not share their images"
    damage_each_copy_differently(user)
    check_cluster(user, "seed", changed)

    user.skiff("export seed seed.skiff")
    user.skiff("down seed")
    start_copies_at_once(user, "reset", saved)
    check_operator(user.api("b"))
    user.skiff("down --all")
    user.skiff("cache prune")
    assert not user.clusters.exists()

    start_as_another_user(user.home / "seed.skiff", saved)
