// Parses the rules for simulated pods.

#include "skiff/api/schedule.hpp"
#include "skiff/features/simulated/nodes.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::simulated {
namespace {

using api::Value;

// "2s" or "1s-3s"
Result<DurationRange> parse_duration_range(const std::string& text) {
  const std::size_t dash = text.find('-');
  SKIFF_TRY(const Duration minimum, api::parse_go_duration(text.substr(0, dash)));
  if (dash == std::string::npos) return DurationRange{minimum, minimum};
  SKIFF_TRY(const Duration maximum, api::parse_go_duration(text.substr(dash + 1)));
  if (maximum < minimum) return bad_request(text + ": the shorter duration must come first");
  return DurationRange{minimum, maximum};
}

// "10%"
Result<double> parse_percentage(const Value& value) {
  const auto& text = value.as_string();
  const int percent = parse_integer<int>(text.substr(0, text.size() - 1)).value_or(-1);
  if (!text.ends_with('%') || percent < 0 || percent > 100)
    return bad_request("fails: expected a percentage, such as 10%");
  return percent / 100.0;
}

Result<Rule> parse_rule(const Value& document) {
  Rule out;
  for (const api::Member& m : document.members()) {
    const std::string_view name = m.name;
    if (name == "namespace") {
      out.ns = m.value.as_string();
    } else if (name == "selector") {
      SKIFF_TRY(out.selector, api::LabelSelector::parse(m.value.as_string()));
    } else if (name == "starts") {
      SKIFF_TRY(out.start_delay, parse_duration_range(m.value.as_string()));
    } else if (name == "runs") {
      SKIFF_TRY(out.run_time, parse_duration_range(m.value.as_string()));
    } else if (name == "exitCode") {
      if (!m.value.is_int()) return bad_request("exitCode: expected a number");
      out.exit_code = static_cast<int>(m.value.as_int());
    } else if (name == "fails") {
      SKIFF_TRY(out.failure_rate, parse_percentage(m.value));
    } else {
      return bad_request(
          "unknown field \"" + std::string(name) +
          "\"; valid fields are namespace, selector, starts, runs, exitCode and fails");
    }
  }
  return out;
}

}  // namespace

Result<std::vector<Rule>> parse_rules(const Value& document) {
  if (!document["pods"].is_array()) return bad_request("expected a list named pods");
  std::vector<Rule> out;
  for (const Value& rule : document["pods"].items()) {
    auto parsed = parse_rule(rule);
    if (!parsed) return annotate(parsed.error(), fmt::format("pods[{}]", out.size()));
    out.push_back(std::move(*parsed));
  }
  return out;
}

}  // namespace skiff::simulated
