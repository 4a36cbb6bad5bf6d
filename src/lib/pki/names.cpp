#include "names.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <optional>

#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::pki {
namespace {

using NameType = GeneralName::Type;
constexpr std::size_t kNotFound = std::string_view::npos;

bool is_letter(char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }

bool is_alphanumeric_or(std::string_view text, std::string_view others) {
  return std::ranges::all_of(
      text, [&](char c) { return is_letter(c) || is_digit(c) || others.find(c) != kNotFound; });
}

bool is_between(std::string_view text, unsigned char low, unsigned char high) {
  return std::ranges::all_of(text, [&](unsigned char c) { return c >= low && c <= high; });
}

// Empty, or visible characters without an empty label.
bool is_domain(std::string_view text) {
  return is_between(text, '!', '~') && !text.starts_with('.') && !text.ends_with('.') &&
         text.find("..") == kNotFound;
}

bool is_host_name(std::string_view text) {
  return !text.empty() && is_domain(text) && is_alphanumeric_or(text, "-_.") &&
         !text.starts_with('-') && text.find(".-") == kNotFound;
}

// ".b.c" for "a.b.c"; empty for a single label.
std::string_view parent_of(std::string_view domain) {
  return domain.substr(std::min(domain.find('.'), domain.size()));
}

// A local part with quotes or escapes is refused.
std::optional<std::string_view> mailbox_domain(std::string_view mailbox) {
  if (mailbox.find('@') == kNotFound) return std::nullopt;
  const std::string_view local = next_token(mailbox, '@');
  const bool valid = !local.empty() && is_domain(local) && is_domain(mailbox) &&
                     is_alphanumeric_or(local, ".!#$%&'*+-/=?^_`{|}~");
  return valid ? std::optional(mailbox) : std::nullopt;
}

bool has_valid_escapes(std::string_view text) {
  for (std::size_t at = text.find('%'); at != kNotFound; at = text.find('%', at + 1)) {
    if (at + 2 >= text.size() || hex_digit(text[at + 1]) < 0 || hex_digit(text[at + 2]) < 0) {
      return false;
    }
  }
  return true;
}

// Without the port. Empty if the URI has no host, and nullopt if it is malformed (RFC 3986).
std::optional<std::string_view> uri_host(std::string_view uri) {
  if (!is_between(uri, ' ', '~') || !has_valid_escapes(uri)) return std::nullopt;
  if (const std::size_t end = uri.find_first_of(":/?#"); end != kNotFound && uri[end] == ':') {
    if (!is_letter(uri[0]) || !is_alphanumeric_or(next_token(uri, ':'), "+-.")) return std::nullopt;
  }
  if (!uri.starts_with("//")) return "";
  uri.remove_prefix(2);
  std::string_view host = uri.substr(0, uri.find_first_of("/?#"));
  if (const std::size_t at = host.rfind('@'); at != kNotFound) {
    if (!is_alphanumeric_or(host.substr(0, at), "-._~!$&'()*+,;=:%@")) return std::nullopt;
    host.remove_prefix(at + 1);
  }
  if (const std::size_t colon = host.rfind(':'); colon != kNotFound && !host.ends_with(']')) {
    if (!is_between(host.substr(colon + 1), '0', '9')) return std::nullopt;
    host = host.substr(0, colon);
  }
  if (host.starts_with('[') && host.ends_with(']')) {
    host = host.substr(1, host.size() - 2);
    const auto address = IpAddress::parse(host);
    return address && address->v6 ? std::optional(host) : std::nullopt;
  }
  const bool valid = is_domain(host) && is_alphanumeric_or(host, "-._~!$&'()*+,;=");
  return valid ? std::optional(host) : std::nullopt;
}

// The part of a name that constraints apply to; nullopt if no constrained CA may issue the name.
std::optional<std::string_view> constrained_part(const GeneralName& name) {
  if (name.type == NameType::email) return mailbox_domain(name.value);
  if (name.type == NameType::uri) {
    const auto host = uri_host(name.value);
    return host && !host->empty() && !IpAddress::parse(*host) ? host : std::nullopt;
  }
  if (name.type == NameType::dns && !is_domain(name.value)) return std::nullopt;
  return name.value;
}

bool is_within_domain(std::string_view domain, std::string_view constraint) {
  if (constraint.size() > domain.size()) return false;
  const std::size_t extra = domain.size() - constraint.size();
  return iequals(domain.substr(extra), constraint) &&
         (constraint.empty() || extra == 0 || constraint[0] == '.' || domain[extra - 1] == '.');
}

// `bytes` has 4 or 16.
IpAddress address_from(std::string_view bytes) {
  IpAddress address{.v6 = bytes.size() == 16};
  std::ranges::copy(bytes, address.bytes.begin());
  return address;
}

IpAddress unmapped(const IpAddress& address) {
  if (!address.v4_mapped()) return address;
  IpAddress out;
  std::ranges::copy(address.view().last(4), out.bytes.begin());
  return out;
}

std::optional<Prefix> prefix_from(std::string_view constraint) {
  if (constraint.size() != 8 && constraint.size() != 32) return std::nullopt;
  const IpAddress mask = address_from(constraint.substr(constraint.size() / 2));
  int length = 0;
  for (const std::uint8_t byte : mask.view()) length += std::popcount(byte);
  const Prefix prefix{address_from(constraint.substr(0, constraint.size() / 2)),
                      static_cast<std::uint8_t>(length)};
  return std::ranges::equal(prefix.mask(), mask.view()) ? std::optional(prefix) : std::nullopt;
}

// `part` is constrained_part(name).
bool is_within(const GeneralName& name, std::string_view part, std::string_view constraint) {
  if (name.type == NameType::ip) {
    const IpAddress address = address_from(part);
    const std::optional<Prefix> range = prefix_from(constraint);
    return range && range->address.v4_mapped() == address.v4_mapped() && range->contains(address);
  }
  const std::size_t at = constraint.find('@');
  if (name.type != NameType::email || at == kNotFound) return is_within_domain(part, constraint);
  return name.value.starts_with(constraint.substr(0, at + 1)) && iequals(name.value, constraint);
}

bool matches_host_name(std::string_view pattern, std::string_view host) {
  if (host.empty() || host == ".") return false;
  if (iequals(pattern, host)) return true;
  if (host.ends_with('.')) host.remove_suffix(1);
  if (!is_host_name(host)) return false;
  if (pattern.starts_with("*.")) return iequals(parent_of(pattern), parent_of(host));
  return iequals(pattern, host);
}

}  // namespace

