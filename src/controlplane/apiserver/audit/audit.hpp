// Audit logging: builds the audit.k8s.io/v1 Event for a request and its response.
#pragma once

#include <memory>
#include <string>

#include "audit/log_backend.hpp"
#include "audit/policy.hpp"
#include "audit/webhook_backend.hpp"
#include "skiff/lib/http/bodies.hpp"

namespace skiff::apiserver {

// Where a request has spent its time. The event of a slow request has these as annotations.
struct RequestLatency {
  TimePoint received;
  Duration authentication{}, authorization{}, queue{};
  registry::WebhookLatency webhooks;
};

// The request attributes for an audit event, collected during authorization.
struct AuditedRequest {
  const http::Request* request = nullptr;
  const RequestInfo* info = nullptr;
  const registry::User* user = nullptr;          // the authenticated user, or null
  const registry::User* impersonated = nullptr;  // null without impersonation
  std::string_view impersonation_constraint;
  std::string id;
  bool decided = true;  // false if the request failed before its own authorization
  bool allowed = false;
  std::string reason;              // the authorizer's reason
  bool authorizer_failed = false;  // there is no decision
  bool anonymous = false;          // `user` stands for a client without credentials
  RequestLatency latency;
};

// The audit events of one request. Lives until the response is complete.
class AuditEntry {
 public:
  AuditEntry(class Audit& audit, AuditPolicy::AuditDecision decision,
             const AuditedRequest& audited);

  // Records the request body if the level asks for it. A large one is parsed on a worker thread.
  Task<void> capture_request(const http::Request* request, const RequestInfo* info,
                             std::string user_name);
  // Completes objectRef from the unvalidated object of a create or update. Call it at most once.
  void identify_object(const api::Value& object);
  // A TokenReview counts as unauthenticated until its token has proved valid.
  void token_accepted() noexcept {
    if (!tenant_.empty()) source_ = AuditSource::authenticated;
  }
  registry::AuditAnnotations& annotations() noexcept { return annotations_; }
  // Lets admission add to this entry, which must outlive the write.
  void attach(registry::WriteContext& context) noexcept {
    context.audit = &annotations_;
    context.webhook_latency = &latency_.webhooks;
  }
  void set_queue_time(Duration time) noexcept { latency_.queue = time; }
  // Records the response header and, if `with_body`, the body.
  void responded(const http::Response& response, bool with_body);
  // The first call of either ends the entry. failed() is for a handler that has thrown.
  void completed();
  void failed(std::string_view exception);

 private:
  // Returns at most `limit` bytes of valid UTF-8, and marks the event if that is not all.
  std::string_view bounded(std::string_view text SKIFF_LIFETIMEBOUND, std::size_t limit);
  std::size_t max_text_bytes() const;
  void add_reference_field(std::string_view name, std::string_view value);
  void annotate_latency();
  void emit(AuditStage stage);
  void capture_status(const http::Response& response);
  void set_body(std::string_view field, const Result<void>& parsed, api::Value body);

  class Audit& audit_;
  AuditPolicy::AuditDecision decision_;
  AuditSource source_;
  std::string tenant_;            // of the authenticated user; "" if there is none
  std::string fields_;            // what all stages have in common, as an unclosed JSON object
  std::size_t stage_offset_ = 0;  // where the stage belongs in `fields_`
  std::string reference_;         // objectRef, also unclosed; "" if there is none
  std::string status_;            // responseStatus as JSON, once it is known
  registry::AuditAnnotations annotations_;
  RequestLatency latency_;
  bool unauthenticated_;   // has a single event, as upstream
  bool has_name_ = false;  // in the URL
  bool truncated_ = false;
  bool has_request_object_ = false;
  bool completed_ = false;
};

class Audit {
 public:
  // `log` and `webhook` may be null.
  Audit(Env env, AuditPolicy policy, std::unique_ptr<AuditLogBackend> log,
        std::unique_ptr<AuditWebhookBackend> webhook);

  void set_log(std::unique_ptr<AuditLogBackend> log) { log_ = std::move(log); }
  // Returns null if the request is not audited.
  std::unique_ptr<AuditEntry> begin(const AuditedRequest& audited);
  AuditWebhookBackend* webhook() const noexcept { return webhook_.get(); }

 private:
  friend class AuditEntry;
  void record(std::string line, AuditSource source, std::string_view tenant);

  Env env_;
  AuditPolicy policy_;
  std::unique_ptr<AuditLogBackend> log_;
  std::unique_ptr<AuditWebhookBackend> webhook_;
  metrics::Counter* events_ = nullptr;
};

// An Exchange wrapper that reports the response to the audit entry.
class AuditedExchange final : public http::Exchange, public http::BodyReader {
 public:
  AuditedExchange(http::Exchange& inner, AuditEntry& entry)
      : inner_(inner), body_(dynamic_cast<http::BodyReader*>(&inner)), entry_(entry) {}

  void respond(http::Response response) override;
  Task<Result<void>> start(http::Response response) override;
  Task<Result<void>> write(http::Buffers part) override { return inner_.write(std::move(part)); }
  void abort() noexcept override { inner_.abort(); }
  Task<Result<http::ByteStream*>> upgrade(http::Headers headers) override;
  bool responded() const noexcept override { return inner_.responded(); }
  void cancel_on_disconnect() override { inner_.cancel_on_disconnect(); }
  void mark_authenticated() override { inner_.mark_authenticated(); }
  void set_read_ahead(std::size_t bytes) override { inner_.set_read_ahead(bytes); }
  bool body_follows() const noexcept override { return body_ != nullptr && body_->body_follows(); }
  Task<Result<std::string>> read_body() override { return body_->read_body(); }

 private:
  http::Exchange& inner_;
  http::BodyReader* body_;  // null if the request body is not streamed
  AuditEntry& entry_;
};

}  // namespace skiff::apiserver
