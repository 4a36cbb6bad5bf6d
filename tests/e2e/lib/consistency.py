"""Checks that three real servers answer as one. Shared by the tests for Raft and for an external etcd."""
import concurrent.futures
import http.client
import json
import ssl
import threading
import time

from harness import check, wait_for
from multinode import run

FLAGS = ["--disable", "kubelet,network,proxy"]
MAPS = "/api/v1/namespaces/default/configmaps"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
ROUNDS = 5


def named(name, **fields):
    return {"metadata": {"name": name}, **fields}


def pod(name):
    return named(name, spec={"nodeName": "absent", "containers": [{"name": "c", "image": "x"}]})


class Api:
    """One connection to one server, as the administrator or with a token. It is opened first, so that a request follows
    the previous one on another server as closely as possible."""

    def __init__(self, server, token=None):
        context = (
            ssl.create_default_context(cafile=str(server.data / "pki" / "ca.crt")) if token else server.testbed.tls()
        )
        self.connection = http.client.HTTPSConnection(server.ip, 6443, timeout=60, context=context)
        self.connection.connect()
        self.name = server.name
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}
        self.response = None

    def request(self, method, path, body=None, headers=()):
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        self.connection.request(
            method,
            path,
            None if body is None else json.dumps(body),
            {"Content-Type": kind, **self.headers, **dict(headers)},
        )
        self.response = self.connection.getresponse()
        return self.response.status, json.loads(self.response.read())

    def expect(self, status, method, path, body=None, headers=()):
        got, document = self.request(method, path, body, headers)
        assert got == status, f"{method} {path} at {self.name}: {got}, not {status}: {document}"
        return document


