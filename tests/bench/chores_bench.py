#!/usr/bin/env python3
"""./dev bench chores: the server's CPU time for a scrape of each of the kubelet's endpoints, with real pods."""
import argparse
import pathlib
import sys
import time
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import sandbox  # noqa: E402
from manifests import BUSYBOX, deployment  # noqa: E402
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


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    sandbox.enter()
    with sandbox.script():
        add_uplink()
        scrapes([6, 60])


if __name__ == "__main__":
    main()
