"""An operator made with controller-runtime (clients/go/operator) runs against the server: its custom resource, finalizer,
status, conditions, events, and the objects it owns and watches, also across a `skiff undo`."""
import json
import os
import signal
import subprocess
import sys

import harness
import languages
from garden import BINDING, DEFINITION, ROLE
from harness import Cluster, check, http_get, wait_for

PROBES = 8081


class Operator:
    """The process, with a service account of its own, as in a cluster."""

    def __init__(self, cluster, command):
        self.cluster = cluster
        self.command = command
        self.log = cluster.data / "operator.log"
        self.process = None

    def start(self):
        token = self.cluster.kubectl("create", "token", "gardener").stdout.strip()
        config = self.cluster.json("config", "view", "--raw")
        config["users"][0]["user"] = {"token": token}
        kubeconfig = self.cluster.data / "operator.kubeconfig"
        kubeconfig.write_text(json.dumps(config))
        env = dict(os.environ, KUBECONFIG=str(kubeconfig), PROBES=f"127.0.0.1:{PROBES}")
        self.process = subprocess.Popen(self.command, env=env, stdout=open(self.log, "ab"), stderr=subprocess.STDOUT)

        def ready():
            assert self.process.poll() is None, "the operator ended: " + self.log.read_text()[-2000:]
            try:
                return http_get("127.0.0.1", PROBES, "/readyz")[0] == 200
            except OSError:
                return False

        wait_for("the operator", ready)

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(30) == 0, "the operator did not end well: " + self.log.read_text()[-2000:]


def main():
    try:
        command = languages.go("operator")
    except languages.Missing as why:
        harness.skip(str(why))
    harness.fetch_kubectl()
    harness.enter_namespace()
    cluster = Cluster(flags=["--disable", "kubelet,network,proxy"])
    operator = Operator(cluster, command)

    def apply(*documents):
        cluster.kubectl("apply", "-f", "-", stdin="\n---\n".join(json.dumps(d) for d in documents))

    def garden(*plants, **spec):
        return {
            "apiVersion": "example.com/v1",
            "kind": "Garden",
            "metadata": {"name": "back"},
            "spec": {"plants": plants, **spec},
        }

    def beds():
        return {
            o["metadata"]["name"]: o["data"]["water"]
            for o in cluster.json("get", "configmaps", "-l", "garden=back")["items"]
        }

    def condition():
        status = cluster.json("get", "garden", "back").get("status", {})
        return {c["type"]: c["message"] for c in status.get("conditions", [])}.get("Planted")

    def it_starts_and_leads():
        cluster.start()
        cluster.kubectl("create", "serviceaccount", "gardener")
        apply(DEFINITION, ROLE, BINDING)
        cluster.kubectl("wait", "--for=condition=Established", "crd/gardens.example.com")
        operator.start()
        wait_for("a leader", lambda: cluster.json("get", "lease", "gardener")["spec"].get("holderIdentity"))

    def the_spec_is_reconciled():
        apply(garden("rose", "bean"))
        cluster.kubectl("wait", "--for=condition=Planted", "garden/back", "--timeout=30s")
        assert beds() == {"back-rose": "daily", "back-bean": "daily"}
        created = cluster.json("get", "garden", "back")
        assert (created["status"]["plants"] == 2
            and created["status"]["observedGeneration"] == created["metadata"]["generation"] == 1), str(created)
        assert "True" in cluster.kubectl("get", "garden", "back").stdout, "the column Planted is missing"
        wait_for("an event", lambda: "rose is planted" in cluster.kubectl("events", "--for=garden/back").stdout)

    def changes_are_followed():
        apply(garden("bean", "mint", water="weekly"))
        wait_for("the change", lambda: beds() == {"back-bean": "weekly", "back-mint": "weekly"})
        cluster.kubectl("delete", "configmap", "back-mint")
        wait_for("what was lost", lambda: "back-mint" in beds())

    def another_takes_over():
        operator.stop()
        apply(garden("fern"))
        operator.start()
        wait_for("the change", lambda: list(beds()) == ["back-fern"] and condition() == "1 plants grow")

    def undo_keeps_the_generated_password():
        def get(kind, name):
            return json.loads(cluster.kubectl("-n", "farm", "get", kind, name, "-o", "json", ok=False).stdout or "{}")

        def undo(*args):
            return cluster.skiff_command("undo", *args, "-n", "farm", "--data-dir", str(cluster.data)).stdout

        def reconciled_with_the_password(output):
            cluster.kubectl("-n", "farm", "wait", "--for=condition=Planted", "garden/east", "--timeout=30s")
            secret = get("secret", "east-password")
            assert secret["data"] == password, "the password has changed: " + output
            assert [o["uid"] for o in secret["metadata"]["ownerReferences"]] == [get("garden", "east")["metadata"]["uid"]], output

        cluster.kubectl("create", "namespace", "farm")
        apply({**garden("rye"), "metadata": {"name": "east", "namespace": "farm"}})
        cluster.kubectl("-n", "farm", "wait", "--for=condition=Planted", "garden/east", "--timeout=30s")
        password = get("secret", "east-password")["data"]
        cluster.kubectl("-n", "farm", "delete", "garden", "east", "--timeout=30s")
        wait_for(
            "the garbage collector", lambda: not get("secret", "east-password") and not get("configmap", "east-rye")
        )
        reconciled_with_the_password(undo("garden", "east"))

        before = json.loads(cluster.kubectl("get", "--raw", "/skiff/v1/store").stdout)["revision"]
        cluster.kubectl("-n", "farm", "delete", "secret", "east-password")
        wait_for("another password", lambda: get("secret", "east-password")["data"] != password)
        reconciled_with_the_password(undo("--to-revision", str(before)))

        # The operator's finalizer would write into the terminating namespace.
        operator.stop()
        cluster.kubectl("delete", "namespace", "farm", "--wait=false")
        wait_for("the deletion", lambda: get("garden", "east")["metadata"]["deletionTimestamp"])
        cluster.kubectl(
            "-n", "farm", "patch", "garden", "east", "--type=merge", "-p", '{"metadata": {"finalizers": null}}'
        )
        cluster.kubectl("wait", "--for=delete", "namespace/farm", "--timeout=60s")
        operator.start()
        apply(garden("fern", "moss"))
        wait_for("the operator to lead", lambda: "back-moss" in beds())
        reconciled_with_the_password(undo("namespace", "farm"))

    def deletion_runs_the_finalizer():
        cluster.kubectl("delete", "garden", "back", "--timeout=30s")
        assert cluster.json("get", "configmap", "compost")["data"] == {"of": "back"}, "the finalizer did nothing"
        wait_for("the garbage collector", lambda: not beds())
        operator.stop()

    try:
        return harness.run_steps(
            "sample operator",
            [
                it_starts_and_leads,
                the_spec_is_reconciled,
                changes_are_followed,
                another_takes_over,
                undo_keeps_the_generated_password,
                deletion_runs_the_finalizer,
            ],
            cluster,
        )
    finally:
        if operator.process and operator.process.poll() is None:
            operator.process.kill()


if __name__ == "__main__":
    sys.exit(main())
