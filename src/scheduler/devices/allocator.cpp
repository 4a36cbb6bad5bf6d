#include "devices/allocator.hpp"

#include <algorithm>
#include <unordered_set>

#include "devices/capacity.hpp"
#include "skiff/api/helpers/scheduling.hpp"
#include "skiff/base/loop_allowance.hpp"
#include "skiff/base/time_limit.hpp"

namespace skiff::scheduler {
namespace {

using api::Quantity;
using api::Value;

constexpr std::size_t kMaxDevices = 32;  // API limit per claim
constexpr std::size_t kMaxClaims = 64;   // per pod; bounds the search depth

// Charges for lookups, comparisons or quantities, of which each takes about 0.2 microseconds.
void charge_search(std::size_t operations) {
  constexpr std::size_t kWorkPerOperation = 20;
  TimeLimit::check();
  LoopAllowance::charge(operations * kWorkPerOperation);
}

bool has_untolerated_taint(const Device& device, const DeviceRequest& request) {
  const auto tolerations = (*request.document)["tolerations"].items();
  charge_search(tolerations.size() * (*device.document)["taints"].size());
  return std::ranges::any_of((*device.document)["taints"].items(), [&](const Value& taint) {
    const std::string& effect = taint["effect"].as_string();
    return (effect == "NoSchedule" || effect == "NoExecute") &&
           std::ranges::none_of(tolerations,
                                [&](const Value& t) { return api::tolerates(t, taint); });
  });
}

// Whether a list of requests names the wish; an empty one names all.
bool names(const Value& requests, const DeviceRequest& request) {
  return requests.empty() || std::ranges::any_of(requests.items(), [&](const Value& name) {
           return name.as_string() == request.request || name.as_string() == request.name;
         });
}

// One device that may be tried.
struct Candidate {
  const Pool* pool;
  const Slice* slice;
  const Device* device;
};

}  // namespace

// One search on one node. `choice` holds the devices chosen for earlier requests.
struct DeviceSearch {
  DeviceSearch(const Inventory& inventory, const AllocatedDevices& allocated_,
               const std::vector<ClaimRequests>& claims_, const NodeInfo& node_, std::size_t tries_)
      : allocated_devices(allocated_),
        claims(claims_),
        node(node_),
        tries(tries_),
        choice(claims_.size()) {
    pools = inventory.pools_of(node);
    for (const Pool& pool : pools) {
      for (const Slice* slice : pool.all) charge_search(1 + 2 * slice->devices.size());
      if (!pool.problem.empty()) continue;
      for (const Slice* slice : pool.slices) {
        for (const Device& device : slice->devices) {
          if (device.reach.includes(node)) candidates.push_back({&pool, slice, &device});
        }
      }
    }
  }

  // Whether the wish means this device at all.
  bool matches(const Device& device, const DeviceRequest& request) {
    constexpr std::size_t kPerCapacity = 8, kHashedBytes = 256;
    charge_search(1 + kPerCapacity * (*device.document)["capacity"].size());
    for (const auto& [expression, place] : request.selectors) {
      charge_search(1 + expression.size() / kHashedBytes);
      if (cost > max_cost) {
        problem = bad_request("device allocation aborted: the selectors are too expensive");
        return false;
      }
      const Result<bool>& result = device.satisfies(expression, cost);
      if (!result) {
        problem = bad_request(place + ": " + result.error().message);
        return false;
      }
      if (!*result) return false;
    }
    const auto wanted = consumption(*device.document, (*request.document)["capacity"]);
    return wanted && has_capacity(*device.document, {}, *wanted);
  }

  bool is_chosen(const Device& device, std::size_t first_claim, std::size_t end) const {
    for (std::size_t c = first_claim; c < end; ++c) {
      if (std::ranges::find(choice[c], &device, &Chosen::device) != choice[c].end()) return true;
    }
    return false;
  }

  // Returns true if the device is allocated exclusively.
  bool in_use(const Device& device, const DeviceRequest& request, std::size_t claim) const {
    if (!request.admin && allocated_devices.taken(device.id)) return true;
    if (device.shared) return false;
    return request.admin ? is_chosen(device, claim, claim + 1)
                         : is_chosen(device, 0, choice.size());
  }

