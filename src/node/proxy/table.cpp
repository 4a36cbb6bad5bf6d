#include "table.hpp"

#include <algorithm>
#include <span>

#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::proxy {
namespace {

constexpr std::size_t kLargeServiceElements = 500;
constexpr std::size_t kLargeTableEndpoints = 2000;
constexpr const char* kSpareOwner = "spare pickers";
// By memory use: the state of a port besides its frontends, and the chains for a pool's size.
constexpr std::size_t kElementsPerPort = 2, kElementsPerGroup = 4;

// Addresses and source ranges multiply with the number of ports.
std::size_t estimate_frontends(corev1::Service service, const LocalNode& node) {
  constexpr std::size_t kRangesPerElement = 8;  // by memory use
  const auto spec = service.spec();
  if (spec.cluster_ip().empty() || spec.cluster_ip() == "None") return 0;
  const std::size_t balancers = service.status().load_balancer().ingress().size();
  const std::size_t ranges = spec.load_balancer_source_ranges().size();
  const bool is_local =
      spec.external_traffic_policy() == corev1::ServiceExternalTrafficPolicy::kLocal;
  const std::size_t addresses =
      spec.external_ips().size() + balancers + (balancers > 0 ? node.host_ips.size() : 0);
  const std::size_t maps = (is_local ? 3 : 1) + (ranges > 0 ? 1 : 0);
  return std::min(SIZE_MAX / 4,
                  clamp_product(spec.ports().size(), kElementsPerPort + 1 + addresses * maps +
                                                         ranges / kRangesPerElement));
}

// Every namespace needs the API's Service, so the others in `default` must not use up its share.
std::string_view tenant_of(const api::NamespacedName& key SKIFF_LIFETIMEBOUND) {
  return key.ns == "default" && key.name == "kubernetes" ? std::string_view() : key.ns;
}

std::string owner_of(const SharedPools& pools) { return fmt::format("pool {}", pools.cluster.id); }

std::size_t size_of(const SharedPools& pools) {
  return pools.cluster.targets.size() + pools.local.targets.size();
}

std::set<Target> targets_of(const SharedPools& pools) {
  std::set<Target> all(pools.cluster.targets.begin(), pools.cluster.targets.end());
  all.insert(pools.local.targets.begin(), pools.local.targets.end());
  return all;
}

}  // namespace

std::optional<api::NamespacedName> Table::remove_largest() {
  const auto size = [](const auto& entry) { return entry.second.amount(); };
  const auto largest = std::ranges::max_element(leases_, {}, size);
  if (largest == leases_.end() || size(*largest) < kLargeServiceElements) return std::nullopt;
  const api::NamespacedName key = largest->first;
  remove(key);
  refusals_.push_back(key);
  return key;
}

// These take only free room, so two namespaces cannot displace each other forever.
std::vector<api::NamespacedName> Table::fitting_again() const {
  std::vector<api::NamespacedName> keys;
  std::size_t room = account_->available();
  for (const auto& [key, elements] : refused_) {
    if (elements > room) continue;
    room -= elements;
    keys.push_back(key);
  }
  return keys;
}

bool Table::charge(const api::NamespacedName& key, std::size_t elements) {
  const std::size_t earlier = refusals_.size();
  Shares::Lease lease = account_->acquire(tenant_of(key), elements);
  if (!lease) return false;
  for (const api::NamespacedName& displaced : std::span(refusals_).subspan(earlier)) {
    leases_.erase(displaced);
    set_ports(displaced, {}, SlicePorts());
  }
  lease.on_revoked([this, key, elements] {
    refused_[key] = elements;
    refusals_.push_back(key);
  });
  leases_[key] = std::move(lease);
  return true;
}

