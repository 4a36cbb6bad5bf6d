"""Debian's PostgreSQL keeps committed data in a StatefulSet's PVC when everything is killed during
writes, when its pod is replaced, and when the StatefulSet is deleted and recreated."""
import contextlib
import os
import signal
import subprocess

import pytest

import tools
from common import wait_equal, wait_for
from manifests import busybox_pod
from node_state import children_of
from postgres_image import DATABASE, make_image

pytestmark = pytest.mark.full
PSQL = "psql", "-h", "/tmp", "-U", "postgres", "-Atq"


@pytest.fixture(scope="module")
def api(server):
    make_image(server.files / "postgres.tar")
    server.skiff("image", "import", server.files / "postgres.tar")
    server.api.create(DATABASE)
    server.api.wait_ready("db-0")
    sql(server.api, "create table kept (n serial primary key); insert into kept default values")
    return server.api


def sql(api, text, ok=True):
    return api.exec("db-0", *PSQL, "-c", text, ok=ok).stdout


def kill_everything(server):
    """The server, the shims and all that runs in their pods."""
    found, next_ones = [server.process.pid], server.shims()
    while next_ones:
        found += next_ones
        next_ones = [child for one in next_ones for child in children_of(one)]
    for process in found:
        with contextlib.suppress(ProcessLookupError):  # it ended with one that was killed before it
            os.kill(process, signal.SIGKILL)
    server.process.wait()


def test_committed_rows_survive_that_everything_is_killed(server, api):
    inserts = server.write("inserts", "insert into kept default values returning n;\n" * 20000)
    command = [tools.kubectl(), "--kubeconfig", server.kubeconfig, "exec", "-i", "db-0", "--", *PSQL]
    for _ in range(3):
        writer = subprocess.Popen(command, stdin=open(inserts), stdout=subprocess.PIPE, text=True)
        acknowledged = [writer.stdout.readline() for _ in range(200)]
        kill_everything(server)
        writer.kill()
        acknowledged += (line for line in writer.stdout if line.endswith("\n"))  # the last line may be cut
        server.start()
        wait_equal(lambda: sql(api, "select 1", ok=False), "1\n")
        assert set(map(int, acknowledged)) <= set(map(int, sql(api, "select n from kept").split()))


def test_another_pod_finds_the_data(api):
    count = "select count(*) from kept"
    rows = sql(api, count)
    api.delete("pod", "db-0")
    wait_equal(lambda: sql(api, count, ok=False), rows)
    api.delete("statefulset", "db")
    api.wait_gone("pod", "db-0")
    api.apply(DATABASE)
    wait_equal(lambda: sql(api, count, ok=False), rows)


def test_other_pods_reach_it_by_name(api):
    api.wait_ready("db-0")
    # The DNS record lags behind readiness.
    script = """until psql -h db-0.db -U postgres -Atc "select 'reached'"; do sleep 0.2; done"""
    api.create(busybox_pod("client", script, {"image": "local/postgres:1"}, restartPolicy="Never"))
    api.wait_phase("client", "Succeeded")
    wait_for("its answer", lambda: "reached" in api.logs("client"))
