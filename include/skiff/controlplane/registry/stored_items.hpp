// For code that reads or writes API objects in the store itself.
#pragma once

#include "skiff/api/schema.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/storage/store/item.hpp"

namespace skiff::registry {

// The store keys of the object that `target` names, or else of its collection.
store::Range key_range(const Target& target);
// The keys that a watch reads for its initial events. Empty if it has none, or invalid options.
std::optional<store::Range> initial_range(const Target& target, const ListOptions& options);

// Whether the objects of a built-in kind are stored under another group or version.
bool is_stored_as_other(const api::Resource& served);

// Returns a stored item as `served` shows it, or a valid substitute if the record is corrupt.
// Only for built-in kinds; see versions.hpp.
ItemPtr checked_item(const api::Resource& served, const ItemPtr& item);

// The document of a stored object. Fails only if the record is corrupt, and logs that.
Result<api::Value> parse_item(const store::Item& item);

// For PagingOptions::summarize: what tables, selectors and metadata lists need of a large object.
// That is a Secret or ConfigMap with empty values, a CRD with an empty spec, or a custom resource
// without its large parts. Other kinds have none, nor has an object of which much would remain.
std::optional<std::string> summary_of(const store::Item& item);

// The most bytes of objects that one response, such as a page of a list, should hold.
std::size_t max_page_bytes();

// For code that fills a store without a running registry.
// The item that the registry would have written for `object` at `revision`. `object` is a decoded
// and defaulted document of `served`, and may have managedFields. It is not validated.
store::ItemPtr imported_item(const api::Resource& served, api::Value object,
                             store::Revision revision);

}  // namespace skiff::registry
