// Parsers for the values of single flags.
#include <charconv>

#include "options/options.hpp"

namespace skiff::app {

Result<Duration> parse_span(std::string_view text) {
  std::int64_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  const std::string_view unit(end, static_cast<std::size_t>(text.data() + text.size() - end));
  constexpr std::int64_t kMax = 1'000'000;
  const bool good = error == std::errc() && number >= 0 && number <= kMax;
  if (good && unit == "s") return Duration(std::chrono::seconds(number));
  if (good && unit == "m") return Duration(std::chrono::minutes(number));
  if (good && unit == "h" && number <= kMax / 24) return Duration(std::chrono::hours(number));
  if (good && unit == "d" && number <= kMax / 576) return Duration(std::chrono::hours(24 * number));
  if (good && unit.empty() && number == 0) return Duration::zero();
  return bad_request("\"" + std::string(text) +
                     "\" is not a valid duration; use a value such as 90s, 30m, 24h or 7d");
}

Result<std::pair<std::uint16_t, std::uint16_t>> parse_ingress_ports(std::string_view text) {
  std::pair<std::uint16_t, std::uint16_t> ports;
  const char* end = text.data() + text.size();
  const auto first = std::from_chars(text.data(), end, ports.first);
  const bool comma = first.ec == std::errc() && first.ptr != end && *first.ptr == ',';
  const auto second = std::from_chars(comma ? first.ptr + 1 : end, end, ports.second);
  const bool good = comma && second.ec == std::errc() && second.ptr == end;
  if (good && ports.first > 0 && ports.second > 0 && ports.first != ports.second) return ports;
  return Error{Code::bad_request,
               "--ingress-ports " + std::string(text) + ": expected two ports, such as 80,443"};
}

}  // namespace skiff::app
