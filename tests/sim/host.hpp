// A simulated machine: a clock that may be wrong, and a disk that may be slow, full or failing.
// Both survive process crashes.
#pragma once

#include <memory>
#include <string>

#include "world.hpp"

namespace skiff::sim {

// The world's time with an offset and a different rate. A paused host's timers do not fire.
class HostClock final : public Clock {
 public:
  explicit HostClock(World& world);

  TimePoint now() const noexcept override;
  WallTime wall() const noexcept override;
  Task<void> sleep_until(TimePoint when) override;

  void set_rate(double rate);  // seconds here in a second of the world
  void jump_wall(Duration d) { wall_skew_ += d; }
  void pause() { paused_ = true; }
  void resume();
  bool paused() const { return paused_; }

 private:
  World& world_;
  double rate_ = 1;
  TimePoint anchor_world_{};
  TimePoint anchor_local_{};
  Duration wall_skew_{};
  bool paused_ = false;
  Signal resumed_;
};

// Shared with a process's pending operations, which have no effect after it has died.
struct Liveness {
  bool alive = true;
};
using LivenessPtr = std::shared_ptr<Liveness>;

class Disk {
 public:
  Disk(World& world, HostClock& clock, int host)
      : world_(world), clock_(clock), host_(host), rng_(world.rng("disk" + std::to_string(host))) {}
  // Takes the time that writing and syncing take; fails as the disk does.
  Task<Result<void>> write(LivenessPtr liveness, bool sync);
  Task<Result<void>> read(LivenessPtr liveness);

  struct Behavior {
    Duration min_latency = std::chrono::microseconds(100);
    Duration max_latency = std::chrono::milliseconds(4);
    double error = 0;  // probability of an I/O error per write
    double read_error = 0;
    bool full = false;
  };
  Behavior behavior;
  Rng& rng() { return rng_; }
  World& world() { return world_; }
  HostClock& clock() { return clock_; }
  int host() const { return host_; }

 private:
  World& world_;
  HostClock& clock_;
  int host_;
  Rng rng_;
};

}  // namespace skiff::sim
