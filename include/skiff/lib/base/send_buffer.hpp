// The free space in a socket's send buffer, for relays that take no more than they can pass on.
#pragma once

#include <cstddef>

namespace skiff {

// An estimate, in bytes of data. 0 if the kernel does not tell.
std::size_t send_buffer_room(int socket) noexcept;

}  // namespace skiff
