// The simulated network. Datagrams (between servers) may be lost, duplicated, delayed, corrupted
// and reordered; streams (clients) may only be delayed or broken.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "world.hpp"

namespace skiff::sim {

class Net {
 public:
  explicit Net(World& world) : world_(world), rng_(world.rng("net")) {}

  struct Behavior {
    Duration min_latency = std::chrono::microseconds(200);
    Duration max_latency = std::chrono::milliseconds(3);
    double loss = 0;
    double duplicate = 0;
    double reorder = 0;  // chance that a message is overtaken by those of the next half second
    double corruption = 0;
  };
  Behavior behavior;

  // Sends one frame, which may be lost, duplicated, delayed or corrupted.
  void datagram(int from, int to, std::string frame, std::function<void(std::string)> deliver);
  // Delivers reliably, but possibly late. Returns false if the link is cut.
  bool message(int from, int to, std::function<void()> deliver);
  // When a message sent now would arrive.
  Duration delay(int from, int to);

  bool cut(int from, int to) const { return cut_.count({from, to}) != 0; }
  void cut_one_way(int from, int to) { cut_.insert({from, to}); }
  void slow(int from, int to, double factor) { slow_[{from, to}] = factor; }
  void heal();

  // A paused host's messages wait for it.
  void hold(int host) { buffered_[host]; }
  void release(int host);

 private:
  void deliver_after(int to, Duration delay, std::function<void()> deliver);

  World& world_;
  Rng rng_;
  std::set<std::pair<int, int>> cut_;
  std::map<std::pair<int, int>, double> slow_;
  std::map<int, std::vector<std::function<void()>>> buffered_;
};

}  // namespace skiff::sim
