#!/usr/bin/env python3
"""Compares the controllers, the scheduler and the lifecycle of pods with upstream's, in random scenarios.

    scenario_diff.py record FILE FIRST-SEED COUNT [FAMILY...] --upstream DIR
    scenario_diff.py replay FILE [SCENARIO...]                  # on build/skiff or $SKIFF; exit status 1 if any differs
    scenario_diff.py replay FILE [SCENARIO...] --upstream DIR   # shows where upstream differs from itself
    scenario_diff.py show FILE SCENARIO...

DIR has etcd and the programs of Kubernetes 1.34. The default families are those of the control plane; `lifecycle` runs real
pods, and needs a file of its own. A file's scenarios run at the same time, so record about a hundred in each. Run it as root.
See docs/internals/upstream.md.
"""
import argparse
import collections
import json
import os
import pathlib
import re
import string
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e/lib"))
import container_view
import isolated_node
import sandbox
import scenarios
import upstream
from common import run, text_of, wait_for
from families import autoscaling, cluster, lifecycle, scheduling, storage, workloads
from images import docker_archive
from scenario_clusters import ControlPlane, PodNode

MODULES = workloads, cluster, storage, autoscaling, scheduling, lifecycle
FAMILIES = {family.__name__: family for module in MODULES for family in module.FAMILIES}


def restarted(process):
    process.kill()
    process.wait()
    return isolated_node.spawn(*process.args)


def all_sleep(pids):
    threads = (f"/proc/{pid}/task/{thread}" for pid in pids for thread in os.listdir(f"/proc/{pid}/task"))
    return not any(") R " in text_of(thread + "/stat") for thread in threads)


class UpstreamControlPlane(ControlPlane):
    def __init__(self, programs):
        self.programs = programs
        super().__init__()

    def start(self):
        os.chdir(sandbox.directory())
        os.environ["ETCD_UNSAFE_NO_FSYNC"] = "true"
        flags = "--service-cluster-ip-range=10.43.0.0/16", "--enable-priority-and-fairness=false"
        api = upstream.start(self.programs, self.ADMISSION, *flags)
        self.servers = run("pgrep", "etcd|kube-apiserver").stdout.split()
        pathlib.Path("kubeconfig").write_text(json.dumps(upstream.KUBECONFIG))
        connection = {"kubeconfig": "kubeconfig", "qps": 1000, "burst": 1000}
        pathlib.Path("scheduler.json").write_text(json.dumps({**self.SCHEDULER, "clientConnection": connection}))
        commands = (
            f"""kube-controller-manager --kubeconfig=kubeconfig --kube-api-qps=1000 --kube-api-burst=1000
            --flex-volume-plugin-dir=flex {" ".join(self.PERIODS)} --controllers=*,-ttl,-root-ca-cert-publisher
            --horizontal-pod-autoscaler-downscale-stabilization=1h""",
            "kube-scheduler --config=scheduler.json --vmodule=schedule_one=10",  # logs the scores
        )
        common = "--leader-elect=false", "--secure-port=0"
        self.processes = [isolated_node.spawn(*command.split(), *common) for command in commands]
        api.wait("serviceaccount", "default")
        return api

    def restart(self):
        self.processes = [restarted(process) for process in self.processes]

    def catch_up(self):
        """Looks twice, because work moves between the threads while they are read."""
        super().catch_up()
        pids = [*self.servers, *(process.pid for process in self.processes)]
        wait_for("an idle control plane", lambda: all_sleep(pids) and all_sleep(pids), 600, 0.05)

    def best_nodes(self, namespace, pod):
        """Those with the highest score. There are no scores unless several nodes fit."""
        pattern = rf'final score for pod" pod="{namespace}/{pod}" node="(.*?)" score=(\d+)'
        scores = {node: int(score) for node, score in re.findall(pattern, text_of("kube-scheduler.log"))}
        return [node for node in scores if scores[node] == max(scores.values())]


class PacedNode(PodNode):
    """Starts one action at a time, and waits for the runtime. Short grace periods are real time, so a burst changes them."""

    RUNTIME = "^skiff"  # its processes
    turn = threading.Lock()

    def await_turn(self):
        with self.turn, self._ticked:
            self._ticked.wait()

    def catch_up(self):
        def is_idle():
            return run("pgrep", "--runstates=R,D", self.RUNTIME, ok=False).returncode

        if self.clock % 3 == 0:  # reading every process is expensive
            wait_for("an idle runtime", is_idle, 600, 1)
        super().catch_up()


