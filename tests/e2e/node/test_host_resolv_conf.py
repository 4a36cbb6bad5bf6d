"""The search domains that pods inherit from the host's resolv.conf."""
import pytest

from common import run
from manifests import BUSYBOX
from nodes import Server


@pytest.fixture(scope="module")
def server():
    server = Server()
    run("mount", "--bind", server.write("resolv.conf", "nameserver 192.0.2.53\n"), "/etc/resolv.conf")
    return server.start_node()


@pytest.mark.parametrize("search, inherited", [(".", ""), ("a.test. . a.test b.test", " a.test b.test")])
def test_root_domain_is_dropped(server, search, inherited):
    server.write("resolv.conf", f"nameserver 192.0.2.53\nsearch {search}\n")
    script, own = "busybox grep search /etc/resolv.conf", "default.svc.cluster.local svc.cluster.local cluster.local"
    assert server.run_script(BUSYBOX, script) == f"search {own}{inherited}"
    assert server.run_script(BUSYBOX, script, spec={"dnsPolicy": "Default"}) == (inherited and "search" + inherited)
