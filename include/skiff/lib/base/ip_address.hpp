// IP addresses and prefixes.
#pragma once

#include <array>
#include <compare>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff {

// An IPv4 or IPv6 address in network order.
struct IpAddress {
  bool v6 = false;
  std::array<std::uint8_t, 16> bytes{};  // IPv4 uses the first four

  // Dotted quad or RFC 4291 text; Code::invalid otherwise.
  static Result<IpAddress> parse(std::string_view text);
  static IpAddress v4(std::uint32_t host_order) noexcept;
  std::uint32_t v4_value() const noexcept;  // host order; IPv4 only
  std::span<const std::uint8_t> view() const noexcept SKIFF_LIFETIMEBOUND {
    return {bytes.data(), v6 ? std::size_t{16} : std::size_t{4}};
  }
  bool loopback() const noexcept;
  bool v4_mapped() const noexcept;  // in ::ffff:0:0/96
  bool unspecified() const noexcept;
  bool v6_link_local() const noexcept {
    return v6 && bytes[0] == 0xfe && (bytes[1] & 0xc0U) == 0x80;
  }
  std::string to_string() const;
  auto operator<=>(const IpAddress&) const = default;
};

// An address with a prefix length: "10.42.0.0/24".
struct Prefix {
  IpAddress address;
  std::uint8_t length = 0;

  static Result<Prefix> parse(std::string_view text);
  bool contains(const IpAddress& a) const noexcept;
  std::vector<std::uint8_t> mask() const;  // as many bytes as the address has
  std::string to_string() const;
  auto operator<=>(const Prefix&) const = default;
};

// The prefix that contains only `address`.
inline Prefix host_prefix(const IpAddress& address) noexcept {
  return {address, static_cast<std::uint8_t>(address.v6 ? 128 : 32)};
}
// `range` with the host bits of its address cleared.
Prefix network_of(const Prefix& range) noexcept;

// Puts an IPv6 address in brackets, as URLs need it. Other hosts are unchanged.
std::string bracket_host(std::string_view host);
// "example.com:80", "[::1]:80"
std::string join_host_port(std::string_view host, std::int64_t port);

}  // namespace skiff
