"""Called as `kind`, skiff runs the scripts and configurations that were written for kind."""
import json
import shutil
import socket

import pytest
import yaml

import debian
from api import Api
from common import wait_equal, wait_for
from images import Registry, busybox_rootfs, docker_archive
from local_clusters import KindUser, fetch
from manifests import BUSYBOX, busybox_pod, manifest

pytestmark = pytest.mark.long
HEAD = "kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n"
SHOP = """
name: shop.1
networking: {apiServerAddress: 127.0.0.2, apiServerPort: 7443, dnsSearch: [corp.test]}
containerdConfigPatches:
- |
  [plugins."io.containerd.grpc.v1.cri".registry.mirrors."images.test"]
  endpoint = ["http://localhost:5000"]
nodes:
- role: control-plane
  image: kindest/node:v1.35.1
  extraPortMappings: [{containerPort: 8000, hostPort: 8001}, {containerPort: 30080, hostPort: 8080}]
  extraMounts: [{hostPath: audit.yaml, containerPath: /etc/kubernetes/audit/policy.yaml}, {hostPath: logs, containerPath: /logs}]
  kubeadmConfigPatches:
  - |
    kind: ClusterConfiguration
    apiServer:
      extraArgs: {audit-policy-file: /policies/policy.yaml, audit-log-path: /logs/audit.log}
      extraVolumes:
      - {name: policies, hostPath: /etc/kubernetes/audit, mountPath: /policies}
      - {name: logs, hostPath: /logs, mountPath: /logs}
- role: worker
  labels: {tier: web}
  extraPortMappings: [{containerPort: 8000, hostPort: 8002, listenAddress: 127.0.0.1}]
  extraMounts:
  - {hostPath: ./profiles, containerPath: /var/lib/kubelet/seccomp/profiles}
  - {hostPath: audit.yaml, containerPath: /usr/share/of-the-node/file, readOnly: true}
  kubeadmConfigPatches:
  - "{kind: JoinConfiguration, nodeRegistration: {kubeletExtraArgs: {max-pods: '42'}}}"
"""
SERVER, WORKER = "shop.1-control-plane", "shop.1-worker"
NO_MKDIR = {
    "defaultAction": "SCMP_ACT_ALLOW",
    "syscalls": [{"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"}],
}


@pytest.fixture(scope="module")
def shop():
    """A rootless cluster from SHOP."""
    debian.mount_over_host()  # the user may be unable to read the checkout
    user = KindUser(12377, 5_100_000)
    user.write("audit.yaml", "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata, verbs: [create]}]}")
    user.write("profiles/no-mkdir.json", json.dumps(NO_MKDIR))
    docker_archive(user.write("busybox.tar", ""), BUSYBOX, ["sh"])
    assert user.kind("--config - create cluster --wait 2m", input=HEAD + SHOP).stdout == ""
    assert user.kind("load image-archive busybox.tar -n shop.1").stdout == ""
    return user


def test_nodes_have_the_names_and_settings_of_kind(shop):
    api = shop.kind_api("shop.1")
    assert api.url == "https://127.0.0.2:7443" and shop.kubeconfig()["current-context"] == "kind-shop.1"
    assert shop.kind("get nodes --name shop.1").stdout.split() == api.names("node") == [SERVER, WORKER]
    server, worker = api.get("node", SERVER), api.get("node", WORKER)
    assert [taint["key"] for taint in server["spec"]["taints"]] == ["node-role.kubernetes.io/control-plane"]
    assert worker["metadata"]["labels"]["tier"] == "web" and worker["status"]["capacity"]["pods"] == "42"
    assert worker["spec"]["providerID"] == f"kind://skiff/shop.1/{WORKER}"
    assert worker["status"]["nodeInfo"]["kubeletVersion"].startswith("v1.35.")
    assert api.get("service", "kubernetes", "default")["spec"]["clusterIP"] == "10.96.0.1"
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    api.create(manifest("PersistentVolumeClaim", "data", spec=claim))
    assert api.get("persistentvolumeclaim", "data")["spec"]["storageClassName"] == "standard"
    wait_for("the audit log", lambda: "persistentvolumeclaims" in (shop.home / "logs/audit.log").read_text())
    script = "hostname; grep search /etc/resolv.conf; head -c 11 /usr/share/of-the-node/file"
    assert shop.skiff(f"node shell {WORKER} -- sh -c", script).stdout == f"{WORKER}\nsearch corp.test\n{{apiVersion"
    assert shop.skiff(f"node shell {SERVER} -- test -e /usr/share/of-the-node", ok=False).returncode == 1


