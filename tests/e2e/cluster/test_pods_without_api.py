"""After a power cut, a server without a database or a quorum starts its last known pods, and adopts them later."""
import base64
import pathlib
import shutil

import pytest

import sandbox
from clusters import FEW_ELECTIONS, NO_NODE, Cluster, attach_network, curl
from common import run, text_of, wait_for
from manifests import BUSYBOX, busybox_pod, manifest, network_policy, service
from node_state import reset_as_by_reboot
from nodes import Server
from pods import EMPTY_DIR, claim, claimed, host_path, mounted, wait_exec

pytestmark = [pytest.mark.isolated, pytest.mark.long]

HOST = pathlib.Path("/run/host")  # every pod has it at /host
PASSWORD = "a-password-in-a-secret"
FETCH = "$(busybox timeout 2 wget -qO- http://web.default.svc.cluster.local)"
INGRESS = {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}


def pod(name, script="exec sleep 1000", volume=EMPTY_DIR, **spec):
    """It counts its starts, and has `volume` at /v."""
    volumes = [{"name": "host", **host_path(HOST)}, {"name": "v", **volume}]
    container = {"volumeMounts": [mounted("/host", "host"), mounted()]}
    script = f"echo start >> /host/{name}; {script}"
    return busybox_pod(name, script, container, {"labels": {"app": name}}, volumes=volumes, **spec)


def stateful_set(template):
    name = template["metadata"]["name"]
    spec = {
        "selector": {"matchLabels": {"app": name}},
        "template": {key: template[key] for key in ("metadata", "spec")},
    }
    return manifest("StatefulSet", name, "apps/v1", spec=spec)


def starts(*names):
    return [text_of(HOST / name).count("start") for name in names]


def wait_for_pages():
    wait_for("Secret, ConfigMap, DNS and Service", lambda: text_of(HOST / "fetched") == f"{PASSWORD} hello\n", 120)


def run_application(api):
    HOST.mkdir()
    client = f"while true; do echo $(cat /v/password) {FETCH} > /host/fetched; sleep 0.5; done"
    api.create(
        manifest("Secret", "login", stringData={"password": PASSWORD}),
        manifest("ConfigMap", "page", data={"index.html": "hello"}),
        service("web", "web", [{"port": 80}]),
        pod("web", "exec httpd -f -p 8080 -h /v", {"configMap": {"name": "page"}}),
        pod("client", client, {"secret": {"secretName": "login"}}),
        claim("data"),
        stateful_set(
            pod("database", "echo row >> /v/rows; cat /v/rows > /host/rows; exec sleep 1000", claimed("data"))
        ),
    )
    for name in "web", "client", "database-0":
        api.wait_ready(name)
    wait_for_pages()


def wait_for_application_after_boot():
    wait_for_pages()
    wait_for("the volume's data", lambda: text_of(HOST / "rows") == "row\n" * 2)


def cut_power(server):
    server.kill()
    reset_as_by_reboot(server.state)
    run("ip", "link", "del", server.link)
    server.network = attach_network(server.link, server.ip)
    server.prefix[-1] = server.network.name
    (HOST / "fetched").unlink(missing_ok=True)


def move_away(server, pattern):
    target = sandbox.directory()
    for path in list(server.data.glob(pattern)):
        shutil.move(path, target)
    return target


def cache_files(server):
    return {path.name: path.read_bytes() for path in (server.data / "offline").iterdir() if not path.suffix}


def wait_for_quiet_cache(server):
    """Until a write that was caused last has happened."""
    before = set(cache_files(server))
    name = f"mark-{len(before)}"
    server.api.create(
        manifest("ConfigMap", name), pod(name, "true", {"configMap": {"name": name}}, restartPolicy="Never")
    )
    server.api.wait_phase(name, "Succeeded")
    wait_for("the file of the ConfigMap", lambda: set(cache_files(server)) - before)


def test_single_server_without_its_database():
    (server,) = Cluster("--snapshot-schedule", "0", servers="a")
    api = server.start_node().api
    run_application(api)
    api.create(
        manifest("Ingress", "web", "networking.k8s.io/v1", spec=INGRESS),
        network_policy("closed", "isolated", policyTypes=["Egress"]),
        pod("isolated", f"while true; do echo got {FETCH} >> /host/isolated; sleep 0.5; done"),
        pod("job", "echo row >> /v/rows; cat /v/rows > /host/job-rows; exec sleep 1000", restartPolicy="OnFailure"),
        pod("deleted"),
    )
    for name in "isolated", "job", "deleted":
        api.wait_ready(name)
    wait_for("the Ingress", lambda: curl(None, f"http://{server.ip}/") == "hello")
    wait_for_quiet_cache(server)
    api.delete("pod", "deleted")
    cut_power(server)
    (HOST / "isolated").unlink()
    database = move_away(server, "state.db*")

    server.begin()
    wait_for_application_after_boot()
    wait_for("the Ingress", lambda: curl(None, f"http://{server.ip}/") == "hello")
    (HOST / "isolated").write_text("start\n")
    wait_for("two attempts", lambda: text_of(HOST / "isolated").count("got") >= 2)
    assert "hello" not in text_of(HOST / "isolated"), "the NetworkPolicy is not enforced"
    assert starts("deleted", "job") == [1, 1]
    assert "state.db" in server.skiff("status", ok=False).stderr
    encoded = base64.b64encode(PASSWORD.encode()).decode()
    assert run("grep", "-rlsF", "-D", "skip", "-e", PASSWORD, "-e", encoded, server.data, ok=False).stdout == ""

    server.stop()
    shutil.copytree(database, server.data, dirs_exist_ok=True)
    server.start()
    wait_for("the Job's data", lambda: text_of(HOST / "job-rows") == "row\n" * 2)
    wait_exec(api, "web")
    assert starts("web", "client", "database") == [2, 2, 2], "pods were restarted"


