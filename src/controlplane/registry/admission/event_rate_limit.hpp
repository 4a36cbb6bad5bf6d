// The EventRateLimit admission plugin: limits Event writes globally or per writer.
#pragma once

#include <deque>
#include <string>
#include <vector>

#include "skiff/controlplane/registry/admission_settings.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/lru_map.hpp"

namespace skiff::registry {

struct AdmissionRequest;

class EventRateLimiter {
 public:
  EventRateLimiter() = default;
  explicit EventRateLimiter(const std::vector<EventLimit>& limits);

  // Takes a token from every limit. Fails with too_many_requests, naming the exhausted ones.
  Result<void> admit(const AdmissionRequest& request, TimePoint now);

 private:
  struct Bucket {
    double tokens = 0;
    TimePoint refilled_at{};
  };
  struct Buckets {
    EventLimit limit;
    LruMap<Bucket> by_key;

    bool take(const std::string& key, TimePoint now);
  };
  std::deque<Buckets> limits_;
};

}  // namespace skiff::registry
