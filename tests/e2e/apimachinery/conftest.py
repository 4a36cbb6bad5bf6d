import pytest

import upstream
from common import wait_equal
from manifests import manifest


@pytest.fixture(scope="module")
def admin(api_server, pytestconfig):
    """A client of `api_server`, or with --upstream of kube-apiserver. It can create pods in the namespace default."""
    client = api_server.api.as_user("admin")
    if pytestconfig.option.upstream:
        api_server.stop()
        client = upstream.start(pytestconfig.option.upstream)
    client.create(manifest("ServiceAccount", "default"))
    return client


@pytest.fixture
def either(pytestconfig):
    """Takes upstream's result and skiff's, and returns the one to expect."""
    return lambda theirs, ours: theirs if pytestconfig.option.upstream else ours


@pytest.fixture
def configure(admin):
    """Creates objects for this test only. That they can be deleted shows that no rule prevents its own removal."""
    created = []
    yield lambda *manifests: created.extend(map(admin.create, manifests))
    for one in created:
        admin.delete(one["kind"], one["metadata"]["name"])
    canary = manifest("ConfigMap", "canary")
    wait_equal(lambda: admin.request("POST", admin.path("cm", dryRun="All"), canary).status, 201)
