"""Two servers over Debian's etcd, as docs/guides/external-etcd.md says. What was acknowledged must be there after each fault,
and watches report everything once."""
import base64
import contextlib
import http.server
import json
import signal
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

import x509
from api import CONNECTION_ERRORS, ApiError
from cluster_load import Load
from clusters import MAPS, NO_NODE, SECRETS, Cluster, Etcd, create_eventually, http_status, join_at, named, new_token
from clusters import run_web_example, status_of, wait_for_endpoints, wait_for_pods
from common import metric_value, wait_for
from manifests import deployment, manifest
from networks import serve_http
from nodes import Server

ANY_MAP = {"metadata": {"generateName": "any-"}}


@pytest.fixture(scope="module")
def cluster():
    """Only a runs pods."""
    a, b = cluster = Cluster(servers="ab", datastore="etcd")
    for server in cluster:
        server.flags += ["--bind-address", server.ip]
    run_web_example(a.start().api, 3)
    a.api.create(manifest("Secret", "pass", stringData={"word": "swordfish"}), manifest("ConfigMap", "known"))
    b.flags += [*NO_NODE, *cluster.join_flags()]
    b.start()
    wait_for("two servers", lambda: len(roles(a)) == 2)
    assert roles(a) == [("a", "leader"), ("b", "follower")]
    return cluster


def roles(server):
    return [(one["name"], one["role"]) for one in status_of(server)["servers"]]


def metric(server, name):
    return metric_value(server.api.text("/metrics"), name)


def revision_of(found):
    return int(found["metadata"]["resourceVersion"])


def write(server, name):
    return revision_of(server.api.create(manifest("ConfigMap", name)))


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def stored(etcd, begin, end):
    return etcd.call("/v3/kv/range", key=encoded(begin), range_end=encoded(end))["kvs"]


def with_prefix(cluster, name, prefix):
    server = cluster.spare(name)
    server.flags += [*NO_NODE, "--datastore-prefix", prefix]
    return server


