"""What scripts for kind wait for and configure, and the changes of docs/migrating-from-kind.md."""
import json
import shutil

import pytest

import debian
import sandbox
from common import wait_equal, wait_for
from images import Registry, docker_archive
from local_clusters import KindUser, fetch
from manifests import BUSYBOX, busybox_pod, deployment, manifest, network_policy, service

pytestmark = pytest.mark.long
HEAD = "kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n"
NODE = "kind-control-plane"
# Like Kubebuilder's, it replaces whatever is at $(KIND).
MAKEFILE = """
KIND ?= bin/kind
.PHONY: kind
kind: $(KIND)
$(KIND): tool-version
\trm -f $(KIND); install -D real/kind $(KIND)
tool-version:
cluster: kind $(KIND)
\t$(KIND) create cluster --name made
\t$(KIND) delete cluster --name made
nested:
\t$(MAKE) cluster
"""


def script(user, text, **options):
    return user.skiff("kind -- sh -ec", text, **options)


@pytest.fixture(scope="module")
def user():
    """Has no subordinate IDs. Its registry container is a process, about which a stand-in for Docker tells."""
    debian.mount_over_host()
    user = KindUser(12391)
    registry = Registry(sandbox.directory(), port=5001)
    registry.push("app", "1", ["sleep", "1000"])
    ports = {"5000/tcp": [{"HostIp": "127.0.0.1", "HostPort": "5001"}]}
    answer = json.dumps([{"NetworkSettings": {"Ports": ports}}])
    user.write("bin/docker", f'#!/bin/sh\n[ "$*" = "container inspect -- kind-registry" ] && echo \'{answer}\'', 0o755)
    user.env["PATH"] = f"{user.home}/bin:{user.env['PATH']}"
    docker_archive(user.write("busybox.tar", ""), BUSYBOX, ["sh"])
    done = script(
        user,
        """kind build node-image v1.35.2 --image shop/node:test
        kind create cluster --image shop/node:test
        skiff kubectl get pods -n kube-system -o name
        kind load image-archive busybox.tar""",
    )
    assert done.stdout.startswith("pod/coredns-") and "skiff served as kind: cluster kind" in done.stderr
    yield user
    registry.stop()


def test_a_built_node_image_stands_for_its_version(user):
    assert user.kind_api("kind").expect(200, "GET", "/version")["minor"] == "35"
    assert "released version" in user.kind_refused("build node-image ./kubernetes")
    assert "implements Kubernetes" in user.kind_refused("build node-image v1.20.0")
    assert "runs no node image" in user.kind_refused("create cluster --name b --image shop/node:v1.35.2")


def test_the_pod_of_coredns_is_ready_and_answers(user):
    user.kubectl("wait --for=condition=Ready pods --all -n kube-system --timeout=120s")
    api = user.kind_api("kind")
    api.wait_rollout("deployment", "coredns", namespace="kube-system")
    [pod] = api.list("pods", "kube-system", labelSelector="k8s-app=kube-dns")
    api.create(busybox_pod("client"))
    api.wait_ready("client")
    lookup = f"busybox nslookup -type=a kubernetes.default.svc.cluster.local {pod['status']['podIP']}"
    assert "10.96.0.1" in api.sh("client", lookup)


@pytest.mark.full
def test_that_pod_is_not_ready_while_dns_does_not_answer_it(user):
    api = user.kind_api("kind").in_namespace("kube-system")
    api.wait_condition("deployment", "coredns", "Available")
    policy = network_policy("silence", "none", policyTypes=["Egress"])
    policy["spec"]["podSelector"] = {}
    api.create(policy)
    api.wait("deployment", "coredns", lambda one: not one["status"].get("readyReplicas"), seconds=180)
    api.delete("networkpolicy", "silence")
    api.wait("deployment", "coredns", lambda one: one["status"].get("readyReplicas"), seconds=180)


def test_a_script_publishes_and_uses_its_own_registry(user):
    hosting = manifest("ConfigMap", "local-registry-hosting", data={"localRegistryHosting.v1": "host: localhost:5001"})
    user.skiff("kubectl apply --server-side -n kube-public -f -", input=json.dumps(hosting))
    api = user.kind_api("kind")
    for name, image in ("by-port", "localhost:5001/app:1"), ("by-name", "kind-registry:5000/app:1"):
        api.create(busybox_pod(name, container={"image": image, "imagePullPolicy": "Always"}))
        api.wait_ready(name)
    catalog = "busybox wget -qO- http://kind-registry:5000/v2/_catalog 2>&1"
    assert "refused" in api.sh("by-name", catalog, ok=False)  # other clusters pull what a pod could push
    user.skiff("up kind --allow-host-ports 5001")
    wait_for("the registry", lambda: "app" in api.sh("by-name", catalog, ok=False))


