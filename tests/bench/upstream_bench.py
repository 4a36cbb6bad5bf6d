#!/usr/bin/env python3
"""Puts the same load on skiff and on kube-apiserver, kube-scheduler and etcd, one after the other, and prints the results
as Markdown tables. SKIFF selects the skiff binary (default: build/skiff). Any failed request ends the run."""
import argparse
import contextlib
import dataclasses
import json
import os
import pathlib
import resource
import shutil
import statistics
import subprocess
import sys
import time

from cluster_bench import TOKEN, cpu_seconds, rss_mb  # extends sys.path
import sandbox
from api import Api
from api_load import Load
from common import SKIFF
from upstream import KUBECONFIG

PROGRAMS = ("etcd", "kube-apiserver", "kube-scheduler")
INSTALL = "micromamba create -y -p DIR -c conda-forge kubernetes-server etcd"
ROWS = (
    "start",
    "configmaps",
    "pods",
    "memory",
    "get",
    "list",
    "events",
    "watches",
    "connections",
    "nodes",
    "scheduling",
    "ha",
)
API_PORT, SCHEDULER_PORT = 6443, 10259
PODS = "/api/v1/namespaces/default/pods"
# No controller creates service accounts or removes the taints of new nodes.
COMMON_FLAGS = ["--disable-admission-plugins", "ServiceAccount,TaintNodesByCondition"]


def client(port=API_PORT):
    return Api(f"https://127.0.0.1:{port}", token=TOKEN if port != SCHEDULER_PORT else None)


def revision():
    return client().expect(200, "GET", PODS + "?limit=1")["metadata"]["resourceVersion"]


def manifest(kind, prefix=None, **spec):
    """Returns the body for api_load's creates."""
    value = json.loads((pathlib.Path(__file__).parent / "objects" / f"{kind}.json").read_text())
    if prefix:
        value["metadata"]["name"] = prefix + "-{number}"
    if spec:
        value["spec"].update(spec)
    return json.dumps(value, separators=(",", ":"))


class ControlPlane:
    """Server processes with an empty data directory. Entering it starts them and waits for /readyz."""

    def __init__(self, count):
        self.ports = range(API_PORT, API_PORT + count)
        self.data = sandbox.directory()
        self.log = self.data.with_suffix(".log")
        sandbox.logs[:] = [self.log]
        self.processes = []
        (self.data / "tokens").write_text(f"{TOKEN},admin,1,system:masters\n")
        self.flags = COMMON_FLAGS + ["--token-auth-file", self.data / "tokens"]

    def __enter__(self):
        began = time.monotonic()
        self.start()
        for port in self.ports:
            self.wait_until_ready(port)
        self.start_seconds, self.start_mb = time.monotonic() - began, self.resident_mb()
        self.start_scheduler()
        return self

    def __exit__(self, *_):
        for process in self.processes:
            self.stop(process)
            process.wait()
        shutil.rmtree(self.data)

    def spawn(self, *command):
        with open(self.log, "ab") as log:
            self.processes.append(subprocess.Popen(command, stdout=log, stderr=log))

    def stop(self, process):
        process.kill()

    def start_scheduler(self):
        pass

    def wait_until_ready(self, port):
        began = time.monotonic()
        while time.monotonic() - began < 60 and all(process.poll() is None for process in self.processes):
            if client(port).attempt("GET", "/readyz").status == 200:
                return
            # Accurate to 2%, without slowing down a long start.
            time.sleep(max(0.001, (time.monotonic() - began) / 50))
        raise AssertionError("failed to start the servers")

    def resident_mb(self):
        return sum(rss_mb(process.pid) for process in self.processes)

    def cpu_seconds(self, main_thread=False):
        return sum(cpu_seconds(process.pid, main_thread) for process in self.processes)


class Skiff(ControlPlane):
    def stop(self, process):
        process.terminate()  # an instrumented binary writes its profile when it exits

    def start(self):
        for port in self.ports:
            flags = [*self.flags, "--data-dir", self.data / str(port), "--https-port", str(port)]
            if len(self.ports) > 1:
                flags += ["--node-name", f"server-{port}", "--token", "bench-token-to-join-with"]
                flags += ["--cluster-init"] if port == API_PORT else ["--server", f"https://127.0.0.1:{API_PORT}"]
            self.spawn(SKIFF, "server", "--disable", "kubelet,proxy,network,controllers", *flags)
            self.wait_until_ready(port)


