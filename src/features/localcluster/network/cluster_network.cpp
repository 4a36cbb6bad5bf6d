#include "network/cluster_network.hpp"

#include <net/if.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <filesystem>
#include <set>

#include "skiff/api/wellknown/local_addresses.hpp"
#include "skiff/features/localcluster/cluster_description.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {
namespace {

std::vector<ClusterNetwork> claimed_networks;

IpAddress ipv6_form(const IpAddress& ipv4) {
  static const IpAddress first = *IpAddress::parse("fd00:41::");
  IpAddress out = first;
  out.bytes[7] = ipv4.bytes[2];
  out.bytes[15] = ipv4.bytes[3];
  return out;
}

int recorded_network(const std::string& directory) {
  const std::string text = files::read_or_empty(directory + "/" + kNetworkRecordFile);
  return parse_integer<std::uint8_t>(trim(text)).value_or(0);
}

// All users of a network namespace share its abstract socket names, and the kernel frees a name
// however its holder ends. The result is empty if another process has it.
Result<UniqueFd> lock_network(const ClusterNetwork& network) {
  const std::string name = network.reservation_name();
  sockaddr_un address{.sun_family = AF_UNIX};
  name.copy(address.sun_path + 1, name.size());
  const auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + 1 + name.size());
  UniqueFd fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (fd && ::bind(fd.get(), reinterpret_cast<sockaddr*>(&address), size) == 0 &&
      ::listen(fd.get(), SOMAXCONN) == 0) {
    return fd;
  }
  if (errno == EADDRINUSE) return UniqueFd();
  return errno_error(errno, "failed to reserve addresses for the cluster");
}

// Best first: those that hide no network of the host, then the cluster's own, then those of no
// stopped cluster.
std::vector<ClusterNetwork> rank_networks(int own, const std::vector<std::string>& directories) {
  std::set<int> recorded;
  std::error_code ec;
  for (const std::string& directory : directories) {
    for (const auto& entry : std::filesystem::directory_iterator(directory, ec))
      recorded.insert(recorded_network(entry.path()));
  }
  const std::vector<Prefix> routes = host_routes();
  std::vector<ClusterNetwork> out;
  for (int n = ClusterNetwork::kFirst; n <= ClusterNetwork::kLast; ++n) out.push_back({n});
  std::ranges::stable_sort(out, {}, [&](const ClusterNetwork& network) {
    const auto overlaps = std::ranges::count_if(routes, [&](const Prefix& route) {
      const Prefix range = ClusterNetwork{network.number, route.address.v6}.range();
      return route.contains(range.address) || range.contains(route.address);
    });
    return std::tuple(overlaps, network.number != own, recorded.contains(network.number));
  });
  return out;
}

}  // namespace

std::optional<ClusterNetwork> ClusterNetwork::containing(const IpAddress& address) {
  const ClusterNetwork network{address.bytes[address.v6 ? 7 : 2] / 2, address.v6};
  if (network.number < kFirst || !network.range().contains(address)) return std::nullopt;
  return network;
}

Prefix ClusterNetwork::range() const { return prefix(0, wellknown::kLocalNetworkLength, 63); }

bool ClusterNetwork::has_host_link() const {
  return ::if_nametoindex(host_link_name().c_str()) != 0;
}

IpAddress ClusterNetwork::address(int offset) const {
  static const std::uint32_t first = Prefix::parse(wellknown::kLocalNetworks)->address.v4_value();
  constexpr int kSize = 1 << (32 - wellknown::kLocalNetworkLength);
  const auto ipv4 = IpAddress::v4(first + static_cast<std::uint32_t>(number * kSize + offset));
  return v6 ? ipv6_form(ipv4) : ipv4;
}

Result<void> check_ranges_avoid_nodes(const LocalClusterSettings& settings) {
  SKIFF_TRY(const auto options, server::parse_server_options(settings.server_flags));
  const daemon::ClusterSettings& cluster = options.node.cluster;
  const Prefix ipv4 = *Prefix::parse(wellknown::kLocalNetworks);
  const Prefix ipv6{ipv6_form(ipv4.address), 56};
  // A CNI plugin may use only a part of the range.
  const netlink::Ranges pods = cluster.uses_cni() ? netlink::Ranges() : cluster.cluster_cidr;
  for (const auto& [what, ranges] :
       {std::pair("pod", pods), std::pair("Service", cluster.service_cidr)}) {
    for (const Prefix& range : ranges.list) {
      const Prefix& nodes = range.address.v6 ? ipv6 : ipv4;
      if (!range.contains(nodes.address) && !nodes.contains(range.address)) continue;
      return bad_request(fmt::format(
          "the {} range {} overlaps {}, which is for the nodes of local clusters; choose another",
          what, range.to_string(), nodes.to_string()));
    }
  }
  return {};
}