class Checks:
    """`leader()` returns the server that runs the controllers. `peers` are the addresses that a server needs for a quorum."""

    def __init__(self, testbed, leader, peers):
        self.servers = list(testbed.servers.values())
        self.leader, self.peers = leader, peers

    def steps(self):
        return [
            self.a_write_follows_one_on_another_server,
            self.a_refusal_follows_one_on_another_server,
            self.new_limits_apply_at_once,
            self.quotas_and_budgets_hold,
            self.one_definition_gets_a_kind,
            self.a_cut_off_server_refuses_reads,
            self.a_paused_leader_creates_nothing_more,
        ]

    def leader_and_follower(self):
        leader = self.leader()
        return leader, next(s for s in self.servers if s is not leader)

    def pair(self):
        return [Api(server) for server in self.leader_and_follower()]

    def at_once(self, requests):
        """Posts them concurrently, spread over the servers, and returns the sorted statuses."""
        connections = [Api(self.servers[n % 3]) for n in range(len(requests))]
        start = threading.Barrier(len(connections))

        def post(connection, request):
            start.wait()
            return connection.request("POST", *request)[0]

        with concurrent.futures.ThreadPoolExecutor(len(connections)) as pool:
            return sorted(pool.map(post, connections, requests))

    def a_write_follows_one_on_another_server(self):
        first, second = self.pair()
        for i in range(ROUNDS):
            one = f"{MAPS}/c{i}"
            first.expect(201, "POST", MAPS, named(f"c{i}", data={"v": "old"}))
            second.expect(200, "GET", one)
            first.expect(200, "PATCH", one, {"data": {"v": "new"}})
            second.expect(200, "PATCH", one, {"data": {"v": "old"}})
            assert first.expect(200, "GET", one)["data"] == {"v": "old"}, "an acknowledged patch was dropped"
            second.expect(200, "PUT", one, first.expect(200, "PATCH", one, {"data": {"v": "newer"}}))
            first.expect(201, "POST", MAPS, named(f"d{i}"))
            second.expect(200, "DELETE", f"{MAPS}/d{i}")
            first.expect(201, "POST", MAPS, named(f"e{i}"))
            second.expect(200, "DELETE", f"{MAPS}?fieldSelector=metadata.name=e{i}")
            first.expect(404, "GET", f"{MAPS}/e{i}")
            first.expect(201, "POST", MAPS, named(f"f{i}"))
            second.expect(409, "POST", MAPS + "?dryRun=All", named(f"f{i}"))

    def a_refusal_follows_one_on_another_server(self):
        leader, follower = self.leader_and_follower()
        first, second = Api(leader), Api(follower)
        for i in range(ROUNDS):
            space = f"/api/v1/namespaces/r{i}"
            first.expect(201, "POST", "/api/v1/namespaces", named(f"r{i}"))
            second.expect(201, "POST", space + "/configmaps", named("c"))
            first.expect(201, "POST", space + "/serviceaccounts", named("s"))
            token = second.expect(201, "POST", space + "/serviceaccounts/s/token", {"spec": {}})["status"]["token"]
            user = Api(follower, token)
            first.expect(
                201,
                "POST",
                f"{RBAC}/namespaces/r{i}/rolebindings",
                named(
                    "s",
                    roleRef={"kind": "ClusterRole", "name": "cluster-admin"},
                    subjects=[{"kind": "ServiceAccount", "name": "s", "namespace": f"r{i}"}],
                ),
            )
            user.expect(201, "POST", space + "/configmaps", named("by-user"))
            first.expect(200, "DELETE", space + "/serviceaccounts/s")
            user.expect(401, "GET", space + "/configmaps/c")

    def new_limits_apply_at_once(self):
        first, second = self.pair()
        for i in range(ROUNDS):
            space = f"/api/v1/namespaces/r{i}"
            second.expect(200, "GET", space)
            first.expect(201, "POST", space + "/resourcequotas", named("q", spec={"hard": {"secrets": "0"}}))
            second.expect(403, "POST", space + "/secrets", named("s"))
            first.expect(200, "DELETE", space)
            status, document = second.request("POST", space + "/configmaps", named("late"))
            assert status in (403, 404), f"an object was created in a deleted namespace: {status} {document}"

    def quotas_and_budgets_hold(self):
        first = Api(self.leader())
        for i in range(2):
            space, budgets = f"/api/v1/namespaces/q{i}", f"/apis/policy/v1/namespaces/q{i}/poddisruptionbudgets"
            first.expect(201, "POST", "/api/v1/namespaces", named(f"q{i}"))
            first.expect(201, "POST", space + "/resourcequotas", named("q", spec={"hard": {"pods": "5"}}))
            wait_for("the default account", lambda: first.request("GET", space + "/serviceaccounts/default")[0] == 200)
            if i == 0:  # without it, the pods would be garbage collected
                first.expect(201, "POST", "/api/v1/nodes", named("absent"))
            statuses = self.at_once([(space + "/pods", pod(f"p{n}")) for n in range(24)])
            assert statuses == [201] * 5 + [403] * 19, f"a quota of 5: {statuses}"
            names = [p["metadata"]["name"] for p in first.expect(200, "GET", space + "/pods")["items"]]
            assert len(names) == 5, f"pods: {names}"
            for name in names:
                first.expect(
                    200,
                    "PATCH",
                    f"{space}/pods/{name}/status",
                    {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}},
                )
            first.expect(201, "POST", budgets, named("b", spec={"minAvailable": 4, "selector": {}}))
            wait_for(
                "one disruption is allowed",
                lambda: first.expect(200, "GET", budgets + "/b")["status"]["disruptionsAllowed"] == 1,
            )
            statuses = self.at_once([(f"{space}/pods/{name}/eviction", named(name)) for name in names[:3]])
            assert statuses == [201, 429, 429], f"a disruption budget of 1: {statuses}"
            pods = first.expect(200, "GET", space + "/pods")["items"]
            assert sum("deletionTimestamp" in p["metadata"] for p in pods) == 1, "a refused eviction deleted its pod"

    def one_definition_gets_a_kind(self):
        first, path = Api(self.leader()), "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}

        def definition(group, plural):
            names = {"plural": plural, "singular": plural + "one", "kind": "Same"}
            return named(
                f"{plural}.{group}", spec={"group": group, "scope": "Cluster", "names": names, "versions": [version]}
            )

        def established(name):
            conditions = first.expect(200, "GET", f"{path}/{name}")["status"].get("conditions") or []
            return next((c["status"] for c in conditions if c["type"] == "Established"), None)

        for i in range(ROUNDS):
            rivals = [definition(f"g{i}.example.com", plural) for plural in ("a", "b", "c")]
            assert self.at_once([(path, rival) for rival in rivals]) == [201] * 3, "a definition was refused"
            statuses = [wait_for("a status", lambda: established(r["metadata"]["name"])) for r in rivals]
            assert sorted(statuses) == ["False", "False", "True"], f"established: {statuses}"

    def a_cut_off_server_refuses_reads(self):
        leader, follower = self.leader_and_follower()
        first, second = Api(leader), Api(follower)
        accounts = "/api/v1/namespaces/default/serviceaccounts"
        first.expect(201, "POST", accounts, named("revoked"))
        first.expect(
            201,
            "POST",
            f"{RBAC}/clusterrolebindings",
            named(
                "revoked",
                roleRef={"kind": "ClusterRole", "name": "cluster-admin"},
                subjects=[{"kind": "ServiceAccount", "name": "revoked", "namespace": "default"}],
            ),
        )
        token = first.expect(201, "POST", accounts + "/revoked/token", {"spec": {}})["status"]["token"]
        Api(follower, token).expect(200, "GET", f"{MAPS}/c0")
        peers = ", ".join(ip for ip in self.peers if ip != follower.ip)
        within = ["ip", "netns", "exec", follower.space, "nft"]
        run(
            *within,
            "-f",
            "-",
            input=f"""table ip cut {{
            chain in {{ type filter hook input priority 0; ip saddr {{ {peers} }} drop; }}
            chain out {{ type filter hook output priority 0; ip daddr {{ {peers} }} drop; }}
        }}""",
        )
        try:
            first.expect(201, "POST", MAPS, named("elsewhere"))
            first.expect(200, "DELETE", accounts + "/revoked")
            stale = {"Skiff-Allow-Stale": "true"}
            refused = [
                (None, f"{MAPS}/elsewhere", {}),
                (None, MAPS, {}),
                (None, MAPS + "?watch=1", {}),
                (token, f"{MAPS}/c0", {}),
                (token, f"{MAPS}/c0?resourceVersion=0", {}),
                (token, f"{MAPS}/c0", stale),
            ]
            with concurrent.futures.ThreadPoolExecutor(len(refused) + 1) as pool:
                local = pool.submit(second.expect, 200, "GET", f"{MAPS}/c0", None, stale)
                list(pool.map(lambda r: Api(follower, r[0]).expect(503, "GET", r[1], None, r[2]), refused))
                local.result()
            assert second.response.headers["Skiff-Stale"] == "true", "the local copy is not marked"
            second.expect(200, "GET", MAPS + "?resourceVersion=0")
        finally:
            run(*within, "delete", "table", "ip", "cut")
        wait_for("the server catches up", lambda: follower.get(f"{MAPS}/elsewhere", timeout=15)[0] == 200, 60)
        Api(follower, token).expect(401, "GET", f"{MAPS}/c0")

    def a_paused_leader_creates_nothing_more(self):
        leader, follower = self.leader_and_follower()
        first, pods, count = Api(leader), "/api/v1/namespaces/default/pods", 200
        begin = first.expect(200, "GET", pods)["metadata"]["resourceVersion"]
        watch = Api(leader).connection
        watch.request("GET", f"{pods}?watch=1&resourceVersion={begin}")
        events = watch.getresponse()
        labels = {"app": "many"}
        first.expect(
            201,
            "POST",
            "/apis/apps/v1/namespaces/default/replicasets",
            named(
                "many",
                spec={
                    "replicas": count,
                    "selector": {"matchLabels": labels},
                    "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "x"}]}},
                },
            ),
        )
        events.readline()  # the controller is at work
        leader.pause(True)
        try:

            def complete():
                status, body, _ = follower.get(pods, timeout=15)
                return status == 200 and len(json.loads(body)["items"]) == count

            wait_for("another leader creates the pods", complete, 60, 0.3)
        finally:
            leader.pause(False)
        wait_for(
            "the old leader writes again",
            lambda: leader.request("POST", MAPS, named(f"back-{time.monotonic()}"))[0] == 201,
            60,
        )
        # A pod that was created and deleted again leaves its events. The marker ends them.
        second = Api(follower)
        second.expect(201, "POST", pods, pod("marker"))
        second.connection.request("GET", f"{pods}?watch=1&resourceVersion={begin}")
        created = 0
        for line in second.connection.getresponse():
            event = json.loads(line)
            if event["object"]["metadata"]["name"] == "marker":
                break
            created += event["type"] == "ADDED"
        assert created == count, f"{created} pods were created for {count} replicas"
