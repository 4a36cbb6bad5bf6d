#include "burst.hpp"

#include "skiff/api/views/core.hpp"
#include "skiff/base/memory.hpp"

namespace skiff::controllers {

bool counts_as_unscheduled(const api::Value& owner, const api::Object& pod) {
  const api::corev1::Pod view(pod.root());
  if (view.status().phase() != "Pending") return false;
  // Pods that name their node bypass the scheduler, and that node need not exist.
  const api::corev1::PodTemplateSpec pod_template(owner["spec"]["template"]);
  return view.spec().node_name().empty() || !pod_template.spec().node_name().empty();
}

std::int64_t unscheduled_headroom(const api::Value& owner, std::int64_t unscheduled) {
  constexpr std::size_t kMaxPods = 10'000, kMaxBytes = 64U << 20U;
  // The scheduler and the controllers each keep their own data about a pod.
  const std::size_t bytes = std::min(kMaxBytes, MemoryMonitor::limit() / 32);
  const std::size_t limit = std::clamp<std::size_t>(bytes / owner["spec"].footprint(), 1, kMaxPods);
  return std::max<std::int64_t>(0, static_cast<std::int64_t>(limit) - unscheduled);
}

}  // namespace skiff::controllers
