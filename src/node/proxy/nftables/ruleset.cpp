#include "nftables/ruleset.hpp"

#include <algorithm>
#include <set>

#include "nftables/fragments.hpp"

namespace skiff::proxy {

std::vector<Target> reorder_targets(const std::vector<Target>& before,
                                    const std::vector<Target>& wanted) {
  const std::set<Target> want(wanted.begin(), wanted.end());
  const std::set<Target> had(before.begin(), before.end());
  std::vector<Target> added;
  for (const auto& t : want) {
    if (!had.contains(t)) added.push_back(t);
  }
  std::vector<std::optional<Target>> slots(before.begin(), before.end());
  auto next = added.begin();
  for (auto& slot : slots) {
    if (want.contains(*slot)) continue;
    slot = next != added.end() ? std::optional(*next++) : std::nullopt;
  }
  for (; next != added.end(); ++next) slots.emplace_back(*next);
  for (std::size_t i = 0; i < slots.size();) {
    if (!slots.back()) {
      slots.pop_back();
    } else {
      if (!slots[i]) {
        slots[i] = slots.back();
        slots.pop_back();
      }
      ++i;
    }
  }
  std::vector<Target> arranged;
  for (const auto& s : slots) arranged.push_back(*s);
  return arranged;
}

namespace {

netlink::Bytes target_bytes(const Target& t) {
  netlink::Bytes b;
  nft::append_address(b, t.address);
  nft::append_port(b, t.port);
  return b;
}

// Collects the nftables entries of one Service port.
class ItemsWriter {
 public:
  ItemsWriter(const ServicePort& port, Pickers& pickers, std::uint16_t target_port = 0)
      : port_(port), pickers_(pickers), target_port_(target_port) {}

  Slot slot(std::string set, const IpAddress& ip) const {
    return slot(std::move(set), Target{ip, port_.port});
  }
  Slot slot(std::string set, const Target& frontend) const {
    Slot slot{std::move(set), {}};
    nft::append_address(slot.key, frontend.address);
    nft::append_protocol(slot.key, static_cast<std::uint8_t>(port_.protocol));
    nft::append_port(slot.key, frontend.port);
    return slot;
  }
  Slot node_port_slot(std::string set) const {
    Slot slot{std::move(set), {}};
    nft::append_protocol(slot.key, static_cast<std::uint8_t>(port_.protocol));
    nft::append_port(slot.key, port_.node_port);
    return slot;
  }

  // Maps an address or node port to a pool, through the picker chain for the pool's size.
  void map_to_pool(FrontendKind frontend, Slot slot, const Pool& pool, std::uint8_t flags) {
    const auto count = static_cast<std::uint32_t>(pool.targets.size());
    const PoolShape shape{count, count == 0 ? 0 : port_.affinity_seconds};
    ElementValue element;
    element.value.reserve(5 * sizeof(std::uint32_t));
    for (const std::uint32_t v : {0U, pool.id, shape.count, shape.affinity_seconds}) {
      nft::append_mark(element.value, v);
    }
    for (const std::uint8_t byte : flags_word(target_port_, flags)) element.value.push_back(byte);
    items_.elements[std::move(slot)] = std::move(element);
    if (count == 0) return;  // the base rules have the verdict for empty pools
    if (!with_picker_.emplace(frontend, count).second) return;
    Slot picker{picker_map(frontend), {}};
    nft::append_mark(picker.key, shape.count);
    nft::append_mark(picker.key, shape.affinity_seconds);
    const std::string chain = picker_name(frontend, shape);
    items_.elements[std::move(picker)] = {{}, jump(chain)};  // a fallback follows the jump
    items_.chains[chain] = pickers_.get(frontend, shape);
  }

  void add_pool(const Pool& pool) {
    for (std::uint32_t i = 0; i < pool.targets.size(); ++i) {
      const auto bytes = target_bytes(pool.targets[i]);
      Slot slot{"endpoints", word(pool.id)};
      nft::append_mark(slot.key, i);
      items_.elements[slot] = {bytes, std::nullopt};
      if (port_.affinity_seconds == 0) continue;
      Slot sticky{"sticky", word(pool.id)};
      nft::append_port(sticky.key, pool.targets[i].port);
      nft::append_address(sticky.key, pool.targets[i].address);
      items_.elements[{"sticky-endpoints", slot.key}] = {sticky.key, std::nullopt};
      items_.elements[std::move(sticky)] = {};
    }
  }

  void add_to_set(Slot slot) { items_.elements[std::move(slot)] = {}; }

  // A pod that reaches itself must not see its own address as the client's.
  void add_hairpin(const IpAddress& pod) {
    Slot self{"hairpin", {}};
    nft::append_address(self.key, pod);
    nft::append_address(self.key, pod);
    add_to_set(std::move(self));
  }

