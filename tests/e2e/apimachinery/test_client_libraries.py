"""The client libraries that most programs use (clients/): Go's client-go in protobuf, Python's and JavaScript's. Each
lists, watches, patches, applies, keeps a cache and elects leaders."""
import pytest

import languages
from clusters import NO_NODE
from common import run
from nodes import Server


@pytest.fixture(scope="module")
def server():
    return Server(*NO_NODE).start()


@pytest.mark.full
@pytest.mark.time_limit(1500)
def test_the_go_client_works(server):
    run(*languages.go("clients"), server.kubeconfig)


def test_the_python_client_works(server):
    run(*languages.python(), server.kubeconfig)


@pytest.mark.full
def test_the_javascript_client_works(server):
    run(*languages.javascript(), server.kubeconfig)
