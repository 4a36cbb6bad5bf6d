// What differs between the CPU architectures that skiff is built for.
#pragma once

#include <concepts>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <utility>

namespace skiff {

// GOARCH of this binary. The kernel's can differ: a 64-bit one also runs 32-bit programs.
#if defined(__x86_64__)
inline constexpr std::string_view kArchitecture = "amd64";
#elif defined(__aarch64__)
inline constexpr std::string_view kArchitecture = "arm64";
#elif defined(__arm__)
inline constexpr std::string_view kArchitecture = "arm";
#else
#error "skiff supports amd64, arm64 and armv7"
#endif

// The nearest size from 0 to PTRDIFF_MAX. Where size_t has 32 bits, a cast would turn 4 GiB into 0.
constexpr std::size_t clamp_size(std::integral auto n) noexcept {
  if (std::cmp_less(n, 0)) return 0;
  return std::cmp_less(n, PTRDIFF_MAX) ? static_cast<std::size_t>(n) : std::size_t{PTRDIFF_MAX};
}

// a * b, for work limits, which an overflow must not bypass.
constexpr std::size_t clamp_product(std::size_t a, std::size_t b) noexcept {
  return clamp_size(std::uint64_t{a} * b);
}

}  // namespace skiff
