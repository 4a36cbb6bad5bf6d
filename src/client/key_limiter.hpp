// Rate-limits the keys of a reconcile loop that do not converge.
//
// Each key has two token buckets. A reconcile whose writes repeat recent ones draws on a small one,
// which new content refills: that stops a conflict with another controller quickly, and a rollout
// never draws on it. Every reconcile draws on a large one, which bounds all other loops.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "skiff/api/object.hpp"
#include "skiff/base/clock.hpp"

namespace skiff::client {

// A hash of `object` without the fields that differ when the same content is written again.
std::uint64_t content_hash(const api::Value& object);

class KeyLimiter {
 public:
  struct Reconcile {
    bool wrote = false;                    // or failed, perhaps after a write
    std::optional<std::uint64_t> content;  // of the writes
    bool immediate_requeue = false;        // without a write
  };
  struct Verdict {
    bool delay_requeue = false;   // the requeue time has not advanced for a while
    const char* cause = nullptr;  // set when the key should be reported, once a minute at most
  };

  Verdict record(const api::NamespacedName& key, const Reconcile& reconcile, TimePoint now);
  // How long `key` must wait before its next reconcile.
  Duration delay(const api::NamespacedName& key, TimePoint now) const;
  // Forgets the keys whose buckets are nearly full.
  void evict(TimePoint now);
  bool empty() const noexcept { return entries_.empty(); }

 private:
  struct Entry {
    // The times at which the buckets are full again.
    TimePoint total_refilled, repeats_refilled;
    std::vector<std::uint64_t> contents;  // oldest first
    std::optional<TimePoint> immediate_since, reported;
  };

  std::map<api::NamespacedName, Entry> entries_;
};

}  // namespace skiff::client
