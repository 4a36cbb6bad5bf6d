// How long the servers take to write their Raft logs. Votes and entries are acknowledged only once
// they are on disk, so timeouts that wait for those acknowledgements must allow for this.
#pragma once

#include <array>
#include <map>
#include <optional>

#include "skiff/storage/raft/raft.hpp"

namespace skiff::raft {

class DiskLatency {
 public:
  // A write that takes longer than this is a failure, which no timeout makes up for.
  static constexpr Duration kStalled = std::chrono::seconds(10);

  explicit DiskLatency(const Clock& clock) : clock_(clock) {}

  // Call around each write of this server's log.
  void write_began() { began_ = clock_.now(); }
  void write_ended();
  bool stalled() const { return pending() > kStalled; }

  // The longest of this server's recent writes, including the one in progress.
  Duration local() const;
  // Records local() of another server.
  void report(Id server, Duration latency);
  // Zero if that server has not reported recently, or has stalled.
  Duration of(Id server) const;

  // Returns the smallest multiple of `base` that allows for an election on the slowest disk.
  Duration election_timeout(Duration base) const;

 private:
  struct Report {
    Duration latency{};
    TimePoint time;
  };
  Duration pending() const { return began_ ? clock_.now() - *began_ : Duration::zero(); }

  const Clock& clock_;
  std::optional<TimePoint> began_;
  // Kept by count, not by age: an idle server's disk is no faster than it was.
  std::array<Duration, 16> recent_{};
  std::size_t writes_ = 0;
  std::map<Id, Report> reports_;
};

}  // namespace skiff::raft
