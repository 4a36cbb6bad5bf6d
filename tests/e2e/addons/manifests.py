#!/usr/bin/env python3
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

# Prints the arguments, environment and values that a HelmChart job receives.
TELL = 'echo "args $0 $@"; echo "chart $CHART in $TARGET_NAMESPACE"; cat /config/*.yaml'


def config_map(name, value):
    return f"---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{a: '{value}'}}\n"


class Test:
    def __init__(self):
        self.cluster = Cluster()
        self.files = self.cluster.data / "manifests"

    def value(self, name):
        return self.cluster.kubectl("get", "configmap", name, "-o", "jsonpath={.data.a}", ok=False).stdout

    def files_are_applied_changed_and_pruned(self):
        self.files.mkdir()
        (self.files / "app.yaml").write_text(config_map("one", "1") + config_map("two", "2"))
        self.cluster.start()
        wait_for("both", lambda: self.value("one") == "1" and self.value("two") == "2")
        (self.files / "app.yaml").write_text(config_map("one", "new"))
        wait_for("the change", lambda: self.value("one") == "new" and self.value("two") == "")

    def a_replaced_object_is_not_pruned(self):
        (self.files / "other.yaml").write_text(config_map("replaced", "1"))
        wait_for("the object", lambda: self.value("replaced") == "1")
        self.cluster.kubectl("delete", "configmap", "replaced")
        # The data looks like an entry of managedFields.
        self.cluster.kubectl("create", "configmap", "replaced", "--from-literal=a=2", "--from-literal=manager=skiff-manifests")
        (self.files / "other.yaml").unlink()
        wait_for("pruning", lambda: "/other" not in self.cluster.kubectl("get", "addons", "-A", "-o", "name").stdout)
        check(self.value("replaced") == "2", "the user's ConfigMap was deleted")

    def what_goes_wrong_is_told(self):
        (self.files / "bad.yaml").write_text("apiVersion: v1\nkind: Service\nmetadata: {name: bad}\nspec: {ports: [{port: 99999}]}\n")

        def told():
            shown = self.cluster.skiff_command("status", "--data-dir", str(self.cluster.data)).stdout
            return "bad " in shown and "99999" in shown and shown
        shown = wait_for("the trouble", told)
        check("app " in shown, "both files are listed: " + shown)
        wait_for("an event", lambda: "ApplyManifestFailed" in self.cluster.kubectl("get", "events", "-n", "kube-system").stdout)

    def files_removed_while_the_server_is_away_are_noticed(self):
        self.cluster.stop()
        (self.files / "app.yaml").unlink()
        self.cluster.start()
        wait_for("the removal", lambda: self.value("one") == "")

    def a_helm_chart_gets_its_job(self):
        archive = self.cluster.data / "helm.tar"
        harness.docker_archive(archive, "example/helm:1", None, ["/bin/sh", "-c", TELL])
        self.cluster.image("import", str(archive))
        (self.files / "chart.yaml").write_text(CHART)
        wait_for("the chart", lambda: self.cluster.kubectl("get", "helmchart", "-n", "kube-system", "web", ok=False).returncode == 0)

        def said():
            return self.cluster.kubectl("logs", "-n", "kube-system", "job/helm-install-web", ok=False).stdout
        shown = wait_for("the job's words", lambda: "tag: one" in said() and said())
        check("chart web/web in shop" in shown, shown)

    def values_that_change_run_helm_again(self):
        config = CHART.split("spec:")[0].replace("HelmChart", "HelmChartConfig") + "spec: {valuesContent: 'extra: yes'}\n"
        self.cluster.kubectl("apply", "-f", "-", stdin=config)

        def said():
            return self.cluster.kubectl("logs", "-n", "kube-system", "job/helm-install-web", ok=False).stdout
        wait_for("new values", lambda: "extra: yes" in said())

    def a_chart_without_a_release_goes_at_once(self):
        (self.files / "chart.yaml").unlink()
        wait_for("no chart", lambda: "web" not in self.cluster.kubectl("get", "helmchart,job", "-A").stdout)

    def every_built_in_field_is_described(self):
        """Here, because the Addon CRD exists only once there is a manifest."""
        def get(path):
            return json.loads(self.cluster.kubectl("get", "--raw", path).stdout)

        expected = {"api/v1", "apis/gateway.networking.k8s.io/v1", "apis/gateway.networking.k8s.io/v1beta1",
                    "apis/helm.cattle.io/v1", "apis/k3s.cattle.io/v1"}
        wait_for("the built-in CRDs in /openapi/v3", lambda: expected <= get("/openapi/v3")["paths"].keys())
        missing = set()
        for entry in get("/openapi/v3")["paths"].values():
            for name, schema in get(entry["serverRelativeURL"]).get("components", {}).get("schemas", {}).items():
                if "x-kubernetes-group-version-kind" in schema and not schema.get("description"):
                    missing.add(name)
                missing.update(undescribed_fields(schema, name))
        check(not missing, f"{len(missing)} kinds and fields have no description: {sorted(missing)[:20]}")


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
    return harness.run_steps("manifests", [
        test.files_are_applied_changed_and_pruned, test.a_replaced_object_is_not_pruned, test.what_goes_wrong_is_told,
        test.files_removed_while_the_server_is_away_are_noticed, test.a_helm_chart_gets_its_job,
        test.values_that_change_run_helm_again, test.a_chart_without_a_release_goes_at_once,
        test.every_built_in_field_is_described], test.cluster)


sys.exit(main())