def test_only_mapped_ports_are_open_and_each_leads_to_its_node(shop):
    api = shop.kind_api("shop.1")
    for name, node in ("one", SERVER), ("two", WORKER):
        ports = {"ports": [{"containerPort": 80, "hostPort": 8000}]}
        script = f"echo {name} >/www/index.html; echo started; httpd -f -h /www"
        api.create(busybox_pod(name, script, ports, {"labels": {"app": name}}, nodeName=node))
    ports = [{"port": 80, "nodePort": 30080}]
    api.create(manifest("Service", "two", spec={"type": "NodePort", "selector": {"app": "two"}, "ports": ports}))
    wait_equal(lambda: [fetch(port) for port in (8001, 8002, 8080)], ["one", "two", "two"])
    assert [fetch(port, address="127.0.0.9") for port in (8001, 8002)] == ["one", 0]
    assert fetch(8000, address="127.0.0.2") == fetch(30080, address="127.0.0.2") == 0
    assert shop.kind("export logs out --name shop.1").stdout == "out\n"
    [log] = (shop.home / "out" / WORKER / "containers").glob("two_default_*.log")
    assert "started" in log.read_text() and (shop.home / "out/skiff.log").stat().st_size > 0


def test_a_mount_provides_seccomp_profiles(shop):
    api = shop.kind_api("shop.1")
    profile = {"seccompProfile": {"type": "Localhost", "localhostProfile": "profiles/no-mkdir.json"}}
    api.create(busybox_pod("confined", securityContext=profile))
    api.wait_ready("confined")
    assert "not permitted" in api.sh("confined", "busybox mkdir /tmp/x 2>&1; true")
    assert "pods" in shop.skiff(f"node shell {WORKER} -- ls /var/lib/kubelet/").stdout


def test_images_come_from_mirrors_and_from_podman(shop, tmp_path):
    if not shutil.which("podman") or not shutil.which("newuidmap"):
        pytest.skip("needs podman")
    registry = Registry(tmp_path)
    registry.push("mirrored", "1", ["sleep", "1000"])
    shop.run("mkdir", "-m700", "run")
    shop.env.update(XDG_RUNTIME_DIR=str(shop.home / "run"), STORAGE_DRIVER="vfs")
    shop.write("rootfs.tar", "").write_bytes(busybox_rootfs())
    shop.run("podman", "import", "-q", "--change", "ENV PATH=/bin", "rootfs.tar", "built:1")
    assert "unknown node" in shop.kind_refused("load docker-image built:1 --name shop.1 --nodes other")
    assert "missing:1" in shop.kind_refused("load docker-image missing:1 --name shop.1")
    shop.kind("load docker-image built:1", env={**shop.env, "KIND_CLUSTER_NAME": "shop.1"})
    api = shop.kind_api("shop.1")
    for name, image, policy in ("built", "built:1", "Never"), ("mirrored", "images.test/mirrored:1", "Always"):
        api.create(busybox_pod(name, container={"image": image, "imagePullPolicy": policy}))
        api.wait_ready(name)
    registry.stop()


def test_kubeconfigs_are_printed_and_exported(shop):
    printed = shop.write("printed", shop.kind("get kubeconfig --name shop.1").stdout)
    shop.kind("export kubeconfig --name shop.1 --kubeconfig exported")
    for path in printed, shop.home / "exported":
        assert yaml.safe_load(path.read_text())["current-context"] == "kind-shop.1"
        assert Api.from_kubeconfig(path).names("node") == [SERVER, WORKER]
    assert "only if root has created" in shop.kind_refused("get kubeconfig --name shop.1 --internal")
    assert "--internal" in shop.kind_refused("export kubeconfig --name shop.1 --internal")
    assert "already exist" in shop.kind_refused("create cluster --name shop.1")


