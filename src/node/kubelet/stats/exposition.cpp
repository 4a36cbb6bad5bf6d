#include "stats/exposition.hpp"

#include <fmt/format.h>

namespace skiff::kubelet {

void Exposition::add(const Metric& metric, const Labels& labels, double value,
                     std::optional<WallTime> at) {
  const std::string_view name = metric.name;
  std::string& out = families_[name];
  if (out.empty()) {
    out = fmt::format("# HELP {0} {1}\n# TYPE {0} {2}\n", name, metric.help,
                      name.ends_with("_total") ? "counter" : "gauge");
  }
  out += name;
  char separator = '{';
  for (const auto& [label, text] : labels) {
    out += std::exchange(separator, ',') + label + "=\"";
    for (const char c : text) {
      if (c == '"' || c == '\\' || c == '\n') out += '\\';
      out += c == '\n' ? 'n' : c;
    }
    out += '"';
  }
  out += fmt::format("{} {}", labels.empty() ? "" : "}", value);
  if (at) out += fmt::format(" {}", at->time_since_epoch() / 1ms);
  out += '\n';
}

std::string Exposition::text() const {
  std::string out;
  for (const auto& [name, family] : families_) out += family;
  return out;
}

}  // namespace skiff::kubelet
