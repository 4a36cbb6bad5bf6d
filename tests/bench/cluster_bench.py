#!/usr/bin/env python3
"""A whole server, measured from outside: size, starts, time to Ready, memory, idle CPU and writes, durable creates."""
import os
import pathlib
import re
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import sandbox
import tools
from api import Api, is_ready
from common import ROOT, metric_value, wait_for
from node_state import memory_of
from nodes import Server

IDLE_SECONDS = int(os.environ.get("IDLE_SECONDS", "60"))
WEB = ROOT / "configs/examples/web.yaml"
TOKEN = "admin"  # of Server.with_users()


def rss_mb(pid):
    return memory_of(pid, "VmRSS") / 2**20


def own_mb(pid):
    """What several processes share counts for each in part."""
    text = pathlib.Path(f"/proc/{pid}/smaps_rollup").read_text()
    return int(re.search(r"^Pss:\s+(\d+)", text, re.M).group(1)) / 1024


def cpu_seconds(pid, main_thread=False):
    fields = (
        pathlib.Path(f"/proc/{pid}/task/{pid}/stat" if main_thread else f"/proc/{pid}/stat")
        .read_text()
        .rsplit(")", 1)[1]
        .split()
    )
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def written_bytes(pid):
    text = pathlib.Path(f"/proc/{pid}/io").read_text()
    return int(re.search(r"write_bytes: (\d+)", text).group(1))


def answers(api):
    return api.attempt("GET", "/readyz", timeout=1).status == 200


def node_is_ready(api):
    return any(map(is_ready, api.expect(200, "GET", "/api/v1/nodes")["items"]))


def start(server, *probes):
    """Seconds from exec until each probe in turn is true, asked every millisecond."""
    api, began, seconds = Api(token=TOKEN), time.monotonic(), []
    server.begin()
    for probe in probes:
        wait_for(probe.__name__, lambda: probe(api), 20, 0.001)
        seconds.append(time.monotonic() - began)
    return seconds


def fifty_pods(server):
    """0 to 50 pods, and what they cost."""
    server.kubectl("scale", "deployment/web", "--replicas=0")
    server.api.wait_list("pod", lambda pods: not pods)
    began = time.monotonic()
    server.kubectl("scale", "deployment/web", "--replicas=50")
    server.api.wait_rollout("deployment", "web")
    print(f"0 to 50 Ready pods              {time.monotonic() - began:8.2f} s")
    shims = server.shims()
    print(f"server and {len(shims)} shims resident    {rss_mb(server.process.pid) + sum(map(own_mb, shims)):8.1f} MB")


def creates(server, connections=64, seconds=10, prefix="b"):
    script = server.data / "create.lua"
    script.write_text(
        "local n, id = 0, 0\nlocal threads = 0\n"
        'function setup(thread) threads = threads + 1; thread:set("id", threads) end\n'
        "request = function()\n  n = n + 1\n"
        '  local body = string.format(\'{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"%s-%d-%d"},'
        '"data":{"a":"%s"}}\', "' + prefix + '", id, n, string.rep("x", 380))\n'
        '  return wrk.format("POST", "/api/v1/namespaces/default/configmaps", '
        f'{{["Authorization"]="Bearer {TOKEN}", ["Content-Type"]="application/json"}}, body)\nend\n'
        "response = function(status) if status ~= 201 then wrk.thread:stop() end end\n"
        'done = function(summary, latency) print(string.format("P99 %f", latency:percentile(99) / 1000)) end\n'
    )
    out = subprocess.run(
        ["wrk", "-t1", f"-c{connections}", f"-d{seconds}s", "-s", str(script), "https://127.0.0.1:6443"],
        capture_output=True,
        text=True,
    ).stdout
    rate = float(re.search(r"Requests/sec:\s+([\d.]+)", out).group(1))
    p99 = float(re.search(r"P99 ([\d.]+)", out).group(1))
    bad = re.search(r"Non-2xx or 3xx responses: (\d+)", out)
    return rate, p99, int(bad.group(1)) if bad else 0


def keys(server):
    return int(metric_value(server.api.text("/metrics"), "skiff_store_keys"))


