// Counts the record bytes written, by the first two segments of the key.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "skiff/lib/base/metrics.hpp"

namespace skiff::store {

class WriteMeter {
 public:
  static constexpr std::size_t kMaxNames = 64;  // more are counted as "other"

  explicit WriteMeter(metrics::Registry& registry) : registry_(registry) {}
  // On the writer's thread.
  void count(std::string_view key, std::size_t bytes);
  // If `key` is that of a CRD, counts the bytes of its resource as "other" from now on.
  void key_erased(std::string_view key);
  // Returns "core/pods" for "/core/pods/ns/name".
  static std::string_view resource_of(std::string_view key);

 private:
  metrics::Counter& counter(std::string name);
  metrics::Registry& registry_;
  std::map<std::string, metrics::Counter*, std::less<>> counters_;
};

}  // namespace skiff::store
