"""./dev bench commands: skiff's commands in a local cluster of simulated nodes, at a usual size and at ten times that.
Every three pods have a Deployment and a Service.

The peer of `skiff kubectl` is the real kubectl with the same arguments. The other commands have none, so their baseline
is the real `kubectl get pods` in the same cluster. The worst ratio at the larger size comes first."""
import argparse
import dataclasses
import json
import os
import statistics
import time
from collections.abc import Callable, Iterator

import sandbox
import tools
from local_clusters import LocalUser
from manifests import BUSYBOX, deployment, manifest
from networks import add_uplink

REPLICAS = 3
BASELINE = "get pods"
# Repeating these changes nothing. None writes many objects, because kubectl limits the rate of its requests.
KUBECTL = (
    "version",
    "api-resources",
    "explain pod.spec --recursive",
    "auth can-i create pods",
    "get pods",
    "get pods -o wide",
    "get pods -o json",
    "get pods -o yaml",
    "get pods -o jsonpath={.items[*].status.podIP}",
    "get pods -o name --sort-by=.metadata.name",
    "get all -A",
    "describe deployment app-0",
    "describe node sim-1",
    "events",
    "rollout status deployment/app-0",
    "wait --for=condition=Available deployment/app-0",
    "apply -f app-0.json",
    "diff -f app-0.json",
    "label --overwrite service app-0 team=a",
    "drain sim-1 --dry-run=client",
)
REPEATABLE = (
    "version",
    "ls",
    "status",
    "check",
    "check security",
    "why deployment/app-0",
    "history",
    "history deployment/app-0",
    "undo -n default --to 1s --dry-run",
    "support",
    "snapshot save snapshots/",
    "snapshot ls snapshots",
    "image ls",
    "cache status",
    "user ls",
    "encryption status",
    "connect -- true",
)
# Each of these depends on those before it.
ONCE = (
    "user add reader --role view",
    "token create",
    "encryption rotate",
    "pause",
    "resume",
    "save",
    "export default export.skiff",
    "reset",
    "stop",
    "start",
    "clone default copy",
    "down copy",
    "down default",
)


@dataclasses.dataclass
class Timing:
    ours: float
    peer: float

    @property
    def ratio(self) -> float:
        return self.peer / self.ours


def seconds(work: Callable[[], object], runs: int) -> float:
    def once() -> float:
        start = time.monotonic()
        work()
        return time.monotonic() - start

    return statistics.median(once() for _ in range(runs))


def workloads(pods: int) -> Iterator[dict[str, object]]:
    for name in (f"app-{number}" for number in range(pods // REPLICAS)):
        app = deployment(name, BUSYBOX)
        app["spec"]["replicas"] = REPLICAS
        yield app
        yield manifest("Service", name, spec={"selector": {"app": name}, "ports": [{"port": 80}]})


def time_commands(user: LocalUser, pods: int, runs: int) -> dict[str, Timing]:
    up = seconds(lambda: user.skiff("up --sim-nodes 50"), 1)
    user.write("apps.json", json.dumps({"apiVersion": "v1", "kind": "List", "items": list(workloads(pods))}))
    user.write("app-0.json", json.dumps(next(workloads(pods))))
    user.run("mkdir", "-p", "snapshots")
    user.skiff("kubectl apply -f apps.json")
    user.skiff("kubectl wait --for=condition=Available deployments --all --timeout=170s")
    out = {}
    for line in KUBECTL:
        ours = seconds(lambda: user.skiff("kubectl " + line), runs)
        out["kubectl " + line] = Timing(ours, seconds(lambda: user.kubectl(line), runs))
    baseline = out["kubectl " + BASELINE].peer
    out["up"] = Timing(up, baseline)
    for line in REPEATABLE + ONCE:
        out[line] = Timing(seconds(lambda: user.skiff(line), 1 if line in ONCE else runs), baseline)
    return out


def measure(options: argparse.Namespace) -> None:
    user, sizes = LocalUser(os.geteuid()), (options.pods, 10 * options.pods)
    small, large = (time_commands(user, pods, options.runs) for pods in sizes)
    print(f"| skiff | {sizes[0]} pods, s | Ratio | {sizes[1]} pods, s | Ratio |\n" + "| --- " * 5 + "|")
    for line in sorted(large, key=lambda line: large[line].ratio):
        cells = (f"{timing.ours:.3f} | {timing.ratio:.1f}" for timing in (small[line], large[line]))
        print(f"| {line} | {' | '.join(cells)} |")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--pods", type=int, default=300, help="the smaller size (default 300)")
    parser.add_argument("--runs", type=int, default=3, help="the table has their medians (default 3)")
    arguments = parser.parse_args()
    tools.kubectl()  # the sandbox cannot download it
    sandbox.enter(host_disk=True)
    with sandbox.script():
        add_uplink()
        measure(arguments)
