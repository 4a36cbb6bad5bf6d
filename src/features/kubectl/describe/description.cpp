#include "describe/description.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <ctime>

#include "skiff/api/age.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

constexpr std::size_t kGap = 2;  // between columns

using Line = std::vector<std::string_view>;

// Widths of `column` and those right of it, for the lines in [from, to); a column ends where a line
// has no such cell, or only as its last one.
void measure_columns(const std::vector<Line>& lines, std::size_t from, std::size_t to,
                     std::size_t column, std::vector<std::vector<std::size_t>>& widths) {
  while (from < to) {
    if (column + 1 >= lines[from].size()) {
      ++from;
      continue;
    }
    std::size_t end = from;
    std::size_t width = 0;
    for (; end < to && column + 1 < lines[end].size(); ++end) {
      width = std::max(width, character_count(lines[end][column]) + kGap);
    }
    for (std::size_t i = from; i < end; ++i) widths[i].push_back(width);
    measure_columns(lines, from, end, column + 1, widths);
    from = end;
  }
}

std::string shortened(std::string_view text, std::size_t limit) {
  return text.size() <= limit ? std::string(text) : std::string(text.substr(0, limit)) + "...";
}

}  // namespace

std::string align(std::string_view text) {
  std::vector<Line> lines;
  for (const std::string_view line : split(text, '\n')) lines.push_back(split(line, '\t'));
  std::vector<std::vector<std::size_t>> widths(lines.size());
  measure_columns(lines, 0, lines.size(), 0, widths);
  std::string out;
  for (std::size_t i = 0; i < lines.size(); ++i) {
    if (i > 0) out += '\n';
    for (std::size_t j = 0; j < lines[i].size(); ++j) {
      out += lines[i][j];
      if (j < widths[i].size()) out.append(widths[i][j] - character_count(lines[i][j]), ' ');
    }
  }
  return out;
}

void Description::line(int level, std::string_view text) {
  pending_.append(static_cast<std::size_t>(level) * 2, ' ');
  pending_ += text;
  pending_ += '\n';
}

void Description::field(int level, std::string_view label, std::string_view value) {
  line(level, fmt::format("{}:\t{}", label, value));
}

void Description::field_if_set(int level, std::string_view label, std::string_view value) {
  if (!value.empty()) field(level, label, value);
}

void Description::values(int level, std::string_view label, const std::vector<std::string>& all) {
  field(level, label, all.empty() ? "<none>" : join(all, "\n\t"));
}

void Description::quantities(int level, std::string_view label, api::MapView<api::Value> map) {
  if (!map.empty()) line(level, fmt::format("{}:", label));
  for (const auto& [name, quantity] : sorted_entries(map))
    field(level + 1, name, text_of(quantity));
}

void Description::labels(int level, std::string_view label, api::MapView<std::string> map) {
  std::vector<std::string> all;
  for (const auto& [name, value] : sorted_entries(map)) all.push_back(name + "=" + value);
  values(level, label, all);
}

void Description::annotations(int level, std::string_view label, api::MapView<std::string> map) {
  constexpr std::size_t kMaxWidth = 140;
  std::string title = std::string(label) + ":";
  for (const auto& [name, value] : sorted_entries(map)) {
    if (name == "kubectl.kubernetes.io/last-applied-configuration") continue;
    std::string_view text = value;
    if (text.ends_with('\n')) text.remove_suffix(1);
    if (text.size() + name.size() + 2 <= kMaxWidth && text.find('\n') == std::string_view::npos) {
      line(level, fmt::format("{}\t{}: {}", title, name, text));
    } else {
      line(level, fmt::format("{}\t{}:", title, name));
      for (const std::string_view part : split(text, '\n')) {
        line(level, "\t  " + shortened(part, kMaxWidth - 2));
      }
    }
    title.clear();
  }
  if (!title.empty()) line(level, title + "\t<none>");
}

void Description::end_section() {
  aligned_ += align(pending_);
  pending_.clear();
}

std::string Description::take() {
  end_section();
  return std::move(aligned_);
}

std::string joined_labels(api::MapView<std::string> map) {
  std::string out;
  for (const auto& [name, value] : sorted_entries(map)) {
    out += (out.empty() ? "" : ",") + name + "=" + value;
  }
  return out.empty() ? "<none>" : out;
}

std::string selector_text(api::metav1::LabelSelector selector) {
  std::vector<std::string> parts;
  for (const auto [name, value] : selector.match_labels()) {
    parts.push_back(std::string(name) + "=" + value);
  }
  for (const auto expression : selector.match_expressions()) {
    const auto& key = expression.key();
    const auto& op = expression.operator_();
    const std::string values = join(api::to_vector(expression.values()), ",");
    if (op == "Exists") parts.push_back(key);
    if (op == "DoesNotExist") parts.push_back("!" + key);
    if (op == "In") parts.push_back(key + " in (" + values + ")");
    if (op == "NotIn") parts.push_back(key + " notin (" + values + ")");
  }
  std::sort(parts.begin(), parts.end());
  return parts.empty() ? "<none>" : join(parts, ",");
}

std::string long_time(const std::string& timestamp) {
  const auto at = parse_time(timestamp);
  if (!at) return "<unset>";
  const std::time_t seconds =
      std::chrono::duration_cast<std::chrono::seconds>(at->time_since_epoch()).count();
  std::tm parts{};
  ::localtime_r(&seconds, &parts);
  char text[64];
  const std::size_t size = std::strftime(text, sizeof text, "%a, %d %b %Y %H:%M:%S %z", &parts);
  return {text, size};
}

std::string text_of(const Value& value) {
  return value.is_string() ? value.as_string() : api::to_json(value);
}

std::string event_age(api::corev1::Event event, WallTime now) {
  const auto& first = event.event_time().empty() ? event.first_timestamp() : event.event_time();
  const std::string age = api::age_of(first, now);
  const auto series = event.series();
  const std::int64_t count = series.is_set() ? series.count() : event.count();
  if (!series.is_set() && count < 2) return age;
  const auto& last = series.is_set() ? series.last_observed_time() : event.last_timestamp();
  return fmt::format("{} (x{} over {})", api::age_of(last, now), count, age);
}

}  // namespace skiff::kubectl
