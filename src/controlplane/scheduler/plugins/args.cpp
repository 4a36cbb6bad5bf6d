#include "plugins/args.hpp"

#include "skiff/api/editors/kubescheduler.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/controlplane/scheduler/plugin.hpp"

namespace skiff::scheduler::plugins {
namespace {

namespace kubeschedulerv1 = api::kubeschedulerv1;
using api::Value;

constexpr std::int64_t kMaxShapeScore = 10;

std::vector<WeightedResource> parse_resources(api::ListView<kubeschedulerv1::ResourceSpec> specs) {
  if (specs.empty()) return WeightedResource::defaults();
  std::vector<WeightedResource> out;
  for (const auto spec : specs) {
    const auto& name = spec.name();
    out.push_back({Resources::field_of(name), name, std::max<std::int64_t>(1, spec.weight())});
  }
  return out;
}

}  // namespace

Result<NodeAffinityArgs> NodeAffinityArgs::parse(const Value& json) {
  const kubeschedulerv1::NodeAffinityArgs args(json);
  return NodeAffinityArgs{NodeAffinityTerms::parse(args.added_affinity().json())};
}

Result<NodeResourcesFitArgs> NodeResourcesFitArgs::parse(const Value& json) {
  const kubeschedulerv1::NodeResourcesFitArgs args(json);
  NodeResourcesFitArgs out;
  for (const auto& name : args.ignored_resources()) {
    out.ignored_resources.push_back(name);
  }
  for (const auto& group : args.ignored_resource_groups()) {
    out.ignored_resources.push_back(group + "/");
  }
  const auto strategy = args.scoring_strategy();
  out.resources = parse_resources(strategy.resources());
  using Type = kubeschedulerv1::ScoringStrategyType;
  const Type type = strategy.type();
  if (type == Type::kMostAllocated) {
    out.strategy = ScoringStrategy::most_allocated;
  } else if (type == Type::kRequestedToCapacityRatio) {
    out.strategy = ScoringStrategy::requested_to_capacity_ratio;
    for (const auto point : strategy.requested_to_capacity_ratio().shape()) {
      const std::int64_t used = point.utilization();
      if (!out.shape.empty() && used <= out.shape.back().first) {
        return bad_request("scoringStrategy: utilization values must be increasing");
      }
      out.shape.emplace_back(used, point.score() * (kMaxNodeScore / kMaxShapeScore));
    }
    if (out.shape.empty()) {
      return bad_request("scoringStrategy: at least one point must be specified");
    }
  } else if (!type.empty() && type != Type::kLeastAllocated) {
    return bad_request("scoringStrategy: unknown type " + type.str());
  }
  return out;
}

void NodeResourcesFitArgs::add_ignored_resource(Value& args, const std::string& resource) {
  api::edit<kubeschedulerv1::NodeResourcesFitArgs>(args).ignored_resources().add(resource);
}

Result<NodeResourcesBalancedAllocationArgs> NodeResourcesBalancedAllocationArgs::parse(
    const Value& json) {
  const kubeschedulerv1::NodeResourcesBalancedAllocationArgs args(json);
  return NodeResourcesBalancedAllocationArgs{parse_resources(args.resources())};
}

Result<PodTopologySpreadArgs> PodTopologySpreadArgs::parse(const Value& json) {
  const kubeschedulerv1::PodTopologySpreadArgs args(json);
  PodTopologySpreadArgs out;
  const auto constraints = args.default_constraints();
  out.system_defaulted = args.defaulting_type().empty() ||
                         args.defaulting_type() == kubeschedulerv1::DefaultingType::kSystem;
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

Result<InterPodAffinityArgs> InterPodAffinityArgs::parse(const Value& json) {
  const kubeschedulerv1::InterPodAffinityArgs args(json);
  const std::int64_t weight =
      args.has_hard_pod_affinity_weight() ? args.hard_pod_affinity_weight() : 1;
  if (weight < 0 || weight > kMaxNodeScore) {
    return bad_request("hardPodAffinityWeight: not in valid range [0, 100]");
  }
  return InterPodAffinityArgs{weight, args.ignore_preferred_terms_of_existing_pods()};
}

Result<DynamicResourcesArgs> DynamicResourcesArgs::parse(const Value& json) {
  const kubeschedulerv1::DynamicResourcesArgs args(json);
  DynamicResourcesArgs out;
  if (!args.has_binding_timeout()) return out;
  SKIFF_TRY(out.binding_timeout, api::parse_go_duration(args.binding_timeout()));
  if (out.binding_timeout >= std::chrono::seconds(1)) return out;
  return bad_request("bindingTimeout: expected at least 1s");
}

}  // namespace skiff::scheduler::plugins
