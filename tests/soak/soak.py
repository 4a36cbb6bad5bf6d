#!/usr/bin/env python3
"""Runs real containers on a server and an agent, with churn and broken workloads, and then empties the cluster.
Fails if a node exits, hangs or spins, if a deletion does not finish, or if descriptors, mounts, cgroups, links,
shims or pod directories leak. Writes samples.tsv, plot.svg and report.txt while it runs, and the logs at the end."""
import argparse
import datetime
import os
import pathlib
import random
import re
import shutil
import time

import sandbox
import svg_plot
import workloads
from api import ALL
from clusters import Cluster
from common import ROOT, run
from node_state import pod_groups
from workloads import BROKEN, HEALTHY, PATHS

TIMEOUT = 120  # seconds without a Lease renewal after which a node is hung
NAMESPACES = 4  # that hold short-lived workloads at any time
SPARE_DESCRIPTORS = 8  # connections and files that are opened on first use and kept
COLUMNS = {"rss": "RSS, MB", "anon": "anonymous RSS, MB", "fds": "descriptors", "cpu": "CPU seconds"}


def seconds(text):
    match = re.fullmatch(r"(\d+(?:\.\d+)?)([smh])", text)
    if not match:
        raise argparse.ArgumentTypeError("expected a number and a unit, such as 90s, 30m or 2h")
    return float(match[1]) * {"s": 1, "m": 60, "h": 3600}[match[2]]


parser = argparse.ArgumentParser(prog="./dev soak", description=__doc__)
parser.add_argument("duration", type=seconds, help="how long to run workloads, such as 2h")
parser.add_argument(
    "--idle",
    type=seconds,
    default="0s",
    help="how long to watch the empty cluster afterwards; Events expire after 1h (default 0s)",
)
parser.add_argument("--interval", type=seconds, default="5s", help="time between changes (default 5s)")
parser.add_argument("--seed", type=int, default=1, help="selects the changes (default 1)")
parser.add_argument("--output", type=pathlib.Path, default=ROOT / "build" / "soak", help="default build/soak")
args = parser.parse_args()

sandbox.enter(host_disk=True)
args.output.mkdir(parents=True, exist_ok=True)
chance = random.Random(args.seed)
server, agent = cluster = Cluster(servers="a", agents="b")
NODES = {node.role: node for node in cluster}
api = server.api
samples = []
milestones = {}  # name -> sample
started = time.monotonic()


def node_is_alive(role, node):
    assert node.running, f"the {role} exited with {node.process.poll()}"
    lease = api.get("lease", node.name, "kube-node-lease")
    age = time.time() - datetime.datetime.fromisoformat(lease["spec"]["renewTime"]).timestamp()
    assert age < TIMEOUT, f"the {role} has not renewed its Lease for {age:.0f} s"
    earlier = [s for s in samples if s["minute"] <= samples[-1]["minute"] - 3]
    if earlier and args.interval >= 1:
        first, last = earlier[-1], samples[-1]
        load = (last[f"{role} cpu"] - first[f"{role} cpu"]) / 60 / (last["minute"] - first["minute"])
        assert load < 0.25, f"the {role} has used {load:.0%} of a core for three minutes"


def usage(node):
    process = pathlib.Path(f"/proc/{node.process.pid}")
    status = dict(re.findall(r"(\w+):\s+(\d+) kB", (process / "status").read_text()))
    times = (process / "stat").read_text().rsplit(")", 1)[1].split()[11:13]
    return {
        "rss": int(status["VmRSS"]) / 1024,
        "anon": int(status["RssAnon"]) / 1024,
        "fds": len(os.listdir(process / "fd")),
        "cpu": sum(map(int, times)) / os.sysconf("SC_CLK_TCK"),
    }


