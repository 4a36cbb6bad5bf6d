#include "first_start.hpp"

#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/ip/tcp.hpp>

#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::server {

Result<void> check_port_of_new_server(const daemon::ServerOptions& options) {
  boost::system::error_code ec;
  const auto address = boost::asio::ip::make_address(options.bind_address, ec);
  if (ec || ::access((options.data_dir + "/pki").c_str(), F_OK) == 0) return {};
  const boost::asio::ip::tcp::endpoint at(address, static_cast<std::uint16_t>(options.https_port));
  const UniqueFd probe(::socket(at.protocol().family(), SOCK_STREAM | SOCK_CLOEXEC, 0));
  const int on = 1;
  ::setsockopt(probe.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (::bind(probe.get(), at.data(), static_cast<socklen_t>(at.size())) == 0 ||
      errno != EADDRINUSE) {
    return {};
  }
  return Error{Code::conflict, "address already in use: " + options.bind_address + ":" +
                                   std::to_string(options.https_port) +
                                   "; stop the other program, or use --https-port"};
}

Result<void> check_cluster_range(const netlink::Ranges& cluster) {
  for (const netlink::Prefix& range : cluster.list) {
    const bool v6 = range.address.v6;
    if (range.length >= 8 && range.length <= (v6 ? 126 : 30)) continue;
    return bad_request("--cluster-cidr " + range.to_string() + ": expected a prefix from /8 to " +
                       (v6 ? "/126, such as fd00:42::/56" : "/30, such as 10.42.0.0/16"));
  }
  return {};
}

}  // namespace skiff::server
