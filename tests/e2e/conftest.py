"""The fixtures of the end-to-end tests. A module or class that needs other flags defines `server` itself."""
import itertools

import pytest

import sandbox
from nodes import API_ONLY, Server

_namespaces = itertools.count()


@pytest.fixture(scope="session", autouse=True)
def cleanup():
    with sandbox.cleanup:
        yield


@pytest.fixture
def tmp_path():
    """On the sandbox's disk, and short enough for the paths of sockets."""
    return sandbox.directory()


@pytest.fixture(scope="module")
def server():
    """A whole cluster with one node, "node", which has the busybox image."""
    return Server(name="node").start_node()


@pytest.fixture(scope="module")
def api_server():
    """Only the API server. It accepts the token "admin"."""
    return Server(*API_ONLY).with_users().start()


@pytest.fixture
def api(server):
    """A client of `server` for a new namespace. Its objects are deleted in the background after the test."""
    client = server.api.create_namespace(f"test-{next(_namespaces)}")
    yield client
    if server.running:
        server.api.expect((200, 404), "DELETE", f"/api/v1/namespaces/{client.namespace}")
