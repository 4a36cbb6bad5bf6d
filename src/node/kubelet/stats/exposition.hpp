// Writes metrics that are computed for one scrape, in the Prometheus text format.
#pragma once

#include <concepts>
#include <map>
#include <optional>
#include <string>

#include "skiff/lib/base/clock.hpp"

namespace skiff::kubelet {

class Exposition {
 public:
  struct Metric {
    const char* name;  // a counter if it ends in _total, else a gauge
    const char* help;
  };
  using Labels = std::map<std::string, std::string>;

  // `at` is when the value was measured, if that was not at the time of the scrape.
  void add(const Metric& metric, const Labels& labels, double value,
           std::optional<WallTime> at = std::nullopt);
  void add(const Metric& metric, const Labels& labels, std::integral auto value,
           std::optional<WallTime> at = std::nullopt) {
    add(metric, labels, static_cast<double>(value), at);
  }
  std::string text() const;

 private:
  std::map<std::string_view, std::string> families_;
};

}  // namespace skiff::kubelet
