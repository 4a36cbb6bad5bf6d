#include "audit/audit.hpp"

#include <algorithm>
#include <optional>

#include "common/json_body.hpp"
#include "common/request_info.hpp"
#include "common/status.hpp"
#include "common/user_info.hpp"
#include "serializer/protobuf.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/controlplane/registry/tenant.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

// Clients choose most of an event, and long events would rotate all others away.
constexpr std::size_t kMaxAuditedName = 256, kMaxAgent = 1024, kMaxAuditedAnnotation = 16 * 1024;
constexpr std::size_t kMaxAuditedText = 8 * 1024, kMaxUnauthenticatedText = 1024;
constexpr std::size_t kMaxForwardedAddresses = 16;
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
  for (std::size_t i = 0; i < kMaxForwardedAddresses && !rest.empty(); ++i) {
    const std::string_view one = trim(next_token(rest, ','));
    if (IpAddress::parse(one)) add(one);
  }
  if (request.connection && last != request.connection->peer_address) {
    add(request.connection->peer_address);
  }
  out += ']';
}

// `document` is a request or response body that has not been validated, and may have any shape.
void strip_managed_fields(Value& document) {
  if (Value* metadata = document.find("metadata")) metadata->erase("managedFields");
  if (Value* items = document.find("items"); items && items->is_array()) {
    for (Value& item : items->mutable_items()) strip_managed_fields(item);
  }
}

