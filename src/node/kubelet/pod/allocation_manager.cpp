#include "pod/allocation_manager.hpp"

#include <algorithm>
#include <vector>

#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/quantity.hpp"

namespace skiff::kubelet {
namespace {

std::string shortage_message(const char* resource, std::int64_t requested, std::int64_t used,
                             std::int64_t capacity) {
  return fmt::format("Node didn't have enough resource: {}, requested: {}, used: {}, capacity: {}",
                     resource, requested, used, capacity);
}

}  // namespace

AllocationManager::AllocationManager(const std::map<std::string, std::string>& allocatable)
    : allocatable_(allocatable) {}

AllocationManager::Fit AllocationManager::check_fit(const std::string& uid,
                                                    const ResourceAmounts& requested) const {
  const auto allocatable = [this](const char* name) {
    const auto it = allocatable_.find(name);
    const auto q = api::Quantity::parse(it != allocatable_.end() ? it->second : "");
    return q ? *q : api::Quantity();
  };
  const auto entry = allocated_.find(uid);
  const ResourceAmounts allocated = entry != allocated_.end() ? entry->second : ResourceAmounts{};
  const struct {
    const char* name;
    std::int64_t requested, allocated, total, capacity;
  } rows[] = {
      {"pods", 1, entry != allocated_.end() ? 1 : 0, static_cast<std::int64_t>(allocated_.size()),
       allocatable("pods").value()},
      {"cpu", requested.cpu_milli, allocated.cpu_milli, total_.cpu_milli,
       allocatable("cpu").milli_value()},
      {"memory", requested.memory_bytes, allocated.memory_bytes, total_.memory_bytes,
       allocatable("memory").value()},
  };
  for (const auto& r : rows) {
    // A request that does not grow always fits, even if the node is overcommitted.
    if (r.capacity == 0 || r.requested <= r.allocated ||
        r.requested <= r.capacity - (r.total - r.allocated))
      continue;
    const auto kind = r.requested > r.capacity ? Fit::Kind::infeasible : Fit::Kind::insufficient;
    return {kind, r.name, shortage_message(r.name, r.requested, r.total - r.allocated, r.capacity)};
  }
  return {};
}

AllocationManager::Fit AllocationManager::check_others(const std::string& uid,
                                                       const ResourceAmounts& requested,
                                                       corev1::Node node) const {
  for (const auto& [name, amount] : requested.others) {
    const auto listed = api::read_quantity(node.status().allocatable()[name]);
    if (amount == 0 || (!listed && !name.starts_with("hugepages-"))) continue;
    const std::int64_t capacity = listed ? listed->value() : 0;
    std::int64_t used = 0;  // at most the capacity, so that it cannot overflow
    for (const auto& [other, allocated] : allocated_) {
      if (other == uid || !allocated.others.contains(name)) continue;
      used += std::min(allocated.others.at(name), capacity - used);
    }
    if (amount <= capacity - used) continue;
    return {Fit::Kind::insufficient, name, shortage_message(name.c_str(), amount, used, capacity)};
  }
  return {};
}

void AllocationManager::reserve_resources(const std::string& uid, const ResourceAmounts& amounts) {
  ResourceAmounts& allocated = allocated_[uid];
  const bool shrinks =
      amounts.cpu_milli < allocated.cpu_milli || amounts.memory_bytes < allocated.memory_bytes;
  total_.cpu_milli += amounts.cpu_milli - allocated.cpu_milli;
  total_.memory_bytes += amounts.memory_bytes - allocated.memory_bytes;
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
      if (address == "0.0.0.0" || address == "::") address.clear();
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
  const auto it = allocated_.find(uid);
  if (it == allocated_.end()) return;
  total_.cpu_milli -= it->second.cpu_milli;
  total_.memory_bytes -= it->second.memory_bytes;
  allocated_.erase(it);
  notify_waiters();
}

void AllocationManager::on_capacity(std::function<void(const std::string&)> callback) {
  callback_ = std::move(callback);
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
  std::sort(order.begin(), order.end(), [](const auto& a, const auto& b) {
    if (a.second.priority != b.second.priority) return a.second.priority > b.second.priority;
    if (a.second.guaranteed != b.second.guaranteed) return a.second.guaranteed;
    return a.second.arrival < b.second.arrival;
  });
  // A granted resize may free other resources, which later waiters see in the same pass.
  notifying_ = true;
  for (const auto& [uid, waiter] : order) callback_(uid);
  notifying_ = false;
}

}  // namespace skiff::kubelet
