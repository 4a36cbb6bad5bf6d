// Warnings that a broken peer could repeat a thousand times a second: each is logged every ten
// seconds at most.
#pragma once

#include <map>
#include <string>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::raft {

class ThrottledLog {
 public:
  explicit ThrottledLog(const Clock& clock) : clock_(clock) {}

  // Messages with the same `source` (a server's address or a topic) share a rate limit.
  void operator()(const std::string& source, std::string_view message, const Error& error) {
    if (due(source)) log::warn("raft", message, {{"source", source}, {"error", error}});
  }

  bool due(const std::string& source) {
    const TimePoint now = clock_.now();
    if (last_.size() > kMaxSources) last_.clear();
    const auto [it, fresh] = last_.try_emplace(source, now);
    if (!fresh && now - it->second < kInterval) return false;
    it->second = now;
    return true;
  }

 private:
  static constexpr Duration kInterval = std::chrono::seconds(10);
  static constexpr std::size_t kMaxSources = 256;  // peers choose the source names

  const Clock& clock_;
  std::map<std::string, TimePoint> last_;
};

}  // namespace skiff::raft