def test_a_cluster_without_host_ports():
    user = KindUser(12379)
    config = HEAD + "nodes: [{extraPortMappings: [{containerPort: 8124}]}]"
    user.kind("create cluster --config=-", input=config)
    socket.create_server(("0.0.0.0", 8124)).close()  # the mapping has taken another port
    assert user.kind("get kubeconfig").stdout.count("server") == 1, "scripts find the address with grep"
    user.kind("delete cluster")


def test_a_refusal_creates_nothing():
    user = KindUser(12378)
    mount = "extraMounts: [{hostPath: new, containerPath: /new}]"
    with socket.create_server(("127.0.0.1", 8123)):
        for node, cause in (
            ("image: 'kindest/node:v1.25.0'", "kindest/node:v1.25.0"),
            ("extraPortMappings: [{containerPort: 80, hostPort: 80}]", " prepare --ports"),
            ("extraPortMappings: [{containerPort: 80, hostPort: 8123}]", "in use"),
        ):
            config = f"{HEAD}nodes: [{{{node}, {mount}}}]"
            assert cause in user.kind_refused("create cluster --config=-", input=config)
    assert "build node-image" in user.kind_refused("build node-image")
    assert user.kind_refused("-q create cluster --config missing") == ""
    assert not user.clusters.exists() and not (user.home / "new").exists()
    assert user.kind("get clusters").stdout == user.kind("get nodes").stdout == user.kind("delete cluster").stdout == ""
    assert user.kind("version").stdout.split()[1] == "v" + user.kind("--version").stdout.split()[2]


@pytest.mark.isolated
def test_the_life_of_a_cluster_beside_one_of_skiff():
    user = KindUser()
    user.skiff("up")
    user.kind("create cluster --kubeconfig ''")
    assert user.kind_api("kind").get("node", "kind-control-plane")["spec"].get("taints") is None
    assert user.kind("get clusters").stdout == "kind\n"
    internal = Api.from_kubeconfig(user.write("internal", user.kind("get kubeconfig --internal").stdout))
    address = internal.get("node", "kind-control-plane")["status"]["addresses"][0]["address"]
    assert internal.url.startswith(f"https://{address}:")
    user.kind("delete cluster --name default")
    user.kind("delete clusters --all")
    config = user.kubeconfig()
    assert list(user.listed()) == ["default"] and not config["current-context"]
    assert [context["name"] for context in config["contexts"]] == ["work", "skiff"]


@pytest.mark.isolated
def test_skiff_manages_a_cluster_from_a_file_of_kind():
    user = KindUser()
    nodes = "nodes: [{image: 'kindest/node:v1.25.0'}, {role: worker}"
    user.write("kind.yaml", f"{HEAD}{nodes}, {{role: worker}}]")
    user.skiff("up -f kind.yaml --emulated-version 1.34")
    user.skiff("node stop kind-worker --force")
    user.load()  # leaves out the stopped node
    user.skiff("node start kind-worker")
    user.write("kind.yaml", f"{HEAD}{nodes}]")
    user.skiff("up -f kind.yaml --emulated-version 1.34")
    assert user.kind_api("kind").names("node") == ["kind-control-plane", "kind-worker"]
    user.skiff("clone kind copy")
    copy = user.api("copy")
    copy.create(busybox_pod("loaded"))
    assert copy.wait_ready("loaded")["spec"]["nodeName"] == "kind-worker"
    assert "failed to rename the node" in user.refused("up copy -f kind.yaml --emulated-version 1.34")
    assert "has no name" in user.refused("down -f kind.yaml")
    user.write("kind.yaml", f"{HEAD}name: kind")
    user.skiff("down -f kind.yaml")
    assert list(user.listed()) == ["copy"]