def sample(milestone=None):
    for role, node in NODES.items():
        node_is_alive(role, node)
    row = {
        "minute": (time.monotonic() - started) / 60,
        "pods": len(api.list("pod", ALL)),
        "database": sum(file.stat().st_size for file in server.data.glob("state.db*")) / 2**20,
    }
    for role, node in NODES.items():
        row.update({f"{role} {column}": value for column, value in usage(node).items()})
    samples.append(row)
    if milestone:
        milestones[milestone] = row
    write_results()


def table():
    columns = {**milestones, "peak": {key: max(s[key] for s in samples) for key in samples[0]}, "latest": samples[-1]}
    rows = {"minute": "minute", "pods": "pods", "database": "database, MB"}
    rows.update({f"{role} {column}": f"{role} {label}" for role in NODES for column, label in COLUMNS.items()})
    lines = [" " * 26 + "".join(f"{name:>10}" for name in columns)]
    lines += [f"{label:26}" + "".join(f"{c[key]:10.1f}" for c in columns.values()) for key, label in rows.items()]
    return "\n".join(lines) + "\n"


def write_results(result="still running"):
    def series(*columns):
        return {f"{role} {column}": [s[f"{role} {column}"] for s in samples] for column in columns for role in NODES}

    charts = {
        "Resident memory, MB": series("rss", "anon"),
        "Open descriptors": series("fds"),
        "CPU seconds": series("cpu"),
        "Database, MB": {"state.db": [s["database"] for s in samples]},
        "Pods": {"pods": [s["pods"] for s in samples]},
    }
    marks = {name: s["minute"] for name, s in milestones.items() if name == "emptied"}
    (args.output / "plot.svg").write_text(svg_plot.render([s["minute"] for s in samples], charts, marks))
    rows = ["\t".join(samples[0])] + ["\t".join(f"{value:.2f}" for value in s.values()) for s in samples]
    (args.output / "samples.tsv").write_text("\n".join(rows) + "\n")
    (args.output / "report.txt").write_text(f"{table()}\n{result}\n")


def repeat(duration, action):
    period = min(max((args.duration + args.idle) / 300, 5), 30)
    end = time.monotonic() + duration
    next_sample = time.monotonic() + period
    while time.monotonic() < end:
        action()
        if time.monotonic() >= next_sample:
            sample()
            next_sample = time.monotonic() + period
        time.sleep(args.interval)


def leftovers(node):
    """What pods leave on a node."""

    def count(path):
        return sum(not name.startswith(".") for name in os.listdir(path)) if os.path.isdir(path) else 0

    mounts = pathlib.Path(f"/proc/{node.process.pid}/mounts").read_text().splitlines()
    return {
        "shims": len(node.shims()),
        "cgroups": pod_groups(node.state),
        "links": node.network.sh("ip -o link").count(": vethskf"),
        "mounts": sum(f" {node.state}/" in line or f" {node.data}/" in line for line in mounts),
        **{d: count(node.data / d) for d in ("kubelet/pods", "runtime/containers", "storage", "logs")},
        **{d: count(f"{node.state}/{d}") for d in ("sandboxes", "netns")},
    }


