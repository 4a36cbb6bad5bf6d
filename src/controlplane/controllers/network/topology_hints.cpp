#include "network/topology_hints.hpp"

#include <algorithm>
#include <cmath>

#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/quantity.hpp"

namespace skiff::controllers {
namespace {

using EndpointEditor = Editor<discoveryv1::Endpoint>;

struct ZoneShare {
  double desired = 0;  // number of endpoints in proportion to the CPU
  std::size_t minimum = 0;
  std::vector<EndpointEditor> endpoints;

  double surplus() const { return static_cast<double>(endpoints.size()) - desired; }
};

std::string assign_family(const std::vector<EndpointEditor>& ready,
                          const std::map<std::string, std::int64_t>& cpu) {
  constexpr double kMaxOverload = 1.2;
  if (cpu.size() < 2) return "the ready nodes are not in at least two zones, or one has no zone";
  double total = 0;
  for (const auto& [zone, millicores] : cpu) total += static_cast<double>(millicores);
  std::map<std::string, ZoneShare> zones;
  std::size_t required = 0;
  for (const auto& [zone, millicores] : cpu) {
    ZoneShare& share = zones[zone];
    share.desired = static_cast<double>(ready.size()) * static_cast<double>(millicores) / total;
    share.minimum = static_cast<std::size_t>(std::ceil(share.desired / kMaxOverload));
    required += share.minimum;
  }
  if (required > ready.size()) return "there are too few endpoints to serve each zone's share";
  for (const EndpointEditor endpoint : ready) {
    const std::string& zone = endpoint.view().zone();
    if (zone.empty()) return "an endpoint has no zone";
    zones[zone].endpoints.push_back(endpoint);
  }
  for (auto& [name, receiver] : zones) {
    while (receiver.endpoints.size() < receiver.minimum) {
      ZoneShare* donor = nullptr;  // one exists, because the minimums fit
      for (auto& [other, share] : zones) {
        if (share.endpoints.size() <= share.minimum) continue;
        if (donor == nullptr || share.surplus() > donor->surplus()) donor = &share;
      }
      receiver.endpoints.push_back(donor->endpoints.back());
      donor->endpoints.pop_back();
    }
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
  std::string reason;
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
