// A pod count or weight for each domain of one topology key.
#pragma once

#include "skiff/controlplane/scheduler/snapshot.hpp"

namespace skiff::scheduler::plugins {

class DomainCounts {
 public:
  DomainCounts(const Snapshot& snapshot, const std::string& key)
      : topology_(snapshot.topology(key)), counts_(topology_->size()) {}

  const Topology& topology() const noexcept { return *topology_; }
  // Whether the node has the label. Pods on other nodes are not counted.
  bool covers(const NodeInfo& node) const { return topology_->domain_of(node) != Topology::kNone; }
  std::int64_t at(const NodeInfo& node) const {
    return covers(node) ? counts_[topology_->domain_of(node)] : 0;
  }
  std::int64_t total() const noexcept { return total_; }
  void add(const NodeInfo& node, std::int64_t amount) {
    if (!covers(node)) return;
    counts_[topology_->domain_of(node)] += amount;
    total_ += amount;
  }

 private:
  std::shared_ptr<const Topology> topology_;
  std::vector<std::int64_t> counts_;
  std::int64_t total_ = 0;
};

}  // namespace skiff::scheduler::plugins
