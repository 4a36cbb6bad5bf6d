// The audit webhook backend, which sends events in batches ("Webhook backend").
#pragma once

#include <list>
#include <string>
#include <vector>

#include "common/webhook_request.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/shares.hpp"

namespace skiff::apiserver {

class AuditWebhookBackend {
 public:
  AuditWebhookBackend(Env env, client::ClusterAccess access);

  // Queues a JSON event. When the buffer is full, the tenant with the most events loses some.
  void send(std::string event, std::string_view tenant);
  // Removes the oldest events, as many as fit in a batch.
  std::vector<std::string> take_batch();
  // Runs until cancelled. Undeliverable batches are retried a few times, then dropped.
  Task<void> run();

 private:
  struct QueuedEvent {
    std::string event;
    Shares::Lease lease;
  };
  Task<bool> deliver(std::string body);

  Env env_;
  KubeconfigWebhook client_;
  std::string url_;
  Shares buffer_;
  std::list<QueuedEvent> queue_;  // oldest first
  Signal arrived_;
  metrics::Counter* dropped_ = nullptr;
};

}  // namespace skiff::apiserver
