#!/usr/bin/env python3
"""./dev bench backup: saves PostgreSQL under load, and restores it on a new machine.

The server and the commands share a memory cgroup. tar and zstd run under the same load, in the same cgroup, and flush
their output as skiff does. They neither encrypt nor read back, and their copy of a running database is not usable."""
import argparse
import os
import pathlib
import re
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import sandbox  # noqa: E402
from age import PASSPHRASE  # noqa: E402
from common import SKIFF, run, wait_for  # noqa: E402
from memory_cgroup import limit_memory, peak_kib  # noqa: E402
from nodes import Server  # noqa: E402
from postgres_image import DATABASE, make_image  # noqa: E402

ROW_BYTES = 1_170  # on disk, with the index
# Half of each row is hexadecimal noise, so that the table shrinks to about a third.
FILL = """create table items (id int primary key, version int default 0, body text) with (fillfactor = 90);
insert into items (id, body) select i, (select string_agg(md5(i || '-' || j), '') from generate_series(1, 16) j)
  || repeat('padding ', 60) from generate_series(1, {rows}) i;
create table journal (id serial primary key, item int); checkpoint"""
TRANSACTION = r"""\set item random(1, {rows})
begin; update items set version = version + 1 where id = :item; insert into journal (item) values (:item); end;
"""
LOAD = (
    "cat > /tmp/load.sql <<'END'\n{script}END\npgbench -h /tmp -n -f /tmp/load.sql -T 3600 -R {rate} >/dev/null 2>&1 &"
)


def sql(server, statement):
    return server.api.exec("db-0", "psql", "-h", "/tmp", "-Atc", statement).stdout.strip()


def timed(server, *command):
    """Runs the command in the server's cgroup. Returns its seconds, its peak resident MiB and its output."""
    os.sync()
    start = time.monotonic()
    words = [str(word) for word in command]
    with subprocess.Popen(
        words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **server.options
    ) as child:
        output = child.stdout.read()
        _, status, usage = os.wait4(child.pid, 0)
    assert status == 0, output
    return time.monotonic() - start, usage.ru_maxrss / 1024, output


def start_database(options, rows):
    server = limit_memory(Server(name="old"), options.mib << 20).start_node()
    make_image(server.files / "postgres.tar")
    server.skiff("image", "import", server.files / "postgres.tar")
    server.api.create(DATABASE.replace("postgres -c", "postgres -c jit=off -c max_wal_size=128MB -c"))
    server.api.wait_ready("db-0", seconds=300)
    # In the background, because an exec has a time limit.
    server.api.sh("db-0", f'(psql -h /tmp -c "{FILL.format(rows=rows)}"; touch /tmp/filled) >/dev/null 2>&1 &')
    wait_for("the rows", lambda: server.api.sh("db-0", "ls /tmp/filled", ok=False).startswith("/tmp"), 3600, 2)
    server.api.sh("db-0", LOAD.format(script=TRANSACTION.format(rows=rows), rate=options.rate))
    wait_for("the load", lambda: int(sql(server, "select count(*) from journal")) > options.rate, 300, 1)
    return server


def check_rows(server, rows, committed):
    wait_for(
        "the database", lambda: server.api.exec("db-0", "pg_isready", "-h", "/tmp", ok=False).returncode == 0, 600, 1
    )
    assert sql(server, f"select count(*) from journal where id <= {committed}") == str(committed)
    # Each transaction is there wholly or not at all.
    transactions = sql(server, "select count(*) from journal")
    assert sql(server, "select count(*), sum(version) from items") == f"{rows}|{transactions}"
    print(f"All {rows} rows and all {committed} transactions from before the backup are there, of {transactions}.")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=2000, help="size of the table")
    parser.add_argument("--mib", type=int, default=256, help="memory limit of skiff")
    parser.add_argument("--rate", type=int, default=200, help="transactions per second")
    options = parser.parse_args()
    sandbox.enter()
    with sandbox.script():
        rows, out = options.megabytes * 1_000_000 // ROW_BYTES, sandbox.directory()
        old = start_database(options, rows)
        secret = f"--passphrase-file={old.write('passphrase', PASSPHRASE)}"
        size = int(run("du", "-sb", old.data / "storage", ok=False).stdout.split()[0])
        # tar exits with 1 if a file has changed meanwhile.
        archive = f"tar c --warning=none -C {old.data} storage images || [ $? = 1 ]"
        pack = f"({archive}) | zstd -q -o {out}/tar && sync {out}/tar"
        tar_save = timed(old, "bash", "-o", "pipefail", "-c", pack)
        committed = int(sql(old, "select max(id) from journal"))
        save = timed(old, SKIFF, "snapshot", "save", out / "skiff", "--volumes", secret, "--data-dir", old.data)
        assert "warning" not in save[2], save[2]
        server_mib = peak_kib(old.process.pid) / 1024
        old.remove()

        new, unpacked = limit_memory(Server(), options.mib << 20), sandbox.directory()
        tar_restore = timed(new, "bash", "-c", f"zstd -dc {out}/tar | tar x -C {unpacked} && sync -f {unpacked}")
        restore = timed(new, SKIFF, "snapshot", "restore", out / "skiff", secret, "--data-dir", new.data)
        check_rows(new.start(), rows, committed)
        pause = re.search(r"pause of a pod was (\d+) ms", save[2])[1]
        sizes = [
            f"{count / 1e6:.0f} MB" for count in (size, (out / "skiff").stat().st_size, (out / "tar").stat().st_size)
        ]
        print("The volume has {}, the snapshot {}, and tar's file {}.".format(*sizes))
        print(f"The database was paused for {pause} ms. The server's peak was {server_mib:.0f} MiB.\n")
        print("| | skiff, s | tar and zstd, s | Ratio | Peak MiB of the command |\n| --- | --- | --- | --- | --- |")
        for name, ours, theirs in (("save", save, tar_save), ("restore", restore, tar_restore)):
            print(f"| {name} | {ours[0]:.1f} | {theirs[0]:.1f} | {ours[0] / theirs[0]:.2f} | {ours[1]:.0f} |")


if __name__ == "__main__":
    main()
