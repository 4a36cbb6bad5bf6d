#include "apps/deployment_plan.hpp"

#include <cmath>
#include <limits>
#include <map>

#include "skiff/api/equivalence.hpp"
#include "skiff/api/sharing.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {
namespace {

constexpr std::int64_t kUnlimited = std::numeric_limits<std::int32_t>::max();
constexpr std::size_t kMaxHistoryLength = 2000;

// Returns the template's metadata without the hash label and empty fields.
Document<metav1::ObjectMeta> comparable_metadata(corev1::PodTemplateSpec pod_template) {
  Document metadata(pod_template.metadata());
  const auto edit = metadata.edit();
  edit.labels().erase(kHashLabel);
  if (metadata->labels().empty()) edit.clear_labels();
  if (metadata->annotations().empty()) edit.clear_annotations();
  edit.clear_creation_timestamp();
  return metadata;
}

std::optional<std::int64_t> int_annotation(const ReplicaSetInfo& set, const char* name) {
  const std::optional<std::int64_t> count = parse_integer(set.object->annotations()[name]);
  return count && *count >= 0 && *count <= kUnlimited ? count : std::nullopt;
}

// The only ReplicaSet with replicas, or the latest if none has any. Nullopt if several have.
std::optional<std::size_t> active_or_latest(const Rollout& r) {
  std::vector<std::size_t> active;
  for (std::size_t i = 0; i < r.sets.size(); ++i) {
    if (r.sets[i].replicas > 0) active.push_back(i);
  }
  if (active.size() == 1) return active.front();
  if (!active.empty() || r.sets.empty()) return std::nullopt;
  return r.new_set ? *r.new_set : r.sets.size() - 1;
}

// Whether the new ReplicaSet has all desired replicas, and all of them are available.
bool is_saturated(const Rollout& r) {
  if (!r.new_set) return false;
  const ReplicaSetInfo& set = r.sets[*r.new_set];
  return int_annotation(set, kDesiredReplicas) == r.desired_replicas() &&
         set.replicas == r.desired_replicas() && set.available == r.desired_replicas();
}

// This ReplicaSet's share of `to_add`, which may be negative. `added` has gone to other ones.
std::int64_t proportion(const Rollout& r, const ReplicaSetInfo& set, std::int64_t to_add,
                        std::int64_t added) {
  if (set.replicas == 0 || to_add == 0 || to_add == added) return 0;
  std::int64_t fraction = -set.replicas;
  if (r.desired_replicas() > 0) {
    std::int64_t before = int_annotation(set, kMaxReplicas).value_or(0);
    if (before == 0) before = r.deployment->status().replicas();
    if (before == 0) return 0;
    const double size = static_cast<double>(set.replicas * (r.desired_replicas() + r.max_surge())) /
                        static_cast<double>(before);
    fraction = std::llround(size) - set.replicas;
  }
  const std::int64_t allowed = to_add - added;
  return to_add > 0 ? std::min(fraction, allowed) : std::max(fraction, allowed);
}

// The annotations that are not copied from a Deployment to its ReplicaSet.
bool skips_copying(std::string_view name) {
  static constexpr std::string_view kSkipped[] = {
      "kubectl.kubernetes.io/last-applied-configuration",
      kRevision,
      kRevisionHistory,
      kDesiredReplicas,
      kMaxReplicas,
      kRollbackTo,
  };
  return std::ranges::find(kSkipped, name) != std::end(kSkipped);
}

// Appends to the comma-separated history, dropping the oldest entries beyond its length limit.
std::string extend_history(std::string history, const std::string& revision) {
  if (history.empty()) return revision;
  history += "," + revision;
  while (history.size() > kMaxHistoryLength) {
    const auto comma = history.find(',');
    if (comma == std::string::npos) break;
    history.erase(0, comma + 1);
  }
  return history;
}

}  // namespace

