"""An operator made with controller-runtime (clients/go/operator) runs against the server: its custom resource, finalizer,
status, conditions, events, and the objects it owns and watches, also across a `skiff undo`."""
import contextlib
import os
import subprocess

import pytest

import languages
import sandbox
from api import condition, objects
from clusters import NO_NODE
from common import TIMEOUT, http_get, wait_for
from extensions import establish
from garden import BINDING, DEFINITION, ROLE
from manifests import manifest
from nodes import Server

pytestmark = [pytest.mark.full, pytest.mark.time_limit(1500)]
PROBES = 8081


class Operator:
    """The process, with a service account of its own, as in a cluster."""

    def __init__(self, server):
        self.command, self.log = languages.go("operator"), server.files / "operator.log"
        sandbox.logs.append(self.log)
        (config,) = objects(server.kubeconfig)
        config["users"][0]["user"] = {"token": server.api.token("gardener")}
        self.env = dict(os.environ, KUBECONFIG=str(server.write("operator.json", config)), PROBES=f"127.0.0.1:{PROBES}")

    def start(self):
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command, env=self.env, stdout=log, stderr=log)

        def ready():
            assert self.process.poll() is None
            with contextlib.suppress(OSError):
                return http_get("127.0.0.1", PROBES, "/readyz")[0] == 200

        wait_for("the operator", ready)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(TIMEOUT) == 0


@pytest.fixture(scope="module")
def server():
    return Server(*NO_NODE).start()


@pytest.fixture(scope="module")
def operator(server):
    server.api.create(manifest("ServiceAccount", "gardener"), ROLE, BINDING)
    establish(server.api, DEFINITION)
    operator = Operator(server)
    operator.start()
    server.api.wait("lease", "gardener", lambda lease: lease["spec"]["holderIdentity"])
    yield operator
    operator.stop()


@pytest.fixture(autouse=True)
def planted_garden(api, operator):
    api.apply(garden("rose", "bean"))
    api.wait_condition("garden", "back", "Planted")


def garden(*plants, **spec):
    return manifest("Garden", "back", "example.com/v1", spec={"plants": plants, **spec})


def beds(api):
    return {
        bed["metadata"]["name"]: bed["data"]["water"] for bed in api.list("configmaps", labelSelector="garden=back")
    }


def test_the_spec_is_reconciled(server, api):
    assert beds(api) == {"back-rose": "daily", "back-bean": "daily"}
    created = api.get("garden", "back")
    assert created["status"]["plants"] == 2
    assert created["status"]["observedGeneration"] == created["metadata"]["generation"] == 1
    assert "True" in server.kubectl("-n", api.namespace, "get", "garden", "back").stdout
    api.wait_event("back", text="rose is planted")
    assert "rose is planted" in server.kubectl("-n", api.namespace, "events", "--for=garden/back").stdout


def test_changes_are_followed(api):
    api.apply(garden("bean", "mint", water="weekly"))
    wait_for("the change", lambda: beds(api) == {"back-bean": "weekly", "back-mint": "weekly"})
    api.delete("configmap", "back-mint")
    wait_for("what was lost", lambda: "back-mint" in beds(api))


def test_another_process_takes_over(api, operator):
    operator.stop()
    api.apply(garden("fern"))
    operator.start()
    api.wait("garden", "back", lambda one: condition(one, "Planted")["message"] == "1 plants grow")
    wait_for("the change", lambda: list(beds(api)) == ["back-fern"])


def test_undo_keeps_the_generated_password(server, api, operator):
    def undo_and_check(*args):
        output = server.skiff("undo", *args, "-n", api.namespace).stdout
        owner = api.wait_condition("garden", "back", "Planted")
        secret = api.get("secret", "back-password")
        assert secret["data"] == password, output
        assert [one["uid"] for one in secret["metadata"]["ownerReferences"]] == [owner["metadata"]["uid"]], output

    password = api.get("secret", "back-password")["data"]
    api.delete("garden", "back")
    api.wait_gone("secret", "back-password")
    wait_for("the garbage collector", lambda: not beds(api))
    undo_and_check("garden", "back")

    before = api.expect(200, "GET", "/skiff/v1/store")["revision"]
    api.delete("secret", "back-password")
    api.wait("secret", "back-password", lambda secret: secret["data"] != password)
    undo_and_check("--to-revision", before)

    # The operator's finalizer would write into the terminating namespace.
    operator.stop()
    api.delete("namespace", api.namespace, wait=False)
    api.wait("garden", "back", lambda one: one["metadata"]["deletionTimestamp"])
    api.patch("garden", "back", {"metadata": {"finalizers": None}})
    api.wait_gone("namespace", api.namespace)
    operator.start()
    server.api.apply(garden("moss"))
    wait_for("the operator to lead", lambda: "back-moss" in beds(server.api))
    undo_and_check("namespace", api.namespace)


def test_deletion_runs_the_finalizer(api):
    api.delete("garden", "back")
    assert api.get("configmap", "compost")["data"] == {"of": "back"}
    wait_for("the garbage collector", lambda: not beds(api))
