"""A single server repairs its database, and says so."""
import pytest

from clusters import wait_for_status
from common import wait_for
from manifests import manifest
from nodes import Server

SUSPECT = "the disk that holds .* may be failing"


@pytest.fixture
def server():
    """An Event, a Lease and a ConfigMap are in state.db, and no later write touches their pages."""
    server = Server("--disable", "kubelet,network,proxy,dns,ingress").start()
    padding = "x" * 9000
    server.api.create(
        manifest("Secret", "kept", stringData={"a": "b"}),
        manifest("ConfigMap", "kept", data={"a": padding + "MAP-TEXT" * 2 + padding}),
        manifest("Event", "e", involvedObject={"namespace": "default"}, message=padding + "EVENT-TEXT" * 2 + padding),
    )
    server.api.post(
        "/apis/coordination.k8s.io/v1/namespaces/default/leases", "l", spec={"holderIdentity": "LEASE-TEXT"}
    )
    server.stop()
    yield server
    server.remove()


def damage(server, text):
    with open(server.data / "state.db", "r+b") as file:
        content = file.read()
        assert text in content
        file.seek(0)
        file.write(content.replace(text, text.lower()))


def check_reported(server, pattern):
    wait_for_status(server, "repaired state.db .*" + pattern, SUSPECT)
    wait_for("the Event", lambda: any(e.get("reason") == "DataRepaired" for e in server.api.list("event")))
    assert 'skiff_data_repairs_total{file="state.db"} 1' in server.api.text("/metrics")
    assert (server.data / "damaged/1/state.db").exists()


def check_intact(server):
    assert "MAP-TEXT" * 2 in server.api.get("configmap", "kept")["data"]["a"]
    assert server.api.get("secret", "kept")["data"] == {"a": "Yg=="}


def test_a_start_drops_damaged_events_and_leases(server):
    damage(server, b"EVENT-TEXT")
    damage(server, b"LEASE-TEXT")
    check_reported(server.start(), "2 of its Events and Leases .*/core/events/default/e")
    assert not server.api.find("event", "e") and not server.api.find("lease", "l")
    server.restart()
    check_intact(server)
    wait_for_status(server, SUSPECT)


def test_a_start_refuses_a_damaged_object(server):
    damage(server, b"MAP-TEXT")
    assert "state.db is corrupt" in server.refused()


def test_the_scrubber_repairs_a_running_server(server):
    damage(server.start(), b"MAP-TEXT")
    check_reported(server, "from memory")
    server.api.create(manifest("Secret", "later", stringData={"a": "b"}))
    server.kill()
    check_intact(server.start())
    assert server.api.get("event", "e") and server.api.get("secret", "later")


def test_a_stop_repairs_what_the_scrubber_has_not_seen(server):
    damage(server.start(), b"MAP-TEXT")
    server.restart()
    check_intact(server)
    check_reported(server, "from memory")
