// Versions of CRDs with a conversion webhook. Webhook calls are slow, so an object is stored in the
// version it was written in, and converted when it is read or updated in another.
#pragma once

#include "core/core.hpp"

namespace skiff::registry {

// Whether objects of this kind may have to be converted by a webhook.
bool converts_by_webhook(const api::Resource& served);

// Converts the `items` that were written in another version to the version `served`.
Task<Result<void>> convert_items(Core* core, api::ResourcePtr served, std::vector<ItemPtr>* items);

// Lists or watches such a kind. The field selector is evaluated after conversion.
Task<Result<Listing>> list_converted(Core* core, Target target, ListOptions options);

Result<std::unique_ptr<Watcher>> watch_converted(Core& core, const Target& target,
                                                 const ListOptions& options);

}  // namespace skiff::registry
