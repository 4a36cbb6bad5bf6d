#include "devices/allocator.hpp"

#include <algorithm>
#include <optional>
#include <unordered_set>

#include "devices/inventory.hpp"
#include "skiff/api/helpers/scheduling.hpp"
#include "skiff/lib/base/loop_allowance.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::scheduler {
namespace {

using api::Quantity;
using api::Value;

constexpr std::size_t kMaxDevices = 32;  // API limit per claim

// Computes the device capacity that a request consumes (KEP-5075, "Consumable Capacity"). Pure
// functions.

// Rounds up to min + n * step.
Quantity round_up_to_step(const Quantity& request, resourcev1::CapacityRequestPolicyRange range) {
  const Quantity minimum = quantity_of(range.min());
  if (request < minimum) return minimum;
  const std::int64_t step = quantity_of(range.step()).value();
  if (step <= 0) return request;
  const std::int64_t beyond = request.value() - minimum.value();
  const std::int64_t steps = beyond / step + (beyond % step != 0 ? 1 : 0);
  std::int64_t out = 0;
  if (__builtin_mul_overflow(steps, step, &out) ||
      __builtin_add_overflow(out, minimum.value(), &out)) {
    return request;
  }
  return Quantity::of(out, Quantity::Format::binary_si);
}

Quantity rounded(const Quantity& request, resourcev1::CapacityRequestPolicy policy) {
  if (policy.valid_range().has_min()) return round_up_to_step(request, policy.valid_range());
  for (const Value& valid : policy.valid_values()) {  // in ascending order
    if (request <= quantity_of(valid)) return quantity_of(valid);
  }
  return request;
}

bool allowed(const Quantity& amount, resourcev1::CapacityRequestPolicy policy) {
  if (policy.has_default() && amount == quantity_of(policy.default_())) return true;
  if (const auto range = policy.valid_range(); range.is_set()) {
    if (range.has_max() && amount > quantity_of(range.max())) return false;
    const std::int64_t step = quantity_of(range.step()).value();
    return step <= 0 || (amount.value() - quantity_of(range.min()).value()) % step == 0;
  }
  const auto valid = policy.valid_values();
  return valid.empty() ||
         std::ranges::any_of(valid, [&](const Value& v) { return amount == quantity_of(v); });
}

// An unspecified capacity takes the policy's default, or the whole capacity; requests are rounded
// up to an allowed value. Returns nullopt if the device lacks a requested capacity or its policy
// rejects the request.
std::optional<Amounts> consumption(resourcev1::Device device,
                                   resourcev1::CapacityRequirements requested) {
  const auto requests = requested.requests();
  for (const auto [name, amount] : requests) {
    if (!device.capacity().contains(name)) return std::nullopt;
  }
  Amounts out;
  for (const auto [name, capacity] : device.capacity()) {
    const resourcev1::CapacityRequestPolicy policy = capacity.request_policy();
    const Value& preset = policy.has_default() ? policy.default_() : capacity.value();
    const Quantity amount = requests.contains(name) ? rounded(quantity_of(requests[name]), policy)
                                                    : quantity_of(preset);
    if (!allowed(amount, policy)) return std::nullopt;
    out.emplace(name, amount);
  }
  return out;
}

// Whether the device's capacity covers `more` in addition to `taken`.
bool has_capacity(resourcev1::Device device, const Amounts& taken, const Amounts& more) {
  return std::ranges::all_of(more, [&](const auto& entry) {
    const auto before = taken.find(entry.first);
    const Quantity sum = before == taken.end() ? entry.second : before->second + entry.second;
    return sum <= quantity_of(device.capacity()[entry.first].value());
  });
}

// Charges for lookups, comparisons or quantities, of which each takes about 0.2 microseconds.
void charge_search(std::size_t operations) {
  constexpr std::size_t kWorkPerOperation = 20;
  StepLimit::check_time();
  LoopAllowance::charge(operations * kWorkPerOperation);
}

bool has_untolerated_taint(const Device& device, const DeviceRequest& request) {
  const auto tolerations = request.spec.tolerations();
  charge_search(tolerations.size() * device.spec.taints().size());
  return std::ranges::any_of(device.spec.taints(), [&](resourcev1::DeviceTaint taint) {
    using Effect = resourcev1::DeviceTaintEffect;
    return (taint.effect() == Effect::kNoSchedule || taint.effect() == Effect::kNoExecute) &&
           std::ranges::none_of(tolerations,
                                [&](auto t) { return api::tolerates(t.json(), taint.json()); });
  });
}

// One device that may be tried.
struct Candidate {
  const Pool* pool;
  const Slice* slice;
  const Device* device;
};

}  // namespace

