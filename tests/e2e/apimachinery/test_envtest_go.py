"""controller-runtime's envtest package starts skiff. One program receives all five kinds of webhook (clients/go/envtest), and
an operator tests its CRD, reconciler and admission webhooks (clients/go/operator)."""
import json
import os
import platform

import pytest

import languages
from common import SKIFF, run
from extensions import admission_rule, webhook_configuration
from garden import DEFINITION

pytestmark = [pytest.mark.full, pytest.mark.time_limit(1500)]


@pytest.fixture
def env(tmp_path):
    return dict(os.environ, HOME=str(tmp_path))


def webhook(kind, verb, *operations):
    service = {"namespace": "default", "name": "gardener", "path": f"/{verb}-example-com-v1-garden"}
    rule = admission_rule("gardens", "example.com", operations=["CREATE", "UPDATE", *operations])
    return webhook_configuration(kind, "gardens", {"service": service}, rule)


def test_every_kind_of_webhook_is_called(env):
    """As under a Makefile that sets KUBEBUILDER_ASSETS itself."""
    run(SKIFF, "envtest", "--", "env", "KUBEBUILDER_ASSETS=/nonexistent", *languages.go("envtest"), env=env)


@pytest.fixture
def operator(tmp_path):
    manifests = tmp_path / "manifests"
    manifests.mkdir()
    for document in DEFINITION, webhook("Mutating", "mutate"), webhook("Validating", "validate", "DELETE"):
        (manifests / f"{document['kind']}.json").write_text(json.dumps(document))
    return *languages.go("operator"), manifests


def test_an_operator_passes_its_own_tests(env, operator):
    run(*operator, env=dict(env, KUBEBUILDER_ASSETS=run(SKIFF, "envtest", env=env).stdout.strip()))


def test_a_suite_that_downloads_its_servers_finds_skiff_in_their_folder(env, operator, tmp_path):
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    folder = tmp_path / f"downloads/1.35.0-linux-{architecture}"
    done = run(SKIFF, "envtest", folder, "--", *operator, env=dict(env, DOWNLOAD_DIRECTORY=str(folder.parent)))
    assert "skiff served as kube-apiserver: Kubernetes v1.35." in done.stderr
