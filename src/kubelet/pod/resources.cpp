#include "pod/resources.hpp"

#include <unistd.h>

#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/base/text.hpp"

namespace skiff::kubelet {
namespace {

constexpr std::int64_t kPeriodUs = 100'000;

std::int64_t milli_of(const Value& quantities, const char* name) {
  const auto q = api::Quantity::parse(quantities[name].as_string());
  return q ? q->milli_value() : 0;
}

std::int64_t bytes_of(const Value& quantities, const char* name) {
  const auto q = api::Quantity::parse(quantities[name].as_string());
  return q ? q->value() : 0;
}

std::uint64_t shares_of(std::int64_t milli) {
  return static_cast<std::uint64_t>(std::clamp<std::int64_t>(milli * 1024 / 1000, 2, 262144));
}

std::int64_t quota_of(std::int64_t milli) {
  // The kernel refuses quotas under 1 ms.
  return milli > 0 ? std::max<std::int64_t>(1000, milli * kPeriodUs / 1000) : 0;
}

// Upstream's rule: the less of its memory request a pod uses, the later it is killed.
std::int64_t oom_score_of(const std::string& qos, std::int64_t request_bytes) {
  if (qos == "guaranteed") return -997;
  if (qos == "besteffort") return 1000;
  const std::int64_t capacity =
      static_cast<std::int64_t>(::sysconf(_SC_PHYS_PAGES)) * ::sysconf(_SC_PAGESIZE);
  const std::int64_t score = 1000 - 1000 * request_bytes / std::max<std::int64_t>(1, capacity);
  return std::clamp<std::int64_t>(score, 3, 999);
}

Amounts cpu_and_memory(api::ResourceList amounts) {
  return {amounts["cpu"].milli_value(), amounts["memory"].value()};
}

void add_huge_pages(const api::ResourceList& limits, runtime::Resources& to) {
  constexpr std::string_view kPrefix = "hugepages-";
  for (const auto& [name, amount] : limits) {
    if (name.starts_with(kPrefix)) to.huge_pages[name.substr(kPrefix.size())] = amount.to_string();
  }
}

// The memory request that determines the OOM score. A sidecar is not killed before all the
// containers it serves, and pod-level requests beyond the containers' sum are shared among them.
std::int64_t protecting_request(const Value& pod, const Value& container) {
  const Value& spec = pod["spec"];
  const auto requested = [](const Value& by) {
    return bytes_of(by["resources"]["requests"], "memory");
  };
  const auto served = spec["containers"].items();
  std::int64_t own = requested(container);
  if (served.empty()) return own;
  if (is_sidecar(container))
    own = std::max(own, requested(*std::ranges::min_element(served, {}, requested)));
  const std::int64_t beyond =
      std::max<std::int64_t>(0, requested(spec) - api::container_requests(spec)["memory"].value());
  return own + beyond / (std::ssize(served) + std::ssize(spec["initContainers"].items()));
}

bool all_limited(const Value& pod, const char* resource) {
  for (const char* list : {"containers", "initContainers"}) {
    for (const Value& c : pod["spec"][list].items()) {
      if (!c["resources"]["limits"].has(resource)) return false;
    }
  }
  return true;
}

}  // namespace

runtime::Resources container_resources(const Value& pod, const Value& container) {
  const Value& requests = container["resources"]["requests"];
  const Value& limits = container["resources"]["limits"];
  const Value& of_pod = pod["spec"]["resources"]["limits"];
  runtime::Resources r;
  const std::int64_t cpu_limit = milli_of(limits.has("cpu") ? limits : of_pod, "cpu");
  // With the minimum weight, a container that relies on the pod's resources would starve.
  r.cpu_shares = shares_of(requests.has("cpu") ? milli_of(requests, "cpu") : cpu_limit);
  r.cpu_quota_us = quota_of(cpu_limit);
  r.cpu_period_us = kPeriodUs;
  r.memory_limit_bytes = bytes_of(limits.has("memory") ? limits : of_pod, "memory");
  const bool critical = pod["spec"]["priorityClassName"].as_string() == "system-node-critical";
  r.oom_score_adj =
      oom_score_of(critical ? "guaranteed" : qos_class_of(pod), protecting_request(pod, container));
  add_huge_pages(api::amounts_of(of_pod), r);
  add_huge_pages(api::amounts_of(limits), r);
  return r;
}

runtime::Resources pod_resources(const Value& pod) {
  const Value& own = pod["spec"]["resources"]["limits"];
  Amounts limits = cpu_and_memory(api::pod_limits(pod, {.use_status = false}));
  if (!own.has("cpu") && !all_limited(pod, "cpu")) limits.cpu_milli = 0;
  if (!own.has("memory") && !all_limited(pod, "memory")) limits.memory_bytes = 0;
  runtime::Resources r;
  add_huge_pages(api::pod_limits(pod), r);
  r.cpu_shares = shares_of(requests_of(pod).cpu_milli);
  r.cpu_quota_us = quota_of(limits.cpu_milli);
  r.memory_limit_bytes = limits.memory_bytes;
  return r;
}

Amounts requests_of(const Value& pod) {
  return cpu_and_memory(api::pod_requests(pod, {.use_status = false}));
}

std::string qos_class_of(const Value& pod) { return lower(api::qos_class(pod)); }

}  // namespace skiff::kubelet
