// The EventRateLimit admission plugin: limits Event writes globally or per writer.
#pragma once

#include <list>
#include <string>
#include <unordered_map>
#include <vector>

#include "skiff/base/clock.hpp"
#include "skiff/registry/admission_settings.hpp"

namespace skiff::registry {

struct AdmissionRequest;

class EventRateLimiter {
 public:
  EventRateLimiter() = default;
  explicit EventRateLimiter(const std::vector<EventLimit>& limits);

  // Takes a token from every limit. Fails with too_many_requests, naming the exhausted one.
  Result<void> admit(const AdmissionRequest& request, TimePoint now);

 private:
  struct Bucket {
    std::string key;
    double tokens = 0;
    TimePoint filled{};
  };
  // The buckets of one limit, the one used last in front.
  struct Buckets {
    EventLimit limit;
    std::list<Bucket> order;
    std::unordered_map<std::string_view, std::list<Bucket>::iterator> by_key;  // names in `order`

    bool take(const std::string& key, TimePoint now);
  };
  std::vector<Buckets> limits_;
};

}  // namespace skiff::registry
