"""Injected faults in a server and an agent: exceptions, crashes and stalls. Pods keep running throughout.

With arguments: only the named steps."""
import json
import os
import re
import signal
import socket
import subprocess
import sys
import time

import harness
from harness import check, wait_for
from multinode import SKIFF, TestCluster

harness.fetch_kubectl()
harness.enter_namespace()
testbed = TestCluster(agents="b")
a, b = (testbed.servers[n] for n in "ab")
os.environ["SKIFF_TEST_FAULTS"] = str(faults := testbed.directory / "faults")
CORE, APPS = "/api/v1/namespaces/default/", "/apis/apps/v1/namespaces/default/"
NETWORKING = "/apis/networking.k8s.io/v1/namespaces/default/"
CONTAINED = {"main", "images", "tunnel"}  # an exception ends only the operation that threw it
SLOW = 90
SYMBOLS = SKIFF if harness.SANITIZER else SKIFF + ".debug"  # only the release binary is stripped
agent_flags = []
containers = {}


def get(path):
    status, body, _ = a.get(path, timeout=30)
    return json.loads(body) if status == 200 else None


def create(path, name, **fields):
    status, _, body = a.request("POST", path, {"metadata": {"name": name}, **fields}, timeout=30)
    assert status == 201, body


def pod_spec(node=None):
    return {
        "containers": [{"name": "c", "image": "skiff/demo"}],
        "terminationGracePeriodSeconds": 1,
        **({"nodeName": node} if node else {}),
    }


def deploy(name, node=None):
    create(
        APPS + "deployments",
        name,
        spec={
            "selector": {"matchLabels": {"app": name}},
            "template": {"metadata": {"labels": {"app": name}}, "spec": pod_spec(node)},
        },
    )


def wait_available(name):
    wait_for(f"{name} available", lambda: get(APPS + "deployments/" + name)["status"].get("availableReplicas"), SLOW)


def log_of(node):
    return (testbed.directory / f"{node.name}.log").read_text(errors="replace")


def events(reason):
    return get("/api/v1/events?fieldSelector=reason=" + reason)["items"]


def status():
    return testbed.command("status").stdout


def inject(node, *lines):
    """Returns once the node has read the faults."""
    loaded = log_of(node).count("faults loaded")
    faults.write_text("\n".join(lines))
    node.process.send_signal(signal.SIGUSR1)
    wait_for("the faults to be loaded", lambda: log_of(node).count("faults loaded") > loaded, SLOW, 0.01)


def await_crash(node):
    """Returns the report, and the names of the functions on its stack."""
    code = node.process.wait(SLOW)
    # ThreadSanitizer blocks the signal while its handler runs, so the handler exits instead.
    assert code < 0 or (harness.SANITIZER == "thread" and code > 128), f"the process did not end with a signal: {code}"
    report = (node.data / "crashes" / "latest.txt").read_text()
    stack = re.search(r"^stack: (.*)$", report, re.M)[1].split()
    return (
        report,
        subprocess.run(["addr2line", "-Cfe", SYMBOLS, *stack], capture_output=True, text=True, check=True).stdout,
    )


def running_containers():
    return {pid for node in (a, b) for shim in harness.shims_of(node.state) for pid in harness.children_of(shim)}


def pods_kept_running():
    assert containers["pids"] <= running_containers(), "a container was stopped"


def start():
    a.start(seconds=SLOW)
    agent_flags.extend(
        ["--server", f"https://{a.ip}:6443", "--token", testbed.command("token", "create", "--agent").stdout.strip()]
    )
    b.begin(*agent_flags)
    wait_for("the agent", lambda: get("/api/v1/nodes/b"), SLOW)
    for node in "ab":
        deploy("on-" + node, node)
    for node in "ab":
        wait_available("on-" + node)
    containers["pids"] = running_containers()


def fail_and_recover(node, names):
    restarts = log_of(node).count("component restarted")
    inject(node, *("throw:" + name for name in names))
    wait_for("restarts", lambda: log_of(node).count("component restarted") == restarts + len(names), SLOW)