def lossy_proxy(etcd, port, lose):
    """Returns the flags to reach etcd through a proxy. After etcd has run a transaction, lose(key) may drop the response."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            with urllib.request.urlopen(etcd.url + self.path, body) as response:
                compared = json.loads(body).get("compare")
                if not (compared and lose(base64.b64decode(compared[0]["key"]).decode())):
                    self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")
                    self.wfile.writelines(response)

    serve_http(etcd.ip, port, Handler)
    return "--datastore", f"http://{etcd.ip}:{port}"


def resuming_watch(server, revision):
    """Yields the events of ConfigMaps, and continues after the last one when the watch breaks."""
    while True:
        try:
            with contextlib.suppress(*CONNECTION_ERRORS):
                for event in server.api.watch("configmap", resourceVersion=revision):
                    yield event
                    revision = revision_of(event["object"])
        except ApiError as error:
            if error.status != 503:  # the server has been without etcd for some seconds
                yield {"type": "ERROR", "object": error.response.body}
        time.sleep(0.1)


def wait_for_recovery(cluster):
    """Each server reconnects after a back-off of its own."""
    create_eventually(cluster["a"], MAPS, ANY_MAP)
    for server in cluster:
        server.wait_until_ready()


@pytest.mark.full
@pytest.mark.isolated
def test_server_starts_only_with_etcd():
    server = Server("--datastore", "http://127.0.0.1:2379", ip=Etcd.IP)
    etcd = Etcd()
    assert "failed to connect to 127.0.0.1:2379" in server.refused()
    assert "has a path" in server.refused("--datastore", "http://127.0.0.1:2379/v3")
    etcd.start()
    server.start()


def test_start_and_join_survive_lost_responses(cluster):
    def lose_first(key):
        if key not in lost and "/bootstrap-token-" not in key:
            lost.add(key)
            return True

    lost = set()
    first = with_prefix(cluster, "first", "/lossy").start(*lossy_proxy(cluster.etcd, 2390, lose_first))
    create_eventually(first, SECRETS, named("kept"))
    second = with_prefix(cluster, "second", "/lossy").start(*join_at(first, new_token(first)))
    second.api.get("secret", "kept")
    for server in first, second:
        server.stop()
    assert "waiting to create the data keys" in first.log() and "waiting to join the cluster" in second.log()
    assert {"data-keys", "second"} <= {key.rpartition("/")[2] for key in lost}


def test_create_with_a_lost_response_does_not_restore_a_deleted_object(cluster):
    def delete_and_lose(key):
        if key.endswith("/default/once") and not deleted:
            deleted.append(a.api.delete("configmap", "once"))
            return True

    a, b = cluster
    deleted = []
    b.stop()
    b.start(*lossy_proxy(cluster.etcd, 2391, delete_and_lose))
    response = b.api.request("POST", MAPS, named("once"))
    b.stop()
    b.start()
    assert deleted and not a.api.find("configmap", "once")
    assert response.status == 503


def test_secret_is_encrypted_in_etcd(cluster):
    values = b"".join(base64.b64decode(one.get("value", "")) for one in stored(cluster.etcd, "/", "0"))
    assert b"swordfish" not in values and b"c3dvcmRmaXNo" not in values


def test_second_server_has_the_same_secret_and_revision(cluster):
    a, b = cluster
    secret = b.api.get("secret", "pass")
    assert secret["data"]["word"] == encoded("swordfish") and secret == a.api.get("secret", "pass")
    wait_for_endpoints(a, [a, b])


@pytest.mark.full
def test_wrong_joins_are_refused_and_can_be_corrected(cluster):
    spare, join = cluster.spare(), cluster.join_flags()
    line = spare.refused()
    assert "already contains a cluster" in line and "--token" in line
    assert "named a already" in spare.refused(*join, "--node-name", "a")
    assert "contains no cluster" in spare.refused(*join, "--datastore-prefix", "/elsewhere")
    spare.start(*join, *NO_NODE).stop()
    wait_for("its removal", lambda: cluster["a"].api.request("DELETE", "/skiff/v1/servers/spare").status == 200)


@pytest.mark.full
def test_another_cluster_is_kept_out(cluster):
    stranger = with_prefix(cluster, "stranger", "/other").start()
    assert not stranger.api.find("secret", "pass")
    stranger.stop()
    assert "belongs to another cluster" in stranger.refused("--datastore-prefix", "/skiff")
    wait_for_pods(cluster["a"].api, "web", 3)
    stranger.start().stop()


def test_prefix_of_another_kubernetes_is_refused(cluster):
    def expect_refusal(prefix):
        line = server.refused("--datastore-prefix", prefix)
        assert "keys of another Kubernetes" in line and f'such as "{prefix}/' in line

    for key in "/registry/namespaces/default", "/registry/secrets/default/pass":
        cluster.etcd.call("/v3/kv/put", key=encoded(key), value=encoded("k8s\0"))
    before = stored(cluster.etcd, "/registry", "/registrz")
    server = with_prefix(cluster, "k", "/reg")  # only the start of its name is the same
    expect_refusal("/registry")
    expect_refusal("/registry/secrets")
    assert not (server.data / "pki/ca.crt").exists(), "a cluster was created"
    server.start().stop()
    expect_refusal("/registry")  # with a used data directory
    assert stored(cluster.etcd, "/registry", "/registrz") == before


@pytest.mark.full
def test_new_ca_keeps_the_cluster(cluster):
    first, second = (with_prefix(cluster, name, "/renewed") for name in "de")
    first.start().stop()
    x509.new_certificate(first.data / "pki/ca", "/CN=new", "-pkeyopt", "ec_paramgen_curve:P-384")
    second.start(*join_at(first, new_token(first.start())))
    first.api.expect(409, "DELETE", "/skiff/v1/servers/e")
    second.stop()
    wait_for("the release of its name", lambda: first.api.request("DELETE", "/skiff/v1/servers/e").status == 200)
    first.stop()


def test_one_server_writes_and_the_other_sees(cluster):
    a, b = cluster
    writer = a.api.create_namespace("watched")
    events = b.api.watch("configmap", "watched")
    assert next(events)["object"]["metadata"]["name"] == "kube-root-ca.crt"
    writer.create(manifest("ConfigMap", "seen", data={"k": "v"}))
    writer.patch("configmap", "seen", {"metadata": {"annotations": {"by": "a"}}})
    writer.delete("configmap", "seen")
    assert [next(events)["type"] for _ in range(3)] == ["ADDED", "MODIFIED", "DELETED"]
    for i, (one, other) in enumerate([(a, b), (b, a)] * 10):
        assert write(one, f"read-{i}") == revision_of(other.api.get("configmap", f"read-{i}"))


@pytest.mark.full
def test_no_increment_is_lost(cluster):
    def increment(server, times=50):
        while times > 0:
            counter = server.api.get("configmap", "counter")
            counter["data"]["n"] = str(int(counter["data"]["n"]) + 1)
            times -= server.api.expect((200, 409), "PUT", f"{MAPS}/counter", counter)["kind"] == "ConfigMap"

    cluster["a"].api.create(manifest("ConfigMap", "counter", data={"n": "0"}))
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(increment, cluster.servers * 2))
    assert cluster["b"].api.get("configmap", "counter")["data"]["n"] == "200"


def test_etcd_is_killed_under_load(cluster):
    def watch(server):
        events = []
        for event in resuming_watch(server, start):
            assert event["type"] != "ERROR", event
            events.append((revision_of(event["object"]), event["type"], event["object"]["metadata"]["name"]))
            if events[-1][2] == "last":
                return events

    a, b = cluster
    start = write(a, "first")
    watches = ThreadPoolExecutor().map(watch, cluster)
    with Load([[a], [b]] * 2, timeout=10) as load:
        for _ in range(2):
            load.continues()
            cluster.etcd.kill()
            wait_for("the refusal", lambda: a.api.request("POST", MAPS, ANY_MAP).status == 503)
            a.api.expect(503, "GET", f"{MAPS}/known")
            a.api.expect(200, "GET", f"{MAPS}/known?resourceVersion=0")
            assert http_status(a, "/readyz") != 200
            assert "NO ETCD" in a.skiff("status").stdout
            cluster.etcd.begin()
            wait_for_recovery(cluster)
        load.continues()
    write(a, "last")
    assert load.refusals <= {0, 503}
    for server in cluster:
        assert not load.acknowledged.keys() - server.api.names("configmap")
    events, others = watches
    assert events == others
    revisions = [revision for revision, _, _ in events]
    assert revisions == sorted(set(revisions))
    assert not load.acknowledged.items() - {(name, revision) for revision, _, name in events}
    assert metric(a, "skiff_etcd_rereads_total") == 0


@pytest.mark.full
def test_etcd_hangs(cluster):
    a = cluster["a"]
    cluster.etcd.process.send_signal(signal.SIGSTOP)
    wait_for("/readyz to fail", lambda: http_status(a, "/readyz") != 200, 30)
    wait_for("the end of the connection", lambda: metric(a, "skiff_etcd_connected") == 0, 30)
    # Only a refusal that did not wait for etcd has this message.
    assert "cannot reach its datastore" in a.api.expect(503, "POST", MAPS, named("nobody"))["message"]
    a.api.expect(200, "GET", f"{MAPS}/known?resourceVersion=0")
    cluster.etcd.process.send_signal(signal.SIGCONT)
    wait_for_recovery(cluster)


def test_compaction_ends_watches_and_nothing_else(cluster):
    a, b = cluster
    events = resuming_watch(b, revision_of(b.api.get("configmap", None)))
    assert write(b, "watched") == revision_of(next(events)["object"])
    missed = [f"missed-{i}" for i in range(20)]
    with b.paused():  # so its watch of etcd fails, and the missed events are unavailable
        cluster.etcd.kill()
        cluster.etcd.begin()
        create_eventually(a, MAPS, ANY_MAP)
        newest = max(write(a, name) for name in missed)
        cluster.etcd.call("/v3/kv/compaction", revision=str(newest))
    error = next(events)["object"]
    assert error["code"] == 410 and error["reason"] in ("Expired", "Gone")
    wait_for_recovery(cluster)
    assert metric(b, "skiff_etcd_rereads_total") == 1
    assert set(missed) <= set(b.api.names("configmap")) and revision_of(b.api.get("configmap", None)) >= newest
    assert next(resuming_watch(a, 2))["object"]["code"] == 410
    a.api.get("configmap", "missed-7")


@pytest.mark.full
def test_leader_dies(cluster):
    a, b = cluster
    if cluster.leader() is b:  # the one with the pods is to die
        b.stop()
        assert cluster.leader() is a
        b.start()
    a.kill()
    b.api.create(deployment("late", replicas=2))
    b.api.wait_list("pod", lambda pods: len(pods) == 2, seconds=30, labelSelector="app=late")
    wait_for("the end of a's lease", lambda: roles(b) == [("b", "leader")])
    shown = b.skiff("status").stdout
    assert "! server a has stopped" in shown and "skiff server remove a" in shown
    wait_for_endpoints(b, [b])
    a.start()
    wait_for_pods(b.api, "late", 2)
    wait_for_pods(a.api, "web", 3)
    assert ("b", "leader") in roles(a)


def test_leader_that_stops_hands_over(cluster):
    leader = cluster.leader()
    (other,) = cluster.others(leader)
    leader.stop()
    assert (leader.name, "leader") not in roles(other), "the lease was left to expire"
    assert cluster.leader() is other
    leader.start()


@pytest.mark.isolated
def test_etcd_with_mutual_tls(tmp_path):
    ca = x509.new_certificate(tmp_path / "ca", "/CN=etcd-ca")
    signed = "-CA", f"{ca}.crt", "-CAkey", f"{ca}.key", "-addext", f"subjectAltName=IP:{Etcd.IP}"
    own = x509.new_certificate(tmp_path / "server", "/CN=server", *signed)
    client = x509.issue(ca, tmp_path / "client", "/CN=client")
    files = f"--cert-file={own}.crt", f"--key-file={own}.key", f"--trusted-ca-file={ca}.crt"
    etcd = Etcd(*files, "--client-cert-auth", scheme="https").begin()
    server = Server("--datastore", etcd.url, *NO_NODE, ip=Etcd.IP)
    wait_for("etcd's certificate", lambda: "not trusted" in server.refused())
    server.flags += ["--datastore-cafile", f"{ca}.crt"]
    assert "requires a trusted client certificate" in server.refused()
    write(server.start("--datastore-certfile", f"{client}.crt", "--datastore-keyfile", f"{client}.key"), "by-tls")
