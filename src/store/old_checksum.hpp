// The legacy checksum of databases before format 4 and of format 1 snapshots. Used only for
// reading.
#pragma once

#include <cstdint>
#include <string_view>

#include "skiff/store/item.hpp"

namespace skiff::store {

// Of a record of format 1, which knew neither time nor author.
std::uint64_t old_checksum(const Item& item, Revision previous, unsigned flags);
// For formats 2 and 3. `value` is as stored (possibly encrypted); `time` is in microseconds.
std::uint64_t old_checksum(const Item& item, std::string_view value, Revision previous,
                           unsigned flags, std::int64_t time, std::string_view author);
// A checksum of bytes, with their position as `seed`.
std::uint64_t old_checksum(std::string_view bytes, std::uint64_t seed);

}  // namespace skiff::store
