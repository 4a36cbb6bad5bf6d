// The settings that all nodes of a cluster share. An agent receives them when it joins.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/linux/ranges.hpp"

namespace skiff::cmdutil {
class Flags;
}

namespace skiff::daemon {

using Addresses = std::vector<netlink::IpAddress>;
std::string comma_separated(const Addresses& addresses);

struct PortRange {
  std::uint16_t min;
  std::uint16_t max;  // included

  static Result<PortRange> parse(std::string_view text);  // "MIN-MAX"
  std::string to_string() const;
};

enum class PodNetwork : std::uint8_t { plain, vxlan, wireguard, cni };
enum class AddressType : std::uint8_t { internal, external };

struct ClusterSettings {
  // Both are empty for an agent that has joined with --kubeconfig.
  netlink::Ranges cluster_cidr = *netlink::Ranges::parse("10.42.0.0/16");
  netlink::Ranges service_cidr = *netlink::Ranges::parse("10.43.0.0/16");
  PortRange node_ports{30000, 32767};
  std::string domain = "cluster.local";

  // An agent can override the following.
  Addresses nameservers;                  // empty: the built-in DNS server
  std::optional<PodNetwork> pod_network;  // empty: plain
  std::uint32_t mtu = 0;                  // of the paths between nodes, in bytes; 0: detected
  std::optional<AddressType> addresses;   // that carry pod traffic; empty: internal

  void add_flags(cmdutil::Flags& flags, bool agent);

  // Strings by flag name, as in join requests and snapshots.
  api::Value to_json() const;
  // Takes from a server's to_json() all that this agent does not override.
  Result<void> adopt(const api::Value& cluster);

  // Changes the CIDRs that have their default values to the defaults for IPv6.
  void default_to_ipv6();
  bool uses_ipv6() const { return cluster_cidr.of(true) || service_cidr.of(true); }
  bool uses_cni() const { return pod_network == PodNetwork::cni; }
  std::string pod_network_name() const;
  // The address of the built-in DNS server in each Service CIDR; empty if one is too small. It is
  // the tenth, unless one of `preferred` is in that CIDR.
  Addresses dns_addresses(const Addresses& preferred = {}) const;
};

}  // namespace skiff::daemon
