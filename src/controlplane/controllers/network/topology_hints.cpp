#include "network/topology_hints.hpp"

#include <algorithm>
#include <cmath>

#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/quantity.hpp"

namespace skiff::controllers {
namespace {

using EndpointEditor = Editor<discoveryv1::Endpoint>;

struct ZoneShare {
  double surplus = 0;  // endpoints beyond its share of the CPU; 0 for a zone without CPU
  std::vector<EndpointEditor> endpoints;
};

std::string assign_family(const std::vector<EndpointEditor>& ready,
                          const std::map<std::string, std::int64_t>& cpu) {
  constexpr double kMaxOverload = 1.2;
  if (cpu.size() < 2) return "the ready nodes are not in at least two zones, or one has no zone";
  double total = 0;
  for (const auto& [zone, millicores] : cpu) total += static_cast<double>(millicores);
  std::map<std::string, ZoneShare> zones;
  const auto count = static_cast<double>(ready.size());
  double required = 0;
  for (const auto& [zone, millicores] : cpu) {
    const double desired = static_cast<double>(millicores) / total * count;
    const double minimum = std::ceil(desired * (1 / kMaxOverload));
    zones[zone].surplus = -std::max(desired, minimum);
    required += minimum;
  }
  if (required > count) return "there are too few endpoints to serve each zone's share";
  for (const EndpointEditor endpoint : ready) {
    const auto& zone = endpoint.view().zone();
    if (zone.empty()) return "an endpoint has no zone";
    zones[zone].endpoints.push_back(endpoint);
    if (cpu.contains(zone)) ++zones[zone].surplus;
  }
  for (;;) {
    const auto extremes = std::ranges::minmax_element(
        zones, {}, [](const auto& zone) { return zone.second.surplus; });
    ZoneShare &receiver = extremes.min->second, &donor = extremes.max->second;
    // A move must take neither zone further from its share, and one must be off by an endpoint.
    if (std::min(donor.surplus, -receiver.surplus) < 0.5 ||
        std::max(donor.surplus, -receiver.surplus) < 1)
      break;
    receiver.endpoints.push_back(donor.endpoints.back());
    donor.endpoints.pop_back();
    ++receiver.surplus;
    --donor.surplus;
  }
  for (const auto& [zone, share] : zones) {
    for (const EndpointEditor endpoint : share.endpoints) {
      endpoint.hints().for_zones().add().set_name(zone);
    }
  }
  return "";
}

}  // namespace

bool uses_topology_mode(corev1::Service service) {
  const auto annotations = service.annotations();
  const char* deprecated = "service.kubernetes.io/topology-aware-hints";
  const char* key =
      annotations.contains(deprecated) ? deprecated : "service.kubernetes.io/topology-mode";
  return annotations[key] == "Auto" || annotations[key] == "auto";
}

std::map<std::string, std::int64_t> cpu_by_zone(std::span<const Ptr<corev1::Node>> nodes) {
  std::map<std::string, std::int64_t> cpu;
  for (const auto& node : nodes) {
    const auto labels = node->labels();
    if (labels.contains("node-role.kubernetes.io/control-plane") ||
        labels.contains("node-role.kubernetes.io/master") || !api::is_ready(*node)) {
      continue;
    }
    const auto amount = api::Quantity::parse(node->status().allocatable()["cpu"].as_string());
    if (labels[kZone].empty() || !amount || amount->milli_value() <= 0) return {};
    cpu[labels[kZone]] += std::min<std::int64_t>(amount->milli_value(), INT32_MAX);
  }
  return cpu;
}

std::string assign_zone_hints(std::vector<EndpointGroup>& groups,
                              const std::map<std::string, std::int64_t>& cpu) {
  std::map<std::string, std::vector<EndpointEditor>> ready;  // by address type
  for (EndpointGroup& group : groups) {
    for (auto& endpoint : group.endpoints) {
      endpoint.edit().clear_hints();
      if (endpoint->conditions().ready()) ready[group.address_type].push_back(endpoint.edit());
    }
  }
  std::string reason = ready.empty() ? "no endpoint is ready" : "";
  for (auto& [type, endpoints] : ready) {
    // A fixed order keeps the assignment stable between reconciles.
    std::ranges::sort(endpoints, [](EndpointEditor a, EndpointEditor b) {
      return a.view().target_ref().name() < b.view().target_ref().name();
    });
    if (std::string why = assign_family(endpoints, cpu); !why.empty()) reason = std::move(why);
  }
  return reason;
}

}  // namespace skiff::controllers
