#include "disk_latency.hpp"

#include <algorithm>

namespace skiff::raft {
namespace {

constexpr Duration kReportLifetime = std::chrono::minutes(1);
// The candidate and the voter write in turn, and one of them may have to finish another write.
constexpr int kWritesPerElection = 3;

}  // namespace

void DiskLatency::write_ended() {
  recent_[writes_++ % recent_.size()] = stalled() ? Duration::zero() : pending();
  began_.reset();
}

Duration DiskLatency::local() const { return std::max(pending(), std::ranges::max(recent_)); }

void DiskLatency::report(Id server, Duration latency) {
  const TimePoint now = clock_.now();
  std::erase_if(reports_, [&](const auto& r) { return now - r.second.time > kReportLifetime; });
  reports_[server] = {latency > kStalled ? Duration::zero() : latency, now};
}

Duration DiskLatency::of(Id server) const {
  const auto it = reports_.find(server);
  const bool recent = it != reports_.end() && clock_.now() - it->second.time <= kReportLifetime;
  return recent ? it->second.latency : Duration::zero();
}

Duration DiskLatency::election_timeout(Duration base) const {
  Duration slowest = std::min(local(), kStalled);
  for (const auto& entry : reports_) slowest = std::max(slowest, of(entry.first));
  return (kWritesPerElection * slowest / base + 1) * base;
}

}  // namespace skiff::raft
