#include "routing/moved_ports.hpp"

#include <algorithm>

#include "routing/headers.hpp"
#include "routing/router.hpp"

namespace skiff::ingress {
namespace {

bool is_localhost(std::string_view host) {
  return host == "localhost" || host.ends_with(".localhost") || host == "127.0.0.1" ||
         host == "[::1]";
}

}  // namespace

std::string with_moved_port(std::string location, const http::Request& request,
                            std::span<const MovedPort> ports) {
  const bool tls = location.starts_with("https://");
  if (!tls && !location.starts_with("http://")) return location;
  const std::size_t start = location.find("//") + 2;
  const std::string authority =
      location.substr(start, location.find_first_of("/?#", start) - start);
  const std::string from = host_name(request.headers.get("Host")), to = host_name(authority);
  const std::uint16_t used = client_port(request), usual = tls ? 443 : 80;
  const bool from_host =
      is_localhost(from) || std::ranges::count(ports, used, &MovedPort::on_host) != 0;
  if (!from_host || (to != from && !is_localhost(to))) return location;
  const std::uint16_t port = port_in(authority).value_or(usual);
  const auto moved = std::ranges::find(ports, port, &MovedPort::in_cluster);
  // The client's own port is one of the host already.
  if (moved == ports.end() || (port == used && tls == over_tls(request))) return location;
  return location.replace(start, authority.size(),
                          moved->on_host == usual ? to : fmt::format("{}:{}", to, moved->on_host));
}

}  // namespace skiff::ingress