def exception_in_each_server_component():
    names = set(re.findall(r'skiff_component_busy_seconds_total\{component="([^"]+)"\}', a.get("/metrics")[1]))
    names -= CONTAINED | {"store", "leader-election"}  # the store aborts, and the other stops all controllers
    assert {"runtime", "apiserver", "scheduler", "kubelet", "proxy", "dns", "deployment-controller"} < names
    # In two halves, so that each component also runs while others are restarted.
    for half in (sorted(names)[::2], sorted(names)[1::2]):
        fail_and_recover(a, half)
    failed = set(re.findall(r'skiff_component_failures_total\{component="([^"]+)"\} 1\n', a.get("/metrics")[1]))
    assert failed == names, f"wrong failure counts: {failed ^ names}"
    wait_for("readiness after the restarts", lambda: a.get("/readyz")[0] == 200)
    wait_for("an Event", lambda: [e for e in events("ComponentFailed") if "injected exception" in e["message"]], SLOW)


def exception_outside_components():
    inject(a, *("throw:" + name for name in CONTAINED))
    wait_for(
        "the reports",
        lambda: all(
            f'skiff_contained_failures_total{{component="{name}"}}' in a.get("/metrics")[1] for name in CONTAINED
        ),
        SLOW,
    )
    fail_and_recover(a, ["leader-election"])


def runtime_recovers_a_lost_exit():
    inject(a, "exception:runtime:container exit:ended")
    before = running_containers()
    create(CORE + "pods", "ended", spec={**pod_spec("a"), "restartPolicy": "Never"})
    wait_for("the pod", lambda: get(CORE + "pods/ended")["status"]["phase"] == "Running", SLOW)
    failures = log_of(a).count("runtime: component failed")
    for pid in running_containers() - before:
        if "demo" in harness.text_of(f"/proc/{pid}/cmdline"):
            os.kill(int(pid), signal.SIGKILL)
    wait_for("the exit code", lambda: "'exitCode': 137" in str(get(CORE + "pods/ended")["status"]), SLOW)
    assert log_of(a).count("runtime: component failed") > failures, "the exception was not injected"
    inject(a)
    a.kubectl("delete", "pod", "ended")
    pods_kept_running()


def reaches(source, *args):
    return subprocess.run([*source, "curl", "-sfm2", "--noproxy", "*", *args], capture_output=True).returncode == 0


def expose(name):
    """Returns the curl arguments for a new Service and for a new Ingress."""
    create(CORE + "services", name, spec={"selector": {"app": "on-a"}, "ports": [{"port": 80, "targetPort": 8080}]})
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}}
    create(NETWORKING + "ingresses", name, spec={"rules": [{"host": name, "http": {"paths": [path]}}]})
    return [get(CORE + "services/" + name)["spec"]["clusterIP"]], ["-H", "Host: " + name, a.ip]


def one_object_fails_alone_in_the_proxies():
    inject(a, "exception:proxy:rules:throws", "exception:ingress:rules:throws")
    on_a = ["ip", "netns", "exec", a.space]
    broken, working = expose("throws"), expose("works")
    for request in working:
        wait_for(f"a response from {request}", lambda: reaches(on_a, *request), SLOW)
    assert not reaches(on_a, *broken[1]), "the failed Ingress is served"
    wait_for(
        "Events", lambda: {"Service", "Ingress"} <= {e["involvedObject"]["kind"] for e in events("InternalError")}, SLOW
    )
    a.kubectl("delete", "service,ingress", "throws", "works")