ReplicaSetInfo::ReplicaSetInfo(ReplicaSetPtr rs) : object(std::move(rs)) {
  const appsv1::ReplicaSetStatus status = object->status();
  replicas = replicas_or_default(object->spec());
  current = status.replicas();
  available = status.available_replicas();
}

bool same_template(corev1::PodTemplateSpec a, corev1::PodTemplateSpec b) {
  return a.spec() == b.spec() && comparable_metadata(a) == comparable_metadata(b);
}

Document<appsv1::Deployment> sharing_spec(appsv1::Deployment source) {
  std::vector<api::Member> members;
  for (const auto& [name, value] : source.json().members())
    members.push_back({name, &value == &source.spec().json() ? api::share(value) : Value(value)});
  return Document<appsv1::Deployment>(Value::object(std::move(members)));
}

Rollout::Rollout(appsv1::Deployment source, std::vector<ReplicaSetPtr> replica_sets)
    : deployment(sharing_spec(source)) {
  std::ranges::sort(replica_sets, {}, [](const ReplicaSetPtr& set) {
    return std::pair(created_at(*set), std::string_view(set->name()));
  });
  // A comparison costs as much as the larger template. Equivalent ones differ only in empty fields
  // and in the spelling of quantities, so a much smaller one needs none.
  constexpr std::size_t kSmallBytes = 8U << 10U, kMaxRatio = 4;
  const std::size_t bytes = source.spec().template_().json().footprint();
  const auto is_comparable = [&](corev1::PodTemplateSpec existing) {
    return bytes <= kSmallBytes || bytes <= kMaxRatio * existing.json().footprint();
  };
  for (ReplicaSetPtr& rs : replica_sets) {
    const corev1::PodTemplateSpec existing = rs->spec().template_();
    if (!new_set && is_comparable(existing) &&
        same_template(existing, deployment->spec().template_()))
      new_set = sets.size();
    sets.emplace_back(std::move(rs));
  }
  // Writing 1Gi as 1073741824 starts no rollout. This comparison needs a copy, so it comes second.
  for (std::size_t i = 0; i < sets.size() && !new_set; ++i) {
    const corev1::PodTemplateSpec existing = sets[i].object->spec().template_();
    if (!is_comparable(existing)) continue;
    Value aligned = source.spec().template_().json();
    api::align_equivalent(*api::find_type("io.k8s.api.core.v1.PodTemplateSpec"), aligned,
                          existing.json(), api::Equivalence::semantic);
    if (same_template(existing, corev1::PodTemplateSpec(aligned))) new_set = i;
  }
}

bool Rollout::rolling() const {
  return deployment->spec().strategy().type() != appsv1::DeploymentStrategyType::kRecreate;
}

std::int64_t Rollout::total_replicas() const {
  std::int64_t sum = 0;
  for (const ReplicaSetInfo& set : sets) sum += set.replicas;
  return sum;
}

std::int64_t Rollout::max_surge() const {
  if (!rolling()) return 0;
  return int_or_percent(deployment->spec().strategy().rolling_update().max_surge(),
                        desired_replicas(), true, 0);
}

std::int64_t Rollout::max_unavailable() const {
  if (!rolling() || desired_replicas() == 0) return 0;
  const Value& limit = deployment->spec().strategy().rolling_update().max_unavailable();
  std::int64_t n = int_or_percent(limit, desired_replicas(), false, 0);
  // If both round to zero, the rollout could never progress.
  if (n == 0 && max_surge() == 0) n = 1;
  return std::min(n, desired_replicas());
}

bool Rollout::has_deadline() const {
  const appsv1::DeploymentSpec spec = deployment->spec();
  return spec.has_progress_deadline_seconds() && spec.progress_deadline_seconds() != kUnlimited;
}

Duration Rollout::deadline() const {
  return std::chrono::seconds(deployment->spec().progress_deadline_seconds());
}

