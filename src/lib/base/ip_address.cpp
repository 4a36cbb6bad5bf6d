#include "skiff/lib/base/ip_address.hpp"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <algorithm>

#include "skiff/lib/base/c_string.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff {

Result<IpAddress> IpAddress::parse(std::string_view text) {
  IpAddress a;
  SKIFF_TRY(const CString s, CString::from(text, "the IP address"));
  a.v6 = text.find(':') != std::string::npos;
  if (inet_pton(a.v6 ? AF_INET6 : AF_INET, s.c_str(), a.bytes.data()) != 1) {
    return Error{Code::invalid, fmt::format("\"{}\" is not an IP address", text)};
  }
  return a;
}

IpAddress IpAddress::v4(std::uint32_t host_order) noexcept {
  IpAddress a;
  for (std::size_t i = 0; i < 4; ++i) {
    a.bytes[i] = static_cast<std::uint8_t>(host_order >> (24 - 8 * i));
  }
  return a;
}

std::uint32_t IpAddress::v4_value() const noexcept {
  return static_cast<std::uint32_t>(bytes[0]) << 24U | static_cast<std::uint32_t>(bytes[1]) << 16U |
         static_cast<std::uint32_t>(bytes[2]) << 8U | bytes[3];
}

bool IpAddress::loopback() const noexcept {
  if (!v6) return bytes[0] == 127;
  return bytes[15] == 1 && std::all_of(bytes.begin(), bytes.end() - 1, [](auto b) { return !b; });
}

bool IpAddress::v4_mapped() const noexcept {
  constexpr Prefix kMapped{{true, {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff}}, 96};
  return kMapped.contains(*this);
}

bool IpAddress::unspecified() const noexcept {
  return std::all_of(bytes.begin(), bytes.end(), [](auto b) { return b == 0; });
}

std::string IpAddress::to_string() const {
  std::array<char, INET6_ADDRSTRLEN> text{};
  inet_ntop(v6 ? AF_INET6 : AF_INET, bytes.data(), text.data(), text.size());
  // The C library writes ::1.2.3.4, where Go and RFC 5952 have dots only for IPv4-mapped addresses.
  if (v6 && !v4_mapped() && std::ranges::count(text, '.') > 0)
    return fmt::format("::{:x}:{:x}", 256 * bytes[12] + bytes[13], 256 * bytes[14] + bytes[15]);
  return text.data();
}

Result<Prefix> Prefix::parse(std::string_view text) {
  std::string_view rest = text;
  const auto address = IpAddress::parse(next_token(rest, '/'));
  const auto length = parse_integer<std::uint8_t>(rest);
  if (!address || !length || *length > address->view().size() * 8)
    return invalid(fmt::format("\"{}\" is not a CIDR such as 10.42.0.0/24", text));
  return Prefix{*address, *length};
}

std::vector<std::uint8_t> Prefix::mask() const {
  std::vector<std::uint8_t> mask(address.view().size());
  for (std::size_t i = 0; i < mask.size(); ++i) {
    const int bits = std::clamp(static_cast<int>(length) - static_cast<int>(i) * 8, 0, 8);
    mask[i] = static_cast<std::uint8_t>(0xff00U >> static_cast<unsigned>(bits));
  }
  return mask;
}

bool Prefix::contains(const IpAddress& a) const noexcept {
  if (a.v6 != address.v6) return false;
  for (unsigned bit = 0; bit < length; bit += 8) {
    const unsigned take = std::min<unsigned>(8, length - bit);
    const auto mask = static_cast<std::uint8_t>(0xff00U >> take);
    if (((a.bytes[bit / 8] ^ address.bytes[bit / 8]) & mask) != 0) return false;
  }
  return true;
}

std::string Prefix::to_string() const { return fmt::format("{}/{}", address.to_string(), length); }

Prefix network_of(const Prefix& range) noexcept {
  Prefix out = range;
  for (std::size_t i = 0; i < range.address.view().size(); ++i) {
    const int bits = std::clamp(static_cast<int>(range.length) - static_cast<int>(i) * 8, 0, 8);
    out.address.bytes[i] &= static_cast<std::uint8_t>(0xff00U >> static_cast<unsigned>(bits));
  }
  return out;
}

std::string bracket_host(std::string_view host) {
  const bool bare = host.find(':') != host.npos && !host.starts_with('[');
  return bare ? fmt::format("[{}]", host) : std::string(host);
}

std::string join_host_port(std::string_view host, std::int64_t port) {
  return fmt::format("{}:{}", bracket_host(host), port);
}

}  // namespace skiff
