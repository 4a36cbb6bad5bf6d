"""Raft members repair their files, and one that may have lost entries does not elect a leader that lacks them."""
import contextlib
import shutil
import sqlite3
import struct

import pytest

from clusters import FEW_ELECTIONS, MAPS, Cluster, create_eventually, http_status, named, wait_for_status
from common import wait_for
from nodes import Server

FLAGS = "--disable", "kubelet,network,proxy,dns,ingress,helm", *FEW_ELECTIONS
pytestmark = pytest.mark.isolated
full = pytest.mark.full


def write(server, prefix, count):
    names = [f"{prefix}-{i}" for i in range(count)]
    for name in names:
        create_eventually(server, MAPS, named(name, data={"a": f"TEXT-OF-{name}"}))
    return names


def newest_segment(server):
    return max(server.data.glob("raft/entries-*"))


def overwrite(path, offset, data):
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(data)


def flip_bit(path, name):
    overwrite(path, path.read_bytes().rindex(f"TEXT-OF-{name}".encode()), b"U")


def damage_end(server, how, name):
    path = newest_segment(server)
    if how == "bit":
        flip_bit(path, name)
    elif how == "block":
        overwrite(path, (len(path.read_bytes().rstrip(b"\0")) - 1) // 4096 * 4096, bytes(4096))
    else:  # the only bit of the sequence number
        overwrite(path, 16, b"\0")


def check_has(server, names):
    wait_for(f"a list at {server}", lambda: http_status(server, MAPS) == 200)
    assert set(names) <= set(server.api.names("configmap"))


def check_reported(server, file, pattern):
    wait_for_status(server, f"server {server.name} repaired {file} .*{pattern}", "may be failing")
    wait_for("the metric", lambda: f'skiff_data_repairs_total{{file="{file}"}} 1' in server.api.text("/metrics"))
    assert list(server.data.glob(f"damaged/*/{file}"))


@pytest.mark.parametrize("how", [pytest.param("bit", marks=full), "block", pytest.param("header", marks=full)])
def test_damage_at_the_end_of_a_log_loses_no_write(how):
    a, b, c = Cluster(*FLAGS).start()
    c.stop()
    names = write(a, "acknowledged", 5)
    a.kill()
    b.kill()
    damage_end(b, how, names[-1])
    seen = len(b.log())
    b.begin()
    c.begin()
    wait_for(
        "b to wait, or an election",
        lambda: http_status(b, "/readyz", 3) == 200 or f"waits for https://{a.ip}" in b.log()[seen:],
    )
    for server in a.begin(), b, c:
        check_has(server.wait_until_ready(), names)
    check_reported(b, "raft", "rewrote the Raft log")
    wait_for("the Event", lambda: any(e.get("reason") == "DataRepaired" for e in a.api.list("event")))


@full
def test_three_torn_writes_need_no_operator():
    cluster = Cluster(*FLAGS).start()
    names = write(cluster["a"], "kept", 2)
    for server in cluster:
        server.kill()
    for server in cluster:
        log, end = newest_segment(server).read_bytes(), 40
        while (header := struct.unpack_from("<QQ", log, end))[1] == 1:
            end += 24 + (header[0] + 7) // 8 * 8
        overwrite(newest_segment(server), end, struct.pack("<QQQ", 3000, 1, 7) + b"t" * 500)
        server.begin()
    for server in cluster:
        check_has(server.wait_until_ready(), names)
        assert "dropped an incomplete write" in server.log() and not (server.data / "damaged").exists()


@full
def test_running_servers_repair_their_files_from_memory():
    cluster = Cluster(*FLAGS).start()
    names = write(cluster["a"], "kept", 3)
    for server in cluster:
        server.restart()  # which fills state.db
        flip_bit(newest_segment(server), names[0])
        flip_bit(server.data / "state.db", names[1])
    for server in cluster:
        check_reported(server, "raft", "from memory")
        check_reported(server, "state.db", "from memory")
    names += write(cluster["a"], "later", 1)
    for server in cluster:
        server.kill()
    for server in [server.begin() for server in cluster]:
        check_has(server.wait_until_ready(), names)


@full
def test_a_server_that_lost_all_its_state_rebuilds_itself():
    a, b, c = cluster = Cluster(*FLAGS).start()
    names = write(a, "kept", 2)
    a.stop()
    shutil.rmtree(a.data / "raft")
    (a.data / "state.db").unlink()
    check_has(a.start("--cluster-init"), names)
    wait_for_status(a, "repaired raft .*is missing", "repaired state.db .*from another server")
    cluster.wait_for_voters()
    b.kill()
    check_has(c, write(a, "later", 1))


@full
def test_a_damaged_history_is_dropped():
    a, b = Cluster(*FLAGS, servers="ab").start()
    names = write(a, "kept", 2)
    b.stop()
    with contextlib.closing(sqlite3.connect(b.data / "state.db")) as database:
        (page,) = database.execute("SELECT rootpage FROM sqlite_schema WHERE name='history'").fetchone()
        (size,) = database.execute("PRAGMA page_size").fetchone()
    overwrite(b.data / "state.db", (page - 1) * size, bytes(size))
    check_reported(b.start(), "state.db", "without its change history")
    check_has(b, names + write(a, "later", 2))


@full
def test_the_only_member_asks_before_it_gives_up_writes():
    server = Server(*FLAGS, name="a").start("--cluster-init")
    names = write(server, "kept", 3)
    server.stop()
    flip_bit(newest_segment(server), names[0])
    check_has(server.start(), names)  # state.db has that entry
    later = write(server, "later", 2)
    server.kill()
    flip_bit(newest_segment(server), later[1])
    check_has(server.start(), names + later)
    wait_for_status(server, "rewrote it from its intact records and the Raft log, and has all objects")
    names, later = names + later, write(server, "last", 2)
    server.kill()
    segment = newest_segment(server)
    overwrite(segment, segment.read_bytes().index(later[1].encode()), bytes(4))
    assert "--cluster-reset" in server.refused()
    assert server.begin("--cluster-reset").process.wait() == 0
    check_has(server.start(), names + later[:1])
