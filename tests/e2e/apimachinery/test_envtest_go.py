"""controller-runtime's envtest package starts skiff. One program receives all five kinds of webhook (clients/go/envtest), and
an operator tests its CRD, reconciler and admission webhooks (clients/go/operator)."""
import json
import os

import pytest

import languages
from common import SKIFF, run
from extensions import admission_rule, webhook_configuration
from garden import DEFINITION

pytestmark = [pytest.mark.full, pytest.mark.time_limit(1500)]


@pytest.fixture
def env(tmp_path):
    run(SKIFF, "envtest", tmp_path)
    return dict(os.environ, KUBEBUILDER_ASSETS=str(tmp_path), HOME=str(tmp_path))


def webhook(kind, verb, *operations):
    service = {"namespace": "default", "name": "gardener", "path": f"/{verb}-example-com-v1-garden"}
    rule = admission_rule("gardens", "example.com", operations=["CREATE", "UPDATE", *operations])
    return webhook_configuration(kind, "gardens", {"service": service}, rule)


def test_every_kind_of_webhook_is_called(env):
    """As under a Makefile that sets KUBEBUILDER_ASSETS itself."""
    env["TEST_ASSET_KUBE_APISERVER"] = env["KUBEBUILDER_ASSETS"] + "/kube-apiserver"
    env["TEST_ASSET_ETCD"] = env["KUBEBUILDER_ASSETS"] + "/etcd"
    run(*languages.go("envtest"), env=dict(env, KUBEBUILDER_ASSETS="/nonexistent"))


def test_an_operator_passes_its_own_tests(env, tmp_path):
    manifests = tmp_path / "manifests"
    manifests.mkdir()
    for document in DEFINITION, webhook("Mutating", "mutate"), webhook("Validating", "validate", "DELETE"):
        (manifests / f"{document['kind']}.json").write_text(json.dumps(document))
    run(*languages.go("operator"), manifests, env=env)