def fsyncs_per_second(directory, seconds=2):
    path = directory / "fsync"
    fd = os.open(path, os.O_CREAT | os.O_WRONLY, 0o600)
    count, end = 0, time.monotonic() + seconds
    while time.monotonic() < end:
        os.write(fd, b"x" * 4096)
        os.fdatasync(fd)
        count += 1
    os.close(fd)
    path.unlink()
    return count / seconds


def etcd_puts(bench, directory):
    """Puts a second of a lone etcd at 64 connections over plain HTTP, its p99 in ms; None where there is none."""
    out = subprocess.run([bench, str(directory), "1", "etcd"], capture_output=True, text=True).stdout
    found = re.search(r"etcd puts, +64 connections +(\d+) /s.*p99 +([\d.]+) ms", out)
    return (float(found.group(1)), float(found.group(2))) if found else None


def durable_creates(server, bench, turns=3):
    """Creates, and etcd's puts and the bare disk beside them in turns, since the machine is not the same all the time."""
    ratios = []
    for turn in range(turns):
        before = keys(server)
        rate, p99, bad = creates(server, seconds=5, prefix=f"b{turn}")
        created = keys(server) - before
        print(
            f"durable creates, 64 connections {rate:8.0f} /s    (goal 5000), p99 {p99:.1f} ms (goal 50), {bad} refused, {created} new keys"
        )
        fsyncs = fsyncs_per_second(server.data)
        print(f"  beside them: one bare fdatasync after another {fsyncs:.0f}/s; ratio {rate / fsyncs:.2f}")
        etcd = etcd_puts(bench, server.data) if bench else None
        if etcd:
            print(f"  beside them: etcd {etcd[0]:.0f} puts/s, p99 {etcd[1]:.1f} ms; ratio {rate / etcd[0]:.2f}")
            ratios.append(rate / etcd[0])
    if ratios:
        print(
            f"creates to etcd's puts, median  {sorted(ratios)[len(ratios) // 2]:8.2f}       (goal 3; {min(ratios):.2f}..{max(ratios):.2f})"
        )


def main():
    tools.kubectl()  # its download is not to be measured
    sandbox.enter(host_disk=True)
    server = Server().with_users()
    with sandbox.script():
        size = os.path.getsize(server.binary) / 1e6
        print(f"binary                          {size:8.1f} MB    (goal 20)")
        ready, node = start(server, answers, node_is_ready)
        print(f"first start to /readyz          {ready * 1000:8.0f} ms    (goal 300)")
        print(f"first start to a Ready node     {node * 1000:8.0f} ms")
        server.stop()
        starts = []
        for _ in range(5):
            starts.append(start(server, answers)[0] * 1000)
            server.stop()
        print(
            f"start to /readyz, median of 5   {sorted(starts)[2]:8.0f} ms    (goal 50; {min(starts):.0f}..{max(starts):.0f})"
        )
        server.start()
        server.api.wait_list("node", lambda nodes: any(map(is_ready, nodes)))
        began = time.monotonic()
        server.kubectl("apply", "-f", WEB)
        server.api.wait_rollout("deployment", "web")
        print(f"apply of 3 replicas to 3 Ready  {time.monotonic() - began:8.2f} s     (goal 1)")
        time.sleep(5)
        pid = server.process.pid
        cpu, io = cpu_seconds(pid), written_bytes(pid)
        time.sleep(IDLE_SECONDS)
        share = (cpu_seconds(pid) - cpu) / IDLE_SECONDS * 100
        per_hour = (written_bytes(pid) - io) / IDLE_SECONDS * 3600 / 1000
        shims = [rss_mb(p) for p in server.shims()]
        print(f"server resident                 {rss_mb(pid):8.1f} MB    (goal 25)")
        print(f"a shim resident, largest of {len(shims)}   {max(shims):8.2f} MB    (goal 2)")
        print(f"idle CPU over {IDLE_SECONDS} s             {share:8.2f} %     (goal 0.2)")
        print(f"idle writes                     {per_hour:8.0f} KB/h  (goal 50)")
        fifty_pods(server)
        print(f"durable creates, 16 connections {creates(server, 16, 5, 'few')[0]:8.0f} /s")
        durable_creates(server, sys.argv[1] if len(sys.argv) > 1 else None)


if __name__ == "__main__":
    main()
