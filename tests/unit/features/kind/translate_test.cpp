#include "translate.hpp"

#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kind::translate_test {
namespace {

using localcluster::ClusterDescription;
using Strings = std::vector<std::string>;

Result<ClusterDescription> attempt(const std::string& fields,
                                   std::optional<api::Release> release = {}) {
  SKIFF_TRY(Config config,
            parse_config("kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n" + fields));
  return translate(std::move(config), release);
}

ClusterDescription translated(const std::string& fields) {
  const Result<ClusterDescription> result = attempt(fields);
  INFO((result ? "" : result.error().message));
  REQUIRE(result);
  return *result;
}

std::string patch(const std::string& kind, const std::string& fields) {
  return fmt::format("kubeadmConfigPatches: ['{{kind: {}, {}}}']", kind, fields);
}

std::string api_server(const std::string& arguments) {
  return patch("ClusterConfiguration", "apiServer: {extraArgs: " + arguments + "}");
}

std::string kubelet_arguments(const std::string& kind, const std::string& arguments) {
  return patch(kind, "nodeRegistration: {kubeletExtraArgs: " + arguments + "}");
}

std::string labels_of(const ClusterDescription& cluster) {
  Strings out;
  for (const localcluster::NodeLabel& label : cluster.settings.labels)
    out.push_back(label.to_string());
  return join(out, " ");
}

api::Value yaml(std::string_view text) { return *api::parse_yaml(text); }

struct HostDirectory {
  std::string path = std::filesystem::temp_directory_path() / fmt::format("kind-{}", ::getpid());
  ~HostDirectory() { std::filesystem::remove_all(path); }
  void write(const std::string& name, const std::string& text) const {
    REQUIRE(files::write_private(path + "/" + name, text));
  }
};

TEST_CASE("an empty configuration has kind's defaults") {
  const ClusterDescription cluster = translated("nodes: []\nnetworking: {podSubnet: ''}");
  CHECK(cluster.name == "kind");
  CHECK(cluster.settings.conventions.context == "kind-kind");
  CHECK(cluster.settings.node_settings ==
        std::vector<localcluster::NodeSettings>{{"kind-control-plane", true}});
  CHECK(contains(cluster.settings.server_flags, "--cluster-cidr=10.244.0.0/16"));
  CHECK(contains(cluster.settings.server_flags, "--service-cidr=10.96.0.0/16"));
  CHECK((!cluster.port && cluster.settings.labels.empty() && cluster.warnings.empty()));
}

TEST_CASE("nodes are numbered within their role, and control plane nodes come first") {
  const ClusterDescription cluster = translated(
      "name: v1.35\nnodes: [{role: worker, labels: {a: 1}}, {}, {role: worker, labels: {b: true}}, "
      "{}]");
  const localcluster::LocalClusterSettings& s = cluster.settings;
  CHECK((s.nodes == 4 && s.servers() == 2));
  CHECK(s.name_of_node(2) == "v1.35-control-plane2");
  CHECK(s.name_of_node(3) == "v1.35-worker");
  CHECK(s.number_of_node("v1.35-worker2") == 4);
  CHECK(labels_of(cluster) ==
        "node-1:node.kubernetes.io/exclude-from-external-load-balancers= "
        "node-2:node.kubernetes.io/exclude-from-external-load-balancers= node-3:a=1 node-4:b=true");
  CHECK(s.of_node(2).flags ==
        Strings{"--node-taint=node-role.kubernetes.io/control-plane=:NoSchedule"});
  CHECK(s.of_node(3).flags.empty());
}

TEST_CASE("settings of the whole cluster become server flags") {
  const std::pair<std::string, const char*> cases[] = {
      {"nodes: [{image: 'mirror.example:5000/kindest/node:v1.35.2@sha256:00'}]",
       "--emulated-version=1.35"},
      {"networking: {disableDefaultCNI: true}", "--pod-network=cni"},
      {"networking: {kubeProxyMode: none}", "--disable=proxy"},
      {"networking: {kubeProxyMode: none}\n" + patch("InitConfiguration", "skipPhases: [addon]"),
       "--disable=proxy,dns"},
      {"networking: {apiServerAddress: 0.0.0.0}", "--tls-san=localhost,0.0.0.0"},
      {"featureGates: {HPAScaleToZero: true}\n" + api_server("{feature-gates: EnvFiles=false}"),
       "--feature-gates=EnvFiles=false,HPAScaleToZero=true"},
      {patch("KubeletConfiguration", "featureGates: {EnvFiles: false}"),
       "--feature-gates=EnvFiles=false"},
      {api_server("{service-node-port-range: 80-40000}"), "--service-node-port-range=80-40000"},
      {api_server("[{name: service-node-port-range, value: 1-9}]"),
       "--service-node-port-range=1-9"},
      {patch("ClusterConfiguration", "networking: {dnsDomain: a.test}"), "--cluster-domain=a.test"},
      {patch("ClusterConfiguration", "apiServer: {certSANs: [a.test]}"),
       "--tls-san=localhost,127.0.0.1,a.test"},
      {"kubeadmConfigPatchesJSON6902: [{group: kubeadm.k8s.io, version: v1beta3, kind: "
       "ClusterConfiguration, "
       "patch: '[{op: add, path: /apiServer/extraArgs/service-node-port-range, value: 1-9}]'}]",
       "--service-node-port-range=1-9"},
      {"kubeadmConfigPatchesJSON6902: [{group: kubeadm.k8s.io, version: v1beta4, kind: "
       "ClusterConfiguration, "
       "patch: '[{op: add, path: /apiServer/extraArgs/-, value: {name: service-node-port-range, "
       "value: 1-9}}]'}]",
       "--service-node-port-range=1-9"}};
  for (const auto& [fields, flag] : cases) {
    const ClusterDescription cluster = translated(fields);
    INFO(fields << " gives " << join(cluster.settings.server_flags, " "));
    CHECK(contains(cluster.settings.server_flags, flag));
    CHECK(cluster.warnings.empty());
  }
}

TEST_CASE("each node gets the patches that kind would apply to it") {
  const ClusterDescription cluster = translated(
      patch("KubeletConfiguration", "maxPods: 20, podPidsLimit: 99") +
      "\nnodes:\n- labels: {lost: x}\n  " +
      patch("InitConfiguration",
            "nodeRegistration: {taints: [], kubeletExtraArgs: {node-labels: \"a=1,b=2\"}}") +
      "\n- role: worker\n  " +
      kubelet_arguments("JoinConfiguration",
                        "{max-pods: \"5\", register-with-taints: \"k=v:NoExecute\", eviction-hard: "
                        "memory.available<1Gi, system-reserved: \"cpu=1,memory=2Gi\"}") +
      "\n- role: worker\n  " + kubelet_arguments("InitConfiguration", "{node-labels: c=3}"));
  const localcluster::LocalClusterSettings& s = cluster.settings;
  CHECK(labels_of(cluster) ==
        "node-1:a=1 node-1:b=2 node-1:node.kubernetes.io/exclude-from-external-load-balancers=");
  CHECK(s.of_node(1).flags.empty());
  CHECK(s.of_node(2).flags == Strings{"--node-taint=k=v:NoExecute"});
  CHECK(s.of_node(2).kubelet ==
        yaml("{maxPods: 5, podPidsLimit: 99, evictionHard: {memory.available: 1Gi}, "
             "systemReserved: {cpu: '1', memory: 2Gi}}"));
  CHECK(s.of_node(3).kubelet == yaml("{maxPods: 20, podPidsLimit: 99}"));
  CHECK(cluster.warnings.size() == 1);
}

TEST_CASE("labels stay as they were written") {
  CHECK(labels_of(translated("nodes: [{labels: {a: yes, b: 010, c: 1.10, n: off}}]")) ==
        "node-1:a=yes node-1:b=010 node-1:c=1.10 node-1:n=off");
}

TEST_CASE("ports and mounts have kind's defaults") {
  const localcluster::NodeSettings node = translated(R"(nodes:
- extraPortMappings: [{containerPort: 80, hostPort: 8080}, {containerPort: 53, hostPort: -1, protocol: udp, listenAddress: 127.0.0.2}]
  extraMounts: [{hostPath: /b, containerPath: /data/b/, readOnly: true}, {hostPath: ./a, containerPath: /data}])")
                                              .settings.of_node(1);
  CHECK(node.ports ==
        std::vector<localcluster::PortMapping>{{"0.0.0.0", 8080, 80}, {"127.0.0.2", 0, 53, true}});
  CHECK(node.mounts ==
        std::vector<localcluster::NodeMount>{{std::filesystem::current_path() / "a", "/data"},
                                             {"/b", "/data/b", true}});
}

TEST_CASE("the mappings of one port for both IP families become one") {
  const auto ports = [](const char* first, const char* second) {
    const std::string port = "{containerPort: 80, hostPort: 8080, listenAddress: '";
    return translated(fmt::format("nodes: [{{extraPortMappings: [{0}{1}'}}, {0}{2}'}}]}}]", port,
                                  first, second))
        .settings.of_node(1)
        .ports;
  };
  using Ports = std::vector<localcluster::PortMapping>;
  CHECK(ports("127.0.0.1", "::1") == Ports{{"127.0.0.1", 8080, 80}});
  CHECK(ports("::1", "0.0.0.0") == Ports{{"0.0.0.0", 8080, 80}});
  CHECK(ports("", "::1") == Ports{{"0.0.0.0", 8080, 80}});
  CHECK(ports("::1", "127.0.0.2").size() == 2);
}

TEST_CASE("the usual issuer and keys of ServiceAccount tokens are accepted") {
  CHECK(translated(
            api_server("{service-account-issuer: \"https://kubernetes.default.svc.cluster.local\", "
                       "service-account-signing-key-file: /etc/kubernetes/pki/sa.key}"))
            .warnings.empty());
}

TEST_CASE("a file of the API server is found through its volume and the node's mount") {
  const HostDirectory host;
  const std::string fields =
      fmt::format("nodes: [{{extraMounts: [{{hostPath: {}, containerPath: /on-node}}]}}]\n",
                  host.path) +
      patch("ClusterConfiguration",
            "apiServer: {extraArgs: {audit-policy-file: /in-pod/p.yaml, audit-log-path: "
            "/var/log/a.log}, "
            "extraVolumes: [{name: v, hostPath: /on-node/audit, mountPath: /in-pod}]}");
  CHECK(attempt(fields).error().message.ends_with(host.path + "/audit/p.yaml does not exist"));
  host.write("audit/p.yaml", "");
  CHECK(translated(fields).settings.of_node(1).flags ==
        Strings{"--audit-policy-file=/on-node/audit/p.yaml", "--audit-log-path=/var/log/a.log"});
}

TEST_CASE("containerd's mirrors and credentials become registries") {
  const ClusterDescription cluster = translated(R"(containerdConfigPatches:
- |
  [plugins."io.containerd.grpc.v1.cri".registry.mirrors."docker.io"]
  endpoint = ["https://m.test"]
  [plugins."io.containerd.grpc.v1.cri".registry.mirrors."localhost:5001"]
  endpoint = ["http://a-container:5000"]
- |
  [plugins."io.containerd.grpc.v1.cri".registry.configs."m.test"]
  tls.insecure_skip_verify = true
  auth = {username = "u", password = "p"}
)");
  CHECK(cluster.settings.of_node(1).registries == yaml(R"(
mirrors: {docker.io: {endpoint: ["https://m.test"]}, "localhost:5001": {endpoint: []}}
configs: {m.test: {tls: {insecure_skip_verify: true}, auth: {username: u, password: p}}})"));
  CHECK(cluster.warnings.empty());
}

TEST_CASE("the names of containers lead to the ports that they publish") {
  const auto config = parse_config(R"(kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
containerdConfigPatches:
- |
  [plugins."io.containerd.grpc.v1.cri".registry.mirrors]
  "docker.io".endpoint = ["http://cache:5000/v2/hub", "http://stopped:5000"]
  "localhost:5001".endpoint = ["http://kind-registry:5000"]
)");
  const auto published = [](const std::string& name, std::uint16_t port) {
    return name == "cache" && port == 5000 ? std::optional<std::uint16_t>(7000) : std::nullopt;
  };
  const auto cluster = translate(*config, {}, published);
  REQUIRE(cluster);
  CHECK(cluster->settings.of_node(1).registries == yaml(R"(mirrors:
  docker.io: {endpoint: ["http://localhost:7000/v2/hub", "http://stopped:5000"]}
  "localhost:5001": {endpoint: []}
  "kind-registry:5000": {endpoint: ["http://localhost:5001"]})"));
  REQUIRE(cluster->warnings.size() == 1);
  CHECK(cluster->warnings[0].find("stopped") != std::string::npos);
}

TEST_CASE("mounted hosts.toml files become the registries of their node") {
  const HostDirectory host;
  host.write("quay.io/hosts.toml", R"(server = "https://quay.io"
[host."https://z.test"]
capabilities = ["pull", "resolve"]
ca = "z.crt"
[host."http://a.test:5000"]
)");
  host.write("own.test/ca.crt", "");
  const std::string fields = fmt::format(
      "nodes: [{{extraMounts: [{{hostPath: {}, containerPath: /etc/containerd/certs.d}}]}}, "
      "{{role: worker}}]",
      host.path);
  const ClusterDescription cluster = translated(fields);
  CHECK(cluster.settings.of_node(1).registries == yaml(R"(
mirrors: {quay.io: {endpoint: ["https://z.test", "http://a.test:5000"]}}
configs:
  z.test: {tls: {ca_file: /etc/containerd/certs.d/quay.io/z.crt}}
  own.test: {tls: {ca_file: /etc/containerd/certs.d/own.test/ca.crt}})"));
  CHECK(cluster.settings.of_node(2).registries.is_null());
  host.write("quay.io/hosts.toml", "[host.\"https://z.test\".header]\nx = \"y\"");
  CHECK(attempt(fields).error().message.find("header.x") != std::string::npos);
}

TEST_CASE("a setting without effect gets one warning") {
  const std::pair<std::string, const char*> cases[] = {
      {patch("ClusterConfiguration", "scheduler: {extraArgs: {bind-address: 0.0.0.0}}"),
       "scheduler.extraArgs.bind-address"},
      {"nodes: [{}, {role: worker}]\n" + patch("KubeletConfiguration", "cgroupDriver: systemd"),
       "cgroupDriver"},
      {"networking: {kubeProxyMode: ipvs}", "mode"},
      {patch("KubeletConfiguration", "syncFrequency: 10s"), "syncFrequency"},
      {kubelet_arguments("InitConfiguration", "{node-status-update-frequency: 4s}"), "frequency"},
      {api_server("{service-account-max-token-expiration: 24h}"), "max-token-expiration"},
      {api_server("{max-mutating-requests-inflight: \"800\"}"), "inflight"},
      {patch("ClusterConfiguration", "controllerManager: {extraArgs: {concurrent-gc-syncs: 50}}"),
       "concurrent-gc-syncs"},
      {patch("ClusterConfiguration",
             "controllerManager: {extraArgs: {terminated-pod-gc-threshold: 9}}"),
       "gc-threshold"},
      {patch("ClusterConfiguration",
             "controllerManager: {extraArgs: {cluster-signing-duration: 1h}}"),
       "signing-duration"},
      {"containerdConfigPatches: "
       "['plugins.\"io.containerd.grpc.v1.cri\".containerd.disable_snapshot_annotations = false']",
       "disable_snapshot_annotations"},
      {patch("KubeProxyConfiguration", "conntrack: {min: 1}"), "conntrack.min"},
      {patch("ClusterConfiguration", "apiVersion: kubeadm.k8s.io/v1beta2, x: y"), "v1beta2"},
      {"nodes: [{image: 'kindest/node:v1.36.0'}]\n" +
           patch("InitConfiguration", "apiVersion: kubeadm.k8s.io/v1beta3"),
       "v1beta3"},
      {"containerdConfigPatches: ['version = 3']", "another version"}};
  for (const auto& [fields, name] : cases) {
    INFO(fields);
    const Strings warnings = translated(fields).warnings;
    REQUIRE(warnings.size() == 1);
    CHECK(warnings[0].find(name) != std::string::npos);
  }
}

TEST_CASE("what is invalid or cannot be followed is refused by name") {
  const std::pair<std::string, const char*> cases[] = {
      {"nodes: [{extraPortMapping: []}]", "unknown key \"extraPortMapping\" in nodes[0]"},
      {"name: a\nname: b", "name"},
      {"name: A_b", "A_b"},
      {"nodes: [{role: master}]", "nodes[0].role"},
      {"nodes: [{role: worker}]", "control-plane"},
      {"nodes: [{labels: {v: [1]}}]", "labels.v: expected a string"},
      {"nodes: [{labels: {v: a/b}}]", "the label v=a/b"},
      {"nodes: [{image: 'kindest/node:v1.29.0'}]", "kindest/node:v1.29.0"},
      {"nodes: [{image: 'mine:v1.36.0'}]", "mine:v1.36.0"},
      {"nodes: [{image: 'kindest/node:v1.35.0'}, {image: 'kindest/node:v1.36.0'}]",
       "one minor version"},
      {"nodes: [{extraPortMappings: [{containerPort: 1, protocol: SCTP}]}]", "protocol"},
      {"nodes: [{extraPortMappings: [{containerPort: 1, hostPort: 65536}]}]", "hostPort"},
      {"nodes: [{extraPortMappings: [{containerPort: 1, listenAddress: '::'}]}]", "listenAddress"},
      {"nodes: [{extraPortMappings: [{containerPort: 1, hostPort: 9}, {containerPort: 2, hostPort: "
       "9, listenAddress: '::1'}]}]",
       "another mapping"},
      {"nodes: [{extraPortMappings: &p [{containerPort: 1, hostPort: 9}]}, {extraPortMappings: "
       "*p}]",
       "another mapping"},
      {"nodes: [{image: 'kindest/node:latest'}]", "--image kindest/node:v1."},
      {api_server("{service-account-issuer: other}"),
       "only https://kubernetes.default.svc.cluster.local"},
      {"nodes: [{extraMounts: [{hostPath: /a, containerPath: /a, propagation: Bidirectional}]}]",
       "propagation"},
      {"nodes: [{extraMounts: [{hostPath: /, containerPath: /host}]}]", "extraMounts /host"},
      {"nodes: [{extraMounts: [{hostPath: /dev/null, containerPath: "
       "/etc/containerd/config.toml}]}]",
       "does not read"},
      {"nodes: [{extraMounts: [{hostPath: /none/a.sock, containerPath: /a}]}]", "/none/a.sock"},
      {"networking: {ipFamily: both}", "ipFamily"},
      {"networking: {podSubnet: 'fd00:1::/56'}", "ipFamily ipv4"},
      {"networking: {ipFamily: ipv6, serviceSubnet: 10.9.0.0/16}", "ipFamily ipv6"},
      {"networking: {podSubnet: 10.0.0.0}", "10.0.0.0"},
      {"networking: {kubeProxyMode: fast}", "mode"},
      {"featureGates: {Invented: true}", "Invented"},
      {"featureGates: {EnvFiles: true}\n" + api_server("{feature-gates: EnvFiles=false}"),
       "same in all"},
      {"runtimeConfig: {api/alpha: true}", "api/alpha"},
      {"runtimeConfig: {batch/v1: 'false'}", "batch/v1"},
      {api_server("{anonymous-auth: \"false\"}"), "apiServer.extraArgs.anonymous-auth"},
      {api_server("{audit-log-maxage: old}"), "audit-log-maxage"},
      {api_server("{oidc-ca-file: /ca.crt}"),
       "no extraMounts of kind-control-plane provide /ca.crt"},
      {api_server("[x]"), "apiServer.extraArgs"},
      {patch("ClusterConfiguration", "apiServer: 1, controlPlaneEndpoint: a"),
       "controlPlaneEndpoint"},
      {patch("ClusterConfiguration", "etcd: {external: {endpoints: [a]}}"), "etcd.external"},
      {patch("KubeletConfiguration", "cpuManagerPolicy: static"), "cpuManagerPolicy"},
      {patch("KubeletConfiguration", "failSwapOn: true"), "failSwapOn"},
      {kubelet_arguments("InitConfiguration", "{max-pods: many}"), "maxPods"},
      {kubelet_arguments("InitConfiguration", "{node-ip: 1.2.3.4}"), "node-ip"},
      {kubelet_arguments("InitConfiguration", "{register-with-taints: x}"), "node-taint"},
      {"kubeadmConfigPatches: ['[']", "kubeadmConfigPatches"},
      {"containerdConfigPatches: ['a = ']", "containerdConfigPatches: line 1"},
      {"containerdConfigPatches: "
       "['plugins.\"io.containerd.grpc.v1.cri\".containerd.runtimes.kata.runtime_type = \"k\"']",
       "runtimes.kata"}};
  for (const auto& [fields, name] : cases) {
    INFO(fields);
    const Result<ClusterDescription> result = attempt(fields);
    REQUIRE(!result);
    INFO(result.error().message);
    CHECK(result.error().message.find(name) != std::string::npos);
  }
}

TEST_CASE("one error names all refusals, and a chosen release replaces the images") {
  const std::string old = "nodes: [{image: 'kindest/node:v1.29.0'}]\n";
  CHECK(split(attempt(old + "networking: {ipFamily: both}").error().message, '\n').size() == 3);
  CHECK(contains(attempt(old, api::Release{34})->settings.server_flags, "--emulated-version=1.34"));
}

}  // namespace
}  // namespace skiff::kind::translate_test