void Table::record_udp(Port& port, LiveTargets live, Losses& losses) {
  if (port.spec.protocol != Protocol::udp) return;
  UdpFrontends now{{{port.spec.cluster_ip, port.spec.port}}, port.spec.node_port, std::move(live)};
  for (const auto& a : port.spec.external_ips) now.frontends.insert({a, port.spec.port});
  for (const auto& a : port.spec.load_balancer_ips) now.frontends.insert({a, port.spec.port});
  const UdpFrontends before = std::exchange(port.udp, now);
  UdpFrontends removed;
  std::ranges::set_difference(before.frontends, now.frontends,
                              std::inserter(removed.frontends, removed.frontends.end()));
  if (before.node_port != now.node_port) removed.node_port = before.node_port;
  if (!removed.frontends.empty() || removed.node_port != 0)
    udp_changes_.push_back(std::move(removed));
  bool lost = !before.live.empty() && (now.live.empty() || now.live.port != before.live.port);
  if (!lost && !before.live.empty()) {
    const auto [known, added] =
        losses.try_emplace({before.live.targets.get(), now.live.targets.get()});
    if (added) known->second = !std::ranges::includes(*now.live.targets, *before.live.targets);
    lost = known->second;
  }
  // Clients that sent before a frontend had endpoints have untranslated flows.
  const bool opened =
      !now.live.empty() && (before.live.empty() || before.frontends != now.frontends ||
                            before.node_port != now.node_port);
  if (lost || opened) udp_changes_.push_back(std::move(now));
}

// The kernel checks every element of `endpoints` when a new chain refers to that map. While
// Services grow or shrink, the same sizes recur, so a large table keeps their chains. Nothing jumps
// to those.
Changes Table::take_changes() {
  ruleset_.set(kSpareOwner, endpoints_ >= kLargeTableEndpoints ? pickers_.reusable() : Items());
  return ruleset_.take_changes();
}

Changes Table::take_everything() {
  ruleset_.set(kSpareOwner, {});
  all_udp_changed_ = true;
  return ruleset_.take_everything();
}

std::vector<UdpFrontends> Table::take_udp_changes() {
  if (std::exchange(all_udp_changed_, false)) {
    for (const auto& [id, port] : ports_) {
      if (!port.udp.live.empty()) udp_changes_.push_back(port.udp);
    }
    for (const auto& [key, ports] : pods_) {
      for (const PodPort& port : ports) record_udp(port, true);
    }
  }
  return std::exchange(udp_changes_, {});
}

void Table::remove_port(const std::string& id) {
  const auto it = ports_.find(id);
  if (it == ports_.end()) return;
  Losses none;
  record_udp(it->second, LiveTargets(), none);
  ports_.erase(it);
  ruleset_.set(id, {});
}

// Ports have the same endpoints if they are in the same slices, and each has one target port in all
// of those, or they have the same in each.
std::vector<Table::Members> Table::group_ports(std::vector<ServicePort> ports,
                                               const SlicePorts& slices,
                                               std::size_t& elements) const {
  using Sources = std::vector<std::pair<const api::Value*, std::uint16_t>>;
  std::map<std::tuple<Sources, bool, bool, std::string>, std::size_t> indexes;
  std::vector<Members> groups;
  for (ServicePort& port : ports) {
    Sources sources;
    std::size_t endpoints = 0;
    for (const auto& [slice, number] : sources_of(port, slices)) {
      sources.emplace_back(&slice.json(), number);
      endpoints += slice.endpoints().size();
    }
    std::uint16_t target_port = sources.empty() ? 0 : sources[0].second;
    if (std::ranges::any_of(sources, [&](const auto& s) { return s.second != target_port; }))
      target_port = 0;
    for (auto& source : sources) source.second = target_port == 0 ? source.second : 0;
    // The userspace proxy needs a pool for each port, and the API server's addresses have aliases.
    const bool alone = options_.userspace || port.is_apiserver();
    const auto [index, added] = indexes.try_emplace(
        {std::move(sources), port.uses_cluster(), port.uses_local(), alone ? port.id() : ""},
        groups.size());
    if (added) groups.emplace_back();
    const std::size_t pools = (port.uses_cluster() ? 1 : 0) + (port.uses_local() ? 1 : 0);
    if (added) elements += kElementsPerGroup + endpoints * pools * (port.affinity_seconds ? 3 : 1);
    groups[index->second].emplace_back(std::move(port), target_port);
  }
  return groups;
}

