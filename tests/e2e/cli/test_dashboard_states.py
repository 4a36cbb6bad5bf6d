"""What the dashboard shows while the cluster, the user's rights and the login change behind it."""
import contextlib

import pytest

from browser import Browser, each_flow
from clusters import FEW_ELECTIONS, NO_NODE, Cluster
from manifests import manifest

pytestmark = [pytest.mark.full, pytest.mark.long]


@each_flow("state_flows.mjs")
def test_flow(run_flow, flow, api):
    def event(name, kind, message, year):
        about = {"kind": "Pod", "name": "web", "namespace": api.namespace}
        time = f"{year}-01-01T00:00:00Z"
        return manifest("Event", name, type=kind, message=message, involvedObject=about, lastTimestamp=time)

    def fill_events(count):
        api.create(event("warning", "Warning", "the oldest event", 2020))
        api.create(*(event(f"normal-{i}", "Normal", "routine", 2021) for i in range(count)))

    run_flow(flow, fill_events=fill_events)


@pytest.mark.isolated
@each_flow("quorum_flows.mjs")
def test_flow_with_two_servers(flow):
    first, other = Cluster(*NO_NODE, *FEW_ELECTIONS, servers="ab").start().servers
    api = first.api.create_namespace("quorum")
    with contextlib.closing(Browser()) as browser:
        browser.run(first, api, flow, stop_other=other.stop, start_other=lambda: bool(other.start()))
