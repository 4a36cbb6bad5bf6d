// Formats object ages as kubectl does.
#include "skiff/api/age.hpp"

#include "skiff/lib/base/seconds.hpp"

namespace skiff::api {
namespace {

std::string two_units(std::int64_t big, char big_unit, std::int64_t small, char small_unit) {
  std::string out = fmt::format("{}{}", big, big_unit);
  if (small != 0) out += fmt::format("{}{}", small, small_unit);
  return out;
}

}  // namespace

std::string human_duration(Duration d) {
  const std::int64_t seconds = std::chrono::duration_cast<std::chrono::seconds>(d).count();
  if (seconds < -1) return "<invalid>";
  if (seconds < 0) return "0s";
  if (seconds < 120) return fmt::format("{}s", seconds);
  const std::int64_t minutes = seconds / 60;
  if (minutes < 10) return two_units(minutes, 'm', seconds % 60, 's');
  if (minutes < 180) return fmt::format("{}m", minutes);
  const std::int64_t hours = minutes / 60;
  if (hours < 8) return two_units(hours, 'h', minutes % 60, 'm');
  if (hours < 48) return fmt::format("{}h", hours);
  const std::int64_t days = hours / 24;
  if (days < 8) return two_units(days, 'd', hours % 24, 'h');
  if (days < 365 * 2) return fmt::format("{}d", days);
  if (days < 365 * 8) return two_units(days / 365, 'y', days % 365, 'd');
  return fmt::format("{}y", days / 365);
}

std::string age_of(const Value& timestamp, WallTime now) {
  const auto at = parse_clamped_time(timestamp.as_string());
  if (!at) return "<unknown>";
  return human_duration(now - *at);
}

}  // namespace skiff::api