def quarantined_policy_allows_nothing():
    address = get(CORE + "pods?labelSelector=app=on-a")["items"][0]["status"]["podIP"] + ":8080"
    on_b = ["ip", "netns", "exec", b.space]
    wait_for("the pod", lambda: reaches(on_b, address), SLOW)
    allow_all = {
        "metadata": {"name": "fatal"},
        "spec": {"podSelector": {"matchLabels": {"app": "on-a"}}, "ingress": [{}]},
    }
    crash_twice(
        a, "crash:network-policy:rules:fatal", lambda: a.request("POST", NETWORKING + "networkpolicies", allow_all)
    )
    a.start(seconds=SLOW)
    assert "networkpolicies.networking.k8s.io default/fatal is quarantined" in status()
    wait_for("isolation", lambda: not reaches(on_b, address), SLOW)
    a.kubectl("delete", "networkpolicy", "fatal")
    wait_for("the pod", lambda: reaches(on_b, address), SLOW)
    wait_for("the release", lambda: "quarantined" not in status(), SLOW)


def exception_in_each_agent_component():
    fail_and_recover(
        b,
        [
            "runtime",
            "kubelet",
            "proxy",
            "dns",
            "ingress",
            "pod-network",
            "network-policy",
            "node-informers",
            "certificates",
            "server-list",
            f"tunnel https://{a.ip}:6443",
            "incident-reporter",
        ],
    )


def restarted_components_work():
    deploy("web")
    wait_available("web")
    create(CORE + "services", "web", spec={"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": 8080}]})
    address = get(CORE + "services/web")["spec"]["clusterIP"]
    query = r"""import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.settimeout(2)
s.sendto(b"\0\1\1\0\0\1\0\0\0\0\0\0\3web\7default\3svc\7cluster\5local\0\0\1\0\1", ("10.43.0.10", 53))
assert socket.inet_aton(sys.argv[1]) in s.recv(512)"""
    for node in (a, b):

        def succeeds(*args):
            return subprocess.run(["ip", "netns", "exec", node.space, *args], capture_output=True).returncode == 0

        wait_for(
            f"the Service from {node.name}",
            lambda: succeeds("curl", "-sfm2", "--noproxy", "*", f"http://{address}/"),
            SLOW,
        )
        wait_for(f"DNS on {node.name}", lambda: succeeds(sys.executable, "-c", query, address), SLOW)
        wait_for(
            f"logs from {node.name}",
            lambda: a.kubectl("logs", "deploy/on-" + node.name, ok=False).returncode == 0,
            SLOW,
        )
    a.kubectl("delete", "deploy", "web", "--wait=false")
    wait_for("garbage collection", lambda: not get(CORE + "pods?labelSelector=app=web")["items"], SLOW)
    pods_kept_running()


def readyz_names_the_failed_component():
    def named():
        inject(a, "throw:scheduler")
        return "[-]components failed: restarting scheduler" in a.get("/readyz")[1]

    wait_for("/readyz", named, SLOW)
    assert a.get("/livez")[0] == 200, "/livez fails"
    create(CORE + "configmaps", "served")
    wait_for("readiness", lambda: a.get("/readyz")[0] == 200, SLOW)


def conflict_with_a_controller_is_limited():
    path = CORE + "configmaps/kube-root-ca.crt"
    connection = a.connect(30)

    def revert():
        a.request("DELETE", path, connection=connection)
        return "the same change is written repeatedly" in log_of(a)

    wait_for("the rate limit", revert, SLOW, 0.01)
    wait_for("an Event", lambda: events("RateLimited"), SLOW)
    wait_for("the last reconcile", lambda: get(path), SLOW)


def crash_twice(node, fault, trigger, *flags):
    inject(node, fault)
    trigger()
    await_crash(node)
    node.begin(*flags)
    return await_crash(node)


