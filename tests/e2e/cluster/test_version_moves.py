"""Two servers and an agent move between versions of Kubernetes, and down only once nothing prevents it."""
import pytest

from clusters import NO_NODE, Cluster, create_eventually, http_status, named, status_of
from common import wait_for
from manifests import demo_pod, deployment, service
from nodes import Server

pytestmark = pytest.mark.isolated

TEMPLATES = "/api/v1/namespaces/default/podtemplates"
RANGES = "/apis/networking.k8s.io/v1/servicecidrs"
RULES = "/apis/resource.k8s.io/v1/devicetaintrules"


def at(minor):
    return "--emulated-version", f"1.{minor}"


def minor_of(server):
    return int(server.api.expect(200, "GET", "/version")["minor"])


def refused(server, minor):
    server.stop()
    return server.refused(*at(minor))


def wait_for_agent(server, minor):
    server.api.wait("node", "c", lambda node: node["status"]["nodeInfo"]["kubeletVersion"].startswith(f"v1.{minor}."))


def wait_for_records(server, **minors):
    def recorded():
        versions = {one["name"]: one.get("version", "") for one in status_of(server)["servers"]}
        return all(versions[name].startswith(f"v1.{minor}.") for name, minor in minors.items())

    wait_for(f"servers at {minors}", recorded)


@pytest.fixture
def cluster():
    """Only the first server runs."""
    cluster = Cluster(*NO_NODE, servers="ab", agents="c")
    cluster["a"].start(*at(34))
    return cluster


def test_cluster_keeps_its_version_and_moves_by_one(cluster):
    a = cluster["a"]
    assert minor_of(a.restart()) == 34
    assert "one version at a time; start with --emulated-version 1.35 first" in refused(a, 36)
    assert minor_of(a.start()) == 34
    assert minor_of(a.restart(*at(35))) == 35


def test_a_default_of_a_newer_version_does_not_prevent_later_moves_down():
    a, sets = Cluster(*NO_NODE, servers="a")["a"], "/apis/apps/v1/namespaces/default/statefulsets"
    a.start(*at(37))
    labels = {"app": "s"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    create_eventually(
        a, sets, named("s", spec={"replicas": 0, "selector": {"matchLabels": labels}, "template": template})
    )
    for minor in 36, 35:
        assert minor_of(a.restart(*at(minor))) == minor
        assert '"maxUnavailable":1' in a.api.text(sets + "/s")


@pytest.mark.full
def test_workloads_stay_as_they_are_from_1_31_to_1_34_and_back():
    server = Server(*at(31)).start()
    api = server.api.in_namespace("default")
    api.create(deployment("web", container={"resources": {"requests": {"cpu": "10m"}}}))
    api.create(service("web", "web", [{"port": 80}]))
    api.wait_condition("deployment", "web", "Available")

    def state():
        [pod], [replica_set] = api.list("pods"), api.list("replicasets")
        [container] = pod["status"]["containerStatuses"]
        address = api.get("service", "web")["spec"]["clusterIP"]
        return replica_set["metadata"]["uid"], pod["metadata"]["uid"], container["containerID"], address

    before = state()
    for step, minor in enumerate([32, 33, 34, 33, 32, 31], 1):
        api = server.restart(*at(minor)).api.in_namespace("default")
        # The write encodes the Deployment's template as this version does, but not that of its ReplicaSet.
        generation = api.patch("deployment", "web", {"spec": {"revisionHistoryLimit": step}})["metadata"]["generation"]
        api.wait("deployment", "web", lambda one: one["status"]["observedGeneration"] == generation)
        assert state() == before, minor
        if minor == 33:
            api.wait("ipaddress", before[-1], bool)
    assert "resource.k8s.io" not in server.log() and "failed to delete ResourceSlices" not in server.log()


@pytest.mark.full
def test_the_kubelet_corrects_a_status_of_which_1_33_drops_a_part():
    api = Server(*at(33)).start().api.in_namespace("default")
    api.create(demo_pod("p"))
    assert "observedGeneration" not in api.wait_ready("p")["status"]
    api.expect(200, "PATCH", api.path("pod", "p", subresource="status"), {"status": {"hostIP": None, "hostIPs": None}})
    api.wait("pod", "p", lambda pod: "hostIP" in pod["status"])


def test_objects_that_an_older_version_lacks_prevent_the_move():
    a = Cluster(*NO_NODE, servers="a")["a"]
    a.start(*at(33))
    spec = {"hostUsers": False, "containers": [{"name": "c", "image": "i"}]}
    create_eventually(a, TEMPLATES, named("t", template={"spec": spec}))
    create_eventually(a, RANGES, named("more", spec={"cidrs": ["192.0.2.0/24"]}))
    obstacles = "lacks: PodTemplate default/t (PodSpec.hostUsers), ServiceCIDR more (its kind does not exist); start"
    assert obstacles in refused(a, 32)


def join_at_the_clusters_version(cluster):
    a, b, agent = cluster
    a.restart("--cluster-init")
    b.start(*cluster.join_flags())
    agent.begin(*cluster.join_flags("--agent"), "--disable", "network,proxy")
    assert (minor_of(a), minor_of(b)) == (34, 34)
    wait_for_agent(a, 34)
    wait_for_records(a, a=34, b=34)


def move_one_node_at_a_time(a, b, agent):
    wait_for_records(a.restart(*at(35)), a=35, b=34)
    b.restart(*at(34))  # with its old configuration, which must not move the cluster back
    a.restart()
    assert (minor_of(a), minor_of(b)) == (35, 34)
    assert "the server b is still at 1.34" in refused(a, 36)
    a.start()
    b.restart()
    wait_for_records(a, a=35, b=35)
    agent.stop()
    agent.begin("--server", a.api.url, "--disable", "network,proxy")
    wait_for_agent(a, 35)
    agent.stop()


def move_down_with_a_newer_field(a):
    spec = {"hostnameOverride": "h", "containers": [{"name": "c", "image": "i"}]}
    create_eventually(a, TEMPLATES, named("t", template={"spec": spec}))
    assert "PodTemplate default/t (PodSpec.hostnameOverride)" in refused(a, 34)
    a.start(*at(34), "--feature-gates", "HostnameOverride=true")
    assert minor_of(a) == 34 and '"hostnameOverride":"h"' in a.api.text(TEMPLATES + "/t")
    wait_for_records(a, a=34)


def move_down_with_a_newer_kind(a, b):
    create_eventually(a, RULES, named("r", spec={"taint": {"key": "k", "effect": "None"}}))
    assert "lacks: DeviceTaintRule r (its kind does not exist); start" in refused(a, 36)
    a.start()
    wait_for("the deletion", lambda: a.api.attempt("DELETE", RULES + "/r").status == 200)
    for server in a, b:
        server.restart(*at(36))
    assert http_status(a, RULES) == 404 and "storagemigration" not in a.api.text("/apis")
    a.api.wait_list("apiservice", lambda services: "storagemigration" not in str(services))


@pytest.mark.full
def test_nodes_move_up_and_down(cluster):
    a, b, agent = cluster
    join_at_the_clusters_version(cluster)
    move_one_node_at_a_time(a, b, agent)
    move_down_with_a_newer_field(a)
    for minor in 35, 36, 37:
        a.restart(*at(minor))
        b.restart()
        wait_for_records(a, a=minor, b=minor)
    move_down_with_a_newer_kind(a, b)
