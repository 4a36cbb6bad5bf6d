// Measures the time from a change of a pod or Service until this node's rules reflect it
// (upstream: kubeproxy_network_programming_duration_seconds).
#pragma once

#include <vector>

#include "skiff/api/views/discovery.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::proxy {

// Records nothing if env.metrics is null.
class ProgrammingLatency {
 public:
  explicit ProgrammingLatency(Env env);

  // `before` is not set for a new EndpointSlice.
  void slice_changed(api::discoveryv1::EndpointSlice before, api::discoveryv1::EndpointSlice now);
  // The sync includes all changes so far. If it fails, they count toward the next one.
  void sync_started() noexcept { syncing_ = triggers_.size(); }
  void sync_succeeded();

 private:
  Env env_;
  WallTime started_;
  metrics::Histogram* seconds_ = nullptr;
  std::vector<WallTime> triggers_;
  std::size_t syncing_ = 0;  // the number of leading triggers that the current sync includes
};

}  // namespace skiff::proxy
