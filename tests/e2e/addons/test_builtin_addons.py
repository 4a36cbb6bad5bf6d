"""The built-in add-ons: their settings, and what --disable and --cluster-dns do to their objects."""
import base64
import socket

import pytest

from api import DISCOVERY
from common import sh, wait_equal, wait_for
from ingress_fixtures import addresses_of, gateway_object, ingress
from manifests import BUSYBOX, demo_pod, manifest, network_policy, remote_node, service
from networks import CLUSTER_DNS, NODE, add_uplink, dns_query, exchange
from nodes import Server

METRICS_SERVER = """
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1beta1.metrics.k8s.io}
spec:
  group: metrics.k8s.io
  version: v1beta1
  groupPriorityMinimum: 100
  versionPriority: 100
  insecureSkipTLSVerify: true
  service: {namespace: kube-system, name: metrics-server}
"""


@pytest.fixture(scope="module")
def server():
    add_uplink()
    return Server(name="node").start_node()


def resolve(name, server=CLUSTER_DNS):
    """Returns the last IPv4 address in the answer, or None."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        reply = exchange(client, (server, 53), dns_query(name))
    return socket.inet_ntoa(reply[-4:]) if reply and reply[7] else None


def nameservers(server):
    """Those of a new pod."""
    words = server.run_script(BUSYBOX, "cat /etc/resolv.conf").split()
    assert "svc.cluster.local" in words
    return [value for key, value in zip(words, words[1:]) if key == "nameserver"]


def test_dns_serves_configured_hosts_and_nodes(api):
    api.create(remote_node("bank.example", "192.0.2.66"), remote_node("later", "192.0.2.67"))
    hosts = "# storage\n192.0.2.7 nas NAS.example # comment\n"
    api.apply(manifest("ConfigMap", "kube-dns", data={"hosts": hosts}), namespace="kube-system")
    wanted = {"nas": "192.0.2.7", "nas.EXAMPLE": "192.0.2.7", "node": NODE, "later": "192.0.2.67"}
    wait_equal(lambda: {name: resolve(name) for name in wanted}, wanted)
    assert not resolve("bank.example"), "a node took over an external name"
    api.delete("node", "bank.example", "later")


def test_topology_hints_are_in_proportion_to_the_cpus(api):
    def hints(slices):
        endpoints = [endpoint for one in slices for endpoint in one.get("endpoints") or []]
        return sorted(zone["name"] for endpoint in endpoints for zone in endpoint.get("hints", {}).get("forZones", []))

    ready = {"conditions": [{"type": "Ready", "status": "True"}]}
    for zone, cpu in ("a", "1"), ("b", "3"):
        status = {"capacity": {"cpu": cpu}, "allocatable": {"cpu": cpu}, **ready}
        metadata = {"labels": {"topology.kubernetes.io/zone": zone}}
        api.create(manifest("Node", zone, metadata=metadata, spec={"unschedulable": True}, status=status))
    for n in range(4):
        api.create(demo_pod(f"zoned-{n}", metadata={"labels": {"app": "zoned"}}, nodeName="a"))
        api.patch("pod", f"zoned-{n}", {"status": {"podIP": f"10.42.9.{n + 2}", **ready}}, subresource="status")
    zoned = service("zoned", "zoned", [{"port": 80}])
    zoned["metadata"]["annotations"] = {"service.kubernetes.io/topology-mode": "Auto"}
    api.create(zoned)
    api.wait_list("endpointslice", lambda slices: hints(slices) == ["a", "b", "b", "b"])
    api.delete("node", "b")
    api.wait_list("endpointslice", lambda slices: not hints(slices), seconds=30)  # before node a counts as lost
    api.delete("pod", *api.names("pod"))
    api.delete("node", "a")


def test_helm_charts_come_from_the_static_directory_only(server, api):
    def chart(name, file):
        url = "https://%{KUBERNETES_API}%/static/" + file
        spec = {"bootstrap": True, "chart": url, "jobImage": image, "podSecurityContext": {}}
        return manifest("HelmChart", name, "helm.cattle.io/v1", spec=spec)

    image = server.load(command=["sleep", "3600"])
    (server.data / "static/charts").mkdir(parents=True)
    (server.data / "static/charts/cni.tgz").write_bytes(b"\x1f\x8barchive")
    api.create(chart("cni", "charts/cni.tgz"), chart("escape", "../kubeconfig"))
    job = api.wait("job", "helm-install-cni")
    assert base64.b64decode(api.get("configmap", "chart-content-cni")["data"]["cni.tgz.base64"]) == b"\x1f\x8barchive"
    variables = {one["name"]: one for one in job["spec"]["template"]["spec"]["containers"][0]["env"]}
    assert variables["KUBERNETES_SERVICE_PORT"]["value"] == "6443"
    assert "hostIP" in str(variables["KUBERNETES_SERVICE_HOST"])
    api.wait_list("pod", lambda pods: pods[0]["spec"]["nodeName"], labelSelector="job-name=helm-install-cni")
    api.wait_event("escape", "ChartUnavailable")
    assert not api.find("configmap", "chart-content-escape")
    api.delete("helmchart", "cni", "escape")


def set_address(api, name, address):
    api.patch("service", name, {"status": {"loadBalancer": {"ingress": [{"ip": address}]}}}, subresource="status")


def wait_for_addresses(api, wanted):
    for kind in "service", "ingress":
        api.wait(kind, "web", lambda one: addresses_of(one) == wanted)


def check_that_the_metrics_api_is_free(api):
    path = "/apis/metrics.k8s.io/v1beta1/nodes"
    assert "metrics.k8s.io" not in api.text("/apis") + str(api.expect(200, "GET", "/apis", headers=DISCOVERY))
    api.expect(404, "GET", path)
    api.create(METRICS_SERVER)
    wait_equal(lambda: api.request("GET", path).status, 503)
    api.delete("apiservice", "v1beta1.metrics.k8s.io")


@pytest.mark.isolated
def test_disabled_add_ons_remove_only_their_own_objects_and_come_back(server):
    api = server.api
    own = [("ingressclass", "skiff"), ("storageclass", "local-path"), ("service", "kube-dns")]
    own += [("crd", plural + ".gateway.networking.k8s.io") for plural in ("gatewayclasses", "gateways")]
    for kind, name in *own, ("gatewayclass", "skiff"):
        api.wait(kind, name, namespace="kube-system")
    api.create(
        ingress("web", host="", backend="web", port=81, ingress_class=None),
        service("web", "web", [{"port": 81}], type="LoadBalancer"),
        service("other", "web", [{"port": 82}], type="LoadBalancer", loadBalancerClass="a.example/b"),
        gateway_object("HTTPRoute", "kept"),
    )
    set_address(api, "other", "192.0.2.9")
    wait_for_addresses(api, [NODE])
    assert api.get("service", "web")["metadata"]["finalizers"] == ["service.kubernetes.io/load-balancer-cleanup"]

    server.restart("--disable", "servicelb,traefik,coredns,local-storage,metrics-server")
    for kind, name in own:
        api.wait_gone(kind, name, "kube-system")
    wait_for_addresses(api, [])
    assert "finalizers" not in api.get("service", "web")["metadata"]
    set_address(api, "web", "192.0.2.8")
    assert nameservers(server) == [CLUSTER_DNS]
    assert addresses_of(api.get("service", "web")) == ["192.0.2.8"], "the built-in load balancer still runs"
    assert api.find("httproute", "kept") and addresses_of(api.get("service", "other")) == ["192.0.2.9"]
    check_that_the_metrics_api_is_free(api)

    server.restart()
    for kind, name in own:
        api.wait(kind, name, namespace="kube-system")
    wait_for_addresses(api, [NODE])


@pytest.mark.isolated
def test_the_dns_address_can_be_changed(server):
    config = server.kubelet_config(clusterDNS=["169.254.20.10"])
    assert nameservers(server.restart(*config)) == ["169.254.20.10"]
    assert nameservers(server.restart(*config, "--cluster-dns", "10.43.0.53")) == ["10.43.0.53"]
    server.api.wait("service", "kube-dns", lambda one: one["spec"]["clusterIP"] == "10.43.0.53", "kube-system")
    wait_equal(lambda: resolve("kubernetes.default.svc.cluster.local", "10.43.0.53"), "10.43.0.1")


@pytest.mark.isolated
def test_disabled_components_leave_no_rules(server):
    (client,) = server.run_pods(client="probe")
    server.api.create(network_policy("closed", "probe"))
    wait_for("the policy table", lambda: "skiff-policy" in sh("nft list tables"))
    (later,) = server.restart("--disable", "proxy,network-policy").run_pods(later="probe")
    assert client.get(later.ip, timeout=10) == "later"
    assert "skiff-p" not in sh("nft list tables")
