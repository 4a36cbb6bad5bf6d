"""The fixtures of the end-to-end tests. A module or class that needs other flags defines `server` itself."""
import contextlib
import functools
import itertools
import os
import pathlib
import tempfile

import pytest

import sandbox
from browser import Browser
from common import SANITIZER, SKIFF, run
from nodes import API_ONLY, Server

_namespaces = itertools.count()


@pytest.fixture(scope="session")
def no_sanitizer_reports():
    """Processes that do not inherit the environment, such as shims, write to the file beside the binary
    (cmake/sanitizer_hooks.c), so each sandbox mounts its own file there."""
    reports = pathlib.Path(tempfile.gettempdir(), "sanitizer-reports.txt")
    if SANITIZER:
        default = pathlib.Path(SKIFF).with_name(reports.name)
        default.touch()
        reports.touch()
        reports.chmod(0o666)  # some tests run skiff as another user
        run("mount", "--bind", reports, default)
        os.environ.update(SKIFF_SANITIZER_REPORTS=str(reports), SKIFF_WATCHDOG_SECONDS="150")
    yield
    if SANITIZER and (text := default.read_text(errors="replace").strip()):
        pytest.fail(text[:20000], pytrace=False)


@pytest.fixture(scope="session", autouse=True)
def cleanup(no_sanitizer_reports):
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


@pytest.fixture(scope="module")
def browser():
    with contextlib.closing(Browser()) as browser:
        yield browser


@pytest.fixture
def run_flow(browser, server, api):
    """Runs a flow of the dashboard in the namespace of `api`; see browser.py."""
    return functools.partial(browser.run, server, api)