class UpstreamNode(PacedNode):
    RUNTIME = "^(runc|bridge|loopback)"

    def __init__(self):
        scratch = pathlib.Path(os.environ["SCRATCH"])
        isolated_node.set_up_namespaces(scratch)
        container_view.write_images(scratch)
        archives = [scratch / f"busybox{number}.tar" for number in range(len(self.IMAGES))]
        for archive, image in zip(archives, self.IMAGES):
            docker_archive(archive, image, [image])
        self.kubelet = isolated_node.start_upstream(
            scratch,
            archives,
            ["--unsafe-no-fsync"],
            featureGates={"ContainerRestartRules": True},
            maxPods=self.MAX_PODS,
            syncFrequency="5s",  # some changes reach the status only in a periodic sync
            runtimeRequestTimeout="1h",
            localStorageCapacityIsolation=False,
            **dict.fromkeys(["kubeAPIQPS", "kubeAPIBurst", "eventRecordQPS", "eventBurst"], 1000),
        )
        self.containerd = int(run("pgrep", "--exact", "containerd").stdout)
        self.api = container_view.admin()
        self.api.wait_condition("node", container_view.NODE, seconds=120)

    def restart(self):
        self.kubelet = restarted(self.kubelet)
        wait_for("the kubelet", lambda: "Finished populating initial desired state" in text_of("kubelet.log"))

    def catch_up(self):
        wait_for("an idle kubelet", lambda: all_sleep([self.kubelet.pid, self.containerd]), 600, 0.1)
        super().catch_up()


def start_cluster(families, programs):
    if programs:
        os.environ.update(PATH=f"{programs}:{os.environ['PATH']}", GOGC="400")
    if "lifecycle" in families and len(families) > 1:
        sys.exit("the family lifecycle needs a file of its own")
    if "lifecycle" in families and programs:
        if [kind for _, kind, _ in isolated_node.cgroup_mounts()] == ["cgroup2"]:
            sys.exit("failed to isolate the kubelet's cgroups: this host has only cgroup v2")
        if os.getpid() != 1:
            sys.exit(isolated_node.run_isolated())
        return UpstreamNode()
    sandbox.enter()
    if "lifecycle" in families:
        return PacedNode()
    plane = UpstreamControlPlane(programs) if programs else ControlPlane()
    if "hpa" in families:
        autoscaling.serve_metrics(plane)
    return plane


def family_of(scenario):
    return scenario["name"].rstrip(string.digits)


def selected(args):
    found = [
        one for one in scenarios.load(args.file) if not args.names or {one["name"], family_of(one)} & {*args.names}
    ]
    return found or sys.exit("the file has no such scenario")


def record(args):
    names = args.names or [name for name in FAMILIES if name != "lifecycle"]
    work = [(FAMILIES[name], seed) for name in names for seed in range(args.seed, args.seed + args.count)]
    target = start_cluster(names, args.upstream)
    args.file.write_text("")
    target.run(lambda _, one: scenarios.append(args.file, scenarios.Recorder(target, *one).record()), work)


def replay(args):
    recorded = selected(args)
    results = start_cluster(set(map(family_of, recorded)), args.upstream).run(scenarios.replay, recorded)
    rows = collections.defaultdict(collections.Counter)
    for scenario, differences in zip(recorded, results):
        for one in differences:
            print(f"{scenario['name']} step {one.step} {one.category}: {one.field} of {one.alias}: ", end="")
            print(f"recorded {one.recorded!r}, seen {one.seen!r}")
        categories = {one.category for one in differences}
        verdicts = {
            "scenarios": True,
            "same state": "state" not in categories,
            "also messages and Events": categories <= {"listed"},
            "with listed differences": "listed" in categories,
        }
        for row in "total", family_of(scenario):
            rows[row].update({verdict: int(holds) for verdict, holds in verdicts.items()})
    for name, row in rows.items():
        print(f"{name:12}", ", ".join(f"{verdict} {count}" for verdict, count in row.items()))
    return int(rows["total"]["also messages and Events"] < len(recorded))


def show(args):
    for scenario in selected(args):
        for number, step in enumerate(scenario["steps"]):
            print(number, json.dumps(step["action"]), "" if step["accepted"] else "(refused)")
            for alias, fields in step["changes"].items():
                print("   ", alias, json.dumps(fields))
        print(json.dumps(scenario["events"], indent=4))


def arguments():
    def path(text):
        return pathlib.Path(text).resolve()

    parser = argparse.ArgumentParser(usage=__doc__, epilog="Families: " + " ".join(FAMILIES))
    commands = parser.add_subparsers(required=True, prog=parser.prog)
    for function in record, replay, show:
        command = commands.add_parser(function.__name__)
        command.set_defaults(function=function)
        command.add_argument("file", type=path)
        if function is record:
            command.add_argument("seed", type=int)
            command.add_argument("count", type=int)
        command.add_argument("names", nargs="*")
        if function is not show:
            command.add_argument("--upstream", type=path, metavar="DIR", required=function is record)
    return parser.parse_args()


if __name__ == "__main__":
    options = arguments()
    with sandbox.script():
        status = options.function(options)
    sys.exit(status)