  // Only the source ranges may use the load balancer's addresses.
  void add_firewall() {
    const IpHeader ip = nft::ip_header(port_.cluster_ip.v6);
    nft::Intervals ranges;
    for (const Prefix& range : port_.source_ranges) ranges.push_back(nft::interval_of(range));
    nft::IntervalSet sources{ip.part, nft::merge_intervals(std::move(ranges))};
    const std::string set = sources.name(port_.ns);
    items_.sets[set] = std::make_shared<const nft::IntervalSet>(std::move(sources));
    std::vector<Rule> rules(2);
    rules[0].payload(Base::network, ip.source, ip.size, kKey).in_set(set, kKey).verdict(ret());
    rules[1].verdict(drop());
    const std::string chain = "firewall/" + port_.id();
    items_.chains[chain] = std::make_shared<const std::vector<Rule>>(std::move(rules));
    for (const auto& a : port_.load_balancer_ips) {
      items_.elements[slot("firewalled", a)] = {{}, go_to(chain)};
    }
  }

  Items take() { return std::move(items_); }

 private:
  const ServicePort& port_;
  Pickers& pickers_;
  std::uint16_t target_port_;
  Items items_;
  std::set<std::pair<FrontendKind, std::uint32_t>> with_picker_;  // by the pool's size
};

// Adds the node port, external IPs and load balancer IPs.
void add_external(ItemsWriter& w, const ServicePort& port, const SharedPools& pools,
                  const std::string& no_endpoints_set) {
  const Pool &cluster = pools.cluster, &local = pools.local;
  const std::uint8_t flags = port.external_local ? kMasqueradeNode : kMasqueradeAll;
  const bool served = !(port.external_local ? local : cluster).targets.empty();
  std::vector<Target> frontends;
  for (const IpAddress& a : port.external_ips) frontends.push_back({a, port.port});
  for (const IpAddress& a : port.load_balancer_ips) frontends.push_back({a, port.port});
  if (port.node_port != 0 && port.node_port_ips) {
    for (const IpAddress& a : *port.node_port_ips) frontends.push_back({a, port.node_port});
  }
  for (const Target& f : frontends) {
    if (!served) w.add_to_set(w.slot(no_endpoints_set, f));
    if (!pools.has_endpoints) continue;
    w.map_to_pool(FrontendKind::service_ips, w.slot("service-ips", f), cluster, flags);
    if (port.external_local)
      w.map_to_pool(FrontendKind::local_ips, w.slot("local-ips", f), local, 0);
  }
  if (port.node_port != 0 && !port.node_port_ips) {
    if (!served) w.add_to_set(w.node_port_slot(no_endpoints_set + "-node-ports"));
    if (pools.has_endpoints) {
      w.map_to_pool(FrontendKind::node_ports, w.node_port_slot("node-ports"), cluster, flags);
    }
    if (pools.has_endpoints && port.external_local) {
      w.map_to_pool(FrontendKind::local_node_ports, w.node_port_slot("local-node-ports"), local, 0);
    }
  }
  if (port.limits_sources && !port.load_balancer_ips.empty()) w.add_firewall();
}

}  // namespace

Items pool_items_of(const SharedPools& pools, const ServicePort& port, Pickers& pickers) {
  ItemsWriter w(port, pickers);
  w.add_pool(pools.cluster);
  w.add_pool(pools.local);
  for (const IpAddress& address : pools.on_this_node) w.add_hairpin(address);
  return w.take();
}

Items items_of(const ServicePort& port, const SharedPools& pools, std::uint16_t target_port,
               Pickers& pickers) {
  ItemsWriter w(port, pickers, target_port);
  Slot ip{"cluster-ips", {}};
  nft::append_address(ip.key, port.cluster_ip);
  w.add_to_set(std::move(ip));
  // A cluster IP that is its own endpoint is assigned to every node (DNS).
  const bool is_own_endpoint = target_port == 0
                                   ? pools.cluster_ip_ports.contains(port.port)
                                   : target_port == port.port && !pools.cluster_ip_ports.empty();
  if (is_own_endpoint) w.add_to_set(w.slot("held", port.cluster_ip));

  // Reject if there are no endpoints at all. Drop if the traffic policy excludes all of them, so
  // that clients retry and an external load balancer picks another node.
  const std::string no_endpoints_set = pools.has_endpoints ? "dropped" : "refused";
  const Pool& internal = port.internal_local ? pools.local : pools.cluster;
  if (internal.targets.empty()) {
    w.add_to_set(w.slot(no_endpoints_set, port.cluster_ip));
  } else {
    w.map_to_pool(FrontendKind::service_ips, w.slot("service-ips", port.cluster_ip), internal, 0);
  }
  if (port.externally_accessible()) add_external(w, port, pools, no_endpoints_set);
  return w.take();
}

Items items_of(const HostPort& port, const Pool& pool, Pickers& pickers) {
  ServicePort frontend;
  frontend.protocol = port.protocol;
  frontend.port = frontend.node_port = port.port;
  ItemsWriter w(frontend, pickers);
  w.add_pool(pool);
  // Host traffic may come from 127.0.0.1, which pods cannot reply to.
  if (port.host_ip) {
    w.map_to_pool(FrontendKind::service_ips, w.slot("service-ips", *port.host_ip), pool,
                  kMasqueradeNode);
  } else {
    w.map_to_pool(FrontendKind::node_ports, w.node_port_slot("node-ports"), pool, kMasqueradeNode);
  }
  w.add_hairpin(port.target.address);
  return w.take();
}

}  // namespace skiff::proxy
