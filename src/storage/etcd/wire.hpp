// Requests to etcd's v3 JSON gateway and its responses (etcd's api/etcdserverpb/rpc.proto in
// protobuf's JSON mapping: 64-bit numbers are strings, bytes are base64, defaults are omitted).
// Pure; responses are not trusted.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/storage/store/item.hpp"

namespace skiff::etcd {

using store::Revision;

inline constexpr std::size_t kMaxResponseBytes =
    64U << 20U;  // one response, or one message of a stream

struct KeyValue {
  std::string key;
  std::string value;
  Revision created = 0;
  Revision modified = 0;
};

struct RangeRequest {
  std::string key;
  std::string end;  // "": the key alone
  Revision at = 0;  // 0: newest
  std::int64_t limit = 0;
  bool keys_only = false;
};
std::string to_body(const RangeRequest& request);

// A transaction that happens only while `key` has the given revision (0: does not exist).
class TxnRequest {
 public:
  TxnRequest(std::string_view key, Revision expect);
  // Also requires this modified revision of every key in [key, end), or of `key` if `end` is empty.
  // A range without keys has revision 0.
  TxnRequest& require(std::string_view key, std::string_view end, Revision modified);
  TxnRequest& put(std::string_view key, std::string_view value, std::int64_t lease = 0);
  TxnRequest& erase(std::string_view key);
  // Adds a read to perform if a comparison fails.
  TxnRequest& else_range(const RangeRequest& request);
  std::string body() &&;

 private:
  api::Value compare_ = api::Value::array(), success_ = compare_, failure_ = compare_;
};

// An unconditional put with a lease.
std::string put_body(std::string_view key, std::string_view value, std::int64_t lease);

// Events of [key, end) from `start` on, in fragments no larger than a request may be.
std::string watch_body(std::string_view key, std::string_view end, Revision start);

struct RangeResponse {
  Revision revision = 0;  // etcd's revision at response time
  std::string cluster;    // etcd's identity
  std::vector<KeyValue> kvs;
  bool more = false;
};
Result<RangeResponse> parse_range_response(const api::Value& response);

struct TxnResponse {
  bool succeeded = false;
  Revision revision = 0;
  std::vector<RangeResponse> ranges;
};
Result<TxnResponse> parse_txn_response(const api::Value& response);

struct WatchEvent {
  bool erase = false;
  KeyValue kv;
};
struct WatchResponse {
  Revision revision = 0;
  bool created = false;
  bool canceled = false;
  bool fragment = false;   // more events of the last revision follow
  Revision compacted = 0;  // canceled because the start was older than this
  std::string reason;
  std::vector<WatchEvent> events;
};
// Parses one line of a watch response. An `{"error":...}` line yields the error of rpc_error_of().
Result<WatchResponse> parse_watch_response(std::string_view line);

inline constexpr ErrorReason kNoSpace{"EtcdNoSpace"};
inline constexpr ErrorReason kAuthenticationDisabled{"EtcdAuthenticationDisabled"};

struct RpcError {
  Error error;
  bool transient = false;  // worth another try
};
// Parses a non-200 response.
RpcError rpc_error_of(int http_status, std::string_view body);
// The same for gRPC's status code and text.
RpcError rpc_error_of_status(std::int64_t grpc_code, std::string_view message);
// Whether the error means that etcd's database is full.
bool is_no_space(const Error& error);

// A member that holds a 64-bit number, as string or number; absent: 0. invalid otherwise.
Result<std::int64_t> parse_int(const api::Value& object, std::string_view name);

// parse_json with this module's limits.
Result<api::Value> parse_response_json(std::string_view text);

}  // namespace skiff::etcd
