"""An image with Debian's PostgreSQL, and a StatefulSet that runs it."""
import io
import os
import pathlib
import re
import shutil
import subprocess
import tarfile
import tempfile

import harness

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
    # The JIT compiler is optional, and larger than the rest.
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
    assert names, "failed to find the package postgresql; run apt-get update"
    with tempfile.TemporaryDirectory() as tmp:
        done = subprocess.run(["apt-get", "-qq", "download"] + names, cwd=tmp, capture_output=True, text=True)
        assert done.returncode == 0, "failed to download PostgreSQL: " + done.stderr.strip()[-200:]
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


def configuration_layer():
    """Returns a layer with a shell, the postgres user and hba.conf."""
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


def make_image(path, *more_layers):
    packed = fetch_postgres().read_bytes()
    with tarfile.open(fileobj=io.BytesIO(packed)) as tar:
        tools = next(n for n in tar.getnames() if re.fullmatch(r"(\./)?usr/lib/postgresql/\d+/bin", n))
    harness.docker_archive(
        path,
        "local/postgres:1",
        ["postgres"],
        layers=[packed, configuration_layer(), *more_layers],
        search=f"/{tools.removeprefix('./')}:/bin",
    )
