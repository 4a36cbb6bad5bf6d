// Stored records that cannot be decoded. Earlier versions wrote the top-level keys of custom
// resources unescaped, which left invalid JSON or a second, forged `metadata`. Such a record must
// not break lists and watches of its resource, and must be deletable.
#pragma once

#include "skiff/api/schema.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::registry {

// Whether the top level of `json` is malformed or repeats a key. Cheap enough for every read: the
// values of kind, apiVersion, metadata, spec and status are skipped, not parsed.
bool has_corrupt_top_level(std::string_view json);

// Whether the value of `item` is not a JSON object. An intact value is read only the first time.
bool is_undecodable(const store::Item& item);

// A valid item to serve instead of `item`: the members before the first corrupt one, the name and
// namespace of its key, and the annotation skiff.io/corrupt-record. The store is not changed.
store::ItemPtr salvage_record(const api::Resource& resource, const store::Item& item);

}  // namespace skiff::registry
