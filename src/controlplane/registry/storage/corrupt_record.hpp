// Stored records that cannot be decoded, such as values that were changed in an external etcd.
// Such a record must not break lists and watches of its resource, and must be deletable.
#pragma once

#include "skiff/api/schema.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::registry {

// Whether the value of `item` is not a JSON object. An intact value is read only the first time.
bool is_undecodable(const store::Item& item);

// A valid item to serve instead of `item`: the members before the first corrupt one, the name and
// namespace of its key, and the annotation skiff.io/corrupt-record. The store is not changed.
store::ItemPtr salvage_record(const api::Resource& resource, const store::Item& item);

}  // namespace skiff::registry