def crashing_objects_are_quarantined():
    def trigger():
        a.request(
            "POST",
            APPS + "deployments",
            {
                "metadata": {"name": "bad"},
                "spec": {
                    "selector": {"matchLabels": {"app": "bad"}},
                    "template": {"metadata": {"labels": {"app": "bad"}}, "spec": pod_spec()},
                },
            },
        )

    report, stack = crash_twice(a, "crash:deployment-controller:reconcile:bad", trigger)
    assert ("component: deployment-controller\n" in report
        and "resource: apps/v1/deployments\nnamespace: default\nname: bad\n" in report), report
    assert "inject_fault" in stack and "DeploymentController::reconcile" in stack, stack
    build_id = re.search(r"^build-id: (\w+)$", report, re.M)[1]
    assert build_id in subprocess.run(["readelf", "-n", SYMBOLS], capture_output=True, text=True).stdout, "wrong build ID"
    a.start(seconds=SLOW)
    assert "skiff kubectl delete deployments.apps bad -n default" in status() and "restarted after a crash" in status(), status()
    wait_for(
        "an Event", lambda: [e for e in events("Quarantined") if e["involvedObject"]["kind"] == "Deployment"], SLOW
    )
    deploy("good")
    wait_available("good")
    assert not get(APPS + "replicasets?labelSelector=app=bad")["items"], "the quarantined Deployment was reconciled"
    a.kubectl("delete", "deploy", "bad")
    wait_for("the release", lambda: "quarantined" not in status(), SLOW)
    inject(a)
    deploy("bad")
    wait_available("bad")
    pods_kept_running()


def quarantine_in_the_scheduler():
    _, stack = crash_twice(
        a,
        "overflow:scheduler:scheduling:deep",
        lambda: a.request("POST", CORE + "pods", {"metadata": {"name": "deep"}, "spec": pod_spec()}),
    )
    assert "inject_stack_overflow" in stack
    a.start(seconds=SLOW)
    deploy("later")
    wait_available("later")
    assert "pods default/deep is quarantined" in status() and "nodeName" not in get(CORE + "pods/deep")["spec"], status()
    a.kubectl("delete", "pod", "deep")


def many_crashing_objects_are_quarantined_together():
    names, pods = [f"replica-{i}" for i in range(12)], "/api/v1/namespaces/copies/pods"
    create("/api/v1/namespaces", "copies")
    for name in names:
        create(pods, name, spec={**pod_spec(), "nodeSelector": {"absent": "x"}})
    a.stop()
    faults.write_text("\n".join(f"crash:scheduler:scheduling:{name}" for name in names))
    crashes = 0
    while "every other object of pods in the namespace copies" not in log_of(a):
        assert crashes <= 5, "the quarantine does not converge"
        seen = log_of(a).count("skiff crashed\n")
        a.begin()
        wait_for(
            "a crash or the quarantine", lambda: a.process.poll() is not None or "every other object" in log_of(a), SLOW
        )
        crashes += log_of(a).count("skiff crashed\n") - seen
    wait_for(
        "the warning",
        lambda: a.get("/readyz")[0] == 200 and "every other object of pods in the namespace copies" in status(),
        SLOW,
    )
    deploy("elsewhere")
    wait_available("elsewhere")
    a.request("DELETE", pods)
    wait_for("the release", lambda: "quarantined" not in status(), SLOW)
    create(pods, "healthy", spec=pod_spec())
    wait_for("scheduling", lambda: get(pods + "/healthy")["spec"].get("nodeName"), SLOW)


def quarantine_on_an_agent():
    crash_twice(b, "crash:kubelet:sync:odd", lambda: create(CORE + "pods", "odd", spec=pod_spec("b")), *agent_flags)
    b.begin(*agent_flags)
    wait_for("the warning", lambda: "pods default/odd is quarantined: it crashed kubelet on b" in status(), SLOW)
    deploy("beside", "b")
    wait_available("beside")
    assert "containerStatuses" not in get(CORE + "pods/odd")["status"], "the quarantined pod was synced"
    a.kubectl("delete", "pod", "odd")
    wait_for("the release", lambda: "quarantined" not in status(), SLOW)
    pods_kept_running()