  // Whether the counters that the device needs are left: devices may be parts of one another.
  bool has_counters(const Candidate& candidate) const {
    const Device& device = *candidate.device;
    const bool counted =
        device.shared && (allocated_devices.used(device.id) || is_chosen(device, 0, choice.size()));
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
            (allocated_devices.used(other.id) || is_chosen(other, 0, choice.size()))) {
          take(other, left);
        }
      }
    }
    take(device, left);
    return std::ranges::all_of(device.consumes, [&](const auto& consumed) {
      return std::ranges::all_of(consumed.second, [&](const auto& counter) {
        return !left[consumed.first][counter.first].negative();
      });
    });
  }
  static void take(const Device& device, std::map<std::string, Amounts>& left) {
    for (const auto& [set, counters] : device.consumes) {
      charge_search(counters.size());
      for (const auto& [counter, amount] : counters) left[set][counter] -= amount;
    }
  }

  // Devices of a claim that must have an attribute in common, or none twice.
  bool keeps_constraints(const Device& device, const DeviceRequest& request_spec,
                         std::size_t claim) const {
    for (const Value& rule : (*claims[claim].claim)["spec"]["devices"]["constraints"].items()) {
      charge_search((1 + choice[claim].size()) * (1 + rule["requests"].size() / 8));
      if (!names(rule["requests"], request_spec)) continue;
      const bool same = rule["matchAttribute"].is_string();
      const std::string& name = rule[same ? "matchAttribute" : "distinctAttribute"].as_string();
      const Value& value = device.attribute(name);
      if (value.is_null()) return false;
      for (const Chosen& other : choice[claim]) {
        if (!names(rule["requests"], *other.request_spec)) continue;
        if ((other.device->attribute(name) == value) != same) return false;
      }
    }
    return true;
  }

  std::optional<Amounts> share_of(const Device& device, const DeviceRequest& request) const {
    Amounts more = *consumption(*device.document, (*request.document)["capacity"]);
    Amounts taken = allocated_devices.consumed(device.id);
    for (const auto& chosen : choice) {
      for (const Chosen& other : chosen) {
        if (other.device != &device) continue;
        for (const auto& [name, amount] : other.consumed) taken[name] += amount;
      }
    }
    if (!has_capacity(*device.document, taken, more)) return std::nullopt;
    return more;
  }

  // Takes the device if it can be had. False: it cannot.
  bool choose(const Candidate& candidate, const DeviceRequest& request, std::size_t claim) {
    const Device& device = *candidate.device;
    charge_search(choice.size());
    if (in_use(device, request, claim) || has_untolerated_taint(device, request)) return false;
    if (!keeps_constraints(device, request, claim)) return false;
    if (!request.admin && !has_counters(candidate)) return false;
    Chosen chosen{&device, &request, {}};
    if (device.shared) {
      auto share = share_of(device, request);
      if (!share) return false;
      chosen.consumed = std::move(*share);
    }
    choice[claim].push_back(std::move(chosen));
    return true;
  }

  bool from_claim(std::size_t claim) { return claim == claims.size() || from_request(claim, 0); }

  bool from_request(std::size_t claim, std::size_t request) {
    const auto& requests = claims[claim].requests;
    if (request == requests.size()) return from_claim(claim + 1);
    // The minimum for the later requests must also fit in the claim.
    charge_search(requests.size());
    std::size_t later = 0;
    for (std::size_t r = request + 1; r < requests.size(); ++r) later += least(requests[r]);
    for (const DeviceRequest& request_spec : requests[request]) {
      const std::size_t count = request_spec.all ? every(request_spec).size() : request_spec.count;
      const std::size_t sum = choice[claim].size() + count + later;
      if (count == 0 || sum > kMaxDevices) continue;
      if (request_spec.all ? take_all(claim, request, request_spec)
                           : take(claim, request, request_spec, 0, 0))
        return true;
      if (problem) return false;
    }
    return false;
  }

  std::size_t least(const std::vector<DeviceRequest>& alternatives) {
    std::size_t out = kMaxDevices + 1;
    for (const DeviceRequest& request : alternatives) {
      out = std::min(out,
                     request.all ? std::max<std::size_t>(every(request).size(), 1) : request.count);
    }
    return out;
  }

  // Every device that the wish means.
  const std::vector<const Candidate*>& every(const DeviceRequest& request) {
    const auto known = all_of.find(&request);
    if (known != all_of.end()) return known->second;
    std::vector<const Candidate*> out;
    for (const Candidate& candidate : candidates) {
      if (matches(*candidate.device, request)) out.push_back(&candidate);
    }
    return all_of.emplace(&request, std::move(out)).first->second;
  }

  bool take_all(std::size_t claim, std::size_t request, const DeviceRequest& request_spec) {
    const std::size_t before = choice[claim].size();
    for (const Candidate* candidate : every(request_spec)) {
      if (choose(*candidate, request_spec, claim)) continue;
      choice[claim].resize(before);
      return false;
    }
    if (from_request(claim, request + 1)) return true;
    choice[claim].resize(before);
    return false;
  }

  // Devices of one request are taken in their order: another order would be the same choice.
  bool take(std::size_t claim, std::size_t request, const DeviceRequest& request_spec,
            std::size_t taken, std::size_t first) {
    if (taken == request_spec.count) return from_request(claim, request + 1);
    charge_search(candidates.size() / 8);
    std::unordered_set<const Device*> failed;
    for (std::size_t i = first; i < candidates.size(); ++i) {
      const Candidate& candidate = candidates[i];
      // If a device yielded no allocation, an identical one will not either.
      const Device* kind = &candidate.slice->devices[candidate.device->like];
      const bool alike = !request_spec.admin && !candidate.device->shared;
      if (alike && failed.contains(kind)) continue;
      if (!matches(*candidate.device, request_spec)) {
        if (problem) return false;
        continue;
      }
      if (tries == 0) {
        problem = bad_request("device allocation aborted: too many combinations");
        return false;
      }
      --tries;
      if (!choose(candidate, request_spec, claim)) continue;
      if (take(claim, request, request_spec, taken + 1, i + 1)) return true;
      choice[claim].pop_back();
      if (problem) return false;
      if (alike) failed.insert(kind);
    }
    return false;
  }

  const AllocatedDevices& allocated_devices;
  const std::vector<ClaimRequests>& claims;
  const NodeInfo& node;
  std::size_t tries;
  std::size_t cost = 0, max_cost = kSelectorCostOfPod;  // of selectors
  std::vector<Pool> pools;
  std::vector<Candidate> candidates;
  std::map<const DeviceRequest*, std::vector<const Candidate*>> all_of;
  Choice choice;
  std::optional<Error> problem;  // ends the search
};

