#include "formats/formats.hpp"

#include <algorithm>

#include "skiff/api/domain_path.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kMaxLabel = 63;
constexpr std::size_t kMaxSubdomain = 253;
constexpr std::size_t kMaxPortName = 15;

constexpr std::string_view kLabelRule =
    "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and "
    "must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used "
    "for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')";
constexpr std::string_view kSubdomainRule =
    "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or "
    "'.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used "
    "for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')";
constexpr std::string_view kWildcardRule =
    "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which "
    "must consist of lower case alphanumeric characters, '-' or '.' and end with an alphanumeric "
    "character (e.g. '*.example.com', regex used for validation is "
    "'\\*\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')";
constexpr std::string_view kLabel1035Rule =
    "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an "
    "alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', "
    "regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')";
constexpr std::string_view kStrictEnvRule =
    "a valid environment variable name must consist of alphabetic characters, digits, '_', '-', or "
    "'.', and must not start with a digit (e.g. 'my.env-name',  or 'MY_ENV.NAME',  or "
    "'MyEnvName1', regex used for validation is '[-._a-zA-Z][-._a-zA-Z0-9]*')";
constexpr std::string_view kConfigKeyRule =
    "a valid config key must consist of alphanumeric characters, '-', '_' or '.' (e.g. "
    "'key.name',  or 'KEY_NAME',  or 'key-name', regex used for validation is '[-._a-zA-Z0-9]+')";
constexpr std::string_view kHeaderRule =
    "a valid HTTP header must consist of alphanumeric characters or '-' (e.g. 'X-Header-Name', "
    "regex used for validation is '[-A-Za-z0-9]+')";
constexpr std::string_view kEnvRule =
    "a valid environment variable name must consist only of printable ASCII characters other than "
    "'='";
constexpr std::string_view kPercentRule =
    "a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or "
    "'93%', regex used for validation is '[0-9]+%')";

constexpr std::string_view kNameRule =
    "must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an "
    "alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for "
    "validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')";
constexpr std::string_view kValueRule =
    "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or "
    "'.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value', "
    " or '12345', regex used for validation is "
    "'(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')";

bool is_lower(char c) noexcept { return c >= 'a' && c <= 'z'; }
bool is_upper(char c) noexcept { return c >= 'A' && c <= 'Z'; }
bool is_lower_alnum(char c) noexcept { return is_lower(c) || is_digit(c); }
bool is_alnum(char c) noexcept { return is_lower_alnum(c) || is_upper(c); }

template <class F>
bool all(std::string_view s, F f) {
  return std::ranges::all_of(s, f);
}

bool is_dns_label(std::string_view s) noexcept {
  return !s.empty() && is_lower_alnum(s.front()) && is_lower_alnum(s.back()) &&
         all(s, [](char c) { return is_lower_alnum(c) || c == '-'; });
}

bool is_subdomain(std::string_view s) noexcept {
  for (;;) {
    auto dot = s.find('.');
    if (!is_dns_label(s.substr(0, dot))) return false;
    if (dot == std::string_view::npos) return true;
    s.remove_prefix(dot + 1);
  }
}

bool is_name(std::string_view s) noexcept {
  return !s.empty() && is_alnum(s.front()) && is_alnum(s.back()) &&
         std::ranges::all_of(
             s, [](char c) { return is_alnum(c) || c == '-' || c == '_' || c == '.'; });
}

std::string too_long(std::size_t max) { return fmt::format("must be no more than {} bytes", max); }

}  // namespace

std::string range_text(std::int64_t low, std::int64_t high) {
  return fmt::format("must be between {} and {}, inclusive", low, high);
}

ErrorMessages dns1123_label_errors(std::string_view s) {
  ErrorMessages out;
  if (s.size() > kMaxLabel) out.push_back(too_long(kMaxLabel));
  if (is_dns_label(s)) return out;
  out.emplace_back(is_subdomain(s) ? std::string_view("must not contain dots") : kLabelRule);
  return out;
}

ErrorMessages dns1123_subdomain_errors(std::string_view s) {
  ErrorMessages out;
  if (s.size() > kMaxSubdomain) out.push_back(too_long(kMaxSubdomain));
  if (!is_subdomain(s)) out.emplace_back(kSubdomainRule);
  return out;
}

ErrorMessages wildcard_subdomain_errors(std::string_view s) {
  ErrorMessages out;
  if (s.size() > kMaxSubdomain) out.push_back(too_long(kMaxSubdomain));
  if (!s.starts_with("*.") || !is_subdomain(s.substr(2))) out.emplace_back(kWildcardRule);
  return out;
}

ErrorMessages dns1035_label_errors(std::string_view s) {
  ErrorMessages out;
  if (s.size() > kMaxLabel) out.push_back(too_long(kMaxLabel));
  if (!is_dns_label(s) || !is_lower(s.front())) out.emplace_back(kLabel1035Rule);
  return out;
}