std::int64_t new_set_size(const Rollout& r, std::int64_t current) {
  if (!r.rolling()) return r.desired_replicas();
  const std::int64_t headroom = r.desired_replicas() + r.max_surge() - r.total_replicas();
  if (headroom <= 0) return current;
  return current + std::min(headroom, r.desired_replicas() - current);
}

bool is_scaling_event(const Rollout& r) {
  return std::ranges::any_of(r.sets, [&](const ReplicaSetInfo& set) {
    const auto desired = int_annotation(set, kDesiredReplicas);
    return set.replicas > 0 && desired && *desired != r.desired_replicas();
  });
}

std::vector<Scale> plan_proportional(const Rollout& r) {
  if (const auto only = active_or_latest(r)) {
    // Its annotations may record another size. Until they are updated, each reconcile would see a
    // scaling event and do nothing else.
    if (r.sets[*only].replicas == r.desired_replicas() && !is_scaling_event(r)) return {};
    return {{*only, r.desired_replicas()}};
  }
  if (is_saturated(r)) return plan_recreate_down(r);
  std::vector<Scale> out;
  if (!r.rolling()) return out;
  const std::int64_t allowed = r.desired_replicas() > 0 ? r.desired_replicas() + r.max_surge() : 0;
  const std::int64_t to_add = allowed - r.total_replicas();
  for (std::size_t i = 0; i < r.sets.size(); ++i) {
    if (r.sets[i].replicas > 0) out.push_back({i, r.sets[i].replicas});
  }
  // Largest first; among equals, growth favours the newer set and shrinking takes from the older
  // one.
  std::ranges::stable_sort(out, [&](const Scale& a, const Scale& b) {
    if (a.to != b.to) return a.to > b.to;
    return to_add > 0 ? a.set > b.set : a.set < b.set;
  });
  std::int64_t added = 0;
  for (Scale& scale : out) {
    const std::int64_t share = proportion(r, r.sets[scale.set], to_add, added);
    scale.to += share;
    added += share;
  }
  // Add the rounding remainder to the largest ReplicaSet.
  if (!out.empty() && to_add != 0) {
    out.front().to = std::max<std::int64_t>(0, out.front().to + to_add - added);
  }
  return out;
}

std::vector<Scale> plan_rolling(const Rollout& r) {
  if (!r.new_set) return {};
  const ReplicaSetInfo& new_set = r.sets[*r.new_set];
  const std::int64_t size = std::min(new_set_size(r, new_set.replicas), r.desired_replicas());
  if (size != new_set.replicas) return {{*r.new_set, size}};
  // Scale old ReplicaSets down to minimum availability, removing unhealthy pods first.
  const std::int64_t minimum = r.desired_replicas() - r.max_unavailable();
  std::int64_t left = r.total_replicas() - minimum - (new_set.replicas - new_set.available);
  if (left <= 0) return {};
  std::vector<Scale> out;
  const auto shrink = [&](Scale& set, std::int64_t most) {
    const std::int64_t count = std::min(most, left);
    if (count <= 0) return;
    set.to -= count;
    left -= count;
    out.push_back(set);
  };
  std::vector<Scale> old;
  std::int64_t available = new_set.available;
  for (std::size_t i = 0; i < r.sets.size(); ++i) {
    const ReplicaSetInfo& set = r.sets[i];
    if (r.is_new(i) || set.replicas == 0) continue;
    if (set.available > set.replicas) return out;  // its status still counts surplus pods
    available += set.available;
    old.push_back({i, set.replicas});
    shrink(old.back(), set.replicas - set.available);
  }
  left = available - minimum;
  for (Scale& set : old) shrink(set, set.to);
  return out;
}

std::vector<Scale> plan_recreate_down(const Rollout& r) {
  std::vector<Scale> out;
  for (std::size_t i = 0; i < r.sets.size(); ++i) {
    if (!r.is_new(i) && r.sets[i].replicas > 0) out.push_back({i, 0});
  }
  return out;
}

