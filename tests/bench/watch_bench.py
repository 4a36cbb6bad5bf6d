#!/usr/bin/env python3
"""Benchmarks watches over HTTPS: the cost of idle ones, and fan-out of one write to a thousand."""
import time

from cluster_bench import TOKEN, creates, rss_mb  # extends sys.path
import sandbox
from api import Api
from api_load import Load
from clusters import MAPS, NO_NODE
from common import wait_for
from manifests import manifest
from nodes import Server

WATCH = MAPS + "?watch=1&timeoutSeconds=3600"


def certificate(server):
    """The administrator's certificate and key, in one file."""
    pki = server.data / "pki"
    return server.write("admin.pem", (pki / "admin.crt").read_text() + (pki / "admin.key").read_text())


def config_maps(server):
    """How many there are, and the revision at which they were counted."""
    meta = server.api.get("configmap", None, limit=1)
    return len(meta["items"]) + meta["metadata"].get("remainingItemCount", 0), meta["metadata"]["resourceVersion"]


def fan_out(server, watchers, seconds):
    """Creates as fast as 64 connections can while `watchers` look on."""
    before, revision = config_maps(server)
    load = Load("watch", f"{WATCH}&resourceVersion={revision}", watchers)
    rate, p99, bad = creates(server, seconds=seconds, prefix=f"w{watchers}")
    created = config_maps(server)[0] - before
    wait_for("the last event", lambda: load.figures()[1] >= created * (watchers - load.figures()[2]), 60, 0.5)
    elapsed, events, ended = load.figures()
    load.stop()
    print(
        f"{watchers} watches: {events / elapsed:10.0f} events/s   (goal 200000), {ended} dropped, "
        f"{created} creates at {rate:.0f}/s, p99 {p99:.1f} ms, {bad} refused"
    )


def paced_creates(prefix, rate=200, seconds=5):
    """Milliseconds, median and p99, of creates that come at their own pace over one connection."""
    api = Api(token=TOKEN)
    began, times = time.monotonic(), []
    for n in range(rate * seconds):
        time.sleep(max(0.0, began + n / rate - time.monotonic()))
        body = manifest("ConfigMap", f"{prefix}-{n}", data={"a": "x" * 380})
        start = time.monotonic()
        api.expect(201, "POST", MAPS, body)
        times.append((time.monotonic() - start) * 1000)
    times.sort()
    return times[len(times) // 2], times[len(times) * 99 // 100]


def unharmed(server, watchers):
    """200 creates a second, which `watchers` make 200,000 events a second, beside the same with nobody watching."""
    alone = paced_creates("alone")
    _, revision = config_maps(server)
    load = Load("watch", f"{WATCH}&resourceVersion={revision}", watchers)
    watched = paced_creates("watched")
    ended = load.figures()[2]
    load.stop()
    print(
        f"200 creates/s: p50 {alone[0]:.1f} ms, p99 {alone[1]:.1f} ms; before {watchers} watches: "
        f"p50 {watched[0]:.1f} ms, p99 {watched[1]:.1f} ms, {ended} dropped"
    )


def idle_watchers(server, count, what, credential):
    """Each on a TLS connection of its own. What the first crowd leaves would make the second look cheap."""
    before = rss_mb(server.process.pid)
    load = Load("watch", WATCH.replace("configmaps", "secrets"), count, credential=credential)
    time.sleep(5)
    each = (rss_mb(server.process.pid) - before) * 1024 * 1024 / count
    load.stop()
    time.sleep(5)
    left = rss_mb(server.process.pid) - before
    print(f"an idle watch, {what:20} {each:8.0f} bytes (goal 20480); {left:.1f} MB stay when {count} have left")


def main():
    sandbox.enter(host_disk=True)
    with sandbox.script():
        server = Server(*NO_NODE).with_users().start()
        time.sleep(6)
        for what, credential in (("a client certificate", certificate(server)), ("a token", TOKEN)):
            idle_watchers(server, 10000, what, credential)
        rate, p99, _ = creates(server, seconds=5)
        print(f"no watches: creates at {rate:.0f}/s, p99 {p99:.1f} ms")
        unharmed(server, 1000)
        fan_out(server, 10, 5)
        fan_out(server, 1000, 10)


main()
