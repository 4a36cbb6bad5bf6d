// The client for etcd's JSON gateway, with endpoint failover, authentication and retries.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/storage/etcd/etcd.hpp"
#include "wire.hpp"

namespace skiff::etcd {

// Reads a streamed response with one message per line.
class LineReader {
 public:
  // `received` counts bytes and outlives this.
  LineReader(Clock& clock, std::unique_ptr<http::ResponseStream> stream, metrics::Counter& received)
      : clock_(clock), stream_(std::move(stream)), received_(received) {}
  // Returns the next line without its terminator. Fails with Code::timeout after `idle` without
  // data, which can be retried, and with Code::unavailable at the end of the stream.
  Task<Result<std::string>> next(Duration idle);

 private:
  Task<Result<void>> fill();
  std::optional<std::string> take_line();

  Clock& clock_;
  std::unique_ptr<http::ResponseStream> stream_;
  metrics::Counter& received_;
  std::string buffer_;
  std::size_t searched_ = 0;  // of buffer_: holds no line end up to here
  std::optional<Error> ended_;
};

// The etcd metrics, shared by all etcd clients.
class GatewayMetrics {
 public:
  explicit GatewayMetrics(metrics::Registry& registry);
  // Metrics for one kind of request, such as "txn" or "watch".
  struct RequestMetrics {
    metrics::Counter& requests;
    metrics::Counter& failures;
    metrics::Histogram& seconds;
  };
  RequestMetrics& of(std::string_view path);  // "/v3/kv/txn"

  metrics::Counter& sent;
  metrics::Counter& received;

 private:
  metrics::Registry& registry_;
  std::map<std::string, RequestMetrics, std::less<>> kinds_;
};

struct Delivery {
  bool at_most_once = false;   // set by the caller if the request is not idempotent
  bool maybe_applied = false;  // set by the gateway: an attempt was sent, with an unknown outcome
};

class Gateway {
 public:
  Gateway(Env env, const EtcdOptions& options);

  // POSTs `body` to `path` ("/v3/kv/txn"), with endpoint failover and retries of transient errors
  // within the request timeout. Without `delivery`, the request must be idempotent.
  Task<Result<api::Value>> call(std::string path, std::string body, Delivery* delivery = nullptr) {
    return call_with_timeout(options_.request_timeout, std::move(path), std::move(body), delivery);
  }
  // Opens a streamed response on the current endpoint, without retries.
  Task<Result<std::unique_ptr<LineReader>>> open(std::string path, std::string body);

  Task<Result<RangeResponse>> range(RangeRequest request) {
    return range_with_timeout(options_.request_timeout, std::move(request));
  }
  // A health check with half the timeout.
  Task<Result<RangeResponse>> probe(RangeRequest request) {
    return range_with_timeout(options_.request_timeout / 2, std::move(request));
  }

  // The endpoint in use failed: the next requests go to another.
  void next_endpoint() { use((current_endpoint_ + 1) % options_.endpoints.size()); }
  // Returns when `url` is not the endpoint in use.
  Task<void> wait_for_endpoint_change(std::string url);
  const std::string& endpoint() const { return options_.endpoints[current_endpoint_]; }

 private:
  struct Attempt {
    std::optional<api::Value> response;
    RpcError rejection;
    bool transport_failed = false;  // no response from etcd was received
    bool sent = false;
  };
  Task<Result<api::Value>> call_with_timeout(Duration limit, std::string path, std::string body,
                                             Delivery* delivery);
  Task<Result<RangeResponse>> range_with_timeout(Duration limit, RangeRequest request);
  Task<Attempt> attempt(std::string path, std::string body, Duration limit);
  Task<Attempt> authenticate_and_send(std::string path, std::string body, Duration limit);
  Task<Result<http::ClientResponse>> send(http::ClientRequest request);
  Task<void> wait_for_failover(std::size_t endpoint);
  Task<void> fail_over_if_unhealthy(std::size_t endpoint);
  Task<bool> serves_reads(std::size_t endpoint);
  void use(std::size_t endpoint);
  Task<Result<void>> authenticate();
  http::ClientRequest request_to(std::size_t endpoint, const std::string& path,
                                 std::string body) const;

  Env env_;
  const EtcdOptions& options_;
  metrics::Registry own_metrics_;  // used if no registry is provided
  GatewayMetrics metrics_;
  http::Client client_;
  std::size_t current_endpoint_ = 0;
  Signal endpoint_changed_;
  std::vector<std::uint64_t> failovers_;  // by endpoint: the number of failovers from it
  Mutex checking_;
  std::string token_;
  bool no_authentication_ = false;  // etcd has it switched off
  Mutex authenticating_;
};

}  // namespace skiff::etcd
