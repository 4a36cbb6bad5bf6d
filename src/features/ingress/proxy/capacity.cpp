#include "proxy/capacity.hpp"

#include <unistd.h>

#include <algorithm>

#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::ingress {
namespace {

// TLS state, copies of the request and a blocked write in each direction.
constexpr std::size_t kTunnelSlotBytes = 192 * 1024, kMaxTunnelRequestBytes = 16 * 1024;

}  // namespace

// These connections are evicted only for each other, so they must leave file descriptors (two for
// each) and connections for other requests.
std::size_t tunnel_slots() {
  const auto descriptors = static_cast<std::size_t>(::sysconf(_SC_OPEN_MAX));
  return std::min({memory_share(Use::ingress_tunnels) / kTunnelSlotBytes, descriptors / 3,
                   http::Limits().connections / 2});
}

bool fits_tunnel_slot(const http::Request& request) {
  constexpr std::size_t kFieldBytes = 2 * sizeof(std::string);
  std::size_t bytes = request.target.size() + request.body.size();
  for (const auto& [name, value] : request.headers)
    bytes += kFieldBytes + name.size() + value.size();
  for (const auto& [name, value] : request.query) bytes += kFieldBytes + name.size() + value.size();
  return bytes <= kMaxTunnelRequestBytes;
}

}  // namespace skiff::ingress
