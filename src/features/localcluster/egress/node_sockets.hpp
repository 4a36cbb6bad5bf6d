// Tells a node's own connections from those of its pods with hostNetwork, which have its address.
#pragma once

#include <boost/asio/ip/tcp.hpp>

namespace skiff::localcluster {

// Whether a process that a node of the calling supervisor runs outside all containers has the IPv4
// socket with these ends. Returns false if that cannot be found out. Blocks.
bool is_socket_of_node(const boost::asio::ip::tcp::endpoint& from,
                       const boost::asio::ip::tcp::endpoint& to);

}  // namespace skiff::localcluster
