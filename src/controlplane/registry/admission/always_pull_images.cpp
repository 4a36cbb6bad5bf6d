// The AlwaysPullImages admission plugin: prevents pods from using a node's cached private image
// without credentials to pull it.
#include <set>

#include "admission/steps.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/views.hpp"

namespace skiff::registry::admission {
namespace {

namespace corev1 = api::corev1;

// Updates that add no images are exempt.
bool adds_images(const Value& pod, const Value* old) {
  if (!old) return true;
  std::set<std::string_view> known;
  for (const auto list : api::container_lists(corev1::Pod(*old).spec())) {
    for (const auto c : list) known.insert(c.image());
  }
  for (const auto list : api::container_lists(corev1::Pod(pod).spec())) {
    for (const auto c : list) {
      if (!known.contains(c.image())) return true;
    }
  }
  return false;
}

}  // namespace

Result<void> force_pull_policy_always(Call&, Value& pod, const Value* old) {
  if (!adds_images(pod, old)) return {};
  constexpr auto kAlways = corev1::PullPolicy::kAlways;
  const auto spec = api::edit<corev1::Pod>(pod).spec();
  for (const auto c : spec.containers().items()) c.set_image_pull_policy(kAlways);
  for (const auto c : spec.init_containers().items()) c.set_image_pull_policy(kAlways);
  for (const auto c : spec.ephemeral_containers().items()) c.set_image_pull_policy(kAlways);
  for (const auto volume : spec.volumes().items()) {
    if (volume.view().has_image()) volume.image().set_pull_policy(kAlways);
  }
  return {};
}

Result<void> check_pull_policies(const Call& call, const Value& pod, const Value* old) {
  if (!adds_images(pod, old)) return {};
  const auto reject = [&](const std::string& field, corev1::PullPolicy policy) {
    return forbid(
        call, pod,
        field + ": Unsupported value: \"" + policy.str() + "\": supported values: \"Always\"");
  };
  const auto spec = corev1::Pod(pod).spec();
  for (const auto& [list, containers] :
       {std::pair("containers", spec.containers()),
        std::pair("initContainers", spec.init_containers()),
        std::pair("ephemeralContainers", api::ephemeral_containers(spec))}) {
    for (std::size_t i = 0; i < containers.size(); ++i) {
      const auto policy = containers[i].image_pull_policy();
      if (policy == corev1::PullPolicy::kAlways) continue;
      return reject(fmt::format("spec.{}[{}].imagePullPolicy", list, i), policy);
    }
  }
  const auto volumes = spec.volumes();
  for (std::size_t i = 0; i < volumes.size(); ++i) {
    const auto image = volumes[i].image();
    if (!image.is_set() || image.pull_policy() == corev1::PullPolicy::kAlways) continue;
    return reject(fmt::format("spec.volumes[{}].image.pullPolicy", i), image.pull_policy());
  }
  return {};
}

}  // namespace skiff::registry::admission
