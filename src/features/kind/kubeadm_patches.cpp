#include "kubeadm_patches.hpp"

#include "skiff/api/patch.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kind {
namespace {

using api::Value;

constexpr const char* kBeta3 = "kubeadm.k8s.io/v1beta3";
constexpr const char* kBeta4 = "kubeadm.k8s.io/v1beta4";  // extra arguments are lists
constexpr api::Release kFirstWithBeta4{36};               // in kind

struct Patch {
  std::string kind;
  std::string api_version;  // "": any
  Value body;               // a list for a JSON patch
  bool operator==(const Patch&) const = default;
};

// In the order in which they apply.
std::vector<Patch> parse_patches(const KubeadmPatches& patches, Findings& findings) {
  std::vector<Patch> out;
  for (const std::string& text : patches.merge) {
    auto documents = api::parse_yaml_stream(text);
    if (!findings.check("kubeadmConfigPatches", documents)) continue;
    for (Value& body : *documents) {
      Patch patch{take_text(body, {"kind"}).value_or(""),
                  take_text(body, {"apiVersion"}).value_or("")};
      take(body, {"metadata"}, Value::Type::object);
      patch.body = std::move(body);
      if (patch.body.is_object()) {
        out.push_back(std::move(patch));
      } else {
        findings.refuse("kubeadmConfigPatches", "expected a mapping");
      }
    }
  }
  for (const JsonPatch& patch : patches.json) {
    auto operations = api::parse_yaml(patch.patch);
    if (operations && !operations->is_array()) operations = bad_request("expected a list");
    if (!findings.check("kubeadmConfigPatchesJSON6902", operations)) continue;
    out.push_back({patch.kind, (patch.group.empty() ? "" : patch.group + "/") + patch.version,
                   std::move(*operations)});
  }
  return out;
}

// Calls `change` with each list or mapping of extra arguments.
void for_each_arguments(Value& document, void (*change)(Value&)) {
  if (!document.is_object()) return;
  for (auto& [name, value] : document.mutable_members()) {
    if (name == "extraArgs" || name == "kubeletExtraArgs") {
      change(value);
    } else {
      for_each_arguments(value, change);
    }
  }
}

// Leaves a malformed list as it is, so that it is refused later.
void arguments_to_mapping(Value& arguments) {
  const auto has_name = [](const Value& item) { return item["name"].is_string(); };
  if (!arguments.is_array() || !std::ranges::all_of(arguments.items(), has_name)) return;
  Value mapping = Value::object();
  for (const Value& item : arguments.items()) mapping.set(item["name"].as_string(), item["value"]);
  arguments = std::move(mapping);
}

void arguments_to_list(Value& arguments) {
  if (!arguments.is_object()) return;
  Value list = Value::array();
  for (const auto& [name, value] : arguments.members())
    list.push_back(Value::object({{"name", name}, {"value", value}}));
  arguments = std::move(list);
}

Result<void> apply_patch(Value& document, Patch patch, std::string_view api_version) {
  if (patch.body.is_array()) {
    if (api_version == kBeta4) for_each_arguments(document, arguments_to_list);
    Result<void> applied = api::json_patch(document, patch.body);
    for_each_arguments(document, arguments_to_mapping);
    return applied;
  }
  for_each_arguments(patch.body, arguments_to_mapping);
  // Unlike other lists, this one is extended.
  if (const Value more = take(patch.body, {"apiServer", "certSANs"}, Value::Type::array);
      !more.empty()) {
    Value names = take(document, {"apiServer", "certSANs"}, Value::Type::array);
    for (const Value& name : more.items()) names.push_back(name);
    patch.body.member("apiServer").set("certSANs", std::move(names));
  }
  api::merge_patch(document, patch.body);
  return {};
}

std::string joined_pairs(const std::map<std::string, std::string>& pairs) {
  std::vector<std::string> parts;
  for (const auto& [key, value] : pairs) parts.push_back(key + "=" + value);
  return join(parts, ",");
}

Value with_arguments(const char* field, Value arguments) {
  return Value::object({{field, std::move(arguments)}});
}

Value cluster_configuration(const Config& config) {
  const Networking& networking = config.networking;
  Value api_server = with_arguments(
      "extraArgs", Value::object({{"runtime-config", joined_pairs(config.runtime_config)}}));
  api_server.set("certSANs", Value::array({"localhost", networking.api_server_address}));
  return Value::object(
      {{"apiServer", std::move(api_server)},
       {"controllerManager", with_arguments("extraArgs", Value::object())},
       {"scheduler", with_arguments("extraArgs", Value::object())},
       {"networking", Value::object({{"podSubnet", networking.pod_subnet},
                                     {"serviceSubnet", networking.service_subnet}})}});
}

Value node_configuration(const Node& node) {
  const Value arguments = Value::object({{"node-labels", joined_pairs(node.labels)}});
  return Value::object({{"nodeRegistration", with_arguments("kubeletExtraArgs", arguments)}});
}

class Patcher {
 public:
  Patcher(const Config& config, std::optional<api::Release> release, Findings& findings)
      : findings_(findings), of_cluster_(parse_patches(config.patches, findings)) {
    for (const Node& node : config.nodes)
      of_nodes_.push_back(parse_patches(node.patches, findings));
    // Without an image, the version depends on the release of kind that the file was written for.
    const bool is_old = release ? *release < kFirstWithBeta4 : names(kBeta3) && !names(kBeta4);
    kubeadm_version_ = is_old ? kBeta3 : kBeta4;
  }

