"""An image with Debian's PostgreSQL, and a StatefulSet that runs it."""
import pathlib
import re
import shutil
import tarfile
import tempfile

import images
import sandbox
import tools
from common import run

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
    planned = run(
        "apt-get", "-s", "-o", "Dir::State::status=/dev/null", "--no-install-recommends", "install", "postgresql"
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
    """Returns the path of a layer with the contents of the packages, which it downloads once."""
    layer = tools.tools_dir("postgres") / "layer.tar"
    with tools.lock("postgres"), sandbox.online(), tempfile.TemporaryDirectory() as tmp:
        if layer.exists():
            return layer
        run("apt-get", "-qq", "download", *packages(), cwd=tmp, timeout=900)
        root = pathlib.Path(tmp, "root")
        for package in pathlib.Path(tmp).glob("*.deb"):
            run("dpkg-deb", "-x", package, root)
        for unused in ("doc", "locale", "man", "i18n"):
            shutil.rmtree(root / "usr/share" / unused, ignore_errors=True)
        with tarfile.open(layer.with_suffix(".new"), "w") as tar:
            for entry in sorted(root.iterdir()):
                tar.add(entry, entry.name)
        return layer.with_suffix(".new").rename(layer)


def make_image(path, *more_layers):
    packed = fetch_postgres()
    with tarfile.open(packed) as tar:
        programs = next(name for name in tar.getnames() if re.fullmatch(r"usr/lib/postgresql/\d+/bin", name))
    configuration = images.layer(
        images.entry("etc/passwd", f"root:x:0:0::/:/bin/sh\npostgres:x:{USER}:{USER}::/tmp:/bin/sh\n".encode()),
        images.entry("etc/group", f"root:x:0:\npostgres:x:{USER}:\n".encode()),
        images.entry("etc/hba.conf", b"local all all trust\nhost all all all trust\n"),
    )
    layers = [packed.read_bytes(), images.busybox_rootfs(), configuration, *more_layers]
    images.docker_archive(path, "local/postgres:1", ["postgres"], layers=layers, search=f"/{programs}:/bin")
