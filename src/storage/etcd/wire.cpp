#include "wire.hpp"

#include "skiff/api/record.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::etcd {
namespace {

constexpr std::string_view kFull = "etcd's database is full";

Error malformed(std::string_view what) {
  return invalid("etcd's response is malformed: " + std::string(what));
}

// A revision, a count or a lease ID. None that skiff reads this way is negative.
struct Decimal {
  std::int64_t& number;

  bool empty() const { return number == 0; }
  void json_fields(api::JsonFields& f) {
    if (f.reading()) {
      number = f.in().as_int(parse_integer(f.in().as_string()).value_or(-1));
      if (number < 0) f.fail("must be an integer that is not negative");
    } else {
      f.out() = fmt::to_string(number);
    }
  }
};

struct CompareRequest {
  RangeRequest range;
  Revision modified = 0;

  void json_fields(api::JsonFields& f) {
    f.visit(range);
    f("target", std::string("MOD"));
    f("result", std::string("EQUAL"));
    f("mod_revision", Decimal{modified});
  }
};

struct PutRequest {
  std::string key, value;
  std::int64_t lease = 0;

  void json_fields(api::JsonFields& f) {
    f("key", api::Base64{key});
    f("value", api::Base64{value});
    f.omit_empty("lease", Decimal{lease});
  }
};

struct WatchCreateRequest {
  RangeRequest range;
  Revision start = 0;

  void json_fields(api::JsonFields& f) {
    f.visit(range);
    f("start_revision", Decimal{start});
    f("progress_notify", true);
    f("fragment", true);
  }
};

struct ResponseOp {
  std::optional<RangeResponse> range;

  void json_fields(api::JsonFields& f) { f("response_range", range); }
};

template <class T>
api::Value one_of(const char* name, const T& request) {
  return api::Value::object({{name, api::encode_record(request)}});
}

template <class T>
Result<T> decode_response(const api::Value& response) {
  if (!response.is_object()) return malformed("it is not an object");
  Result<T> out = api::decode_record<T>(response);
  if (!out) return malformed(out.error().message);
  return out;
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

static void json_fields(api::JsonFields& f, RangeRequest& r) {
  f("key", api::Base64{r.key});
  f.omit_empty("range_end", api::Base64{r.end});
  f.omit_empty("revision", Decimal{r.at});
  f.omit_empty("limit", Decimal{r.limit});
  f.omit_empty("keys_only", r.keys_only);
}

static void json_fields(api::JsonFields& f, KeyValue& kv) {
  f("key", api::Base64{kv.key});
  f("value", api::Base64{kv.value});
  f("create_revision", Decimal{kv.created});
  f("mod_revision", Decimal{kv.modified});
}

static void json_fields(api::JsonFields& f, RangeResponse& r) {
  f.object("header")("revision", Decimal{r.revision});
  f.object("header")("cluster_id", r.cluster);
  f("more", r.more);
  f("kvs", r.kvs);
  if (std::ranges::count(r.kvs, 0, &KeyValue::modified) > 0) f.fail("has a key without a revision");
}

static void json_fields(api::JsonFields& f, TxnResponse& r) {
  f.object("header")("revision", Decimal{r.revision});
  f("succeeded", r.succeeded);
  if (r.revision == 0) f.fail("has no revision");
  std::vector<ResponseOp> responses;
  f("responses", responses);
  for (ResponseOp& op : responses) {
    if (op.range) r.ranges.push_back(std::move(*op.range));
  }
}

static void json_fields(api::JsonFields& f, WatchEvent& event) {
  constexpr std::string_view kTypes[] = {"PUT", "DELETE"};
  f("type", api::Named{event.erase, kTypes});
  f("kv", event.kv);
}

static void json_fields(api::JsonFields& f, WatchResponse& r) {
  f.object("header")("revision", Decimal{r.revision});
  f("compact_revision", Decimal{r.compacted});
  f("created", r.created);
  f("canceled", r.canceled);
  f("fragment", r.fragment);
  f("cancel_reason", r.reason);
  f("events", r.events);
  for (const WatchEvent& event : r.events) {
    if (event.kv.modified == 0) f.fail("has an event without a revision");
  }
}

std::string to_body(const RangeRequest& request) { return api::record_json(request); }

TxnRequest::TxnRequest(std::string_view key, Revision expect) { require(key, "", expect); }

TxnRequest& TxnRequest::require(std::string_view key, std::string_view end, Revision modified) {
  compare_.push_back(
      api::encode_record(CompareRequest{{std::string(key), std::string(end)}, modified}));
  return *this;
}

TxnRequest& TxnRequest::put(std::string_view key, std::string_view value, std::int64_t lease) {
  success_.push_back(
      one_of("request_put", PutRequest{std::string(key), std::string(value), lease}));
  return *this;
}

TxnRequest& TxnRequest::erase(std::string_view key) {
  success_.push_back(one_of("request_delete_range", RangeRequest{std::string(key)}));
  return *this;
}

TxnRequest& TxnRequest::else_range(const RangeRequest& request) {
  failure_.push_back(one_of("request_range", request));
  return *this;
}

std::string TxnRequest::body() && {
  return api::to_json(api::Value::object({{"compare", std::move(compare_)},
                                          {"success", std::move(success_)},
                                          {"failure", std::move(failure_)}}));
}

std::string put_body(std::string_view key, std::string_view value, std::int64_t lease) {
  return api::record_json(PutRequest{std::string(key), std::string(value), lease});
}

std::string watch_body(std::string_view key, std::string_view end, Revision start) {
  const WatchCreateRequest request{{std::string(key), std::string(end)}, start};
  return api::to_json(one_of("create_request", request));
}

Result<std::int64_t> parse_int(const api::Value& object, std::string_view name) {
  const api::Value& member = object[name];
  if (member.is_null()) return std::int64_t{0};
  if (member.is_int()) return member.as_int();
  if (const auto n = parse_integer(member.as_string())) return *n;
  return malformed(std::string(name) + " is not a number");
}

Result<RangeResponse> parse_range_response(const api::Value& response) {
  return decode_response<RangeResponse>(response);
}

Result<TxnResponse> parse_txn_response(const api::Value& response) {
  return decode_response<TxnResponse>(response);
}

Result<api::Value> parse_response_json(std::string_view text) {
  auto value = api::parse_json(text, {.max_bytes = kMaxResponseBytes, .max_depth = 32});
  if (!value) return malformed(value.error().message);
  return value;
}

Result<WatchResponse> parse_watch_response(std::string_view line) {
  SKIFF_TRY(const api::Value message, parse_response_json(line));
  if (const api::Value* error = message.find("error")) return parse_status(*error).error;
  return decode_response<WatchResponse>(message["result"]);
}

RpcError rpc_error_of(int http_status, std::string_view body) {
  const auto value = parse_response_json(body);
  const api::Value* error = value ? value->find("error") : nullptr;
  if (error == nullptr) {
    // Since etcd 3.6, the body is the gRPC status itself. A proxy's JSON has an HTTP code, if any.
    const std::int64_t code = value ? (*value)["code"].as_int() : 0;
    if (code >= 1 && code <= 16) return parse_status(*value);
    const bool overloaded = http_status == 502 || http_status == 503 || http_status == 504;
    return {unavailable(fmt::format("the endpoint is not an etcd v3 gateway: it returned HTTP {}",
                                    http_status)),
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
    return {bad_request("that revision is in the future")};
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
