"""Auto-deploying manifests and k3s' HelmCharts."""
import json

import pytest

from api import ALL
from common import wait_for
from manifests import manifest
from nodes import Server

BEFORE_POLL = 30  # seconds; the fallback for inotify, and HelmCharts, poll once a minute
CHART = """
apiVersion: helm.cattle.io/v1
kind: HelmChart
metadata: {name: web, namespace: kube-system}
spec:
  chart: web
  repo: https://charts.example
  targetNamespace: shop
  jobImage: example/helm:1
  podSecurityContext: {runAsUser: 1000}
  set: {replicas: 2}
  valuesContent: |
    image: {tag: one}
"""

CLAIM = """---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""

# Prints the arguments, environment and values that a HelmChart job receives.
PRINT_INPUTS = 'echo "args $0 $@"; echo "chart $CHART in $TARGET_NAMESPACE"; cat /config/*.yaml'


def config_map(name, value):
    return f"---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{a: '{value}'}}\n"


@pytest.fixture(scope="module")
def server():
    server = Server()
    (server.data / "manifests").mkdir()
    (server.data / "manifests/app.yaml").write_text(config_map("one", "1") + config_map("two", "2"))
    return server.start_node()


@pytest.fixture
def api(server):
    return server.api


@pytest.fixture
def files(server):
    return server.data / "manifests"


def value(api, name):
    return api.get("configmap", name)["data"]["a"]


def wait_for_value(api, name, wanted):
    api.wait("configmap", name, lambda one: one["data"]["a"] == wanted)


def wait_for_report(api, name, text):
    """Waits for a text in the row that `kubectl get addons` shows."""
    path, table = api.path("addon", name, "kube-system"), {"Accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}
    wait_for(text, lambda: text in str(api.expect(200, "GET", path, headers=table)["rows"][0]["cells"]), BEFORE_POLL)


def test_files_are_applied_and_changed_without_pruning(api, files):
    wait_for_value(api, "one", "1")
    wait_for_value(api, "two", "2")
    (files / "app.yaml").write_text(config_map("one", "new"))
    wait_for_report(api, "app", "not deleted: ConfigMap default/two")
    assert (value(api, "one"), value(api, "two")) == ("new", "2")


def test_a_custom_object_may_have_empty_fields(api, files):
    config = manifest("HelmChartConfig", "blank", "helm.cattle.io/v1", spec={"valuesContent": None})
    (files / "blank.json").write_text(json.dumps(config))
    assert "valuesContent" not in api.wait("helmchartconfig", "blank", seconds=BEFORE_POLL)["spec"]


def test_a_file_that_is_being_replaced_deletes_nothing(api, files):
    file, text = files / "store.yaml", config_map("first", "1") + CLAIM
    file.write_text(text)
    uid = api.wait("pvc", "data", seconds=BEFORE_POLL)["metadata"]["uid"]
    file.unlink()
    wait_for_report(api, "store", "the file is missing")
    file.write_text("")
    wait_for_report(api, "store", "defines no objects")
    with open(file, "w") as writer:
        print(config_map("first", "partial"), file=writer, flush=True)
        (files / "unrelated.txt").touch()
        wait_for_report(api, "store", "open for writing")
        assert value(api, "first") == "1"
        writer.seek(0)
        writer.truncate()
        writer.write(text)
    wait_for_report(api, "store", "True")
    assert api.get("pvc", "data")["metadata"]["uid"] == uid


def test_an_object_that_was_terminating_is_applied_again(api, files):
    (files / "held.yaml").write_text(config_map("held", "1"))
    uid = api.wait("configmap", "held")["metadata"]["uid"]
    api.patch("configmap", "held", {"metadata": {"finalizers": ["test.example/hold"]}})
    api.delete("configmap", "held", wait=False)
    (files / "held.yaml").write_text(config_map("held", "2"))
    wait_for_report(api, "held", "is being deleted")
    api.patch("configmap", "held", {"metadata": {"finalizers": None}})
    api.wait("configmap", "held", lambda one: one["metadata"]["uid"] != uid, seconds=BEFORE_POLL)
    assert value(api, "held") == "2"


def test_errors_are_reported(server, api, files):
    (files / "bad.yaml").write_text(
        "apiVersion: v1\nkind: Service\nmetadata: {name: bad}\nspec: {ports: [{port: 99999}]}\n"
    )
    api.wait_event("bad", "ApplyManifestFailed", namespace="kube-system")
    output = wait_for("the error in the status", lambda: "99999" in (text := server.skiff("status").stdout) and text)
    assert "bad " in output and "app " in output


def test_a_file_removed_while_the_server_is_down_is_noticed(server, api, files):
    (files / "removed.yaml").write_text(config_map("kept", "1"))
    wait_for_report(api, "removed", "True")
    server.stop()
    (files / "removed.yaml").unlink()
    server.start()
    wait_for_report(api, "removed", "the file is missing")
    assert value(api, "kept") == "1"


def wait_for_job_log(api, text):
    def log():
        pods = api.names("pod", labelSelector="job-name=helm-install-web")
        return "".join(api.request("GET", api.path("pod", pod, subresource="log")).text for pod in pods)

    return wait_for(text, lambda: text in (output := log()) and output, BEFORE_POLL)


def test_a_helm_chart_is_installed_reconfigured_and_deleted(server, files):
    api = server.api.in_namespace("kube-system")
    image = server.load(name="example/helm:1", command=None, entrypoint=["/bin/sh", "-c", PRINT_INPUTS])
    pod = {"restartPolicy": "Never", "containers": [{"name": "main", "image": image}]}
    api.create(manifest("Job", "helm-install-web", "batch/v1", spec={"template": {"spec": pod}}))
    (files / "chart.yaml").write_text(CHART)
    api.wait_event("web", "JobConflict")
    api.delete("job", "helm-install-web")
    api.patch("helmchart", "web", {"metadata": {"labels": {"retry": "now"}}})
    assert "chart web/web in shop" in wait_for_job_log(api, "tag: one")

    api.create(manifest("HelmChartConfig", "web", "helm.cattle.io/v1", spec={"valuesContent": "extra: yes"}))
    wait_for_job_log(api, "extra: yes")

    (files / "chart.yaml").unlink()
    wait_for_report(api, "chart", "not deleted: HelmChart kube-system/web")
    api.delete("helmchart", "web")  # at once, because it has no release
    api.wait_list("job", lambda jobs: not jobs, ALL)


def test_a_helm_chart_stays_until_its_release_is_gone(server):
    """k3s' image succeeds even if `helm uninstall` fails."""
    api = server.api.in_namespace("kube-system")
    spec = {
        "chart": "held",
        "jobImage": server.load(command=None, entrypoint=["true"]),
        "podSecurityContext": {"runAsUser": 1000},
    }
    api.create(manifest("Secret", "release", metadata={"labels": {"owner": "helm", "name": "held"}}))
    wait_for("the kind", lambda: api.request("GET", "/apis/helm.cattle.io/v1/helmcharts").status == 200)
    api.create(manifest("HelmChart", "held", "helm.cattle.io/v1", spec=spec))
    api.wait("job", "helm-install-held")
    api.delete("helmchart", "held", wait=False)
    api.wait_event("held", "UninstallFailed")
    first = api.get("job", "helm-delete-held")
    assert first["spec"]["ttlSecondsAfterFinished"] > 0
    api.patch("job", "helm-delete-held", {"spec": {"ttlSecondsAfterFinished": 0}})
    api.wait("job", "helm-delete-held", lambda job: job["metadata"]["uid"] != first["metadata"]["uid"])
    api.wait_condition("job", "helm-delete-held", "Complete")
    api.delete("secret", "release")
    api.delete("job", "helm-delete-held", wait=False, propagationPolicy="Background")
    api.wait_gone("helmchart", "held")


