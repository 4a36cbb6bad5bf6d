"""The basic workflow, with a real kubectl: a Deployment and a Service, a rolling update that loses
no request, images imported and pulled, and a server that is killed under load."""
import collections
import concurrent.futures
import contextlib
import itertools
import shutil

import pytest

from api import CONNECTION_ERRORS, is_ready
from common import ROOT, SKIFF, http_get, text_of, wait_equal, wait_for
from images import Registry
from manifests import BUSYBOX, demo_pod, manifest
from networks import traffic

pytestmark = pytest.mark.long
WEB = ROOT / "configs/examples/web.yaml"
HTTPD = ["sh", "-c", "echo $GREETING from $(hostname); exec httpd -f -p 8000 -h /www"]


@pytest.fixture(scope="module")
def api(server):
    return server.api


@pytest.fixture(scope="module")
def kubectl(server):
    return lambda *args: server.kubectl(*args).stdout


@pytest.fixture(scope="module")
def frontends(api, kubectl):
    """Deploys the example, and returns its cluster IP, its node port and that on loopback."""
    output = kubectl("apply", "-f", WEB)
    assert "deployment.apps/web created" in output and "service/web created" in output
    assert "successfully rolled out" in kubectl("rollout", "status", "deployment/web")
    node_ip = next(a["address"] for a in api.get("node", "node")["status"]["addresses"] if a["type"] == "InternalIP")
    return (api.get("service", "web")["spec"]["clusterIP"], 80), (node_ip, 30080), ("127.0.0.1", 30080)


@pytest.fixture
def pods(api, frontends):
    """The example's pods by name, once its Service reaches exactly these."""
    pods = ready_pods(api)
    wait_equal(lambda: {answer(*frontends[0]) for _ in range(30)}, set(pods))
    return pods


def ready_pods(api, count=3):
    def settled(pods):
        return len(pods) == count and all(is_ready(pod) and "deletionTimestamp" not in pod["metadata"] for pod in pods)

    return {pod["metadata"]["name"]: pod for pod in api.wait_list("pod", settled, labelSelector="app=web")}


def answer(*target):
    """The body of a successful response, or None."""
    with contextlib.suppress(*CONNECTION_ERRORS):
        status, body = http_get(*target)
        return body.strip() if status == 200 else None


def load_on(frontend):
    return traffic(lambda: http_get(*frontend)[0], pause=0.005)


def test_kubectl_shows_the_workload(api, kubectl, pods):
    pod = min(pods)
    for reason in "Scheduled", "Started":
        api.wait_event(pod, reason)
    api.wait_rollout("deployment", "web")
    for command, texts in {
        "get nodes": [" Ready "],
        "get all -o wide": [
            "pod/web-",
            "service/web",
            "deployment.apps/web",
            "replicaset.apps/web-",
            "3/3",
            "skiff/demo",
        ],
        "describe deployment web": ["ScalingReplicaSet", "3 available"],
        f"events --for=pod/{pod}": ["Started"],
        f"describe pod {pod}": ["Successfully assigned default/", "Started"],
        "describe service web": ["Endpoints:"],
        "describe node": ["Allocated resources"],
        f"logs {pod}": ["listening on port 8080"],
        "logs deployment/web --all-pods=true --tail=5": ["listening"],
        "explain deployment.spec.replicas": ["replicas", "integer"],
    }.items():
        output = kubectl(*command.split())
        assert all(text in output for text in texts), f"{command}:\n{output}"


def test_applying_again_changes_nothing(kubectl, pods):
    assert kubectl("diff", "-f", WEB) == ""
    assert "deployment.apps/web unchanged" in kubectl("apply", "-f", WEB)


def test_requests_spread(frontends, pods):
    for frontend in frontends:
        seen = collections.Counter(answer(*frontend) for _ in range(90))
        assert seen.keys() == pods.keys() and min(seen.values()) >= 5, frontend


def test_a_pod_reaches_its_service_and_so_sometimes_itself(frontends, pods):
    for pod in list(pods.values()) * 6:
        assert answer(pod["status"]["podIP"], 8080, f"/get?url=http://{frontends[0][0]}/") in pods


def test_scaling(api, kubectl, pods):
    for replicas in 5, 3:
        kubectl("scale", "deployment/web", f"--replicas={replicas}")
        ready_pods(api, replicas)


def test_a_rolling_update_and_its_undoing_lose_no_request(server, api, kubectl, frontends, pods):
    server.skiff("image", "tag", "skiff/demo", "skiff/demo:v2")
    with load_on(frontends[0]), load_on(frontends[1]):
        for command in "set image deployment/web web=skiff/demo:v2", "rollout undo deployment/web":
            kubectl(*command.split())
            kubectl("rollout", "status", "deployment/web")
            ready_pods(api)
    assert api.get("deployment", "web")["spec"]["template"]["spec"]["containers"][0]["image"] == "skiff/demo"
    assert "3" in kubectl("rollout", "history", "deployment/web")


