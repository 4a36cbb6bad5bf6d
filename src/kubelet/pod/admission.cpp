#include "pod/admission.hpp"

#include <algorithm>

#include "skiff/api/helpers/scheduling.hpp"
#include "skiff/api/pod_security.hpp"
#include "skiff/linux/security.hpp"

namespace skiff::kubelet {
namespace {

std::optional<Rejection> check_sysctl(const Value& pod, const std::string& given) {
  const std::string name = sysctl_name(given);
  const auto forbidden = [&](const std::string& reason) {
    return Rejection{"SysctlForbidden", "forbidden sysctl: \"" + name + "\" " + reason};
  };
  if (!api::pod_security::is_safe_sysctl(name)) return forbidden("not allowlisted");
  const bool network = name.starts_with("net.");
  if (network && is_host_network(pod)) return forbidden("not allowed with host net enabled");
  if (!network && pod["spec"]["hostIPC"].as_bool()) {
    return forbidden("not allowed with host ipc enabled");
  }
  return std::nullopt;
}

// A profile that is asked for and not there would be a promise broken in silence.
std::optional<Rejection> check_apparmor(const Value& pod) {
  const Value& spec = pod["spec"];
  const std::string& of_pod = spec["securityContext"]["appArmorProfile"]["type"].as_string();
  bool wanted = !of_pod.empty() && of_pod != "Unconfined";
  for (const char* list : {"initContainers", "containers", "ephemeralContainers"}) {
    for (const Value& c : spec[list].items()) {
      const std::string profile = apparmor_of(pod, c);
      wanted = wanted || (!profile.empty() && profile != "unconfined");
    }
  }
  if (!wanted || sys::has_apparmor()) return std::nullopt;
  return Rejection{"AppArmor", "Cannot enforce AppArmor: AppArmor is not enabled on the host"};
}

}  // namespace

std::optional<Rejection> check_under_pressure(const Value& pod,
                                              const std::set<std::string>& pressures) {
  constexpr std::int64_t kCritical = 2'000'000'000;  // system-cluster-critical and above
  if (pressures.empty() || pod["spec"]["priority"].as_int() >= kCritical) return std::nullopt;
  const bool only_memory = pressures.size() == 1 && pressures.contains("MemoryPressure");
  if (only_memory &&
      (qos_class_of(pod) != "besteffort" ||
       api::any_tolerates(pod["spec"]["tolerations"],
                          {"node.kubernetes.io/memory-pressure", "", "NoSchedule"}))) {
    return std::nullopt;
  }
  std::string names;
  for (const std::string& p : pressures) names += (names.empty() ? "" : " ") + p;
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

std::optional<Rejection> check_admission(const Value& pod) {
  const Value& spec = pod["spec"];
  const Value& os_label = spec["nodeSelector"]["kubernetes.io/os"];
  if (os_label.is_string() && os_label.as_string() != "linux") {
    return Rejection{
        "PodOSSelectorNodeLabelDoesNotMatch",
        "Failed to admit pod as the `kubernetes.io/os` label doesn't match node label"};
  }
  if (spec["os"]["name"].as_string_or("linux") != "linux") {
    return Rejection{"PodOSNotSupported",
                     "Failed to admit pod as the OS field doesn't match node OS"};
  }
  for (const Value& s : spec["securityContext"]["sysctls"].items()) {
    if (auto no = check_sysctl(pod, s["name"].as_string())) return no;
  }
  return check_apparmor(pod);
}

std::string apparmor_of(const Value& pod, const Value& container) {
  const auto name_of = [](const Value& profile) -> std::string {
    const std::string& type = profile["type"].as_string();
    if (type == "RuntimeDefault") return "runtime/default";
    if (type == "Localhost") return "localhost/" + profile["localhostProfile"].as_string();
    return "unconfined";
  };
  const Value& own = container["securityContext"]["appArmorProfile"];
  if (own.is_object()) return name_of(own);
  // Only static pods still have it there alone: the API server makes fields of it.
  const std::string key =
      "container.apparmor.security.beta.kubernetes.io/" + container["name"].as_string();
  const std::string& old = pod["metadata"]["annotations"][key].as_string();
  if (!old.empty()) return old;
  const Value& of_pod = pod["spec"]["securityContext"]["appArmorProfile"];
  return of_pod.is_object() ? name_of(of_pod) : "";
}

bool has_node_constraints(const Value& pod) {
  const auto affinity = api::PodNodeAffinity::parse(pod["spec"]);
  return !affinity.node_selector.empty() || affinity.terms.required.has_value();
}

std::optional<Rejection> check_node_affinity(const Value& pod, const api::Object& node) {
  if (api::PodNodeAffinity::parse(pod["spec"]).allows(node.labels(), node.name())) {
    return std::nullopt;
  }
  return Rejection{
      "NodeAffinity",
      "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector"};
}

}  // namespace skiff::kubelet
