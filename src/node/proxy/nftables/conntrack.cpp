#include "nftables/conntrack.hpp"

namespace skiff::proxy {

bool is_stale(const netlink::Flow& flow, const std::vector<UdpFrontends>& changed,
              const std::set<IpAddress>& local_addresses) {
  const Target frontend{flow.original.destination, flow.original.destination_port};
  const Target backend{flow.reply.source, flow.reply.source_port};
  for (const auto& c : changed) {
    // An untranslated flow to one of this host's addresses began before the port had an endpoint.
    const bool missed = !c.live.empty() &&
                        (frontend.address.loopback() || local_addresses.contains(frontend.address));
    const bool by_node_port =
        c.node_port != 0 && frontend.port == c.node_port && (frontend != backend || missed);
    if ((c.frontends.contains(frontend) || by_node_port) && !c.live.contains(backend)) return true;
  }
  return false;
}

Result<std::size_t> delete_stale(netlink::Conntrack& conntrack, bool v6,
                                 const std::vector<UdpFrontends>& changed) {
  SKIFF_TRY(const auto local_addresses, netlink::local_addresses());
  std::vector<netlink::Flow> found;
  SKIFF_CHECK(conntrack.for_each(v6, static_cast<std::uint8_t>(Protocol::udp),
                                 [&](const netlink::Flow& flow) {
                                   if (is_stale(flow, changed, local_addresses))
                                     found.push_back(flow);
                                 }));
  for (const auto& flow : found) {
    SKIFF_CHECK(ignore_error(Code::not_found, conntrack.remove(flow)));
  }
  return found.size();
}

}  // namespace skiff::proxy
