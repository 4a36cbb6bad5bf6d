// Converts a pod's requests and limits to cgroup settings and node allocations.
#pragma once

#include "pod/pod.hpp"
#include "skiff/runtime/runtime.hpp"

namespace skiff::kubelet {

// A container without its own limit inherits the pod-level limit (KEP-2837).
runtime::Resources container_resources(const Value& pod, const Value& container);
// The pod cgroup's settings. It is limited by pod-level limits, or else only if every container has
// limits.
runtime::Resources pod_resources(const Value& pod);

struct Amounts {
  std::int64_t cpu_milli = 0;
  std::int64_t memory_bytes = 0;
  bool operator==(const Amounts&) const = default;
};

// The pod's peak requests including overhead, as the scheduler counts them.
Amounts requests_of(const Value& pod);

}  // namespace skiff::kubelet
