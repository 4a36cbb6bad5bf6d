// Objects are encoded once: kind, apiVersion and metadata first (so that looking for a label reads
// little), with an empty slot where the store writes the revision.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/object.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::registry {

struct Encoded {
  std::string json;
  std::uint32_t slot = store::kNoSlot;
};

// Any metadata.resourceVersion in `root` is left out in favor of the slot. `managed_fields` is
// metadata.managedFields as JSON, or "". `spec` is the encoding of that member, or "" if it is not
// known.
Encoded encode(const api::Value& root, std::string_view managed_fields = {},
               std::string_view spec = {});

// metadata.managedFields of a stored object as JSON; "" when there is none.
std::string_view managed_fields_of(const store::Item& item);

// The bytes of an encoded object with an empty slot instead of its revision.
Encoded without_revision(std::string_view json);

// The bytes with another revision: what a watcher is shown when an object leaves its selection.
std::string with_revision(std::string_view json, store::Revision revision);

// The bytes with `revision` in their slot, or without a resourceVersion if that is 0.
std::string fill_slot(Encoded encoded, store::Revision revision);

// An item that was never stored: converted objects, dry runs, subresources.
store::ItemPtr make_item(std::string key, std::string value, store::Revision created,
                         store::Revision modified);

// The item as if it held `doc`: an object in another of its versions.
store::ItemPtr with_document(const store::Item& item, const api::Value& doc);

}  // namespace skiff::registry
