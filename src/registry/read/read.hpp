// The read path: LIST, GET, WATCH and the scale subresource.
#pragma once

#include "core/core.hpp"
#include "skiff/registry/stored_items.hpp"

namespace skiff::registry {

Result<ItemPtr> read_one(const Core& core, const Target& target, const ListOptions& options);
Result<Listing> read_list(const Core& core, const Target& target, const ListOptions& options);
Result<std::unique_ptr<Watcher>> start_watch(Core& core, const Target& target,
                                             const ListOptions& options);

// At any revision that is retained: through the log's history where memory does not reach.
Task<Result<ItemPtr>> read_one_at(const Core* core, Target target, ListOptions options);
Task<Result<Listing>> read_list_at(const Core* core, Target target, ListOptions options);
// See Registry.
bool needs_catch_up(const Core& core, std::string_view resource_version);

// A resourceVersion as given by a client: empty text is 0. bad_request when it is no number.
Result<Revision> parse_revision(std::string_view text);

// The autoscaling/v1 Scale of a workload.
ItemPtr scale_of(const api::Resource& resource, const ItemPtr& item);

}  // namespace skiff::registry