def watchdog():
    a.stop()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(testbed.directory / "notify"))
        systemd.settimeout(SLOW)
        os.environ.update(SKIFF_WATCHDOG_SECONDS="3", WATCHDOG_USEC="120000000", NOTIFY_SOCKET=systemd.getsockname())
        for fault in ("spin", "sleep"):
            faults.write_text("")
            a.start(seconds=SLOW)
            assert systemd.recv(100) == b"WATCHDOG=1", "no keep-alive"
            inject(a, f"{fault}:serviceaccount-controller:reconcile:{fault}")
            dumps = log_of(a).count("skiff stack dump")
            connection = a.connect(SLOW)  # the server may stall before it responds
            body = json.dumps({"metadata": {"name": fault}})
            connection.request("POST", "/api/v1/namespaces", body, {"Content-Type": "application/json"})
            if fault == "sleep":  # Time in which the process is stopped is no part of a stall.
                wait_for("the stack", lambda: log_of(a).count("skiff stack dump") > dumps, SLOW, 0.01)
                a.pause(True)
                time.sleep(4)
                a.pause(False)
            report, stack = await_crash(a)
            assert ("cause: watchdog: the event loop stalled\n" in report
                and f"name: {fault}\n" in report
                and "inject_fault" in stack), report + stack
            assert log_of(a).count("skiff stack dump") > dumps, "the stall was not logged before the restart"
    faults.write_text("")
    a.start(seconds=SLOW)
    a.pause(True)
    time.sleep(4)
    a.pause(False)
    create(CORE + "configmaps", "resumed")
    pods_kept_running()
    del os.environ["SKIFF_WATCHDOG_SECONDS"]


def watchdog_of_workers():
    a.stop()
    faults.write_text("")
    os.environ["SKIFF_WATCHDOG_SECONDS"] = "3"
    a.start(seconds=SLOW)
    items = {"type": "array", "items": {"type": "integer", "enum": list(range(100_000))}}
    create(
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        "slows.example.com",
        spec={
            "group": "example.com",
            "scope": "Cluster",
            "names": {"plural": "slows", "kind": "Slow"},
            "versions": [
                {
                    "name": "v1",
                    "served": True,
                    "storage": True,
                    "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": items}}},
                }
            ],
        },
    )
    wait_for("the CRD", lambda: get("/apis/example.com/v1/slows"), SLOW)
    slow = {"apiVersion": "example.com/v1", "kind": "Slow", "metadata": {"name": "a"}, "a": [99_999] * 100_000}
    response = a.request("POST", "/apis/example.com/v1/slows", slow, timeout=SLOW)
    assert response[0] == 413 and "too much CPU time" in str(response[2]), str(response)[:300]
    assert "cause: watchdog: a worker thread is too slow" in log_of(a), "the stack was not logged"
    create("/apis/example.com/v1/slows", "b", apiVersion="example.com/v1", kind="Slow", a=[1])
    for fault, cause in (("overflow", "Segmentation fault"), ("sleep", "watchdog: a worker thread stalled")):
        faults.write_text("worker:" + fault)
        a.process.send_signal(signal.SIGUSR1)
        if fault == "sleep":
            create(CORE + "configmaps", "beside-a-hung-worker", data={"a": "a" * 200_000})
        report, stack = await_crash(a)
        assert f"cause: {cause}\n" in report and "inject_" in stack, report + stack
        a.start(seconds=SLOW)
    pods_kept_running()
    del os.environ["SKIFF_WATCHDOG_SECONDS"]


steps = [
    exception_in_each_server_component,
    exception_outside_components,
    exception_in_each_agent_component,
    restarted_components_work,
    runtime_recovers_a_lost_exit,
    one_object_fails_alone_in_the_proxies,
    readyz_names_the_failed_component,
    conflict_with_a_controller_is_limited,
    crashing_objects_are_quarantined,
    quarantine_in_the_scheduler,
    many_crashing_objects_are_quarantined_together,
    quarantined_policy_allows_nothing,
    quarantine_on_an_agent,
    watchdog,
    watchdog_of_workers,
]
raise SystemExit(
    harness.run_steps(
        "supervision", [start] + [s for s in steps if s.__name__ in sys.argv[1:] or len(sys.argv) == 1], testbed
    )
)
