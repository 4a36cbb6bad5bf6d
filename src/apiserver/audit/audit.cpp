#include "audit/audit.hpp"

#include "authn/user_info.hpp"
#include "handlers/encoding.hpp"
#include "serializer/protobuf.hpp"
#include "skiff/base/offload.hpp"
#include "skiff/registry/tenant.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr std::size_t kMaxAgent = 1024;
constexpr std::size_t kMaxResponseBytes = 4U << 20U;  // more than any single object

// Returns the unverified forwarding addresses from the headers, and the peer address.
Value source_addresses(const http::Request& request) {
  Value out = Value::array();
  std::string_view rest = request.headers.get("X-Forwarded-For");
  while (!rest.empty()) {
    std::string_view one = rest.substr(0, rest.find(','));
    rest.remove_prefix(std::min(one.size() + 1, rest.size()));
    while (one.starts_with(' ')) one.remove_prefix(1);
    if (!one.empty()) out.push_back(std::string(one));
  }
  if (request.connection) {
    const std::string& peer = request.connection->peer_address;
    if (out.empty() || out[out.size() - 1].as_string() != peer) out.push_back(peer);
  }
  return out;
}

Value object_reference(const RequestInfo& info) {
  Value out = Value::object({{"resource", info.resource}});
  const auto set = [&](const char* name, const std::string& value) {
    if (!value.empty()) out.set(name, value);
  };
  set("namespace", info.ns);
  set("name", info.name);
  set("apiGroup", info.group);
  set("apiVersion", info.version);
  set("subresource", info.subresource);
  return out;
}

void strip_managed_fields(Value& document) {
  if (Value* metadata = document.find("metadata")) metadata->erase("managedFields");
  if (Value* items = document.find("items"); items && items->is_array()) {
    for (Value& item : items->mutable_items()) strip_managed_fields(item);
  }
}

// Decodes a body of any supported media type. Returns null on failure.
Value document_of(std::string_view type, std::string_view body) {
  if (body.empty()) return {};
  Result<Value> parsed = Error{};
  if (type.starts_with("application/vnd.kubernetes.protobuf")) {
    parsed = protobuf::parse_body(body);
  } else if (type.find("json") != std::string_view::npos || type.empty()) {
    parsed = api::parse_json(body, {.max_bytes = 64U << 20U});
  } else if (type.find("yaml") != std::string_view::npos) {
    parsed = api::parse_yaml(body);
  }
  return parsed ? std::move(*parsed) : Value();
}

}  // namespace

AuditEntry::AuditEntry(Audit& audit, AuditPolicy::AuditDecision verdict,
                       const AuditedRequest& about)
    : audit_(audit), verdict_(verdict) {
  const http::Request& request = *about.request;
  event_ = Value::object({{"kind", "Event"}, {"apiVersion", "audit.k8s.io/v1"}});
  event_.set("level", name_of(verdict.level));
  event_.set("auditID", about.id);
  event_.set("stage", "");
  event_.set("requestURI", request.target);
  event_.set("verb", about.info->verb);
  event_.set("user", about.user ? user_info(*about.user) : Value::object());
  if (about.impersonated) event_.set("impersonatedUser", user_info(*about.impersonated));
  event_.set("sourceIPs", source_addresses(request));
  const std::string_view agent = request.headers.get("User-Agent").substr(0, kMaxAgent);
  if (!agent.empty() && api::is_utf8(agent)) event_.set("userAgent", std::string(agent));
  if (about.info->is_resource) event_.set("objectRef", object_reference(*about.info));
  const std::string now = format_micro_time(audit_.env_.clock->wall());
  event_.set("requestReceivedTimestamp", now);
  received();
  if (about.user) {
    event_.member("annotations")
        .set("authorization.k8s.io/decision", about.allowed ? "allow" : "forbid");
    event_.member("annotations").set("authorization.k8s.io/reason", about.reason);
  }
  has_request_object_ =
      verdict.level >= AuditLevel::request && about.info->is_resource && !request.body.empty();
}

