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

// Only an extended resource can be.
bool is_ignored_resource(const NodeResourcesFitArgs& args, const std::string& name) {
  const auto matches = [&](const std::string& ignored) {
    return ignored.ends_with('/') ? name.starts_with(ignored) : name == ignored;
  };
  return !name.starts_with("hugepages-") && std::ranges::any_of(args.ignored_resources, matches);
}

std::string format_amount(const std::string& resource, std::int64_t amount) {
  if (resource == "cpu") return api::Quantity::milli(amount).to_string();
  const bool bytes = resource == "memory" || resource == "ephemeral-storage";
  const auto format = bytes ? api::Quantity::Format::binary_si : api::Quantity::Format::decimal_si;
  return api::Quantity::of(amount, format).to_string();
}

}  // namespace

std::int64_t WeightedResource::amount_in(const Resources& r) const {
  return field != nullptr ? r.*field : amount_of(r, name);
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

template <class Report>
void NodeResourcesFit::find_shortages(const CycleState& cycle, const PodInfo& pod,
                                      const NodeInfo& node, Report report) const {
  const auto compare = [&](const char* name, std::int64_t want, std::int64_t have,
                           std::int64_t used) {
    if (want > 0 && want > have - used) report(name, want, have - used, have);
  };
  const auto compare_field = [&](const char* name, Resources::Field field) {
    compare(name, pod.requests.*field, node.allocatable.*field, node.requested.*field);
  };
  compare_field("cpu", &Resources::milli_cpu);
  compare_field("memory", &Resources::memory);
  compare_field("ephemeral-storage", &Resources::ephemeral_storage);
  const auto* dra = cycle.read<DraResourcesState>(slot_);
  for (const auto& [name, amount] : pod.requests.scalar) {
    const std::int64_t capacity = amount_of(node.allocatable, name);
    if (is_ignored_resource(args_, name) ||
        (dra != nullptr && capacity == 0 && dra->resources.contains(name)))
      continue;
    compare(name.c_str(), amount, capacity, amount_of(node.requested, name));
  }
}

Status NodeResourcesFit::filter(const CycleState& cycle, const PodInfo& pod,
                                const NodeInfo& node) const {
  Status status;
  if (std::ssize(node.pods) >= node.allocatable.pods)
    status = Status::unschedulable("Too many pods");
  const auto reject = [&](const std::string& name, auto want, auto /*left*/, auto have) {
    if (status.is_success()) status.code = StatusCode::unschedulable;
    if (want > have) status.code = StatusCode::unschedulable_and_unresolvable;
    status.reasons.push_back("Insufficient " + name);
  };
  find_shortages(cycle, pod, node, reject);
  return status;
}

std::string NodeResourcesFit::advice(const CycleState& cycle, const PodInfo& pod,
                                     const NodeInfo& node) const {
  std::string out;
  find_shortages(cycle, pod, node, [&](const std::string& name, auto want, auto left, auto have) {
    if (!out.empty()) out += "; ";
    out += "the pod requests " + format_amount(name, want) + " " + name + ", " +
           format_amount(name, std::max<std::int64_t>(0, left)) + " of " +
           format_amount(name, have) + " is free";
  });
  return out;
}

// 0..100 for one resource.
std::int64_t NodeResourcesFit::score_resource(std::int64_t used, std::int64_t capacity) const {
  if (args_.strategy == ScoringStrategy::least_allocated) {
    return used > capacity ? 0 : (capacity - used) * kMaxNodeScore / capacity;
  }
  const std::int64_t percent = std::min(used, capacity) * 100 / capacity;
  if (args_.strategy == ScoringStrategy::most_allocated) return percent;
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
  const bool is_ratio_strategy = args_.strategy == ScoringStrategy::requested_to_capacity_ratio;
  std::int64_t sum = 0;
  std::int64_t weights = 0;
  for (const WeightedResource& r : args_.resources) {
    const std::int64_t wanted = r.amount_in(pod.nonzero_requests);
    const std::int64_t capacity = r.amount_in(node.allocatable);
    if (capacity <= 0 || (wanted == 0 && r.field == nullptr)) continue;
    const std::int64_t resource_score =
        score_resource(r.amount_in(node.nonzero_requested) + wanted, capacity);
    if (is_ratio_strategy && resource_score == 0) continue;  // ignored, as upstream
    sum += resource_score * r.weight;
    weights += r.weight;
  }
  if (is_ratio_strategy) sum += weights / 2;  // rounds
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
    if (capacity <= 0 || (wanted == 0 && r.field == nullptr)) continue;
    before.add(r.amount_in(node.requested), capacity);
    after.add(r.amount_in(node.requested) + wanted, capacity);
  }
  if (!has_requests) return 0;  // a best-effort pod cannot unbalance a node
  // Scores the improvement in balance that the pod causes; no change scores 75.
  return kMaxNodeScore / 2 + (kMaxNodeScore / 2 + after.score() - before.score()) / 2;
}

}  // namespace skiff::scheduler::plugins
