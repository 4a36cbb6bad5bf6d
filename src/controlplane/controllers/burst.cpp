#include "burst.hpp"

#include <algorithm>

#include "skiff/lib/base/memory_policy.hpp"

namespace skiff::controllers {

bool counts_as_unscheduled(api::corev1::PodTemplateSpec pod_template, api::corev1::Pod pod) {
  if (pod.status().phase() != "Pending") return false;
  // Pods that name their node bypass the scheduler, and that node need not exist.
  return pod.spec().node_name().empty() || !pod_template.spec().node_name().empty();
}

std::int64_t unscheduled_headroom(api::View spec, std::int64_t unscheduled) {
  constexpr std::size_t kMaxPods = 10'000;
  // The scheduler and the controllers each keep their own data about a pod.
  const std::size_t bytes = memory_share(Use::unscheduled_pods);
  const std::size_t limit = std::clamp<std::size_t>(bytes / spec.json().footprint(), 1, kMaxPods);
  return std::max<std::int64_t>(0, static_cast<std::int64_t>(limit) - unscheduled);
}

}  // namespace skiff::controllers
