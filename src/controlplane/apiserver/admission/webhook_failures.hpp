// Remembers the webhooks whose last call failed, for `skiff status`. A webhook is identified by its
// clientConfig, so a new address or CA starts without a failure. Use only on the event loop.
#pragma once

#include <optional>
#include <string>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/lru_map.hpp"

namespace skiff::apiserver {

class WebhookFailures {
 public:
  explicit WebhookFailures(const Clock& clock) : clock_(clock) {}

  void record(const api::Value& config, const Error& error);
  void clear(const api::Value& config);
  // "failed its last call, at TIME: CAUSE", unless that was more than an hour ago.
  std::optional<std::string> describe(const api::Value& config);

 private:
  struct Failure {
    std::string text;
    TimePoint expires;
  };
  static constexpr std::size_t kMaxFailures = 256;

  const Clock& clock_;
  LruMap<Failure> failures_{kMaxFailures};
};

}  // namespace skiff::apiserver
