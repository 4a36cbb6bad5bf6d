"""The dashboard's editor, actions and History, while others change the cluster."""
import json

import pytest

from browser import each_flow
from manifests import deployment, manifest

pytestmark = [pytest.mark.full, pytest.mark.long]


@each_flow("write_flows.mjs")
def test_flow(run_flow, flow, server, api):
    def deploy(name, replicas):
        """Its pods stay pending, which is cheap."""
        return api.create(deployment(name, replicas=replicas, schedulerName="none"))

    def fill(prefix, count, author=None):
        client = api.impersonating(author, "system:masters") if author else api
        for i in range(count):
            client.create(manifest("ConfigMap", f"{prefix}-{i}"))

    def apply(document):
        """On the client's side, which keeps a copy in an annotation."""
        server.kubectl("apply", "-n", api.namespace, "-f", "-", input=json.dumps(document))

    api.wait("configmap", "kube-root-ca.crt")
    run_flow(flow, deploy=deploy, fill=fill, apply=apply)
