"""The dashboard's logs and terminal, while the cluster changes. The flows are in dashboard/log_flows.mjs."""
import pytest

from browser import each_flow
from nodes import Server

pytestmark = [pytest.mark.full, pytest.mark.long]


@pytest.fixture(scope="module")
def server():
    """Its logs rotate early, so a long log has several files."""
    server = Server(name="node")
    server.flags += server.kubelet_config(containerLogMaxSize="1Mi", containerLogMaxFiles=20)
    return server.start_node()


@each_flow("log_flows.mjs")
def test_flow(run_flow, flow):
    run_flow(flow)
