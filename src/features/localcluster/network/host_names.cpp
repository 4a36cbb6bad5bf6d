#include "network/host_names.hpp"

#include <unistd.h>

#include "network/cluster_network.hpp"
#include "skiff/api/wellknown/local_addresses.hpp"
#include "skiff/features/localcluster/kind_registry.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/ranges.hpp"
#include "skiff/lib/linux/resolv_conf.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {
namespace {

using netlink::IpAddress;
using netlink::Prefix;

constexpr const char* kHostsFile = "/etc/hosts";

// The engine of a container may give kDockerHostName to the machine that it runs on.
bool is_in_container() {
  return ::access("/.dockerenv", F_OK) == 0 || ::access("/run/.containerenv", F_OK) == 0;
}

dns::HostAddresses read_hosts_file() {
  constexpr std::size_t kMaxBytes = 64U << 20U;  // block lists are long
  return dns::parse_hosts_file(files::read_or_empty(kHostsFile, kMaxBytes));
}

// Those of kHostName.
std::vector<IpAddress> relayed_host_addresses() {
  std::vector<IpAddress> out;
  for (const ClusterNetwork& network : bridge_networks()) out.push_back(host_address(network.v6));
  return out;
}

std::vector<IpAddress> host_ipv4_addresses() {
  std::vector<IpAddress> out;
  auto route = netlink::Route::open();
  const auto addresses = route ? route->addresses() : route.error();
  if (!addresses) return out;
  for (const netlink::LinkAddress& a : *addresses) {
    if (!a.prefix.address.v6) out.push_back(a.prefix.address);
  }
  return out;
}

// What the host can reach, with a description of each.
std::vector<std::pair<Prefix, std::string>> known_destinations() {
  std::vector<std::pair<Prefix, std::string>> out;
  for (const Prefix& route : host_routes())
    out.emplace_back(route, "the route to " + route.to_string());
  const auto add = [&](const IpAddress& address, const std::string& description) {
    out.emplace_back(host_prefix(address), description);
  };
  for (const IpAddress& address : host_ipv4_addresses())
    add(address, "this machine's address " + address.to_string());
  for (const auto& [name, addresses] : read_hosts_file()) {
    for (const IpAddress& address : addresses) add(address, name + " in /etc/hosts");
  }
  return out;
}

}  // namespace

std::vector<std::string> host_search_domains() {
  const sys::ResolvConf conf = sys::parse_resolv_conf(files::read_or_empty("/etc/resolv.conf"));
  std::vector<std::string> out = conf.searches;
  if (out.empty()) out.push_back(conf.domain);
  for (std::string& domain : out) domain = lower(trim(domain, "."));
  std::erase(out, "");
  return out;
}

std::vector<IpAddress> HostNames::addresses_of(const std::string& name) const {
  const std::vector<IpAddress> host = relayed_host_addresses();
  if (name == kHostName || name.ends_with(".localhost")) return host;
  const auto found = hosts_.find(name);
  if (found == hosts_.end() && name == kKindRegistryName) return host;
  if (found == hosts_.end() && name == kDockerHostName && !is_in_container()) return host;
  if (found == hosts_.end() || name == "localhost") return {};
  std::vector<IpAddress> out;
  for (const IpAddress& listed : found->second) {
    const bool of_host = listed.loopback() && !wellknown::is_loopback_form(listed);
    for (const IpAddress& address : of_host ? host : std::vector{listed}) {
      if (std::ranges::count(out, address) == 0) out.push_back(address);
    }
  }
  return out;
}

std::optional<std::string> HostNames::answer(std::string_view query) {
  const std::optional<std::string> name = dns::queried_name(query);
  if (!name) return std::nullopt;
  std::error_code ec;
  if (const auto modified = std::filesystem::last_write_time(kHostsFile, ec);
      modified != hosts_modified_) {
    hosts_modified_ = modified;
    hosts_ = read_hosts_file();
  }
  if (const auto found = addresses_of(*name); !found.empty())
    return dns::respond_with(query, found);
  // Unlike the host, a pod tries the search domains first (ndots:5). That must not find another
  // host, or wait for a name server.
  for (const std::string& domain : host_search_domains()) {
    if (!name->ends_with("." + domain)) continue;
    const std::string wanted = name->substr(0, name->size() - domain.size() - 1);
    if (wanted.find('.') != std::string::npos && !addresses_of(wanted).empty()) {
      return dns::respond_with(query, {});
    }
  }
  return std::nullopt;
}

std::string HostNames::translate(std::string_view query, std::string response) {
  if (dns::queried_name(query) == kDockerHostName && !dns::name_exists(response))
    return dns::respond_with(query, relayed_host_addresses());
  for (const IpAddress& host : relayed_host_addresses())
    response = dns::replace_address(std::move(response), loopback_address(host.v6), host);
  return response;
}

Result<void> update_node_resolv_conf(const LocalCluster& cluster,
                                     const LocalClusterSettings& settings) {
  std::string text = "nameserver " + node_networks().front().bridge().to_string() + "\n";
  const auto domains = settings.conventions.search_domains.value_or(host_search_domains());
  if (!domains.empty()) text += "search " + join(domains, " ") + "\n";
  const std::string path = cluster.file(kNodeResolvConf);
  if (const auto present = files::read(path); present && *present == text) return {};
  return files::write_public(path, text);
}

std::vector<std::string> api_server_names(const LocalClusterSettings& settings) {
  std::vector<std::string> out = {kHostName};
  for (const IpAddress& address : relayed_host_addresses()) out.push_back(address.to_string());
  if (settings.address == "127.0.0.1") return out;
  if (settings.address != "0.0.0.0") {
    out.push_back(settings.address);
  } else {
    for (const IpAddress& address : host_ipv4_addresses()) out.push_back(address.to_string());
  }
  char buffer[HOST_NAME_MAX + 1] = {};
  ::gethostname(buffer, HOST_NAME_MAX);
  const std::string name = lower(buffer);
  const bool valid = name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-.") == name.npos;
  // A node could not have a name that the API server's certificate has.
  if (valid && !name.empty() && settings.number_of_node(name) == 0) out.push_back(name);
  return out;
}

std::vector<std::string> range_overlaps(const LocalClusterSettings& settings) {
  const auto options = server::parse_server_options(settings.server_flags);
  if (!options) return {};
  const auto destinations = known_destinations();
  std::vector<std::string> out;
  const auto check = [&](const char* what, const netlink::Ranges& ranges,
                         const std::string& remedy) {
    for (const Prefix& range : ranges.list) {
      const auto hidden = std::ranges::find_if(destinations, [&](const auto& destination) {
        const Prefix& other = destination.first;
        return range.contains(other.address) || other.contains(range.address);
      });
      if (hidden == destinations.end()) continue;
      out.push_back(std::string("the ") + what + " range " + range.to_string() + " overlaps " +
                    hidden->second + ", so pods cannot reach outside hosts in it" + remedy);
    }
  };
  // A cluster's own addresses avoid smaller networks.
  const Prefix nodes = *Prefix::parse(wellknown::kLocalNetworks);
  const auto covers_nodes = [&](const auto& destination) {
    return destination.first.length <= nodes.length && destination.first.contains(nodes.address);
  };
  if (std::ranges::any_of(destinations, covers_nodes)) check("node", {{nodes}}, "");
  check("pod", options->node.cluster.cluster_cidr,
        "; create the cluster with -- --cluster-cidr CIDR");
  check("Service", options->node.cluster.service_cidr,
        "; create the cluster with -- --service-cidr CIDR");
  return out;
}

}  // namespace skiff::localcluster
