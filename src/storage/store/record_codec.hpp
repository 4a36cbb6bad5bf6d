// The on-disk encoding of record fields, shared by the database and snapshots.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "skiff/storage/store/log.hpp"

namespace skiff::store {

// A number in LEB128.
void put_varint(std::string& out, std::uint64_t n);
// False when `in` does not begin with one; otherwise advances `in`.
bool get_varint(std::string_view& in, std::uint64_t& out);

// A length (LEB128) and its bytes.
void put_text(std::string& out, std::string_view text);
// False when `in` does not begin with one. Otherwise `out` points into `in`, which is advanced.
bool get_text(std::string_view& in, std::string_view& out);

// Attributes as name, value, name, value...: each a text. Empty for none.
std::string encode_attributes(const Attributes& attributes);
bool decode_attributes(std::string_view bytes, Attributes& out);

}  // namespace skiff::store
