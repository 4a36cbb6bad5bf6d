#!/usr/bin/env python3
"""./dev bench envelope: runs the largest cluster that Kubernetes supports, 5,000 nodes and 150,000 pods, on a complete
`skiff server` with its durable store. The nodes are simulated.

One large Deployment has a fifth of the pods. The others are in Deployments of 100, 30 to a namespace. Each Deployment has a
Service and a PodDisruptionBudget. The phases are: create all pods, update the large Deployment, restart the server, replace
single pods of the large Deployment, and delete that Deployment and the namespaces of the others.

Another client sends a GET every 20 ms meanwhile. "stall" is the CPU time that the event loop uses while one such request is
unanswered; unlike the latencies, it hardly depends on other load on the machine."""
import argparse
import pathlib
import re
import resource
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import sandbox
from api import CONNECTION_ERRORS, Api, ApiError
from cluster_bench import TOKEN, cpu_seconds
from common import wait_for
from inflate import loop_seconds
from node_state import memory_of
from nodes import Server

SMALL_REPLICAS = 100
DEPLOYMENTS_PER_NAMESPACE = 30
PROBE_SECONDS = 0.02
REPLACED_PODS = 20
api = Api(token=TOKEN)


def call(method, path, body=None):
    response = api.request(method, path, body, timeout=300)
    if response.status >= 300:
        raise ApiError(f"{method} {path}", response)
    return response.body


class Prober(threading.Thread):
    def __init__(self, pid, request=lambda: call("GET", "/api/v1/namespaces/default")):
        super().__init__(daemon=True)
        self.pid, self.request = pid, request
        self.latencies, self.stalls, self.stopped, self.error = [], [], False, None
        self.start()

    def run(self):
        try:
            while not self.stopped:
                began, busy = time.monotonic(), loop_seconds(self.pid)
                self.request()
                latency, stall = time.monotonic() - began, loop_seconds(self.pid) - busy
                # The requests that were due during a slow one would have waited too.
                for samples, seconds in ((self.latencies, latency), (self.stalls, stall)):
                    samples += [seconds - i * PROBE_SECONDS for i in range(max(1, int(seconds / PROBE_SECONDS)))]
                time.sleep(max(0, PROBE_SECONDS - latency))
        except (*CONNECTION_ERRORS, AssertionError) as error:
            self.error = error

    def stop(self):
        self.stopped = True
        self.join()
        assert not self.error, f"a request failed: {self.error}"


def percentile_ms(samples, fraction):
    return sorted(samples)[min(len(samples) - 1, int(len(samples) * fraction))] * 1000


def workload(name, replicas):
    """Yields the API prefix, the resource and the object."""
    labels, metadata = {"app": name}, {"name": name}
    container = {
        "name": "c",
        "image": "example.test/app:1",
        "ports": [{"containerPort": 8080}],
        "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}},
    }
    # The server's own node would try to pull the image.
    pod = {"containers": [container], "nodeSelector": {"topology.kubernetes.io/region": "sim"}}
    yield "/api/v1", "services", {
        "metadata": metadata,
        "spec": {"selector": labels, "ports": [{"port": 80, "targetPort": 8080}]},
    }
    yield "/apis/policy/v1", "poddisruptionbudgets", {
        "metadata": metadata,
        "spec": {"selector": {"matchLabels": labels}, "maxUnavailable": "10%"},
    }
    yield "/apis/apps/v1", "deployments", {
        "metadata": metadata,
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        },
    }