  Value patched(Value document, std::string_view kind, std::size_t node) {
    for (const auto* patches : {&of_cluster_, &of_nodes_[node]}) {
      for (const Patch& patch : *patches) {
        if (patch.kind != kind || !has_version_of_document(patch)) continue;
        findings_.check(fmt::format("kubeadmConfigPatchesJSON6902 of {}", kind),
                        apply_patch(document, patch, kubeadm_version_));
      }
    }
    return document;
  }

  // kind skips these patches without a message.
  void report_unused() {
    const auto report = [&](const Patch& patch, bool suits_node) {
      if (suits_node && has_version_of_document(patch)) return;
      const char* cause = has_version_of_document(patch) ? "the node does not use that kind"
                                                         : "no document has that kind and version";
      findings_.warn(trim(fmt::format("the patch for {} {}", patch.kind, patch.api_version)),
                     fmt::format("{}, as in kind", cause));
    };
    for (const Patch& patch : of_cluster_) report(patch, true);
    for (const Patch& patch : of_nodes_[0]) report(patch, patch.kind != "JoinConfiguration");
    for (const std::vector<Patch>& patches : std::span(of_nodes_).subspan(1)) {
      for (const Patch& patch : patches) {
        const bool repeats_first = std::ranges::count(of_nodes_[0], patch) != 0;
        report(patch, patch.kind == "JoinConfiguration" ||
                          (repeats_first && patch.kind != "InitConfiguration"));
      }
    }
  }

 private:
  bool names(std::string_view version) const {
    const auto has = [&](const std::vector<Patch>& patches) {
      return std::ranges::count(patches, version, &Patch::api_version) != 0;
    };
    return has(of_cluster_) || std::ranges::any_of(of_nodes_, has);
  }

  bool has_version_of_document(const Patch& patch) const {
    const std::map<std::string_view, std::string_view> versions = {
        {"ClusterConfiguration", kubeadm_version_},
        {"InitConfiguration", kubeadm_version_},
        {"JoinConfiguration", kubeadm_version_},
        {"KubeletConfiguration", "kubelet.config.k8s.io/v1beta1"},
        {"KubeProxyConfiguration", "kubeproxy.config.k8s.io/v1alpha1"}};
    const auto found = versions.find(patch.kind);
    return found != versions.end() &&
           (patch.api_version.empty() || patch.api_version == found->second);
  }

  Findings& findings_;
  std::vector<Patch> of_cluster_;
  std::vector<std::vector<Patch>> of_nodes_;
  std::string_view kubeadm_version_;
};

}  // namespace

KubeadmDocuments patch_kubeadm_documents(const Config& config, std::optional<api::Release> release,
                                         Findings& findings) {
  Patcher patcher(config, release, findings);
  KubeadmDocuments out;
  out.cluster = patcher.patched(cluster_configuration(config), "ClusterConfiguration", 0);
  out.kubelet = patcher.patched(Value::object(), "KubeletConfiguration", 0);
  out.proxy = patcher.patched(Value::object({{"mode", config.networking.kube_proxy_mode}}),
                              "KubeProxyConfiguration", 0);
  for (std::size_t i = 0; i < config.nodes.size(); ++i) {
    out.nodes.push_back(patcher.patched(node_configuration(config.nodes[i]),
                                        i == 0 ? "InitConfiguration" : "JoinConfiguration", i));
  }
  patcher.report_unused();
  return out;
}

}  // namespace skiff::kind
