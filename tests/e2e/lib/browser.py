"""Runs the dashboard's flows, which are in tests/e2e/cli/dashboard, in Chromium.

A flow is a function of a `flows` object in a JavaScript module. It gets the steps of harness.mjs, and calls `api`,
`cluster` and `test` here through runner.mjs. A flow that fails leaves a screenshot in build/screenshots.

SKIFF_FLOW_SECONDS is the timeout of a step. SKIFF_WEB_DIST names the output of `vite build`, to test it in place of the
page in the binary."""
import inspect
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import types

import pytest

import sandbox
from api import objects
from common import BUILD, ROOT, SKIFF, TIMEOUT
from local_clusters import request
from manifests import RBAC, manifest

WEB = ROOT / "web"
FLOWS = ROOT / "tests/e2e/cli/dashboard"


class Page:
    """Runs `skiff open` as an interactive user would."""

    def __init__(self, *flags, env=None):
        options = {"env": env, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL, "text": True}
        self.process = subprocess.Popen([SKIFF, "open", *flags], **options)
        text = ""
        while not (found := re.search(r"http://\S+:(\d+)/#key=(\w+)", text)):
            line = self.process.stdout.readline()
            assert line, "skiff open ended: " + text
            text += line
        self.link, self.port, self.key, self.headers = found[0], int(found[1]), found[2], {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        self.process.terminate()
        assert self.process.wait(TIMEOUT) == 0

    def request(self, *args, **headers):
        return request(self.port, *args, **self.headers, **headers)

    def call(self, name, /, **params):
        return self.request("/page/" + name, "POST", json.dumps(params))

    def result(self, name, /, **params):
        response = self.call(name, **params)
        assert response.status == 200, response.read()
        return json.load(response)

    def log_in(self):
        self.headers["Authorization"] = "Bearer " + self.result("session", key=self.key)["token"]


def node_modules():
    assert (WEB / "node_modules/playwright-core").exists(), "npm could not download the packages during the build"
    return WEB / "node_modules"


def chromium():
    """Returns the program's path, or skips the test."""
    found = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
    if found is None:
        pytest.skip("needs Chromium: Debian's package chromium")
    node_modules()
    return found


def screenshots():
    directory = pathlib.Path(os.environ.get("SKIFF_SHOTS", BUILD / "screenshots"))
    directory.mkdir(parents=True, exist_ok=True)
    return directory


def each_flow(file):
    """Repeats a test for each `async "NAME"(` of the file, as its argument `flow`."""
    names = re.findall(r'^  async "(.+?)"\(', (FLOWS / file).read_text(), re.M)
    assert names, f"{file} has no flows"
    return pytest.mark.parametrize("flow", [(file, name) for name in names], ids=[n.replace(" ", "_") for n in names])


class FlowCluster:
    """What a flow can do to the cluster and to `skiff open`, whose context has the namespace of `api`."""

    def __init__(self, server, api):
        self.server, self.api, self.page, self.token = server, api, None, None

    def stop(self):
        """The pods keep running."""
        self.server.stop()

    def start(self):
        self.server.start()
        self.api.tls = self.server.api.tls

    def pause(self):
        self.server.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.server.process.send_signal(signal.SIGCONT)

    def kubectl(self, *args):
        return self.server.kubectl("-n", self.api.namespace, *args).stdout

    def skiff(self, *args):
        return self.server.skiff(*args).stdout

    def stop_open(self):
        if self.page:
            self.page.stop()

    def start_open(self):
        """Starts or restarts `skiff open`, on its earlier port, and returns the login link."""
        self.stop_open()
        (config,) = objects(self.server.kubeconfig)
        config["contexts"][0]["context"]["namespace"] = self.api.namespace
        config["clusters"][0]["cluster"]["server"] = self.server.api.url
        if self.token:
            config["users"][0]["user"] = {"token": self.token}
        port = ["--port", str(self.page.port)] if self.page else []
        self.page = Page("--no-browser", "--kubeconfig", self.server.write("flow-kubeconfig", config), *port)
        return self.page.link

    def open_as_user(self):
        """Like start_open(), as the user of set_rights()."""
        self.token = self.api.token("user")
        return self.start_open()

    def set_rights(self, rules, cluster_rules=()):
        """Replaces the RBAC rules of the flow's user, in the flow's namespace and in the whole cluster."""
        name = self.api.namespace
        subjects = [{"kind": "ServiceAccount", "name": "user", "namespace": name}]
        self.api.apply(manifest("ServiceAccount", "user"))
        for kind, granted in ("Role", rules), ("ClusterRole", cluster_rules):
            role = {"apiGroup": RBAC, "kind": kind, "name": name}
            self.api.apply(manifest(kind, name, RBAC + "/v1", rules=list(granted)))
            self.api.apply(manifest(kind + "Binding", name, RBAC + "/v1", roleRef=role, subjects=subjects))

    def restore(self):
        self.resume()
        if not self.server.running:
            self.start()
        self.stop_open()


def call(function, args):
    """JavaScript has no keyword arguments. A last object holds them, unless it is a manifest or a required argument."""
    parameters = inspect.signature(function).parameters.values()
    required = sum(p.default is p.empty and p.kind is p.POSITIONAL_OR_KEYWORD for p in parameters)
    has_keywords = len(args) > required and isinstance(args[-1], dict) and "kind" not in args[-1]
    return function(*args[:-1], **args[-1]) if has_keywords else function(*args)


class Browser:
    """One Chromium for many flows."""

    def __init__(self):
        command = ["node", FLOWS / "runner.mjs", chromium(), screenshots()]
        env = dict(os.environ, HOME=str(sandbox.directory()))
        self.process = subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def close(self):
        self.process.stdin.close()
        assert self.process.wait(TIMEOUT) == 0

    def _exchange(self, **message):
        print(json.dumps(message, default=str), file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line, "runner.mjs ended"
        return json.loads(line)

    def run(self, server, api, flow, **functions):
        """Runs a flow in a tab that is logged in. It can call `functions` as methods of `test`."""
        __tracebackhide__ = True
        file, name = flow
        cluster = FlowCluster(server, api)
        targets = {"api": api, "cluster": cluster, "test": types.SimpleNamespace(**functions)}
        try:
            message = self._exchange(file=FLOWS / file, name=name, link=cluster.start_open(), namespace=api.namespace)
            while "failure" not in message:
                try:
                    answer = {"result": call(getattr(targets[message["target"]], message["method"]), message["args"])}
                except Exception as error:
                    answer = {"error": f"{type(error).__name__}: {error}"}
                message = self._exchange(**answer)
        finally:
            cluster.restore()
        if message["failure"]:
            pytest.fail(message["failure"], pytrace=False)
