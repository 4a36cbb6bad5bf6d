"""record_function_order.py FILE: writes the functions that running nodes of $SKIFF call, as JSON with one list for each
kind of work, those of an idle server first. Needs root and amd64, and takes four minutes."""
import collections.abc
import contextlib
import json
import os
import pathlib
import sys
import time

import function_trace
import operator_objects
import sandbox
import training
import workloads
from api import Api, objects
from cluster_in_use import JSON, PROTOBUF
from clusters import NO_ELECTIONS, Cluster
from common import SKIFF
from local_clusters import LocalUser
from nodes import Server

FUNCTIONS = function_trace.functions(SKIFF + ".debug")
LONGEST_PERIOD = 65  # seconds, of the timers that matter
WORKLOADS = [workloads.web, workloads.configured, workloads.database, workloads.job]
WORKLOADS += [workloads.BROKEN[name] for name in ("missing-config-map", "never-ready", "unschedulable")]


def processes_of(program: str) -> collections.abc.Iterator[int]:
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if os.path.samefile(process / "exe", program):
                yield int(process.name)


def start_pods(api: Api) -> None:
    for number, workload in enumerate(WORKLOADS):
        api.create(*workload(f"w{number}"))
    spec = workloads.pod_spec(workloads.container(livenessProbe={"exec": {"command": ["true"]}}))
    api.create(workloads.controller("Deployment", "probed", spec))
    for name in "w0", "probed":
        api.wait_rollout("deployment", name)


def send_requests(server: Server) -> None:
    api, operator = server.api, operator_objects.generated()
    api.apply(training.ACCOUNT, operator.crds[0])
    api.wait_condition("crd", operator.crds[0]["metadata"]["name"], "Established")
    curl = training.Curl(api.url, api.token("operator"))
    training.COUNT = 5
    training.exercise(curl, api.path(operator.custom["kind"]), operator.custom, JSON)
    for template in objects(training.SMALL_KINDS):
        training.exercise(curl, api.path(template["kind"]), template, PROTOBUF)
    for command in "get all,nodes,events", "describe pods", "top nodes", "logs deployment/w0", "get --raw /metrics":
        server.kubectl(*command.split(), ok=False)


def record() -> list[set[str]]:
    """Leaves out DNS and the Ingress proxy, whose locked pages should also hold their rarely used functions."""
    user = LocalUser()
    user.skiff("up")
    cluster = Cluster(*NO_ELECTIONS, agents="d").start()
    for node in cluster:
        node.load(name=workloads.IMAGE)
    server = Server("--https-port", "7443").start_node()
    others = [*(node.process.pid for node in cluster), *processes_of(user.binary)]

    def called(name: str, step: collections.abc.Callable[[], object]) -> tuple[set[str], set[str]]:
        """By the single server, and by the others."""
        with function_trace.trace(FUNCTIONS, [server.process.pid]) as single:
            with function_trace.trace(FUNCTIONS, others) as rest:
                step()
        print(f"{name}: {len(single)} functions on a single server, {len(rest)} on other nodes", flush=True)
        return single, rest

    def start_all_pods() -> None:
        for api in server.api, cluster["a"].api:
            start_pods(api)
        time.sleep(15)

    def delete_pods() -> None:
        server.api.expect(200, "DELETE", server.api.path("deployment"))
        server.api.wait_list("pod", lambda pods: not any(pod["metadata"]["name"].startswith("w0") for pod in pods))

    time.sleep(3)
    early = called("after the start", lambda: time.sleep(20))
    idle = called("idle", lambda: time.sleep(LONGEST_PERIOD))
    starting = called("starting pods", start_all_pods)
    running = called("with pods", lambda: time.sleep(LONGEST_PERIOD))
    requests = called("requests", lambda: send_requests(server))
    deleting = called("deleting pods", delete_pods)
    return [idle[0], running[0], idle[1], running[1], *early, *requests, *starting, *deleting]


def main() -> None:
    with open(sys.argv[1], "w") as file:  # the sandbox has another /tmp
        sandbox.enter(host_disk=True)
        with sandbox.script():
            print(json.dumps([sorted(names) for names in record()]), file=file, flush=True)


if __name__ == "__main__":
    main()