@pytest.mark.full
def test_retained_data_does_not_expire_without_the_database():
    (server,) = Cluster("--snapshot-schedule", "0", servers="a")
    api = server.start_node().api
    run_application(api)
    api.create(claim("old"), pod("old", volume=claimed("old")))
    api.wait_ready("old")
    api.delete("pod", "old")
    api.delete("pvc", "old")
    (retained,) = wait_for("the retained data", lambda: list(server.data.glob("storage/.released/*_pvc-*")))
    wait_for_quiet_cache(server)
    cut_power(server)
    move_away(server, "state.db*")

    server.flags += ["--deleted-volume-retention", "1s"]
    server.begin()
    wait_for("the kubelet's refusal", lambda: "the volumes are from the cache" in server.log())
    assert retained.exists()


@pytest.fixture
def cluster():
    """Only c has a node. It runs the application, and the pods "stale" and "movable-0"."""
    a, b, c = cluster = Cluster(*FEW_ELECTIONS)
    for server in a, b:
        server.flags += NO_NODE
    cluster.start()
    c.load(name=BUSYBOX, command=["sh"])
    a.api.wait("serviceaccount", "default")
    run_application(a.api)
    a.api.create(pod("stale"), stateful_set(pod("movable")))
    for name in "stale", "movable-0":
        a.api.wait_ready(name)
    wait_for_quiet_cache(c)
    return cluster


@pytest.mark.full
@pytest.mark.parametrize("database", ["intact", "lost"])
def test_server_without_a_quorum(cluster, database):
    a, b, c = cluster
    cut_power(c)
    wait_for("the deletion", lambda: a.api.attempt("DELETE", a.api.path("pod", "stale")).status in (200, 404))
    a.kill()
    b.kill()
    if database == "lost":
        move_away(c, "state.db*")

    c.begin()
    wait_for_application_after_boot()
    wait_for("the pod that it believes to have", lambda: starts("stale") == [2])
    assert starts("movable") == [1], "a StatefulSet's pod started that may run elsewhere"
    shims = set(c.shims())

    a.begin()
    b.begin()
    wait_for("the StatefulSet's pod", lambda: starts("movable") == [2], 120)
    wait_for("the end of the deleted pod", lambda: len(shims - set(c.shims())) == 1)
    wait_exec(c.wait_until_ready().api, "web")
    assert starts("web", "client", "database") == [2, 2, 2], "pods were restarted"


@pytest.mark.full
def test_server_prefers_other_servers_to_its_cache(cluster):
    a, _, c = cluster
    cut_power(c)
    wait_for("the deletion", lambda: a.api.attempt("DELETE", a.api.path("pod", "stale")).status in (200, 404))
    c.begin()
    wait_for_application_after_boot()
    assert starts("stale") == [1] and "using the offline cache" not in c.log()


@pytest.mark.full
def test_server_without_etcd():
    (server,) = cluster = Cluster(servers="a", datastore="etcd")
    run_application(server.start_node().api)
    wait_for_quiet_cache(server)
    cut_power(server)
    cluster.etcd.kill()
    server.begin()
    wait_for_application_after_boot()
    cluster.etcd.start()
    wait_exec(server.wait_until_ready(120).api, "web")
    assert starts("web", "client", "database") == [2, 2, 2], "pods were restarted"


@pytest.mark.full
def test_jobs_write_nothing_and_a_new_root_key_is_used():
    HOST.mkdir()
    server = Server().start_node()
    api = server.api
    api.create(pod("web"))
    api.wait_ready("web")
    states = []
    for name in "first", "second", "third":  # the first reads the Node and the namespace's CA
        api.create(pod(name, "true", restartPolicy="Never"))
        api.wait_phase(name, "Succeeded")
        api.delete("pod", name)
        states.append(cache_files(server))
    assert states[2] == states[1]

    def key_ids():
        return {text[1:9] for text in cache_files(server).values()}

    old = key_ids()
    server.skiff("encryption", "rotate-root")
    wait_for("the new key", lambda: not key_ids() & old)


@pytest.mark.full
def test_cache_of_a_replaced_state_is_not_used(cluster):
    a, b, c = cluster
    a.kill()
    b.kill()
    c.stop()
    assert cache_files(c)
    run(*c.command_line("--cluster-reset"))
    assert not cache_files(c)
