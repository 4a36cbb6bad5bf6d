#include "table.hpp"

#include <algorithm>

#include "skiff/lib/base/log.hpp"

namespace skiff::proxy {
namespace {

constexpr std::size_t kMaxServiceElements = 200'000, kLargeServiceElements = 500;

// Addresses, source ranges and endpoints each multiply with the number of ports.
std::size_t estimate_elements(corev1::Service service,
                              const std::vector<discoveryv1::EndpointSlice>& slices,
                              const LocalNode& node) {
  constexpr std::size_t kRangesPerElement = 8;  // by memory use
  const auto spec = service.spec();
  const std::size_t ports = spec.ports().size();
  std::size_t count =
      ports * (1 + spec.external_ips().size() + service.status().load_balancer().ingress().size() +
               spec.load_balancer_source_ranges().size() / kRangesPerElement);
  if (!service.status().load_balancer().ingress().empty()) count += ports * node.host_ips.size();
  for (const auto slice : slices)
    count += std::min(ports, slice.ports().size()) * slice.endpoints().size();
  return count;
}

void log_oversized_service(const api::NamespacedName& key, std::string_view cause) {
  log::error(
      "proxy",
      "failed to program a Service: it gets no traffic; use fewer ports, addresses or endpoints",
      {{"service", key.to_string()}, {"error", cause}});
}

}  // namespace

std::optional<api::NamespacedName> Table::remove_largest() {
  if (large_services_.empty()) return std::nullopt;
  const auto size = [](const auto& entry) { return entry.second; };
  const api::NamespacedName key = std::ranges::max_element(large_services_, {}, size)->first;
  log_oversized_service(key, "the kernel refused the table");
  remove(key);
  return key;
}

std::set<Target> Table::targets(const Port& port) {
  std::set<Target> all(port.cluster.targets.begin(), port.cluster.targets.end());
  all.insert(port.local.targets.begin(), port.local.targets.end());
  return all;
}

void Table::record_udp(Port& port, const std::vector<Endpoint>& endpoints) {
  if (port.spec.protocol != Protocol::udp) return;
  UdpFrontends now{{{port.spec.cluster_ip, port.spec.port}}, port.spec.node_port, targets(port)};
  // An endpoint that gets no new flows keeps its old ones for as long as it serves.
  for (const Endpoint& e : endpoints) {
    if (e.serving) now.live.insert(e.target);
  }
  for (const auto& a : port.spec.external_ips) now.frontends.insert({a, port.spec.port});
  for (const auto& a : port.spec.load_balancer_ips) now.frontends.insert({a, port.spec.port});
  const UdpFrontends before = std::exchange(port.udp, now);
  UdpFrontends removed;
  std::ranges::set_difference(before.frontends, now.frontends,
                              std::inserter(removed.frontends, removed.frontends.end()));
  if (before.node_port != now.node_port) removed.node_port = before.node_port;
  if (removed != UdpFrontends()) udp_changes_.push_back(std::move(removed));
  const bool lost = !std::ranges::includes(now.live, before.live);
  // Clients that sent before a frontend had endpoints have untranslated flows.
  const bool opened =
      !now.live.empty() && (before.live.empty() || before.frontends != now.frontends ||
                            before.node_port != now.node_port);
  if (lost || opened) udp_changes_.push_back(std::move(now));
}

Changes Table::take_everything() {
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
  endpoints_ -= it->second.cluster.targets.size() + it->second.local.targets.size();
  it->second.cluster.targets.clear();
  it->second.local.targets.clear();
  record_udp(it->second, std::vector<Endpoint>());
  ports_.erase(it);
  ruleset_.set(id, {});
}

void Table::update_port(Port& port, const SlicePorts& slices) {
  const NodeTopology topology{options_.node_name, options_.zone};
  auto endpoints = endpoints_of(port.spec, slices, topology);
  if (port.spec.is_apiserver()) node_.apply_aliases(endpoints);
  const Backends backends = categorize_endpoints(endpoints, topology);
  port.has_endpoints = backends.has_endpoints;
  endpoints_ -= port.cluster.targets.size() + port.local.targets.size();
  const std::vector<Target> none;
  port.cluster.targets =
      reorder_targets(port.cluster.targets, port.spec.uses_cluster() ? backends.cluster : none);
  port.local.targets =
      reorder_targets(port.local.targets, port.spec.uses_local() ? backends.local : none);
  endpoints_ += port.cluster.targets.size() + port.local.targets.size();
  record_udp(port, endpoints);
  if (port.spec.is_apiserver() && !port.cluster.targets.empty()) {
    apiserver_ = ApiServerPort{{port.spec.cluster_ip, port.spec.port}, targets(port)};
  }
  std::vector<Target> on_this_node;
  port.local_ready.clear();
  for (const auto& e : endpoints) {
    if (e.local) on_this_node.push_back(e.target);
    if (e.local && e.ready) port.local_ready.insert(e.target.address);
  }
  ruleset_.set(port.spec.id(),
               items_of(port.spec, backends, port.cluster, port.local, on_this_node, pickers_));
}

void Table::add_frontends(Frontends& out) const {
  for (const auto& [id, port] : ports_) {
    proxy::add_frontends(port.spec, port.cluster, port.local, port.has_endpoints, out);
  }
  for (const auto& [key, ports] : pods_) {
    for (const PodPort& port : ports) proxy::add_frontends(port.spec, port.pool, out);
  }
}

void Table::update_health(const api::NamespacedName& key, const std::vector<std::string>& ids) {
  std::set<IpAddress> ready;
  std::uint16_t number = 0;
  for (const auto& id : ids) {
    const Port& port = ports_.at(id);
    number = port.spec.health_port;
    ready.insert(port.local_ready.begin(), port.local_ready.end());
  }
  if (number == 0) {
    health_.erase(key);
  } else {
    health_[key] = {number, ready.size()};
  }
}

void Table::record_udp(const PodPort& port, bool live) {
  if (port.spec.protocol != Protocol::udp) return;
  UdpFrontends frontends;
  if (live) frontends.live.insert(port.spec.target);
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
  std::vector<ServicePort> wanted;
  const std::size_t elements = estimate_elements(service, slices, node_);
  if (elements > kMaxServiceElements) {
    log_oversized_service(key, "it needs too many nftables elements");
  } else {
    wanted = proxy::service_ports(service, v6_);
  }
  large_services_.erase(key);
  if (!wanted.empty() && elements >= kLargeServiceElements) large_services_[key] = elements;
  std::vector<std::string> ids;
  for (const auto& p : wanted) ids.push_back(p.id());
  std::ranges::sort(ids);
  const auto known = services_.find(key);
  if (known != services_.end()) {
    for (const auto& id : known->second) {
      if (!std::ranges::binary_search(ids, id)) remove_port(id);
    }
  }
  const SlicePorts slice_ports = index_ports(slices);
  bool complete = true;
  for (auto& spec : wanted) {
    auto [it, inserted] = ports_.try_emplace(spec.id());
    if (inserted) {
      it->second.cluster.id = next_pool_++;
      it->second.local.id = next_pool_++;
    }
    complete = node_.adapt(spec, slice_ports) && complete;
    it->second.spec = std::move(spec);
    update_port(it->second, slice_ports);
  }
  if (!complete) {
    log::warn(
        "proxy",
        "ignoring an external address and port that skiff, the host, a pod or another Service uses",
        {{"service", key.to_string()}});
  }
  update_health(key, ids);
  if (ids.empty()) {
    services_.erase(key);
  } else {
    services_.insert_or_assign(key, std::move(ids));
  }
}

}  // namespace skiff::proxy
