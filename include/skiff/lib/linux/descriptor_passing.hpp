// Passes file descriptors over Unix sockets (SCM_RIGHTS in unix(7)). Each function makes one system
// call with the MSG_* `flags`, and reports a failure as a size of -1 and errno.
#pragma once

#include <span>
#include <string_view>
#include <vector>

#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::sys {

inline constexpr std::size_t kMaxPassedDescriptors = 8;  // in one call

// The descriptors accompany the first byte. Raises no SIGPIPE. The first overload does not
// allocate, so it is safe after fork(2).
ssize_t send_with_descriptors(int socket, std::string_view bytes, std::span<const int> descriptors,
                              int flags = 0) noexcept;
ssize_t send_with_descriptors(int socket, std::string_view bytes,
                              const std::vector<UniqueFd>& descriptors, int flags = 0);

struct ReceivedBytes {
  ssize_t size = 0;
  std::vector<UniqueFd> descriptors;  // closed on exec
};
// Descriptors beyond `max_descriptors` are discarded.
ReceivedBytes receive_with_descriptors(int socket, std::span<char> buffer,
                                       std::size_t max_descriptors, int flags = 0);

}  // namespace skiff::sys
