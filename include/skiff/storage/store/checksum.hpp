// The checksum for all on-disk data: 64-bit XXH3 (libxxhash). It detects corruption, not tampering.
#pragma once

#include <cstdint>
#include <string_view>

namespace skiff::store {

// Thread-safe. `seed` binds the bytes to their context: the checksum of the
// preceding data, or their position.
std::uint64_t checksum(std::string_view bytes, std::uint64_t seed = 0) noexcept;

}  // namespace skiff::store
