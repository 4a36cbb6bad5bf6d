// The registry and the Service proxy ask for no credentials, so they serve only the cluster's owner
// and root. In the container image they also serve the engine's host, through a published port,
// but neither other containers nor pods.
#pragma once

#include "skiff/lib/http/message.hpp"
#include "skiff/program/cmdutil/local_cluster.hpp"

namespace skiff::localcluster {

// The source address of connections that the supervisor relays from the nodes to these ports.
inline constexpr const char* kRelayedFromNodes = "127.41.0.1";

// The IPv4 address that they listen on.
std::string owner_ports_address(const cmdutil::LocalClusterSettings& settings);

// Fails with forbidden for any other client. Blocks.
Result<void> check_is_owner(const http::ConnectionInfo& connection, uid_t owner);

}  // namespace skiff::localcluster
