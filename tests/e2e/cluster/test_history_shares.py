"""One namespace's updates erase its own history, and not that of the others."""
import json
import re

import pytest

from clusters import NO_NODE
from common import wait_for
from manifests import binding, manifest
from nodes import Server

pytestmark = pytest.mark.isolated


def changes(server, namespace, *args):
    return json.loads(server.skiff("history", *args, "-n", namespace, "-o", "json").stdout)


@pytest.mark.parametrize("flags", [[], pytest.param(["--cluster-init"], marks=pytest.mark.full)], ids=["one", "raft"])
def test_the_largest_namespace_loses_first(flags):
    server = Server(*NO_NODE, "--history-bytes", "2Mi", *flags).start()
    quiet, noisy = (server.api.create_namespace(name) for name in ("quiet", "noisy"))
    red = quiet.create(manifest("ConfigMap", "settings", data={"colour": "red"}))["metadata"]["resourceVersion"]
    quiet.patch("configmap", "settings", {"data": {"colour": "blue"}})
    first = noisy.create(manifest("ConfigMap", "large"))["metadata"]["resourceVersion"]
    counter = iter(range(10_000))

    def flood():
        for _ in range(10):
            noisy.patch("configmap", "large", {"data": {"k": f"{next(counter):x>200000}"}})
        return noisy.list("events", fieldSelector="reason=HistoryDropped")

    wait_for("the Event", flood, 120)
    for _ in range(5):  # beyond the versions that are kept in memory
        flood()
    assert not quiet.list("events", fieldSelector="reason=HistoryDropped")
    usage = dict(re.findall(r'usage{namespace="(\w+)",resource="history_bytes"} (.*)', server.api.text("/metrics")))
    assert 0 < float(usage["quiet"]) < float(usage["noisy"])

    server.stop()
    server.start()
    noisy.expect(410, "GET", noisy.path("configmaps") + f"?resourceVersionMatch=Exact&resourceVersion={first}")
    assert [c["verb"] for c in changes(server, "quiet", "configmap", "settings")] == ["created", "modified"]
    assert "settings" in str(changes(server, "quiet"))
    server.skiff("undo", "-n", "quiet", "--to-revision", red)
    assert quiet.get("configmap", "settings")["data"] == {"colour": "red"}


@pytest.mark.full
def test_an_earlier_namespace_stays_hidden_when_its_objects_outlast_its_own_history():
    server = Server(*NO_NODE, "--history-bytes", "2Mi").with_users("tenant").start()
    admin = server.api
    admin.create_namespace("team").create(manifest("ConfigMap", "earlier"))
    admin.delete("namespace", "team")
    wait_for("the deletion", lambda: "team" not in admin.names("namespaces"))
    team = admin.create_namespace("team")
    team.create(binding("all", "cluster-admin", "tenant", "RoleBinding"), manifest("ConfigMap", "later"))
    admin.create(manifest("ClusterRole", "large", "rbac.authorization.k8s.io/v1"))
    for i in range(80):
        admin.patch("clusterrole", "large", {"metadata": {"annotations": {"k": f"{i:x>200000}"}}})
    admin.wait_list("events", fieldSelector="reason=ClusterHistoryDropped")
    server.stop()
    server.start()
    path = "/skiff/v1/history?resource=configmaps&"
    assert '"earlier"' in admin.text(path)
    seen = team.as_user("tenant").text(path + "namespace=team")
    assert '"later"' in seen and '"earlier"' not in seen
