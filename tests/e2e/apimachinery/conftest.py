import pytest

import upstream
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
