// The node's side of the reverse tunnel (tunnel_server.hpp): keeps idle connections open for a
// server that cannot connect to the node.
#pragma once

#include <string>

#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/tls_routing.hpp"
#include "skiff/lib/linux/ranges.hpp"

namespace skiff::joining {

inline constexpr const char* kTunnelPath = "/skiff/v1/tunnel";
inline constexpr const char* kTunnelProtocol = "skiff-tunnel";

struct TunnelOptions {
  std::string server;        // "https://host:6443"
  std::string kubelet_host;  // where this node's kubelet listens
  std::uint16_t kubelet_port = 10250;
  netlink::Ranges pods;  // pod CIDRs, which are also allowed destinations
};

// The destination of a tunneled connection.
struct TunnelTarget {
  std::string host;
  std::uint16_t port = 0;
  // "HOST:PORT", or "" for the kubelet. Fails with bad_request unless HOST is a pod's address.
  static Result<TunnelTarget> parse(const std::string& text, const TunnelOptions& options);
};

class TunnelClient {
 public:
  TunnelClient(Env env, TunnelOptions options, http::TlsClientOptions tls);

  // Keeps connections until `group` is cancelled; *this outlives it.
  void start(TaskGroup& group);
  // Applies to later connections. Failed ones are retried at once, because the previous
  // certificate may have been the cause.
  Result<void> set_tls(http::TlsClientOptions tls);

 private:
  Task<void> maintain_idle_connection(TaskGroup* group);
  // Opens an idle tunnel connection. Returns null if no tunnel is needed.
  Task<Result<std::unique_ptr<http::ByteStream>>> open();
  Task<void> relay(std::unique_ptr<http::ByteStream> server, std::string received);

  Env env_;
  TunnelOptions options_;
  http::Client http_;
  http::Dialer dialer_{env_};
  Signal tls_changed_;
};

}  // namespace skiff::joining
