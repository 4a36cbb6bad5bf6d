#include "config.hpp"

#include <fmt/format.h>

#include "skiff/api/record.hpp"
#include "skiff/api/yaml_v3.hpp"

namespace skiff::kind {
namespace {

constexpr std::string_view kRoleNames[] = {"control-plane", "worker"};  // in the enum's order

// An empty string means the default.
void defaulted_field(api::JsonFields& f, std::string_view name, std::string& value) {
  std::string text = value;
  f(name, text);
  if (f.reading() && !text.empty()) value = std::move(text);
}

// Fails for the first field of `given` that `known` does not have. Null counts as absent.
Result<void> check_known_fields(const api::Value& given, const api::Value& known,
                                const std::string& path) {
  for (std::size_t i = 0; i < given.items().size(); ++i)
    SKIFF_CHECK(check_known_fields(given[i], known[i], fmt::format("{}[{}]", path, i)));
  for (const auto& [name, value] : given.members()) {
    const std::string field = path + (path.empty() ? "" : ".") + std::string(name);
    if (!known.has(name) && !value.is_null()) return bad_request("unknown field " + field);
    SKIFF_CHECK(check_known_fields(value, known[name], field));
  }
  return {};
}

// kind reads labels and runtimeConfig as maps of strings. `texts` is `document` read that way.
void take_string_maps(api::Value& document, const api::Value& texts) {
  if (document.has("runtimeConfig")) document.set("runtimeConfig", texts["runtimeConfig"]);
  api::Value* nodes = document.find("nodes");
  for (std::size_t i = 0; nodes && i < nodes->items().size(); ++i) {
    api::Value& node = nodes->mutable_items()[i];
    if (node.has("labels")) node.set("labels", texts["nodes"][i]["labels"]);
  }
}

}  // namespace

std::optional<std::string> scalar_text(const api::Value& value) {
  if (value.is_string()) return std::string(value.as_string());
  if (value.is_bool() || value.is_int()) return api::to_json(value);
  return std::nullopt;
}

static void json_fields(api::JsonFields& f, Scalar& scalar) {
  if (!f.reading()) return f.visit(scalar.text);
  const std::optional<std::string> text = scalar_text(f.in());
  if (!text) f.fail("must be a string; put it in quotes");
  scalar.text = text.value_or("");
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

Result<Config> parse_config(std::string_view text) {
  std::vector<std::string> repeated;
  SKIFF_TRY(api::Value document, api::parse_yaml_v3(text, nullptr));
  SKIFF_TRY(const api::Value texts, api::parse_yaml_v3_as_text(text, &repeated));
  if (!repeated.empty()) return bad_request(repeated.front());
  if (document["apiVersion"].as_string() != "kind.x-k8s.io/v1alpha4" ||
      document["kind"].as_string() != "Cluster") {
    return bad_request("expected apiVersion: kind.x-k8s.io/v1alpha4 and kind: Cluster");
  }
  for (const char* key : {"apiVersion", "kind"}) document.erase(key);
  take_string_maps(document, texts);
  SKIFF_TRY(Config config, api::decode_record<Config>(document));
  SKIFF_CHECK(check_known_fields(document, api::encode_record(config), ""));
  if (config.nodes.empty()) config.nodes.emplace_back();
  return config;
}

}  // namespace skiff::kind
