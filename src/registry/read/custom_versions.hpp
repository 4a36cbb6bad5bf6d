// Versions of CRDs with a conversion webhook. Webhook calls are slow, so an object is stored in the
// version it was written in, and converted when it is read or updated in another.
#pragma once

#include "core/core.hpp"

namespace skiff::registry {

// Whether objects of this kind may have to be converted by a webhook.
bool converts_by_webhook(const api::Resource& served);

// Turns those of `items` that were written in another version into what `served` shows.
Task<Result<void>> convert_items(Core* core, api::ResourcePtr served, std::vector<ItemPtr>* items);

// The list of such a kind: what a field selector selects shows only after the conversion.
Task<Result<Listing>> list_converted(Core* core, Target target, ListOptions options);

Result<std::unique_ptr<Watcher>> watch_converted(Core& core, const Target& target,
                                                 const ListOptions& options);

}  // namespace skiff::registry
