"""ServiceCIDRs added at run time, and IPAddress objects."""
import pytest

from api import ApiError, condition
from common import wait_equal
from manifests import manifest, service


def test_every_address_has_its_object(api):
    address = api.create(service("web", "web", [{"port": 80}]))["spec"]["clusterIP"]
    assert api.wait("ipaddress", address)["spec"]["parentRef"]["name"] == "web"
    api.wait_condition("servicecidr", "kubernetes")


def test_a_new_range_counts_at_once_and_stays_while_it_is_used(server):
    api, late = server.api, service("late", "web", [{"port": 80}], clusterIP="10.99.0.7")
    # The client is a pod, because the host has no default route, and so none to a new range.
    client, _ = server.run_pods(client="client", web="web")
    with pytest.raises(ApiError, match="not in the valid range"):
        api.create(late)
    api.create(manifest("ServiceCIDR", "more", "networking.k8s.io/v1", spec={"cidrs": ["10.99.0.0/24"]}), late)
    wait_equal(lambda: client.get("10.99.0.7", 80), "web")
    assert api.wait("ipaddress", "10.99.0.7")["spec"]["parentRef"]["name"] == "late"
    api.wait("servicecidr", "more", lambda one: one["metadata"]["finalizers"])
    api.delete("servicecidr", "more", wait=False)
    api.wait("servicecidr", "more", lambda one: condition(one, "Ready")["reason"] == "Terminating")
    api.delete("service", "late")
    api.wait_gone("servicecidr", "more")