def test_an_image_that_ko_pushes_to_the_clusters_registry_runs(user):
    repository = script(user, "kind get kubeconfig >/dev/null; skiff ls -o json | jq -r '.[0].registry'").stdout.strip()
    Registry.at(int(repository.rpartition(":")[2])).push("ko-app", "1", ["sleep", "1000"])
    api = user.kind_api("kind")
    api.create(busybox_pod("ko", container={"image": f"{repository}/ko-app:1", "imagePullPolicy": "Always"}))
    api.wait_ready("ko")


def test_a_shell_replaces_docker_exec_and_cp(user):
    user.write("file", "from the host")
    done = script(
        user,
        f"""kind export kubeconfig
        for node in $(kind get nodes); do
          skiff node shell "$node" -- install -D /dev/stdin /data/file <file
        done
        skiff node shell {NODE} -- cat /data/file""",
    )
    assert done.stdout == "from the host"
    api = user.kind_api("kind")
    mount = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    api.create(busybox_pod("reader", container=mount, volumes=[{"name": "data", "hostPath": {"path": "/data"}}]))
    api.wait_ready("reader")
    assert api.sh("reader", "cat /data/file") == "from the host"


def test_a_script_installs_the_crds_of_an_earlier_gateway_api(user):
    api = user.kind_api("kind")

    def replace_versions(plural):
        name = f"{plural}.gateway.networking.k8s.io"
        api.wait_condition("crd", name, "Established")
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        patch = {"spec": {"versions": [{"name": "v1alpha2", "served": True, "storage": True, "schema": schema}]}}
        return api.request("PATCH", api.path("crd", name), patch, {"Content-Type": "application/merge-patch+json"})

    assert replace_versions("tlsroutes").body["status"]["storedVersions"] == ["v1alpha2"]
    api.wait_condition("crd", "grpcroutes.gateway.networking.k8s.io", "Established")
    api.create(manifest("GRPCRoute", "in-use", "gateway.networking.k8s.io/v1", spec={}))
    assert "migrate all stored objects" in replace_versions("grpcroutes").text


def test_a_load_balancer_needs_no_metallb(user):
    script(user, "kind export kubeconfig; if ! kind version | grep -q skiff; then docker network inspect kind; fi")
    api = user.kind_api("kind")
    api.create(deployment("web"), service("web", "web", [{"port": 8080}], type="LoadBalancer"))
    found = api.wait("service", "web", lambda one: one["status"]["loadBalancer"].get("ingress"))
    wait_equal(lambda: isinstance(fetch(8080, address=found["status"]["loadBalancer"]["ingress"][0]["ip"]), str), True)


@pytest.mark.full
@pytest.mark.isolated
def test_a_makefile_that_installs_its_own_kind():
    user = KindUser(12392)
    user.write("Makefile", MAKEFILE)
    user.write("real/kind", "#!/bin/sh\n", 0o755)
    failed = user.skiff("kind -- make cluster", ok=False)
    assert failed.returncode == 1 and "did not use skiff as kind; if a Makefile" in failed.stderr
    (user.home / "kind").unlink()
    assert "skiff served as kind: cluster made" in user.skiff("kind -- make cluster KIND=kind -o kind").stderr
    assert "cluster made" in user.skiff("kind -- make nested KIND=kind -o kind MAKE='make -o kind'").stderr
    assert not (user.home / "kind").exists()
    # For a path that no variable changes.
    script(
        user,
        r"""printf '#!/bin/sh\nexec skiff kind "$@"\n' | install -D /dev/stdin bin/kind
        make cluster -o bin/kind""",
    )


def test_a_script_that_also_runs_another_kind_fails(user):
    other = user.copy(shutil.which("sh"), "real/kind")
    done = script(user, f"kind export kubeconfig; {other} -c 'sleep 3; true' create cluster", ok=False)
    assert done.returncode == 1 and f"ran {other} in place of skiff" in done.stderr


@pytest.mark.full
@pytest.mark.isolated
def test_a_cluster_without_dns_has_no_coredns():
    user = KindUser(12393)
    patch = "kubeadmConfigPatches: ['{kind: InitConfiguration, skipPhases: [addon/coredns]}']"
    user.kind("create cluster --config -", input=HEAD + patch)
    assert not user.kind_api("kind").list("deployments", "kube-system")
