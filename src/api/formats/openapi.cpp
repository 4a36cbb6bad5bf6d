// The formats follow kube-openapi's strfmt.
#include "formats/openapi.hpp"

#include <algorithm>

#include "formats/formats.hpp"
#include "skiff/api/regex.hpp"
#include "skiff/lib/base/loop_allowance.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

struct Pattern {
  std::string_view name;
  std::string pattern;
};

const std::vector<Pattern>& patterns() {
  static const std::vector<Pattern> all = {
      {"bsonobjectid", "^[0-9a-fA-F]{24}$"},
      {"uuid", "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{12}$"},
      {"uuid3", "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?3[0-9a-f]{3}-?[0-9a-f]{4}-?[0-9a-f]{12}$"},
      {"uuid4", "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?4[0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}$"},
      {"uuid5", "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?5[0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}$"},
      {"email", "^[^@\\s]+@[^@\\s]+$"},
      {"mac",
       "(?i)^[0-9a-f]{2}((:[0-9a-f]{2}){5}|(:[0-9a-f]{2}){7}|(:[0-9a-f]{2}){19}|"
       "(-[0-9a-f]{2}){5}|(-[0-9a-f]{2}){7}|(-[0-9a-f]{2}){19}|"
       "[0-9a-f]{2}((\\.[0-9a-f]{4}){2,3}|(\\.[0-9a-f]{4}){9}))$|"
       "^([0-9a-f]{12}|[0-9a-f]{16}|[0-9a-f]{40})$"},
      {"hostname",
       "^([a-zA-Z0-9_\\pL]([a-zA-Z0-9_\\pL-]{0,62}[a-zA-Z0-9_\\pL])?)"
       "(\\.[a-zA-Z0-9_\\pL]([a-zA-Z0-9_\\pL-]{0,62}[a-zA-Z0-9_\\pL])?)*\\.?$"},
      {"uri", "^([a-zA-Z][a-zA-Z0-9+.-]*:[^\\s]+|/[^\\s]*)$"},
      {"ssn", "^\\d{3}[- ]?\\d{2}[- ]?\\d{4}$"},
      {"hexcolor", "^#?([0-9a-fA-F]{3}|[0-9a-fA-F]{6})$"},
      {"rgbcolor", "^rgb\\(\\s*\\d{1,3}\\s*,\\s*\\d{1,3}\\s*,\\s*\\d{1,3}\\s*\\)$"},
      {"date", "^\\d{4}-(0[1-9]|1[0-2])-(0[1-9]|[12]\\d|3[01])$"},
      {"datetime",
       "^\\d{4}-(0[1-9]|1[0-2])-(0[1-9]|[12]\\d|3[01])[Tt ]([01]\\d|2[0-3]):[0-5]\\d:"
       "([0-5]\\d|60)(\\.\\d+)?([Zz]|[+-]\\d{2}:?\\d{2})?$"},
      {"duration",
       "^[+-]?(\\d+(\\.\\d*)?|\\.\\d+)\\s*(ns|us|µs|μs|ms|s|m|h|d|w|nanos?|micros?|"
       "millis?|secs?|seconds?|mins?|minutes?|hours?|days?|weeks?)"
       "((\\d+(\\.\\d*)?|\\.\\d+)(ns|us|µs|μs|ms|s|m|h))*$|^0$"},
      {"k8sshortname", "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"},
      {"k8slongname", "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"},
  };
  return all;
}

std::string digits_of(std::string_view text) {
  std::string out;
  for (const char c : text) {
    if ((c >= '0' && c <= '9') || c == 'X' || c == 'x') out += c;
  }
  return out;
}

bool is_isbn10(std::string_view text) {
  const std::string d = digits_of(text);
  if (d.size() != 10) return false;
  int sum = 0;
  for (int i = 0; i < 10; ++i) {
    const char c = d[static_cast<std::size_t>(i)];
    if (c == 'X' || c == 'x') {
      if (i != 9) return false;
      sum += 10;
    } else {
      sum += (10 - i) * (c - '0');
    }
  }
  return sum % 11 == 0;
}

bool is_isbn13(std::string_view text) {
  const std::string d = digits_of(text);
  if (d.size() != 13 || d.find_first_of("Xx") != std::string::npos) return false;
  int sum = 0;
  for (std::size_t i = 0; i < 13; ++i) sum += (i % 2 == 0 ? 1 : 3) * (d[i] - '0');
  return sum % 10 == 0;
}

// Luhn's check over 13 to 19 digits.
bool is_credit_card(std::string_view text) {
  const std::string d = digits_of(text);
  if (d.size() < 13 || d.size() > 19) return false;
  int sum = 0;
  for (std::size_t i = 0; i < d.size(); ++i) {
    int n = d[d.size() - 1 - i] - '0';
    if (i % 2 == 1) n = n > 4 ? 2 * n - 9 : 2 * n;
    sum += n;
  }
  return sum % 10 == 0;
}

}  // namespace

bool matches_regex(const std::string& pattern, std::string_view text) {
  return Regex::cached(pattern, RegexUse::schema)->partial_match(text);
}

bool is_known_openapi_format(std::string_view format) {
  constexpr std::string_view kOthers[] = {"ipv4",   "ipv6",  "cidr",       "byte",     "isbn10",
                                          "isbn13", "isbn",  "creditcard", "password", "int32",
                                          "int64",  "float", "double"};
  std::string name(format);
  std::erase(name, '-');
  return std::ranges::count(kOthers, name) + std::ranges::count(patterns(), name, &Pattern::name) >
         0;
}

bool has_openapi_format(std::string_view format, const std::string& text) {
  std::string name(format);
  std::erase(name, '-');  // "date-time" is "datetime"
  if (name == "ipv4") return address_family(text) == AddressFamily::v4;
  if (name == "ipv6") return address_family(text) == AddressFamily::v6;
  if (name == "cidr") return cidr_errors(text).empty();
  if (name == "byte") return base64_decode(text).has_value();
  if (name == "isbn10") return is_isbn10(text);
  if (name == "isbn13") return is_isbn13(text);
  if (name == "isbn") return is_isbn10(text) || is_isbn13(text);
  if (name == "creditcard") return is_credit_card(text);
  for (const Pattern& p : patterns()) {
    if (p.name != name) continue;
    // That of "hostname" is large.
    LoopAllowance::charge(is_small_regex(p.pattern) ? p.pattern.size() * text.size() : SIZE_MAX);
    return matches_regex(p.pattern, text);
  }
  return true;
}

}  // namespace skiff::api