ErrorMessages port_number_errors(std::int64_t port) {
  if (port >= 1 && port <= 65535) return {};
  return {range_text(1, 65535)};
}

ErrorMessages port_name_errors(std::string_view s) {
  ErrorMessages out;
  if (s.size() > kMaxPortName) out.push_back(too_long(kMaxPortName));
  if (s.empty() || !all(s, [](char c) { return is_lower_alnum(c) || c == '-'; }))
    out.emplace_back("must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)");
  if (std::ranges::none_of(s, is_lower)) out.emplace_back("must contain at least one letter (a-z)");
  if (s.find("--") != std::string_view::npos)
    out.emplace_back("must not contain consecutive hyphens");
  if (!s.empty() && (s.front() == '-' || s.back() == '-'))
    out.emplace_back("must not begin or end with a hyphen");
  return out;
}

static bool is_config_key_character(char c) {
  return is_alnum(c) || c == '-' || c == '_' || c == '.';
}

// For a name that can become that of a file.
static void add_dot_errors(std::string_view s, ErrorMessages& out) {
  if (s == ".") out.emplace_back("must not be '.'");
  if (s == "..")
    out.emplace_back("must not be '..'");
  else if (s.starts_with(".."))
    out.emplace_back("must not start with '..'");
}

static ErrorMessages strict_env_name_errors(std::string_view s) {
  ErrorMessages out;
  if (s.empty() || is_digit(s.front()) || !all(s, is_config_key_character))
    out.emplace_back(kStrictEnvRule);
  add_dot_errors(s, out);
  return out;
}

ErrorMessages env_name_errors(std::string_view s) {
  if (!feature_enabled("RelaxedEnvironmentVariableValidation")) return strict_env_name_errors(s);
  if (s.empty()) return {"environment variable name must be non-empty"};
  if (!all(s, [](char c) { return c >= ' ' && c <= '~' && c != '='; }))
    return {std::string(kEnvRule)};
  return {};
}

ErrorMessages config_key_errors(std::string_view s) {
  ErrorMessages out;
  if (s.size() > kMaxSubdomain) out.push_back(too_long(kMaxSubdomain));
  if (s.empty() || !all(s, is_config_key_character)) out.emplace_back(kConfigKeyRule);
  add_dot_errors(s, out);
  return out;
}

ErrorMessages http_header_errors(std::string_view s) {
  if (!s.empty() && all(s, [](char c) { return is_alnum(c) || c == '-'; })) return {};
  return {std::string(kHeaderRule)};
}

ErrorMessages path_segment_errors(std::string_view s) {
  if (s == "." || s == "..") return {"may not be '" + std::string(s) + "'"};
  ErrorMessages out;
  for (char c : {'/', '%'})
    if (s.find(c) != std::string_view::npos)
      out.push_back("may not contain '" + std::string(1, c) + "'");
  return out;
}

AddressFamily address_family(std::string_view ip) {
  const auto address = IpAddress::parse(ip);
  if (!address) return AddressFamily::none;
  return address->v6 ? AddressFamily::v6 : AddressFamily::v4;
}

ErrorMessages ip_errors(std::string_view s) {
  const auto ip = IpAddress::parse(s);
  if (ip && ip->v4_mapped()) return {"must not be an IPv4-mapped IPv6 address"};
  if (ip) return {};
  return {"must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"};
}

ErrorMessages canonical_ip_errors(std::string_view s) {
  if (ErrorMessages errors = ip_errors(s); !errors.empty()) return errors;
  const std::string canonical = IpAddress::parse(s)->to_string();
  if (canonical == s) return {};
  return {"must be written as " + canonical};
}

ErrorMessages interface_address_errors(std::string_view s) {
  const auto prefix = Prefix::parse(s);
  if (!prefix || prefix->address.v4_mapped())
    return {"must be an IP address with a prefix length, such as 10.0.0.7/24"};
  if (prefix->to_string() == s) return {};
  return {"must be written as " + prefix->to_string()};
}

ErrorMessages endpoint_ip_errors(std::string_view s) {
  if (ErrorMessages errors = ip_errors(s); !errors.empty()) return errors;
  const IpAddress ip = *IpAddress::parse(s);
  const auto& b = ip.bytes;
  const bool v4 = !ip.v6;
  if (ip.unspecified()) return {"may not be unspecified (" + std::string(s) + ")"};
  if (ip.loopback()) return {"may not be in the loopback range (127.0.0.0/8, ::1/128)"};
  if (v4 ? b[0] == 169 && b[1] == 254 : b[0] == 0xfe && (b[1] & 0xc0U) == 0x80)
    return {"may not be in the link-local range (169.254.0.0/16, fe80::/10)"};
  if (v4 ? b[0] == 224 && b[1] == 0 && b[2] == 0 : b[0] == 0xff && (b[1] & 0x0fU) == 2)
    return {"may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)"};
  return {};
}

