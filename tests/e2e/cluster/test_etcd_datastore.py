"""Two servers over one etcd as docs/guides/external-etcd.md says, with a real kubectl and Debian's etcd on loopback: made,
used, and hurt. What was acknowledged must be there afterwards, and watches tell everything once."""
import base64
import http.client
import json
import pathlib
import shutil
import signal
import ssl
import subprocess
import tempfile
import threading
import time

import harness
from harness import Cluster, Failure, check, wait_for

if shutil.which("etcd") is None:
    harness.skip("needs etcd (Debian's etcd-server)")
harness.fetch_kubectl()
harness.enter_namespace()

MAPS = "/api/v1/namespaces/default/configmaps"
WEB = str(harness.ROOT / "configs" / "examples" / "web.yaml")
WORK = pathlib.Path(tempfile.mkdtemp(prefix="skiff-etcd-"))


class Etcd:
    """Debian's etcd on loopback."""

    def __init__(self, name, port, flags=()):
        self.name, self.flags = name, list(flags)
        self.scheme = "https" if flags else "http"
        self.url = f"{self.scheme}://127.0.0.1:{port}"
        self.peer = f"http://127.0.0.1:{port + 1}"
        self.log = open(WORK / f"{name}.log", "ab")
        self.process = None

    def start(self):
        self.process = subprocess.Popen(
            [
                "etcd",
                "--name",
                self.name,
                "--data-dir",
                str(WORK / self.name),
                "--listen-client-urls",
                self.url,
                "--advertise-client-urls",
                self.url,
                "--listen-peer-urls",
                self.peer,
                "--initial-advertise-peer-urls",
                self.peer,
                "--initial-cluster",
                f"{self.name}={self.peer}",
            ]
            + self.flags,
            stdout=self.log,
            stderr=self.log,
            start_new_session=True,
        )

    def kill(self):
        if self.process and self.process.poll() is None:
            self.process.kill()
            self.process.wait()

    def call(self, path, body):
        """Through the gateway, as etcdctl would."""
        connection = http.client.HTTPConnection(self.url.removeprefix("http://"), timeout=10)
        try:
            connection.request("POST", path, json.dumps(body))
            response = connection.getresponse()
            text = response.read().decode()
            assert response.status == 200, f"etcd: {path}: {response.status} {text}"
            return json.loads(text)
        finally:
            connection.close()

    def answers(self):
        try:
            return self.call("/v3/maintenance/status", {})
        except (OSError, http.client.HTTPException, Failure):
            return None


class Server(Cluster):
    """A skiff server over an etcd, at an address of its own."""

    def __init__(self, name, etcd, number, flags=()):
        self.name, self.ip = name, f"10.99.0.{number}"
        subprocess.run(["ip", "addr", "add", self.ip + "/32", "dev", "lo"], check=True)
        super().__init__(
            flags=["--node-name", name, "--datastore", etcd.url, "--bind-address", self.ip, "--node-ip", self.ip]
            + list(flags)
        )

    def refused(self, *flags):
        """The one line it ends with."""
        done = subprocess.run(
            [self.skiff, "server", "--data-dir", str(self.data)] + self.flags + list(flags),
            capture_output=True,
            text=True,
            timeout=60,
        )
        lines = [line for line in done.stderr.splitlines() if line.startswith("skiff:")]
        assert done.returncode == 1 and len(lines) == 1, f"{flags}: {done.returncode}: {done.stderr}"
        return lines[0]

    def connect(self, timeout=10.0):
        pki = self.data / "pki"
        context = ssl.create_default_context(cafile=str(pki / "ca.crt"))
        context.load_cert_chain(str(pki / "admin.crt"), str(pki / "admin.key"))
        return http.client.HTTPSConnection(self.ip, 6443, timeout=timeout, context=context)

    def request(self, method, path, body=None, timeout=10.0, connection=None):
        """(status, document, headers); status 0: no response."""
        own = connection is None
        try:
            connection = connection or self.connect(timeout)
            connection.request(
                method, path, json.dumps(body) if body is not None else None, {"Content-Type": "application/json"}
            )
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
            return response.status, json.loads(text) if text.startswith("{") else text, response.headers
        except (OSError, http.client.HTTPException) as problem:
            return 0, str(problem), {}
        finally:
            if own and connection:
                connection.close()

    def command(self, *args):
        return self.skiff_command(*args, "--data-dir", str(self.data)).stdout

    def status(self):
        return json.loads(self.command("status", "-o", "json"))

    def metric(self, name):
        for line in self.kubectl("get", "--raw", "/metrics").stdout.splitlines():
            if line.startswith(name + " "):
                return float(line.split()[1])
        raise Failure(f"no metric {name}")

    def write(self, name):
        status, document, _ = self.request("POST", MAPS, config_map(name))
        assert status == 201, f"write at {self.name}: {status} {document}"
        return int(document["metadata"]["resourceVersion"])


