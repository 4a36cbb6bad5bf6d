// TCP sockets: listening, accepting, connecting. All of them non-blocking and closed on exec, so
// that no container inherits one.
#pragma once

#include <boost/asio/ip/tcp.hpp>
#include <cstdint>
#include <string>
#include <vector>

#include "skiff/lib/http/message.hpp"

namespace skiff::http {

struct Listener {
  int fd = -1;
  std::uint16_t port = 0;
};
// `port_flag` is named in the message when the port is taken.
Result<Listener> listen_on(const std::string& address, std::uint16_t port,
                           const std::string& port_flag);

// Adopts a socket that is already listening.
Result<Listener> adopt_listener(int fd);

// The next waiting connection; -1 and errno when there is none or on an error.
int accept_one(int listener) noexcept;

// Estimates how many bytes a socket from accept_one() takes without blocking.
std::size_t send_room(int fd) noexcept;

ConnectionInfo addresses_of(int fd);

using Endpoint = asio::ip::tcp::endpoint;
// resolve() returns immediately if is_numeric(host). For names it blocks in getaddrinfo.
bool is_numeric(const std::string& host);
Result<std::vector<Endpoint>> resolve(const std::string& host, std::uint16_t port);

// Starts to connect: the socket, which becomes writable when it is done; see connect_error.
Result<int> start_connect(const Endpoint& endpoint);
int connect_error(int fd) noexcept;
Error connect_failure(int number, const Endpoint& endpoint);  // from an errno

// Returns true if the peer has closed an idle connection or sent unsolicited data.
bool is_stale(int fd) noexcept;

}  // namespace skiff::http
