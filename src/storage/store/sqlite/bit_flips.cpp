#include "sqlite/bit_flips.hpp"

#include <span>

namespace skiff::store {
namespace {

// `field` is a part of `row`, and is left as it was unless that has succeeded.
bool flip_until_intact(const RawRecord& row, std::span<std::byte> field) {
  for (std::byte& byte : field) {
    for (unsigned bit = 0; bit < 8; ++bit) {
      byte ^= std::byte{1} << bit;
      if (checksum_of(row) == row.checksum) return true;
      byte ^= std::byte{1} << bit;
    }
  }
  return false;
}

}  // namespace

bool BitFlipCorrector::make_intact(RawRecord& row) {
  if (checksum_of(row) == row.checksum) return true;
  RawRecord copy = row;
  const std::array views{&copy.key, &copy.attributes, &copy.value, &copy.author};
  std::uint64_t size = sizeof row;
  for (const std::string_view* view : views) size += view->size();
  if (8 * size * size > remaining_bytes_) return false;
  remaining_bytes_ -= 8 * size * size;
  const auto bytes_of = [](auto& number) -> std::span<std::byte> {
    return std::as_writable_bytes(std::span(&number, 1));
  };
  std::vector fields{bytes_of(copy.revision), bytes_of(copy.previous), bytes_of(copy.created),
                     bytes_of(copy.flags),    bytes_of(copy.checksum), bytes_of(copy.time)};
  for (std::size_t i = 0; i < views.size(); ++i) {
    *views[i] = texts_[i].assign(*views[i]);
    fields.push_back(std::as_writable_bytes(std::span(texts_[i])));
  }
  if (std::ranges::none_of(fields, [&](auto field) { return flip_until_intact(copy, field); }))
    return false;
  row = copy;
  return true;
}

}  // namespace skiff::store
