// The Services and hostPorts of one IP family, from which nftables changes or the userspace proxy's
// frontends are computed. Not thread-safe. Do not move a table that has Services.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "healthz.hpp"
#include "model/local_node.hpp"
#include "model/services.hpp"
#include "nftables/conntrack.hpp"
#include "nftables/ruleset.hpp"
#include "skiff/lib/base/shares.hpp"
#include "userspace/frontends.hpp"

namespace skiff::proxy {

class Table {
 public:
  explicit Table(Options options, bool v6 = false)
      : options_(std::move(options)), v6_(v6), pickers_(v6) {}

  // Sets this node's zone. After a change, all Services must be resynced.
  void set_zone(const std::string& zone) { options_.zone = zone; }

  // After a change, all Services and pods must be resynced.
  void set_local_node(const LocalNode& node) { node_ = node; }

  // Sets the number of elements that the namespaces share. It applies from the next update() on.
  void set_capacity(std::size_t elements) { account_->set_capacity(elements); }

  // Sets the current state of a Service; one that is not set has been deleted. If the table is
  // full, either this Service or some of the namespace with the most elements get none.
  void update(const api::NamespacedName& key, corev1::Service service,
              const std::vector<discoveryv1::EndpointSlice>& slices);
  void remove(const api::NamespacedName& key) { update(key, api::absent<corev1::Service>(), {}); }

  // The same for the hostPorts of a pod on this node.
  void update_pod(const api::NamespacedName& key, corev1::Pod pod);

  // Call when the kernel has refused the whole table. Removes the largest service until its next
  // update() and returns its key; empty if no service is large.
  std::optional<api::NamespacedName> remove_largest();

  // The Services that have lost their elements since the last call, or were newly refused.
  std::vector<api::NamespacedName> take_refusals() { return std::exchange(refusals_, {}); }
  // Services without elements for which there is room by now. They need an update().
  std::vector<api::NamespacedName> fitting_again() const;

  Changes take_changes();
  // Also marks all UDP ports as changed, because flows may have begun while the table was missing.
  Changes take_everything();
  // UDP ports whose frontends or endpoints changed since the last call.
  std::vector<UdpFrontends> take_udp_changes();
  // The Service default/kubernetes as of the last time that it had endpoints in this family.
  const std::optional<ApiServerPort>& apiserver() const noexcept { return apiserver_; }

  // Adds this family's Services to `out` as frontends for the userspace proxy.
  void add_frontends(Frontends& out) const;

  const HealthMap& health() const noexcept { return health_; }
  std::size_t service_ports() const noexcept { return ports_.size(); }
  std::size_t endpoints() const noexcept { return endpoints_; }  // once for ports that share them
  std::size_t elements() const noexcept { return account_->used(); }  // of Services, estimated
  bool v6() const noexcept { return v6_; }

 private:
  // What the ports with the same endpoints share.
  struct Group {
    SharedPools pools;
    std::uint16_t port = 0;                           // of all its endpoints; 0 if they differ
    std::set<IpAddress> local_ready;                  // addresses of ready endpoints on this node
    std::shared_ptr<const std::set<Target>> serving;  // those that keep their UDP flows
  };
  using GroupPtr = std::shared_ptr<const Group>;
  struct Port {
    ServicePort spec;
    GroupPtr group;
    UdpFrontends udp;  // as of the last update
  };
  struct Service {
    std::vector<std::string> ports;  // their ids, sorted
    std::vector<GroupPtr> groups;
  };
  // A wanted port, and the port of all its endpoints; 0 if they differ.
  using Member = std::pair<ServicePort, std::uint16_t>;
  using Members = std::vector<Member>;
  // For pairs of an earlier and a new set of targets, whether the new one lacks any.
  using Losses = std::map<std::pair<const void*, const void*>, bool>;
  struct PodPort {
    HostPort spec;
    Pool pool;
  };
  // Also adds the cost of each group to `elements`.
  std::vector<Members> group_ports(std::vector<ServicePort> ports, const SlicePorts& slices,
                                   std::size_t& elements) const;
  // Removes the group that the new one continues, if any, from `earlier`.
  GroupPtr make_group(const Members& members, const SlicePorts& slices,
                      std::map<std::uint32_t, GroupPtr>& earlier);
  void set_ports(const api::NamespacedName& key, std::vector<Members> groups,
                 const SlicePorts& slices);
  // Takes the elements from the account, and removes the Services that have to give way.
  bool charge(const api::NamespacedName& key, std::size_t elements);
  void update_health(const api::NamespacedName& key, const Service& service);
  void remove_port(const std::string& id);
  void record_udp(Port& port, LiveTargets live, Losses& losses);
  void record_udp(const PodPort& port, bool live);

  Options options_;
  bool v6_;
  LocalNode node_;
  RulesetState ruleset_;
  Pickers pickers_;
  std::map<std::string, Port> ports_;  // by ServicePort::id()
  std::map<api::NamespacedName, Service> services_;
  std::map<api::NamespacedName, std::vector<PodPort>> pods_;  // pods with hostPorts
  std::unique_ptr<Shares> account_ = std::make_unique<Shares>(
      SIZE_MAX / 2, Shares::WhenLargest::refuse_keeping_small, "service_rule_elements");
  std::map<api::NamespacedName, Shares::Lease> leases_;
  std::map<api::NamespacedName, std::size_t> refused_;  // the elements that each needs, at least
  std::vector<api::NamespacedName> refusals_;
  HealthMap health_;
  std::vector<UdpFrontends> udp_changes_;
  bool all_udp_changed_ = false;
  std::optional<ApiServerPort> apiserver_;
  std::uint32_t next_pool_ = 1;
  std::size_t endpoints_ = 0;
};

}  // namespace skiff::proxy