class Churn:
    def __init__(self):
        self.count = 0
        self.namespaces = {}  # name -> paths of the objects in it

    def add_namespace(self):
        self.count += 1
        name = f"soak-{self.count}"
        api.create_namespace(name)
        self.namespaces[name] = []
        return name

    def create(self, namespace, kind):
        self.count += 1
        objects = {**HEALTHY, **BROKEN}[kind](f"{kind}-{self.count}")
        api.create(*objects, namespace=namespace)
        return PATHS[objects[0]["kind"]].format(namespace) + "/" + objects[0]["metadata"]["name"]

    def delete(self, path):
        policy = chance.choice(["Background", "Foreground", "Orphan"])
        api.expect((200, 202, 404), "DELETE", path, {"propagationPolicy": policy})

    def add_workload(self, namespace):
        path = self.create(namespace, chance.choice(list(chance.choice([HEALTHY, BROKEN]))))
        if chance.random() < 0.25:  # while its pods are being set up
            time.sleep(chance.random() / 5)
            self.delete(path)
        else:
            self.namespaces[namespace].append(path)

    def delete_workload(self, namespace):
        if self.namespaces[namespace]:
            self.delete(self.namespaces[namespace].pop(0))

    def replace_namespace(self, namespace):
        del self.namespaces[namespace]
        api.delete("namespace", namespace, wait=False)
        self.add_namespace()

    def use_pod(self, namespace):
        """The pod can be in any state, so errors are accepted."""
        for name in api.names("pod", namespace)[:2]:
            for suffix in ("/log?container=main", f":{chance.choice([8080, chance.randrange(1, 60000)])}/proxy/"):
                api.attempt("GET", api.path("pod", name, namespace) + suffix, timeout=10)
            kubectl = *server.prefix, server.binary, "kubectl", "--kubeconfig", server.kubeconfig
            run(*kubectl, "exec", "-n", namespace, name, "--", "true", ok=False, timeout=TIMEOUT)

    def delete_pod(self, namespace):
        for name in api.names("pod", namespace)[:1]:
            self.delete(api.path("pod", name, namespace))

    def change(self):
        actions = {
            self.add_workload: 4,
            self.delete_workload: 2,
            self.use_pod: 2,
            self.delete_pod: 1,
            self.replace_namespace: 1,
        }
        chance.choices(list(actions), actions.values())[0](chance.choice(list(self.namespaces)))


churn = Churn()
baseline = {}


def delete_everything():
    def remaining():
        return [name for name in api.names("namespace") if name.startswith("soak-")]

    for name in remaining():
        api.expect((200, 202, 404, 409), "DELETE", api.path("namespace", name))
    churn.namespaces.clear()
    until_empty("objects are stuck in deletion", lambda: remaining() + api.names("pv"))


def until_empty(problem, find):
    end = time.monotonic() + 2 * TIMEOUT
    while found := find():
        assert time.monotonic() < end, f"{problem}: {found}"
        time.sleep(1)


def start():
    for node in cluster.start():
        api.wait("lease", node.name, namespace="kube-node-lease")
        node.load(name=workloads.IMAGE)
    time.sleep(min(args.duration / 5, 10))  # skiff releases its startup memory after five seconds
    sample("idle")
    baseline.update({role: leftovers(node) for role, node in NODES.items()})


def run_workloads():
    namespace = churn.add_namespace()
    for kind in [*HEALTHY, *BROKEN]:
        churn.create(namespace, kind)
    del churn.namespaces[namespace]  # these stay for the whole time
    for _ in range(NAMESPACES):
        churn.add_namespace()
    repeat(args.duration, churn.change)
    for node in cluster:
        api.wait_list("pod", namespace=namespace, fieldSelector=f"spec.nodeName={node.name},status.phase=Running")
    sample("loaded")


def empty_the_cluster():
    delete_everything()
    sample("emptied")
    repeat(args.idle, lambda: None)


def nothing_has_leaked():
    def leaks():
        found = []
        for role, node in NODES.items():
            found += [
                f"{role}: {count} {what}, {baseline[role][what]} at first"
                for what, count in leftovers(node).items()
                if count > baseline[role][what]
            ]
            if usage(node)["fds"] > milestones["idle"][f"{role} fds"] + SPARE_DESCRIPTORS:
                targets = run("ls", "-l", f"/proc/{node.process.pid}/fd", ok=False).stdout
                found.append(f"{role}: descriptors: {re.findall(r'-> (.*)', targets)}")
        return found

    until_empty("leaked", leaks)
    sample()


try:
    sandbox.run_steps(start, run_workloads, empty_the_cluster, nothing_has_leaked)
    result = "PASSED"
except BaseException as problem:
    result = f"FAILED: {problem!r}"
    raise
finally:
    for node in cluster:
        if node.process:
            shutil.copy(node.log_file, args.output / f"{node.role}.log")
    if samples:
        write_results(result)
    print(f"{table() if samples else ''}The plot and the logs are in {args.output}")