Result<UniqueFd> claim_network(const LocalCluster& cluster, const LocalClusterSettings& settings,
                               const std::vector<std::string>& directories) {
  SKIFF_TRY(const auto options, server::parse_server_options(settings.server_flags));
  const int own = recorded_network(cluster.directory());
  // The members of a Raft group find each other by their addresses.
  const bool is_fixed = own != 0 && settings.servers() > 1;
  for (const ClusterNetwork& network : rank_networks(own, directories)) {
    if (is_fixed && network.number != own) continue;
    SKIFF_TRY(UniqueFd lock, lock_network(network));
    if (!lock && is_fixed) {
      return unavailable(
          fmt::format("failed to reserve {} for the cluster's servers: another local cluster has "
                      "it; stop that one",
                      network.range().to_string()));
    }
    if (!lock) continue;
    if (network.number != own) {
      SKIFF_CHECK(files::write_private(cluster.file(kNetworkRecordFile),
                                       fmt::format("{}\n", network.number)));
    }
    for (const Prefix& pods : options.node.cluster.cluster_cidr.list)
      claimed_networks.push_back({network.number, pods.address.v6});
    return lock;
  }
  return unavailable(
      fmt::format("failed to find free addresses: this machine runs {} local clusters; stop one",
                  ClusterNetwork::kLast));
}

ClusterNetwork cluster_network(bool v6) { return {node_networks().front().number, v6}; }

const std::vector<ClusterNetwork>& node_networks() {
  SKIFF_ENSURE(!claimed_networks.empty(), "only a supervisor knows its cluster's addresses");
  return claimed_networks;
}

std::vector<ClusterNetwork> bridge_networks() {
  if (std::ranges::none_of(node_networks(), &ClusterNetwork::v6)) return {cluster_network()};
  return {cluster_network(), cluster_network(true)};
}

IpAddress host_address(bool v6) {
  static const IpAddress ipv4 = *IpAddress::parse(kHostAddress);
  return v6 ? ipv6_form(ipv4) : ipv4;
}

IpAddress loopback_address(bool v6) { return *IpAddress::parse(v6 ? "::1" : "127.0.0.1"); }

Result<void> enable_ipv6(std::string_view link) {
  for (const char* name : {"accept_dad", "accept_ra", "disable_ipv6"}) {
    const auto set = netlink::write_sysctl(fmt::format("net/ipv6/conf/{}/{}", link, name), "0");
    if (!set && set.error().code == Code::not_found)
      return unavailable("the cluster needs IPv6, which this kernel was started without");
    SKIFF_CHECK(set);
  }
  return {};
}

Result<std::string> node_api_url(const LocalCluster& cluster) {
  SKIFF_CHECK(cluster.require_running());  // another cluster may have the addresses otherwise
  SKIFF_TRY(const LocalClusterSettings settings, cluster.settings());
  SKIFF_TRY(const auto options, server::parse_server_options(settings.server_flags));
  const ClusterNetwork network{recorded_network(cluster.directory()),
                               options.node.cluster.cluster_cidr.list.front().address.v6};
  if (settings.network.empty() && !network.has_host_link()) {
    return bad_request(fmt::format(
        "nothing reaches the nodes from outside: the host has a route to them only if root has "
        "created the cluster; for other clusters, set SKIFF_NETWORK or run skiff up {} --network "
        "NAME",
        cluster.name()));
  }
  return "https://" + join_host_port(network.machine(1).to_string(), settings.port);
}

std::vector<Prefix> host_routes() {
  std::vector<Prefix> out;
  auto route = netlink::Route::open();
  if (!route) return out;
  // In this order, no route has a link that is newer than the list. One may be gone from it.
  const auto routes = route->routes();
  const auto links = route->links();
  if (!routes || !links) return out;
  for (const netlink::RouteEntry& entry : *routes) {
    constexpr int kMinLength = 8;  // a VPN replaces the default route with shorter prefixes
    if (!entry.destination || entry.destination->length < kMinLength) continue;
    const auto link = std::ranges::find(*links, entry.interface, &netlink::Link::index);
    if (link == links->end() ? entry.interface == 0 : !link->name.starts_with(kHostLinkPrefix))
      out.push_back(*entry.destination);
  }
  return out;
}

}  // namespace skiff::localcluster