def undescribed_fields(schema, path):
    for name, field in schema.get("properties", {}).items():
        if not field.get("description"):
            yield f"{path}.{name}"
        yield from undescribed_fields(field, f"{path}.{name}")
    for key in ("items", "additionalProperties"):
        if isinstance(schema.get(key), dict):
            yield from undescribed_fields(schema[key], path)


def test_every_built_in_field_is_described(api):
    """Here, because the Addon CRD exists only once there is a manifest."""

    def get(path):
        return api.expect(200, "GET", path)

    groups = (
        "gateway.networking.k8s.io/v1",
        "gateway.networking.k8s.io/v1beta1",
        "helm.cattle.io/v1",
        "k3s.cattle.io/v1",
    )
    expected = {"api/v1", *(f"apis/{group}" for group in groups)}
    wait_for("the built-in CRDs in /openapi/v3", lambda: expected <= get("/openapi/v3")["paths"].keys())
    for entry in get("/openapi/v3")["paths"].values():
        for name, schema in get(entry["serverRelativeURL"]).get("components", {}).get("schemas", {}).items():
            assert schema.get("description") or "x-kubernetes-group-version-kind" not in schema, name
            assert not list(undescribed_fields(schema, name))


def test_a_failure_does_not_quote_the_values_of_a_secret(server, api, files):
    (files / "pin.yaml").write_text("apiVersion: v1\nkind: Secret\nmetadata: {name: pin}\nstringData: {a: 918273645}")
    wait_for_report(api, "pin", ".stringData.a: expected string")
    assert "918273645" not in json.dumps(api.get("addon", "pin", "kube-system")) + server.log()
    (files / "pin.yaml").unlink()
