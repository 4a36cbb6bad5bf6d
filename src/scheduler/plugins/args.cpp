#include "plugins/args.hpp"

#include "skiff/api/schedule.hpp"
#include "skiff/scheduler/plugin.hpp"

namespace skiff::scheduler::plugins {
namespace {

using api::Value;

constexpr std::int64_t kMaxShapeScore = 10;

std::vector<WeightedResource> parse_resources(const Value& specs) {
  using Kind = WeightedResource::Kind;
  if (specs.empty()) return WeightedResource::defaults();
  std::vector<WeightedResource> out;
  for (const Value& spec : specs.items()) {
    const std::string& name = spec["name"].as_string();
    const Kind kind = name == "cpu"                 ? Kind::cpu
                      : name == "memory"            ? Kind::memory
                      : name == "ephemeral-storage" ? Kind::ephemeral_storage
                                                    : Kind::scalar;
    out.push_back({kind, name, std::max<std::int64_t>(1, spec["weight"].as_int())});
  }
  return out;
}

}  // namespace

Result<NodeAffinityArgs> NodeAffinityArgs::parse(const Value& args) {
  return NodeAffinityArgs{NodeAffinityTerms::parse(args["addedAffinity"])};
}

Result<NodeResourcesFitArgs> NodeResourcesFitArgs::parse(const Value& args) {
  NodeResourcesFitArgs out;
  for (const Value& name : args["ignoredResources"].items()) {
    out.ignored_resources.push_back(name.as_string());
  }
  for (const Value& group : args["ignoredResourceGroups"].items()) {
    out.ignored_resources.push_back(group.as_string() + "/");
  }
  const Value& strategy = args["scoringStrategy"];
  out.resources = parse_resources(strategy["resources"]);
  const std::string_view type = strategy["type"].as_string_or("LeastAllocated");
  if (type == "MostAllocated") {
    out.strategy = ScoringStrategy::most_allocated;
  } else if (type == "RequestedToCapacityRatio") {
    out.strategy = ScoringStrategy::requested_to_capacity_ratio;
    for (const Value& point : strategy["requestedToCapacityRatio"]["shape"].items()) {
      const std::int64_t used = point["utilization"].as_int();
      if (!out.shape.empty() && used <= out.shape.back().first) {
        return bad_request("scoringStrategy: utilization values must be increasing");
      }
      out.shape.emplace_back(used, point["score"].as_int() * (kMaxNodeScore / kMaxShapeScore));
    }
    if (out.shape.empty()) {
      return bad_request("scoringStrategy: at least one point must be specified");
    }
  } else if (type != "LeastAllocated") {
    return bad_request("scoringStrategy: unknown type " + std::string(type));
  }
  return out;
}

void NodeResourcesFitArgs::add_ignored_resource(Value& args, const std::string& resource) {
  args.member("ignoredResources").push_back(resource);
}

Result<NodeResourcesBalancedAllocationArgs> NodeResourcesBalancedAllocationArgs::parse(
    const Value& args) {
  return NodeResourcesBalancedAllocationArgs{parse_resources(args["resources"])};
}

Result<PodTopologySpreadArgs> PodTopologySpreadArgs::parse(const Value& args) {
  PodTopologySpreadArgs out;
  const api::ListView<corev1::TopologySpreadConstraint> constraints(args["defaultConstraints"]);
  out.system_defaulted = args["defaultingType"].as_string_or("System") == "System";
  if (out.system_defaulted && !constraints.json().empty()) {
    return bad_request("defaultConstraints need defaultingType: List");
  }
  for (const corev1::TopologySpreadConstraint constraint : constraints) {
    if (constraint.has_label_selector()) {
      return bad_request(
          "defaultConstraints: constraint must not define a selector, as they deduced for "
          "each pod");
    }
    out.default_constraints.push_back(SpreadConstraint::parse(constraint));
  }
  return out;
}

Result<InterPodAffinityArgs> InterPodAffinityArgs::parse(const Value& args) {
  const std::int64_t weight = args["hardPodAffinityWeight"].as_int(1);
  if (weight < 0 || weight > kMaxNodeScore) {
    return bad_request("hardPodAffinityWeight: not in valid range [0, 100]");
  }
  return InterPodAffinityArgs{weight, args["ignorePreferredTermsOfExistingPods"].as_bool()};
}

Result<DynamicResourcesArgs> DynamicResourcesArgs::parse(const Value& args) {
  DynamicResourcesArgs out;
  const Value& timeout = args["bindingTimeout"];
  if (timeout.is_null()) return out;
  SKIFF_TRY(out.binding_timeout, api::parse_go_duration(timeout.as_string()));
  if (out.binding_timeout >= std::chrono::seconds(1)) return out;
  return bad_request("bindingTimeout: expected at least 1s");
}

}  // namespace skiff::scheduler::plugins
