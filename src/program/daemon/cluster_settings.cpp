#include "skiff/program/daemon/cluster_settings.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/daemon/settings.hpp"

namespace skiff::daemon {
namespace {

cmdutil::Choice<PodNetwork> pod_networks() {
  using enum PodNetwork;
  return {{"plain", plain}, {"vxlan", vxlan}, {"wireguard", wireguard}, {"cni", cni}};
}

Result<std::uint32_t> parse_mtu(std::string_view text) {
  if (text == "0") return 0U;
  return cmdutil::Between<std::uint32_t>{656, 65'000}(text);
}

Result<std::string> parse_domain(std::string_view text) {
  const auto other = lower(text).find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-_.");
  if (text.empty() || other != std::string::npos) return bad_request("expected a DNS name");
  return std::string(text);
}

}  // namespace

std::string comma_separated(const Addresses& addresses) {
  std::vector<std::string> texts;
  for (const netlink::IpAddress& address : addresses) texts.push_back(address.to_string());
  return join(texts, ",");
}

Result<PortRange> PortRange::parse(std::string_view text) {
  const auto min = cmdutil::kPortNumber(next_token(text, '-'));
  const auto max = cmdutil::kPortNumber(text);
  if (min && max && *min <= *max) return PortRange{*min, *max};
  return bad_request("expected MIN-MAX, such as 30000-32767");
}

std::string PortRange::to_string() const { return fmt::format("{}-{}", min, max); }

void ClusterSettings::add_flags(cmdutil::Flags& f, bool agent) {
  f.group("Networking");
  if (!agent) {
    f.add("cluster-cidr", &cluster_cidr, "CIDR[,CIDR]",
          "pod IP range: IPv4, IPv6, or both for dual-stack (default {}, or fd00:42::/56 if the "
          "node has only IPv6)");
    f.add("service-cidr", &service_cidr, "CIDR[,CIDR]",
          "Service IP range: IPv4, IPv6, or both for dual-stack (default {}, or fd00:43::/112 if "
          "the node has only IPv6)");
    f.add("service-node-port-range", &node_ports, "MIN-MAX",
          "NodePort range for Services (default {})");
    f.add("cluster-domain", &domain, "NAME", "cluster DNS domain (default {})",
          empty_means(domain, parse_domain));
  }
  f.add("cluster-dns", &nameservers, "ADDR,...",
        "DNS server addresses for pods (default: the tenth address of --service-cidr; agents "
        "default to the cluster's setting at join time)");
  f.add(
      "pod-network", &pod_network, "KIND",
      "pod network backend: plain (default), vxlan (always tunneled), wireguard (encrypted between "
      "nodes) or cni (external plugins); agents default to the cluster's setting at join time",
      empty_means(pod_network, pod_networks()));
  f.add("pod-network-mtu", &mtu, "BYTES",
        "largest packet that the network between nodes carries; tunnel headers are subtracted "
        "(default: the MTU of the node's interface, or the cluster's setting at join time)",
        parse_mtu);
  f.add("pod-network-addresses", &addresses, "KIND",
        "node addresses that carry pod traffic: internal (default) for --node-ip, or external for "
        "--node-external-ip where set; agents default to the cluster's setting at join time",
        empty_means(addresses, cmdutil::Choice<AddressType>{{"internal", AddressType::internal},
                                                            {"external", AddressType::external}}));
}

api::Value ClusterSettings::to_json() const {
  api::Value out = api::Value::object({{"cluster-cidr", cluster_cidr.to_string()},
                                       {"service-cidr", service_cidr.to_string()},
                                       {"service-node-port-range", node_ports.to_string()},
                                       {"cluster-domain", domain},
                                       {"pod-network", pod_network_name()}});
  if (!nameservers.empty()) out.set("cluster-dns", comma_separated(nameservers));
  if (mtu != 0) out.set("pod-network-mtu", fmt::to_string(mtu));
  if (addresses == AddressType::external) out.set("pod-network-addresses", "external");
  return out;
}

Result<void> ClusterSettings::adopt(const api::Value& cluster) {
  ClusterSettings merged;
  cmdutil::Flags flags;
  merged.add_flags(flags, false);
  api::Value known = api::Value::object();  // a newer server may send more
  for (const auto& [name, value] : cluster.members()) {
    if (flags.has(name)) known.set(name, value);
  }
  SKIFF_CHECK(flags.load(known, "the cluster's settings"));
  if (!flags.given("cluster-cidr") || !flags.given("service-cidr")) {
    return invalid("the cluster's settings lack its IP ranges");
  }
  if (!nameservers.empty()) merged.nameservers = nameservers;
  if (pod_network) merged.pod_network = pod_network;
  if (mtu != 0) merged.mtu = mtu;
  if (addresses) merged.addresses = addresses;
  *this = std::move(merged);
  return {};
}

void ClusterSettings::default_to_ipv6() {
  const ClusterSettings defaults;
  if (cluster_cidr == defaults.cluster_cidr) cluster_cidr = *netlink::Ranges::parse("fd00:42::/56");
  if (service_cidr == defaults.service_cidr)
    service_cidr = *netlink::Ranges::parse("fd00:43::/112");
}

std::string ClusterSettings::pod_network_name() const {
  return pod_networks().text(pod_network.value_or(PodNetwork::plain));
}

Addresses ClusterSettings::dns_addresses(const Addresses& preferred) const {
  Addresses out;
  for (const netlink::Prefix& range : service_cidr.list) {
    const auto found =
        std::ranges::find_if(preferred, [&](const auto& a) { return range.contains(a); });
    out.push_back(found != preferred.end() ? *found : netlink::nth_address(range, 10));
    if (!range.contains(out.back())) return {};
  }
  return out;
}

}  // namespace skiff::daemon
