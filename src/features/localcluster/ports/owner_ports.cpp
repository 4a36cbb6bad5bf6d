#include "ports/owner_ports.hpp"

#include <unistd.h>

#include <algorithm>

#include "skiff/lib/http/addresses.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::localcluster {
namespace {

// The virtual machines of Docker Desktop and Podman give the host these addresses, and this name.
// Elsewhere, a neighbor can have the address, and any nameserver can answer for the name.
Task<bool> is_desktop_host(IsolatedCalls* lookups, std::string address) {
  static constexpr const char* kName = "gateway.docker.internal";
  if (address != "192.168.65.1" && address != "192.168.127.1") co_return false;
  const auto found = co_await lookups->run(kName, IsolatedCalls::kNoLimit,
                                           [] { return http::resolve_addresses(kName); });
  co_return found&& std::ranges::count(*found, address) != 0;
}

// Connections to a port that is published on the host's loopback come from the container's gateway,
// unless the engine runs in a virtual machine.
bool is_engine_host(const std::string& address) {
  auto route = netlink::Route::open();
  if (!route) return false;
  const auto routes = route->routes();
  return routes && std::ranges::any_of(*routes, [&](const netlink::RouteEntry& entry) {
           return entry.gateway && entry.gateway->to_string() == address;
         });
}

// Blocks, but only on the kernel.
Result<void> check_is_owner(const http::ConnectionInfo& connection, uid_t owner) {
  const std::string& peer = connection.peer_address;
  if (peer == kRelayedFromNodes && connection.local_address != "127.0.0.1")
    return Error{Code::forbidden, "pods cannot use this port"};
  const std::optional<uid_t> uid = cmdutil::peer_uid(connection);
  if (uid && (*uid == 0 || *uid == owner || *uid == ::geteuid())) return {};
  if (!in_container_image())
    return Error{Code::forbidden, "only the cluster's owner and root can use this port"};
  if (is_engine_host(peer)) return {};
  return Error{Code::forbidden, "only the container's host can use this port, and not " + peer};
}

}  // namespace

std::string owner_ports_address(const LocalClusterSettings& settings) {
  return in_container_image() && settings.address == "0.0.0.0" ? "0.0.0.0" : "127.0.0.1";
}

Task<Result<void>> OwnerCheck::check(http::ConnectionInfo connection) {
  const Result<void> local = co_await env_.blocking->run(
      [connection, owner = owner_] { return check_is_owner(connection, owner); });
  if (local || !in_container_image()) co_return local;
  const bool is_host = co_await is_desktop_host(&lookups_, connection.peer_address);
  co_return is_host ? Result<void>() : local;
}

}  // namespace skiff::localcluster