Task<void> AuditEntry::capture_request(const http::Request* request, std::string flow) {
  if (!has_request_object_) co_return;
  Value object;
  std::function<Result<void>()> parse = [&] {
    return offload(
        [&] { object = document_of(request->headers.get("Content-Type"), request->body); });
  };
  Result<void> parsed;
  if (is_large_body(request->body)) {
    Task<Result<void>> parsing = run_offloading(registry::tenant_of(flow), std::move(parse));
    parsed = co_await std::move(parsing);
  } else {
    parsed = parse();
  }
  set_body("requestObject", parsed, std::move(object));
}

// A body that is too large is left out, with the annotation of upstream's truncating backend.
void AuditEntry::set_body(std::string_view field, const Result<void>& parsed, Value body) {
  if (!parsed) event_.member("annotations").set("audit.k8s.io/truncated", "true");
  if (!parsed || body.is_null()) return;
  if (verdict_.omit_managed_fields) strip_managed_fields(body);
  event_.set(field, std::move(body));
}

void AuditEntry::received() { emit(AuditStage::request_received); }

void AuditEntry::emit(AuditStage stage) {
  if (verdict_.omits(stage)) return;
  for (const auto& [key, value] : annotations_) {
    // A patch reveals object contents, which the Metadata level must not log.
    if (key.starts_with("patch.webhook.") && verdict_.level < AuditLevel::request) continue;
    event_.member("annotations").set(key, value);
  }
  event_.set("stage", name_of(stage));
  event_.set("stageTimestamp", format_micro_time(audit_.env_.clock->wall()));
  audit_.keep(event_);
}

// Records the Status of an error response, or just the code otherwise.
void AuditEntry::capture_status(const http::Response& response) {
  Value status = Value::object({{"metadata", Value::object()}});
  if (response.status >= 400) {
    const Value parsed_status =
        document_of(response.headers.get("Content-Type"), http::join(response.body));
    for (const char* field : {"status", "message", "reason", "details"}) {
      if (parsed_status.has(field)) status.set(field, parsed_status[field]);
    }
  }
  status.set("code", response.status);
  event_.set("responseStatus", std::move(status));
}

void AuditEntry::responded(const http::Response& response, bool whole) {
  capture_status(response);
  if (!whole) return emit(AuditStage::response_started);
  if (verdict_.level == AuditLevel::request_response) {
    Value object;
    const Result<void> parsed = offload([&]() -> Result<void> {
      if (http::total_size(response.body) > kMaxResponseBytes) return Error{Code::too_large, ""};
      object = document_of(response.headers.get("Content-Type"), http::join(response.body));
      return {};
    });
    set_body("responseObject", parsed, std::move(object));
  }
  completed();
}

void AuditEntry::completed() {
  if (completed_) return;
  completed_ = true;
  emit(AuditStage::response_complete);
}

Audit::Audit(Env env, AuditPolicy policy, std::unique_ptr<AuditLogBackend> log,
             std::unique_ptr<AuditWebhookBackend> sender)
    : env_(env), policy_(std::move(policy)), log_(std::move(log)), sender_(std::move(sender)) {
  if (env_.metrics) {
    events_ =
        &env_.metrics->counter("apiserver_audit_event_total", "Number of audit events generated.");
  }
}

std::unique_ptr<AuditEntry> Audit::begin(const AuditedRequest& about) {
  static const registry::User anonymous;
  const auto verdict = policy_.evaluate(about.user ? *about.user : anonymous, *about.info);
  if (verdict.level == AuditLevel::none) return nullptr;
  return std::make_unique<AuditEntry>(*this, verdict, about);
}

void Audit::keep(const Value& event) {
  if (events_) events_->add();
  std::string line = api::to_json(event);
  if (log_) log_->write(line);
  if (sender_) sender_->send(std::move(line));
}

void AuditedExchange::respond(http::Response response) {
  entry_.responded(response, true);
  inner_.respond(std::move(response));
}

Task<Result<void>> AuditedExchange::start(http::Response response) {
  entry_.responded(response, false);
  return inner_.start(std::move(response));
}

Task<Result<void>> AuditedExchange::write(http::Buffers part) {
  return inner_.write(std::move(part));
}

void AuditedExchange::abort() noexcept { inner_.abort(); }

Task<Result<http::ByteStream*>> AuditedExchange::upgrade(http::Headers headers) {
  http::Response response;
  response.status = 101;
  entry_.responded(response, false);
  return inner_.upgrade(std::move(headers));
}

bool AuditedExchange::responded() const noexcept { return inner_.responded(); }

}  // namespace skiff::apiserver
