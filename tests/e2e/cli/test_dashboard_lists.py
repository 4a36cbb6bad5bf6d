"""The dashboard's lists, global search, Traffic view and keyboard control, while the cluster changes behind them."""
import pytest

from browser import each_flow
from local_clusters import request

pytestmark = [pytest.mark.full, pytest.mark.long]


@each_flow("list_flows.mjs")
def test_list(run_flow, flow):
    run_flow(flow)


@each_flow("search_flows.mjs")
def test_search(run_flow, flow):
    run_flow(flow)


@each_flow("traffic_flows.mjs")
def test_traffic(run_flow, flow):
    run_flow(flow, status_of=lambda host: request(80, "/", Host=host).status)


@each_flow("keyboard_flows.mjs")
def test_keyboard(run_flow, flow):
    run_flow(flow)
