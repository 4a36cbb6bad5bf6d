"""What manifests and settings written for k3s expect of the built-in add-ons."""
import grp
import pathlib
import shutil
import socket

import pytest

import sandbox
from common import SKIFF, run, sh, wait_equal, wait_for
from images import Registry, entry, layer, preload
from ingress_fixtures import addresses_of
from manifests import BUSYBOX, PORT, manifest, network_policy, service
from networks import CLUSTER_DNS, EXTERNAL, NODE, Network, add_uplink, dns_query, exchange
from nodes import Server

pytestmark = pytest.mark.full
VPN, FLOATING = "198.18.7.1", "198.18.7.2"


@pytest.fixture(scope="module")
def external():
    external = add_uplink()
    sh(f"ip address add {VPN}/32 dev uplink")
    external.sh(f"ip route add 198.18.7.0/24 via {NODE}")
    return external


@pytest.fixture(scope="module")
def server(external):
    server = Server(name="node")
    server.flags += [
        "--default-local-storage-path",
        server.files / "hdd",
        "--local-storage-paths",
        server.files / "ssd",
    ]
    server.flags += ["--resolv-conf", server.write("resolv.conf", f"nameserver {EXTERNAL}\nsearch lan.example\n")]
    server.start_node().run_pods(web="web", other="other")
    return server


@pytest.fixture
def api(server):
    return server.api


def ask(network, address, port=53):
    with network.udp() as client:
        return exchange(client, (address, port), dns_query())


def resolves(network, address, port=53):
    return (ask(network, address, port) or b"").endswith(socket.inet_aton("10.43.0.1"))


def balancer(name, port, **spec):
    return service(name, "web", [{"port": port}], type="LoadBalancer", **spec)


@pytest.mark.isolated
@pytest.mark.parametrize("mode", ["nftables", "userspace"])
def test_a_load_balancer_answers_on_all_addresses(server, api, external, mode):
    server.restart("--proxy-mode", mode)
    api.create(balancer("any", 81), balancer("local", 82, externalTrafficPolicy="Local"))
    api.create(balancer("closed", 83, loadBalancerSourceRanges=[NODE + "/32"]))
    wait_equal(lambda: Network().get(VPN, 83), "web")
    assert not external.get(VPN, 83)
    sh(f"ip address add {FLOATING}/32 dev uplink")
    for port in 81, 82:
        for client, address in (external, NODE), (external, VPN), (external, FLOATING), (Network(), "127.0.0.1"):
            wait_equal(lambda: client.get(address, port), "web")
    assert addresses_of(api.get("service", "any")) == [NODE]

    api.create(service("named", "other", [{"port": 81}], externalIPs=[FLOATING]))
    wait_equal(lambda: external.get(FLOATING, 81), "other")

    server.restart("--proxy-mode", mode, "--nodeport-addresses", "primary")
    api.create(balancer("narrow", 84))
    wait_equal(lambda: external.get(NODE, 84), "web")
    assert not external.get(VPN, 84)


@pytest.mark.isolated
@pytest.mark.parametrize("kind", ["host port", "load balancer"])
def test_port_53_leaves_the_stub_resolver_and_cluster_dns_alone(server, api, external, kind):
    if kind == "host port":
        server.run_pods(hole=("hole", [{"containerPort": PORT, "hostPort": 53, "protocol": "UDP"}]))
    else:
        api.create(service("hole", "web", [{"port": 53, "protocol": "UDP"}], type="LoadBalancer"))
    wait_for("the pod", lambda: ask(external, VPN))
    for address in "127.0.0.53", "127.0.0.1":
        with Network().udp() as stub:
            stub.bind((address, 53))
            stub.settimeout(30)
            assert not ask(Network(), address)
            assert stub.recv(512)
    wait_for("cluster DNS", lambda: resolves(Network(), CLUSTER_DNS))


@pytest.mark.isolated
@pytest.mark.parametrize("mode, policy", [("nftables", "Cluster"), ("nftables", "Local"), ("userspace", "Cluster")])
def test_a_service_can_select_the_dns_pods(server, api, external, mode, policy):
    (pod,) = server.restart("--proxy-mode", mode).run_pods(client="client")
    system = api.in_namespace("kube-system")
    ports = [{"name": "u", "port": 53, "protocol": "UDP"}, {"name": "t", "port": 54, "targetPort": "dns-tcp"}]
    spec = {
        "selector": {"k8s-app": "kube-dns"},
        "ports": ports,
        "type": "LoadBalancer",
        "externalTrafficPolicy": policy,
    }
    own = system.create(manifest("Service", "lan", spec=spec))["spec"]["clusterIP"]
    for client, address in (external, NODE), (external, VPN), (pod, own), (Network(), own), (pod, CLUSTER_DNS):
        wait_for(f"DNS at {address}", lambda: resolves(client, address))
    with external.entered(), socket.create_connection((NODE, 54), 30) as stream:
        stream.sendall(len(dns_query()).to_bytes(2, "big") + dns_query())
        assert stream.recv(512)
    for name in "kube-dns", "lan":
        (subset,) = system.wait("endpoints", name, lambda one: one.get("subsets"))["subsets"]
        assert subset["addresses"] == [{"ip": CLUSTER_DNS}] and [port["port"] for port in subset["ports"]] == [53, 53]
    server.restart("--disable", "coredns")
    system.wait_gone("endpointslice", "lan-ipv4")
    system.wait("endpoints", "lan", lambda one: not one.get("subsets"))


