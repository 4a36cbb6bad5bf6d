// Faults between one process and the API: requests and responses are delayed or lost, watches lag,
// break and expire, the network is partitioned, and the process crashes right after a write.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "skiff/api/client/client.hpp"
#include "timeline.hpp"

namespace skiff::sim {

class ApiFaults {
 public:
  ApiFaults(Clock& clock, std::uint64_t seed) : clock_(clock), rng_(seed) {}

  bool lossy_requests = false;
  bool lossy_watches = false;
  TimePoint partitioned_until{};

  // Returns the client of the component `who`. It is valid until reset().
  client::Client& connect(const std::string& who, std::unique_ptr<client::Client> api);
  // Call when the process has stopped.
  void reset();

  // Picks a component, and crashes the process after one of that component's next few writes.
  void plan_crash();
  void cancel_crash() { victim_.clear(); }
  // The requests of a crashed process are never answered.
  bool crashed() const noexcept { return crashed_; }
  bool partitioned() const { return clock_.now() < partitioned_until; }
  std::int64_t open_watches() const noexcept { return open_watches_; }

 private:
  friend class FaultyClient;
  friend class FaultyWatch;
  enum class WriteFault : std::uint8_t { none, request_lost, response_lost, crash };
  WriteFault next_write(const std::string& who);
  bool loses(std::uint64_t percent) { return lossy_requests && rng_.percent(percent); }

  Clock& clock_;
  Rng rng_;
  std::map<std::string, std::unique_ptr<client::Client>> clients_;
  std::map<std::string, std::uint64_t> writes_;  // by component
  std::string victim_;
  std::uint64_t crash_at_ = 0;  // the victim's count of writes
  bool crashed_ = false;
  std::int64_t open_watches_ = 0;
};

}  // namespace skiff::sim
