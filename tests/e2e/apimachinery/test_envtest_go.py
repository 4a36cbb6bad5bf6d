"""controller-runtime's envtest package starts skiff. One program receives all five kinds of webhook (clients/go/envtest), and
an operator tests its CRD, reconciler and admission webhooks (clients/go/operator)."""
import json
import os
import pathlib
import subprocess
import sys
import tempfile

import harness
import languages
from garden import DEFINITION


def webhook_configuration(kind, verb, operations):
    service = {"namespace": "default", "name": "gardener", "path": f"/{verb}-example-com-v1-garden"}
    rule = {"apiGroups": ["example.com"], "apiVersions": ["v1"], "resources": ["gardens"], "operations": operations}
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": kind + "WebhookConfiguration",
        "metadata": {"name": "gardener"},
        "webhooks": [
            {
                "name": "gardens.example.com",
                "admissionReviewVersions": ["v1"],
                "sideEffects": "None",
                "clientConfig": {"service": service},
                "rules": [rule],
            }
        ],
    }


try:
    webhooks, operator = languages.go("envtest"), languages.go("operator")
except languages.Missing as why:
    harness.skip(str(why))
harness.enter_namespace()
with tempfile.TemporaryDirectory(prefix="skiff-envtest-") as home:
    subprocess.run(
        [os.environ.get("SKIFF", harness.ROOT / "build" / "skiff"), "envtest", home], check=True, capture_output=True
    )
    manifests = pathlib.Path(home, "manifests")
    manifests.mkdir()
    for document in (
        DEFINITION,
        webhook_configuration("Mutating", "mutate", ["CREATE", "UPDATE"]),
        webhook_configuration("Validating", "validate", ["CREATE", "UPDATE", "DELETE"]),
    ):
        (manifests / f"{document['kind']}.json").write_text(json.dumps(document))
    env = dict(os.environ, KUBEBUILDER_ASSETS=home, TMPDIR=home, HOME=home)
    sys.exit(any([subprocess.run(command, env=env).returncode for command in (webhooks, [*operator, manifests])]))
