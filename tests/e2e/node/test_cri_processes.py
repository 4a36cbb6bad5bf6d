"""Shows that the expectations of e2e.processes are those of Debian's containerd and runc."""
import pytest

from common import run
from cri_node import CRI, CriRuntime
from nodes import Server
from process_cases import ProcessCases

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def server():
    CriRuntime().start().import_images()
    server = Server(*CRI, name="node").start()
    server.api.wait_condition("node", "node")
    return server


class TestContainerd(ProcessCases):
    @property
    def REFUSED(self):
        return 1 if "version 1.1." in run("runc", "--version").stdout else 255
