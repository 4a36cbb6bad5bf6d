#include "devices/inventory.hpp"

#include <algorithm>

#include "skiff/base/loop_allowance.hpp"

namespace skiff::scheduler {
namespace {

using api::Value;

constexpr std::size_t kMaxCachedMatches = 64;  // expressions remembered for a device

Amounts amounts(const Value& counters) {
  Amounts out;
  for (const api::Member& m : counters.members()) {
    out.emplace(m.name, quantity_of(m.value["value"]));
  }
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

// Slices with counters matter wherever the devices are that count on them.
std::string node_of(const Slice& slice) {
  const std::string& node = (*slice.object)["spec"]["nodeName"].as_string();
  return slice.counters.empty() ? node : "";
}

std::string find_problem(const Pool& pool) {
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

bool needs_preparing(const Pool& pool) {
  return std::ranges::any_of(pool.slices, [](const Slice* slice) {
    return std::ranges::any_of(slice->devices, [](const Device& device) {
      return !(*device.document)["bindingConditions"].empty();
    });
  });
}

}  // namespace

api::Quantity quantity_of(const Value& text) {
  const auto parsed = api::Quantity::parse(text.as_string());
  return parsed ? *parsed : api::Quantity();
}

Reach Reach::from(const Value& document) {
  Reach out;
  out.node = document["nodeName"].as_string();
  out.everywhere = document["allNodes"].as_bool();
  if (document["nodeSelector"].is_object()) {
    out.nodes = NodeAffinityTerms::require(document["nodeSelector"]);
    out.selector = document["nodeSelector"];
  }
  return out;
}

bool Reach::includes(const NodeInfo& node_info) const {
  if (!node.empty()) return node == node_info.name;
  return everywhere || (nodes && nodes->allows(node_info.labels, node_info.name));
}

const Value& Device::attribute(const std::string& name) const {
  const Value& all = (*document)["attributes"];
  if (const Value* found = all.find(name)) return *found;
  // The driver's own are listed without their domain.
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
  LoopAllowance::charge(kWorkPerEntry *
                        (4 + (*document)["attributes"].size() + (*document)["capacity"].size()));
  cost += 16;  // for converting the device
  Result<bool> result = selector ? selector->matches(driver, *document, &cost) : selector.error();
  if (!result) {
    result = annotate(result.error(), selector ? "CEL runtime error" : "CEL compile error");
  }
  return match_cache_.emplace(expression, std::move(result)).first->second;
}

Slice::Slice(api::ObjectPtr slice) : object(std::move(slice)) {
  const Value& spec = (*object)["spec"];
  driver = spec["driver"].as_string();
  pool = spec["pool"]["name"].as_string();
  generation = spec["pool"]["generation"].as_int();
  count = spec["pool"]["resourceSliceCount"].as_int();
  for (const Value& set : spec["sharedCounters"].items()) {
    counters.emplace(set["name"].as_string(), amounts(set["counters"]));
  }
  const bool each = spec["perDeviceNodeSelection"].as_bool();
  const Reach reach = Reach::from(spec);
  std::map<std::string, std::size_t> first;  // document without its name -> device
  for (const Value& document : spec["devices"].items()) {
    Device device;
    device.driver = driver;
    device.id = driver + "/" + pool + "/" + document["name"].as_string();
    device.document = &document;
    device.reach = each ? Reach::from(document) : reach;
    device.shared = document["allowMultipleAllocations"].as_bool();
    for (const Value& consumption : document["consumesCounters"].items()) {
      device.consumes.emplace(consumption["counterSet"].as_string(),
                              amounts(consumption["counters"]));
    }
    Value nameless = document;
    nameless.erase("name");
    device.like = first.emplace(api::to_json(nameless), devices.size()).first->second;
    devices.push_back(std::move(device));
  }
}

void Inventory::set(const api::ObjectPtr& object) {
  remove(object->name());
  Slice slice(object);
  const std::string pool = slice.driver + "/" + slice.pool;
  ++by_node_[node_of(slice)][pool];
  pool_of_.emplace(object->name(), pool);
  pools_[pool].emplace(object->name(), std::move(slice));
}

void Inventory::remove(const std::string& name) {
  const auto known = pool_of_.find(name);
  if (known == pool_of_.end()) return;
  const auto pool = pools_.find(known->second);
  const auto slice = pool->second.find(name);
  const auto node = by_node_.find(node_of(slice->second));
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
          slice.devices, [&](const Device& device) { return device.reach.includes(node); });
      if (here) pool.slices.push_back(&slice);
    }
    if (pool.slices.empty()) continue;
    pool.partial = static_cast<std::int64_t>(pool.all.size()) != pool.all.front()->count;
    pool.problem = pool.partial ? "it is being updated" : find_problem(pool);
    (needs_preparing(pool) ? later : out).push_back(std::move(pool));
  }
  std::ranges::move(later, std::back_inserter(out));
  return out;
}

}  // namespace skiff::scheduler
