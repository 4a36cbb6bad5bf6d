// DNS messages over TCP, each after its length (RFC 1035 section 4.2.2).
#pragma once

#include <boost/asio/ip/tcp.hpp>
#include <string>

#include "skiff/lib/base/task.hpp"

namespace skiff::dns {

inline constexpr std::size_t kMaxQueryBytes = 1280;

// Returns "" at the end of the stream, on an error, and for a message of more than `limit` bytes.
Task<std::string> read_framed(asio::ip::tcp::socket* socket, std::size_t limit);
// Returns false on an error.
Task<bool> write_framed(asio::ip::tcp::socket* socket, std::string packet);

}  // namespace skiff::dns