// Decodes a body of any supported media type. Returns null on failure. `expected` is the
// body_type() of a request.
Value document_of(std::string_view type, std::string_view body,
                  const api::Type* expected = nullptr) {
  if (body.empty()) return {};
  Result<Value> parsed = Error{};
  if (type.starts_with("application/vnd.kubernetes.protobuf")) {
    parsed = protobuf::parse_body(body);
  } else if (type.find("json") != std::string_view::npos || type.empty()) {
    std::vector<std::string> duplicates;
    parsed = expected ? parse_json_body(body, expected, &duplicates) : api::parse_stored_json(body);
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
      source_(audited.user && !audited.anonymous ? AuditSource::authenticated
                                                 : AuditSource::unauthenticated),
      tenant_(source_ == AuditSource::authenticated ? registry::tenant_of(audited.user->name) : ""),
      latency_(audited.latency),
      unauthenticated_(audited.user == nullptr) {
  const http::Request& request = *audited.request;
  // Anybody can make a kubelet or an extension server send one, under its own identity.
  if (audited.allowed && audited.info->group == "authentication.k8s.io" &&
      audited.info->resource == "tokenreviews") {
    source_ = AuditSource::unauthenticated;
  }
  fields_.reserve(kTypicalEventBytes);
  fields_ = R"({"kind":"Event","apiVersion":"audit.k8s.io/v1")";
  append_event_field(fields_, "level", name_of(decision.level));
  append_event_field(fields_, "auditID", bounded(audited.id, kMaxAuditedName));
  stage_offset_ = fields_.size();
  append_event_field(fields_, "requestURI", bounded(request.target, max_text_bytes()));
  append_event_field(fields_, "verb", bounded(audited.info->verb, kMaxAuditedName));
  append_event_document(fields_, "user", audited.user ? user_info(*audited.user) : Value::object());
  if (audited.impersonated) {
    append_event_document(fields_, "impersonatedUser", user_info(*audited.impersonated));
  }
  if (const std::string_view verb = audited.impersonation_constraint; !verb.empty()) {
    append_event_document(fields_, "authenticationMetadata",
                          Value::object({{"impersonationConstraint", std::string(verb)}}));
  }
  append_source_addresses(fields_, request);
  const std::string_view agent = bounded(request.headers.get("User-Agent"), kMaxAgent);
  if (!agent.empty()) append_event_field(fields_, "userAgent", agent);
  if (const RequestInfo& info = *audited.info; info.is_resource) {
    reference_.reserve(kTypicalEventBytes / 4);
    reference_ = "{";
    add_reference_field("resource", info.resource);
    add_reference_field("namespace", info.ns);
    add_reference_field("name", info.name);
    add_reference_field("apiGroup", info.group);
    add_reference_field("apiVersion", info.version);
    add_reference_field("subresource", info.subresource);
    has_name_ = !info.name.empty();
  }
  const std::string now = format_micro_time(audit_.env_.clock->wall());
  append_event_field(fields_, "requestReceivedTimestamp", now);
  if (!unauthenticated_) emit(AuditStage::request_received);
  if (audited.authorizer_failed) {
    annotations_.emplace("authorization.k8s.io/reason", "internal error");
  } else if (audited.user && audited.decided) {
    annotations_.emplace("authorization.k8s.io/decision", audited.allowed ? "allow" : "forbid");
    annotations_.emplace("authorization.k8s.io/reason", audited.reason);
  }
  // As upstream, the body of a request that was not authorized is never read.
  has_request_object_ = audited.allowed && decision.level >= AuditLevel::request &&
                        audited.info->is_resource && !request.body.empty();
}

std::string_view AuditEntry::bounded(std::string_view text, std::size_t limit) {
  if (text.size() <= limit && api::is_utf8(text)) return text;
  truncated_ = true;
  std::size_t size = std::min(text.size(), limit);
  while (size > 0 && size < text.size() && (text[size] & 0xc0) == 0x80) --size;
  text = text.substr(0, size);
  if (api::is_utf8(text)) return text;
  return {text.begin(), std::ranges::find_if(text, [](char c) { return (c & 0x80) != 0; })};
}

std::size_t AuditEntry::max_text_bytes() const {
  return source_ == AuditSource::authenticated ? kMaxAuditedText : kMaxUnauthenticatedText;
}

void AuditEntry::add_reference_field(std::string_view name, std::string_view value) {
  if (!value.empty()) append_event_field(reference_, name, bounded(value, kMaxAuditedName));
}

void AuditEntry::identify_object(const Value& object) {
  const auto metadata = api::object_meta(object);
  if (!has_name_) add_reference_field("name", metadata.name());
  add_reference_field("uid", metadata.uid());
  add_reference_field("resourceVersion", metadata.resource_version());
}

Task<void> AuditEntry::capture_request(const http::Request* request, const RequestInfo* info,
                                       std::string user_name) {
  if (!has_request_object_) co_return;
  Value object;
  std::function<Result<void>()> parse = [&] {
    return offload([&] {
      object = document_of(request->headers.get("Content-Type"), request->body, body_type(*info));
    });
  };
  Result<void> parsed;
  if (is_large_body(*request)) {
    parsed = co_await run_offloading(registry::tenant_of(user_name), std::move(parse));
  } else {
    parsed = parse();
  }
  set_body("requestObject", parsed, std::move(object));
}

// A body that is too large is left out.
void AuditEntry::set_body(std::string_view field, const Result<void>& parsed, Value body) {
  if (!parsed) truncated_ = true;
  if (!parsed || body.is_null()) return;
  if (decision_.omit_managed_fields) strip_managed_fields(body);
  append_event_document(fields_, field, body);
}

void AuditEntry::emit(AuditStage stage) {
  if (decision_.omits(stage)) return;
  std::string line;
  line.reserve(fields_.size() + reference_.size() + kTypicalEventBytes / 2);
  line.append(fields_, 0, stage_offset_);
  append_event_field(line, "stage", name_of(stage));
  line.append(fields_, stage_offset_);
  if (!reference_.empty()) line.append(R"(,"objectRef":)").append(reference_) += '}';
  append_event_field(line, "stageTimestamp", format_micro_time(audit_.env_.clock->wall()));
  if (!status_.empty()) line.append(R"(,"responseStatus":)").append(status_);
  bool annotated = false;
  const auto annotate = [&](std::string_view key, std::string_view value) {
    line += std::exchange(annotated, true) ? "," : R"(,"annotations":{)";
    api::append_json_string(line, key);
    line += ':';
    api::append_json_string(line, value);
  };
  for (const auto& [key, value] : annotations_) {
    if (!key.starts_with("patch.webhook.")) {
      annotate(key, bounded(value, kMaxAuditedAnnotation));
    } else if (decision_.level >= AuditLevel::request) {
      annotate(key, value);  // it reveals object contents, which the Metadata level must not log
    }
  }
  if (truncated_) annotate("audit.k8s.io/truncated", "true");  // as upstream's truncating backend
  line += annotated ? "}}" : "}";
  audit_.record(std::move(line), source_, tenant_);
}

// Records the Status of an error response, or just the code otherwise.
void AuditEntry::capture_status(const http::Response& response) {
  status_.reserve(32);
  status_ = R"({"metadata":{})";
  if (response.status >= 400) {
    const Value parsed_status =
        document_of(response.headers.get("Content-Type"), http::join(response.body));
    for (const char* field : {"status", "message", "reason", "details"}) {
      const Value& value = parsed_status[field];
      if (value.is_string()) {
        append_event_field(status_, field, bounded(value.as_string(), max_text_bytes()));
      } else if (api::to_json(value).size() > max_text_bytes()) {
        truncated_ = true;
      } else if (!value.is_null()) {
        append_event_document(status_, field, value);
      }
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
  if (status_.empty())
    status_ =
        R"({"metadata":{},"status":"Success","message":"Connection closed early","code":200})";
  if (unauthenticated_) return emit(AuditStage::response_started);
  annotate_latency();
  emit(AuditStage::response_complete);
}

void AuditEntry::failed(std::string_view exception) {
  if (std::exchange(completed_, true)) return;
  capture_status(status_response(registry::internal_error(std::string(exception))));
  emit(AuditStage::panic);
}

void AuditEntry::annotate_latency() {
  constexpr Duration kSlow = 500ms;
  const Duration total = audit_.env_.clock->now() - latency_.received;
  if (total <= kSlow) return;
  const auto annotate = [&](std::string_view part, Duration time) {
    if (time == Duration::zero()) return;
    annotations_.emplace(fmt::format("apiserver.latency.k8s.io/{}", part),
                         api::format_go_duration(time));
  };
  annotate("total", total);
  annotate("authentication", latency_.authentication);
  annotate("authorization", latency_.authorization);
  annotate("apf-queue-wait", latency_.queue);
  annotate("mutating-webhook", latency_.webhooks.mutating);
  annotate("validating-webhook", latency_.webhooks.validating);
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

void Audit::record(std::string line, AuditSource source, std::string_view tenant) {
  events_->add();
  if (log_) log_->write(line, source);
  if (webhook_) webhook_->send(std::move(line), source == AuditSource::authenticated ? tenant : "");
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
