"""Debian's PostgreSQL keeps committed data in a StatefulSet's PVC when everything is killed during
writes, when its pod is replaced, and when the StatefulSet is deleted and recreated."""
import os
import signal
import subprocess

import harness
from harness import Cluster, check, children_of, wait_for
from postgres_image import DATABASE, fetch_postgres, make_image

harness.fetch_kubectl()
if not os.environ.get("SKIFF_E2E_NETNS"):
    fetch_postgres()
harness.enter_namespace()
cluster = Cluster()


def sql(text, *more, ok=True):
    return cluster.kubectl("exec", "db-0", "--", "psql", "-h", "/tmp", "-U", "postgres", "-Atc", text, *more, ok=ok)


def is_ready():
    done = cluster.kubectl("wait", "--for=condition=Ready", "pod/db-0", "--timeout=60s", ok=False)
    output = "" if done.returncode == 0 else cluster.kubectl("logs", "db-0", ok=False).stdout
    assert done.returncode == 0, done.stderr + output[-2000:]


def a_database_runs_on_a_pvc():
    cluster.start()
    archive = cluster.data / "postgres.tar"
    make_image(archive)
    cluster.image("import", str(archive))
    archive.unlink()
    cluster.kubectl("apply", "-f", "-", stdin=DATABASE)
    wait_for("the pod", lambda: cluster.kubectl("get", "pod", "db-0", ok=False).returncode == 0)
    is_ready()
    sql("create table kept (n serial primary key)")


def processes():
    """The server, the shims and all that runs in their pods."""
    found, next_ones = [cluster.process.pid], cluster.shims()
    while next_ones:
        found += next_ones
        next_ones = [child for one in next_ones for child in children_of(one)]
    return found


def committed_rows_survive_that_everything_is_killed():
    inserts = cluster.data / "inserts"
    inserts.write_text("insert into kept default values returning n;\n" * 20000)
    for _ in range(3):
        writer = subprocess.Popen(
            [
                str(harness.tools_dir() / "kubectl"),
                "--kubeconfig",
                str(cluster.kubeconfig),
                "exec",
                "-i",
                "db-0",
                "--",
                "psql",
                "-h",
                "/tmp",
                "-U",
                "postgres",
                "-Atq",
            ],
            stdin=open(inserts),
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        )
        acknowledged = [int(writer.stdout.readline()) for _ in range(200)]
        for process in processes():
            try:
                os.kill(process, signal.SIGKILL)
            except ProcessLookupError:
                pass  # it ended with one that was killed before it
        cluster.process.wait()
        writer.kill()
        rest = writer.communicate()[0]
        acknowledged += map(int, rest[: rest.rfind("\n") + 1].split())  # the last line may be cut
        cluster.start()
        wait_for("the database", lambda: sql("select 1", ok=False).stdout == "1\n", 60)
        kept = set(map(int, sql("select n from kept").stdout.split()))
        assert kept.issuperset(acknowledged), f"rows are lost: {sorted(set(acknowledged) - kept)}"


def another_pod_finds_the_data():
    rows = sql("select count(*) from kept").stdout
    cluster.kubectl("delete", "pod", "db-0")
    wait_for("another pod", lambda: sql("select count(*) from kept", ok=False).stdout == rows, 60)
    cluster.kubectl("delete", "statefulset", "db")
    cluster.kubectl("wait", "--for=delete", "pod/db-0", "--timeout=60s")
    cluster.kubectl("apply", "-f", "-", stdin=DATABASE)
    wait_for("the pod of another StatefulSet", lambda: sql("select count(*) from kept", ok=False).stdout == rows, 60)


def other_pods_reach_it_by_name():
    is_ready()
    # Reads the log, because `run -i` loses output from before it attaches. The DNS record lags behind readiness.
    cluster.kubectl(
        "run",
        "client",
        "--image=local/postgres:1",
        "--restart=Never",
        "--",
        "sh",
        "-c",
        """until psql -h db-0.db -U postgres -Atc "select 'reached'"; do sleep 0.2; done""",
    )
    wait_for("its answer", lambda: "reached" in cluster.kubectl("logs", "client", ok=False).stdout, 60)


STEPS = [
    a_database_runs_on_a_pvc,
    committed_rows_survive_that_everything_is_killed,
    another_pod_finds_the_data,
    other_pods_reach_it_by_name,
]
raise SystemExit(harness.run_steps("postgres", STEPS, cluster))
