#include "pod/allocation_manager.hpp"

#include <algorithm>

#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/quantity.hpp"

namespace skiff::kubelet {

std::int64_t AllocationManager::used_by_others(const std::string& uid,
                                               const std::string& resource) const {
  std::int64_t used = 0;
  for (const auto& [other, allocated] : allocated_) {
    if (other != uid) used += std::clamp<std::int64_t>(allocated.of(resource), 0, INT64_MAX - used);
  }
  return used;
}

std::vector<AllocationManager::Shortage> AllocationManager::shortages(
    const std::string& uid, const ResourceAmounts& requested, const Ptr<corev1::Node>& node) const {
  std::vector<Shortage> out;
  const auto check = [&](const std::string& name, std::int64_t capacity) {
    const std::int64_t amount = requested.of(name), used = used_by_others(uid, name);
    // A request that does not grow always fits, even if the node is overcommitted.
    if (amount <= std::max(contains(uid) ? allocated_.at(uid).of(name) : 0, capacity - used))
      return;
    out.push_back(
        {name,
         fmt::format("Node didn't have enough resource: {}, requested: {}, used: {}, capacity: {}",
                     name, amount, used, capacity),
         amount + std::min(used - capacity, INT64_MAX - amount)});
  };
  for (const std::string name : {"pods", "cpu", "memory"}) {
    if (!allocatable_.contains(name)) continue;
    const api::Quantity capacity = *api::Quantity::parse(allocatable_.at(name));
    check(name, name == "cpu" ? capacity.milli_value() : capacity.value());
  }
  if (!node) return out;
  for (const auto& [name, amount] : requested.others) {
    const auto listed = api::read_quantity(node->status().allocatable()[name]);
    if (listed || name.starts_with("hugepages-")) check(name, listed ? listed->value() : 0);
  }
  return out;
}

void AllocationManager::reserve_resources(const std::string& uid, const ResourceAmounts& amounts) {
  ResourceAmounts& allocated = allocated_[uid];
  const bool shrinks =
      amounts.cpu_milli < allocated.cpu_milli || amounts.memory_bytes < allocated.memory_bytes;
  allocated = amounts;
  waiting_.erase(uid);
  if (shrinks) notify_waiters();
}

bool AllocationManager::reserve_ports(const std::string& uid, corev1::Pod pod) {
  std::vector<std::pair<std::pair<std::string, std::int64_t>, HostPort>> requested;
  const auto request = [&](corev1::Container c) {
    for (const auto p : c.ports()) {
      if (p.host_port() == 0) continue;
      std::string address = p.host_ip();
      if (address == "0.0.0.0") address.clear();
      const std::string protocol = p.protocol().empty() ? "TCP" : p.protocol().str();
      requested.push_back({{protocol, p.host_port()}, {std::move(address), uid}});
    }
  };
  for (const auto c : pod.spec().containers()) request(c);
  for (const auto c : pod.spec().init_containers()) {
    if (api::is_sidecar(c)) request(c);
  }
  std::map<std::pair<std::string, std::int64_t>, std::set<std::string_view>> addresses;
  for (const auto& [port, host_port] : requested) addresses[port].insert(host_port.address);
  for (const auto& [port, requested_addresses] : addresses) {
    const auto [first, last] = ports_.equal_range(port);
    for (auto other = first; other != last; ++other) {
      const HostPort& reserved = other->second;
      const bool overlap = reserved.address.empty() || requested_addresses.contains("") ||
                           requested_addresses.contains(reserved.address);
      if (reserved.uid != uid && overlap) return false;
    }
  }
  std::erase_if(ports_, [&](const auto& p) { return p.second.uid == uid; });
  ports_.insert(requested.begin(), requested.end());
  return true;
}

void AllocationManager::release(const std::string& uid) {
  waiting_.erase(uid);
  std::erase_if(ports_, [&](const auto& p) { return p.second.uid == uid; });
  if (allocated_.erase(uid) > 0) notify_waiters();
}

void AllocationManager::wait_for_capacity(const std::string& uid, std::int64_t priority,
                                          bool guaranteed) {
  const auto [waiter, added] = waiting_.try_emplace(uid);
  waiter->second.priority = priority;
  waiter->second.guaranteed = guaranteed;
  if (added) waiter->second.arrival = ++arrivals_;
}

void AllocationManager::notify_waiters() {
  if (notifying_ || waiting_.empty() || !callback_) return;
  std::vector<std::pair<std::string, Waiter>> order(waiting_.begin(), waiting_.end());
  std::ranges::sort(order, {}, [](const auto& one) {
    return std::tuple(-one.second.priority, !one.second.guaranteed, one.second.arrival);
  });
  notifying_ = true;
  for (const auto& [uid, waiter] : order) callback_(uid);
  notifying_ = false;
  // A granted resize may have freed another resource, for which an earlier pod waits.
  if (waiting_.size() < order.size()) notify_waiters();
}

}  // namespace skiff::kubelet
