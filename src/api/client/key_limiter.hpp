// Rate-limits the keys of a reconcile loop that do not converge.
//
// Each key has two token buckets. The small one stops a conflict with another client quickly: it is
// drawn on by writing the same content to an object twice in a row, which is needed only if the
// first write was reverted, and new content refills it. A status that alternates as it follows
// other objects is no conflict. Every reconcile draws on the large one, which bounds all other
// loops.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "skiff/api/object.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::client {

// Identifies a write or, without `content`, a deletion. The upper half hashes the target, and the
// lower half the content without the fields that differ when it is written again. Combine with XOR.
std::uint64_t write_fingerprint(std::string_view resource, const api::Object& target,
                                const api::Value& content = api::Value());

class KeyLimiter {
 public:
  struct Reconcile {
    bool wrote = false;                        // or failed, perhaps after a write
    std::optional<std::uint64_t> fingerprint;  // write_fingerprint() of the writes
    bool immediate_requeue = false;            // without a write
  };
  struct Decision {
    bool delay_requeue = false;   // the requeue time has not advanced for a while
    const char* cause = nullptr;  // set when the key should be reported, once a minute at most
  };

  Decision record(const api::NamespacedName& key, const Reconcile& reconcile, TimePoint now);
  // How long `key` must wait before its next reconcile.
  Duration delay(const api::NamespacedName& key, TimePoint now) const;
  // Forgets the keys whose buckets are nearly full.
  void evict(TimePoint now);
  bool empty() const noexcept { return entries_.empty(); }

 private:
  struct Entry {
    // The times at which the buckets are full again.
    TimePoint total_refilled, repeats_refilled;
    std::vector<std::uint64_t> fingerprints;  // oldest first
    std::optional<TimePoint> immediate_since, reported;
  };

  std::map<api::NamespacedName, Entry> entries_;
};

}  // namespace skiff::client
