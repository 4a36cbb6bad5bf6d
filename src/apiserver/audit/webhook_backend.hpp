// The audit webhook backend, which sends events in batches ("Webhook backend").
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "skiff/base/env.hpp"
#include "webhook_request.hpp"

namespace skiff::apiserver {

class AuditWebhookBackend {
 public:
  AuditWebhookBackend(Env env, client::ClusterAccess access);

  void send(std::string event);  // JSON
  // Runs until cancelled. Undeliverable batches are retried a few times, then dropped.
  Task<void> run();

 private:
  Task<bool> deliver(std::string body);

  Env env_;
  KubeconfigWebhook client_;
  std::string url_;
  std::vector<std::string> waiting_;
  Signal arrived_;
  metrics::Counter* lost_ = nullptr;
};

}  // namespace skiff::apiserver
