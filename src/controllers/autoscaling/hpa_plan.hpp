// The HorizontalPodAutoscaler (HPA) scaling algorithm ("Horizontal Pod Autoscaling", algorithm
// details). Pure functions. Values are in milli-units.
#pragma once

#include <map>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "objects.hpp"

namespace skiff::controllers {

// How far from its target a metric may be before anything is done about it: 0.1 is 10%.
struct Tolerance {
  double up = 0.1;
  double down = 0.1;
  bool allows(double ratio) const { return ratio >= 1.0 - down && ratio <= 1.0 + up; }
};

// What one pod used, over `window` until `at`.
struct Sample {
  std::int64_t value = 0;
  WallTime at{};
  Duration window{};
};
using Samples = std::map<std::string, Sample>;  // by the pod's name

// What one metric asks for.
struct Proposal {
  std::int64_t replicas = 0;
  std::int64_t average = 0;                 // per pod; of Object and External with a Value: in all
  std::optional<std::int64_t> utilization;  // percent of what was requested
};

struct PodTarget {
  std::string resource;   // "cpu", "memory"; "" for a metric that is no resource
  std::string container;  // "" for the whole pod
  // One of both.
  std::optional<std::int64_t> utilization;
  std::int64_t average = 0;
};

// From a metric that every pod has. Pods without samples count so that they hold a change back;
// pods that have just started do not speak for the others. Code::invalid with the reason when
// nothing can be said.
Result<Proposal> propose_for_pods(std::span<const ObjectPtr> pods, Samples samples,
                                  std::int64_t replicas, const PodTarget& target,
                                  Tolerance tolerance, WallTime now);

// From one number for all: `value` in relation to `target`, for `ready` pods that share the load.
Proposal propose_for_value(std::int64_t value, std::int64_t target, std::int64_t replicas,
                           std::int64_t ready, Tolerance tolerance);
// The same where `target` is what each pod may take of it.
Proposal propose_for_average(std::int64_t value, std::int64_t target, std::int64_t replicas,
                             Tolerance tolerance);

// What an autoscaler remembers between two looks.
struct ScaleHistory {
  struct Entry {
    WallTime at{};
    std::int64_t count = 0;
  };
  std::vector<Entry> proposals;
  std::vector<Entry> added;    // pods
  std::vector<Entry> removed;  // pods
  void forget_before(WallTime time);
};

struct Limited {
  std::int64_t replicas = 0;
  Value able_to_scale;    // conditions
  Value scaling_limited;  // null: nothing to say
};

// Holds `wanted` replicas to what spec.behavior (defaults where it says nothing) and the bounds
// allow, and remembers the proposal. `spec`: the autoscaler's.
Limited limit_scaling(const Value& spec, std::int64_t current, std::int64_t wanted,
                      ScaleHistory& history, WallTime now);

Tolerance tolerance_of(const Value& spec);

}  // namespace skiff::controllers
