#include "network/cluster_network.hpp"

#include <sys/socket.h>
#include <sys/un.h>

#include <filesystem>
#include <set>

#include "skiff/api/wellknown/local_addresses.hpp"
#include "skiff/features/localcluster/cluster_description.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::localcluster {
namespace {

std::optional<ClusterNetwork> claimed_network;

int recorded_network(const std::string& directory) {
  const std::string text = files::read_or_empty(directory + "/" + kNetworkRecordFile);
  return parse_integer<std::uint8_t>(trim(text)).value_or(0);
}

// All users of a network namespace share its abstract socket names, and the kernel frees a name
// however its holder ends. The result is empty if another process has it.
Result<UniqueFd> lock_network(int number) {
  const std::string name = fmt::format("skiff-network-{}", number);
  sockaddr_un address{.sun_family = AF_UNIX};
  name.copy(address.sun_path + 1, name.size());
  const auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + 1 + name.size());
  UniqueFd fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (fd && ::bind(fd.get(), reinterpret_cast<sockaddr*>(&address), size) == 0) return fd;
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
    const Prefix range = network.range();
    const auto overlaps = std::ranges::count_if(routes, [&](const Prefix& route) {
      return route.contains(range.address) || range.contains(route.address);
    });
    return std::tuple(overlaps, network.number != own, recorded.contains(network.number));
  });
  return out;
}

}  // namespace

Prefix ClusterNetwork::range() const { return {address(0), wellknown::kLocalNetworkLength}; }

IpAddress ClusterNetwork::address(int offset) const {
  static const std::uint32_t first = Prefix::parse(wellknown::kLocalNetworks)->address.v4_value();
  constexpr int kSize = 1 << (32 - wellknown::kLocalNetworkLength);
  return IpAddress::v4(first + static_cast<std::uint32_t>(number * kSize + offset));
}

Result<UniqueFd> claim_network(const LocalCluster& cluster, const LocalClusterSettings& settings,
                               const std::vector<std::string>& directories) {
  const int own = recorded_network(cluster.directory());
  // The members of a Raft group find each other by their addresses.
  const bool is_fixed = own != 0 && settings.servers() > 1;
  for (const ClusterNetwork& network : rank_networks(own, directories)) {
    if (is_fixed && network.number != own) continue;
    SKIFF_TRY(UniqueFd lock, lock_network(network.number));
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
    claimed_network = network;
    return lock;
  }
  return unavailable(
      fmt::format("failed to find free addresses: this machine runs {} local clusters; stop one",
                  ClusterNetwork::kLast));
}

const ClusterNetwork& cluster_network() {
  SKIFF_ENSURE(claimed_network.has_value(), "only a supervisor knows its cluster's addresses");
  return *claimed_network;
}

Result<std::string> node_api_url(const LocalCluster& cluster) {
  SKIFF_CHECK(cluster.require_running());  // another cluster may have the addresses otherwise
  SKIFF_TRY(const LocalClusterSettings settings, cluster.settings());
  const ClusterNetwork network{recorded_network(cluster.directory())};
  SKIFF_TRY(auto route, netlink::Route::open());
  if (!route.link(network.host_link_name()))
    return bad_request("the host has a route to the nodes only if root has created the cluster");
  return fmt::format("https://{}:{}", network.machine(1).to_string(), settings.port);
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