// One search on one node. `selection` holds the devices chosen for earlier requests.
struct DeviceSearch {
  DeviceSearch(const Inventory& inventory, const AllocatedDevices& allocated_,
               const std::vector<ClaimRequests>& claims_, const NodeInfo& node_, std::size_t tries)
      : allocated_devices(allocated_),
        claims(claims_),
        node(node_),
        tries_left(tries),
        selection(claims_.size()) {
    pools = inventory.pools_of(node);
    for (const Pool& pool : pools) {
      for (const Slice* slice : pool.all) charge_search(1 + 2 * slice->devices.size());
      if (!pool.unusable_reason.empty()) continue;
      for (const Slice* slice : pool.slices) {
        for (const Device& device : slice->devices) {
          if (device.availability.includes(node)) candidates.push_back({&pool, slice, &device});
        }
      }
    }
  }

  // An error names `origin`, which is a `kind`.
  bool satisfies(const Device& device, api::ListView<resourcev1::DeviceSelector> selectors,
                 std::string_view kind, api::ObjectView origin) {
    constexpr std::size_t kHashedBytes = 256;
    for (std::size_t i = 0; i < selectors.size(); ++i) {
      const std::string expression = selectors[i].cel().expression();
      charge_search(1 + expression.size() / kHashedBytes);
      if (cost > max_cost) {
        error = bad_request("device allocation aborted: the selectors are too expensive");
        return false;
      }
      const Result<bool>& result = device.satisfies(expression, cost);
      if (!result) {
        error = bad_request(fmt::format("{} {}: selector #{}: {}", kind, origin.key().to_string(),
                                        i, result.error().message));
        return false;
      }
      if (!*result) return false;
    }
    return true;
  }

  // Whether the device satisfies the request's selectors and capacity requirements.
  bool matches(const Device& device, const DeviceRequest& request) {
    constexpr std::size_t kPerCapacity = 8;
    charge_search(1 + kPerCapacity * device.spec.capacity().size());
    if (!satisfies(device, request.device_class->spec().selectors(), "class",
                   *request.device_class) ||
        !satisfies(device, request.spec.selectors(), "claim", request.claim)) {
      return false;
    }
    const auto wanted = consumption(device.spec, request.spec.capacity());
    return wanted && has_capacity(device.spec, {}, *wanted);
  }

  bool is_selected(const Device& device, std::size_t first_claim, std::size_t end) const {
    for (std::size_t c = first_claim; c < end; ++c) {
      if (std::ranges::find(selection[c], &device, &SelectedDevice::device) != selection[c].end())
        return true;
    }
    return false;
  }

  // Whether an exclusive allocation or this search's selection makes the device unavailable.
  bool in_use(const Device& device, const DeviceRequest& request, std::size_t claim) const {
    if (!request.admin && allocated_devices.is_exclusive(device.id)) return true;
    if (device.shared) return false;
    // It may still have shares from a time when it allowed them.
    if (!request.admin && allocated_devices.is_allocated(device.id)) return true;
    return request.admin ? is_selected(device, claim, claim + 1)
                         : is_selected(device, 0, selection.size());
  }