Table::GroupPtr Table::make_group(const Members& members, const SlicePorts& slices,
                                  std::map<std::uint32_t, GroupPtr>& earlier) {
  // To continue the oldest group of these ports keeps their clients' affinity and most elements.
  GroupPtr before;
  for (const Member& member : members) {
    const auto known = ports_.find(member.first.id());
    if (known == ports_.end()) continue;
    const std::uint32_t id = known->second.group->pools.cluster.id;
    if (earlier.contains(id) && (!before || id < before->pools.cluster.id)) before = earlier.at(id);
  }
  Group group;
  SharedPools& pools = group.pools;
  if (before) {
    earlier.erase(before->pools.cluster.id);
    endpoints_ -= size_of(before->pools);
    pools.cluster = before->pools.cluster;
    pools.local = before->pools.local;
  } else {
    pools.cluster.id = next_pool_++;
    pools.local.id = next_pool_++;
  }
  const auto kept = std::ranges::find(members, before ? before->port : 0, &Member::second);
  const auto& [port, target_port] = kept != members.end() ? *kept : members.front();
  group.port = target_port;
  const NodeTopology topology{options_.node_name, options_.zone};
  auto endpoints = endpoints_of(port, slices, topology);
  if (port.is_apiserver()) node_.apply_aliases(endpoints);
  const Backends backends = categorize_endpoints(endpoints, topology);
  pools.has_endpoints = backends.has_endpoints;
  const std::vector<Target> none;
  pools.cluster.targets =
      reorder_targets(pools.cluster.targets, port.uses_cluster() ? backends.cluster : none);
  pools.local.targets =
      reorder_targets(pools.local.targets, port.uses_local() ? backends.local : none);
  endpoints_ += size_of(pools);
  for (const Target& target : pools.cluster.targets) {
    if (target.address == port.cluster_ip) pools.cluster_ip_ports.insert(target.port);
  }
  if (port.is_apiserver() && !pools.cluster.targets.empty())
    apiserver_ = ApiServerPort{{port.cluster_ip, port.port}, targets_of(pools)};
  for (const Endpoint& e : endpoints) {
    if (e.local) pools.on_this_node.insert(e.target.address);
    if (e.local && e.ready) group.local_ready.insert(e.target.address);
  }
  if (std::ranges::any_of(members,
                          [](const auto& m) { return m.first.protocol == Protocol::udp; })) {
    // An endpoint that gets no new flows keeps its old ones for as long as it serves.
    std::set<Target> serving = targets_of(pools);
    for (const Endpoint& e : endpoints) {
      if (e.serving) serving.insert(e.target);
    }
    group.serving = std::make_shared<const std::set<Target>>(std::move(serving));
  }
  ruleset_.set(owner_of(pools), pool_items_of(pools, port, pickers_));
  return std::make_shared<const Group>(std::move(group));
}

void Table::set_ports(const api::NamespacedName& key, std::vector<Members> groups,
                      const SlicePorts& slices) {
  const Service before = services_[key];  // keeps the keys of `losses` valid
  std::map<std::uint32_t, GroupPtr> earlier;
  for (const GroupPtr& group : before.groups) earlier.emplace(group->pools.cluster.id, group);
  Service now;
  Losses losses;
  for (Members& members : groups) {
    const GroupPtr group = now.groups.emplace_back(make_group(members, slices, earlier));
    for (auto& [spec, target_port] : members) {
      const std::string& id = now.ports.emplace_back(spec.id());
      Port& port = ports_[id];
      port.spec = std::move(spec);
      port.group = group;
      const std::uint16_t own_port = target_port == group->port ? 0 : target_port;
      record_udp(port, {group->serving, own_port}, losses);
      ruleset_.set(id, items_of(port.spec, group->pools, own_port, pickers_));
    }
  }
  std::ranges::sort(now.ports);
  for (const std::string& id : before.ports) {
    if (!std::ranges::binary_search(now.ports, id)) remove_port(id);
  }
  for (const auto& [id, group] : earlier) {
    endpoints_ -= size_of(group->pools);
    ruleset_.set(owner_of(group->pools), {});
  }
  update_health(key, now);
  if (now.ports.empty()) {
    services_.erase(key);
  } else {
    services_[key] = std::move(now);
  }
}

