"""docs/guides/save-and-clone.md without root: a cluster with an operator, a webhook, an Ingress and PostgreSQL is saved,
cloned four times at once, damaged, reset, exported, and started by another user who has nothing but the file."""
import base64
import http.client
import io
import json
import os
import pathlib
import shutil
import subprocess
import tarfile

import garden
import harness
import languages
import postgres_image
from harness import check, wait_for
from local_clusters import RootlessUser
from x509 import openssl

try:
    OPERATOR = pathlib.Path(languages.go("operator")[0])
except languages.Missing as why:
    harness.skip(str(why))
harness.fetch_kubectl()
postgres_image.fetch_postgres()
harness.enter_namespace()  # which has no network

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
developer = RootlessUser(23001, 3_000_000)
everyone = [developer]
expected = {}


def a_garden(name, *plants):
    return {"apiVersion": "example.com/v1", "kind": "Garden", "metadata": {"name": name}, "spec": {"plants": plants}}


def sql(cluster, text, user=developer):
    return user.on(cluster, "exec", "db-0", "--", "psql", "-h", "/tmp", "-U", "postgres", "-Atc", text).stdout


def rows(cluster, user=developer):
    return sql(cluster, "select count(*), md5(string_agg(word, '' order by n)) from kept", user)


def publish(cluster, text, user=developer):
    user.on(cluster, "exec", "web", "--", "sh", "-c", f"echo {text} > /site/index.html")


def page(cluster, user):
    listed = next(c for c in json.loads(user.up("ls", "-o", "json")) if c["name"] == cluster)
    for port in listed["ports"]:
        if port["name"] == "ingress:http":
            try:
                return harness.http_get("127.0.0.1", int(port["address"].split(":")[1]))[1].strip()
            except (OSError, http.client.HTTPException):
                pass
    return None


def is_as_saved(cluster, user=developer):
    """Does not wait for PostgreSQL or the webhook, because clone and reset have."""
    assert rows(cluster, user) == expected["rows"], f"{cluster} has other rows"
    refused = user.apply(cluster, a_garden("wild", "weed"), ok=False)
    assert "weeds are not allowed" in refused.stderr, f"the webhook of {cluster}: {refused.stderr}"
    gardens = user.on(cluster, "get", "gardens", "-o", "name").stdout.split()
    assert gardens == ["garden.example.com/back"], f"{cluster} has {gardens}"
    password = user.on(cluster, "get", "secret", "back-password", "-o", "jsonpath={.data.password}").stdout
    assert password == expected.setdefault("password", password), f"the operator of {cluster} made another password"
    wait_for(f"the Ingress of {cluster}", lambda: page(cluster, user) == "saved", 60)


def the_operator_works(cluster, user=developer):
    user.apply(cluster, a_garden("front", "mint"))
    user.on(cluster, "wait", "--for=condition=Planted", "garden/front", "--timeout=60s")


def all_succeed(*commands):
    for code, output in developer.at_once(*commands):
        assert code == 0 and "3 pods are ready" in output, output