class Upstream(ControlPlane):
    def __init__(self, count, programs):
        super().__init__(count)
        self.programs = programs
        self.key = self.data / "service-account.key"
        subprocess.run(["openssl", "genrsa", "-out", self.key, "2048"], check=True, capture_output=True)

    def start(self):
        clients = {port: f"http://127.0.0.1:{port + 1000}" for port in self.ports}
        peers = {port: f"http://127.0.0.1:{port + 2000}" for port in self.ports}
        for port in self.ports:
            self.spawn(
                self.programs / "etcd",
                f"--name={port}",
                f"--data-dir={self.data / str(port)}",
                f"--listen-client-urls={clients[port]}",
                f"--advertise-client-urls={clients[port]}",
                f"--listen-peer-urls={peers[port]}",
                f"--initial-advertise-peer-urls={peers[port]}",
                "--initial-cluster=" + ",".join(f"{name}={url}" for name, url in peers.items()),
            )
        for port in self.ports:
            self.spawn(
                self.programs / "kube-apiserver",
                f"--secure-port={port}",
                f"--etcd-servers={clients[port]}",
                f"--cert-dir={self.data}/certificates-{port}",
                "--advertise-address=127.0.0.1",
                "--endpoint-reconciler-type=none",
                "--authorization-mode=RBAC",
                f"--service-account-key-file={self.key}",
                f"--service-account-signing-key-file={self.key}",
                "--service-account-issuer=bench",
                *self.flags,
            )

    def start_scheduler(self):
        kubeconfig = self.data / "kubeconfig"
        kubeconfig.write_text(json.dumps(KUBECONFIG))
        # The default rate limit would allow only 50 bindings per second.
        self.spawn(
            self.programs / "kube-scheduler",
            "--kubeconfig",
            kubeconfig,
            "--leader-elect=false",
            "--kube-api-qps",
            "10000",
            "--kube-api-burst",
            "10000",
        )
        self.wait_until_ready(SCHEDULER_PORT)


@dataclasses.dataclass
class Figure:
    value: float
    unit: str = ""  # empty for a rate; for the others, lower is better
    cpu: float = None  # server CPU seconds per operation
    main_thread_cpu: float = None

    def __str__(self):
        return f"{number(self.value)} {self.unit}".strip()


class Meter:
    """Measures from its construction."""

    def __init__(self, servers):
        self.servers = servers
        self.cpu, self.main_thread_cpu = servers.cpu_seconds(), servers.cpu_seconds(main_thread=True)
        self.began = time.monotonic()

    def rate(self, operations, with_cpu=True):
        figure = Figure(operations / (time.monotonic() - self.began))
        if with_cpu:
            figure.main_thread_cpu = (self.servers.cpu_seconds(main_thread=True) - self.main_thread_cpu) / operations
            figure.cpu = (self.servers.cpu_seconds() - self.cpu) / operations
        return figure


