// The registry and the Service proxy ask for no credentials, so they serve only the cluster's owner
// and root. In the container image they also serve the engine's host, through a published port,
// but neither other containers nor pods.
#pragma once

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::localcluster {

// The source address of connections that the supervisor relays from the nodes to these ports.
inline constexpr const char* kRelayedFromNodes = "127.41.0.1";

// The IPv4 address that they listen on.
std::string owner_ports_address(const LocalClusterSettings& settings);

// Use only on the strand of `env`.
class OwnerCheck {
 public:
  OwnerCheck(Env env, uid_t owner) : env_(env), owner_(owner), lookups_(env) {}

  // Fails with forbidden for any other client.
  Task<Result<void>> check(http::ConnectionInfo connection);

 private:
  Env env_;
  uid_t owner_;
  IsolatedCalls lookups_;
};

}  // namespace skiff::localcluster
