// For code that fills a store without a running registry.
#pragma once

#include "skiff/api/schema.hpp"
#include "skiff/storage/store/item.hpp"

namespace skiff::registry {

// The item that the registry would have written for `object` at `revision`. `object` is a decoded
// and defaulted document of `served`, and may have managedFields. It is not validated.
store::ItemPtr imported_item(const api::Resource& served, api::Value object,
                             store::Revision revision);

}  // namespace skiff::registry
