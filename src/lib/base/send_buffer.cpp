#include "skiff/lib/base/send_buffer.hpp"

#include <linux/sock_diag.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>

namespace skiff {

std::size_t send_buffer_room(int socket) noexcept {
  std::array<std::uint32_t, SK_MEMINFO_VARS> memory{};
  socklen_t size = sizeof memory;
  if (::getsockopt(socket, SOL_SOCKET, SO_MEMINFO, memory.data(), &size) != 0) return 0;
  const std::uint32_t limit = memory[SK_MEMINFO_SNDBUF];
  const std::size_t unused = limit - std::min(limit, memory[SK_MEMINFO_WMEM_QUEUED]);
  return unused - (unused / 8);  // the limit also counts the kernel's own structures
}

}  // namespace skiff
