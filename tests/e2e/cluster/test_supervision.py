"""Injected faults in a server and an agent: exceptions, crashes and stalls. Pods keep running throughout."""
import json
import os
import re
import signal
import socket
import time

import pytest

from api import ALL
from clusters import MAPS, PODS, Cluster, curl, http_status, named, wait_for_pods, wait_for_status
from common import SANITIZER, SKIFF, TIMEOUT, build_output, run, text_of, wait_for
from manifests import demo_pod, deployment, manifest, network_policy, service
from networks import dns_query, exchange
from node_state import children_of

CONTAINED = {
    "main",
    "images",
    "tunnel",
    "node-strand",
    "scheduler-strand",
    "controllers-strand",
}  # an exception ends only the operation that threw it
AGENT_COMPONENTS = """runtime kubelet proxy dns ingress pod-network network-policy node-informers certificates server-list
    incident-reporter""".split()
SYMBOLS = SKIFF if SANITIZER else SKIFF + ".debug"  # only the release binary is stripped
QUERY = dns_query("web.default.svc.cluster.local")


@pytest.fixture(scope="module")
def cluster():
    a, b = cluster = Cluster(servers="a", agents="b")
    for node in cluster:
        node.options["env"] = {**os.environ, "SKIFF_TEST_FAULTS": node.files / "faults"}
    a.start()
    b.flags += cluster.join_flags("--agent")
    b.begin()
    for node in cluster.wait_for_nodes():
        deploy(a, "on-" + node.name, nodeName=node.name)
    before = containers(a) | containers(b)
    yield cluster
    assert before <= containers(a) | containers(b), "a container was stopped"


@pytest.fixture
def server(cluster):
    return cluster["a"]


def containers(node):
    return {pid for shim in node.shims() for pid in children_of(shim)}


def deploy(server, name, **spec):
    server.api.create(deployment(name, terminationGracePeriodSeconds=1, **spec))
    server.api.wait_rollout("deployment", name)


def wait_for_event(server, reason, kind=None, text=""):
    def matches(events):
        return any(kind in (None, e["involvedObject"]["kind"]) and text in e["message"] for e in events)

    server.api.wait_list("event", matches, ALL, fieldSelector="reason=" + reason)


def inject(node, *lines):
    """Returns once the node has read the faults."""
    seen = len(node.log())
    node.write("faults", "\n".join(lines))
    node.process.send_signal(signal.SIGUSR1)
    wait_for("the faults to be loaded", lambda: "faults loaded" in node.log()[seen:], pause=0.01)


def fail_and_recover(node, names):
    seen = len(node.log())
    inject(node, *("throw:" + name for name in names))
    wait_for("restarts", lambda: node.log()[seen:].count("component restarted") == len(names))


def throw_in_each_server_component(server):
    def components(metric, value=""):
        return set(re.findall(rf'skiff_{metric}_total\{{component="([^"]+)"\}} {value}', server.api.text("/metrics")))

    # The store aborts, and the leader election stops all controllers.
    names = components("component_busy_seconds") - CONTAINED - {"store", "leader-election"}
    assert {"runtime", "apiserver", "scheduler", "kubelet", "proxy", "dns", "deployment-controller"} < names
    for half in sorted(names)[::2], sorted(names)[1::2]:  # so each component also runs while others are restarted
        fail_and_recover(server, half)
    server.wait_until_ready()
    assert components("component_failures", "1\n") == names
    wait_for_event(server, "ComponentFailed", text="injected exception")
    inject(server, *("throw:" + name for name in CONTAINED))
    wait_for("the reports", lambda: CONTAINED <= components("contained_failures"))
    fail_and_recover(server, ["leader-election"])


def expose(server, name):
    """Returns the curl arguments for a new Service and for a new Ingress."""
    address = server.api.create(service(name, "on-a", [{"port": 80}]))["spec"]["clusterIP"]
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}}
    spec = {"rules": [{"host": name, "http": {"paths": [path]}}]}
    server.api.create(manifest("Ingress", name, "networking.k8s.io/v1", spec=spec))
    return [address], ["-H", "Host: " + name, server.ip]


