// The FNV-1a hash (Fowler, Noll and Vo). It is not collision-resistant. Its values appear in the
// names of ReplicaSets, cgroups and network interfaces, so they must never change.
#pragma once

#include <cstdint>
#include <string_view>

namespace skiff {

inline constexpr std::uint64_t kFnv64OffsetBasis = 14695981039346656037U;

// To hash a concatenation, pass the result for the preceding bytes as `hash`.
constexpr std::uint64_t fnv1a_64(std::string_view bytes,
                                 std::uint64_t hash = kFnv64OffsetBasis) noexcept {
  for (const char c : bytes) hash = (hash ^ static_cast<std::uint8_t>(c)) * 1099511628211U;
  return hash;
}

constexpr std::uint32_t fnv1a_32(std::string_view bytes) noexcept {
  std::uint32_t hash = 2166136261U;
  for (const char c : bytes) hash = (hash ^ static_cast<std::uint8_t>(c)) * 16777619U;
  return hash;
}

}  // namespace skiff
