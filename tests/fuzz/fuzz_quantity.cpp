// Fuzzes the values that objects hold as text: quantities, durations, regular expressions, and the
// formats of OpenAPI.
#include "formats/openapi.hpp"
#include "formats/request_uri.hpp"
#include "fuzz.hpp"
#include "skiff/api/domain_path.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/regex.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/lib/base/text.hpp"

using namespace skiff::api;

static void check_formats(std::string_view text) {
  for (const char* format : {"date-time", "date", "duration", "byte", "email", "hostname", "ipv4",
                             "ipv6", "cidr", "isbn", "creditcard", "k8s-short-name"}) {
    (void)has_openapi_format(format, text);
  }
  (void)is_domain_prefixed_path(text);
  if (const auto uri = RequestUri::parse(text))
    SKIFF_ASSERT(text.find(uri->host) != text.npos, "the host is a part of the text");
  if (const auto duration = parse_go_duration(text); duration && duration->count() >= 0) {
    const auto again = parse_go_duration(format_go_duration(*duration));
    SKIFF_ASSERT(again && *again == std::chrono::floor<std::chrono::milliseconds>(*duration),
                 "a duration reads back the same");
  }
}

// Compiling is slow, so only what follows a '~' is a pattern.
static void check_pattern(std::string_view text) {
  if (!text.starts_with('~')) return;
  text.remove_prefix(1);
  const Regex regex(text, RegexUse::route);
  SKIFF_ASSERT(regex.get() != nullptr || !regex.error().empty(), "an error says what is wrong");
  SKIFF_ASSERT(regex.get() == nullptr || min_regex_cost(text) <= kMaxRegexCost,
               "an expensive pattern is refused");
  (void)is_small_regex(text);
  (void)regex.partial_match(text);
}

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  check_formats(text);
  check_pattern(text);
  const auto q = Quantity::parse(text);
  if (!q) {
    SKIFF_ASSERT(!q.error().message.empty(), "an error says what is wrong");
    return 0;
  }
  const std::string canonical = q->to_string();
  const auto again = Quantity::parse(canonical);
  SKIFF_ASSERT(again.has_value() && *again == *q, "the canonical form means the same");
  SKIFF_ASSERT(again->to_string() == canonical, "the canonical form is stable");
  const auto kept = Quantity::canonicalize(text);
  SKIFF_ASSERT(kept.has_value() && *Quantity::parse(*kept) == *q, "what is kept means the same");
  SKIFF_ASSERT(*Quantity::canonicalize(*kept) == *kept, "what is kept is stable");
  SKIFF_ASSERT((*q - *q).zero(), "a quantity less itself is nothing");
  SKIFF_ASSERT(q->negative() == (q->value() < 0) && q->zero() == (q->value() == 0),
               "rounding keeps the sign");
  (void)(*q + *q).milli_value();
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static const std::vector<std::string_view> seeds = skiff::split(
      "0|1500m|1.5Gi|1024Mi|-0.5Gi|1e3|12E-6|100k|+007|1E|8Ei|0.1n|.5|5.|123456789012345678901|"
      "1.500|3u|1e-9|2Ki|9Ti|4Pi|7T|1G|6P|1h2m3.5s|3 days 4ms|2026-02-28T23:59:59.5+01:00|YQ==|"
      R"(g: "A \"b" (c) <a.b@[192.0.2.1]>;|=?utf-8?q?a?= <a@b>|https://u:p@[fe80::1%25e]:80/%41?b|)"
      R"(fd00::/8|978-0-306-40615-7|example.org/a|~^(?i:[a-z\d]{1,9})+?\pL$|~(?P<n>\Qa\E\x{41}))",
      '|');
  return seeds;
}