std::int64_t replica_set_revision(appsv1::ReplicaSet set) {
  return parse_integer(set.annotations()[kRevision]).value_or(0);
}

Document<api::MapView<std::string>> new_set_annotations(const Rollout& r,
                                                        api::MapView<std::string> current,
                                                        std::int64_t revision, bool exists) {
  Value out = current.json();
  for (const auto [key, value] : r.deployment->annotations()) {
    if (!skips_copying(key)) out.set(key, value);
  }
  const std::string old = api::MapView<std::string>(out)[kRevision];
  if (parse_integer(old).value_or(0) < revision) {
    out.set(kRevision, fmt::to_string(revision));
    if (!old.empty()) {
      out.set(kRevisionHistory, extend_history(current[kRevisionHistory], old));
    }
  }
  if (!exists) {
    out.set(kDesiredReplicas, fmt::to_string(r.desired_replicas()));
    out.set(kMaxReplicas, fmt::to_string(r.desired_replicas() + r.max_surge()));
  }
  return Document<api::MapView<std::string>>(std::move(out));
}

WorkloadEvent plan_rollback(const Rollout& r, std::int64_t revision,
                            Editor<appsv1::Deployment> next) {
  constexpr const char* kNotFound = "DeploymentRollbackRevisionNotFound";
  next.metadata().annotations().erase(kRollbackTo);
  std::map<std::int64_t, ReplicaSetPtr> sets;
  for (const auto& set : r.sets) sets.emplace(replica_set_revision(*set.object), set.object);
  if (revision == 0 && sets.size() > 1) revision = std::next(sets.rbegin())->first;
  if (revision == 0) return {"Warning", kNotFound, "Unable to find last revision."};
  if (!sets.contains(revision))
    return {"Warning", kNotFound, "Unable to find the revision to rollback to."};
  const appsv1::ReplicaSet target = *sets.at(revision);
  const std::string name = fmt::format("deployment \"{}\"", r.deployment->name());
  if (same_template(target.spec().template_(), r.deployment->spec().template_())) {
    return {"Warning", "DeploymentRollbackTemplateUnchanged",
            "The rollback revision contains the same template as current " + name};
  }
  next.spec().set_template(target.spec().template_());
  next.spec().template_().metadata().labels().erase(kHashLabel);
  for (const auto [key, value] : r.deployment->annotations()) {
    if (!skips_copying(key)) next.metadata().annotations().erase(key);
  }
  for (const auto [key, value] : target.annotations()) {
    if (!skips_copying(key)) next.metadata().annotations().set(key, value);
  }
  return {"Normal", "DeploymentRollback",
          fmt::format("Rolled back {} to revision {}", name, revision)};
}

std::vector<ReplicaSetPtr> plan_cleanup(const Rollout& r) {
  const appsv1::DeploymentSpec spec = r.deployment->spec();
  if (!spec.has_revision_history_limit() || spec.revision_history_limit() == kUnlimited) return {};
  std::vector<const ReplicaSetInfo*> old;
  for (std::size_t i = 0; i < r.sets.size(); ++i) {
    if (!r.is_new(i) && !r.sets[i].object->deleting()) old.push_back(&r.sets[i]);
  }
  const auto excess = static_cast<std::int64_t>(old.size()) - spec.revision_history_limit();
  std::ranges::stable_sort(
      old, {}, [](const ReplicaSetInfo* s) { return replica_set_revision(*s->object); });
  std::vector<ReplicaSetPtr> out;
  for (std::int64_t i = 0; i < excess; ++i) {
    const ReplicaSetInfo& set = *old[static_cast<std::size_t>(i)];
    const std::int64_t observed = set.object->status().observed_generation();
    if (set.current != 0 || set.replicas != 0 || set.object->generation() > observed) continue;
    out.push_back(set.object);
  }
  return out;
}

}  // namespace skiff::controllers