  // Whether the shared counters that the device consumes are available (KEP-4815).
  bool has_counters(const Candidate& candidate) const {
    const Device& device = *candidate.device;
    const bool counted = device.shared && (allocated_devices.is_allocated(device.id) ||
                                           is_selected(device, 0, selection.size()));
    if (device.consumes.empty() || counted) return true;
    std::map<std::string, Amounts> left;
    for (const Slice* slice : candidate.pool->all) {
      charge_search(slice->devices.size());
      for (const auto& [set, counters] : slice->counters) {
        charge_search(counters.size());
        left.emplace(set, counters);
      }
    }
    for (const Slice* slice : candidate.pool->all) {
      for (const Device& other : slice->devices) {
        if (&other != &device && !other.consumes.empty() &&
            (allocated_devices.is_allocated(other.id) || is_selected(other, 0, selection.size()))) {
          consume_counters(other, left);
        }
      }
    }
    consume_counters(device, left);
    return std::ranges::all_of(device.consumes, [&](const auto& consumed) {
      return std::ranges::all_of(consumed.second, [&](const auto& counter) {
        return !left[consumed.first][counter.first].negative();
      });
    });
  }
  static void consume_counters(const Device& device, std::map<std::string, Amounts>& left) {
    for (const auto& [set, counters] : device.consumes) {
      charge_search(counters.size());
      for (const auto& [counter, amount] : counters) left[set][counter] -= amount;
    }
  }

  // Checks matchAttribute and distinctAttribute against the claim's devices selected so far.
  bool meets_constraints(const Device& device, const DeviceRequest& request,
                         std::size_t claim) const {
    for (const auto constraint : claims[claim].claim->spec().devices().constraints()) {
      charge_search((1 + selection[claim].size()) * (1 + constraint.requests().size() / 8));
      if (!request.is_among(constraint.requests())) continue;
      const bool same = constraint.has_match_attribute();
      const auto& name = same ? constraint.match_attribute() : constraint.distinct_attribute();
      const resourcev1::DeviceAttribute value = device.attribute(name);
      if (!value.is_set()) return false;
      for (const SelectedDevice& other : selection[claim]) {
        if (!other.request->is_among(constraint.requests())) continue;
        if ((other.device->attribute(name) == value) != same) return false;
      }
    }
    return true;
  }

  std::optional<Amounts> share_of(const Device& device, const DeviceRequest& request) const {
    Amounts more = *consumption(device.spec, request.spec.capacity());
    Amounts taken = allocated_devices.consumed(device.id);
    for (const auto& selected : selection) {
      for (const SelectedDevice& other : selected) {
        if (other.device != &device) continue;
        for (const auto& [name, amount] : other.consumed) taken[name] += amount;
      }
    }
    if (!has_capacity(device.spec, taken, more)) return std::nullopt;
    return more;
  }

  // Adds the device to the selection, or returns false if it is unavailable.
  bool try_select(const Candidate& candidate, const DeviceRequest& request, std::size_t claim) {
    const Device& device = *candidate.device;
    charge_search(selection.size());
    if (in_use(device, request, claim) || has_untolerated_taint(device, request)) return false;
    if (!meets_constraints(device, request, claim)) return false;
    if (!request.admin && !has_counters(candidate)) return false;
    SelectedDevice selected{&device, &request, {}};
    if (device.shared) {
      auto share = share_of(device, request);
      if (!share) return false;
      selected.consumed = std::move(*share);
    }
    selection[claim].push_back(std::move(selected));
    return true;
  }

  bool allocate_claims(std::size_t claim) {
    return claim == claims.size() || allocate_requests(claim, 0);
  }

  // Allocates the claim's requests from `index` on, and then the later claims.
  bool allocate_requests(std::size_t claim, std::size_t index) {
    const auto& requests = claims[claim].requests;
    if (index == requests.size()) return allocate_claims(claim + 1);
    // The minimum for the later requests must also fit in the claim.
    charge_search(requests.size());
    std::size_t later = 0;
    for (std::size_t r = index + 1; r < requests.size(); ++r) later += minimum_count(requests[r]);
    for (const DeviceRequest& request : requests[index]) {
      const std::size_t count = request.all ? matching_devices(request).size() : request.count;
      const std::size_t sum = selection[claim].size() + count + later;
      if (count == 0 || sum > kMaxDevices) continue;
      if (request.all ? allocate_all(claim, index, request)
                      : allocate_count(claim, index, request, 0, 0))
        return true;
      if (error) return false;
    }
    return false;
  }