class TestAfterAnExceptionInEachComponent:
    @pytest.fixture(scope="class", autouse=True)
    def restarted(self, cluster):
        a, b = cluster
        throw_in_each_server_component(a)
        fail_and_recover(b, [*AGENT_COMPONENTS, "tunnels"])

    def test_restarted_components_work(self, cluster, server):
        deploy(server, "web")
        address = server.api.create(service("web", "web", [{"port": 80}]))["spec"]["clusterIP"]
        for node in cluster:
            wait_for(f"the Service from {node}", lambda: curl(node.network, address))
            client, answer = node.network.socket(socket.AF_INET, socket.SOCK_DGRAM), socket.inet_aton(address)
            wait_for(f"DNS on {node}", lambda: answer in (exchange(client, ("10.43.0.10", 53), QUERY) or b""))
            (pod,) = wait_for_pods(server.api, "on-" + node.name, 1)
            wait_for(f"logs from {node}", lambda: http_status(server, f"{PODS}/{pod.name}/log") == 200)
        server.api.delete("deployment", "web")
        server.api.wait_list("pod", lambda pods: not pods, labelSelector="app=web")

    def test_runtime_recovers_a_lost_exit(self, server):
        inject(server, "exception:runtime:container exit:ended")
        before = containers(server)
        server.api.create(demo_pod("ended", nodeName="a", restartPolicy="Never"))
        server.api.wait_phase("ended", "Running")
        seen = len(server.log())
        for pid in containers(server) - before:
            if "demo" in text_of(f"/proc/{pid}/cmdline"):
                os.kill(pid, signal.SIGKILL)
        server.api.wait("pod", "ended", lambda pod: "'exitCode': 137" in str(pod["status"]))
        assert "runtime: component failed" in server.log()[seen:], "the exception was not injected"
        inject(server)
        server.api.delete("pod", "ended")

    def test_one_object_fails_alone_in_the_proxies(self, server):
        inject(server, "exception:proxy:rules:throws", "exception:ingress:rules:throws")
        broken, working = expose(server, "throws"), expose(server, "works")
        for request in working:
            wait_for(f"a response from {request}", lambda: curl(server.network, *request))
        assert not curl(server.network, *broken[1])
        for kind in "Service", "Ingress":
            wait_for_event(server, "InternalError", kind)
            server.api.delete(kind, "throws", "works")

    def test_readyz_names_the_failed_component(self, server):
        def is_named():
            inject(server, "throw:scheduler")
            return "[-]components failed: restarting scheduler" in server.api.request("GET", "/readyz").text

        wait_for("/readyz", is_named)
        assert http_status(server, "/livez") == 200
        server.api.create(manifest("ConfigMap", "served"))
        server.wait_until_ready()

    def test_conflict_with_a_controller_is_limited(self, server):
        def revert():
            server.api.request("DELETE", f"{MAPS}/kube-root-ca.crt")
            return "the same change is written repeatedly" in server.log()

        wait_for("the rate limit", revert, pause=0.01)
        wait_for_event(server, "RateLimited")
        server.api.wait("configmap", "kube-root-ca.crt")


def wait_for_crash(node):
    """Returns the report."""
    code = node.process.wait(TIMEOUT)
    # ThreadSanitizer blocks the signal while its handler runs, so the handler exits instead.
    assert code < 0 or (SANITIZER == "thread" and code > 128)
    report = (node.data / "crashes/latest.txt").read_text()
    assert "\nstack: " in report
    return report


def functions_in(report):
    tool = "llvm-addr2line-22" if SANITIZER else "addr2line"  # that of binutils takes minutes on such a build
    return run(tool, "-Cfe", build_output(SYMBOLS), *re.search(r"^stack: (.*)$", report, re.M)[1].split()).stdout


def crash_twice(server, node, fault, cause):
    """Creates the object `cause`, and starts the node a third time. Returns the second report."""
    inject(node, fault)
    server.api.attempt("POST", server.api.path(cause["kind"]), cause)
    wait_for_crash(node)
    report = wait_for_crash(node.begin())
    node.begin()
    server.wait_until_ready()
    return report


def wait_for_release(server):
    wait_for("the release", lambda: "quarantined" not in server.skiff("status").stdout)


def test_deployment_that_crashes_its_controller_is_quarantined(server):
    report = crash_twice(server, server, "crash:deployment-controller:reconcile:bad", deployment("bad"))
    assert "component: deployment-controller\n" in report
    assert "resource: apps/v1/deployments\nnamespace: default\nname: bad\n" in report
    stack = functions_in(report)
    assert "inject_fault" in stack and "DeploymentController::reconcile" in stack
    assert (
        re.search(r"^build-id: (\w+)$", report, re.M)[1] in run("readelf", "-n", build_output(SYMBOLS), ok=False).stdout
    )
    wait_for_status(server, "skiff kubectl delete deployments.apps bad -n default", "restarted after a crash")
    wait_for_event(server, "Quarantined", "Deployment")
    deploy(server, "good")
    assert not server.api.list("replicaset", labelSelector="app=bad")
    server.api.delete("deployment", "bad")
    wait_for_release(server)
    inject(server)
    deploy(server, "bad")


@pytest.mark.full
def test_pod_that_overflows_the_schedulers_stack_is_quarantined(server):
    report = crash_twice(server, server, "overflow:scheduler:scheduling:deep", demo_pod("deep"))
    assert "inject_stack_overflow" in functions_in(report)
    deploy(server, "later")
    wait_for_status(server, "pods default/deep is quarantined")
    assert "nodeName" not in server.api.get("pod", "deep")["spec"]
    server.api.delete("pod", "deep")
    wait_for_release(server)


