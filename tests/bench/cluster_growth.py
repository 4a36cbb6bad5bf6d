"""The dimensions of an ordinary large cluster, for `./dev bench growth clusters`. Each size gets a new server.

A dimension is a generator that prepares the cluster, yields, and then adds n of its objects. Only the latter is measured."""
import argparse
import collections
import pathlib
import re
import time

from envelope_bench import Envelope, api, call  # extends sys.path
import operator_objects
from growth import Cost, excess
from memory_cgroup import peak_kib

Dimension = collections.namedtuple("Dimension", "name run n")
DIMENSIONS = []
PODS_PER_NODE = 30  # as in the envelope
SERVICES_PER_NAMESPACE = 100
CRDS_PER_GROUP = 5


def dimension(n):
    return lambda run: DIMENSIONS.append(Dimension(run.__name__, run, n))


def cluster_of(nodes=0, pods=0):
    return Envelope(argparse.Namespace(nodes=nodes, pods=pods, large=pods // 5, memory=8, timeout=1200))


@dimension(1000)
def nodes(n):
    cluster = cluster_of()
    yield cluster
    marks = {"skiff.io/simulated": "true"}
    for i in range(n):
        call("POST", "/api/v1/nodes", {"metadata": {"name": f"n{i}", "labels": marks, "annotations": marks}})
    api.wait_condition("node", f"n{n - 1}", "Ready")


@dimension(2500)
def pods(n):
    """The nodes grow with them."""
    cluster = cluster_of(n // PODS_PER_NODE + 1, n)
    yield cluster
    cluster.create()


@dimension(500)
def services(n):
    """Each has two ready endpoints."""
    yield cluster_of()
    for i in range(n):
        namespace, name = f"load-{i // SERVICES_PER_NAMESPACE}", f"s{i}"
        if i % SERVICES_PER_NAMESPACE == 0:
            call("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
        service = {"metadata": {"name": name}, "spec": {"ports": [{"port": 80}]}}
        call("POST", f"/api/v1/namespaces/{namespace}/services", service)
        endpoints = {
            "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
            "addressType": "IPv4",
            "ports": [{"name": "", "port": 80}],
            "endpoints": [{"addresses": [f"10.{98 + j}.{i // 250}.{i % 250 + 1}"]} for j in range(2)],
        }
        call("POST", f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices", endpoints)


@dimension(100)
def crds(n):
    """One at a time, as separate installations would."""
    yield cluster_of()
    for i in range(n):
        crd = operator_objects.crd(f"Kind{i}", {f"field{j}": "" for j in range(20)})
        group = crd["spec"]["group"] = f"g{i // CRDS_PER_GROUP}.example.com"
        name = crd["metadata"]["name"] = f"kind{i}s.{group}"
        call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd)
        api.wait_condition("crd", name, "Established")
        call("GET", f"/apis/{group}/v1")


def measure(one, n):
    """Returns the Cost until the server is idle again. It has no counts, and its input is n."""
    steps = one.run(n)
    cluster = next(steps)
    cluster.server.start()
    cluster.register_nodes()
    cluster.wait_idle()
    pid = cluster.server.process.pid
    clock = ~pid << 3 | 2  # as clock_getcpuclockid(3) encodes it
    pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
    kib, seconds = peak_kib(pid), time.clock_gettime(clock)
    next(steps, None)
    cluster.wait_idle()
    cost = Cost(n, round(time.clock_gettime(clock) - seconds, 2), (peak_kib(pid) - kib) >> 10, 0, 0, 0)
    cluster.server.stop(cluster.options.timeout)
    return cost


def run(regex):
    """Returns whether a cost grows too fast, or nothing was selected."""
    selected, has_failed = [one for one in DIMENSIONS if re.search(regex, one.name)], False
    for one in selected:
        small, large = measure(one, one.n), measure(one, 4 * one.n)
        found = excess(small, large, ("seconds", "mib"))
        has_failed |= bool(found)
        figures = f"n={small.input}/{large.input} seconds={small.seconds}/{large.seconds} mib={small.mib}/{large.mib}"
        print(one.name, found or "ok", figures, flush=True)
    return has_failed or not selected
