#include "audit/audit.hpp"

#include <algorithm>
#include <optional>

#include "common/request_info.hpp"
#include "common/user_info.hpp"
#include "serializer/protobuf.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/controlplane/registry/tenant.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr std::size_t kMaxAgent = 1024;
constexpr std::size_t kTypicalEventBytes = 640;
constexpr std::size_t kMaxResponseBytes = 4U << 20U;  // more than any single object

// An event is written as text, because building a document for it took a sixth of the time of a
// small write. `name` must need no escaping.
void append_event_name(std::string& out, std::string_view name) {
  if (out.back() != '{') out += ',';
  out.append(1, '"').append(name).append("\":");
}

void append_event_field(std::string& out, std::string_view name, std::string_view text) {
  append_event_name(out, name);
  api::append_json_string(out, text);
}

void append_event_document(std::string& out, std::string_view name, const Value& value) {
  append_event_name(out, name);
  api::append_json(out, value);
}

// The unverified forwarding addresses from the headers, and the peer address.
void append_source_addresses(std::string& out, const http::Request& request) {
  append_event_name(out, "sourceIPs");
  out += '[';
  std::optional<std::string_view> last;
  const auto add = [&](std::string_view address) {
    if (last) out += ',';
    api::append_json_string(out, address);
    last = address;
  };
  std::string_view rest = request.headers.get("X-Forwarded-For");
  while (!rest.empty()) {
    const std::string_view one = trim(next_token(rest, ','));
    if (!one.empty()) add(one);
  }
  if (request.connection && last != request.connection->peer_address) {
    add(request.connection->peer_address);
  }
  out += ']';
}

void append_object_reference(std::string& out, const RequestInfo& info) {
  append_event_name(out, "objectRef");
  out += '{';
  append_event_field(out, "resource", info.resource);
  const auto set = [&](std::string_view name, const std::string& value) {
    if (!value.empty()) append_event_field(out, name, value);
  };
  set("namespace", info.ns);
  set("name", info.name);
  set("apiGroup", info.group);
  set("apiVersion", info.version);
  set("subresource", info.subresource);
  out += '}';
}

// `document` is a request or response body that has not been validated, and may have any shape.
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
    parsed = api::parse_stored_json(body);
  } else if (type.find("yaml") != std::string_view::npos) {
    parsed = api::parse_yaml(body, api::kStoredLimits);
  }
  return parsed ? std::move(*parsed) : Value();
}

}  // namespace

AuditEntry::AuditEntry(Audit& audit, AuditPolicy::AuditDecision decision,
                       const AuditedRequest& audited)
    : audit_(audit),
      decision_(decision),
      tenant_(audited.user ? registry::tenant_of(audited.user->name) : "") {
  const http::Request& request = *audited.request;
  fields_.reserve(kTypicalEventBytes);
  fields_ = R"({"kind":"Event","apiVersion":"audit.k8s.io/v1")";
  append_event_field(fields_, "level", name_of(decision.level));
  append_event_field(fields_, "auditID", audited.id);
  stage_offset_ = fields_.size();
  append_event_field(fields_, "requestURI", request.target);
  append_event_field(fields_, "verb", audited.info->verb);
  append_event_document(fields_, "user", audited.user ? user_info(*audited.user) : Value::object());
  if (audited.impersonated) {
    append_event_document(fields_, "impersonatedUser", user_info(*audited.impersonated));
  }
  append_source_addresses(fields_, request);
  const std::string_view agent = request.headers.get("User-Agent").substr(0, kMaxAgent);
  if (!agent.empty() && api::is_utf8(agent)) append_event_field(fields_, "userAgent", agent);
  if (audited.info->is_resource) append_object_reference(fields_, *audited.info);
  const std::string now = format_micro_time(audit_.env_.clock->wall());
  append_event_field(fields_, "requestReceivedTimestamp", now);
  emit(AuditStage::request_received);
  if (audited.user) {
    annotations_.emplace("authorization.k8s.io/decision", audited.allowed ? "allow" : "forbid");
    annotations_.emplace("authorization.k8s.io/reason", audited.reason);
  }
  has_request_object_ =
      decision.level >= AuditLevel::request && audited.info->is_resource && !request.body.empty();
}

