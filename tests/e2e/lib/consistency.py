"""Checks that three real servers answer as one. Shared by the tests for Raft and for an external etcd."""
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from api import condition
from clusters import MAPS, NO_ELECTIONS, NO_NODE, PODS, Cluster, blocked, create_eventually, http_status, named
from common import wait_for
from manifests import binding, demo_pod, deployment, manifest

ROUNDS = 5


def connected(api):
    """Opens the connection, so that the next request follows one on another server as closely as possible."""
    api.request("GET", "/livez")
    return api


def at_once(cluster, requests):
    """Posts them concurrently, spread over the servers, and returns the sorted statuses."""
    start = threading.Barrier(len(requests))

    def post(number):
        api = connected(cluster.servers[number % 3].api)
        start.wait()
        return api.request("POST", *requests[number]).status

    with ThreadPoolExecutor(len(requests)) as pool:
        return sorted(pool.map(post, range(len(requests))))


def admin_binding(kind, namespace, account):
    subject = {"kind": "ServiceAccount", "name": account, "namespace": namespace}
    return {**binding(account, "cluster-admin", None, kind), "subjects": [subject]}


class Checks:
    datastore = None

    @pytest.fixture(scope="class")
    def cluster(self):
        flags = NO_ELECTIONS if self.datastore == "raft" else []
        cluster = Cluster(*NO_NODE, *flags, datastore=self.datastore).start()
        cluster["a"].api.create(manifest("Node", "absent"))  # without it, its pods would be garbage collected
        return cluster

    @pytest.fixture
    def leader(self, cluster):
        return cluster.leader()

    @pytest.fixture
    def follower(self, cluster, leader):
        return cluster.others(leader)[0]

    @pytest.fixture
    def first(self, leader):
        return connected(leader.api)

    @pytest.fixture
    def second(self, follower):
        return connected(follower.api)

    def test_write_follows_one_on_another_server(self, first, second):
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

    def test_refusal_follows_a_write_on_another_server(self, first, second):
        for i in range(ROUNDS):
            space = f"/api/v1/namespaces/r{i}"
            first.expect(201, "POST", "/api/v1/namespaces", named(f"r{i}"))
            second.expect(201, "POST", space + "/configmaps", named("c"))
            first.expect(201, "POST", space + "/serviceaccounts", named("s"))
            user = connected(second.as_user(second.token("s", f"r{i}")))
            first.create(admin_binding("RoleBinding", f"r{i}", "s"), namespace=f"r{i}")
            user.expect(201, "POST", space + "/configmaps", named("by-user"))
            first.expect(200, "DELETE", space + "/serviceaccounts/s")
            user.expect(401, "GET", space + "/configmaps/c")

    def test_new_limits_apply_at_once(self, first, second):
        for i in range(ROUNDS):
            space = f"/api/v1/namespaces/l{i}"
            first.create_namespace(f"l{i}")
            second.expect(200, "GET", space)
            first.expect(201, "POST", space + "/resourcequotas", named("q", spec={"hard": {"secrets": "0"}}))
            second.expect(403, "POST", space + "/secrets", named("s"))
            first.expect(200, "DELETE", space)
            second.expect((403, 404), "POST", space + "/configmaps", named("late"))

    def test_quotas_and_budgets_hold(self, cluster, first):
        for i in range(2):
            api = first.create_namespace(f"q{i}")
            pods = api.path("pod")
            api.create(manifest("ResourceQuota", "q", spec={"hard": {"pods": "5"}}))
            spec = {"nodeName": "absent", "terminationGracePeriodSeconds": 30}
            statuses = at_once(cluster, [(pods, demo_pod(f"p{n}", **spec)) for n in range(24)])
            assert statuses == [201] * 5 + [403] * 19, f"a quota of 5: {statuses}"
            names = api.names("pod")
            assert len(names) == 5, names
            running = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
            for name in names:
                api.patch("pod", name, {"status": running}, subresource="status")
            api.create(manifest("PodDisruptionBudget", "b", "policy/v1", spec={"minAvailable": 4, "selector": {}}))
            api.wait("pdb", "b", lambda budget: budget["status"]["disruptionsAllowed"] == 1)
            statuses = at_once(cluster, [(f"{pods}/{name}/eviction", named(name)) for name in names[:3]])
            assert statuses == [201, 429, 429], f"a disruption budget of 1: {statuses}"
            deleted = [pod for pod in api.list("pod") if "deletionTimestamp" in pod["metadata"]]
            assert len(deleted) == 1, "a refused eviction deleted its pod"

    def test_one_definition_gets_a_kind(self, cluster, first):
        version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}

        def definition(group, plural):
            names = {"plural": plural, "singular": plural + "one", "kind": "Same"}
            spec = {"group": group, "scope": "Cluster", "names": names, "versions": [version]}
            return named(f"{plural}.{group}", spec=spec)

        def established(crd):
            found = condition(crd, "Established")
            return found["reason"] != "Installing" and found["status"]

        for i in range(ROUNDS):
            rivals = [definition(f"g{i}.example.com", plural) for plural in "abc"]
            assert at_once(cluster, [(first.path("crd"), rival) for rival in rivals]) == [201] * 3
            statuses = [established(first.wait("crd", rival["metadata"]["name"], established)) for rival in rivals]
            assert sorted(statuses) == ["False", "False", "True"], statuses

    def test_cut_off_server_refuses_reads(self, cluster, follower, first, second):
        known, stale = f"{MAPS}/known", {"Skiff-Allow-Stale": "true"}
        first.create(manifest("ConfigMap", "known"), manifest("ServiceAccount", "revoked"))
        first.create(admin_binding("ClusterRoleBinding", "default", "revoked"))
        user = second.as_user(first.token("revoked"))
        user.expect(200, "GET", known)
        refused = [
            (second, f"{MAPS}/elsewhere", {}),
            (second, MAPS, {}),
            (second, MAPS + "?watch=1", {}),
            (user, known, {}),
            (user, known + "?resourceVersion=0", {}),
            (user, known, stale),
        ]
        peers = [cluster.etcd] if cluster.etcd else cluster.others(follower)
        with blocked(follower, peers, peers), ThreadPoolExecutor(len(refused)) as pool:
            first.create(manifest("ConfigMap", "elsewhere"))
            first.delete("serviceaccount", "revoked", wait=False)
            refusals = [pool.submit(api.expect, 503, "GET", path, None, headers) for api, path, headers in refused]
            local = second.request("GET", known, headers=stale)
            assert (local.status, local.headers["Skiff-Stale"]) == (200, "true"), local
            for refusal in refusals:
                refusal.result()
            second.expect(200, "GET", MAPS + "?resourceVersion=0")
        wait_for("the server to catch up", lambda: http_status(follower, f"{MAPS}/elsewhere") == 200)
        user.expect(401, "GET", known)
        follower.wait_until_ready()

    @pytest.mark.full
    def test_paused_leader_creates_nothing_more(self, leader, first, second):
        count, begin = 200, first.get("pod", None)["metadata"]["resourceVersion"]
        watch = first.connect()
        watch.request("GET", f"{PODS}?watch=1&resourceVersion={begin}")
        events = watch.getresponse()
        first.create({**deployment("many", replicas=count), "kind": "ReplicaSet"})
        events.readline()  # the controller is at work
        with leader.paused():
            second.wait_list("pod", lambda pods: len(pods) == count)
        create_eventually(leader, MAPS, {"metadata": {"generateName": "back-"}})
        # A pod that was created and deleted again leaves its events. The marker ends them.
        second.create(demo_pod("marker", nodeName="absent"))
        created = 0
        for event in second.watch("pod", resourceVersion=begin):
            if event["object"]["metadata"]["name"] == "marker":
                break
            created += event["type"] == "ADDED"
        assert created == count, f"{created} pods were created for {count} replicas"
