// Computes a ReplicaSet's pod counts, scale-down order and status.
#include <cmath>

#include "apps/replica_set.hpp"
#include "burst.hpp"
#include "skiff/base/text.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kDeletionCost = "controller.kubernetes.io/pod-deletion-cost";

// Ages by powers of two: -1 for none.
std::int64_t age_bucket(std::optional<WallTime> since, WallTime now) {
  if (!since) return -1;
  const Duration age = now - *since;
  if (age <= Duration{}) return -1;
  return static_cast<std::int64_t>(std::log2(static_cast<double>(age.count())));
}

std::int64_t restarts(const Value& pod) {
  std::int64_t limit = 0;
  for (const Value& c : pod["status"]["containerStatuses"].items()) {
    limit = std::max(limit, c["restartCount"].as_int());
  }
  return limit;
}

int phase_rank(const std::string& phase) {
  if (phase == "Pending" || phase.empty()) return 0;
  if (phase == "Unknown") return 1;
  return 2;
}

// Lower ranks are deleted first. Equal ones are ordered by UID.
struct Rank {
  bool assigned;
  int phase;
  bool ready;
  std::int64_t cost;
  std::int64_t crowd;  // negated
  std::int64_t ready_age;
  std::int64_t restarts;  // negated
  std::int64_t age;
  auto operator<=>(const Rank&) const = default;
};

}  // namespace

DeletionCandidate::DeletionCandidate(ObjectPtr object)
    : pod(std::move(object)),
      uid(pod->uid()),
      node((*pod)["spec"]["nodeName"].as_string()),
      ready_since(pod_ready_since(pod->root())),
      created(created_at(*pod)),
      cost(parse_integer(pod->annotations()[kDeletionCost].as_string()).value_or(0)),
      restart_count(restarts(pod->root())),
      phase(phase_rank((*pod)["status"]["phase"].as_string())),
      ready(api::is_ready(pod->root())) {}

std::vector<ObjectPtr> pods_to_delete(std::span<const DeletionCandidate* const> active,
                                      std::size_t count, const PodsPerNode& crowding,
                                      WallTime now) {
  std::vector<ObjectPtr> out;
  if (count >= active.size()) {
    for (const DeletionCandidate* pod : active) out.push_back(pod->pod);
    return out;
  }
  using Ranked = std::pair<Rank, const DeletionCandidate*>;
  std::vector<Ranked> ranked;
  ranked.reserve(active.size());
  for (const DeletionCandidate* pod : active) {
    const auto crowd = crowding.find(pod->node);
    const Rank rank{.assigned = !pod->node.empty(),
                    .phase = pod->phase,
                    .ready = pod->ready,
                    .cost = pod->cost,
                    .crowd = crowd == crowding.end() ? 0 : -crowd->second,
                    .ready_age = pod->ready ? age_bucket(pod->ready_since, now) : 0,
                    .restarts = -pod->restart_count,
                    .age = age_bucket(pod->created, now)};
    ranked.emplace_back(rank, pod);
  }
  const auto before = [](const Ranked& a, const Ranked& b) {
    return a.first != b.first ? a.first < b.first : a.second->uid < b.second->uid;
  };
  const auto end = ranked.begin() + static_cast<std::ptrdiff_t>(count);
  std::ranges::nth_element(ranked, end, before);
  std::sort(ranked.begin(), end, before);
  for (auto at = ranked.begin(); at != end; ++at) out.push_back(at->second->pod);
  return out;
}

bool ReplicaTally::has_same_inputs(const api::Object& set) const {
  const auto inputs = [](const Value& spec) {
    return std::tie(spec["minReadySeconds"], spec["template"]["metadata"]["labels"],
                    spec["template"]["spec"]["nodeName"]);
  };
  return inputs(set["spec"]) == inputs(owner()["spec"]);
}

