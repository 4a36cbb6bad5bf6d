// The arguments of the built-in plugins (pluginConfig of a KubeSchedulerConfiguration). Each
// parse() takes null for the defaults. Invalid arguments fail with bad_request.
#pragma once

#include "skiff/controlplane/scheduler/pod_info.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::scheduler::plugins {

// A resource by which nodes are scored.
struct WeightedResource {
  std::int64_t Resources::*field = nullptr;  // null for one of Resources::scalar
  std::string name;
  std::int64_t weight = 1;

  std::int64_t amount_in(const Resources& resources) const;
  static std::vector<WeightedResource> defaults() {
    return {{&Resources::milli_cpu, "cpu", 1}, {&Resources::memory, "memory", 1}};
  }
};

struct NodeAffinityArgs {
  NodeAffinityTerms added_affinity;

  static Result<NodeAffinityArgs> parse(const api::Value& json);
};

enum class ScoringStrategy : std::uint8_t {
  least_allocated,
  most_allocated,
  requested_to_capacity_ratio
};

struct NodeResourcesFitArgs {
  ScoringStrategy strategy = ScoringStrategy::least_allocated;
  std::vector<WeightedResource> resources = WeightedResource::defaults();
  std::vector<std::pair<std::int64_t, std::int64_t>> shape;  // utilization -> score, both 0..100
  std::vector<std::string> ignored_resources;                // a group ends with '/'

  static Result<NodeResourcesFitArgs> parse(const api::Value& json);
  static void add_ignored_resource(api::Value& args, const std::string& resource);
};

struct NodeResourcesBalancedAllocationArgs {
  std::vector<WeightedResource> resources = WeightedResource::defaults();

  static Result<NodeResourcesBalancedAllocationArgs> parse(const api::Value& json);
};

struct PodTopologySpreadArgs {
  bool system_defaulted = true;                       // defaultingType is System
  std::vector<SpreadConstraint> default_constraints;  // without selectors

  static Result<PodTopologySpreadArgs> parse(const api::Value& json);
};

struct InterPodAffinityArgs {
  // The score of an existing pod's required affinity for the new pod.
  std::int64_t hard_pod_affinity_weight = 1;
  // Applies only to new pods without preferred affinity terms.
  bool ignore_preferred_terms_of_existing_pods = false;

  static Result<InterPodAffinityArgs> parse(const api::Value& json);
};

// filterTimeout is ignored, because the search has its own limits.
struct DynamicResourcesArgs {
  Duration binding_timeout = std::chrono::minutes(10);

  static Result<DynamicResourcesArgs> parse(const api::Value& json);
};

}  // namespace skiff::scheduler::plugins
