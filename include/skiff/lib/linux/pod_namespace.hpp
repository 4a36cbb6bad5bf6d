// The network namespace of a pod, for a component of the host that opens sockets in it. It changes
// whenever the pod gets a new sandbox. Use only on one strand.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/task.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::sys {

class PodNamespace {
 public:
  struct State {
    std::string path;  // for netlink::in_netns(); "" while the pod has no network
    std::vector<netlink::IpAddress> addresses;
    bool operator==(const State&) const = default;
  };

  explicit PodNamespace(Executor executor) : changed_(std::move(executor)) {}

  const State& current() const noexcept { return state_; }
  void set(State state) {
    state_ = std::move(state);
    changed_.notify_all();
  }
  // Returns once current() differs from `*known`.
  Task<void> wait_for_change(const State* known) {
    while (state_ == *known) co_await changed_.wait();
  }

 private:
  State state_;
  Signal changed_;
};

}  // namespace skiff::sys
