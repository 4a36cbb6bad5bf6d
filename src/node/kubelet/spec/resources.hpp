// Converts a pod's requests and limits to cgroup settings and node allocations.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "common/pod.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet {

// Millicores on cgroup v1's scale.
std::uint64_t cpu_shares_of(std::int64_t milli);
// A container without its own limit inherits the pod-level limit (KEP-2837).
runtime::Resources container_limits(corev1::Pod pod, corev1::Container container);
// The same with its OOM score, which depends on all containers.
runtime::Resources container_resources(corev1::Pod pod, corev1::Container container);
// The pod cgroup's settings. It is limited by pod-level limits, or else only if every container has
// limits.
runtime::Resources pod_resources(corev1::Pod pod);

struct ResourceAmounts {
  std::int64_t cpu_milli = 0;
  std::int64_t memory_bytes = 0;
  // Ephemeral storage and huge pages in bytes, and extended resources that DRA does not provide.
  std::map<std::string, std::int64_t> others;
  bool operator==(const ResourceAmounts&) const = default;
  // The amount of any resource, in the units above; 1 for "pods".
  std::int64_t of(const std::string& resource) const;
};

// The pod's peak requests including overhead, as the scheduler counts them.
ResourceAmounts requests_of(corev1::Pod pod);

// The QoS class as the runtime spells it: guaranteed, burstable or besteffort.
std::string qos_class_of(corev1::Pod pod);

using Requirements = api::Document<corev1::ResourceRequirements>;

// The parts of a pod's spec that an in-place resize can change.
struct PodRequirements {
  std::optional<Requirements> pod;                 // pod-level resources (KEP-2837)
  std::map<std::string, Requirements> containers;  // by name
  bool operator==(const PodRequirements&) const = default;
};

}  // namespace skiff::kubelet
