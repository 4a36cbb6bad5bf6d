#include "spec/resources.hpp"

#include "common/node_usage.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubelet {
namespace {

constexpr std::int64_t kPeriodUs = 100'000;

std::int64_t milli_of(api::MapView<Value> quantities, const char* name) {
  const auto q = api::Quantity::parse(quantities[name].as_string());
  return q ? q->milli_value() : 0;
}

std::int64_t bytes_of(api::MapView<Value> quantities, const char* name) {
  const auto q = api::Quantity::parse(quantities[name].as_string());
  return q ? q->value() : 0;
}

std::int64_t cpu_quota_of(std::int64_t milli) {
  // The kernel refuses quotas under 1 ms.
  return milli > 0 ? std::max<std::int64_t>(1000, milli * kPeriodUs / 1000) : 0;
}

// Upstream's rule: the larger its memory request, the later a burstable container is killed.
std::int64_t oom_score_of(const std::string& qos, std::int64_t request_bytes) {
  if (qos == "guaranteed") return -997;
  if (qos == "besteffort") return 1000;
  const std::int64_t capacity = physical_memory_bytes();
  const std::int64_t score = 1000 - 1000 * request_bytes / std::max<std::int64_t>(1, capacity);
  return std::clamp<std::int64_t>(score, 3, 999);
}

ResourceAmounts cpu_and_memory(api::ResourceList amounts) {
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
std::int64_t oom_memory_request(corev1::Pod pod, corev1::Container container) {
  const auto spec = pod.spec();
  const auto requested = [](auto by) { return bytes_of(by.resources().requests(), "memory"); };
  std::int64_t request = requested(container);
  if (spec.containers().empty()) return request;
  if (is_sidecar(container)) {
    std::int64_t smallest = INT64_MAX;
    for (const auto c : spec.containers()) smallest = std::min(smallest, requested(c));
    request = std::max(request, smallest);
  }
  if (requested(spec) == 0) return request;
  const std::int64_t unclaimed = std::max<std::int64_t>(
      0, requested(spec) - api::container_requests(spec.json())["memory"].value());
  return request + unclaimed / (std::ssize(spec.containers()) + std::ssize(spec.init_containers()));
}

// Zero means no limit.
bool has_limit(api::MapView<Value> limits, const char* resource) {
  return bytes_of(limits, resource) != 0;  // rounded up
}

// Whether the pod, or else each of its containers, has a limit.
bool is_limited(corev1::PodSpec spec, const char* resource) {
  if (has_limit(spec.resources().limits(), resource)) return true;
  for (const auto list : {spec.containers(), spec.init_containers()}) {
    for (const auto c : list) {
      if (!has_limit(c.resources().limits(), resource)) return false;
    }
  }
  return true;
}

}  // namespace

std::uint64_t cpu_shares_of(std::int64_t milli) {
  return static_cast<std::uint64_t>(std::clamp<std::int64_t>(milli * 1024 / 1000, 2, 262144));
}

runtime::Resources container_limits(corev1::Pod pod, corev1::Container container) {
  const auto requests = container.resources().requests();
  const auto limits = container.resources().limits();
  const auto pod_limits = pod.spec().resources().limits();
  runtime::Resources r;
  const std::int64_t cpu_limit = milli_of(has_limit(limits, "cpu") ? limits : pod_limits, "cpu");
  // With the minimum weight, a container that relies on the pod's resources would starve.
  r.cpu_shares = cpu_shares_of(requests.contains("cpu") ? milli_of(requests, "cpu") : cpu_limit);
  r.cpu_quota_us = cpu_quota_of(cpu_limit);
  r.cpu_period_us = kPeriodUs;
  r.memory_limit_bytes = bytes_of(has_limit(limits, "memory") ? limits : pod_limits, "memory");
  add_huge_pages(api::amounts_of(pod_limits.json()), r);
  add_huge_pages(api::amounts_of(limits.json()), r);
  return r;
}

runtime::Resources container_resources(corev1::Pod pod, corev1::Container container) {
  runtime::Resources r = container_limits(pod, container);
  const bool critical = pod.spec().priority_class_name() == "system-node-critical";
  r.oom_score_adj =
      oom_score_of(critical ? "guaranteed" : qos_class_of(pod), oom_memory_request(pod, container));
  return r;
}

runtime::Resources pod_resources(corev1::Pod pod) {
  ResourceAmounts limits = cpu_and_memory(api::pod_limits(pod.json(), {.use_status = false}));
  if (!is_limited(pod.spec(), "cpu")) limits.cpu_milli = 0;
  if (!is_limited(pod.spec(), "memory")) limits.memory_bytes = 0;
  runtime::Resources r;
  add_huge_pages(api::pod_limits(pod.json()), r);
  // A best-effort pod has the minimum, whatever its overhead.
  r.cpu_shares = cpu_shares_of(qos_class_of(pod) == "besteffort" ? 0 : requests_of(pod).cpu_milli);
  r.cpu_quota_us = cpu_quota_of(limits.cpu_milli);
  r.memory_limit_bytes = limits.memory_bytes;
  return r;
}

std::int64_t ResourceAmounts::of(const std::string& resource) const {
  if (resource == "pods") return 1;
  if (resource == "cpu") return cpu_milli;
  if (resource == "memory") return memory_bytes;
  return others.contains(resource) ? others.at(resource) : 0;
}

ResourceAmounts requests_of(corev1::Pod pod) {
  const api::ResourceList requests = api::pod_requests(pod.json(), {.use_status = false});
  ResourceAmounts out = cpu_and_memory(requests);
  for (const auto& [name, amount] : requests) {
    if (name != "cpu" && name != "memory") out.others[name] = amount.value();
  }
  for (const auto mapping : pod.status().extended_resource_claim_status().request_mappings()) {
    out.others.erase(mapping.resource_name());
  }
  return out;
}

std::string qos_class_of(corev1::Pod pod) { return lower(api::qos_class(pod)); }

}  // namespace skiff::kubelet
