#include "skiff/program/cmdutil/flag_types.hpp"

#include "skiff/api/schedule.hpp"

namespace skiff::cmdutil {

Result<bool> parse_bool(std::string_view text) {
  for (const std::string_view word : {"true", "True", "TRUE", "t", "T", "1"}) {
    if (text == word) return true;
  }
  for (const std::string_view word : {"false", "False", "FALSE", "f", "F", "0"}) {
    if (text == word) return false;
  }
  return bad_request("expected true or false");
}

Result<Duration> parse_duration(std::string_view text) {
  // So that it can be added to any clock reading.
  constexpr std::chrono::days kMaxDuration(3650);
  Result<Duration> duration = api::parse_go_duration(text);
  if (text.ends_with('d')) {
    const auto days = parse_integer<std::uint16_t>(text.substr(0, text.size() - 1));
    if (days) duration = Duration(std::chrono::days(*days));
  }
  if (duration && *duration >= Duration::zero() && *duration <= kMaxDuration) return duration;
  return bad_request("expected a duration such as 90s, 30m, 24h or 7d");
}

std::string duration_text(Duration duration) {
  if (duration == Duration::zero()) return "0";
  constexpr std::pair<Duration, const char*> kUnits[] = {
      {1h, "h"}, {1min, "m"}, {1s, "s"}, {1ms, "ms"}};
  for (const auto& [unit, name] : kUnits) {
    if (duration % unit == Duration::zero()) return fmt::format("{}{}", duration / unit, name);
  }
  return fmt::format("{}ns", duration / 1ns);
}

Error expected_one_of(const std::vector<std::string>& names) {
  if (names.size() < 2) return bad_request("expected " + join(names, ""));
  return bad_request(
      fmt::format("expected {} or {}", join({names.begin(), names.end() - 1}, ", "), names.back()));
}

Result<std::string> OneOf::operator()(std::string_view text) const {
  if (!contains(names, text)) return expected_one_of(names);
  return std::string(text);
}

}  // namespace skiff::cmdutil