def config_map(name, **annotations):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "annotations": annotations}}


class Watch:
    """Reads a watch of all ConfigMaps on a thread of its own, and goes on after the last seen revision when it breaks."""

    def __init__(self, server, revision):
        self.server, self.revision = server, revision
        self.events, self.errors = [], []
        self.over = False
        self.breaks = 0
        self.connection = None
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        while not self.over and not self.errors:
            try:
                self.connection = self.server.connect(60)
                self.connection.request("GET", f"{MAPS}?watch=true&resourceVersion={self.revision}")
                response = self.connection.getresponse()
                if response.status == 503:  # the server has been without etcd for some seconds
                    raise ConnectionError(response.read())
                if response.status != 200:
                    self.errors.append(json.loads(response.read()))
                    return
                while line := response.readline():
                    event = json.loads(line)
                    if event["type"] == "ERROR":
                        self.errors.append(event["object"])
                        return
                    self.revision = int(event["object"]["metadata"]["resourceVersion"])
                    self.events.append((self.revision, event["type"], event["object"]["metadata"]["name"]))
            except (OSError, http.client.HTTPException, ValueError, AttributeError):
                pass
            if not self.over:
                self.breaks += 1
                time.sleep(0.1)

    def stop(self):
        self.over = True
        if self.connection and self.connection.sock:
            try:
                self.connection.sock.shutdown(2)
            except OSError:
                pass
        self.thread.join(5)


class Load:
    """Writers that go on for as long as it takes; what was acknowledged is noted with its revision."""

    def __init__(self, name, servers):
        self.over = False
        self.done, self.rejections = {}, []
        self.threads = [
            threading.Thread(daemon=True, target=self.write, args=(f"{name}-{i}", s)) for i, s in enumerate(servers * 2)
        ]
        for t in self.threads:
            t.start()

    def write(self, name, server):
        n = 0
        connection = server.connect()
        while not self.over:
            n += 1
            status, document, _ = server.request("POST", MAPS, config_map(f"{name}-{n}"), connection=connection)
            if status == 201:
                self.done[f"{name}-{n}"] = int(document["metadata"]["resourceVersion"])
            else:
                self.rejections.append((status, document))
                connection.close()
                time.sleep(0.05)
        connection.close()

    def stop(self):
        self.over = True
        for t in self.threads:
            t.join()


etcd = Etcd("one", 2379)
OTHERS = ["--disable", "kubelet,network,proxy"]
a = Server("a", etcd, 1)
b = Server("b", etcd, 2, OTHERS)
more = []


def listed(server):
    status, document, _ = server.request("GET", MAPS)
    assert status == 200, f"list at {server.name}: {status} {document}"
    return {o["metadata"]["name"] for o in document["items"]}, int(document["metadata"]["resourceVersion"])


def ready_pods():
    return [
        p
        for p in a.json("get", "pods", "-l", "app=web")["items"]
        if any(c["type"] == "Ready" and c["status"] == "True" for c in p["status"].get("conditions", []))
    ]


def leader():
    for s in a.status()["servers"]:
        if s["role"] == "leader":
            return s["name"]
    return None


def endpoints():
    """Where default/kubernetes leads."""
    slices = (
        a.json("get", "endpointslice", "kubernetes")
        if a.process.poll() is None
        else b.json("get", "endpointslice", "kubernetes")
    )
    return sorted(ip for e in slices["endpoints"] for ip in e["addresses"])


