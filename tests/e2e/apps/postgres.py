#!/usr/bin/env python3
"""Debian's PostgreSQL keeps committed data in a StatefulSet's PVC when everything is killed during
writes, when its pod is replaced, and when the StatefulSet is deleted and recreated."""
import io
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tarfile
import tempfile

import harness
from harness import Cluster, check, children_of, wait_for

USER = 999
DATABASE = """
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {clusterIP: None, selector: {app: db}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      securityContext: {runAsUser: 999, runAsGroup: 999, fsGroup: 999, runAsNonRoot: true}
      containers:
      - name: postgres
        image: local/postgres:1
        env: [{name: PGDATA, value: /var/lib/postgresql/data}]
        command: [sh, -c]
        args:
        - |
          test -s $PGDATA/PG_VERSION || initdb --locale=C --encoding=UTF8 --auth=trust || exit 1
          exec postgres -c listen_addresses='*' -c unix_socket_directories=/tmp -c hba_file=/etc/hba.conf
        ports: [{containerPort: 5432}]
        readinessProbe: {exec: {command: [pg_isready, -h, /tmp]}, periodSeconds: 1}
        volumeMounts: [{name: data, mountPath: /var/lib/postgresql}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""


def packages():
    """PostgreSQL and the libraries it may load, of what Debian would install on an empty machine."""
    planned = subprocess.run(
        ["apt-get", "-s", "-o", "Dir::State::status=/dev/null", "--no-install-recommends", "install", "postgresql"],
        capture_output=True,
        text=True,
    )
    names = re.findall(r"^Inst (\S+)", planned.stdout, re.MULTILINE)
    # Its compiler of queries is optional, and larger than the rest.
    return [
        n
        for n in names
        if re.fullmatch(r"postgresql-(client-)?\d+|tzdata|zlib.*|lib.*", n)
        and not re.match(r"lib(llvm|z3|perl|pam-mod|semanage|.*-perl$)", n)
    ]


def fetch_postgres():
    """A layer with what the packages hold; it is kept beside kubectl. Call before entering the namespace."""
    layer = harness.tools_dir() / "postgres-layer.tar"
    if layer.exists():
        return layer
    for tool in ("apt-get", "dpkg-deb"):
        if shutil.which(tool) is None:
            harness.skip(f"needs {tool}, to get PostgreSQL from")
    names = packages()
    harness.check(names, "failed to find the package postgresql; run apt-get update")
    with tempfile.TemporaryDirectory() as tmp:
        done = subprocess.run(["apt-get", "-qq", "download"] + names, cwd=tmp, capture_output=True, text=True)
        harness.check(done.returncode == 0, "failed to download PostgreSQL: " + done.stderr.strip()[-200:])
        root = pathlib.Path(tmp, "root")
        for package in pathlib.Path(tmp).glob("*.deb"):
            subprocess.run(["dpkg-deb", "-x", str(package), str(root)], check=True)
        for unused in ("doc", "locale", "man", "i18n"):
            shutil.rmtree(root / "usr/share" / unused, ignore_errors=True)
        with tarfile.open(f"{layer}.new", "w") as tar:
            for entry in sorted(root.iterdir()):
                tar.add(entry, entry.name)
    os.rename(f"{layer}.new", layer)
    return layer


def files_of_ours():
    """A shell, an account to run as, and who may log in."""
    out = io.BytesIO(harness.busybox_rootfs())
    with tarfile.open(fileobj=out, mode="a") as tar:
        for name, text in (
            ("etc/passwd", f"root:x:0:0::/:/bin/sh\npostgres:x:{USER}:{USER}::/tmp:/bin/sh\n"),
            ("etc/group", f"root:x:0:\npostgres:x:{USER}:\n"),
            ("etc/hba.conf", "local all all trust\nhost all all all trust\n"),
        ):
            info = tarfile.TarInfo(name)
            info.size = len(text)
            tar.addfile(info, io.BytesIO(text.encode()))
    return out.getvalue()


def make_image(path):
    packed = fetch_postgres().read_bytes()
    with tarfile.open(fileobj=io.BytesIO(packed)) as tar:
        tools = next(n for n in tar.getnames() if re.fullmatch(r"(\./)?usr/lib/postgresql/\d+/bin", n))
    harness.docker_archive(
        path,
        "local/postgres:1",
        ["postgres"],
        layers=[packed, files_of_ours()],
        search=f"/{tools.removeprefix('./')}:/bin",
    )


harness.fetch_kubectl()
if not os.environ.get("SKIFF_E2E_NETNS"):
    fetch_postgres()
harness.enter_namespace()
cluster = Cluster()


def sql(text, *more, ok=True):
    return cluster.kubectl("exec", "db-0", "--", "psql", "-h", "/tmp", "-U", "postgres", "-Atc", text, *more, ok=ok)


def is_ready():
    done = cluster.kubectl("wait", "--for=condition=Ready", "pod/db-0", "--timeout=60s", ok=False)
    said = "" if done.returncode == 0 else cluster.kubectl("logs", "db-0", ok=False).stdout
    check(done.returncode == 0, done.stderr + said[-2000:])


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
        told = [int(writer.stdout.readline()) for _ in range(200)]
        for process in processes():
            try:
                os.kill(process, signal.SIGKILL)
            except ProcessLookupError:
                pass  # it ended with one that was killed before it
        cluster.process.wait()
        writer.kill()
        rest = writer.communicate()[0]
        told += map(int, rest[: rest.rfind("\n") + 1].split())  # the last line may be cut
        cluster.start()
        wait_for("the database", lambda: sql("select 1", ok=False).stdout == "1\n", 60)
        kept = set(map(int, sql("select n from kept").stdout.split()))
        check(kept.issuperset(told), f"rows are lost: {sorted(set(told) - kept)}")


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
    # By its log: `run -i` loses what is said before it has attached. The name follows the readiness by a moment.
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
