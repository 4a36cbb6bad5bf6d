"""The server stops its controllers after they have written through a validating webhook."""
from manifests import deployment
from nodes import Server

WEBHOOK = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: absent}
webhooks:
- name: absent.example.com
  admissionReviewVersions: [v1]
  sideEffects: None
  failurePolicy: Ignore
  clientConfig: {url: "https://127.0.0.1:1/"}
  rules: [{operations: [CREATE], apiGroups: ["", apps], apiVersions: [v1], resources: [pods, replicasets]}]
"""


def test_server_stops_cleanly_after_controllers_have_called_a_webhook():
    server = Server("--disable", "kubelet").start()
    server.api.create(WEBHOOK, deployment("web", "absent", 3))
    server.api.wait_list("pod", lambda pods: len(pods) == 3)
    server.stop()
    assert server.process.returncode == 0
    assert "absent.example.com" in server.log(), "the webhook was not called"