Result<ClaimRequests> read_requests(const api::ObjectPtr& claim, const FindClass& find_class) {
  ClaimRequests out;
  out.claim = claim;
  const std::string where = "claim " + claim->key().to_string();
  std::size_t minimum = 0;
  for (const Value& request : (*claim)["spec"]["devices"]["requests"].items()) {
    const std::string& name = request["name"].as_string();
    std::vector<DeviceRequest> alternatives;
    const auto add = [&](const Value& document, std::string full_name) -> Result<void> {
      DeviceRequest request_spec;
      request_spec.name = std::move(full_name);
      request_spec.request = name;
      request_spec.document = &document;
      const std::string& class_name = document["deviceClassName"].as_string();
      request_spec.device_class = find_class(class_name);
      if (!request_spec.device_class) {
        return bad_request("request " + request_spec.name + ": device class " + class_name +
                           " does not exist");
      }
      request_spec.all = document["allocationMode"].as_string() == "All";
      request_spec.admin = document["adminAccess"].as_bool();
      const std::int64_t count = document["count"].as_int(1);
      request_spec.count = static_cast<std::size_t>(
          std::clamp<std::int64_t>(count, 1, static_cast<std::int64_t>(kMaxDevices) + 1));
      std::size_t index = 0;
      for (const Value& s : (*request_spec.device_class)["spec"]["selectors"].items()) {
        request_spec.selectors.emplace_back(
            s["cel"]["expression"].as_string(),
            "class " + class_name + ": selector #" + std::to_string(index++));
      }
      index = 0;
      for (const Value& s : document["selectors"].items()) {
        request_spec.selectors.emplace_back(s["cel"]["expression"].as_string(),
                                            where + ": selector #" + std::to_string(index++));
      }
      alternatives.push_back(std::move(request_spec));
      return {};
    };
    if (request["exactly"].is_object()) SKIFF_CHECK(add(request["exactly"], name));
    for (const Value& alternative : request["firstAvailable"].items()) {
      SKIFF_CHECK(add(alternative, name + "/" + alternative["name"].as_string()));
    }
    if (alternatives.empty())
      return bad_request(where + ", request " + name + ": unknown request type");
    std::size_t fewest = kMaxDevices + 1;
    for (const DeviceRequest& request_spec : alternatives)
      fewest = std::min(fewest, request_spec.all ? 1 : request_spec.count);
    minimum += fewest;
    out.requests.push_back(std::move(alternatives));
  }
  if (minimum > kMaxDevices) {
    return bad_request(where + ": more devices are requested than the " +
                       std::to_string(kMaxDevices) + " that a claim can have");
  }
  return out;
}

