// The formats accept what kube-openapi's strfmt accepts, which is not always what their RFCs say.
#include "formats/openapi.hpp"

#include <algorithm>
#include <chrono>
#include <functional>

#include "formats/email.hpp"
#include "formats/formats.hpp"
#include "formats/request_uri.hpp"
#include "skiff/api/regex.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/api/version.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/loop_allowance.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {
namespace string_formats {

bool matches(std::string_view pattern, std::string_view text) {
  // That of "hostname" is large.
  LoopAllowance::charge(is_small_regex(pattern) ? pattern.size() * text.size() : SIZE_MAX);
  return Regex::cached(pattern, RegexUse::schema)->partial_match(text);
}

bool is_ascii_letter(char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }

// Removes and returns the longest prefix whose characters satisfy `belongs`.
template <class Predicate>
std::string_view take_while(std::string_view& rest, Predicate belongs) {
  const std::string_view out(rest.begin(), std::ranges::find_if_not(rest, belongs));
  rest.remove_prefix(out.size());
  return out;
}

bool is_date(std::string_view text) {
  if (text.size() != 10 || text[4] != '-' || text[7] != '-') return false;
  const auto year = parse_integer<std::uint16_t>(text.substr(0, 4));
  const auto month = parse_integer<unsigned>(text.substr(5, 2));
  const auto day = parse_integer<unsigned>(text.substr(8));
  return year && month && day &&
         (std::chrono::year(*year) / std::chrono::month(*month) / std::chrono::day(*day)).ok();
}

// Any character may precede the fraction, and what follows a second T is ignored.
bool is_date_time(std::string_view text) {
  const std::string folded = lower(text);
  std::string_view rest = folded;
  return is_date(next_token(rest, 't')) &&
         matches(R"(^([01]\d|2[0-3])(:[0-5]\d){2}(.\d+)?(z|[+-]\d\d:\d\d)$)",
                 next_token(rest, 't'));
}

// A unit is one of the short names, or starts with the stem. Zero for other words.
std::uint64_t nanoseconds_in(std::string_view unit) {
  struct Unit {
    std::string_view names[2];
    std::string_view stem;
    std::chrono::nanoseconds length;
  };
  constexpr Unit kUnits[] = {{{"ns"}, "nano", std::chrono::nanoseconds(1)},
                             {{"us", "µs"}, "micro", std::chrono::microseconds(1)},
                             {{"ms"}, "milli", std::chrono::milliseconds(1)},
                             {{"s"}, "sec", std::chrono::seconds(1)},
                             {{"m"}, "min", std::chrono::minutes(1)},
                             {{"h", "hr"}, "hour", std::chrono::hours(1)},
                             {{"d"}, "day", std::chrono::days(1)},
                             {{"w", "wk"}, "week", std::chrono::weeks(1)}};
  for (const Unit& u : kUnits) {
    if (std::ranges::count(u.names, unit) > 0 || unit.starts_with(u.stem))
      return static_cast<std::uint64_t>(u.length.count());
  }
  return 0;
}

// Adds up every number that has a unit, and ignores the rest of the text.
std::optional<std::chrono::nanoseconds> sum_of_units(std::string_view text) {
  std::optional<std::uint64_t> sum;  // overflows as in Go
  while (!text.empty()) {
    take_while(text, std::not_fn(is_digit));
    const auto count = parse_integer(take_while(text, is_digit));
    take_while(text,
               [](char c) { return std::string_view(" \t\n\f\r").find(c) != std::string::npos; });
    std::string unit = lower(take_while(text, is_ascii_letter));
    for (constexpr std::string_view kMicro = "µ"; text.starts_with(kMicro);) {
      text.remove_prefix(kMicro.size());
      unit.append(kMicro).append(lower(take_while(text, is_ascii_letter)));
    }
    if (unit.empty()) continue;
    if (!count) return std::nullopt;
    if (const std::uint64_t length = nanoseconds_in(unit); length != 0)
      sum = sum.value_or(0) + static_cast<std::uint64_t>(*count) * length;
  }
  if (!sum) return std::nullopt;
  return std::chrono::nanoseconds(static_cast<std::int64_t>(*sum));
}

// A name without dots may have a dash only as its second character.
bool is_hostname(std::string_view text) {
  constexpr std::size_t kMaxNameBytes = 255, kMaxLabelBytes = 63;
  const auto fits = [](std::string_view label) { return label.size() <= kMaxLabelBytes; };
  return text.size() <= kMaxNameBytes && std::ranges::all_of(split(text, '.'), fits) &&
         matches(R"(^([\d\pL\pS]-?[\d\pL\pS]*|([\d\pL\pS]+(-+[\d\pL\pS]+)*\.)+\pL\pL+)$)", text);
}

// The formats ipv4 and cidr allow leading zeros, which do not mean octal.
std::string without_leading_zeros(std::string_view address) {
  std::string out;
  for (std::size_t i = 0; i < address.size(); ++i) {
    const bool starts_number = out.empty() || hex_digit(out.back()) < 0;
    const bool digit_follows = i + 1 < address.size() && hex_digit(address[i + 1]) >= 0;
    if (address[i] != '0' || !starts_number || !digit_follows) out += address[i];
  }
  return out;
}

// Includes IPv6 addresses that end with an IPv4 address.
bool is_ipv4(std::string_view text) {
  return text.find('.') != text.npos && IpAddress::parse(without_leading_zeros(text));
}

bool is_ipv6(std::string_view text) {
  return text.find(':') != text.npos && IpAddress::parse(text);
}

bool is_cidr(std::string_view text) {
  return Prefix::parse(without_leading_zeros(text)).has_value();
}

// Padded, without line breaks, and not empty.
bool is_base64(std::string_view text) {
  if (text.empty() || text.size() % 4 != 0) return false;
  take_while(text,
             [](char c) { return is_ascii_letter(c) || is_digit(c) || c == '+' || c == '/'; });
  return text.empty() || text == "=" || text == "==";
}

std::string without_separators(std::string_view isbn) {
  std::string out(isbn);
  std::erase_if(out,
                [](char c) { return std::string_view("- \t\n\f\r").find(c) != std::string::npos; });
  return out;
}

bool is_isbn10(std::string_view text) {
  const std::string digits = without_separators(text);
  if (!matches(R"(^\d{9}[\dX]$)", digits)) return false;
  int sum = 0, weight = 10;
  for (const char c : digits) sum += weight-- * (c == 'X' ? 10 : c - '0');
  return sum % 11 == 0;
}

bool is_isbn13(std::string_view text) {
  const std::string digits = without_separators(text);
  if (digits.size() != 13 || !std::ranges::all_of(digits, is_digit)) return false;
  int sum = 0;
  for (std::size_t i = 0; i < digits.size(); ++i) sum += (i % 2 == 0 ? 1 : 3) * (digits[i] - '0');
  return sum % 10 == 0;
}

// The prefix and length of a known issuer, and Luhn's check. Other characters are ignored.
bool is_credit_card(std::string_view text) {
  std::string digits(text);
  std::erase_if(digits, std::not_fn(is_digit));
  constexpr std::string_view kIssuers =
      R"(^(4\d{12}|3(0[0-5]|[68]\d)\d{11}|(3[47]\d\d|1800|2131)\d{11}|)"
      R"((4\d{3}|5[1-5]\d\d|[36]5\d\d|6011)\d{12})$)";
  if (!matches(kIssuers, digits)) return false;
  int sum = 0;
  for (std::size_t i = 0; i < digits.size(); ++i) {
    int n = digits[digits.size() - 1 - i] - '0';
    if (i % 2 == 1) n = n > 4 ? 2 * n - 9 : 2 * n;
    sum += n;
  }
  return sum % 10 == 0;
}

// Has a function or a pattern.
struct Format {
  std::string_view name;
  bool (*accepts)(std::string_view text) = nullptr;
  std::string_view pattern;
  Release since = kOldestRelease;
};

constexpr Format kFormats[] = {
    {"datetime", is_date_time},
    {"date", is_date},
    {"duration", [](std::string_view text) { return parse_openapi_duration(text).has_value(); }},
    {"byte", is_base64},
    {"uri", [](std::string_view text) { return RequestUri::parse(text).has_value(); }},
    {"email", is_email_address},
    {"hostname", is_hostname},
    {"ipv4", is_ipv4},
    {"ipv6", is_ipv6},
    {"cidr", is_cidr},
    {"isbn", [](std::string_view text) { return is_isbn10(text) || is_isbn13(text); }},
    {"isbn10", is_isbn10},
    {"isbn13", is_isbn13},
    {"creditcard", is_credit_card},
    {"password", [](std::string_view) { return true; }},
    {"bsonobjectid", nullptr, "^[0-9a-fA-F]{24}$"},
    {"uuid", nullptr, "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{12}$"},
    {"uuid3", nullptr, "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?3[0-9a-f]{3}-?[0-9a-f]{4}-?[0-9a-f]{12}$"},
    {"uuid4", nullptr,
     "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?4[0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}$"},
    {"uuid5", nullptr,
     "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?5[0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}$"},
    {"mac", nullptr,
     "(?i)^[0-9a-f]{2}((:[0-9a-f]{2}){5}|(:[0-9a-f]{2}){7}|(:[0-9a-f]{2}){19}|"
     "(-[0-9a-f]{2}){5}|(-[0-9a-f]{2}){7}|(-[0-9a-f]{2}){19}|"
     "[0-9a-f]{2}((\\.[0-9a-f]{4}){2,3}|(\\.[0-9a-f]{4}){9}))$|"
     "^([0-9a-f]{12}|[0-9a-f]{16}|[0-9a-f]{40})$"},
    {"ssn", nullptr, R"(^\d{3}[- ]\d{2}[- ]\d{4}$)"},
    {"hexcolor", nullptr, "^#?([0-9a-fA-F]{3}|[0-9a-fA-F]{6})$"},
    {"rgbcolor", nullptr,
     R"(^rgb\((\s*([1-9]?\d|1\d\d|2[0-4]\d|25[0-5])\s*,){2})"
     R"(\s*([1-9]?\d|1\d\d|2[0-4]\d|25[0-5])\s*\)$)"},
    // 1.34 knows these two, but stays compatible with the release before it.
    {"k8sshortname", [](std::string_view text) { return dns1123_label_errors(text).empty(); }, "",
     Release{35}},
    {"k8slongname", [](std::string_view text) { return dns1123_subdomain_errors(text).empty(); },
     "", Release{35}},
};

const Format* find(std::string_view format) {
  std::string name(format);
  std::erase(name, '-');  // "date-time" is "datetime"
  const Format* found = std::ranges::find(kFormats, name, &Format::name);
  return found != std::end(kFormats) && found->since <= release() ? found : nullptr;
}

}  // namespace string_formats
}  // namespace

bool matches_regex(const std::string& pattern, std::string_view text) {
  return Regex::cached(pattern, RegexUse::schema)->partial_match(text);
}

std::optional<std::chrono::nanoseconds> parse_openapi_duration(std::string_view text) {
  if (const Result<Duration> parsed = parse_go_duration(text)) return *parsed;
  return string_formats::sum_of_units(text);
}

bool is_known_openapi_format(std::string_view format) {
  return string_formats::find(format) != nullptr;
}

bool has_openapi_format(std::string_view format, std::string_view text) {
  const auto* known = string_formats::find(format);
  if (!known) return true;
  return known->accepts ? known->accepts(text) : string_formats::matches(known->pattern, text);
}

}  // namespace skiff::api
