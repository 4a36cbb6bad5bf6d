#include "pod_index.hpp"

namespace skiff::controllers {
namespace {

using Requirement = api::LabelSelector::Requirement;

std::string label_key(std::string_view ns, std::string_view name, std::string_view value) {
  return fmt::format("{} {}={}", ns, name, value);
}

// The keys of which a matching pod has one. Empty if the operator does not name them, or if there
// are many, since each repeats the label's name.
std::vector<std::string> required_keys(const std::string& ns, const Requirement& requirement) {
  constexpr std::size_t kMaxKeys = 64;
  std::vector<std::string> keys;
  if (requirement.op != api::LabelSelector::Operator::in || requirement.values.size() > kMaxKeys)
    return keys;
  for (const std::string& value : requirement.values) {
    keys.push_back(label_key(ns, requirement.key, value));
  }
  std::ranges::sort(keys);
  keys.erase(std::unique(keys.begin(), keys.end()), keys.end());
  return keys;
}

}  // namespace

void index_by_node(PodInformer pods) {
  pods.add_index(kPodsByNode, [](corev1::Pod pod) {
    const auto& node = pod.spec().node_name();
    return node.empty() ? std::vector<std::string>() : std::vector<std::string>{node};
  });
}

std::vector<std::string> label_keys(std::string_view ns, api::MapView<std::string> labels) {
  std::vector<std::string> keys;
  for (const auto [name, value] : labels) {
    keys.push_back(label_key(ns, name, value));
  }
  return keys;
}

void index_by_label(PodInformer pods) {
  pods.add_index(kByLabel, [](corev1::Pod pod) { return label_keys(pod.ns(), pod.labels()); });
}

std::vector<PodPtr> pod_candidates(PodInformer pods, const std::string& ns,
                                   const api::LabelSelector& selector) {
  if (selector.selects_nothing()) return {};
  std::vector<std::string> rarest;
  std::size_t fewest = SIZE_MAX;
  for (const Requirement& requirement : selector.requirements()) {
    std::vector<std::string> keys = required_keys(ns, requirement);
    std::size_t count = 0;
    for (const std::string& key : keys) count += pods.count_by_index(kByLabel, key);
    if (keys.empty() || count >= fewest) continue;
    fewest = count;
    rarest = std::move(keys);
  }
  if (rarest.empty()) return pods.in_namespace(ns);
  std::vector<PodPtr> out;
  for (const std::string& key : rarest) {
    std::ranges::move(pods.by_index(kByLabel, key), std::back_inserter(out));
  }
  return out;
}

std::vector<std::string> selector_keys(const std::string& ns, const api::LabelSelector& selector) {
  if (selector.selects_nothing()) return {};
  for (const Requirement& requirement : selector.requirements()) {
    std::vector<std::string> keys = required_keys(ns, requirement);
    if (!keys.empty()) return keys;
  }
  return {ns};
}

std::vector<std::string> selector_lookup_keys(api::ObjectView object) {
  std::vector<std::string> keys = label_keys(object.ns(), object.labels());
  keys.push_back(object.ns());
  return keys;
}

}  // namespace skiff::controllers
