#!/usr/bin/env python3
"""./dev bench dashboard: how long the dashboard takes in Chromium. The steps are in dashboard_bench.mjs.

A first view counts from the start of the navigation, with an empty browser cache. A change counts from the start of the
API request. The pods of the list run on simulated nodes; the log is that of a real container."""
import argparse
import pathlib
import statistics
import time

import sandbox
from browser import Browser
from common import text_of, wait_for
from manifests import busybox_pod, demo_pod, deployment
from networks import add_uplink
from nodes import Server

FLOWS = pathlib.Path(__file__).resolve().with_suffix(".mjs")
PODS_PER_NODE = 100


def report(name: str, unit: str, samples: list[float]) -> None:
    print(f"| {name} | {statistics.median(samples):.0f} {unit} | {max(samples):.0f} {unit} |", flush=True)


def renderer_peak_megabytes() -> dict[str, float]:
    """Of the largest tab, with and without the files that it maps. The sandbox shows only its own processes."""

    def megabytes(process: pathlib.Path, field: str) -> float:
        return int(text_of(process / "status").split(field + ":")[1].split()[0]) * 1024 / 1e6

    tabs = [p for p in pathlib.Path("/proc").glob("[0-9]*") if "--type=renderer" in text_of(p / "cmdline")]
    tab = max(tabs, key=lambda process: megabytes(process, "VmHWM"))
    return {"resident": megabytes(tab, "VmHWM"), "own": megabytes(tab, "VmHWM") - megabytes(tab, "RssFile")}


def measure(options: argparse.Namespace) -> None:
    server = Server(name="node")
    server.flags += server.kubelet_config(containerLogMaxSize="1Gi")
    api = server.start_node().api
    browser = Browser()

    def create_pod(name: str) -> float:
        began = time.time() * 1000
        api.create(demo_pod(name))
        return began

    def run_flow(name: str) -> None:
        functions = {"report": report, "create_pod": create_pod, "peak_megabytes": renderer_peak_megabytes}
        browser.run(server, api, (FLOWS, name), options=lambda: vars(options), **functions)

    print("| | Median | Highest |\n| --- | --- | --- |")
    api.create(deployment("web", replicas=3))
    api.wait_rollout("deployment", "web")
    run_flow("overview")
    api.delete("deployment", "web")

    line = "level=info method=GET path=/api/orders status=200 request=%d."
    script = f"""seq {options.lines} | awk '{{printf "{line}\\n", $1}}'; sleep 10000"""
    api.create(busybox_pod("talker", script))
    api.wait_ready("talker")
    wait_for("the last line", lambda: f"={options.lines}." in api.logs("talker", tailLines=1), 300, 0.5)
    run_flow("log")
    api.delete("pod", "talker")

    api.patch("node", "node", {"spec": {"unschedulable": True}})
    server.restart("--sim-nodes", str(options.pods // PODS_PER_NODE + 1))
    api = server.api
    api.create(deployment("many", replicas=options.pods))
    api.wait_rollout("deployment", "many", seconds=900)
    run_flow("list")
    browser.close()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--pods", type=int, default=10_000, help="number of pods in the list (default 10000)")
    parser.add_argument("--lines", type=int, default=1_000_000, help="number of lines in the log (default 1000000)")
    parser.add_argument("--runs", type=int, default=5, help="number of samples of each figure (default 5)")
    options = parser.parse_args()
    sandbox.enter()
    with sandbox.script():
        add_uplink()
        measure(options)


if __name__ == "__main__":
    main()
