#include "net.hpp"

#include <memory>

namespace skiff::sim {

Duration Net::delay(int from, int to) {
  Duration d = rng_.between(behavior.min_latency, behavior.max_latency);
  const auto it = slow_.find({from, to});
  if (it != slow_.end()) {
    d = Duration(static_cast<Duration::rep>(static_cast<double>(d.count()) * it->second));
  }
  return d;
}

void Net::deliver_after(int to, Duration delay, std::function<void()> deliver) {
  world_.after(delay, [this, to, deliver = std::move(deliver)]() mutable {
    const auto buffered = buffered_.find(to);
    if (buffered != buffered_.end()) {
      buffered->second.push_back(std::move(deliver));
    } else {
      deliver();
    }
  });
}

void Net::datagram(int from, int to, std::string frame, std::function<void(std::string)> deliver) {
  world_.count(Count::messages);
  if (cut(from, to) || rng_.chance(behavior.loss)) {
    world_.count(Count::lost);
    return;
  }
  int copies = 1;
  if (rng_.chance(behavior.duplicate)) {
    world_.count(Count::duplicated);
    copies = 2;
  }
  const auto shared = std::make_shared<const std::string>(std::move(frame));
  const auto call = std::make_shared<std::function<void(std::string)>>(std::move(deliver));
  for (int i = 0; i < copies; ++i) {
    Duration d = delay(from, to);
    if (rng_.chance(behavior.reorder)) {
      world_.count(Count::reordered);
      d += rng_.between(Duration{}, std::chrono::milliseconds(500));
    }
    const bool corrupted = !shared->empty() && rng_.chance(behavior.corruption);
    const std::size_t offset = corrupted ? rng_.below(shared->size()) : 0;
    const bool truncated = corrupted && rng_.chance(0.3);
    deliver_after(to, d, [this, from, to, shared, call, corrupted, offset, truncated] {
      if (cut(from, to)) {
        world_.count(Count::lost);
        return;
      }
      std::string bytes = *shared;
      if (truncated) {
        bytes.resize(offset);
      } else if (corrupted) {
        bytes[offset] = static_cast<char>(bytes[offset] ^ 0x20);
      }
      (*call)(std::move(bytes));
    });
  }
}

bool Net::message(int from, int to, std::function<void()> deliver) {
  if (cut(from, to)) return false;
  Duration d = delay(from, to);
  if (rng_.chance(behavior.loss)) d += rng_.between(std::chrono::milliseconds(200), 3s);
  deliver_after(to, d, [this, from, to, deliver = std::move(deliver)] {
    if (!cut(from, to)) deliver();
  });
  return true;
}

void Net::heal() {
  cut_.clear();
  slow_.clear();
}

void Net::release(int host) {
  auto waiting = std::move(buffered_[host]);
  buffered_.erase(host);
  for (const auto& deliver : waiting) deliver();
}

}  // namespace skiff::sim
