"""The built-in add-ons: their settings, and what --disable and --cluster-dns do to their objects."""
import base64
import json
import socket
import sys

import harness
from harness import check, wait_for
from node_network import NODE, Node, exchange, policy, service, sh

harness.fetch_kubectl()
harness.enter_namespace()
node = Node()
FLAGS = list(node.flags)
CRD = "crd/{}.gateway.networking.k8s.io"


def exists(*args):
    return node.kubectl("get", *args, ok=False).returncode == 0


def addresses(name):
    return [entry["ip"] for entry in node.json("get", name)["status"]["loadBalancer"].get("ingress", [])]


def resolve(name, server="10.43.0.10"):
    """Returns the last IPv4 address in the answer, or None."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        reply = exchange(client, (server, 53), b"\0\1\1\0\0\1\0\0\0\0\0\0" + labels + b"\0\0\1\0\1")
    return socket.inet_ntoa(reply[-4:]) if reply and reply[7] else None


def nameservers(pod):
    node.run_pods(**{pod: "probe"})
    lines = node.kubectl("exec", pod, "--", "cat", "/etc/resolv.conf").stdout.splitlines()
    assert any("svc.cluster.local" in line for line in lines), f"no search domains: {lines}"
    return [line.split()[1] for line in lines if line.startswith("nameserver")]


def restart(*flags):
    node.stop()
    node.flags = FLAGS + list(flags)
    node.start()


def start():
    node.start()
    node.kubectl("create", "ingress", "web", "--rule=/=web:81")
    node.apply(
        service("web", "web", [{"port": 81}], type="LoadBalancer"),
        service("other", "web", [{"port": 82}], type="LoadBalancer", loadBalancerClass="a.example/b"),
    )
    node.kubectl(
        "patch",
        "service/other",
        "--subresource=status",
        "-p",
        '{"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.9"}]}}}',
    )
    wait_for("addresses", lambda: addresses("service/web") == addresses("ingress/web") == [NODE])
    wait_for("the GatewayClass", lambda: exists("gatewayclass/skiff"))
    node.apply(
        {"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": {"name": "kept"}, "spec": {}}
    )


def dns_hosts():
    node.apply(
        {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": "kube-dns", "namespace": "kube-system"},
            "data": {"hosts": "# storage\n192.0.2.7 nas NAS.example # comment\n"},
        },
        {
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {"name": "bank.example"},
            "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.66"}]},
        },
    )
    wait_for(
        "the names",
        lambda: [resolve(name) for name in ("nas", "nas.EXAMPLE", "node")] == ["192.0.2.7", "192.0.2.7", NODE],
    )
    assert not resolve("bank.example"), "a node took over an external name"
    node.kubectl("delete", "node", "bank.example")


def topology_mode():
    def hints():
        slices = node.json("get", "endpointslices", "-l", "kubernetes.io/service-name=zoned")["items"]
        return sorted(
            zone["name"]
            for s in slices
            for e in s.get("endpoints") or []
            for zone in e.get("hints", {}).get("forZones", [])
        )

    ready = {"conditions": [{"type": "Ready", "status": "True"}]}
    for zone, cpu in ("a", "1"), ("b", "3"):
        node.apply(
            {
                "apiVersion": "v1",
                "kind": "Node",
                "metadata": {"name": zone, "labels": {"topology.kubernetes.io/zone": zone}},
                "spec": {"unschedulable": True},
                "status": {"capacity": {"cpu": cpu}, "allocatable": {"cpu": cpu}, **ready},
            }
        )
    node.apply(
        *(
            {
                "apiVersion": "v1",
                "kind": "Pod",
                "metadata": {"name": f"zoned-{n}", "labels": {"app": "zoned"}},
                "spec": {"nodeName": "a", "containers": [{"name": "main", "image": "x"}]},
            }
            for n in range(4)
        )
    )
    for n in range(4):
        node.kubectl(
            "patch",
            f"pod/zoned-{n}",
            "--subresource=status",
            "-p",
            json.dumps({"status": {"podIP": f"10.42.9.{n + 2}", **ready}}),
        )
    zoned = service("zoned", "zoned", [{"port": 80}])
    zoned["metadata"]["annotations"] = {"service.kubernetes.io/topology-mode": "Auto"}
    node.apply(zoned)
    wait_for("hints in proportion to the CPU", lambda: hints() == ["a", "b", "b", "b"])
    node.kubectl("delete", "node", "b")
    wait_for("no hints with one zone", lambda: not hints())
    node.kubectl("delete", "pods", "-l", "app=zoned", "--force")
    node.kubectl("delete", "node", "a")


def helm_charts():
    def chart(name, file):
        return {
            "apiVersion": "helm.cattle.io/v1",
            "kind": "HelmChart",
            "metadata": {"name": name},
            "spec": {
                "bootstrap": True,
                "chart": "https://%{KUBERNETES_API}%/static/" + file,
                "jobImage": "example.test/idle:1",
                "podSecurityContext": {},
            },
        }

    (node.data / "static/charts").mkdir(parents=True)
    (node.data / "static/charts/cni.tgz").write_bytes(b"\x1f\x8barchive")
    node.apply(chart("cni", "charts/cni.tgz"), chart("escape", "../kubeconfig"))
    wait_for("the Job", lambda: exists("job/helm-install-cni"))
    assert (base64.b64decode(node.json("get", "configmap/chart-content-cni")["data"]["cni.tgz.base64"])
        == b"\x1f\x8barchive"), "the chart's content"
    variables = {
        v["name"]: v
        for v in node.json("get", "job/helm-install-cni")["spec"]["template"]["spec"]["containers"][0]["env"]
    }
    assert (variables["KUBERNETES_SERVICE_PORT"]["value"] == "6443"
        and "hostIP" in str(variables["KUBERNETES_SERVICE_HOST"])), str(variables)
    wait_for(
        "the Job's pod is scheduled",
        lambda: [
            p for p in node.json("get", "pods", "-l", "job-name=helm-install-cni")["items"] if p["spec"].get("nodeName")
        ],
    )
    wait_for("a warning", lambda: "ChartUnavailable" in node.kubectl("get", "events").stdout)
    assert not exists("configmap/chart-content-escape"), "a file outside the static directory was read"
    node.kubectl("delete", "helmcharts", "--all")


def disabled():
    restart("--disable", "servicelb,traefik,coredns,local-storage,metrics-server")
    gone = [
        ["ingressclass/skiff"],
        ["storageclass/local-path"],
        ["-n", "kube-system", "service/kube-dns"],
        [CRD.format("gatewayclasses")],
        [CRD.format("gateways")],
    ]
    for args in gone:
        wait_for(f"{args} is deleted", lambda: not exists(*args))
    wait_for("the addresses are removed", lambda: not addresses("service/web") and not addresses("ingress/web"))
    assert exists("httproute/kept") and addresses("service/other") == ["192.0.2.9"], "another program's object was changed"
    node.kubectl(
        "patch",
        "service/web",
        "--subresource=status",
        "-p",
        '{"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.8"}]}}}',
    )
    assert nameservers("with-coredns") == ["10.43.0.10"], "pods do not use the usual address"
    assert addresses("service/web") == ["192.0.2.8"], "the built-in load balancer still runs"
    metrics = ["get", "--raw=/apis/metrics.k8s.io/v1beta1/nodes"]
    assert ("metrics.k8s.io" not in node.kubectl("api-versions").stdout
        and "NotFound" in node.kubectl(*metrics, ok=False).stderr), "the Metrics API is served"
    node.apply(
        {
            "apiVersion": "apiregistration.k8s.io/v1",
            "kind": "APIService",
            "metadata": {"name": "v1beta1.metrics.k8s.io"},
            "spec": {
                "group": "metrics.k8s.io",
                "version": "v1beta1",
                "groupPriorityMinimum": 100,
                "versionPriority": 100,
                "insecureSkipTLSVerify": True,
                "service": {"namespace": "kube-system", "name": "metrics-server"},
            },
        }
    )
    wait_for("the APIService takes the group", lambda: "ServiceUnavailable" in node.kubectl(*metrics, ok=False).stderr)
    node.kubectl("delete", "apiservice/v1beta1.metrics.k8s.io")


def enabled_again_with_another_dns_address():
    config = node.data / "kubelet.yaml"
    config.write_text("{kind: KubeletConfiguration, clusterDNS: [169.254.20.10]}")
    restart("--kubelet-config", str(config))
    wait_for(
        "the objects are back",
        lambda: exists("ingressclass/skiff", "storageclass/local-path") and addresses("service/web") == [NODE],
    )
    assert nameservers("with-cache") == ["169.254.20.10"], "clusterDNS"
    restart("--kubelet-config", str(config), "--cluster-dns", "10.43.0.53")
    assert nameservers("moved") == ["10.43.0.53"], "--cluster-dns"
    wait_for(
        "the Service moves",
        lambda: "10.43.0.53" in node.kubectl("get", "-n", "kube-system", "service/kube-dns", ok=False).stdout,
    )
    wait_for(
        "DNS at that address", lambda: resolve("kubernetes.default.svc.cluster.local", "10.43.0.53") == "10.43.0.1"
    )


def disabled_components_leave_no_rules():
    node.apply(policy("closed", "probe"))
    wait_for("the policy table", lambda: "skiff-policy" in sh("nft list tables"))
    restart("--disable", "proxy,network-policy")
    node.run_pods(open="probe")
    assert node.pods["moved"].get(node.pods["open"].ip, timeout=10), "the policy is enforced"
    assert "skiff-p" not in sh("nft list tables")


sys.exit(
    harness.run_steps(
        "builtin_addons",
        [
            start,
            dns_hosts,
            topology_mode,
            helm_charts,
            disabled,
            enabled_again_with_another_dns_address,
            disabled_components_leave_no_rules,
        ],
        node,
    )
)
