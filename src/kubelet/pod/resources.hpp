// Converts a pod's requests and limits to cgroup settings and node allocations.
#pragma once

#include "pod/pod.hpp"
#include "skiff/runtime/runtime.hpp"

namespace skiff::kubelet {

// A limit that a container does not have itself is the pod's (KEP-2837).
runtime::Resources container_resources(const Value& pod, const Value& container);
// The pod's own group: limited by the pod's limits, else only when every container is.
runtime::Resources pod_resources(const Value& pod);

struct Amounts {
  std::int64_t cpu_milli = 0;
  std::int64_t memory_bytes = 0;
  bool operator==(const Amounts&) const = default;
};

// What the pod asks for at its worst moment, overhead included: what the scheduler counts, too.
Amounts requests_of(const Value& pod);

}  // namespace skiff::kubelet