class Benchmark:
    """Its methods yield the labels and figures of the selected rows, and create the objects that these depend on."""

    def __init__(self, new_servers, rows, scale):
        self.new_servers, self.rows, self.scale = new_servers, set(rows), scale
        self.servers = None

    def wants(self, *rows):
        return self.rows.intersection(rows)

    def scaled(self, count):
        return max(1, round(count * self.scale))

    def measure(self, *arguments):
        with Load(*arguments) as load:
            meter = Meter(self.servers)
            return meter.rate(load.run())

    def run(self):
        if self.wants("start"):
            yield from self.starts()
        if self.wants(*ROWS[1:-3]):
            with self.new_servers(1) as self.servers:
                yield from self.requests()
                yield from self.watches()
                yield from self.connections()
        if self.wants("nodes", "scheduling"):
            with self.new_servers(1) as self.servers:
                yield from self.scheduling()
        if self.wants("ha"):
            with self.new_servers(3) as self.servers:
                yield from self.spread_creates()

    def spread_creates(self):
        count = self.scaled(3000)
        for label, resource_name, spec in (("ConfigMap", "configmaps", {}), ("Pod", "pods", {"schedulerName": "none"})):
            with contextlib.ExitStack() as stack:
                loads = []
                for port in self.servers.ports:
                    body = manifest(label.lower(), f"at-{port}", **spec)
                    path = f"/api/v1/namespaces/default/{resource_name}"
                    loads.append(stack.enter_context(Load("post", path, 21, count, body, port=port)))
                meter = Meter(self.servers)
                for load in loads:
                    load.begin()
                figure = meter.rate(sum(load.expect("done") for load in loads))
            yield f"{label} creates/s on three servers, 21 connections to each", figure

    def starts(self):
        starts = []
        for _ in range(self.scaled(3)):
            with self.new_servers(1) as servers:
                starts.append(servers)
        yield "First start until `/readyz` succeeds", Figure(statistics.median(s.start_seconds for s in starts), "s")
        yield "Resident memory after startup", Figure(statistics.median(s.start_mb for s in starts), "MB")

    def requests(self):
        count = self.scaled(10000)
        if self.wants("configmaps", "memory"):
            yield (
                "ConfigMap creates/s, 64 connections",
                self.measure("post", "/api/v1/namespaces/default/configmaps", 64, count, manifest("configmap")),
            )
        if self.wants("pods", "memory", "get", "list"):
            yield "Pod creates/s, 64 connections", self.measure(
                "post", PODS, 64, count, manifest("pod", schedulerName="none")
            )
        if self.wants("memory"):
            yield f"Resident memory with {count:,} ConfigMaps and {count:,} pods", Figure(
                self.servers.resident_mb(), "MB"
            )
        if self.wants("get"):
            yield "Pod GETs/s, 64 connections", self.measure("get", PODS + "/pod-0", 64, self.scaled(3000))
        if self.wants("list"):
            yield f"LISTs/s of {count:,} pods, 4 connections", self.measure("get", "/api/v1/pods", 4, self.scaled(4000))
        if self.wants("list") and self.wants("memory"):
            yield "Resident memory after the LISTs", Figure(self.servers.resident_mb(), "MB")

    def deliver(self, watches, prefix, events, connections):
        """Creates pods and returns the rate at which `watches` receives their events."""
        with Load("post", PODS, connections, events, manifest("pod", prefix, schedulerName="none")) as creates:
            meter = Meter(self.servers)
            creates.run()
            return meter.rate(watches.expect("done"))

    def watches(self):
        if self.wants("events"):
            count = self.scaled(1000)
            with Load("watch", f"{PODS}?watch=1&resourceVersion={revision()}", count, 200) as watches:
                yield f"Events/s delivered to {count:,} watchers", self.deliver(watches, "event", 200, 16)
        if self.wants("watches"):
            count, path = self.scaled(5000), f"{PODS}?watch=1&resourceVersion={revision()}"
            meter = Meter(self.servers)
            with Load("watch", path, count, 10) as watches:
                yield f"Watches opened/s, up to {count:,}, each on a new TLS connection", meter.rate(count)
                yield f"Events/s delivered to these {count:,} watchers, 10 each", self.deliver(
                    watches, "watched", 10, 2
                )
                yield f"Resident memory with these {count:,} watchers", Figure(self.servers.resident_mb(), "MB")

    def connections(self):
        if not self.wants("connections"):
            return
        # Let the server finish closing the watches, which would count as CPU time of the handshakes.
        time.sleep(2 if self.wants("events", "watches") else 0)
        for mode, handshake in (("connect", "full handshake"), ("resume", "resumed session")):
            yield f"New TLS connections/s with one request, {handshake}", self.measure(
                mode, "/livez/ping", 16, self.scaled(3000)
            )

    def scheduling(self):
        count = self.scaled(5000)
        yield f"Node creates/s, up to {count:,} nodes", self.measure(
            "post", "/api/v1/nodes", 16, count, manifest("node")
        )
        if not self.wants("scheduling"):
            return
        bound = f"{PODS}?watch=1&fieldSelector=spec.nodeName!%3D&resourceVersion={revision()}"
        with Load("watch", bound, 1, count) as bindings, Load("post", PODS, 16, count, manifest("pod")) as creates:
            meter = Meter(self.servers)
            created = meter.rate(creates.run(), with_cpu=False)
            scheduled = meter.rate(bindings.expect("done"))
        yield f"Pod creates/s while scheduling on {count:,} nodes", created
        yield f"Pods created and bound/s on {count:,} nodes", scheduled


