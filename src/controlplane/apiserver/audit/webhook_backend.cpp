#include "audit/webhook_backend.hpp"

#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

constexpr std::size_t kMaxQueued = 10'000;  // events; upstream's buffer
constexpr std::size_t kMaxInBatch = 400;
constexpr Duration kBatchWait = 1s;
constexpr Duration kInitialRetry = 1s;
constexpr Duration kMaxRetry = 8s;
constexpr int kAttempts = 5;

}  // namespace

AuditWebhookBackend::AuditWebhookBackend(Env env, client::ClusterAccess access)
    : env_(env),
      client_(env, access),
      url_(access.server),
      buffer_(kMaxQueued, Shares::WhenLargest::refuse),
      arrived_(env.executor) {
  dropped_ =
      &env_.metrics->counter("apiserver_audit_error_total",
                             "Number of audit events that were dropped or failed to be written.");
}

void AuditWebhookBackend::send(std::string event, std::string_view tenant) {
  Shares::Lease lease = buffer_.acquire(tenant);
  if (!lease) {
    dropped_->add();
    return;
  }
  const auto at = queue_.insert(queue_.end(), QueuedEvent{std::move(event), std::move(lease)});
  at->lease.on_revoked([this, at] {
    dropped_->add();
    queue_.erase(at);
  });
  if (queue_.size() == 1) arrived_.notify_all();
}

std::vector<std::string> AuditWebhookBackend::take_batch() {
  std::vector<std::string> batch;
  for (; !queue_.empty() && batch.size() < kMaxInBatch; queue_.pop_front()) {
    batch.push_back(std::move(queue_.front().event));
  }
  return batch;
}

Task<bool> AuditWebhookBackend::deliver(std::string body) {
  Backoff backoff(kInitialRetry, kMaxRetry);
  for (int attempt = 1;; ++attempt) {
    http::ClientRequest request;
    request.method = http::Method::post;
    request.headers.add("Content-Type", "application/json");
    request.body = body;
    const auto response = co_await client_.request(std::move(request));
    if (response && response->status / 100 == 2) co_return true;
    const std::string reason =
        response ? fmt::to_string(response->status) : response.error().message;
    log::warn("apiserver", "failed to send audit events to the webhook",
              {{"to", url_}, {"error", reason}});
    if (attempt == kAttempts) co_return false;
    co_await env_.clock->sleep_for(backoff.next());
  }
}

Task<void> AuditWebhookBackend::run() {
  for (;;) {
    while (queue_.empty()) co_await arrived_.wait();
    if (queue_.size() < kMaxInBatch) co_await env_.clock->sleep_for(kBatchWait);
    const std::vector<std::string> batch = take_batch();
    std::string body =
        R"({"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{},"items":[)";
    body.append(join(batch, ",")).append("]}");
    const bool delivered = co_await deliver(std::move(body));
    if (!delivered && dropped_) dropped_->add(static_cast<double>(batch.size()));
  }
}

}  // namespace skiff::apiserver