bool NameConstraints::allow(const GeneralName& name) const {
  const std::optional<std::string_view> part = constrained_part(name);
  if (!part) return false;
  const bool wildcard =
      name.type != NameType::ip && part->starts_with('*') && !parent_of(*part).empty();
  for (const GeneralName& constraint : excluded) {
    if (constraint.type != name.type) continue;
    if (is_within(name, *part, constraint.value)) return false;
    // The wildcard would cover the excluded name.
    if (wildcard && iequals(parent_of(*part), parent_of(constraint.value))) return false;
  }
  bool restricted = false;
  for (const GeneralName& constraint : permitted) {
    if (constraint.type != name.type) continue;
    if (is_within(name, *part, constraint.value)) return true;
    restricted = true;
  }
  return !restricted;
}

bool is_valid_name(const GeneralName& name) {
  if (name.type == NameType::ip) return name.value.size() == 4 || name.value.size() == 16;
  if (name.type == NameType::uri) return uri_host(name.value).has_value();
  return is_between(name.value, 0, 0x7F);
}

bool is_valid_constraint(const GeneralName& constraint) {
  std::string_view text = constraint.value;
  if (constraint.type == NameType::ip) return prefix_from(text).has_value();
  if (constraint.type == NameType::uri && IpAddress::parse(text)) return false;
  if (constraint.type == NameType::email && text.find('@') != kNotFound) {
    return mailbox_domain(text).has_value();
  }
  if (text.size() > 1 && text.starts_with('.')) text.remove_prefix(1);
  return is_domain(text);
}

bool has_host(const GeneralNames& names, std::string_view host) {
  const auto address = IpAddress::parse(host);
  return std::ranges::any_of(names, [&](const GeneralName& name) {
    if (!address) return name.type == NameType::dns && matches_host_name(name.value, host);
    return name.type == NameType::ip && unmapped(address_from(name.value)) == unmapped(*address);
  });
}

std::string describe_hosts(const GeneralNames& names) {
  constexpr std::size_t kMaxHosts = 10, kMaxHostBytes = 253;
  std::vector<std::string> hosts;
  for (const auto& [type, value] : names) {
    if (type == NameType::ip) hosts.push_back(address_from(value).to_string());
    if (type == NameType::dns) hosts.push_back(fmt::format("{:?}", value.substr(0, kMaxHostBytes)));
    if (hosts.size() > kMaxHosts) {
      hosts.back() = "...";
      break;
    }
  }
  return join(hosts, ", ");
}

}  // namespace skiff::pki