class Envelope:
    def __init__(self, options):
        self.options = options
        self.large = ("default", "large", options.large)
        self.deployments = [self.large]  # namespace, name, replicas
        for i, first in enumerate(range(options.large, options.pods, SMALL_REPLICAS)):
            self.deployments.append(
                (f"load-{i // DEPLOYMENTS_PER_NAMESPACE}", f"small-{i}", min(SMALL_REPLICAS, options.pods - first))
            )
        self.server = Server("--sim-nodes", options.nodes).with_users()
        self.server.options["preexec_fn"] = lambda: resource.setrlimit(
            resource.RLIMIT_DATA, (options.memory << 30,) * 2
        )

    def wait(self, what, probe):
        wait_for(what, probe, self.options.timeout, 0.1)

    def status(self, prefix, plural, namespace, name):
        return call("GET", f"{prefix}/namespaces/{namespace}/{plural}/{name}").get("status", {})

    def wait_rolled_out(self, namespace, name, replicas, generation=1):
        def done():
            status = self.status("/apis/apps/v1", "deployments", namespace, name)
            return (
                status.get("observedGeneration") == generation
                and not status.get("terminatingReplicas")
                and all(status.get(field) == replicas for field in ("replicas", "updatedReplicas", "availableReplicas"))
            )

        self.wait(f"{replicas} ready pods of {name}", done)
        self.wait(
            f"the PodDisruptionBudget of {name}",
            lambda: self.status("/apis/policy/v1", "poddisruptionbudgets", namespace, name).get("currentHealthy")
            == replicas,
        )

    def check_endpoints(self):
        """Compares the EndpointSlices of the large Service with its pods. Too expensive for a measured phase."""

        def listed(path):
            token = ""
            while True:
                page = call("GET", f"{path}&limit=500&continue={token}")
                yield from page["items"]
                if not (token := page["metadata"].get("continue")):
                    return

        pods = sorted(
            (pod["metadata"]["name"], pod["status"]["podIP"], True)
            for pod in listed("/api/v1/namespaces/default/pods?labelSelector=app%3Dlarge")
        )
        assert len(pods) == self.options.large, f"the large Deployment has {len(pods)} pods"
        slices = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices?labelSelector=kubernetes.io/service-name%3Dlarge"
        self.wait(
            "an endpoint for each pod",
            lambda: pods
            == sorted(
                (e["targetRef"]["name"], e["addresses"][0], e["conditions"]["ready"])
                for s in listed(slices)
                for e in s["endpoints"] or []
            ),
        )

    def wait_idle(self):
        """Waits for a second in which the server uses less than 5% of a CPU."""

        def idle():
            before = cpu_seconds(self.server.process.pid)
            time.sleep(1)
            return cpu_seconds(self.server.process.pid) - before < 0.05

        self.wait("an idle server", idle)

    def register_nodes(self):
        self.wait(
            "the nodes",
            lambda: call("GET", "/api/v1/nodes?limit=1")["metadata"].get("remainingItemCount", 0) >= self.options.nodes,
        )

    def create(self):
        for namespace in sorted({d[0] for d in self.deployments} - {"default"}):
            call("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
        for namespace, name, replicas in self.deployments:
            for prefix, plural, body in workload(name, replicas):
                call("POST", f"{prefix}/namespaces/{namespace}/{plural}", body)
        for deployment in self.deployments:
            self.wait_rolled_out(*deployment)

    def update(self):
        call(
            "PATCH",
            "/apis/apps/v1/namespaces/default/deployments/large",
            {"spec": {"template": {"metadata": {"annotations": {"version": "2"}}}}},
        )
        self.wait_rolled_out(*self.large, generation=2)

    def scale_new(self):
        """Ends when the controllers, the scheduler and the nodes all work."""
        for prefix, plural, body in workload("new", 1):
            call("POST", f"{prefix}/namespaces/kube-public/{plural}", body)
        self.wait_rolled_out("kube-public", "new", 1)

    def replace_pods(self):
        """One at a time, so that no controller can combine the changes."""

        def exists(name):
            return name in [pod["metadata"]["name"] for pod in first_pods()]

        def first_pods():
            return call("GET", f"/api/v1/namespaces/default/pods?limit={REPLACED_PODS}")["items"]

        for name in [pod["metadata"]["name"] for pod in first_pods()]:
            call("DELETE", "/api/v1/namespaces/default/pods/" + name)
            self.wait("the deletion of " + name, lambda: not exists(name))
            time.sleep(1.5)  # longer than the controllers' batching delays

    def delete(self):
        call("DELETE", "/apis/apps/v1/namespaces/default/deployments/large")
        namespaces = {d[0] for d in self.deployments} - {"default"}
        for namespace in sorted(namespaces):
            call("DELETE", "/api/v1/namespaces/" + namespace)
        self.wait(
            "the deletion of the pods", lambda: not call("GET", "/api/v1/namespaces/default/pods?limit=1")["items"]
        )
        self.wait(
            "the deletion of the namespaces",
            lambda: not namespaces & {n["metadata"]["name"] for n in call("GET", "/api/v1/namespaces")["items"]},
        )

    def metrics(self):
        text = api.text("/metrics")
        busy = {
            m[1]: float(m[2])
            for m in re.finditer(r'^skiff_component_busy_seconds_total\{component="(.*)"\} (\S+)', text, re.M)
        }
        turns = {
            m[1]: int(m[2]) for m in re.finditer(r'^skiff_loop_turn_seconds_bucket\{le="(.*)"\} (\S+)', text, re.M)
        }
        return busy, {bound: turns["+Inf"] - turns[bound] for bound in ("0.1", "0.3", "1")}

    def measure(self, title, objects, step, restart=False):
        """The wall time ends with `step`. The other figures include what the server does afterwards, until it is idle."""
        if restart:
            self.server.stop(self.options.timeout)
        began = time.monotonic()
        if restart:
            self.server.begin().wait_until_ready(self.options.timeout)
            print(f"  /readyz after {time.monotonic() - began:.1f} s")
        pid = self.server.process.pid
        cpu, loop, (busy, turns) = (
            (0, 0, ({}, {})) if restart else (cpu_seconds(pid), loop_seconds(pid), self.metrics())
        )
        prober = Prober(pid)
        step()
        wall = time.monotonic() - began
        prober.stop()
        self.wait_idle()
        cpu, loop, (busy_after, turns_after) = cpu_seconds(pid) - cpu, loop_seconds(pid) - loop, self.metrics()
        peak = memory_of(pid, "VmHWM") / 2**20
        print(
            f"{title}: {wall:.1f} s, CPU {cpu:.1f} s ({cpu / objects * 1e6:.0f} us each), of which the event loop {loop:.1f} s; "
            f"peak RSS {peak:.0f} MiB"
        )
        print(
            f"  GET p99 {percentile_ms(prober.latencies, 0.99):.0f} ms, max {percentile_ms(prober.latencies, 1):.0f} ms; "
            f"stall p99 {percentile_ms(prober.stalls, 0.99):.0f} ms, max {percentile_ms(prober.stalls, 1):.0f} ms; loop iterations "
            + ", ".join(f"over {bound} s: {count - turns.get(bound, 0)}" for bound, count in turns_after.items())
        )
        used = sorted(((seconds - busy.get(name, 0), name) for name, seconds in busy_after.items()), reverse=True)
        print(
            "  on the loop: " + ", ".join(f"{name} {seconds:.1f} s" for seconds, name in used[:8] if seconds >= 0.05),
            flush=True,
        )

    def run(self):
        options = self.options
        self.measure(f"start with {options.nodes} nodes", options.nodes, self.register_nodes, restart=True)
        self.measure(f"create {options.pods} pods", options.pods, self.create)
        self.measure(f"rolling update of {options.large} pods", options.large, self.update)
        self.check_endpoints()
        self.measure(f"restart with {options.pods} pods", options.pods, self.scale_new, restart=True)
        self.measure(f"replace {REPLACED_PODS} pods one by one", REPLACED_PODS, self.replace_pods)
        self.wait_rolled_out(*self.large, generation=2)
        self.check_endpoints()
        self.measure(f"delete {options.pods} pods", options.pods, self.delete)
        assert "unexpected exception" not in self.server.log(), "the server logged an exception"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=5000, help="number of simulated nodes (default 5000)")
    parser.add_argument("--pods", type=int, default=150_000, help="number of pods (default 150000)")
    parser.add_argument("--large", type=int, help="pods of the large Deployment (default: a fifth)")
    parser.add_argument("--memory", type=int, default=8, help="the server's RLIMIT_DATA in GiB (default 8)")
    parser.add_argument("--timeout", type=int, default=1200, help="seconds to wait for each step (default 1200)")
    options = parser.parse_args()
    options.large = options.large or options.pods // 5
    if not REPLACED_PODS <= options.large <= options.pods:
        parser.error(f"the large Deployment needs between {REPLACED_PODS} and --pods pods")
    sandbox.enter(host_disk=True)
    with sandbox.script():
        envelope = Envelope(options)
        envelope.run()
        envelope.server.stop(options.timeout)  # an instrumented binary writes its profile when it exits


if __name__ == "__main__":
    main()
