#include "burst.hpp"

#include "skiff/api/views/core.hpp"
#include "skiff/base/memory.hpp"

namespace skiff::controllers {

std::int64_t unscheduled_headroom(const api::Value& owner, std::span<const api::ObjectPtr> pods) {
  constexpr std::size_t kMaxPods = 10'000, kMaxBytes = 64U << 20U;
  // The scheduler and the controllers each keep their own data about a pod.
  const std::size_t bytes = std::min(kMaxBytes, MemoryMonitor::limit() / 32);
  const api::corev1::PodTemplateSpec pod_template(owner["spec"]["template"]);
  const std::size_t limit = std::clamp<std::size_t>(bytes / owner["spec"].footprint(), 1, kMaxPods);
  // Pods that name their node bypass the scheduler, and that node need not exist.
  const bool bypass = !pod_template.spec().node_name().empty();
  const auto waiting = std::ranges::count_if(pods, [&](const api::ObjectPtr& object) {
    const api::corev1::Pod pod(object->root());
    return pod.status().phase() == "Pending" && (bypass || pod.spec().node_name().empty());
  });
  return std::max<std::int64_t>(0, static_cast<std::int64_t>(limit) - waiting);
}

}  // namespace skiff::controllers
