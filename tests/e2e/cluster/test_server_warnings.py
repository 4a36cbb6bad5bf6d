"""skiff status on any server shows what the others have repaired."""
import pytest

from clusters import NO_NODE, Cluster, wait_for_status

pytestmark = pytest.mark.isolated
REPAIRED = "server c repaired [^ ]*ca.key"


@pytest.mark.parametrize("datastore", ["raft", pytest.param("etcd", marks=pytest.mark.full)])
def test_a_repair_shows_on_all_servers_until_the_server_is_removed(datastore):
    a, b, c = cluster = Cluster(*NO_NODE, datastore=datastore).start()
    c.stop()
    (c.data / "pki/ca.key").write_bytes(bytes(100))
    c.start()
    for server in cluster:
        assert wait_for_status(server, REPAIRED, "may be failing").count("server c repaired") == 1
    c.stop()
    for server in a, b:
        wait_for_status(server, REPAIRED, "server c (is unhealthy|has stopped)")
    a.skiff("server", "remove", "c")
    assert "repaired" not in a.skiff("status").stdout
