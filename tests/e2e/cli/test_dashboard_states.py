"""What the dashboard shows while the cluster, the user's rights and the login change behind it."""
import pytest

from browser import each_flow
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