def wait_for_recovery():
    """Each server reconnects after a back-off of its own."""
    for server in (a, b):
        wait_for(f"{server.name} is ready", lambda s=server: s.request("GET", "/readyz")[0] == 200)


def no_etcd_no_start():
    line = a.refused()
    assert "failed to connect to 127.0.0.1:2379" in line
    line = a.refused("--datastore", "http://127.0.0.1:2379/v3")
    assert "has a path" in line


def one_server_with_pods():
    etcd.start()
    wait_for("etcd", etcd.answers)
    print(f"     first start to /readyz: {a.start():.2f} s")
    a.kubectl("apply", "-f", WEB)
    wait_for("three ready pods", lambda: len(ready_pods()) == 3)
    a.kubectl("create", "secret", "generic", "pass", "--from-literal=word=swordfish")
    dump = etcd.call("/v3/kv/range", {"key": "Lw==", "range_end": "MA=="})
    assert "swordfish" not in json.dumps(dump) and "c3dvcmRmaXNo" not in json.dumps(dump), "the Secret lies open in etcd"


def another_joins():
    line = b.refused()
    assert "already contains a cluster" in line and "--token" in line, line
    token = a.command("token", "create").strip()
    join = ["--server", f"https://{a.ip}:6443", "--token"]
    line = b.refused(*join, token, "--node-name", "a")
    assert "named a already" in line
    line = b.refused(*join, token, "--datastore-prefix", "/elsewhere")
    assert "contains no cluster" in line
    b.flags += join + [token]
    b.start()
    assert b.kubectl("get", "secret", "pass", "-o", "go-template={{.data.word|base64decode}}").stdout == "swordfish", "the second server does not read the first one's Secret"
    servers = wait_for("two servers", lambda: len(a.status()["servers"]) == 2 and a.status()["servers"])
    assert [(s["name"], s["role"]) for s in servers] == [("a", "leader"), ("b", "follower")], servers
    wait_for("default/kubernetes leads to both", lambda: endpoints() == [a.ip, b.ip])
    mine = a.json("get", "secret", "pass")["metadata"]["resourceVersion"]
    assert b.json("get", "secret", "pass")["metadata"]["resourceVersion"] == mine, "revisions differ"


def another_cluster_is_kept_out():
    stranger = Server("c", etcd, 3, OTHERS + ["--datastore-prefix", "/other"])
    more.append(stranger)
    stranger.start()
    assert stranger.kubectl("get", "secret", "pass", ok=False).returncode != 0, "clusters mix"
    stranger.stop()
    line = stranger.refused("--datastore-prefix", "/skiff")
    assert "belongs to another cluster" in line
    assert len(ready_pods()) == 3, "pods"


def the_prefix_of_another_kubernetes_is_refused():
    """For a new data directory and for a used one, and also inside that prefix."""

    def encoded(text):
        return base64.b64encode(text.encode()).decode()

    def registry():
        return etcd.call("/v3/kv/range", {"key": encoded("/registry"), "range_end": encoded("/registrz")})["kvs"]

    for key in ("/registry/namespaces/default", "/registry/secrets/default/pass"):
        etcd.call("/v3/kv/put", {"key": encoded(key), "value": encoded("k8s\0")})
    before, used, new = registry(), more[-1], Server("k", etcd, 20, OTHERS)
    more.insert(0, new)
    for server, prefix in ((new, "/registry"), (new, "/registry/secrets"), (used, "/registry")):
        line = server.refused("--datastore-prefix", prefix)
        assert "keys of another Kubernetes" in line and f'such as "{prefix}/' in line, line
    assert registry() == before, "the other cluster's keys were changed"
    assert not (new.data / "pki/ca.crt").exists(), "a cluster was created"
    new.flags += ["--datastore-prefix", "/reg"]  # only the start of its name is the same
    new.start()
    new.stop()