  std::size_t minimum_count(const std::vector<DeviceRequest>& alternatives) {
    std::size_t out = kMaxDevices + 1;
    for (const DeviceRequest& request : alternatives) {
      out = std::min(out, request.all ? std::max<std::size_t>(matching_devices(request).size(), 1)
                                      : request.count);
    }
    return out;
  }

  const std::vector<const Candidate*>& matching_devices(const DeviceRequest& request) {
    const auto known = matching_by_request.find(&request);
    if (known != matching_by_request.end()) return known->second;
    std::vector<const Candidate*> out;
    for (const Candidate& candidate : candidates) {
      const Device& device = *candidate.device;
      if (!matches(device, request)) continue;
      // "All" leaves out shared devices that other claims have exhausted.
      const Amounts wanted = *consumption(device.spec, request.spec.capacity());
      if (!request.all || has_capacity(device.spec, allocated_devices.consumed(device.id), wanted))
        out.push_back(&candidate);
    }
    return matching_by_request.emplace(&request, std::move(out)).first->second;
  }

  bool allocate_all(std::size_t claim, std::size_t index, const DeviceRequest& request) {
    const std::size_t before = selection[claim].size();
    for (const Candidate* candidate : matching_devices(request)) {
      if (try_select(*candidate, request, claim)) continue;
      selection[claim].resize(before);
      return false;
    }
    if (allocate_requests(claim, index + 1)) return true;
    selection[claim].resize(before);
    return false;
  }

  // Tries the candidates from `first` on: another order would yield the same set of devices.
  bool allocate_count(std::size_t claim, std::size_t index, const DeviceRequest& request,
                      std::size_t taken, std::size_t first) {
    if (taken == request.count) return allocate_requests(claim, index + 1);
    charge_search(candidates.size() / 8);
    std::unordered_set<const Device*> failed;
    for (std::size_t i = first; i < candidates.size(); ++i) {
      const Candidate& candidate = candidates[i];
      // If a device yielded no allocation, an identical one will not either.
      const Device* representative = &candidate.slice->devices[candidate.device->first_identical];
      const bool interchangeable = !request.admin && !candidate.device->shared;
      if (interchangeable && failed.contains(representative)) continue;
      charge_search(1);
      if (!request.admin && allocated_devices.is_exclusive(candidate.device->id)) continue;
      if (!matches(*candidate.device, request)) {
        if (error) return false;
        continue;
      }
      if (tries_left == 0) {
        error = bad_request("device allocation aborted: too many combinations");
        return false;
      }
      --tries_left;
      if (!try_select(candidate, request, claim)) continue;
      if (allocate_count(claim, index, request, taken + 1, i + 1)) return true;
      selection[claim].pop_back();
      if (error) return false;
      if (interchangeable) failed.insert(representative);
    }
    return false;
  }

  const AllocatedDevices& allocated_devices;
  const std::vector<ClaimRequests>& claims;
  const NodeInfo& node;
  std::size_t tries_left;
  std::size_t cost = 0, max_cost = kSelectorCostOfPod;  // of selectors
  std::vector<Pool> pools;
  std::vector<Candidate> candidates;
  std::map<const DeviceRequest*, std::vector<const Candidate*>> matching_by_request;
  DeviceSelection selection;
  std::optional<Error> error;  // ends the search
};

