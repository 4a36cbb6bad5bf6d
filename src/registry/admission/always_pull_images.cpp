// The AlwaysPullImages admission plugin: prevents pods from using a node's cached private image
// without credentials to pull it.
#include <set>

#include "errors.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::admission {
namespace {

constexpr const char* kLists[] = {"containers", "initContainers", "ephemeralContainers"};

// Running pods may go on with what they have.
bool adds_images(const Value& pod, const Value* old) {
  if (!old) return true;
  std::set<std::string_view> known;
  for (const char* list : kLists) {
    for (const Value& c : (*old)["spec"][list].items()) known.insert(c["image"].as_string());
  }
  for (const char* list : kLists) {
    for (const Value& c : pod["spec"][list].items()) {
      if (!known.contains(c["image"].as_string())) return true;
    }
  }
  return false;
}

}  // namespace

void pull_always(Value& pod, const Value* old) {
  if (!adds_images(pod, old)) return;
  Value& spec = pod.member("spec");
  for (const char* list : kLists) {
    Value* containers = spec.find(list);
    if (!containers) continue;
    for (Value& c : containers->mutable_items()) c.set("imagePullPolicy", "Always");
  }
  Value* volumes = spec.find("volumes");
  if (!volumes) return;
  for (Value& v : volumes->mutable_items()) {
    if (Value* image = v.find("image")) image->set("pullPolicy", "Always");
  }
}

Result<void> check_pull_policies(const Call& call, const Value& pod, const Value* old) {
  if (!adds_images(pod, old)) return {};
  const auto refuse = [&](const std::string& field, const Value& policy) {
    return errors::forbidden(call.resource, pod["metadata"]["name"].as_string(),
                             field + ": Unsupported value: \"" + policy.as_string() +
                                 "\": supported values: \"Always\"");
  };
  for (const char* list : kLists) {
    const auto containers = pod["spec"][list].items();
    for (std::size_t i = 0; i < containers.size(); ++i) {
      const Value& policy = containers[i]["imagePullPolicy"];
      if (policy.as_string() == "Always") continue;
      return refuse("spec." + std::string(list) + '[' + std::to_string(i) + "].imagePullPolicy",
                    policy);
    }
  }
  const auto volumes = pod["spec"]["volumes"].items();
  for (std::size_t i = 0; i < volumes.size(); ++i) {
    const Value& image = volumes[i]["image"];
    if (image.is_null() || image["pullPolicy"].as_string() == "Always") continue;
    return refuse("spec.volumes[" + std::to_string(i) + "].image.pullPolicy", image["pullPolicy"]);
  }
  return {};
}

}  // namespace skiff::registry::admission