ReplicaTally::Replica ReplicaTally::replica_of(const ObjectPtr& pod) const {
  const auto has_label = [&](const api::Member& m) {
    const Value* have = pod->labels().find(m.name);
    return have != nullptr && *have == m.value;
  };
  const Value& template_labels = owner()["spec"]["template"]["metadata"]["labels"];
  return {DeletionCandidate(pod), std::ranges::all_of(template_labels.members(), has_label),
          counts_as_unscheduled(owner().root(), *pod)};
}

void ReplicaTally::count(const Replica& replica, std::int64_t change) {
  totals_.replicas += change;
  if (replica.fully_labeled) totals_.fully_labeled += change;
  if (replica.ready) totals_.ready += change;
  if (replica.unscheduled) totals_.unscheduled += change;
  if (replica.ready_since) {
    add_count(ready_since_, *replica.ready_since, change);
    totals_.available += change;
  }
  if (!replica.node.empty()) add_count(per_node_, replica.node, change);
}

void ReplicaTally::set(const std::string& name, const ObjectPtr& pod) {
  if (const auto old = active_.extract(name)) count(old.mapped(), -1);
  set_member(terminating_, name,
             pod && pod_terminating(pod->root()) && is_controller_of(owner(), *pod));
  if (keeps(name, pod && pod_active(pod->root()) ? pod : nullptr)) {
    count(active_.emplace(name, replica_of(pod)).first->second, 1);
  }
}

ReplicaCounts ReplicaTally::counts(WallTime now) const {
  ReplicaCounts counts = totals_;
  counts.terminating = std::ssize(terminating_);
  const Duration min_ready = std::chrono::seconds(owner()["spec"]["minReadySeconds"].as_int());
  if (min_ready <= Duration{}) {
    counts.available = counts.ready;
    return counts;
  }
  // Timestamps have whole seconds, so this visits about minReadySeconds entries at most.
  for (auto at = ready_since_.rbegin(); at != ready_since_.rend(); ++at) {
    const Duration left = at->first + min_ready - now;
    if (left <= Duration{}) break;
    counts.available -= at->second;
    counts.next_available = left;
  }
  return counts;
}

// The order depends on the time and on other pods, so it cannot be kept between calls.
std::vector<ObjectPtr> ReplicaTally::pods_to_delete(std::size_t count, const PodsPerNode& crowding,
                                                    WallTime now) const {
  std::vector<const DeletionCandidate*> candidates;
  candidates.reserve(active_.size());
  for (const auto& [name, replica] : active_) candidates.push_back(&replica);
  return controllers::pods_to_delete(candidates, count, crowding, now);
}

Value replica_status(const Value& owner, const ReplicaCounts& counts, const ManageFailure& failure,
                     bool with_terminating, WallTime now) {
  Value status = owner["status"];
  status.set("replicas", counts.replicas);
  set_count(status, "fullyLabeledReplicas", counts.fully_labeled);
  set_count(status, "readyReplicas", counts.ready);
  set_count(status, "availableReplicas", counts.available);
  if (with_terminating) status.set("terminatingReplicas", counts.terminating);
  const std::int64_t generation = owner["metadata"]["generation"].as_int();
  if (generation > status["observedGeneration"].as_int()) {
    status.set("observedGeneration", generation);
  }
  if (failure.reason.empty()) {
    erase_condition(status, "ReplicaFailure");
  } else if (api::find_condition(status, "ReplicaFailure").is_null()) {
    set_condition(status,
                  make_condition("ReplicaFailure", "True", failure.reason, failure.message, now));
  }
  return status;
}

Value pod_from_template(const api::Object& owner, const Value& pod_template) {
  Value meta = Value::object({{"generateName", owner.name() + "-"}, {"namespace", owner.ns()}});
  for (const char* field : {"labels", "annotations", "finalizers"}) {
    const Value& v = pod_template["metadata"][field];
    if (!v.empty()) meta.set(field, v);
  }
  meta.member("ownerReferences").push_back(controller_reference(owner));
  return Value::object({{"apiVersion", "v1"},
                        {"kind", "Pod"},
                        {"metadata", std::move(meta)},
                        {"spec", pod_template["spec"]}});
}

}  // namespace skiff::controllers
