#include "spec/admission.hpp"

#include <fmt/format.h>

#include <tuple>

#include "skiff/api/helpers/scheduling.hpp"
#include "skiff/api/pod_security.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/security.hpp"

namespace skiff::kubelet {
namespace {

std::optional<Rejection> check_sysctl(corev1::Pod pod, const std::string& given,
                                      const std::vector<std::string>& unsafe) {
  const std::string name = sysctl_name(given);
  const auto forbidden = [&](const std::string& reason) {
    return Rejection{"SysctlForbidden", "forbidden sysctl: \"" + name + "\" " + reason};
  };
  const auto matches = [&](std::string_view pattern) {
    return pattern.ends_with('*') ? name.starts_with(pattern.substr(0, pattern.size() - 1))
                                  : name == pattern;
  };
  if (!api::pod_security::is_safe_sysctl(name) && std::ranges::none_of(unsafe, matches))
    return forbidden("not allowlisted");
  const bool network = name.starts_with("net.");
  if (network && pod.spec().host_network()) return forbidden("not allowed with host Net enabled");
  if (!network && pod.spec().host_ipc()) {
    return forbidden("not allowed with host IPC enabled");
  }
  return std::nullopt;
}

// Reject the pod instead of silently running it without the requested profile.
std::optional<Rejection> check_apparmor(corev1::Pod pod) {
  const auto spec = pod.spec();
  const auto pod_profile = spec.security_context().app_armor_profile().type();
  bool required = !pod_profile.empty() && pod_profile != corev1::AppArmorProfileType::kUnconfined;
  for (const auto list : api::container_lists(spec)) {
    for (const auto c : list) {
      const std::string profile = apparmor_of(pod, c);
      required = required || (!profile.empty() && profile != "unconfined");
    }
  }
  if (!required || sys::has_apparmor()) return std::nullopt;
  return Rejection{"AppArmor", "Cannot enforce AppArmor: AppArmor is not enabled on the host"};
}

}  // namespace

std::optional<Rejection> check_under_pressure(corev1::Pod pod,
                                              const std::set<std::string>& pressures) {
  if (pressures.empty() || is_critical_pod(pod)) return std::nullopt;
  const bool only_memory = pressures.size() == 1 && pressures.contains("MemoryPressure");
  if (only_memory &&
      (api::qos_class(pod) != "BestEffort" ||
       api::any_tolerates(pod.spec().tolerations().json(),
                          {"node.kubernetes.io/memory-pressure", "", "NoSchedule"}))) {
    return std::nullopt;
  }
  const std::string names = join(std::vector(pressures.begin(), pressures.end()), " ");
  return Rejection{"Evicted", "The node had condition: [" + names + "]. "};
}

std::string sysctl_name(std::string name) {
  const std::size_t first = name.find_first_of("./");
  if (first == std::string::npos || name[first] == '.') return name;
  for (char& c : name) {
    if (c == '.' || c == '/') c = c == '.' ? '/' : '.';
  }
  return name;
}

std::optional<Rejection> check_admission(corev1::Pod pod, bool supplemental_groups_policy,
                                         const std::vector<std::string>& unsafe_sysctls) {
  const auto spec = pod.spec();
  for (const auto s : spec.security_context().sysctls()) {
    if (auto rejection = check_sysctl(pod, s.name(), unsafe_sysctls)) return rejection;
  }
  // Despite the reason's name, this is about the pod's label. A nodeSelector is node affinity.
  constexpr std::string_view kOsLabel = "kubernetes.io/os";
  if (pod.labels().contains(kOsLabel) && pod.labels()[kOsLabel] != "linux") {
    return Rejection{
        "PodOSSelectorNodeLabelDoesNotMatch",
        "Failed to admit pod as the `kubernetes.io/os` label doesn't match node label"};
  }
  if (spec.os().name().is_set() && spec.os().name() != corev1::OSName::kLinux) {
    return Rejection{"PodOSNotSupported",
                     "Failed to admit pod as the OS field doesn't match node OS"};
  }
  if (!supplemental_groups_policy && spec.security_context().supplemental_groups_policy() ==
                                         corev1::SupplementalGroupsPolicy::kStrict) {
    return Rejection{"SupplementalGroupsPolicyNotSupported",
                     "SupplementalGroupsPolicy=Strict is not supported in this node"};
  }
  return check_apparmor(pod);
}

std::string apparmor_of(corev1::Pod pod, corev1::Container container) {
  const auto name_of = [](corev1::AppArmorProfile profile) -> std::string {
    const auto type = profile.type();
    if (type == corev1::AppArmorProfileType::kRuntimeDefault) return "runtime/default";
    if (type == corev1::AppArmorProfileType::kLocalhost)
      return "localhost/" + profile.localhost_profile();
    return "unconfined";
  };
  const auto container_profile = container.security_context().app_armor_profile();
  if (container_profile.is_set()) return name_of(container_profile);
  // Only static pods can have the annotation alone: the API server copies it to the field.
  const std::string key = "container.apparmor.security.beta.kubernetes.io/" + container.name();
  const auto& annotated = pod.annotations()[key];
  if (!annotated.empty()) return annotated;
  const auto pod_profile = pod.spec().security_context().app_armor_profile();
  return pod_profile.is_set() ? name_of(pod_profile) : "";
}

bool has_node_constraints(corev1::Pod pod) {
  const auto affinity = api::PodNodeAffinity::parse(pod.spec().json());
  return !affinity.node_selector.empty() || affinity.terms.required.has_value();
}

std::optional<Rejection> check_node_affinity(corev1::Pod pod, corev1::Node node) {
  if (api::PodNodeAffinity::parse(pod.spec().json()).allows(node.labels().json(), node.name())) {
    return std::nullopt;
  }
  return Rejection{
      "NodeAffinity",
      "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector"};
}

std::optional<Rejection> check_taints(corev1::Pod pod, corev1::Node node) {
  for (const corev1::Taint taint : node.spec().taints()) {
    if (taint.effect() != corev1::TaintEffect::kNoExecute) continue;
    if (api::any_tolerates(pod.spec().tolerations().json(), api::Taint::parse(taint.json())))
      continue;
    return Rejection{
        "TaintToleration",
        "Predicate TaintToleration failed: node(s) had taints that the pod didn't tolerate"};
  }
  return std::nullopt;
}

namespace {

bool may_preempt(corev1::Pod critical, corev1::Pod other) {
  return !is_critical_pod(other) ||
         (critical.spec().has_priority() && other.spec().has_priority() &&
          critical.spec().priority() > other.spec().priority());
}

// Lower is better: the squared shares of `missing` that would remain, then the pod's size.
auto preemption_rank(const Shortfall& missing, const PodPtr& pod) {
  double distance = 0;
  for (const auto& [name, left] : shortfall_without(missing, {pod})) {
    const double share = static_cast<double>(left) / static_cast<double>(missing.at(name));
    distance += share * share;
  }
  const ResourceAmounts requests = requests_of(*pod);
  return std::tuple(distance, requests.memory_bytes, requests.cpu_milli);
}

}  // namespace

Shortfall shortfall_without(Shortfall missing, const std::vector<PodPtr>& pods) {
  for (const PodPtr& pod : pods) {
    const ResourceAmounts requests = requests_of(*pod);
    for (auto& [name, amount] : missing) amount -= requests.of(name);
    std::erase_if(missing, [](const auto& entry) { return entry.second <= 0; });
  }
  return missing;
}

Result<std::vector<PodPtr>> choose_pods_to_preempt(corev1::Pod pod,
                                                   const std::vector<PodPtr>& running,
                                                   Shortfall missing) {
  std::vector<PodPtr> lower = running, chosen;
  std::erase_if(lower, [&](const PodPtr& other) { return !may_preempt(pod, *other); });
  std::string unmet;
  for (const auto& [name, amount] : shortfall_without(missing, lower)) {
    unmet += fmt::format("(res: {}, q: {}), ", name, amount);
  }
  if (!unmet.empty())
    return unavailable("no set of running pods found to reclaim resources: [" + unmet + "]");
  for (const std::string_view qos : {"guaranteed", "burstable", "besteffort"}) {
    std::vector<PodPtr> of_class;
    for (const PodPtr& other : std::exchange(lower, {})) {
      (qos_class_of(*other) == qos ? of_class : lower).push_back(other);
    }
    Shortfall share = shortfall_without(shortfall_without(missing, chosen), lower);
    while (!share.empty() && !of_class.empty()) {
      const auto best = std::ranges::min_element(
          of_class, {}, [&](const PodPtr& other) { return preemption_rank(share, other); });
      share = shortfall_without(share, {*best});
      chosen.push_back(*best);
      of_class.erase(best);
    }
  }
  return chosen;
}

}  // namespace skiff::kubelet
