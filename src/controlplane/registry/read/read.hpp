// The read path: LIST, GET, WATCH and the scale subresource.
#pragma once

#include "core/core.hpp"

namespace skiff::registry {

// These two are only for built-in kinds.
Result<ItemPtr> read_one(const Core& core, const Target& target, const ListOptions& options);
Result<Listing> read_list(const Core& core, const Target& target, const ListOptions& options);

Result<std::unique_ptr<Watcher>> start_watch(Core& core, const Target& target,
                                             const ListOptions& options,
                                             store::Detail detail = store::Detail::whole);

// Read at any retained revision, from the log if it is no longer in memory.
Task<Result<ItemPtr>> read_one_at(const Core* core, Target target, ListOptions options);
Task<Result<Listing>> read_list_at(const Core* core, Target target, ListOptions options,
                                   store::Detail detail = store::Detail::whole);
// See Registry.
bool needs_catch_up(const Core& core, std::string_view resource_version);

// Parses a client's resourceVersion; "" is 0. Fails with bad_request if it is not a number.
Result<Revision> parse_revision(std::string_view text);

// The autoscaling/v1 Scale of a workload.
ItemPtr scale_of(const api::Resource& resource, const ItemPtr& item);
// The path of the replica count in the object behind a Scale. Empty if a CRD's version has none.
const std::vector<std::string>& replicas_path(const api::Resource& resource);
// Whether the object behind a Scale has a desired count, which a custom object may lack. Fails with
// internal if setting one would overwrite other content.
Result<bool> has_replicas(const api::Resource& resource, const ItemPtr& item);

}  // namespace skiff::registry
