#include "storage/old_checksum.hpp"

#include <bit>
#include <cstring>

#include "wire.hpp"

namespace skiff::raft {

std::uint64_t old_checksum(std::string_view bytes, std::uint64_t seed) {
  constexpr std::uint64_t kMix = 0x9fb21c651e98df25U;
  std::uint64_t h = seed ^ (bytes.size() * 0xd6e8feb86659fd93U);
  const char* p = bytes.data();
  std::size_t n = bytes.size();
  for (; n >= 8; p += 8, n -= 8) {
    std::uint64_t word = 0;
    std::memcpy(&word, p, 8);
    if constexpr (std::endian::native == std::endian::big) word = __builtin_bswap64(word);
    h = std::rotl(h ^ (word * kMix), 27) * 0x2545f4914f6cdd1dU + 0x632be59bd9b4e019U;
  }
  std::uint64_t tail = get_fixed(p, static_cast<int>(n));
  h = std::rotl(h ^ (tail * kMix), 27) * 0x2545f4914f6cdd1dU;
  h ^= h >> 32U;
  h *= kMix;
  return h ^ (h >> 29U);
}

}  // namespace skiff::raft
