"""A server keeps nothing for a CRD that was deleted."""
import contextlib

import pytest

from common import metric_value, wait_for
from extensions import crd, establish
from manifests import manifest

pytestmark = pytest.mark.isolated


def live_and_die(api, group):
    establish(api, crd("Thing", group=group))
    path = f"/apis/{group}/v1/namespaces/default/things"
    api.expect(201, "POST", path, manifest("Thing", "one", f"{group}/v1"))
    api.expect(200, "GET", path)
    assert group in api.text("/metrics")
    with contextlib.closing(api.connect()) as connection:
        connection.request("GET", path + "?watch=true", headers=api.headers)
        watch = connection.getresponse()
        api.delete("crd", f"things.{group}")
        watch.read()  # it ends after its CRD


def test_metrics_and_watches_end_with_their_crd(api_server):
    api = api_server.api

    def watches():
        api.apply(manifest("ConfigMap", "refresh", data={"group": str(next(numbers))}))  # a write sets the gauge
        return metric_value(api.text("/metrics"), "skiff_store_watchers")

    numbers = iter(range(10_000))
    api.create(manifest("ResourceQuota", "any", spec={"hard": {"pods": "1"}}))
    live_and_die(api, "first.deleted.example")
    before = watches()
    for i in range(4):
        live_and_die(api, f"g{i}.deleted.example")
    wait_for("the end of the watches", lambda: watches() <= before + 1)
    assert [line for line in api.text("/metrics").splitlines() if "deleted.example" in line] == []
