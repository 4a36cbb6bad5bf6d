// The built-in pod network of one node: a bridge, a veth pair per pod, and addresses from the
// node's pod CIDRs (single-stack or dual-stack).
//
// A pod has a host prefix (/32, /128) and routes all traffic, even to pods on the same node,
// through the bridge's address. Every packet therefore crosses the node's IP layer, where conntrack
// sees both directions, so Services work without br_netfilter.
//
// A pod may send only from its own addresses, and from the subnets that the host routes via it.
//
// The kernel holds the IP allocation state: the host end of each veth pair has the sandbox ID and
// address as its alias. It lives exactly as long as the pod's namespace and survives a restart or
// kill -9 of skiff. Nothing is written to disk, and an address cannot be allocated twice.
//
// Operates in skiff's network namespace. Use only on the node's strand; netlink runs in
// env.blocking.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "skiff/api/client/informer.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/ranges.hpp"
#include "skiff/node/network/pod_network.hpp"
#include "skiff/node/network/underlay.hpp"

namespace skiff::network {

using netlink::Prefix;
using netlink::Ranges;

struct Options {
  std::string bridge = "skiff0";        // at most 15 bytes
  std::string table = "skiff-network";  // nftables table, one in each family
  Ranges cluster_cidr;  // traffic within it is not masqueraded; default: the pod CIDRs
  Ranges service_cidr;  // routed to the bridge, so that the node reaches services
                        // even without a default route
  std::vector<IpAddress> node_addresses;  // assigned to the bridge if the node has no other link
  Underlay underlay;                      // determines the pods' MTU
  // False if the host lacks nftables. There is then no masquerading and no anti-spoofing.
  bool nftables = true;
  // Whether pods exchange multicast without set_multicast(), because no policies are enforced.
  bool multicast = false;
};

struct Attachment {
  std::string sandbox_id;
  PodAddress address;
};

class Network final : public PodNetwork {
 public:
  Network(Env env, Options options);
  ~Network() override;

  // Creates or completes the bridge, sysctls, routes and nftables tables, and discovers attached
  // pods. `pod_cidrs` is this node's range, e.g. 10.42.0.0/24. Idempotent; if the range changed,
  // existing pods keep their addresses. Fails with forbidden without CAP_NET_ADMIN, unavailable if
  // the kernel lacks bridges, veth or nftables, and invalid for bad options.
  Task<Result<void>> start(Ranges pod_cidrs);
  // Spawns tasks that repeat start()'s work whenever another program changes the links, addresses,
  // routes, sysctls or tables. They end when the group is cancelled; *this must outlive the group.
  void watch(TaskGroup& group);
  // Gives no other pod an address that the status of one of these pods shows, unless that pod has
  // ended: policies, Services and host ports act on the status, which outlasts a reboot. `pods` are
  // this node's, and must outlive all calls of attach().
  void avoid_addresses_of(client::Informer& pods);
  bool ready() const noexcept override;  // start() has succeeded
  Task<Result<void>> wait_ready() override;
  std::string not_ready_reason() const override;
  // The error of the latest repair, or "" if that succeeded.
  std::string failure() const;
  // Another program's route that takes traffic for this node's pods, as "CIDR dev LINK", or "".
  std::string conflicting_route() const;
  // Sets whether the pods with these primary addresses exchange multicast. Others stay as they are.
  // Calls must not overlap.
  Task<Result<void>> set_multicast(std::map<IpAddress, bool> allowed);

  // Returns the current attachments, including those discovered by start().
  std::vector<Attachment> attachments() const;
  bool is_attached(const std::string& sandbox_id) const;
  // Detaches every pod not in `live`. Returns those that stay.
  Task<Result<std::vector<Attachment>>> recover(std::set<std::string> live);

  // Waits up to ten seconds for start() to succeed. Fails with unavailable after that, or if the
  // pod CIDR is exhausted ("no IP addresses available in range set").
  Task<Result<PodAddress>> attach(Sandbox sandbox) override;
  Task<Result<void>> detach(std::string sandbox_id) override;

  IpAddress gateway() const;  // the bridge's address: the first host of the first pod CIDR
  IpAddress gateway_of(const IpAddress& pod) const;  // that of the pod address's family

 private:
  struct State;
  std::shared_ptr<State> state_;
};

// Describes an address in `ranges` that an interface of the host has, other than skiff's own, or
// returns "". Routes to pods or Services would hide its network. Blocks.
std::string find_overlap(const Ranges& ranges);

// Checks that skiff may modify the host's links. The error gives the cause and a remedy.
Result<void> check();

}  // namespace skiff::network
