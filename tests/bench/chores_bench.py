#!/usr/bin/env python3
"""./dev bench chores: what monitoring and `skiff status` cost.

scrapes: the server's CPU time for each of the kubelet's endpoints, with real pods.
status: the time of `skiff status` in a cluster with simulated nodes, beside `skiff kubectl get pods`."""
import argparse
import os
import pathlib
import sys
import time
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import sandbox  # noqa: E402
from local_clusters import LocalUser  # noqa: E402
from manifests import BUSYBOX, deployment, manifest  # noqa: E402
from networks import add_uplink  # noqa: E402
from nodes import Server  # noqa: E402

ENDPOINTS = "stats/summary", "stats/summary?only_cpu_and_memory=true", "metrics/resource", "metrics/cadvisor"
SCRAPES = 50


def mean_ms(clock: Callable[[], float], action: Callable[[], object], count: int) -> float:
    action()
    start = clock()
    for _ in range(count):
        action()
    return (clock() - start) * 1000 / count


def scrapes(sizes: list[int]) -> None:
    server = Server(name="node").start_node()
    api, cpu_clock = server.api, (~server.process.pid << 3) | 2  # what clock_getcpuclockid() returns
    api.create(deployment("web", BUSYBOX, container={"command": ["sleep", "10000"]}))
    print("| Pods | " + " | ".join(ENDPOINTS) + " |\n" + "| --- " * (len(ENDPOINTS) + 1) + "|")
    for pods in sizes:
        api.patch("deployment", "web", {"spec": {"replicas": pods}})
        api.wait_rollout("deployment", "web")
        paths = [f"/api/v1/nodes/node/proxy/{endpoint}" for endpoint in ENDPOINTS]
        costs = [mean_ms(lambda: time.clock_gettime(cpu_clock), lambda: api.text(path), SCRAPES) for path in paths]
        print(f"| {pods} | " + " | ".join(f"{cost:.1f} ms" for cost in costs) + " |", flush=True)
    server.remove()


def status(sizes: list[int]) -> None:
    user = LocalUser(os.geteuid())
    user.skiff("up --sim-nodes 50")
    api, done = user.api(), 0
    print("| Pods | skiff status | skiff kubectl get pods | Ratio |\n| --- | --- | --- | --- |")
    for pods in sizes:
        for name in (f"app-{number}" for number in range(done, pods // 3)):
            app = deployment(name, BUSYBOX)
            app["spec"]["replicas"] = 3
            api.create(app, manifest("Service", name, spec={"selector": {"app": name}, "ports": [{"port": 80}]}))
        done = pods // 3
        api.wait_rollout("deployment", f"app-{done - 1}")
        ours = mean_ms(time.monotonic, lambda: user.skiff("status"), 3)
        listing = mean_ms(time.monotonic, lambda: user.skiff("kubectl get pods"), 3)
        print(f"| {pods} | {ours:.0f} ms | {listing:.0f} ms | {listing / ours:.2f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", nargs="?", choices=["scrapes", "status"], help="default: both")
    part = parser.parse_args().part
    sandbox.enter()
    with sandbox.script():
        add_uplink()
        if part != "status":
            scrapes([6, 60])
        if part != "scrapes":
            status([300, 3000])


if __name__ == "__main__":
    main()