@pytest.mark.full
@pytest.mark.isolated
def test_volumes_in_a_folder_of_the_host_are_not_exported():
    """The clone of such a file waited for pods that could never start."""
    user = KindUser()
    mounts = "nodes: [{extraMounts: [{hostPath: volumes, containerPath: /var/local-path-provisioner}]}]"
    user.kind("create cluster --config -", input=HEAD + mounts)
    user.load()
    api, volumes = user.kind_api("kind"), [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    size = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    api.create(manifest("PersistentVolumeClaim", "data", spec=size), busybox_pod("writer", volumes=volumes))
    api.wait_ready("writer")
    assert "default/data (/var/local-path-provisioner/" in user.refused("export kind kind.skiff")
    assert "--allow-host-paths" in user.refused("clone kind copy")


@pytest.mark.full
@pytest.mark.isolated
def test_several_control_plane_nodes_are_servers():
    user = KindUser()
    user.kind("create cluster --config -", input=HEAD + "nodes: [{}, {}, {}, {role: worker}]")
    servers = ["kind-control-plane", "kind-control-plane2", "kind-control-plane3"]
    api = user.kind_api("kind")
    assert api.names("node", labelSelector="node-role.kubernetes.io/control-plane") == servers
    api.wait("endpointslice", "kubernetes", lambda found: len(found["endpoints"]) == 3, namespace="default")
    user.skiff("stop")
    user.skiff("start")
    user.load()
    user.skiff("node stop kind-control-plane3")
    api = user.kind_api("kind")
    api.create(busybox_pod("after"))
    assert api.wait_ready("after")["spec"]["nodeName"] == "kind-worker"
    assert "3 control plane nodes" in user.refused("up kind --nodes 2")
    assert "3 control plane nodes" in user.refused("save kind")


@pytest.mark.full
@pytest.mark.isolated
def test_a_start_that_the_server_refuses_changes_nothing():
    user = KindUser()
    user.kind("create cluster --image kindest/node:v1.31.9")
    user.skiff("stop kind")
    before = (user.clusters / "kind/cluster.yaml").read_text()
    assert "one version at a time" in user.refused("up kind --emulated-version 1.33")
    assert (user.clusters / "kind/cluster.yaml").read_text() == before
    user.skiff("up kind")
    assert user.kind_api("kind").expect(200, "GET", "/version")["minor"] == "31"


@pytest.mark.full
@pytest.mark.isolated
def test_the_name_of_a_node_selects_its_cluster():
    user = KindUser()
    user.kind("create cluster --name six")
    user.skiff("up hub")
    shell = "node shell six-control-plane"
    assert user.skiff(f"{shell} -- hostname").stdout == "six-control-plane\n"
    assert "has no node" in user.refused(f"{shell} --cluster hub -- hostname")
    user.skiff("clone six copy")
    user.skiff("up hub")
    assert "pass --cluster with one of: copy six" in user.refused(f"{shell} -- hostname")


@pytest.mark.full
@pytest.mark.isolated
def test_a_range_with_the_addresses_of_nodes_is_refused():
    user = KindUser()
    for fields in "podSubnet: 10.0.0.0/8", "serviceSubnet: 10.41.8.0/24", "ipFamily: ipv6, podSubnet: 'fd00:41::/56'":
        said = user.kind_refused("create cluster --config -", input=f"{HEAD}networking: {{{fields}}}")
        assert "which is for the nodes of local clusters" in said
    assert not user.listed()


@pytest.mark.full
@pytest.mark.isolated
def test_a_mount_puts_a_file_into_a_read_only_directory():
    user = KindUser()
    user.write("tool", "#!/bin/sh\necho mounted", 0o755)
    mount = "{hostPath: tool, containerPath: /usr/local/bin/tool}"
    user.kind("create cluster --config -", input=f"{HEAD}nodes: [{{extraMounts: [{mount}]}}]")
    assert user.skiff("node shell kind-control-plane -- tool").stdout == "mounted\n"