@pytest.mark.isolated
def test_an_interrupted_removal_of_cluster_dns_is_completed():
    server = Server(name="node").start("--disable", "coredns")
    system = server.api.in_namespace("kube-system")
    labels = {"endpointslice.kubernetes.io/managed-by": "cluster-dns-controller.skiff"}
    system.create(manifest("EndpointSlice", "lan-ipv4", "discovery.k8s.io/v1", {"labels": labels}, addressType="IPv4"))
    server.restart("--disable", "coredns")
    system.wait_gone("endpointslice", "lan-ipv4")


@pytest.mark.isolated
def test_a_node_chooses_its_load_balancers_only_when_it_registers(external):
    label = "svccontroller.k3s.cattle.io/enablelb"
    server = Server(name="node").start_node("--node-label", f"{label}=false")
    server.restart("--node-label", f"{label}=true,disk=fast")
    node = server.api.wait("node", "node", lambda node: "disk" in node["metadata"]["labels"])
    assert node["metadata"]["labels"][label] == "false"
    wait_for("the warning", lambda: "use kubectl label" in server.log())


def test_a_policy_can_allow_dns_by_the_pod_cidr(server, api):
    blocks = {"inside": {"cidr": "10.42.0.0/16"}, "outside": {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8"]}}
    for name, block in blocks.items():
        api.create(network_policy(name, name, policyTypes=["Egress"], egress=[{"to": [{"ipBlock": block}]}]))
    inside, outside = server.run_pods(inside="inside", outside="outside")
    wait_for("the policies", lambda: not outside.resolves() and not inside.get(EXTERNAL))
    wait_for("DNS", inside.resolves)


@pytest.mark.parametrize("way", ["label", "address"])
def test_a_policy_can_select_dns(server, api, way):
    for name, label, address in (way, "kube-dns", CLUSTER_DNS), (f"no-{way}", "other", "10.43.0.11"):
        peer = {"ipBlock": {"cidr": f"{address}/32"}}
        if way == "label":
            system = {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}}
            peer = {"namespaceSelector": system, "podSelector": {"matchLabels": {"k8s-app": label}}}
        rule = {"to": [peer], "ports": [{"port": "dns" if way == "label" else 53, "protocol": "UDP"}]}
        api.create(network_policy(name, name, policyTypes=["Egress"], egress=[rule]))
    allowed, denied = server.run_pods(**{name: name for name in (way, f"no-{way}")})
    wait_for("the policies", lambda: not denied.resolves())
    wait_for("DNS", allowed.resolves)


@pytest.mark.isolated
def test_a_node_local_cache_forwards_to_cluster_dns(server, api):
    """The Service, link and rules are those of NodeLocal DNSCache. Not every kernel has dummy links."""
    ports = [{"name": name, "port": 53, "protocol": name.upper()} for name in ("udp", "tcp")]
    spec = {"selector": {"k8s-app": "kube-dns"}, "ports": ports}
    upstream = api.in_namespace("kube-system").create(manifest("Service", "kube-dns-upstream", spec=spec))
    addresses = "169.254.20.10", CLUSTER_DNS
    sh("ip link add nodelocaldns type bridge")
    for address in addresses:
        sh(f"ip address add {address}/32 dev nodelocaldns")
        for match in "PREROUTING {} --dport 53 -d", "OUTPUT {} --dport 53 -d", "OUTPUT {} --sport 53 -s":
            for protocol in "-p udp", "-p tcp":
                sh(f"iptables -t raw -A {match.format(protocol)} {address} -j NOTRACK")
    flags = f"--listen-address={','.join(addresses)} --server={upstream['spec']['clusterIP']} --cache-size=0"
    sh(f"dnsmasq --conf-file=/dev/null --no-resolv --bind-interfaces {flags}")
    (pod,) = server.restart().run_pods(client="client")
    for address in addresses:
        wait_for(f"DNS at {address}", lambda: resolves(pod, address))
        with pod.entered(), socket.create_connection((address, 53), 30) as stream:
            stream.sendall(len(dns_query()).to_bytes(2, "big") + dns_query())
            assert stream.recv(512).endswith(socket.inet_aton("10.43.0.1"))
    assert "nodelocaldns" not in server.skiff("status").stdout


def test_resolv_conf_replaces_that_of_the_host(server, external):
    assert "lan.example" in server.run_script(BUSYBOX, "cat /etc/resolv.conf")
    with external.udp() as upstream, Network().udp() as client:
        upstream.bind((EXTERNAL, 53))
        upstream.settimeout(30)
        client.sendto(dns_query("outside.example"), (CLUSTER_DNS, 53))
        assert b"outside" in upstream.recv(512).lower()


def rancher_class(name, **parameters):
    fields = {"provisioner": "rancher.io/local-path", "volumeBindingMode": "WaitForFirstConsumer"}
    return manifest("StorageClass", name, "storage.k8s.io/v1", parameters=parameters, **fields)


@pytest.mark.parametrize("disk", ["hdd", "ssd"])
def test_a_class_chooses_its_disk(server, api, disk):
    directory, mounts = server.files / disk, {"/data": {"persistentVolumeClaim": {"claimName": disk}}}
    api.create(rancher_class(disk, **({"nodePath": f"{directory}/"} if disk == "ssd" else {})))
    spec = {"storageClassName": disk, "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    api.create(manifest("PersistentVolumeClaim", disk, spec=spec))
    before = set(api.names("pod"))
    assert server.run_script(BUSYBOX, "echo kept > /data/file", mounts) == ""
    (file,) = directory.glob("pvc-*/file")
    assert directory.stat().st_mode & 0o777 == 0o700
    api.delete("pod", *set(api.names("pod")) - before)
    api.delete("pvc", disk)
    api.wait_gone("pv", file.parent.name)
    assert not file.exists()
    server.skiff("undo", f"pvc/{disk}", "--yes")
    assert server.run_script(BUSYBOX, "cat /data/file", mounts) == "kept"


def test_the_default_class_returns_after_that_of_local_path_provisioner(api):
    api.apply(rancher_class("local-path"))
    api.delete("storageclass", "local-path", wait=False)
    api.wait("storageclass", "local-path", lambda one: one["provisioner"] == "skiff.io/local-path")


def test_images_are_preloaded_while_the_node_runs(server):
    Registry(sandbox.directory()).push("listed", "1", ["true"], [layer(entry("listed"))])
    preload(server, "archived:1")
    (server.data / "preload/list.txt").write_text("127.0.0.1:5000/listed:1\n")
    for name in "archived", "listed":
        wait_for(name, lambda: name in server.skiff("image", "ls").stdout)


@pytest.mark.isolated
def test_pods_wait_for_preloaded_images(server, api):
    server.stop()
    preload(server, "large:1", layers=[layer(*(entry(f"file{n}") for n in range(5000)))])
    pod = manifest("Pod", "early", spec={"hostNetwork": True, "containers": [{"name": "c", "image": "large:1"}]})
    (server.data / "static-pods").mkdir(exist_ok=True)
    server.write("early.json", pod).rename(server.data / "static-pods/early.json")
    server.start()
    api.wait_event("early-node", "Pulled")
    assert "Pulling" not in [event.get("reason") for event in api.list("event")]


@pytest.mark.isolated
def test_a_skip_file_keeps_out_an_add_on(server, api):
    api.wait("ingressclass", "skiff")
    (server.data / "manifests").mkdir(exist_ok=True)
    (server.data / "manifests/traefik.yaml.skip").touch()
    server.restart().api.wait_gone("ingressclass", "skiff")


@pytest.mark.isolated
def test_the_kubeconfig_can_be_shared_with_a_group(server):
    sh(f"mount -t overlay overlay -o lowerdir=/etc,upperdir={sandbox.directory()},workdir={sandbox.directory()} /etc")
    sh("chmod 755 /etc")
    shared, group = pathlib.Path("/etc/skiff.kubeconfig"), grp.getgrnam("users").gr_gid
    server.restart("--config", server.write("k3s.yaml", 'write-kubeconfig-mode: "0640"\nwrite-kubeconfig-group: users'))
    assert (shared.stat().st_mode & 0o777, shared.stat().st_gid) == (0o640, group)
    program = shutil.copy(SKIFF, "/run/program")
    assert "web" in run(program, "kubectl", "get", "pods", user=1234, group=group, env={"HOME": "/nonexistent"}).stdout
    server.restart("--write-kubeconfig", server.files / "copy", "--write-kubeconfig-mode", "644")
    assert (server.files / "copy").stat().st_mode & 0o777 == 0o644
    assert not shared.exists()
