// Pod phase and QoS class helpers.
#include "skiff/api/helpers/pod.hpp"

#include "skiff/api/pod_resources.hpp"

namespace skiff::api {

bool is_terminal_phase(std::string_view phase) { return phase == "Succeeded" || phase == "Failed"; }

bool is_pod_terminal(const Value& pod) {
  return is_terminal_phase(corev1::Pod(pod).status().phase());
}

bool is_sidecar(const Value& init_container) {
  return corev1::Container(init_container).restart_policy() ==
         corev1::ContainerRestartPolicy::kAlways;
}

std::string_view qos_class(const Value& pod) {
  bool any = false;
  bool guaranteed = true;
  const auto consider = [&](corev1::ResourceRequirements resources) {
    for (const std::string_view name : {"cpu", "memory"}) {
      const Quantity limit = read_quantity(resources.limits()[name]).value_or(Quantity());
      // An absent request defaults to the limit; an explicit zero does not.
      const Quantity request = read_quantity(resources.requests()[name]).value_or(limit);
      any = any || !limit.zero() || !request.zero();
      guaranteed = guaranteed && !limit.zero() && request == limit;
    }
  };
  const corev1::PodSpec spec = corev1::Pod(pod).spec();
  if (!spec.resources().requests().empty() || !spec.resources().limits().empty()) {
    consider(spec.resources());
  } else {
    for (const auto container : spec.containers()) consider(container.resources());
    for (const auto container : spec.init_containers()) consider(container.resources());
  }
  if (!any) return "BestEffort";
  return guaranteed ? "Guaranteed" : "Burstable";
}

}  // namespace skiff::api