Result<Choice> Allocator::allocate(const NodeInfo& node) {
  if (claims_.size() > kMaxClaims) {
    return bad_request("more than " + std::to_string(kMaxClaims) + " claims wait for devices");
  }
  const std::size_t tries = std::min(kMaxTries, tries_);
  DeviceSearch search(inventory_, allocated_, claims_, node, tries);
  for (const Pool& pool : search.pools) {
    if (pool.problem.empty()) continue;
    for (const ClaimRequests& claim : claims_) {
      for (const auto& alternatives : claim.requests) {
        if (std::ranges::none_of(alternatives, &DeviceRequest::all)) continue;
        return bad_request("claim " + claim.claim->key().to_string() + ", request " +
                           alternatives.front().request +
                           ": asks for all devices, but resource pool " + pool.name +
                           " cannot be used: " + pool.problem);
      }
    }
  }
  search.max_cost = selector_cost_ + kSelectorCostPerNode;
  // An allocation of all devices would lack those that were not evaluated.
  const bool found = search.from_claim(0) && (!search.problem || search.cost <= search.max_cost);
  selector_cost_ = search.max_cost - std::min(search.cost, search.max_cost);
  tries_ -= tries - search.tries;
  if (found) return std::move(search.choice);
  if (search.problem) return *search.problem;
  for (const Pool& pool : search.pools) {
    if (!pool.problem.empty() && !pool.partial) {
      return Error{Code::unavailable,
                   "resource pool " + pool.name + " is invalid: " + pool.problem};
    }
  }
  return Error{Code::not_found, "cannot allocate all claims"};
}

std::string Allocator::advice(const NodeInfo& node) const {
  DeviceSearch search(inventory_, allocated_, claims_, node, kMaxTries);
  for (const ClaimRequests& claim : claims_) {
    for (const auto& alternatives : claim.requests) {
      const DeviceRequest& request = alternatives.back();  // the least that would do
      const auto& matching = search.every(request);
      if (search.cost > search.max_cost) return "";
      const auto free = std::ranges::count_if(matching, [&](const Candidate* candidate) {
        return request.admin || !allocated_.taken(candidate->device->id);
      });
      const std::size_t wanted =
          request.all ? std::max<std::size_t>(matching.size(), 1) : request.count;
      if (static_cast<std::size_t>(free) >= wanted) continue;
      return "request " + request.name + " of claim " + claim.claim->name() + " needs " +
             std::to_string(wanted) + " of class " + request.device_class->name() + ": " +
             std::to_string(matching.size()) + " of " + std::to_string(search.candidates.size()) +
             " devices match, " + std::to_string(free) + " of them free";
    }
  }
  return "";
}

}  // namespace skiff::scheduler
