#include "network/host_link.hpp"

#include <fcntl.h>
#include <netinet/icmp6.h>
#include <netinet/ip6.h>

#include "network/cluster_network.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/ip_header.hpp"

namespace skiff::localcluster {
namespace {

constexpr const char* kInnerLink = "host";

nft::Rule& match_inner_link(nft::Rule& rule, nft::Meta direction, nft::Compare op) {
  netlink::Bytes name;
  nft::append_ifname(name, kInnerLink);
  return rule.meta(direction, nft::Reg{0}).compare(op, nft::Reg{0}, name);
}

// It takes the place of ARP. No router forwards these messages with this hop limit.
nft::Rule accept_neighbor_discovery() {
  using nft::Compare;
  const nft::Reg reg{0};
  nft::Rule rule;
  rule.meta(nft::Meta::l4proto, reg)
      .compare(Compare::eq, reg, netlink::Bytes{IPPROTO_ICMPV6})
      .payload(nft::Base::network, offsetof(ip6_hdr, ip6_hlim), 1, reg)
      .compare(Compare::eq, reg, netlink::Bytes{UINT8_MAX})
      .payload(nft::Base::transport, offsetof(icmp6_hdr, icmp6_type), 1, reg)
      .compare(Compare::gte, reg, netlink::Bytes{ND_NEIGHBOR_SOLICIT})
      .compare(Compare::lte, reg, netlink::Bytes{ND_NEIGHBOR_ADVERT})
      .verdict({nft::Verdict::Type::accept, ""});
  return rule;
}

// The link carries only the host's own connections to the cluster's addresses.
Result<void> restrict_inner_link(const std::string& netns_path, const ClusterNetwork& network) {
  using nft::Compare;
  const nft::IpHeader ip = nft::ip_header(network.v6);
  const nft::Reg reg{0};
  nft::Batch batch(ip.family, "skiff-host-link");
  batch.add_table();
  const auto drop = [&](const char* chain, nft::Hook hook, nft::Rule& rule) {
    batch.add_chain(chain, nft::BaseChain{"filter", hook, nft::kPriorityFilter});
    if (network.v6) batch.add_rule(chain, accept_neighbor_discovery());
    batch.add_rule(chain, rule.verdict({nft::Verdict::Type::drop, ""}));
  };
  nft::Rule from_neighbors;  // of a host that forwards packets
  match_inner_link(from_neighbors, nft::Meta::iifname, Compare::eq);
  nft::match_range(from_neighbors, ip.source, host_prefix(network.host_end_of_link().address),
                   Compare::neq, reg);
  drop("from-neighbors", nft::Hook::prerouting, from_neighbors);
  nft::Rule egress;  // which the supervisor relays
  match_inner_link(egress, nft::Meta::iifname, Compare::neq);
  match_inner_link(egress, nft::Meta::oifname, Compare::neq);
  drop("egress", nft::Hook::forward, egress);
  const std::uint32_t replies = nft::kCtEstablished | nft::kCtRelated;
  netlink::Bytes mask;
  nft::append_mark(mask, replies);
  nft::Rule to_host;
  match_inner_link(to_host, nft::Meta::oifname, Compare::eq)
      .ct_state(reg)
      .bitwise(reg, reg, mask, netlink::Bytes(mask.size()))
      .compare_u32(Compare::eq, reg, 0);
  drop("to-host", nft::Hook::postrouting, to_host);
  SKIFF_TRY(const auto socket, netlink::open_socket(netlink::Protocol::netfilter, netns_path));
  return nft::commit(*socket, std::move(batch));
}

Result<void> enable_forwarding() {
  // Redirects would tell the nodes that the outside is behind the first one.
  for (const char* link : {"all", kBridge})
    SKIFF_CHECK(netlink::write_sysctl(fmt::format("net/ipv4/conf/{}/send_redirects", link), "0"));
  for (const char* link : {kInnerLink, kBridge})
    SKIFF_CHECK(netlink::write_sysctl(fmt::format("net/ipv4/conf/{}/forwarding", link), "1"));
  if (!bridge_networks().back().v6) return {};
  SKIFF_CHECK(enable_ipv6(kInnerLink));
  return netlink::write_sysctl("net/ipv6/conf/all/forwarding", "1");
}

Result<void> bring_link_up(netlink::Route& route, int link, const Prefix& address) {
  SKIFF_CHECK(route.add_address(link, address));
  return route.change_link(link, {.up = true});
}

}  // namespace

Result<std::unique_ptr<HostLink>> HostLink::create(pid_t init) {
  const std::string path = fmt::format("/proc/{}/ns/net", init);
  const UniqueFd netns(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!netns) return errno_error(errno, "failed to open " + path);
  for (const ClusterNetwork& network : bridge_networks())
    SKIFF_CHECK(restrict_inner_link(path, network));
  const netlink::VethPair veth{.name = cluster_network().host_link_name(),
                               .peer_name = kInnerLink,
                               .peer_netns = netns.get()};
  SKIFF_TRY(auto host, netlink::Route::open());
  // The kernel removes the link of a killed supervisor only after a delay.
  if (const auto old = host.link(veth.name)) SKIFF_CHECK(host.delete_link(old->index));
  SKIFF_CHECK(host.add_veth(veth));
  SKIFF_TRY(const netlink::Link outer, host.link(veth.name));
  auto link = std::make_unique<HostLink>(std::move(host), outer.index);
  SKIFF_TRY(auto inside, netlink::Route::open(path));
  SKIFF_TRY(const netlink::Link inner, inside.link(kInnerLink));
  SKIFF_CHECK(netlink::in_netns(path, enable_forwarding));
  if (bridge_networks().back().v6) SKIFF_CHECK(enable_ipv6(veth.name));
  for (const ClusterNetwork& network : bridge_networks()) {
    SKIFF_CHECK(bring_link_up(inside, inner.index, network.inner_end_of_link()));
    SKIFF_CHECK(bring_link_up(link->host_, outer.index, network.host_end_of_link()));
    SKIFF_CHECK(link->host_.add_route({.destination = network.range(),
                                       .gateway = network.inner_end_of_link().address,
                                       .interface = outer.index}));
  }
  return link;
}

HostLink::~HostLink() {
  const Result<void> deleted = host_.delete_link(index_);
  if (!deleted) log::warn("up", "failed to remove the host's link", {{"error", deleted.error()}});
}

}  // namespace skiff::localcluster