void Table::add_frontends(Frontends& out) const {
  for (const auto& [id, port] : ports_) {
    const SharedPools& pools = port.group->pools;
    proxy::add_frontends(port.spec, pools.cluster, pools.local, pools.has_endpoints, out);
  }
  for (const auto& [key, ports] : pods_) {
    for (const PodPort& port : ports) proxy::add_frontends(port.spec, port.pool, out);
  }
}

void Table::update_health(const api::NamespacedName& key, const Service& service) {
  std::set<IpAddress> ready;
  for (const GroupPtr& group : service.groups)
    ready.insert(group->local_ready.begin(), group->local_ready.end());
  const std::uint16_t number =
      service.ports.empty() ? 0 : ports_.at(service.ports.front()).spec.health_port;
  if (number == 0) {
    health_.erase(key);
  } else {
    health_[key] = {number, ready.size()};
  }
}

void Table::record_udp(const PodPort& port, bool live) {
  if (port.spec.protocol != Protocol::udp) return;
  UdpFrontends frontends;
  if (live)
    frontends.live.targets = std::make_shared<const std::set<Target>>(std::set{port.spec.target});
  if (port.spec.host_ip) {
    frontends.frontends.insert({*port.spec.host_ip, port.spec.port});
  } else {
    frontends.node_port = port.spec.port;
  }
  udp_changes_.push_back(std::move(frontends));
}

void Table::update_pod(const api::NamespacedName& key, corev1::Pod pod) {
  std::vector<HostPort> wanted = host_ports(pod, v6_);
  if (std::erase_if(wanted, [&](const HostPort& p) { return !node_.serves(p); }) > 0) {
    log::warn(
        "proxy",
        "ignoring a host port that skiff or a Service uses, or whose hostIP is not this node's",
        {{"pod", key.to_string()}});
  }
  std::vector<PodPort>& known = pods_[key];
  const bool same = std::equal(known.begin(), known.end(), wanted.begin(), wanted.end(),
                               [](const PodPort& a, const HostPort& b) { return a.spec == b; });
  if (!same) {
    const auto owner = [&](std::size_t i) {
      return fmt::format("host-port/{}/{}", key.to_string(), i);
    };
    for (std::size_t i = 0; i < known.size(); ++i) {
      record_udp(known[i], false);
      ruleset_.set(owner(i), {});
    }
    known.clear();
    for (std::size_t i = 0; i < wanted.size(); ++i) {
      PodPort port{wanted[i], {next_pool_++, {wanted[i].target}}};
      ruleset_.set(owner(i), items_of(port.spec, port.pool, pickers_));
      record_udp(port, true);
      known.push_back(std::move(port));
    }
  }
  if (known.empty()) pods_.erase(key);
}

void Table::update(const api::NamespacedName& key, corev1::Service service,
                   const std::vector<discoveryv1::EndpointSlice>& slices) {
  leases_.erase(key);
  const bool was_refused = refused_.erase(key) > 0;
  // The ports alone can take much memory, so their size is checked before they are built.
  std::size_t elements = estimate_frontends(service, node_);
  const bool may_fit = account_->can_acquire(tenant_of(key), elements);
  std::vector<ServicePort> wanted;
  if (may_fit) wanted = proxy::service_ports(service, v6_);
  const SlicePorts slice_ports = index_ports(slices);
  bool complete = true;
  for (ServicePort& spec : wanted) complete = node_.adapt(spec, slice_ports) && complete;
  std::vector<Members> groups = group_ports(std::move(wanted), slice_ports, elements);
  if (elements > 0 && (!may_fit || (!groups.empty() && !charge(key, elements)))) {
    groups.clear();
    refused_[key] = elements;
    if (!was_refused) refusals_.push_back(key);
  }
  set_ports(key, std::move(groups), slice_ports);
  if (!complete) {
    log::warn(
        "proxy",
        "ignoring an external address and port that skiff, the host, a pod or another Service uses",
        {{"service", key.to_string()}});
  }
}

}  // namespace skiff::proxy
