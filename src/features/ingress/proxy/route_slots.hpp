// A table of the proxy that namespaces share. The proxy cannot reach the API, so it tells the node
// which route was refused or has lost a slot, and the node records the Event.
#pragma once

#include <set>

#include "config/frames.hpp"
#include "skiff/lib/base/shares.hpp"
#include "skiff/node/serving/service.hpp"

namespace skiff::ingress {

class RouteSlots {
 public:
  // `reason` is that of the Event.
  RouteSlots(Env env, std::size_t capacity, const char* reason, serving::Report report)
      : env_(env),
        shares_(capacity, Shares::WhenLargest::refuse),
        reason_(reason),
        report_(std::move(report)) {}

  // Empty if it is refused.
  Shares::Lease acquire(const Route& route) {
    Shares::Lease slot = shares_.acquire(route.ns());
    if (!slot) report(route.name);
    return slot;
  }
  // Returns once `slot`, which must outlive the task, has been revoked.
  Task<void> wait_lost(Shares::Lease* slot, std::string route) {
    co_await slot->revoked();
    report(route);
  }

 private:
  // Anonymous clients cause these, so each route gets one a minute.
  void report(const std::string& route) {
    const TimePoint now = env_.clock->now();
    if (now >= forget_at_) {
      reported_.clear();
      forget_at_ = now + 1min;
    }
    if (reported_.insert(route).second) report_(api::encode_record(ShortageReport{route, reason_}));
  }

  Env env_;
  Shares shares_;
  const char* reason_;
  serving::Report report_;
  std::set<std::string> reported_;
  TimePoint forget_at_ = TimePoint::min();
};

}  // namespace skiff::ingress
