#include "wire.hpp"

#include "skiff/lib/base/text.hpp"

namespace skiff::etcd {
namespace {

constexpr std::string_view kFull = "etcd's database is full";

Error malformed(std::string_view what) {
  return {Code::invalid, "etcd's response is malformed: " + std::string(what)};
}

void add_bytes(std::string& out, std::string_view name, std::string_view bytes) {
  out += '"';
  out += name;
  out += "\":\"";
  out += base64_encode(bytes);
  out += '"';
}

void add_number(std::string& out, std::string_view name, std::int64_t n) {
  out += ",\"";
  out += name;
  out += "\":\"";
  out += std::to_string(n);
  out += '"';
}

void add_range(std::string& out, const RangeRequest& r) {
  out += '{';
  add_bytes(out, "key", r.key);
  if (!r.end.empty()) {
    out += ',';
    add_bytes(out, "range_end", r.end);
  }
  if (r.at != 0) add_number(out, "revision", r.at);
  if (r.limit != 0) add_number(out, "limit", r.limit);
  if (r.keys_only) out += ",\"keys_only\":true";
  out += '}';
}

Result<std::string> parse_bytes(const api::Value& object, std::string_view name) {
  const api::Value& member = object[name];
  if (member.is_null()) return std::string();
  if (!member.is_string()) return malformed(std::string(name) + " is not a string");
  auto bytes = base64_decode(member.as_string());
  if (!bytes) return malformed(std::string(name) + " is not base64");
  return bytes;
}

Result<Revision> parse_revision(const api::Value& object, std::string_view name) {
  SKIFF_TRY(const std::int64_t n, parse_int(object, name));
  if (n < 0) return malformed(std::string(name) + " is negative");
  return n;
}

Result<KeyValue> parse_key_value(const api::Value& value) {
  if (!value.is_object()) return malformed("a key-value pair is not an object");
  KeyValue kv;
  SKIFF_TRY(kv.key, parse_bytes(value, "key"));
  SKIFF_TRY(kv.value, parse_bytes(value, "value"));
  SKIFF_TRY(kv.created, parse_revision(value, "create_revision"));
  SKIFF_TRY(kv.modified, parse_revision(value, "mod_revision"));
  return kv;
}

Result<WatchEvent> parse_event(const api::Value& value) {
  WatchEvent event;
  const std::string_view type = value["type"].as_string_or("PUT");
  if (type != "PUT" && type != "DELETE") return malformed("an event of an unknown type");
  event.erase = type == "DELETE";
  SKIFF_TRY(event.kv, parse_key_value(value["kv"]));
  if (event.kv.modified == 0) return malformed("an event without a revision");
  return event;
}

bool contains(std::string_view text, std::string_view what) {
  return text.find(what) != std::string_view::npos;
}

// The code is named `grpc_code` in a stream before etcd 3.6.
RpcError parse_status(const api::Value& status) {
  const std::int64_t code = status["grpc_code"].as_int();
  return rpc_error_of_status(code != 0 ? code : status["code"].as_int(),
                             status["message"].as_string());
}

}  // namespace

std::string to_body(const RangeRequest& request) {
  std::string out;
  add_range(out, request);
  return out;
}

TxnRequest::TxnRequest(std::string_view key, Revision expect) { require(key, "", expect); }

TxnRequest& TxnRequest::require(std::string_view key, std::string_view end, Revision modified) {
  compare_ += compare_.empty() ? "{" : ",{";
  add_bytes(compare_, "key", key);
  if (!end.empty()) {
    compare_ += ',';
    add_bytes(compare_, "range_end", end);
  }
  compare_ += R"(,"target":"MOD","result":"EQUAL")";
  add_number(compare_, "mod_revision", modified);
  compare_ += '}';
  return *this;
}

TxnRequest& TxnRequest::put(std::string_view key, std::string_view value, std::int64_t lease) {
  if (!success_.empty()) success_ += ',';
  success_ += R"({"request_put":{)";
  add_bytes(success_, "key", key);
  success_ += ',';
  add_bytes(success_, "value", value);
  if (lease != 0) add_number(success_, "lease", lease);
  success_ += "}}";
  return *this;
}

TxnRequest& TxnRequest::erase(std::string_view key) {
  if (!success_.empty()) success_ += ',';
  success_ += R"({"request_delete_range":{)";
  add_bytes(success_, "key", key);
  success_ += "}}";
  return *this;
}

TxnRequest& TxnRequest::else_range(const RangeRequest& request) {
  if (!failure_.empty()) failure_ += ',';
  failure_ += R"({"request_range":)";
  add_range(failure_, request);
  failure_ += '}';
  return *this;
}

std::string TxnRequest::body() && {
  std::string out;
  out.reserve(compare_.size() + success_.size() + failure_.size() + 64);
  out += R"({"compare":[)";
  out += compare_;
  out += R"(],"success":[)";
  out += success_;
  out += R"(],"failure":[)";
  out += failure_;
  out += "]}";
  return out;
}

std::string put_body(std::string_view key, std::string_view value, std::int64_t lease) {
  std::string out = "{";
  add_bytes(out, "key", key);
  out += ',';
  add_bytes(out, "value", value);
  add_number(out, "lease", lease);
  out += '}';
  return out;
}

std::string watch_body(std::string_view key, std::string_view end, Revision start) {
  std::string out = R"({"create_request":{)";
  add_bytes(out, "key", key);
  out += ',';
  add_bytes(out, "range_end", end);
  add_number(out, "start_revision", start);
  out += R"(,"progress_notify":true,"fragment":true}})";
  return out;
}

Result<std::int64_t> parse_int(const api::Value& object, std::string_view name) {
  const api::Value& member = object[name];
  if (member.is_null()) return std::int64_t{0};
  if (member.is_int()) return member.as_int();
  if (const auto n = parse_integer(member.as_string())) return *n;
  return malformed(std::string(name) + " is not a number");
}

Result<RangeResponse> parse_range_response(const api::Value& response) {
  if (!response.is_object()) return malformed("it is not an object");
  RangeResponse out;
  SKIFF_TRY(out.revision, parse_revision(response["header"], "revision"));
  out.cluster = response["header"]["cluster_id"].as_string();
  out.more = response["more"].as_bool();
  out.kvs.reserve(response["kvs"].size());
  for (const api::Value& value : response["kvs"].items()) {
    SKIFF_TRY(auto kv, parse_key_value(value));
    if (kv.modified == 0) return malformed("a key without a revision");
    out.kvs.push_back(std::move(kv));
  }
  return out;
}

Result<TxnResponse> parse_txn_response(const api::Value& reply) {
  if (!reply.is_object()) return malformed("it is not an object");
  TxnResponse out;
  out.succeeded = reply["succeeded"].as_bool();
  SKIFF_TRY(out.revision, parse_revision(reply["header"], "revision"));
  if (out.revision == 0) return malformed("it has no revision");
  for (const api::Value& response : reply["responses"].items()) {
    const api::Value* range = response.find("response_range");
    if (range == nullptr) continue;
    SKIFF_TRY(auto one, parse_range_response(*range));
    out.ranges.push_back(std::move(one));
  }
  return out;
}

Result<api::Value> parse_response_json(std::string_view text) {
  api::ParseLimits limits;
  limits.max_bytes = kMaxResponseBytes;
  limits.max_depth = 32;
  auto value = api::parse_json(text, limits);
  if (!value) return malformed(value.error().message);
  return value;
}

Result<WatchResponse> parse_watch_response(std::string_view line) {
  SKIFF_TRY(const api::Value message, parse_response_json(line));
  if (const api::Value* error = message.find("error")) return parse_status(*error).error;
  const api::Value& result = message["result"];
  if (!result.is_object()) return malformed("a message of a watch without a result");
  WatchResponse out;
  SKIFF_TRY(out.revision, parse_revision(result["header"], "revision"));
  SKIFF_TRY(out.compacted, parse_revision(result, "compact_revision"));
  out.created = result["created"].as_bool();
  out.canceled = result["canceled"].as_bool();
  out.fragment = result["fragment"].as_bool();
  out.reason = result["cancel_reason"].as_string();
  for (const api::Value& value : result["events"].items()) {
    SKIFF_TRY(auto event, parse_event(value));
    out.events.push_back(std::move(event));
  }
  return out;
}

RpcError rpc_error_of(int http_status, std::string_view body) {
  const auto value = parse_response_json(body);
  const api::Value* error = value ? value->find("error") : nullptr;
  if (error == nullptr) {
    // Since etcd 3.6, the body is the gRPC status itself. A proxy's JSON has an HTTP code, if any.
    const std::int64_t code = value ? (*value)["code"].as_int() : 0;
    if (code >= 1 && code <= 16) return parse_status(*value);
    const bool overloaded = http_status == 502 || http_status == 503 || http_status == 504;
    return {Error{Code::unavailable, "the endpoint is not an etcd v3 gateway: it returned HTTP " +
                                         std::to_string(http_status)},
            overloaded};
  }
  if (error->is_object()) return parse_status(*error);
  return rpc_error_of_status((*value)["code"].as_int(), error->as_string());
}

bool is_no_space(const Error& error) { return error.reason == kNoSpace; }

// The codes are gRPC's (google.golang.org/grpc/codes). etcd uses one code for several causes, and
// its own client also tells them apart by their text.
RpcError rpc_error_of_status(std::int64_t code, std::string_view text) {
  const std::string reported = "etcd error: " + std::string(text.substr(0, 500));
  if (contains(text, "required revision has been compacted")) {
    return {Error{Code::expired, "etcd has compacted that revision"}};
  }
  if (contains(text, "future revision")) {
    return {Error{Code::bad_request, "that revision is in the future"}};
  }
  if (contains(text, "request is too large") || contains(text, "larger than max")) {
    return {Error{Code::too_large, "the request exceeds etcd's size limit (--max-request-bytes)"}};
  }
  if (contains(text, "database space exceeded")) {
    return {make_error(
        Code::unavailable, kNoSpace,
        std::string(kFull) +
            ": compact and defragment it, then disarm the NOSPACE "
            "alarm (etcdctl defrag; etcdctl alarm disarm), or raise --quota-backend-bytes")};
  }
  if (contains(text, "invalid auth token") || contains(text, "revision in header is old") ||
      contains(text, "revision of auth store is old") || code == 16) {
    return {Error{Code::unauthorized, reported}};
  }
  if (contains(text, "user name is empty")) {
    return {Error{Code::unauthorized, "etcd requires a user and a password"}};
  }
  if (contains(text, "authentication failed")) return {Error{Code::unauthorized, reported}};
  if (contains(text, "authentication is not enabled")) {
    return {make_error(Code::unauthorized, kAuthenticationDisabled, reported)};
  }
  if (code == 7) return {Error{Code::forbidden, reported}};
  if (contains(text, "requested lease not found")) return {Error{Code::not_found, reported}};
  const bool transient =
      code == 4 || code == 8 || code == 10 || code == 13 || code == 14 || code == 1 || code == 2;
  return {Error{transient ? Code::unavailable : Code::internal, reported}, transient};
}

}  // namespace skiff::etcd
