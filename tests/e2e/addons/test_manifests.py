"""Auto-deploying manifests and k3s' HelmCharts, with a real kubectl."""
import json
import sys

import harness
from harness import Cluster, check, wait_for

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


class Test:
    def __init__(self):
        self.cluster = Cluster()
        self.files = self.cluster.data / "manifests"

    def value(self, name):
        return self.cluster.kubectl("get", "configmap", name, "-o", "jsonpath={.data.a}", ok=False).stdout

    def files_are_applied_and_changed(self):
        self.files.mkdir()
        (self.files / "app.yaml").write_text(config_map("one", "1") + config_map("two", "2"))
        self.cluster.start()
        wait_for("both", lambda: self.value("one") == "1" and self.value("two") == "2")
        (self.files / "app.yaml").write_text(config_map("one", "new"))
        wait_for("the change", lambda: "not deleted: ConfigMap default/two" in self.addons())
        assert self.value("one") == "new" and self.value("two") == "2", "an object was pruned unasked"

    def addons(self):
        return self.cluster.kubectl("get", "addons", "-A").stdout

    def a_file_that_is_being_replaced_deletes_nothing(self):
        file = self.files / "store.yaml"
        text = config_map("first", "1") + CLAIM
        file.write_text(text)
        wait_for("the claim", lambda: "data" in self.cluster.kubectl("get", "pvc").stdout)
        uid = self.cluster.json("get", "pvc", "data")["metadata"]["uid"]
        file.unlink()
        wait_for("the missing file", lambda: "the file is missing" in self.addons())
        file.write_text("")
        wait_for("the empty file", lambda: "defines no objects" in self.addons())
        with open(file, "w") as writer:
            print(config_map("first", "partial"), file=writer, flush=True)
            (self.files / "unrelated.txt").touch()
            wait_for("the open file", lambda: "open for writing" in self.addons())
            assert self.value("first") == "1", "a file was applied while it was being written"
            writer.seek(0)
            writer.truncate()
            writer.write(text)
        wait_for("the whole file", lambda: "False" not in self.addons())
        assert self.cluster.json("get", "pvc", "data")["metadata"]["uid"] == uid, "the claim was deleted"

    def an_object_that_was_terminating_is_applied_again(self):
        self.cluster.kubectl("patch", "configmap", "first", "-p", '{"metadata": {"finalizers": ["test.example/hold"]}}')
        self.cluster.kubectl("delete", "configmap", "first", "--wait=false")
        (self.files / "store.yaml").write_text(config_map("first", "2") + CLAIM)
        wait_for("the report", lambda: "is being deleted" in self.addons())
        self.cluster.kubectl("patch", "configmap", "first", "-p", '{"metadata": {"finalizers": null}}')
        wait_for("the object", lambda: self.value("first") == "2")

    def errors_are_reported(self):
        (self.files / "bad.yaml").write_text(
            "apiVersion: v1\nkind: Service\nmetadata: {name: bad}\nspec: {ports: [{port: 99999}]}\n"
        )

        def status_reports_error():
            output = self.cluster.skiff_command("status", "--data-dir", str(self.cluster.data)).stdout
            return "bad " in output and "99999" in output and output

        output = wait_for("the error in the status", status_reports_error)
        assert "app " in output, "both files are listed: " + output
        wait_for(
            "an event",
            lambda: "ApplyManifestFailed" in self.cluster.kubectl("get", "events", "-n", "kube-system").stdout,
        )

    def files_removed_while_the_server_is_down_are_noticed(self):
        self.cluster.stop()
        (self.files / "app.yaml").unlink()
        self.cluster.start()
        wait_for("the report", lambda: "the file is missing" in self.addons())
        assert self.value("one") == "new", "the objects of a missing file were deleted"

    def a_helm_chart_gets_its_job(self):
        archive = self.cluster.data / "helm.tar"
        harness.docker_archive(archive, "example/helm:1", None, ["/bin/sh", "-c", PRINT_INPUTS])
        self.cluster.image("import", str(archive))
        self.cluster.kubectl("-n", "kube-system", "create", "job", "helm-install-web", "--image=example/helm:1")
        (self.files / "chart.yaml").write_text(CHART)
        wait_for(
            "a conflict", lambda: "JobConflict" in self.cluster.kubectl("get", "events", "-n", "kube-system").stdout
        )
        self.cluster.kubectl("-n", "kube-system", "delete", "job", "helm-install-web")
        self.cluster.kubectl("-n", "kube-system", "label", "helmchart", "web", "retry=now")
        wait_for(
            "the chart",
            lambda: self.cluster.kubectl("get", "helmchart", "-n", "kube-system", "web", ok=False).returncode == 0,
        )

        def job_log():
            return self.cluster.kubectl("logs", "-n", "kube-system", "job/helm-install-web", ok=False).stdout

        output = wait_for("the Job's log", lambda: "tag: one" in (log := job_log()) and log)
        assert "chart web/web in shop" in output

    def values_that_change_run_helm_again(self):
        config = (
            CHART.split("spec:")[0].replace("HelmChart", "HelmChartConfig") + "spec: {valuesContent: 'extra: yes'}\n"
        )
        self.cluster.kubectl("apply", "-f", "-", stdin=config)

        def job_log():
            return self.cluster.kubectl("logs", "-n", "kube-system", "job/helm-install-web", ok=False).stdout

        wait_for("new values", lambda: "extra: yes" in job_log())

    def a_chart_without_a_release_is_deleted_at_once(self):
        (self.files / "chart.yaml").unlink()
        wait_for("the report", lambda: "not deleted: HelmChart kube-system/web" in self.addons())
        self.cluster.kubectl("-n", "kube-system", "delete", "helmchart", "web")
        wait_for("no chart", lambda: "web" not in self.cluster.kubectl("get", "helmchart,job", "-A").stdout)

    def every_built_in_field_is_described(self):
        """Here, because the Addon CRD exists only once there is a manifest."""

        def get(path):
            return json.loads(self.cluster.kubectl("get", "--raw", path).stdout)

        expected = {
            "api/v1",
            "apis/gateway.networking.k8s.io/v1",
            "apis/gateway.networking.k8s.io/v1beta1",
            "apis/helm.cattle.io/v1",
            "apis/k3s.cattle.io/v1",
        }
        wait_for("the built-in CRDs in /openapi/v3", lambda: expected <= get("/openapi/v3")["paths"].keys())
        missing = set()
        for entry in get("/openapi/v3")["paths"].values():
            for name, schema in get(entry["serverRelativeURL"]).get("components", {}).get("schemas", {}).items():
                if "x-kubernetes-group-version-kind" in schema and not schema.get("description"):
                    missing.add(name)
                missing.update(undescribed_fields(schema, name))
        assert not missing, f"{len(missing)} kinds and fields have no description: {sorted(missing)[:20]}"


def undescribed_fields(schema, path):
    for name, field in schema.get("properties", {}).items():
        if not field.get("description"):
            yield f"{path}.{name}"
        yield from undescribed_fields(field, f"{path}.{name}")
    for key in ("items", "additionalProperties"):
        if isinstance(schema.get(key), dict):
            yield from undescribed_fields(schema[key], path)


def main():
    harness.fetch_kubectl()
    harness.enter_namespace()
    test = Test()
    return harness.run_steps(
        "manifests",
        [
            test.files_are_applied_and_changed,
            test.a_file_that_is_being_replaced_deletes_nothing,
            test.an_object_that_was_terminating_is_applied_again,
            test.errors_are_reported,
            test.files_removed_while_the_server_is_down_are_noticed,
            test.a_helm_chart_gets_its_job,
            test.values_that_change_run_helm_again,
            test.a_chart_without_a_release_is_deleted_at_once,
            test.every_built_in_field_is_described,
        ],
        test.cluster,
    )


sys.exit(main())
