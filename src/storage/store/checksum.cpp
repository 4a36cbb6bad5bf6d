// The XXH3 checksum of on-disk data.
#include "skiff/storage/store/checksum.hpp"

#include <xxhash.h>

namespace skiff::store {

std::uint64_t checksum(std::string_view bytes, std::uint64_t seed) noexcept {
  return XXH3_64bits_withSeed(bytes.data(), bytes.size(), seed);
}

}  // namespace skiff::store
