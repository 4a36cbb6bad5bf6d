#include "devices/inventory.hpp"

#include <algorithm>

#include "skiff/api/editors/resource.hpp"
#include "skiff/api/helpers/device_taints.hpp"
#include "skiff/lib/base/loop_allowance.hpp"

namespace skiff::scheduler {
namespace {

using api::Value;

constexpr std::size_t kMaxCachedMatches = 64;  // expressions remembered for a device

Amounts amounts(api::MapView<resourcev1::Counter> counters) {
  Amounts out;
  for (const auto [name, counter] : counters) out.emplace(name, quantity_of(counter.value()));
  return out;
}

// Caches compiled expressions.
const Result<api::DeviceSelector>& compiled(const std::string& expression, std::size_t& cost) {
  constexpr std::size_t kMax = 256;
  static thread_local std::unordered_map<std::string, Result<api::DeviceSelector>> known;
  const auto at = known.find(expression);
  if (at != known.end()) return at->second;
  if (known.size() >= kMax) known.clear();
  constexpr std::size_t kWorkPerParsedByte = 32;
  LoopAllowance::charge(kWorkPerParsedByte * expression.size());
  cost += expression.size();
  return known.emplace(expression, api::DeviceSelector::compile(expression)).first->second;
}

// Returns the slice's key in Inventory::by_node_. Devices of any node may consume its counters.
std::string node_index_key(const Slice& slice) {
  return slice.counters.empty() ? slice.object->spec().node_name() : "";
}

std::string validate_pool(const Pool& pool) {
  std::set<std::string_view> names;
  for (const Slice* slice : pool.slices) {
    for (const Device& device : slice->devices) {
      if (!names.insert(device.id).second) return "duplicate device name " + device.id;
    }
  }
  std::map<std::string_view, const Amounts*> sets;
  for (const Slice* slice : pool.all) {
    for (const auto& [name, counters] : slice->counters) {
      if (!sets.emplace(name, &counters).second) return "duplicate counter set name " + name;
    }
  }
  for (const Slice* slice : pool.all) {
    for (const Device& device : slice->devices) {
      for (const auto& [name, counters] : device.consumes) {
        const auto set = sets.find(name);
        if (set == sets.end()) return "there is no counter set " + name;
        for (const auto& [counter, amount] : counters) {
          if (!set->second->contains(counter)) {
            return "counter set " + name + " has no counter " + counter;
          }
        }
      }
    }
  }
  return "";
}

bool has_binding_conditions(const Pool& pool) {
  return std::ranges::any_of(pool.slices, [](const Slice* slice) {
    return std::ranges::any_of(slice->devices, [](const Device& device) {
      return !device.spec.binding_conditions().empty();
    });
  });
}

}  // namespace

api::Quantity quantity_of(const Value& text) {
  const auto parsed = api::Quantity::parse(text.as_string());
  return parsed ? *parsed : api::Quantity();
}

bool NodeAvailability::includes(const NodeInfo& node_info) const {
  if (!node.empty()) return node == node_info.name;
  return all_nodes || (nodes && nodes->allows(node_info.labels, node_info.name));
}

resourcev1::DeviceAttribute Device::attribute(const std::string& name) const {
  const auto all = spec.attributes();
  if (const auto found = all[name]; found.is_set()) return found;
  // Attributes in the driver's domain may be listed without it.
  const bool own =
      name.size() > driver.size() && name.starts_with(driver) && name[driver.size()] == '/';
  return all[own ? std::string_view(name).substr(driver.size() + 1) : std::string_view(name)];
}

const Result<bool>& Device::satisfies(const std::string& expression, std::size_t& cost) const {
  cost += 1 + expression.size() / 256;
  const auto at = match_cache_.find(expression);
  if (at != match_cache_.end()) return at->second;
  if (match_cache_.size() >= kMaxCachedMatches) match_cache_.clear();
  const auto& selector = compiled(expression, cost);
  constexpr std::size_t kWorkPerEntry = 64;
  LoopAllowance::charge(kWorkPerEntry * (4 + spec.attributes().size() + spec.capacity().size()));
  cost += 16;  // for converting the device
  Result<bool> result = selector ? selector->matches(driver, spec, &cost) : selector.error();
  if (!result) {
    result = annotate(result.error(), selector ? "CEL runtime error" : "CEL compile error");
  }
  return match_cache_.emplace(expression, std::move(result)).first->second;
}

Slice::Slice(Ptr<resourcev1::ResourceSlice> slice) : object(std::move(slice)) {
  const resourcev1::ResourceSliceSpec spec = object->spec();
  driver = spec.driver();
  pool = spec.pool().name();
  generation = spec.pool().generation();
  count = spec.pool().resource_slice_count();
  for (const auto set : spec.shared_counters())
    counters.emplace(set.name(), amounts(set.counters()));
  const NodeAvailability availability(spec);
  std::map<std::string, std::size_t> first;  // JSON without the name -> index of the device
  for (const resourcev1::Device entry : spec.devices()) {
    Device device(entry, spec.per_device_node_selection() ? NodeAvailability(entry) : availability);
    device.driver = driver;
    device.id = driver + "/" + pool + "/" + entry.name();
    device.shared = entry.allow_multiple_allocations();
    for (const auto consumption : entry.consumes_counters()) {
      device.consumes.emplace(consumption.counter_set(), amounts(consumption.counters()));
    }
    Document<resourcev1::Device> nameless(entry);
    nameless.edit().clear_name();
    device.first_identical =
        first.emplace(api::to_json(nameless.json()), devices.size()).first->second;
    devices.push_back(std::move(device));
  }
}

Ptr<resourcev1::ResourceSlice> Inventory::with_taints(
    const Ptr<resourcev1::ResourceSlice>& slice) const {
  const auto &driver = slice->spec().driver(), &pool = slice->spec().pool().name();
  std::optional<Document<resourcev1::ResourceSlice>> tainted;
  for (const auto& [name, rule] : rules_) {
    if (!api::selects_pool(*rule, driver, pool)) continue;
    if (!tainted) tainted.emplace(*slice);
    for (const auto device : tainted->edit().spec().devices().items()) {
      if (api::selects_device(*rule, driver, pool, device.view().name()))
        device.taints().add(rule->spec().taint());
    }
  }
  if (!tainted) return slice;
  return Ptr<resourcev1::ResourceSlice>(api::Object::make(std::move(*tainted).release()));
}

void Inventory::set_rule(const Ptr<resourcev1::DeviceTaintRule>& old,
                         const Ptr<resourcev1::DeviceTaintRule>& now) {
  if (old) rules_.erase(old->name());
  if (now) rules_.insert_or_assign(now->name(), now);
  std::vector<Ptr<resourcev1::ResourceSlice>> affected;
  for (const auto& [pool, slices] : pools_) {
    for (const auto& [name, slice] : slices) {
      if (api::selects_pool(*old, slice.driver, slice.pool) ||
          api::selects_pool(*now, slice.driver, slice.pool))
        affected.push_back(slice.published);
    }
  }
  for (const auto& slice : affected) set(slice);
}

void Inventory::set(const Ptr<resourcev1::ResourceSlice>& object) {
  remove(object->name());
  Slice slice(with_taints(object));
  slice.published = object;
  const std::string pool = slice.driver + "/" + slice.pool;
  ++by_node_[node_index_key(slice)][pool];
  pool_of_.emplace(object->name(), pool);
  pools_[pool].emplace(object->name(), std::move(slice));
}

void Inventory::remove(const std::string& name) {
  const auto known = pool_of_.find(name);
  if (known == pool_of_.end()) return;
  const auto pool = pools_.find(known->second);
  const auto slice = pool->second.find(name);
  const auto node = by_node_.find(node_index_key(slice->second));
  const auto count = node->second.find(pool->first);
  if (--count->second == 0) node->second.erase(count);
  if (node->second.empty()) by_node_.erase(node);
  pool->second.erase(slice);
  if (pool->second.empty()) pools_.erase(pool);
  pool_of_.erase(known);
}

std::vector<Pool> Inventory::pools_of(const NodeInfo& node) const {
  std::set<std::string> names;
  for (const std::string& key : {node.name, std::string()}) {
    const auto at = by_node_.find(key);
    if (at == by_node_.end()) continue;
    for (const auto& [pool, slices] : at->second) names.insert(pool);
  }
  std::vector<Pool> out;
  std::vector<Pool> later;
  for (const std::string& name : names) {
    const Slices& slices = pools_.at(name);
    std::int64_t newest = 0;
    for (const auto& [key, slice] : slices) newest = std::max(newest, slice.generation);
    Pool pool;
    pool.name = name;
    for (const auto& [key, slice] : slices) {
      if (slice.generation != newest) continue;
      pool.all.push_back(&slice);
      const bool here = std::ranges::any_of(
          slice.devices, [&](const Device& device) { return device.availability.includes(node); });
      if (here) pool.slices.push_back(&slice);
    }
    if (pool.slices.empty()) continue;
    pool.incomplete = static_cast<std::int64_t>(pool.all.size()) != pool.all.front()->count;
    pool.unusable_reason = pool.incomplete ? "it is being updated" : validate_pool(pool);
    (has_binding_conditions(pool) ? later : out).push_back(std::move(pool));
  }
  std::ranges::move(later, std::back_inserter(out));
  return out;
}

void AllocatedDevices::count(resourcev1::AllocationResult allocation, int delta) {
  for (const auto result : allocation.devices().results()) {
    // Admin access does not make a device unavailable to others.
    if (result.admin_access()) continue;
    const std::string id = result.driver() + "/" + result.pool() + "/" + result.device();
    Use& use = uses_[id];
    (result.has_share_id() ? use.shares : use.exclusive) += delta;
    for (const auto [name, amount] : result.consumed_capacity()) {
      if (!result.has_share_id()) continue;
      api::Quantity& sum = use.consumed[std::string(name)];
      sum = delta > 0 ? sum + quantity_of(amount) : sum - quantity_of(amount);
    }
    if (use.exclusive <= 0 && use.shares <= 0) uses_.erase(id);
  }
}

bool AllocatedDevices::is_exclusive(const std::string& device) const {
  const auto at = uses_.find(device);
  return at != uses_.end() && at->second.exclusive > 0;
}

const Amounts& AllocatedDevices::consumed(const std::string& device) const {
  static const Amounts none;
  const auto at = uses_.find(device);
  return at == uses_.end() ? none : at->second.consumed;
}

}  // namespace skiff::scheduler