def number(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def print_table(header, rows):
    print()
    for cells in (header, ["---"] * len(header), *rows):
        print("| " + " | ".join(cells) + " |")


def print_results(skiff, upstream):
    figures, costs = [], []
    for label, ours in skiff.items():
        theirs = upstream.get(label)
        figures.append([label, str(ours)])
        if theirs:
            ratio = theirs.value / ours.value if ours.unit else ours.value / theirs.value
            figures[-1] += [str(theirs), f"{ratio:.1f}x"]
        if ours.cpu is None:
            continue
        # The kernel reports CPU time in steps of 10 ms, which a scaled-down load may not reach.
        share = f"{min(1, ours.main_thread_cpu / ours.cpu):.0%}" if ours.cpu else "-"
        costs.append([label.replace("/s", ""), number(ours.cpu * 1e6), number(ours.main_thread_cpu * 1e6), share])
        if theirs:
            costs[-1] += [number(theirs.cpu * 1e6), f"{theirs.cpu / ours.cpu:.1f}x" if ours.cpu else "-"]
    print_table(["", "skiff"] + (["Upstream", "Ratio"] if upstream else []), figures)
    if costs:
        print_table(
            ["Server CPU time per operation", "skiff (µs)", "On the state thread (µs)", "Share"]
            + (["Upstream (µs)", "Ratio"] if upstream else []),
            costs,
        )


def parse_arguments():
    parser = argparse.ArgumentParser(prog="./dev bench upstream", description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"what to measure (default: all): {', '.join(ROWS)}")
    parser.add_argument(
        "--upstream",
        metavar="DIR",
        type=pathlib.Path,
        default=os.environ.get("SKIFF_UPSTREAM"),
        help=f"the directory with {', '.join(PROGRAMS)} (default: $SKIFF_UPSTREAM)",
    )
    parser.add_argument("--skiff-only", action="store_true", help="do not run upstream")
    parser.add_argument("--scale", type=float, default=1, help="the factor for all counts and durations (default: 1)")
    arguments = parser.parse_args()
    for row in set(arguments.rows) - set(ROWS):
        parser.error(f"unknown row {row}; choose from {', '.join(ROWS)}")
    if not arguments.scale > 0:
        parser.error("--scale must be positive")
    if not shutil.which(SKIFF):
        parser.error(f"failed to find skiff at {SKIFF}; run ./dev build or set SKIFF")
    missing = [name for name in PROGRAMS if not (arguments.upstream and shutil.which(arguments.upstream / name))]
    if missing and not arguments.skiff_only:
        where = f" in {arguments.upstream}" if arguments.upstream else ""
        parser.error(
            f"failed to find {', '.join(missing)}{where}; install them with `{INSTALL}` and pass --upstream DIR/bin, "
            "or pass --skiff-only"
        )
    return arguments


def main():
    arguments = parse_arguments()
    sandbox.enter(host_disk=True)
    max_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))

    def measure(name, new_servers):
        figures = {}
        with sandbox.script():
            for label, figure in Benchmark(new_servers, arguments.rows or ROWS, arguments.scale).run():
                print(f"{name}: {label}: {figure}", file=sys.stderr)
                figures[label] = figure
        return figures

    skiff, upstream, versions = measure("skiff", Skiff), {}, []
    if not arguments.skiff_only:
        upstream = measure("upstream", lambda count: Upstream(count, arguments.upstream))
        versions = [
            subprocess.check_output([arguments.upstream / name, "--version"], text=True).splitlines()[0]
            for name in ("kube-apiserver", "etcd")
        ]
    print("; ".join([time.strftime("%Y-%m-%d"), f"{len(os.sched_getaffinity(0))} CPUs", *versions]))
    print_results(skiff, upstream)


if __name__ == "__main__":
    main()