def check_image_runs(server, name, image):
    server.kubectl("run", name, f"--image={image}", "--restart=Never")
    address = server.api.wait_phase(name, "Running")["status"]["podIP"]
    wait_equal(lambda: answer(address, 8000), "busybox says hello")
    wait_equal(lambda: server.api.logs(name), f"hello from {name}\n")
    server.api.delete("pod", name, gracePeriodSeconds=1)


def test_an_imported_image_runs(server):
    image = server.load(name="local/httpd:1", command=HTTPD)
    assert image in server.skiff("image", "ls").stdout
    check_image_runs(server, "imported", image)


def test_a_pulled_image_runs(server, tmp_path):
    Registry(tmp_path).push("team/busybox", "2", HTTPD)
    check_image_runs(server, "pulled", "127.0.0.1:5000/team/busybox:2")
    server.api.wait_event("pulled", text="Successfully pulled image")


def test_failing_pods_report_a_reason(api, kubectl):
    def reason(pod):
        return next(iter(pod["status"]["containerStatuses"][0]["state"].values()), {}).get("reason")

    api.create(
        demo_pod("nowhere", {"image": "127.0.0.1:5999/none:1"}),
        demo_pod("nocommand", {"image": BUSYBOX, "command": ["/no/such/file"]}),
        demo_pod("huge", {"resources": {"requests": {"memory": "9Ti"}}}),
    )
    api.wait("pod", "nowhere", lambda pod: reason(pod) in ("ErrImagePull", "ImagePullBackOff"))
    api.wait("pod", "nocommand", lambda pod: reason(pod) in ("RunContainerError", "StartError", "CrashLoopBackOff"))
    wait_for("the Event", lambda: "Insufficient memory" in kubectl("describe", "pod", "huge"))
    api.delete("pod", "nowhere", "nocommand", "huge", gracePeriodSeconds=1)


@contextlib.contextmanager
def pods_undisturbed(server, frontend):
    """For a block that restarts the server."""

    def containers():
        statuses = {name: pod["status"]["containerStatuses"][0] for name, pod in ready_pods(server.api).items()}
        wait_equal(lambda: len(server.shims()), len(statuses))
        return sorted(server.shims()), {
            name: (one["containerID"], one["restartCount"]) for name, one in statuses.items()
        }

    before = containers()
    with load_on(frontend):
        yield
        # The life of another pod shows that the kubelet is at work again.
        server.api.create(demo_pod("later"))
        server.api.wait_ready("later")
        server.api.delete("pod", "later", gracePeriodSeconds=1)
    assert containers() == before
    wait_equal(lambda: {answer(*frontend) for _ in range(90)}, set(before[1]))


def test_a_server_that_is_killed_under_load_loses_nothing(server, api, frontends, pods):
    acknowledged = []

    def write(writer):
        for n in itertools.count():  # until the connection fails
            api.create(manifest("ConfigMap", f"kept-{writer}-{n}", data={"n": str(n)}))
            acknowledged.append(f"kept-{writer}-{n}")

    with pods_undisturbed(server, frontends[0]):
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            pool.map(write, range(4))
            wait_for("some writes", lambda: len(acknowledged) > 10)
            server.kill()
        server.start()
        assert set(acknowledged) <= set(api.names("configmap"))


@pytest.mark.isolated
def test_another_executable_takes_over_the_pods_and_removes_them(server, api, kubectl, frontends, pods):
    server.binary = shutil.copy(SKIFF, server.files / "skiff")
    with open(server.binary, "ab") as program:
        program.write(b"another build")
    with pods_undisturbed(server, frontends[0]):
        server.restart()
    kubectl("delete", "pod", min(pods), "--timeout=30s")  # an old shim obeys before the grace period ends
    assert min(pods) not in ready_pods(api)
    kubectl("delete", "-f", WEB)
    check_that_nothing_is_left(server)


def check_that_nothing_is_left(server):
    server.api.wait_list("pod", lambda pods: not pods)
    wait_equal(server.shims, [])
    wait_for("no mount", lambda: server.state not in text_of("/proc/mounts"))


def test_no_pod_leaves_a_shim_or_a_mount(server, api, pods):
    api.patch("deployment", "web", {"spec": {"replicas": 0}})
    check_that_nothing_is_left(server)
    api.patch("deployment", "web", {"spec": {"replicas": 3}})
