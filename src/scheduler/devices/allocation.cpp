// Encodes the selected devices as a ResourceClaim's allocation result.
#include <algorithm>

#include "devices/allocator.hpp"

namespace skiff::scheduler {
namespace {

using api::Value;

constexpr std::int64_t kMaxAlternatives = 8;  // API limit per request

void copy(const Value& from, const char* field, Value& to) {
  if (!from[field].empty()) to.set(field, from[field]);
}

Value result_of(const Chosen& chosen, const std::function<std::string()>& new_uid) {
  const Device& device = *chosen.device;
  const std::string& name = (*device.document)["name"].as_string();
  const std::size_t pool = device.driver.size() + 1;
  Value out = Value::object();
  out.set("request", chosen.request_spec->name);
  out.set("driver", device.driver);
  out.set("pool", device.id.substr(pool, device.id.size() - pool - name.size() - 1));
  out.set("device", name);
  if (chosen.request_spec->admin) out.set("adminAccess", true);
  copy(*chosen.request_spec->document, "tolerations", out);
  copy(*device.document, "bindingConditions", out);
  copy(*device.document, "bindingFailureConditions", out);
  if (!device.shared) return out;
  out.set("shareID", new_uid());
  for (const auto& [capacity, amount] : chosen.consumed) {
    out.member("consumedCapacity").set(capacity, amount.to_string());
  }
  return out;
}

// Opaque settings for the drivers: those of the classes, each once with all requests of its class,
// then the claim's own, as far as they concern what was chosen.
Value settings_of(const ClaimRequests& claim,
                  const std::vector<const DeviceRequest*>& request_specs) {
  Value out = Value::array();
  std::map<std::string, std::pair<std::size_t, std::size_t>> classes;  // where theirs stand
  for (const DeviceRequest* request : request_specs) {
    const auto [known, added] =
        classes.emplace(request->device_class->name(), std::pair(out.size(), out.size()));
    if (added) {
      for (const Value& setting : (*request->device_class)["spec"]["config"].items()) {
        Value entry = Value::object({{"source", "FromClass"}, {"requests", Value::array()}});
        entry.set("opaque", setting["opaque"]);
        out.push_back(std::move(entry));
      }
      known->second.second = out.size();
    }
    for (std::size_t i = known->second.first; i < known->second.second; ++i) {
      out.mutable_items()[i].member("requests").push_back(request->name);
    }
  }
  for (const Value& setting : (*claim.claim)["spec"]["devices"]["config"].items()) {
    const auto requests = setting["requests"].items();
    const bool concerns =
        requests.empty() || std::ranges::any_of(request_specs, [&](const DeviceRequest* request) {
          return std::ranges::any_of(requests, [&](const Value& name) {
            return name.as_string() == request->name || name.as_string() == request->request;
          });
        });
    if (!concerns) continue;
    Value entry = Value::object({{"source", "FromClaim"}});
    copy(setting, "requests", entry);
    entry.set("opaque", setting["opaque"]);
    out.push_back(std::move(entry));
  }
  return out;
}

void add_new(const Value& from, const char* field, Value& term) {
  for (const Value& requirement : from[field].items()) {
    const auto have = term[field].items();
    if (std::ranges::find(have, requirement) != have.end()) continue;
    term.member(field).push_back(requirement);
  }
}

// Returns the selector of the nodes on which all the devices are available, or null for all nodes.
Value node_selector(const std::vector<Chosen>& chosen, const std::string& node) {
  Value term = Value::object();
  for (const Chosen& one : chosen) {
    const Device& device = *one.device;
    if (!device.reach.node.empty() || (*device.document)["bindsToNode"].as_bool()) {
      Value here = Value::object({{"key", "metadata.name"}, {"operator", "In"}});
      here.set("values", Value::array({Value(node)}));
      term = Value::object({{"matchFields", Value::array({std::move(here)})}});
      break;
    }
    const Value& selector = device.reach.selector;
    for (const Value& each : selector["nodeSelectorTerms"].items()) {  // exactly one
      add_new(each, "matchExpressions", term);
      add_new(each, "matchFields", term);
    }
  }
  if (term.empty()) return {};
  return Value::object({{"nodeSelectorTerms", Value::array({std::move(term)})}});
}

}  // namespace

Value allocation_of(const ClaimRequests& claim, const std::vector<Chosen>& chosen,
                    const std::string& node, const std::function<std::string()>& new_uid) {
  Value results = Value::array();
  std::vector<const DeviceRequest*> requests;
  for (const Chosen& one : chosen) {
    results.push_back(result_of(one, new_uid));
    if (requests.empty() || requests.back() != one.request_spec)
      requests.push_back(one.request_spec);
  }
  Value out = Value::object();
  Value& devices = out.member("devices");
  devices = Value::object();
  if (!results.empty()) devices.set("results", std::move(results));
  Value settings = settings_of(claim, requests);
  if (!settings.empty()) devices.set("config", std::move(settings));
  Value selector = node_selector(chosen, node);
  if (!selector.is_null()) out.set("nodeSelector", std::move(selector));
  return out;
}

std::int64_t preference(const ClaimRequests& claim, const std::vector<Chosen>& chosen) {
  std::int64_t out = 0;
  for (const auto& alternatives : claim.requests) {
    for (std::size_t i = 0; i < alternatives.size(); ++i) {
      const DeviceRequest& request_spec = alternatives[i];
      const bool listed = request_spec.name != request_spec.request;
      if (listed &&
          std::ranges::find(chosen, &request_spec, &Chosen::request_spec) != chosen.end()) {
        out += kMaxAlternatives - static_cast<std::int64_t>(i);
      }
    }
  }
  return out;
}

}  // namespace skiff::scheduler
