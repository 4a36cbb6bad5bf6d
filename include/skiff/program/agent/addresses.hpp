// Determines a node's own and advertised addresses.
#pragma once

#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/program/daemon/node_options.hpp"

namespace skiff::agent {

// Returns the host's primary address of a family: that of the default route, else of any real link,
// else "". Ignores the pod bridge `pod_bridge` and skiff's other links (skiff-...). Sends no
// packets.
std::string host_address(const std::string& pod_bridge, bool v6 = false);

// Returns the source address for reaching `address`, or "" if that is not an IP address or has no
// route. Sends no packets.
std::string source_address_for(const std::string& address);

// Gives the cluster IPv6 CIDRs, and returns true, if the flags leave the choice to skiff and the
// machine had only IPv6 when the cluster was created. Call record_ipv6_only() in that case, so that
// the choice does not change with the machine's addresses.
bool choose_ip_family(daemon::NodeOptions& options);
Result<void> record_ipv6_only(const std::string& data_dir);

// Returns the IP addresses of an agent's servers, for each name IPv4 first. Omits names that do not
// resolve within a few seconds.
Task<std::vector<netlink::IpAddress>> resolve_servers(Env env, std::vector<std::string> urls);

// Returns when the host has permanently lost the address `current` and has another (with
// `even_without_replacement`, even if it has none). A fallback address on `pod_bridge` counts as
// lost once a better one exists.
Task<void> wait_for_address_loss(Env env, std::string current, std::string pod_bridge,
                                 bool even_without_replacement);

// Returns when the host reaches `servers` from another address than `current`, as after a VPN has
// come up. `servers` are the addresses of `urls`, which are resolved again while there are none.
Task<void> wait_for_source_change(Env env, std::string current, std::vector<std::string> urls,
                                  std::vector<netlink::IpAddress> servers);

// Fails if this start would create a cluster whose pod or Service CIDR contains an address of the
// machine. Its routes could cut the machine off its network, and the CIDRs are hard to change
// later. Not for a server that joins another.
Result<void> check_cidrs_of_new_cluster(const daemon::NodeOptions& options);

// Appends `address`, a result of the functions above, unless it is "" or `ips` has its family.
void add_node_ip(daemon::Addresses& ips, const std::string& address);

}  // namespace skiff::agent