Task<void> AuditEntry::capture_request(const http::Request* request, std::string user_name) {
  if (!has_request_object_) co_return;
  Value object;
  std::function<Result<void>()> parse = [&] {
    return offload(
        [&] { object = document_of(request->headers.get("Content-Type"), request->body); });
  };
  Result<void> parsed;
  if (is_large_body(*request)) {
    parsed = co_await run_offloading(registry::tenant_of(user_name), std::move(parse));
  } else {
    parsed = parse();
  }
  set_body("requestObject", parsed, std::move(object));
}

// A body that is too large is left out, with the annotation of upstream's truncating backend.
void AuditEntry::set_body(std::string_view field, const Result<void>& parsed, Value body) {
  if (!parsed) annotations_["audit.k8s.io/truncated"] = "true";
  if (!parsed || body.is_null()) return;
  if (decision_.omit_managed_fields) strip_managed_fields(body);
  append_event_document(fields_, field, body);
}

void AuditEntry::emit(AuditStage stage) {
  if (decision_.omits(stage)) return;
  std::string line;
  line.reserve(fields_.size() + kTypicalEventBytes / 2);
  line.append(fields_, 0, stage_offset_);
  append_event_field(line, "stage", name_of(stage));
  line.append(fields_, stage_offset_);
  append_event_field(line, "stageTimestamp", format_micro_time(audit_.env_.clock->wall()));
  if (!status_.empty()) line.append(R"(,"responseStatus":)").append(status_);
  bool annotated = false;
  for (const auto& [key, value] : annotations_) {
    // A patch reveals object contents, which the Metadata level must not log.
    if (key.starts_with("patch.webhook.") && decision_.level < AuditLevel::request) continue;
    line += std::exchange(annotated, true) ? "," : R"(,"annotations":{)";
    api::append_json_string(line, key);
    line += ':';
    api::append_json_string(line, value);
  }
  line += annotated ? "}}" : "}";
  audit_.record(std::move(line), tenant_);
}

// Records the Status of an error response, or just the code otherwise.
void AuditEntry::capture_status(const http::Response& response) {
  status_.reserve(32);
  status_ = R"({"metadata":{})";
  if (response.status >= 400) {
    const Value parsed_status =
        document_of(response.headers.get("Content-Type"), http::join(response.body));
    for (const char* field : {"status", "message", "reason", "details"}) {
      if (parsed_status.has(field)) append_event_document(status_, field, parsed_status[field]);
    }
  }
  append_event_document(status_, "code", response.status);
  status_ += '}';
}

void AuditEntry::responded(const http::Response& response, bool with_body) {
  capture_status(response);
  if (!with_body) return emit(AuditStage::response_started);
  if (decision_.level == AuditLevel::request_response) {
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
             std::unique_ptr<AuditWebhookBackend> webhook)
    : env_(env), policy_(std::move(policy)), log_(std::move(log)), webhook_(std::move(webhook)) {
  events_ =
      &env_.metrics->counter("apiserver_audit_event_total", "Number of audit events generated.");
}

std::unique_ptr<AuditEntry> Audit::begin(const AuditedRequest& audited) {
  static const registry::User anonymous;
  const auto decision = policy_.evaluate(audited.user ? *audited.user : anonymous, *audited.info);
  if (decision.level == AuditLevel::none) return nullptr;
  return std::make_unique<AuditEntry>(*this, decision, audited);
}

void Audit::record(std::string line, std::string_view tenant) {
  events_->add();
  if (log_) log_->write(line);
  if (webhook_) webhook_->send(std::move(line), tenant);
}

void AuditedExchange::respond(http::Response response) {
  entry_.responded(response, true);
  inner_.respond(std::move(response));
}

Task<Result<void>> AuditedExchange::start(http::Response response) {
  entry_.responded(response, false);
  return inner_.start(std::move(response));
}

Task<Result<http::ByteStream*>> AuditedExchange::upgrade(http::Headers headers) {
  entry_.responded(http::Response{.status = 101}, false);
  return inner_.upgrade(std::move(headers));
}

}  // namespace skiff::apiserver
