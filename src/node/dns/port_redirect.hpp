// Lets cluster DNS answer on its usual port without binding it, which would keep another DNS
// server, such as dnsmasq or a hostNetwork pod, from listening on that port of all addresses.
//
// nftables rules rewrite the port of queries after all filters, and that of replies before
// connection tracking. Unlike with DNAT, NetworkPolicies and host firewalls see the usual port.
//
// If the server also listens in a pod, the queries of pods are translated to that pod's address, as
// for any Service, so that a CNI plugin's NetworkPolicies can select it.
#pragma once

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/linux/nft_drift.hpp"
#include "skiff/node/dns/dns.hpp"

namespace skiff::dns {

class PortRedirect {
 public:
  PortRedirect(const netlink::IpAddress& address, std::uint16_t port)
      : address_(address), port_(port) {}

  // Both block. install() replaces the rules of an earlier run.
  Result<void> install() const;
  Result<void> remove() const;
  // Sets the pod's address, or none, for the calls that follow.
  void set_pod(const std::optional<netlink::IpAddress>& address) { pod_address_ = address; }
  // Deletes the conntrack entries of UDP queries that do not go where the rules now send them. A
  // client that keeps its source port would keep its entry forever. Blocks.
  Result<void> delete_stale_flows() const;
  const netlink::IpAddress& address() const noexcept { return address_; }
  // Restores the rules whenever another program changes them. Runs until cancelled.
  Task<void> repair_on_change(Env env) const;

 private:
  nft::Batch install_batch() const;

  netlink::IpAddress address_;
  std::uint16_t port_;
  std::optional<netlink::IpAddress> pod_address_;
};

}  // namespace skiff::dns