def a_new_ca_keeps_the_cluster():
    first = more[-1]
    subprocess.run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-384",
            "-nodes",
            "-subj",
            "/CN=new",
            "-keyout",
            "ca.key",
            "-out",
            "ca.crt",
        ],
        cwd=first.data / "pki",
        check=True,
        capture_output=True,
    )
    first.start()
    second = Server(
        "e",
        etcd,
        9,
        OTHERS
        + [
            "--datastore-prefix",
            "/other",
            "--server",
            f"https://{first.ip}:6443",
            "--token",
            first.command("token", "create").strip(),
        ],
    )
    more.append(second)
    second.start()
    assert first.request("DELETE", "/skiff/v1/servers/e")[0] == 409, "the name of a running server was released"
    second.stop()
    wait_for(
        "the release of the stopped server's name", lambda: first.request("DELETE", "/skiff/v1/servers/e")[0] == 200
    )
    first.stop()


def one_writes_and_the_other_sees():
    wait_for("the only ConfigMap", lambda: listed(b)[0] == {"kube-root-ca.crt"})
    watch = subprocess.Popen(
        [
            str(harness.tools_dir() / "kubectl"),
            "--kubeconfig",
            str(b.kubeconfig),
            "get",
            "configmaps",
            "--watch",
            "--no-headers",
            "--output-watch-events",
        ],
        stdout=subprocess.PIPE,
        text=True,
    )
    try:
        watch.stdout.readline()  # the existing object, so the list is complete
        a.kubectl("create", "configmap", "seen", "--from-literal=k=v")
        a.kubectl("annotate", "configmap", "seen", "by=a")
        a.kubectl("delete", "configmap", "seen")
        lines = [watch.stdout.readline().split() for _ in range(3)]
    finally:
        watch.kill()
        watch.wait()
    assert [line[0] for line in lines] == ["ADDED", "MODIFIED", "DELETED"], lines
    for i in range(20):
        revision = (a, b)[i % 2].write(f"read-{i}")
        status, document, _ = (b, a)[i % 2].request("GET", f"{MAPS}/read-{i}")
        assert status == 200 and int(document["metadata"]["resourceVersion"]) == revision, f"read-{i}: {status}"