@pytest.mark.full
def test_many_crashing_objects_are_quarantined_together(server):
    api, names = server.api.create_namespace("copies"), [f"replica-{i}" for i in range(12)]
    message = "every other object of pods in the namespace copies"
    api.create(*(demo_pod(name, nodeSelector={"absent": "x"}) for name in names))
    server.stop()
    server.write("faults", "\n".join(f"crash:scheduler:scheduling:{name}" for name in names))
    seen = len(server.log())
    while message not in server.log():
        assert server.log()[seen:].count("skiff crashed\n") <= 5, "the quarantine does not converge"
        server.begin()
        wait_for("a crash or the quarantine", lambda: server.process.poll() is not None or message in server.log())
    wait_for_status(server.wait_until_ready(), message)
    deploy(server, "elsewhere")
    api.expect(200, "DELETE", api.path("pod"))
    wait_for_release(server)
    api.create(demo_pod("healthy"))
    api.wait("pod", "healthy", lambda pod: pod["spec"]["nodeName"])


def test_quarantined_policy_allows_nothing(cluster):
    a, b = cluster
    address = wait_for_pods(a.api, "on-a", 1)[0].ip + ":8080"
    wait_for("the pod", lambda: curl(b.network, address))
    crash_twice(a, a, "crash:network-policy:rules:fatal", network_policy("fatal", "on-a", ingress=[{}]))
    wait_for_status(a, "networkpolicies.networking.k8s.io default/fatal is quarantined")
    wait_for("isolation", lambda: not curl(b.network, address))
    a.api.delete("networkpolicy", "fatal")
    wait_for("the pod", lambda: curl(b.network, address))
    wait_for_release(a)


@pytest.mark.full
def test_pod_that_crashes_an_agent_is_quarantined(cluster):
    a, b = cluster
    crash_twice(a, b, "crash:kubelet:sync:odd", demo_pod("odd", nodeName="b", terminationGracePeriodSeconds=1))
    wait_for_status(a, "pods default/odd is quarantined: it crashed kubelet on b")
    deploy(a, "beside", nodeName="b")
    assert "containerStatuses" not in a.api.get("pod", "odd")["status"]
    a.api.delete("pod", "odd")
    wait_for_release(a)


@pytest.mark.full
class TestWatchdog:
    @pytest.fixture(autouse=True)
    def systemd(self, server, tmp_path):
        """Restarts the server with a watchdog of 3 s, which must send keep-alives. It must start again after the test."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind(str(tmp_path / "notify"))
            systemd.settimeout(TIMEOUT)
            server.options["env"].update(
                SKIFF_WATCHDOG_SECONDS="3", WATCHDOG_USEC="120000000", NOTIFY_SOCKET=systemd.getsockname()
            )
            server.restart()
            assert systemd.recv(100) == b"WATCHDOG=1"
            yield
            server.write("faults", "")
            server.restart()

    def test_time_in_which_the_process_is_stopped_is_no_stall(self, server):
        with server.paused():
            time.sleep(4)
        server.api.create(manifest("ConfigMap", "resumed"))

    @pytest.mark.parametrize("fault", ["spin", "sleep"])
    def test_stalled_event_loop_is_logged_and_ends_the_process(self, server, fault):
        inject(server, f"{fault}:serviceaccount-controller:reconcile:{fault}")
        seen, connection = len(server.log()), server.api.connect()  # the server may stall before it responds
        connection.request("POST", "/api/v1/namespaces", json.dumps(named(fault)), {"Content-Type": "application/json"})
        wait_for("the stack", lambda: "skiff stack dump" in server.log()[seen:], pause=0.01)
        if fault == "sleep":
            with server.paused():
                time.sleep(4)
        report = wait_for_crash(server)
        assert "cause: watchdog: the event loop stalled\n" in report and f"name: {fault}\n" in report
        assert "inject_fault" in functions_in(report)

    def test_slow_worker_is_logged_and_its_request_refused(self, server):
        items = {"type": "array", "items": {"type": "integer", "enum": list(range(100_000))}}
        schema = {"openAPIV3Schema": {"type": "object", "properties": {"a": items}}}
        spec = {"group": "example.com", "scope": "Cluster", "names": {"plural": "slows", "kind": "Slow"}}
        spec["versions"] = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
        server.api.expect(201, "POST", server.api.path("crd"), named("slows.example.com", spec=spec))
        seen, slow = len(server.log()), manifest("Slow", "a", "example.com/v1", a=[99_999] * 100_000)
        assert "too much CPU time" in server.api.expect(413, "POST", server.api.path("slow"), slow)["message"]
        assert "cause: watchdog: a worker thread is too slow" in server.log()[seen:]
        server.api.create(manifest("Slow", "b", "example.com/v1", a=[1]))

    @pytest.mark.parametrize(
        "fault, cause", [("overflow", "Segmentation fault"), ("sleep", "watchdog: a worker thread stalled")]
    )
    def test_failed_worker_ends_the_process(self, server, fault, cause):
        server.write("faults", "worker:" + fault)
        server.process.send_signal(signal.SIGUSR1)
        if fault == "sleep":
            server.api.expect(201, "POST", MAPS, named("beside-a-hung-worker", data={"a": "a" * 200_000}))
        report = wait_for_crash(server)
        assert f"cause: {cause}\n" in report and "inject_" in functions_in(report)
