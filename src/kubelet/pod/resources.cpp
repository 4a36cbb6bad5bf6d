#include "pod/resources.hpp"

#include <unistd.h>

#include "skiff/api/pod_resources.hpp"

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

Amounts cpu_and_memory(const Value& quantities) {
  return {milli_of(quantities, "cpu"), bytes_of(quantities, "memory")};
}

Amounts operator+(const Amounts& a, const Amounts& b) {
  return {a.cpu_milli + b.cpu_milli, a.memory_bytes + b.memory_bytes};
}

Amounts larger(const Amounts& a, const Amounts& b) {
  return {std::max(a.cpu_milli, b.cpu_milli), std::max(a.memory_bytes, b.memory_bytes)};
}

// The sum over what runs at the same time, at the moment when it is largest: sidecars start among
// the init containers and stay (KEP-753).
Amounts peak(const Value& pod, const char* kind) {
  Amounts running, sidecars, starting;
  for (const Value& c : pod["spec"]["containers"].items()) {
    running = running + cpu_and_memory(c["resources"][kind]);
  }
  for (const Value& c : pod["spec"]["initContainers"].items()) {
    const Amounts own = cpu_and_memory(c["resources"][kind]);
    if (is_sidecar(c)) sidecars = sidecars + own;
    starting = larger(starting, is_sidecar(c) ? sidecars : sidecars + own);
  }
  return larger(running + sidecars, starting);
}

void add_huge_pages(const api::Amounts& limits, runtime::Resources& to) {
  constexpr std::string_view kPrefix = "hugepages-";
  for (const auto& [name, amount] : limits) {
    if (name.starts_with(kPrefix)) to.huge_pages[name.substr(kPrefix.size())] = amount.to_string();
  }
}

// What protects a container when memory runs out. A sidecar does not go before all whom it serves,
// and what the pod asks for beyond its containers is shared among them.
std::int64_t protecting_request(const Value& pod, const Value& container) {
  const Value& spec = pod["spec"];
  const auto asked = [](const Value& by) {
    return bytes_of(by["resources"]["requests"], "memory");
  };
  const auto served = spec["containers"].items();
  std::int64_t own = asked(container);
  if (served.empty()) return own;
  if (is_sidecar(container))
    own = std::max(own, asked(*std::ranges::min_element(served, {}, asked)));
  const std::int64_t beyond =
      std::max<std::int64_t>(0, asked(spec) - peak(pod, "requests").memory_bytes);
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
  r.cpu_shares = shares_of(milli_of(requests, "cpu"));
  r.cpu_quota_us = quota_of(milli_of(limits.has("cpu") ? limits : of_pod, "cpu"));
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
  const Value& own = pod["spec"]["resources"];
  Amounts limits = peak(pod, "limits");
  if (!all_limited(pod, "cpu")) limits.cpu_milli = 0;
  if (!all_limited(pod, "memory")) limits.memory_bytes = 0;
  if (own["limits"].has("cpu")) limits.cpu_milli = milli_of(own["limits"], "cpu");
  if (own["limits"].has("memory")) limits.memory_bytes = bytes_of(own["limits"], "memory");
  const Amounts overhead = cpu_and_memory(pod["spec"]["overhead"]);
  if (limits.cpu_milli > 0) limits.cpu_milli += overhead.cpu_milli;
  if (limits.memory_bytes > 0) limits.memory_bytes += overhead.memory_bytes;
  runtime::Resources r;
  add_huge_pages(api::pod_limits(pod), r);
  r.cpu_shares = shares_of(requests_of(pod).cpu_milli);
  r.cpu_quota_us = quota_of(limits.cpu_milli);
  r.memory_limit_bytes = limits.memory_bytes;
  return r;
}

Amounts requests_of(const Value& pod) {
  const Value& own = pod["spec"]["resources"]["requests"];
  Amounts out = peak(pod, "requests");
  if (own.has("cpu")) out.cpu_milli = milli_of(own, "cpu");
  if (own.has("memory")) out.memory_bytes = bytes_of(own, "memory");
  return out + cpu_and_memory(pod["spec"]["overhead"]);
}

namespace {

// Upstream counts what is above zero only.
struct Promises {
  bool any = false;
  bool guaranteed = true;
  void look_at(const Value& resources) {
    for (const char* name : {"cpu", "memory"}) {
      const std::int64_t limit = milli_of(resources["limits"], name);
      const std::int64_t request = milli_of(resources["requests"], name);
      any = any || limit > 0 || request > 0;
      guaranteed = guaranteed && limit > 0 && (request == 0 || request == limit);
    }
  }
  std::string qos() const {
    if (!any) return "besteffort";
    return guaranteed ? "guaranteed" : "burstable";
  }
};

}  // namespace

std::string qos_class_of(const Value& pod) {
  Promises promises;
  // KEP-2837: what is said of the whole pod decides.
  const Value& of_pod = pod["spec"]["resources"];
  if (!of_pod["requests"].empty() || !of_pod["limits"].empty()) {
    promises.look_at(of_pod);
    return promises.qos();
  }
  for (const char* list : {"containers", "initContainers"}) {
    for (const Value& c : pod["spec"][list].items()) promises.look_at(c["resources"]);
  }
  return promises.qos();
}

}  // namespace skiff::kubelet
