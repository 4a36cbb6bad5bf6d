// For code that reads API objects from the store itself, such as their earlier versions.
#pragma once

#include "skiff/controlplane/registry/registry.hpp"

namespace skiff::registry {

// The store keys of the object that `target` names, or else of its collection.
store::Range key_range(const Target& target);

// Whether the objects of `served` are stored under another group or version.
bool is_stored_as_other(const api::Resource& served);

// Returns a stored item as `served` shows it, or a valid substitute if the record is corrupt.
ItemPtr checked_item(const api::Resource& served, const ItemPtr& item);

// The most bytes of objects that one response, such as a page of a list, should hold.
std::size_t max_page_bytes();

}  // namespace skiff::registry