ErrorMessages cidr_errors(std::string_view s) {
  if (Prefix::parse(s)) return {};
  return {"must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"};
}

ErrorMessages network_errors(std::string_view s) {
  const auto network = Prefix::parse(s);
  if (!network) return cidr_errors(s);
  if (network->address.v4_mapped()) return {"must not have an IPv4-mapped IPv6 address"};
  if (s.find("/0") < s.size() - 2) return {"must not have leading 0s in IP or prefix length"};
  if (network_of(*network) == *network) return {};
  return {"must not have bits set beyond the prefix length"};
}

ErrorMessages legacy_network_errors(std::string_view s) {
  const auto network = Prefix::parse(s);
  if (network && !network->address.v4_mapped() && !feature_enabled("StrictIPCIDRValidation"))
    return {};
  return network_errors(s);
}

ErrorMessages service_name_errors(std::string_view s) {
  return feature_enabled("RelaxedServiceNameValidation") ? dns1123_label_errors(s)
                                                         : dns1035_label_errors(s);
}

bool is_strict_subnet(std::string_view inner, std::string_view outer) {
  const auto small = Prefix::parse(inner), large = Prefix::parse(outer);
  return small && large && small->length > large->length && large->contains(small->address);
}

ErrorMessages host_name_errors(std::string_view s) {
  if (address_family(s) != AddressFamily::none) return {"must be a DNS name, not an IP address"};
  return dns1123_subdomain_errors(s);
}

bool is_domain_prefixed_path(std::string_view text) {
  return domain_prefixed_path_errors(text).empty();
}

ErrorMessages domain_prefixed_path_errors(std::string_view s) {
  const std::string_view domain = next_token(s, '/');
  if (domain.empty() || s.empty())
    return {"must be a domain-prefixed path (such as \"acme.io/foo\")"};
  ErrorMessages out = dns1123_subdomain_errors(domain);
  constexpr std::string_view kMarks = "/-._~%!$&'()*+,;=:";
  if (!all(s, [&](char c) { return is_alnum(c) || kMarks.find(c) != std::string_view::npos; }))
    out.emplace_back("must have only the characters of a URL path after the domain");
  return out;
}

ErrorMessages percent_errors(std::string_view s) {
  if (s.size() > 1 && s.back() == '%' && all(s.substr(0, s.size() - 1), is_digit)) return {};
  return {std::string(kPercentRule)};
}

ErrorMessages format_errors(std::string_view format, std::string_view text) {
  if (format == "dns1123label") return dns1123_label_errors(text);
  if (format == "dns1123subdomain") return dns1123_subdomain_errors(text);
  if (format == "dns1035label") return dns1035_label_errors(text);
  if (format == "qualifiedname") return label_key_errors(text);
  if (format == "labelvalue") return label_value_errors(text);
  if (format == "pathsegment") return path_segment_errors(text);
  if (format == "drivername")
    return text.size() > kMaxLabel ? ErrorMessages{too_long(kMaxLabel)}
                                   : dns1123_subdomain_errors(lower(text));
  if (format == "hostname") return host_name_errors(text);
  if (format == "ip") return ip_errors(text);
  if (format == "cidr") return cidr_errors(text);
  return {};
}

ErrorMessages label_key_errors(std::string_view key) {
  ErrorMessages errors;
  std::string_view name = key;
  const auto slash = key.find('/');
  if (slash != std::string_view::npos) {
    name = key.substr(slash + 1);
    if (name.find('/') != std::string_view::npos) {
      errors.push_back("a valid label key " + std::string(kNameRule) +
                       " with an optional DNS subdomain prefix and '/' (e.g. "
                       "'example.com/MyName')");
      return errors;
    }
    const std::string_view prefix = key.substr(0, slash);
    if (prefix.empty()) {
      errors.emplace_back("prefix part must be non-empty");
    } else {
      for (const std::string& error : dns1123_subdomain_errors(prefix))
        errors.push_back("prefix part " + error);
    }
  }
  if (name.empty()) {
    errors.emplace_back("name part must be non-empty");
  } else if (name.size() > kMaxLabel) {
    errors.push_back("name part " + too_long(kMaxLabel));
  }
  if (!is_name(name)) errors.push_back("name part " + std::string(kNameRule));
  return errors;
}

ErrorMessages label_value_errors(std::string_view value) {
  ErrorMessages errors;
  if (value.size() > kMaxLabel) errors.push_back(too_long(kMaxLabel));
  if (!value.empty() && !is_name(value)) errors.emplace_back(kValueRule);
  return errors;
}

}  // namespace skiff::api