def no_increment_is_lost():
    conflicts = []

    def increment_counter(server, times):
        connection = server.connect()
        while times > 0:
            _, document, _ = server.request("GET", f"{MAPS}/counter", connection=connection)
            count = document["metadata"]["annotations"]
            count["n"] = str(int(count["n"]) + 1)
            status, answer, _ = server.request("PUT", f"{MAPS}/counter", document, connection=connection)
            if status == 200:
                times -= 1
            elif status == 409:
                conflicts.append(1)
            else:
                raise Failure(f"{status} {answer}")
        connection.close()

    a.request("POST", MAPS, config_map("counter", n="0"))
    threads = [threading.Thread(target=increment_counter, args=(s, 50)) for s in (a, b, a, b)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    n = b.json("get", "configmap", "counter")["metadata"]["annotations"]["n"]
    print(f"     200 increments by four clients at two servers, {len(conflicts)} conflicts")
    assert n == "200", f"the counter stands at {n}"


def etcd_is_killed_under_load():
    _, start = listed(a)
    watches = [Watch(a, start), Watch(b, start)]
    load = Load("load", [a, b])
    for _ in range(2):
        time.sleep(1.5)
        etcd.kill()
        wait_for("the refusal", lambda: a.request("POST", MAPS, config_map("nobody"))[0] == 503)
        assert a.request("GET", f"{MAPS}/counter", timeout=30)[0] == 503, "consistent read"
        assert a.request("GET", f"{MAPS}/counter?resourceVersion=0")[0] == 200, "read of the local copy"
        assert a.request("GET", "/readyz")[0] != 200, "/readyz"
        assert "NO ETCD" in a.command("status"), "status"
        etcd.start()
        wait_for(
            "writes again", lambda: a.request("POST", MAPS, config_map(f"again-{time.monotonic()}"))[0] == 201, 20, 0.02
        )
        wait_for_recovery()
    time.sleep(1)
    wait_for("more than 100 writes", lambda: len(load.done) > 100)
    load.stop()
    last = a.write("last")
    for watch in watches:
        wait_for("the last event", lambda w=watch: w.revision >= last or w.errors)
        watch.stop()
    refused = {status for status, _ in load.rejections}
    print(
        f"     {len(load.done)} writes acknowledged, {len(load.rejections)} refused; watches broke "
        f"{sum(w.breaks for w in watches)} times"
    )
    assert refused <= {0, 503}, f"refusals {refused}"
    for server, watch in zip((a, b), watches):
        names, _ = listed(server)
        assert set(load.done) <= names, f"{server.name} lost {sorted(set(load.done) - names)[:5]}"
        assert not watch.errors, f"the watch at {server.name}: {watch.errors}"
        revisions = [e[0] for e in watch.events]
        assert revisions == sorted(set(revisions)), f"{server.name} tells revisions twice or out of order"
        received = {e[2]: e[0] for e in watch.events}
        wrong = [n for n, r in load.done.items() if received.get(n) != r]
        assert not wrong, f"the watch at {server.name} lacks {wrong[:5]}"
    assert watches[0].events == watches[1].events, "the servers tell different things"
    assert a.metric("skiff_etcd_rereads_total") == 0, "everything was read anew"


def etcd_hangs():
    etcd.process.send_signal(signal.SIGSTOP)
    try:
        began = time.monotonic()
        wait_for("/readyz fails", lambda: a.request("GET", "/readyz")[0] != 200)
        print(f"     etcd that hangs is noticed after {time.monotonic() - began:.1f} s")
        wait_for("the connection is given up", lambda: a.metric("skiff_etcd_connected") == 0)
        status, document, _ = a.request("POST", MAPS, config_map("nobody"))
        # Only a refusal that did not wait for etcd has this message.
        assert status == 503 and "cannot reach its datastore" in str(document), f"{status} {document}"
        assert a.request("GET", f"{MAPS}/counter?resourceVersion=0")[0] == 200, "read of the local copy"
    finally:
        etcd.process.send_signal(signal.SIGCONT)
    wait_for("writes again", lambda: a.request("POST", MAPS, config_map("woken"))[0] in (201, 409))
    wait_for_recovery()


def compaction_ends_watches_and_nothing_else():
    _, old = listed(b)
    watch = Watch(b, old)
    b.write("watched")
    wait_for("the watch", lambda: watch.events)
    # etcd compacts while b is stopped, so b's watch fails and the missed events are unavailable.
    b.process.send_signal(signal.SIGSTOP)
    try:
        etcd.kill()
        etcd.start()
        wait_for("writes again", lambda: a.request("POST", MAPS, config_map("missed-0"))[0] == 201, 20, 0.05)
        newest = [a.write(f"missed-{i}") for i in range(1, 20)][-1]
        etcd.call("/v3/kv/compaction", {"revision": str(newest)})
    finally:
        b.process.send_signal(signal.SIGCONT)
    wait_for("410", lambda: watch.errors)
    watch.stop()
    wait_for_recovery()
    assert watch.errors[0]["code"] == 410 and watch.errors[0]["reason"] in ("Expired", "Gone"), watch.errors
    assert b.metric("skiff_etcd_rereads_total") == 1, "not read anew"
    names, revision = listed(b)
    assert {f"missed-{i}" for i in range(20)} <= names and revision >= newest, "the list after it"
    status, document, _ = a.request("GET", f"{MAPS}?watch=true&resourceVersion=2", timeout=5)
    received = status if status != 200 else document["object"]["code"]
    assert received == 410, f"a watch from before the compaction: {status} {document}"
    lists = a.kubectl("get", "configmap", "missed-7", "-o", "name").stdout
    assert lists == "configmap/missed-7\n"


def the_leader_dies():
    if wait_for("a leader", leader, 20) != "a":  # the one with the pods is to die
        b.stop()
        wait_for("a leads", lambda: leader() == "a")
        b.start()
    a.kill()
    began = time.monotonic()
    b.kubectl("create", "deployment", "late", "--image=skiff/demo", "--replicas=2")

    def pods():
        return len(b.json("get", "pods", "-l", "app=late")["items"]) == 2

    wait_for("the other server's controllers", pods)
    print(f"     kill -9 of the leader to the pods' objects: {time.monotonic() - began:.1f} s")
    # Its lease in etcd ran out, and so it is gone from the list.
    wait_for("only b", lambda: [(s["name"], s["role"]) for s in b.status()["servers"]] == [("b", "leader")])
    shown = b.command("status")
    assert "! server a has stopped" in shown and "skiff server remove a" in shown, shown
    wait_for("default/kubernetes leads to the living", lambda: endpoints() == [b.ip])
    a.start()
    wait_for(
        "the pods run",
        lambda: all(p["status"]["phase"] == "Running" for p in b.json("get", "pods", "-l", "app=late")["items"]),
        20,
    )
    assert len(ready_pods()) == 3, "pods that ran"
    assert leader() == "b", "the leader has changed"


def a_leader_that_stops_hands_over():
    b.stop()
    began = time.monotonic()
    assert leader() != "b", "the lease was left to expire"
    wait_for("a leads", lambda: leader() == "a")
    print(f"     SIGTERM of the leader to the next: {time.monotonic() - began:.2f} s")


def over_tls():
    if shutil.which("openssl") is None:
        harness.skip_case("no openssl to make etcd's certificates with")
        return

    def openssl(*args):
        subprocess.run(["openssl"] + list(args), check=True, capture_output=True, cwd=WORK)

    (WORK / "names").write_text("subjectAltName=IP:127.0.0.1\n")
    openssl(
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:prime256v1",
        "-nodes",
        "-keyout",
        "ca.key",
        "-out",
        "ca.crt",
        "-subj",
        "/CN=etcd-ca",
        "-days",
        "2",
    )
    for name in ("server", "client"):
        openssl(
            "req",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:prime256v1",
            "-nodes",
            "-keyout",
            f"{name}.key",
            "-out",
            f"{name}.csr",
            "-subj",
            f"/CN={name}",
        )
        openssl(
            "x509",
            "-req",
            "-in",
            f"{name}.csr",
            "-CA",
            "ca.crt",
            "-CAkey",
            "ca.key",
            "-CAcreateserial",
            "-out",
            f"{name}.crt",
            "-days",
            "2",
            "-extfile",
            "names",
        )
    tls = Etcd(
        "tls",
        2479,
        [
            "--cert-file",
            str(WORK / "server.crt"),
            "--key-file",
            str(WORK / "server.key"),
            "--trusted-ca-file",
            str(WORK / "ca.crt"),
            "--client-cert-auth",
        ],
    )
    more.append(tls)
    tls.start()
    d = Server("d", tls, 4, OTHERS)
    more.append(d)
    wait_for("etcd asks for a certificate", lambda: "not trusted" in d.refused())
    line = d.refused("--datastore-cafile", str(WORK / "ca.crt"))
    assert "requires a trusted client certificate" in line
    d.flags += [
        "--datastore-cafile",
        str(WORK / "ca.crt"),
        "--datastore-certfile",
        str(WORK / "client.crt"),
        "--datastore-keyfile",
        str(WORK / "client.key"),
    ]
    d.start()
    d.write("by-tls")


class Everything:
    """What run_steps shows and removes."""

    def tail(self, lines):
        return "\n".join(f"{s.name}: {s.tail(lines // 2)}" for s in (a, b))

    def remove(self):
        for server in [a, b] + [s for s in more if isinstance(s, Server)]:
            server.remove()
        for one in [etcd] + [e for e in more if isinstance(e, Etcd)]:
            one.kill()
            one.log.close()
        shutil.rmtree(WORK, ignore_errors=True)


STEPS = [
    no_etcd_no_start,
    one_server_with_pods,
    another_joins,
    another_cluster_is_kept_out,
    the_prefix_of_another_kubernetes_is_refused,
    a_new_ca_keeps_the_cluster,
    one_writes_and_the_other_sees,
    no_increment_is_lost,
    etcd_is_killed_under_load,
    etcd_hangs,
    compaction_ends_watches_and_nothing_else,
    the_leader_dies,
    a_leader_that_stops_hands_over,
    over_tls,
]
raise SystemExit(harness.run_steps("etcd_datastore", STEPS, Everything()))
