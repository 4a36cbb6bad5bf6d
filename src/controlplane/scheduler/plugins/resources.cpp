// Scheduler plugins for CPU, memory and other countable resources.
#include <cmath>
#include <set>

#include "plugins/plugins.hpp"
#include "skiff/api/quantity.hpp"

namespace skiff::scheduler::plugins {
namespace {

std::int64_t amount_of(const Resources& r, const std::string& name) {
  const auto at = r.scalar.find(name);
  return at != r.scalar.end() ? at->second : 0;
}

// How evenly the resources of a node are used.
class Balance {
 public:
  void add(std::int64_t used, std::int64_t capacity) {
    const double share = std::min(1.0, static_cast<double>(used) / static_cast<double>(capacity));
    sum_ += share;
    squares_ += share * share;
    ++count_;
  }
  // 100 if all have the same utilization, reduced by the standard deviation.
  std::int64_t score() const {
    if (count_ == 0) return kMaxNodeScore;
    const double mean = sum_ / count_;
    const double deviation = std::sqrt(std::max(0.0, squares_ / count_ - mean * mean));
    constexpr double kRounding = 1e-6;
    return static_cast<std::int64_t>((1 - deviation) * kMaxNodeScore + kRounding);
  }

 private:
  double sum_ = 0;
  double squares_ = 0;
  int count_ = 0;
};

// The pod's extended resources that a ResourceClaim can provide.
struct DraResourcesState final : StateData {
  std::set<std::string> resources;
};

std::string format_amount(const std::string& resource, std::int64_t amount) {
  if (resource == "cpu") return api::Quantity::milli(amount).to_string();
  const bool bytes = resource == "memory" || resource == "ephemeral-storage";
  const auto format = bytes ? api::Quantity::Format::binary_si : api::Quantity::Format::decimal_si;
  return api::Quantity::of(amount, format).to_string();
}

}  // namespace

std::int64_t WeightedResource::amount_in(const Resources& r) const {
  switch (kind) {
    case Kind::cpu:
      return r.milli_cpu;
    case Kind::memory:
      return r.memory;
    case Kind::ephemeral_storage:
      return r.ephemeral_storage;
    case Kind::scalar:
      break;
  }
  return amount_of(r, name);
}

bool NodeResourcesFit::ignores(const std::string& resource) const {
  return std::any_of(args_.ignored_resources.begin(), args_.ignored_resources.end(),
                     [&](const std::string& ignored) {
                       return ignored.ends_with('/') ? resource.starts_with(ignored)
                                                     : resource == ignored;
                     });
}

void NodeResourcesFit::pre_filter(CycleState& cycle, const PodInfo& pod,
                                  const Snapshot& snapshot) const {
  if (pod.requests.scalar.empty() || snapshot.dra_resources().empty()) return;
  auto state = std::make_unique<DraResourcesState>();
  for (const auto& [name, amount] : pod.requests.scalar) {
    if (snapshot.dra_resources().contains(name)) state->resources.insert(name);
  }
  if (!state->resources.empty()) cycle.write(slot_, std::move(state));
}

bool NodeResourcesFit::left_to_dra(const CycleState& cycle, const std::string& resource,
                                   const NodeInfo& node) const {
  const auto* state = cycle.read<DraResourcesState>(slot_);
  return state != nullptr && state->resources.contains(resource) &&
         amount_of(node.allocatable, resource) == 0;
}

Status NodeResourcesFit::filter(const CycleState& cycle, const PodInfo& pod,
                                const NodeInfo& node) const {
  Status status;
  const auto reject = [&](std::string reason, bool unresolvable = false) {
    if (status.is_success()) status.code = StatusCode::unschedulable;
    if (unresolvable) status.code = StatusCode::unschedulable_and_unresolvable;
    status.reasons.push_back(std::move(reason));
  };
  const Resources& want = pod.requests;
  const Resources& have = node.allocatable;
  const Resources& used = node.requested;
  if (static_cast<std::int64_t>(node.pods.size()) + 1 > have.pods) reject("Too many pods");
  if (want.milli_cpu > 0 && want.milli_cpu > have.milli_cpu - used.milli_cpu) {
    reject("Insufficient cpu", want.milli_cpu > have.milli_cpu);
  }
  if (want.memory > 0 && want.memory > have.memory - used.memory) {
    reject("Insufficient memory", want.memory > have.memory);
  }
  if (want.ephemeral_storage > 0 &&
      want.ephemeral_storage > have.ephemeral_storage - used.ephemeral_storage) {
    reject("Insufficient ephemeral-storage", want.ephemeral_storage > have.ephemeral_storage);
  }
  for (const auto& [name, amount] : want.scalar) {
    const std::int64_t capacity = amount_of(have, name);
    const std::int64_t left = capacity - amount_of(used, name);
    if (amount <= 0 || amount <= left || ignores(name)) continue;
    if (!left_to_dra(cycle, name, node)) reject("Insufficient " + name, amount > capacity);
  }
  return status;
}

std::string NodeResourcesFit::advice(const CycleState&, const PodInfo& pod,
                                     const NodeInfo& node) const {
  std::string out;
  const auto compare = [&](const std::string& name, std::int64_t want, std::int64_t have,
                           std::int64_t used) {
    if (want <= 0 || want <= have - used || ignores(name)) return;
    if (!out.empty()) out += "; ";
    out += "the pod requests " + format_amount(name, want) + " " + name + ", " +
           format_amount(name, std::max<std::int64_t>(0, have - used)) + " of " +
           format_amount(name, have) + " is free";
  };
  const Resources& have = node.allocatable;
  const Resources& used = node.requested;
  compare("cpu", pod.requests.milli_cpu, have.milli_cpu, used.milli_cpu);
  compare("memory", pod.requests.memory, have.memory, used.memory);
  compare("ephemeral-storage", pod.requests.ephemeral_storage, have.ephemeral_storage,
          used.ephemeral_storage);
  for (const auto& [name, amount] : pod.requests.scalar) {
    compare(name, amount, amount_of(have, name), amount_of(used, name));
  }
  return out;
}

// 0..100 for one resource.
std::int64_t NodeResourcesFit::score_resource(std::int64_t used, std::int64_t capacity) const {
  if (args_.strategy == ScoringStrategy::least_allocated) {
    return used > capacity ? 0 : (capacity - used) * kMaxNodeScore / capacity;
  }
  const std::int64_t percent = std::min(used, capacity) * 100 / capacity;
  if (args_.strategy == ScoringStrategy::most_allocated)
    return std::min(used, capacity) * kMaxNodeScore / capacity;
  if (percent <= args_.shape.front().first) return args_.shape.front().second;
  for (std::size_t i = 1; i < args_.shape.size(); ++i) {
    const auto [x0, y0] = args_.shape[i - 1];
    const auto [x1, y1] = args_.shape[i];
    if (percent <= x1) return y0 + (y1 - y0) * (percent - x0) / (x1 - x0);
  }
  return args_.shape.back().second;
}

std::int64_t NodeResourcesFit::score(const CycleState&, const PodInfo& pod,
                                     const NodeInfo& node) const {
  // RequestedToCapacityRatio uses actual requests. The other strategies also spread pods without
  // requests.
  const bool is_ratio_strategy = args_.strategy == ScoringStrategy::requested_to_capacity_ratio;
  const Resources& used = is_ratio_strategy ? node.requested : node.nonzero_requested;
  const Resources& want = is_ratio_strategy ? pod.requests : pod.nonzero_requests;
  std::int64_t sum = 0;
  std::int64_t weights = 0;
  for (const WeightedResource& r : args_.resources) {
    const std::int64_t wanted = r.amount_in(want);
    const std::int64_t capacity = r.amount_in(node.allocatable);
    if (capacity <= 0 || (wanted == 0 && r.kind == WeightedResource::Kind::scalar)) continue;
    const std::int64_t resource_score = score_resource(r.amount_in(used) + wanted, capacity);
    if (is_ratio_strategy && resource_score == 0) continue;  // ignored, as upstream
    sum += resource_score * r.weight;
    weights += r.weight;
  }
  return weights > 0 ? sum / weights : 0;
}

std::int64_t NodeResourcesBalancedAllocation::score(const CycleState&, const PodInfo& pod,
                                                    const NodeInfo& node) const {
  Balance before;
  Balance after;
  bool has_requests = false;
  for (const WeightedResource& r : args_.resources) {
    const std::int64_t wanted = r.amount_in(pod.requests);
    const std::int64_t capacity = r.amount_in(node.allocatable);
    has_requests = has_requests || wanted > 0;
    if (capacity <= 0 || (wanted == 0 && r.kind == WeightedResource::Kind::scalar)) continue;
    before.add(r.amount_in(node.requested), capacity);
    after.add(r.amount_in(node.requested) + wanted, capacity);
  }
  if (!has_requests) return 0;  // a best-effort pod cannot unbalance a node
  // Scores the improvement in balance that the pod causes; no change scores 75.
  return kMaxNodeScore / 2 + (kMaxNodeScore / 2 + after.score() - before.score()) / 2;
}

}  // namespace skiff::scheduler::plugins
