#include "config.hpp"

#include "skiff/api/config_file.hpp"
#include "skiff/api/record.hpp"

namespace skiff::kind {
namespace {

constexpr std::string_view kRoleNames[] = {"control-plane", "worker"};  // in the enum's order

// An empty string means the default.
void defaulted_field(api::JsonFields& f, std::string_view name, std::string& value) {
  std::string text = value;
  f(name, text);
  if (f.reading() && !text.empty()) value = std::move(text);
}

constexpr std::string_view kClusterShape = R"(
apiVersion: is kind.x-k8s.io/v1alpha4
kind: is Cluster
name: text
networking: {ipFamily: text, apiServerPort: int, apiServerAddress: text, podSubnet: text,
             serviceSubnet: text, disableDefaultCNI: bool, kubeProxyMode: text, dnsSearch: [text]}
featureGates: {$each: bool}
runtimeConfig: {$each: text}
kubeadmConfigPatches: [text]
kubeadmConfigPatchesJSON6902: &patches [{group: text, version: text, kind: text, patch: text}]
containerdConfigPatches: [text]
containerdConfigPatchesJSON6902: [text]
nodes:
- role: text
  image: text
  labels: {$each: text}
  extraMounts:
  - {containerPath: text, hostPath: text, readOnly: bool, selinuxRelabel: bool, propagation: text}
  extraPortMappings: [{containerPort: int, hostPort: int, listenAddress: text, protocol: text}]
  kubeadmConfigPatches: [text]
  kubeadmConfigPatchesJSON6902: *patches
)";

}  // namespace

std::optional<std::string> scalar_text(const api::Value& value) {
  if (value.is_string()) return std::string(value.as_string());
  if (value.is_bool() || value.is_int()) return api::to_json(value);
  return std::nullopt;
}

static void json_fields(api::JsonFields& f, JsonPatch& patch) {
  f("group", patch.group);
  f("version", patch.version);
  f("kind", patch.kind);
  f("patch", patch.patch);
}

static void json_fields(api::JsonFields& f, Mount& mount) {
  f("containerPath", mount.container_path);
  f("hostPath", mount.host_path);
  f("readOnly", mount.read_only);
  f("selinuxRelabel", mount.selinux_relabel);
  f("propagation", mount.propagation);
}

static void json_fields(api::JsonFields& f, ExtraPort& port) {
  f("containerPort", port.container_port);
  f("hostPort", port.host_port);
  f("listenAddress", port.listen_address);
  f("protocol", port.protocol);
}

static void json_fields(api::JsonFields& f, Node& node) {
  f("role", api::Named{node.role, kRoleNames});
  f("image", node.image);
  f("labels", node.labels);
  f("extraMounts", node.mounts);
  f("extraPortMappings", node.ports);
  f("kubeadmConfigPatches", node.patches.merge);
  f("kubeadmConfigPatchesJSON6902", node.patches.json);
}

static void json_fields(api::JsonFields& f, Networking& networking) {
  defaulted_field(f, "ipFamily", networking.ip_family);
  f("apiServerPort", networking.api_server_port);
  defaulted_field(f, "apiServerAddress", networking.api_server_address);
  defaulted_field(f, "podSubnet", networking.pod_subnet);
  defaulted_field(f, "serviceSubnet", networking.service_subnet);
  f("disableDefaultCNI", networking.disable_default_cni);
  defaulted_field(f, "kubeProxyMode", networking.kube_proxy_mode);
  f("dnsSearch", networking.dns_search);
}

static void json_fields(api::JsonFields& f, Config& config) {
  defaulted_field(f, "name", config.name);
  f("nodes", config.nodes);
  f("networking", config.networking);
  f("featureGates", config.feature_gates);
  f("runtimeConfig", config.runtime_config);
  f("kubeadmConfigPatches", config.patches.merge);
  f("kubeadmConfigPatchesJSON6902", config.patches.json);
  f("containerdConfigPatches", config.containerd_patches);
  f("containerdConfigPatchesJSON6902", config.containerd_json_patches);
}

// Replaces the IPv4 defaults of the subnets that `given` omits.
static void default_subnets(Networking& networking, const api::Value& given) {
  const auto set = [&](std::string& subnet, const char* field, const char* ipv6) {
    if (!given[field].as_string().empty()) {
      networking.has_subnets = true;
      return;
    }
    if (networking.ip_family == "ipv6") subnet = ipv6;
    if (networking.ip_family == "dual") subnet += std::string(",") + ipv6;
  };
  set(networking.pod_subnet, "podSubnet", "fd00:10:244::/56");
  set(networking.service_subnet, "serviceSubnet", "fd00:10:96::/112");
}

Result<Config> parse_config(std::string_view text) {
  SKIFF_TRY(const auto decoded, api::decode_config(text, api::ConfigFormat::parse(kClusterShape)));
  if (!decoded.document.has("apiVersion") || !decoded.document.has("kind")) {
    return bad_request("expected apiVersion: kind.x-k8s.io/v1alpha4 and kind: Cluster");
  }
  SKIFF_TRY(Config config, api::decode_record<Config>(decoded.document));
  config.has_name = !decoded.document["name"].as_string().empty();
  config.has_nodes = !decoded.document["nodes"].empty();
  if (config.nodes.empty()) config.nodes.emplace_back();
  default_subnets(config.networking, decoded.document["networking"]);
  return config;
}

}  // namespace skiff::kind
