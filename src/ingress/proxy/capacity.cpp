#include "proxy/capacity.hpp"

#include <unistd.h>

#include <algorithm>

#include "skiff/base/files.hpp"
#include "skiff/base/text.hpp"
#include "skiff/http/server.hpp"
#include "skiff/linux/cgroup.hpp"

namespace skiff::ingress {
namespace {

// TLS state, copies of the request and a blocked write in each direction.
constexpr std::size_t kTunnelSlotBytes = 192 * 1024, kMaxTunnelRequestBytes = 16 * 1024;

// Physical memory in bytes, or the lowest limit of this process's cgroup and its ancestors.
std::size_t usable_memory() {
  auto bytes = static_cast<std::size_t>(::sysconf(_SC_PHYS_PAGES) * ::sysconf(_SC_PAGESIZE));
  const auto layout = sys::detect_cgroup_layout(sys::real_system());
  if (!layout) return bytes;
  for (const auto& hierarchy : layout->hierarchies) {
    std::string directory = hierarchy.mount_point;
    for (const std::string_view part : split(hierarchy.own_path, '/')) {
      directory += std::string(part) + "/";
      const auto limit =
          files::read(directory + (hierarchy.unified ? "memory.max" : "memory.limit_in_bytes"));
      if (!limit) continue;
      bytes = std::min(bytes, parse_integer<std::size_t>(trim(*limit, "\n")).value_or(bytes));
    }
  }
  return bytes;
}

}  // namespace

// These connections are never evicted, so they must leave file descriptors (two for each) and
// connections for other requests.
std::size_t tunnel_slots() {
  const auto descriptors = static_cast<std::size_t>(::sysconf(_SC_OPEN_MAX));
  return std::min(
      {usable_memory() / 4 / kTunnelSlotBytes, descriptors / 3, http::Limits().connections / 2});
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
