// Parsers for the values of single flags.
#include <charconv>

#include "skiff/program/daemon/options.hpp"

namespace skiff::daemon {

Result<Duration> parse_duration_flag(std::string_view text) {
  std::int64_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  const std::string_view unit(end, static_cast<std::size_t>(text.data() + text.size() - end));
  constexpr std::int64_t kMax = 1'000'000;
  const bool valid = error == std::errc() && number >= 0 && number <= kMax;
  if (valid && unit == "s") return Duration(std::chrono::seconds(number));
  if (valid && unit == "m") return Duration(std::chrono::minutes(number));
  if (valid && unit == "h" && number <= kMax / 24) return Duration(std::chrono::hours(number));
  if (valid && unit == "d" && number <= kMax / 576)
    return Duration(std::chrono::hours(24 * number));
  if (valid && unit.empty() && number == 0) return Duration::zero();
  return bad_request("\"" + std::string(text) +
                     "\" is not a valid duration; use a value such as 90s, 30m, 24h or 7d");
}

}  // namespace skiff::daemon
