// The on-disk encoding of record fields, shared by the database and snapshots.
#pragma once

#include <string>
#include <string_view>

#include "skiff/storage/store/log.hpp"

namespace skiff::store {

// Attributes as name, value, name, value...: each with its length. Empty for none.
std::string encode_attributes(const Attributes& attributes);
bool decode_attributes(std::string_view bytes, Attributes& out);

}  // namespace skiff::store