Result<ClaimRequests> read_requests(const Ptr<resourcev1::ResourceClaim>& claim,
                                    const FindClass& find_class) {
  ClaimRequests out;
  out.claim = claim;
  const std::string where = "claim " + claim->key().to_string();
  std::size_t minimum = 0;
  for (const resourcev1::DeviceRequest entry : claim->spec().devices().requests()) {
    const auto& name = entry.name();
    std::vector<DeviceRequest> alternatives;
    const auto add = [&](resourcev1::ExactDeviceRequest spec,
                         std::string full_name) -> Result<void> {
      DeviceRequest request;
      request.name = std::move(full_name);
      request.parent_name = name;
      request.spec = spec;
      const auto& class_name = spec.device_class_name();
      request.device_class = find_class(class_name);
      if (!request.device_class) {
        return bad_request("request " + request.name + ": device class " + class_name +
                           " does not exist");
      }
      request.all = spec.allocation_mode() == resourcev1::DeviceAllocationMode::kAll;
      request.admin = spec.admin_access();
      request.count = static_cast<std::size_t>(
          std::clamp<std::int64_t>(spec.count(), 1, static_cast<std::int64_t>(kMaxDevices) + 1));
      request.claim = *claim;
      alternatives.push_back(std::move(request));
      return {};
    };
    if (entry.has_exactly()) SKIFF_CHECK(add(entry.exactly(), name));
    for (const resourcev1::DeviceSubRequest sub : entry.first_available()) {
      SKIFF_CHECK(add(resourcev1::ExactDeviceRequest(sub.json()), name + "/" + sub.name()));
    }
    if (alternatives.empty())
      return bad_request(where + ", request " + name + ": unknown request type");
    std::size_t fewest = kMaxDevices + 1;
    for (const DeviceRequest& request : alternatives)
      fewest = std::min(fewest, request.all ? 1 : request.count);
    minimum += fewest;
    out.requests.push_back(std::move(alternatives));
  }
  if (minimum > kMaxDevices) {
    return bad_request(fmt::format(
        "{}: more devices are requested than the {} that a claim can have", where, kMaxDevices));
  }
  return out;
}

Result<DeviceSelection> Allocator::allocate(const NodeInfo& node) {
  if (claims_.size() > kMaxClaims) {
    return bad_request(fmt::format("more than {} claims wait for devices", kMaxClaims));
  }
  const std::size_t tries = std::min(kMaxTries, tries_left_);
  DeviceSearch search(inventory_, allocated_, claims_, node, tries);
  for (const Pool& pool : search.pools) {
    if (pool.unusable_reason.empty()) continue;
    for (const ClaimRequests& claim : claims_) {
      for (const auto& alternatives : claim.requests) {
        if (std::ranges::none_of(alternatives, &DeviceRequest::all)) continue;
        return bad_request("claim " + claim.claim->key().to_string() + ", request " +
                           alternatives.front().parent_name +
                           ": asks for all devices, but resource pool " + pool.name +
                           " cannot be used: " + pool.unusable_reason);
      }
    }
  }
  search.max_cost = selector_cost_left_ + kSelectorCostPerNode;
  // An allocation of all devices would lack those that were not evaluated.
  const bool found = search.allocate_claims(0) && !search.error;
  selector_cost_left_ = search.max_cost - std::min(search.cost, search.max_cost);
  tries_left_ -= tries - search.tries_left;
  if (found) return std::move(search.selection);
  if (search.error) return *search.error;
  for (const Pool& pool : search.pools) {
    if (!pool.unusable_reason.empty() && !pool.incomplete) {
      return unavailable("resource pool " + pool.name + " is invalid: " + pool.unusable_reason);
    }
  }
  return Error{Code::not_found, "cannot allocate all claims"};
}

std::string Allocator::advice(const NodeInfo& node) const {
  DeviceSearch search(inventory_, allocated_, claims_, node, kMaxTries);
  for (const ClaimRequests& claim : claims_) {
    for (const auto& alternatives : claim.requests) {
      const DeviceRequest& request = alternatives.back();  // the last resort
      const auto& matching = search.matching_devices(request);
      if (search.cost > search.max_cost) return "";
      const auto free = std::ranges::count_if(matching, [&](const Candidate* candidate) {
        return request.admin || !allocated_.is_exclusive(candidate->device->id);
      });
      const std::size_t wanted =
          request.all ? std::max<std::size_t>(matching.size(), 1) : request.count;
      if (static_cast<std::size_t>(free) >= wanted) continue;
      return fmt::format(
          "request {} of claim {} needs {} of class {}: {} of {} devices match, {} of them free",
          request.name, claim.claim->name(), wanted, request.device_class->name(), matching.size(),
          search.candidates.size(), free);
    }
  }
  return "";
}

}  // namespace skiff::scheduler
