// Tracks a CRD's current definition for watches, which outlive schema and webhook changes.
#pragma once

#include "skiff/registry/catalog.hpp"

namespace skiff::registry {

class CurrentKind {
 public:
  CurrentKind(Catalog& catalog, const api::ResourcePtr& kind)
      : catalog_(catalog), first_(kind), now_(kind) {}

  // Returns the current resource, or the last one if it is no longer served.
  const api::ResourcePtr& get() {
    if (!now_->custom || generation_ == catalog_.generation()) return now_;
    generation_ = catalog_.generation();
    if (auto found = catalog_.find(now_->group, now_->version, now_->plural))
      now_ = std::move(found);
    return now_;
  }

 private:
  Catalog& catalog_;
  api::ResourcePtr first_;  // the watch's selection points into it
  api::ResourcePtr now_;
  std::uint64_t generation_ = 0;
};

}  // namespace skiff::registry