def a_cluster_is_prepared():
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as tar:
        tar.add(OPERATOR, "operator")
    postgres_image.make_image(developer.home / "image.tar", layer.getvalue())
    developer.up("up", "seed", "--nodes", "2", "--images", "./image.tar")
    (developer.home / "image.tar").unlink()
    key, certificate = developer.home / "tls.key", developer.home / "tls.crt"
    openssl(
        *"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=gardener".split(),
        *("-addext", "subjectAltName=DNS:gardener.default.svc", "-keyout", key, "-out", certificate),
    )
    key.chmod(0o644)
    developer.on("seed", "create", "secret", "tls", "webhook", "--key", key, "--cert", certificate)
    database = postgres_image.DATABASE.replace(
        "      securityContext:", "      nodeSelector: {kubernetes.io/hostname: node-2}\n      securityContext:"
    )
    webhook = {
        "name": "gardens.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "rules": [{"apiGroups": ["example.com"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["*"]}],
        "clientConfig": {
            "service": {"namespace": "default", "name": "gardener", "path": "/validate-example-com-v1-garden"},
            "caBundle": base64.b64encode(certificate.read_bytes()).decode(),
        },
    }
    configuration = {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "gardens"},
        "webhooks": [webhook],
    }
    developer.apply("seed", garden.DEFINITION, garden.ROLE, garden.BINDING, configuration, APPLICATIONS, database)
    wait_for("the pods", lambda: len(developer.ready_pods("skiff-seed")) == 3, 120, pause=0.5)
    wait_for("the webhook", lambda: developer.apply("seed", a_garden("back", "rose"), ok=False).returncode == 0)
    developer.on("seed", "wait", "--for=condition=Planted", "garden/back", "--timeout=60s")
    sql("seed", "create table kept as select n, md5(random()::text) word from generate_series(1, 10000) n")
    expected["rows"] = rows("seed")
    publish("seed", "saved")
    is_as_saved("seed")


def it_is_saved_and_cloned_four_times_at_once():
    developer.up("save", "seed")
    sql("seed", "delete from kept where n > 10")  # the copies start from the save
    expected["original"] = rows("seed")
    all_succeed(*(f"clone seed {name}" for name in COPIES))
    for name in COPIES:
        is_as_saved(name)
    layers = developer.clusters.glob("*/node-1/images/layers/*/operator")
    assert len({path.stat().st_ino for path in layers}) == 1, "the clusters do not share their images"


def each_copy_is_damaged_differently():
    sql("a", "drop table kept")
    the_operator_works("a")
    publish("a", "changed")
    developer.on("b", "delete", "statefulset/db", "pvc/data-db-0", "validatingwebhookconfiguration/gardens")
    developer.on("b", "delete", "secret/back-password", "node/node-2", "ingress/web")
    developer.up("stop", "c")
    shutil.rmtree(developer.clusters / "c/node-2")
    (developer.clusters / "c/node-1/state.db").write_text("not a database")
    developer.up("pause", "d")
    for path in (developer.clusters / "d/node-2/storage").glob("*/data/base/*/*"):
        path.write_bytes(b"")
    assert rows("seed") == expected["original"] and page("seed", developer) == "saved", "the original has changed"


def all_are_reset_without_the_original():
    developer.up("export", "seed", "seed.skiff")
    developer.up("down", "seed")
    all_succeed(*(f"reset {name}" for name in COPIES))
    for name in COPIES:
        is_as_saved(name)
    the_operator_works("b")
    developer.up("down", "--all")
    assert not developer.clusters.exists(), "files are left"


def another_user_starts_from_the_file():
    colleague = RootlessUser(23002, 4_000_000)
    everyone.append(colleague)
    os.rename(developer.home / "seed.skiff", colleague.home / "seed.skiff")
    os.chown(colleague.home / "seed.skiff", colleague.uid, colleague.uid)
    assert subprocess.run(["ip", "route", "get", "192.0.2.1"], capture_output=True).returncode != 0, "there is a network"
    colleague.up("clone", "seed.skiff", "ci", seconds=300)
    is_as_saved("ci", colleague)
    the_operator_works("ci", colleague)
    (version,) = colleague.clusters.glob("ci/node-2/storage/*/data/PG_VERSION")
    assert version.stat().st_uid == colleague.first_subordinate + postgres_image.USER - 1, "the owner was not mapped"


class Everyone:
    def tail(self, lines):
        return everyone[-1].tail(lines)

    def remove(self):
        for user in everyone:
            user.remove()


STEPS = [
    a_cluster_is_prepared,
    it_is_saved_and_cloned_four_times_at_once,
    each_copy_is_damaged_differently,
    all_are_reset_without_the_original,
    another_user_starts_from_the_file,
]
raise SystemExit(harness.run_steps("saved clusters", STEPS, Everyone()))
