// Tracks the use of the long-lived tokens in ServiceAccount token Secrets (KEP-2799), so that
// administrators and upstream's cleaner can find the unused ones. Used on the event loop only.
#pragma once

#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/lru_map.hpp"

namespace skiff::apiserver {

// A client has presented the token that `secret` holds.
struct LegacyTokenUse {
  api::ObjectPtr secret;  // null: no such token was presented
  api::ObjectPtr account;

  // Whether the Secret has the label with which upstream's cleaner suspends an unused token.
  bool is_invalidated() const;
};

class LegacyTokenTracker {
 public:
  LegacyTokenTracker(Clock& clock, registry::Registry& registry)
      : clock_(clock), registry_(registry) {}

  // Adds upstream's warning and audit annotations. `audit` may be null.
  static void report(const LegacyTokenUse& use, std::vector<std::string>& warnings,
                     registry::AuditAnnotations* audit);
  // Labels the Secret with today's date, unless it has that. A failure is only logged.
  Task<void> record(api::ObjectPtr secret);

 private:
  static constexpr std::size_t kMaxAttempts = 4096;

  Clock& clock_;
  registry::Registry& registry_;
  LruMap<TimePoint> next_attempts_{kMaxAttempts};  // by the Secret's UID
};

// Maintains the ConfigMap that says since when the tokens are tracked, until cancelled.
Task<void> sync_legacy_token_tracking(Env env, registry::Registry* registry);

}  // namespace skiff::apiserver
