#include "network_options.hpp"

#include <set>

#include "skiff/api/client/endpoints.hpp"
#include "skiff/lib/linux/ranges.hpp"

namespace skiff::daemon {
namespace {

// Splits --node-ip, selects the IPv6 CIDRs for an IPv6 node, and validates the CIDRs.
Result<void> parse_address_flags(ServerOptions& o) {
  const std::string given = o.node_ip;
  if (const std::size_t comma = given.find(','); comma != std::string::npos) {
    o.second_node_ip = given.substr(comma + 1);
    o.node_ip.resize(comma);
  }
  const auto first = netlink::IpAddress::parse(o.node_ip);
  const auto second = netlink::IpAddress::parse(o.second_node_ip);
  const bool bad_first = !o.node_ip.empty() && !first;
  const bool bad_second =
      !o.second_node_ip.empty() && (!second || !first || first->v6 == second->v6);
  if (bad_first || bad_second) {
    return bad_request(
        "--node-ip " + given +
        ": expected an IP address, or an IPv4 and an IPv6 address separated by a comma");
  }
  if (o.agent) return {};
  if (first && first->v6 && !second) o.default_to_ipv6();
  const auto pods = netlink::Ranges::parse(o.cluster_cidr);
  if (!pods) return annotate(pods.error(), "--cluster-cidr");
  const auto services = netlink::Ranges::parse(o.service_cidr);
  if (!services) return annotate(services.error(), "--service-cidr");
  for (const netlink::Prefix& range : services->list) {
    if (pods->of(range.address.v6) != nullptr || o.disabled("kubelet")) continue;
    return bad_request("--service-cidr " + range.to_string() +
                       " requires a pod range of the same IP family; add one to --cluster-cidr");
  }
  return {};
}

// Returns whether the Service default/kubernetes has an IPv6 address.
bool has_ipv6_api_service(const ServerOptions& o) {
  const auto services = netlink::Ranges::parse(o.service_cidr);
  return services && services->list.front().address.v6;
}

// The first of `candidates` that can be an endpoint of that Service, or "".
std::string first_api_endpoint(const ServerOptions& o, const std::vector<std::string>& candidates) {
  for (const std::string& text : candidates) {
    const auto address = netlink::IpAddress::parse(text);
    if (address && address->v6 == has_ipv6_api_service(o) && !address->loopback()) return text;
  }
  return "";
}

std::string chosen_api_endpoint(const ServerOptions& o) {
  return o.advertise_address.empty() ? first_api_endpoint(o, o.node_external_ips)
                                     : o.advertise_address;
}

// Also rewrites `text` in the canonical form, in which addresses are compared.
Result<netlink::IpAddress> parse_public_address(const std::string& flag, std::string& text) {
  const auto address = netlink::IpAddress::parse(text);
  if (!address || address->loopback() || address->unspecified()) {
    return bad_request(flag + " " + text + ": expected an IP address that other machines reach");
  }
  text = address->to_string();
  return address;
}

Result<void> normalize_public_addresses(ServerOptions& o) {
  std::set<bool> families;
  for (std::string& text : o.node_external_ips) {
    SKIFF_TRY(const netlink::IpAddress address, parse_public_address("--node-external-ip", text));
    if (families.insert(address.v6).second) continue;
    return bad_request("--node-external-ip " + text + ": expected one address per IP family");
  }
  if (o.advertise_address.empty()) return {};
  SKIFF_CHECK(parse_public_address("--advertise-address", o.advertise_address));
  return {};
}

Result<void> check_pod_network(const ServerOptions& o) {
  const std::string& backend = o.pod_network;
  if (!backend.empty() && backend != "plain" && backend != "vxlan" && backend != "wireguard" &&
      backend != "cni") {
    return bad_request("--pod-network " + backend + ": expected plain, vxlan, wireguard or cni");
  }
  if (o.pod_network_mtu != 0 && (o.pod_network_mtu < 656 || o.pod_network_mtu > 65'000)) {
    return bad_request("--pod-network-mtu must be between 656 and 65000");
  }
  const std::string& addresses = o.pod_network_addresses;
  if (!addresses.empty() && addresses != "internal" && addresses != "external") {
    return bad_request("--pod-network-addresses " + addresses + ": expected internal or external");
  }
  if (backend == "cni" && (o.pod_network_mtu != 0 || !addresses.empty())) {
    return bad_request(
        "--pod-network-mtu and --pod-network-addresses do not apply to --pod-network cni; "
        "configure the CNI plugin instead");
  }
  return {};
}

Result<void> check_service_proxy(const ServerOptions& o) {
  const std::string& mode = o.proxy_mode;
  if (!mode.empty() && mode != "nftables" && mode != "userspace") {
    return bad_request("--proxy-mode " + mode + ": expected nftables or userspace");
  }
  for (const std::string& text : o.nodeport_addresses) {
    if (netlink::Prefix::parse(text) || (text == "primary" && o.nodeport_addresses.size() == 1))
      continue;
    return bad_request("--nodeport-addresses " + text + ": expected CIDRs, or only primary");
  }
  for (const std::int64_t entries : {o.conntrack_max_per_core, o.conntrack_min}) {
    if (entries >= 0 && entries <= INT32_MAX) continue;
    return bad_request(
        "--conntrack-max-per-core and --conntrack-min must be between 0 and 2147483647");
  }
  return {};
}

}  // namespace

void add_cluster_network_flags(cmdutil::Flags& f, ServerOptions& o) {
  f.group("Networking");
  f.add("cluster-cidr", &o.cluster_cidr, "CIDR[,CIDR]",
        "pod IP range: IPv4, IPv6, or both for dual-stack (default 10.42.0.0/16, or fd00:42::/56 "
        "if the node has only IPv6)");
  f.add("service-cidr", &o.service_cidr, "CIDR[,CIDR]",
        "Service IP range: IPv4, IPv6, or both for dual-stack (default 10.43.0.0/16, or "
        "fd00:43::/112 if the node has only IPv6)");
  f.add("service-node-port-range", &o.node_ports, "MIN-MAX",
        "NodePort range for Services (default 30000-32767)");
  f.add("cluster-domain", &o.cluster_domain, "NAME", "cluster DNS domain (default cluster.local)");
}

void add_node_network_flags(cmdutil::Flags& f, ServerOptions& o) {
  f.group("Networking");
  f.add(
      "cluster-dns", &o.nameservers, "ADDR,...",
      "DNS server addresses for pods (default: the tenth address of --service-cidr; agents default "
      "to the cluster's setting at join time)");
  f.add("proxy-mode", &o.proxy_mode, "MODE",
        "Service proxy mode: nftables or userspace (default: nftables if available)");
  f.add("nodeport-addresses", &o.nodeport_addresses, "CIDR,...",
        "ranges of this node's addresses that serve NodePorts, or primary for --node-ip (default: "
        "all addresses)");
  f.add("conntrack-max-per-core", &o.conntrack_max_per_core, "COUNT",
        "connections per CPU core for which the kernel's connection tracking table is enlarged; 0 "
        "leaves its size alone (default 32768)");
  f.add("conntrack-min", &o.conntrack_min, "COUNT",
        "minimum number of connections for which that table is enlarged (default 131072)");
  f.add("pod-network", &o.pod_network, "KIND",
        "pod network backend: plain (default), vxlan (always tunneled), wireguard (encrypted "
        "between nodes) or cni "
        "(external plugins); agents default to the cluster's setting at join time");
  f.add("pod-network-mtu", &o.pod_network_mtu, "BYTES",
        "largest packet that the network between nodes carries; tunnel headers are subtracted "
        "(default: the MTU of the node's interface, or the cluster's setting at join time)");
  f.add("pod-network-addresses", &o.pod_network_addresses, "KIND",
        "node addresses that carry pod traffic: internal (default) for --node-ip, or external for "
        "--node-external-ip where set; agents default to the cluster's setting at join time");
  f.add("cni-conf-dir", &o.cni_config_dir, "DIR",
        "CNI configuration directory; setting it also installs the built-in network there as a CNI "
        "plugin, unless --pod-network is cni (default /etc/cni/net.d)");
  f.add("cni-bin-dir", &o.cni_plugin_dirs, "DIR,...",
        "CNI plugin directories (default /opt/cni/bin,/usr/lib/cni)");
}

Result<void> complete_network_options(ServerOptions& o) {
  SKIFF_CHECK(parse_address_flags(o));
  SKIFF_CHECK(normalize_public_addresses(o));
  SKIFF_CHECK(check_pod_network(o));
  return check_service_proxy(o);
}

std::string ServerOptions::advertised_ip() const {
  const std::string chosen = chosen_api_endpoint(*this);
  return first_api_endpoint(*this, {chosen, node_ip, second_node_ip});
}

std::string ServerOptions::advertised_url() const {
  const std::string chosen = chosen_api_endpoint(*this);
  return chosen.empty() ? "" : "https://" + client::host_and_port(chosen, https_port);
}

void ServerOptions::default_to_ipv6() {
  const ServerOptions defaults;
  if (cluster_cidr == defaults.cluster_cidr) cluster_cidr = "fd00:42::/56";
  if (service_cidr == defaults.service_cidr) service_cidr = "fd00:43::/112";
}

}  // namespace skiff::daemon
