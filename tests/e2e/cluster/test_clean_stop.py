"""The server stops its controllers after they have written through a validating webhook."""
import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster(flags=["--disable", "kubelet"])


def controllers_write_through_a_webhook():
    cluster.start()
    cluster.apply(
        {
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingWebhookConfiguration",
            "metadata": {"name": "absent"},
            "webhooks": [
                {
                    "name": "absent.example.com",
                    "admissionReviewVersions": ["v1"],
                    "sideEffects": "None",
                    "failurePolicy": "Ignore",
                    "clientConfig": {"url": "https://127.0.0.1:1/"},
                    "rules": [
                        {
                            "operations": ["CREATE"],
                            "apiGroups": ["", "apps"],
                            "apiVersions": ["v1"],
                            "resources": ["pods", "replicasets"],
                        }
                    ],
                }
            ],
        }
    )
    cluster.kubectl("create", "deployment", "web", "--image=absent", "--replicas=3")
    wait_for("the pods", lambda: len(cluster.json("get", "pods")["items"]) == 3)
    assert "absent.example.com" in cluster.log_file.read_text(), "the webhook was not called"


def the_server_stops_cleanly():
    cluster.stop()
    assert cluster.process.returncode == 0, cluster.tail(1)


raise SystemExit(
    harness.run_steps("clean_stop", [controllers_write_through_a_webhook, the_server_stops_cleanly], cluster)
)
