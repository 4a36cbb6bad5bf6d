#!/usr/bin/env python3
"""./dev bench jobs: what Jobs cost a small server.

memory: runs Jobs without a TTL on a server in a memory cgroup, and then restarts it. The nodes are simulated, unless --real.
writes: counts the bytes that reach a journaled ext4 file system for each Job of a CronJob, with real containers. In place of
the minute between two Jobs, it flushes the file system after each. It creates the Jobs itself, as runs of the past."""
import argparse
import os
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import sandbox
from api import condition
from common import metric_value, run, text_of, wait_for
from manifests import BUSYBOX, manifest, owned_by
from memory_cgroup import limit_memory, peak_kib
from networks import add_uplink
from nodes import Server

JOBS = "/apis/batch/v1/namespaces/default/jobs"
SCHEDULED_AT = "batch.kubernetes.io/cronjob-scheduled-timestamp"  # makes the CronJob list the Job in its status
CONTAINER = {"name": "main", "image": BUSYBOX, "imagePullPolicy": "Never", "command": ["echo", "done"]}
SPEC = {"template": {"spec": {"restartPolicy": "Never", "containers": [CONTAINER]}}}


def run_jobs(api, numbers, **metadata):
    """Returns how many requests were refused for lack of memory."""
    refused = 0
    for number in numbers:
        job = manifest("Job", f"report-{number:08}", "batch/v1", metadata, spec=SPEC)
        while (response := api.request("POST", JOBS, job)).status == 429:
            refused += 1
            assert refused < 120, response.text
            time.sleep(1)
        assert response.status == 201, response.text
    for number in numbers:
        wait_for("a Job", lambda: condition(api.expect(200, "GET", f"{JOBS}/report-{number:08}"), "Complete"), 300, 0.2)
    return refused


def memory(options):
    flags = [] if options.real else ["--sim-nodes", 3, "--sim-pods"]
    server = limit_memory(Server(*flags), options.mib << 20)
    if not options.real:
        server.flags.append(server.write("pods.json", {"pods": [{"runs": "10ms"}]}))
    api, refused = server.start_node().api, 0

    def report(when):
        status, metrics = text_of(f"/proc/{server.process.pid}/status"), api.text("/metrics")
        anonymous = int(status.split("RssAnon:")[1].split()[0])
        paged_out = metric_value(metrics, "skiff_store_paged_out_bytes") / 1024
        sizes = " | ".join(f"{kib / 1024:.0f}" for kib in (anonymous, peak_kib(server.process.pid), paged_out))
        print(f"| {when} | {sizes} | {refused} |", flush=True)

    print("| Jobs | Anonymous MiB | Peak resident MiB | Paged out MiB | Refused |\n| --- | --- | --- | --- | --- |")
    report(0)
    step = 10 if options.real else 50
    for done in range(step, options.jobs + 1, step):
        refused += run_jobs(api, range(done - step, done))
        if not options.keep_events:
            api.expect(200, "DELETE", "/api/v1/namespaces/default/events")
        if done * 10 // options.jobs > (done - step) * 10 // options.jobs:
            report(f"{done:,}")
    server.restart()
    refused += run_jobs(api, range(options.jobs, options.jobs + step))
    report("after a restart")
    assert len(api.list("job", labelSelector="job-name=report-00000007")) == 1
    report("after a list with a selector")
    server.skiff("snapshot", "save", cwd=server.files)
    report("after a snapshot")
    status = server.skiff("status").stdout
    report("after skiff status")
    assert server.kubectl("get", "jobs").stdout.count("Complete") == options.jobs + step
    report("after kubectl get jobs")
    print("\n" + status)


def writes(options):
    disk = sandbox.directory()
    run("mke2fs", "-q", "-t", "ext4", "-E", "lazy_itable_init=0,lazy_journal_init=0", f"{disk}.img", "4G")
    run("mount", "-o", "loop", f"{disk}.img", disk)
    (disk / "log").mkdir()
    run("mount", "--bind", disk / "log", "/var/log")
    device = os.stat(disk).st_dev
    server = Server()
    server.data = disk / "data"
    api = server.start_node().api
    spec = {"schedule": "* * * * *", "suspend": True, "jobTemplate": {"spec": SPEC}}
    owner = owned_by(api.create(manifest("CronJob", "report", "batch/v1", spec=spec)), controller=True)

    def counters():
        run("sync", "-f", disk)
        sectors = int(text_of(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").split()[6])
        metrics = api.text("/metrics")
        names = "bytes_written", "fsyncs"
        return sectors * 512, *(metric_value(metrics, f"skiff_store_{name}_total") for name in names)

    warm_up = 30  # until the write-ahead log has its final size
    first_run = time.time() - 60 * (warm_up + options.jobs)
    for number in range(warm_up + options.jobs):
        if number == warm_up:
            before = counters()
        scheduled = time.strftime("%FT%TZ", time.gmtime(first_run + 60 * number))
        run_jobs(api, [number], annotations={SCHEDULED_AT: scheduled}, **owner)
        api.wait_list("pod", lambda pods: len(pods) <= 3)
        wait_for("the removal of the pods' files", lambda: len(os.listdir("/var/log/pods")) <= 3 and not server.shims())
        after = counters()
    total, database, syncs = ((last - first) / options.jobs for first, last in zip(before, after))
    print(
        f"each Job: {total / 1e3:.0f} kB to the device; the database writes {database / 1e3:.0f} kB, {syncs:.1f} syncs"
    )
    print(f"one Job each minute: {total * 1440 / 1e9:.2f} GB a day")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True)
    for command, jobs in (memory, 20_000), (writes, 80):
        flags = commands.add_parser(command.__name__)
        flags.set_defaults(command=command)
        flags.add_argument("--jobs", type=int, default=jobs, help=f"number of Jobs (default {jobs})")
    flags = commands.choices["memory"]
    flags.add_argument("--mib", type=int, default=128, help="the server's memory limit (default 128)")
    flags.add_argument("--real", action="store_true", help="run real containers")
    flags.add_argument("--keep-events", action="store_true", help="do not delete Events, as their expiry would")
    options = parser.parse_args()
    sandbox.enter()
    with sandbox.script():
        add_uplink()
        options.command(options)


if __name__ == "__main__":
    main()
