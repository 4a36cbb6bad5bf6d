// Tracks a CRD's current definition for watches, which may outlive schema and webhook changes.
#pragma once

#include "skiff/controlplane/registry/catalog.hpp"

namespace skiff::registry {

class CurrentResource {
 public:
  CurrentResource(Catalog& catalog, const api::ResourcePtr& resource)
      : catalog_(catalog), initial_(resource), current_(resource) {}

  // Returns the current resource, or the last one if it is no longer served.
  const api::ResourcePtr& get() {
    if (!current_->custom || generation_ == catalog_.generation()) return current_;
    generation_ = catalog_.generation();
    if (auto found = catalog_.find(current_->group, current_->version, current_->plural))
      current_ = std::move(found);
    return current_;
  }

 private:
  Catalog& catalog_;
  api::ResourcePtr initial_;  // the watch's selection points into it
  api::ResourcePtr current_;
  std::uint64_t generation_ = 0;
};

}  // namespace skiff::registry
