#include "formats/request_uri.hpp"

#include <algorithm>

#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {
namespace request_uri {

constexpr std::string_view kHostPunctuation = "-._~!$&'()*+,;=:[]<>\"";
constexpr std::string_view kUserPunctuation = "-._~!$&'()*+,;=:%@";
constexpr int kFirstNonAscii = 0x80;

bool is_letter(char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }

bool is_alnum_or(std::string_view punctuation, char c) {
  return is_letter(c) || is_digit(c) || punctuation.find(c) != std::string_view::npos;
}

// Whether each % starts an escape, and `allows` the byte that this stands for.
template <class Allows>
bool has_valid_escapes(std::string_view text, Allows allows) {
  for (std::size_t at = text.find('%'); at != text.npos; at = text.find('%', at + 3)) {
    if (at + 2 >= text.size()) return false;
    const int high = hex_digit(text[at + 1]), low = hex_digit(text[at + 2]);
    if (high < 0 || low < 0 || !allows(16 * high + low)) return false;
  }
  return true;
}

bool has_valid_escapes(std::string_view text) {
  return has_valid_escapes(text, [](int) { return true; });
}

bool has_host_characters(std::string_view text) {
  return std::ranges::all_of(text, [](char c) {
    return c == '%' || static_cast<unsigned char>(c) >= kFirstNonAscii ||
           is_alnum_or(kHostPunctuation, c);
  });
}

bool is_optional_port(std::string_view text) {
  return text.empty() || (text[0] == ':' && std::ranges::all_of(text.substr(1), is_digit));
}

// An IPv6 address with an optional zone (RFC 6874).
bool is_ip_literal(std::string_view text) {
  constexpr std::string_view kZonePrefix = "%25";
  const std::size_t zone = text.find(kZonePrefix);
  const auto address = IpAddress::parse(text.substr(0, zone));
  if (!address || !address->v6) return false;
  if (zone == text.npos) return true;
  return text.size() > zone + kZonePrefix.size() && has_valid_escapes(text, [](int byte) {
           return byte == '%' || byte == ' ' ||
                  is_alnum_or(kHostPunctuation, static_cast<char>(byte));
         });
}

bool is_host(std::string_view scheme, std::string_view host) {
  if (!has_host_characters(host)) return false;
  if (const std::size_t open = host.rfind('['); open != host.npos) {
    const std::size_t close = host.rfind(']');
    return open == 0 && close != host.npos && is_optional_port(host.substr(close + 1)) &&
           is_ip_literal(host.substr(1, close - 1));
  }
  // The URLs of databases may list several hosts with their ports.
  const bool is_web = iequals(scheme, "http") || iequals(scheme, "https");
  const std::size_t colon = is_web ? host.find(':') : host.rfind(':');
  return (colon == host.npos || is_optional_port(host.substr(colon))) &&
         has_valid_escapes(host, [](int byte) { return byte >= kFirstNonAscii || byte == '%'; });
}

bool is_user(std::string_view text) {
  return std::ranges::all_of(text, [](char c) { return is_alnum_or(kUserPunctuation, c); }) &&
         has_valid_escapes(text);
}

std::string_view scheme_of(std::string_view text) {
  const std::string_view prefix = text.substr(0, text.find(':'));
  const bool valid = !prefix.empty() && prefix.size() < text.size() && is_letter(prefix[0]) &&
                     std::ranges::all_of(prefix, [](char c) { return is_alnum_or("+-.", c); });
  return valid ? prefix : std::string_view();
}

}  // namespace request_uri
}  // namespace

std::optional<RequestUri> RequestUri::parse(std::string_view text) {
  const auto is_control = [](unsigned char c) { return c < ' ' || c == 0x7f; };
  if (std::ranges::any_of(text, is_control)) return std::nullopt;
  if (text == "*") return RequestUri();
  RequestUri out{.scheme = request_uri::scheme_of(text)};
  const bool absolute = !out.scheme.empty();
  // The query is not checked, and a request has no fragment.
  std::string_view rest = text.substr(absolute ? out.scheme.size() + 1 : 0);
  rest = rest.substr(0, rest.find('?'));
  if (!rest.starts_with('/')) return absolute ? std::optional(out) : std::nullopt;
  if (absolute && rest.starts_with("//")) {
    rest.remove_prefix(2);
    out.host = next_token(rest, '/');
    if (const std::size_t at = out.host.rfind('@'); at != text.npos) {
      if (!request_uri::is_user(out.host.substr(0, at))) return std::nullopt;
      out.host.remove_prefix(at + 1);
      out.has_user = true;
    }
    if (!request_uri::is_host(out.scheme, out.host)) return std::nullopt;
  }
  return request_uri::has_valid_escapes(rest) ? std::optional(out) : std::nullopt;
}

}  // namespace skiff::api
