#include "apps/stateful_tally.hpp"

#include "apps/revisions.hpp"
#include "burst.hpp"

namespace skiff::controllers {
namespace {

void set_indexed(OrdinalsByRevision& index, corev1::Pod pod, std::int64_t ordinal, bool is_member) {
  const auto& revision = pod.labels()[kRevisionLabel];
  std::set<std::int64_t>& ordinals = index[revision];
  set_member(ordinals, ordinal, is_member);
  if (ordinals.empty()) index.erase(revision);
}

std::vector<std::int64_t> highest_ordinals(const OrdinalsByRevision& index, std::int64_t first,
                                           std::int64_t end, std::size_t count,
                                           const std::string* except_revision) {
  std::vector<std::int64_t> found;
  for (const auto& [revision, ordinals] : index) {
    if (except_revision != nullptr && revision == *except_revision) continue;
    auto at = std::make_reverse_iterator(ordinals.lower_bound(end));
    for (std::size_t left = count; left > 0 && at != ordinals.rend() && *at >= first; --left) {
      found.push_back(*at++);
    }
  }
  std::ranges::sort(found, std::greater());
  found.resize(std::min(found.size(), count));
  return found;
}

}  // namespace

StatefulTally::StatefulTally(Ptr<appsv1::StatefulSet> set, api::LabelSelector selector,
                             std::vector<PodPtr> pods, FindClaim find_claim)
    : OwnerTally(std::move(set), std::move(selector), std::move(pods)),
      find_claim_(std::move(find_claim)) {}

bool StatefulTally::has_same_inputs(appsv1::StatefulSet set) const {
  const auto inputs = [](appsv1::StatefulSetSpec spec) {
    return std::tuple(spec.volume_claim_templates(),
                      spec.persistent_volume_claim_retention_policy(),
                      std::string_view(spec.template_().spec().node_name()));
  };
  return inputs(set.spec()) == inputs(owner().spec());
}

void StatefulTally::set(const std::string& name, const PodPtr& pod) {
  // A member must have a matching name as well as matching labels.
  const std::optional<std::int64_t> ordinal = ordinal_of(owner().name(), name);
  const bool is_member = classify(name, pod, ordinal.has_value());
  if (!ordinal) return;
  if (const auto old = members_.extract(*ordinal)) count(*ordinal, old.mapped(), -1);
  to_repair_.erase(*ordinal);
  misowned_if_kept_.erase(*ordinal);
  misowned_if_removed_.erase(*ordinal);
  if (!is_member) return;
  Member member{pod, std::nullopt, pod->deleting()};
  if (pod->status().phase() == "Running" && api::is_ready(*pod)) {
    member.ready_since = pod_ready_since(*pod).value_or(WallTime::max());
  }
  count(*ordinal, members_.emplace(*ordinal, std::move(member)).first->second, 1);
  const ReplicaRules rules(owner(), find_claim_);
  if (!rules.repair(*pod, *ordinal).empty()) to_repair_.insert(*ordinal);
  if (rules.has_misowned_claim(*pod, *ordinal, false)) misowned_if_kept_.insert(*ordinal);
  if (rules.has_misowned_claim(*pod, *ordinal, true)) misowned_if_removed_.insert(*ordinal);
}

void StatefulTally::count(std::int64_t ordinal, const Member& member, std::int64_t change) {
  counts_.pods += change;
  if (counts_as_unscheduled(owner().spec().template_(), *member.pod)) counts_.unscheduled += change;
  set_member(present_, ordinal, change > 0);
  if (member.ready_since) {
    counts_.ready += change;
    set_member(ready_since_, std::pair(*member.ready_since, ordinal), change > 0);
    if (*member.ready_since <= cutoff_) count_available(ordinal, member, change);
  }
  const auto& revision = member.pod->labels()[kRevisionLabel];
  add_count(revisions_, revision, change);
  if (member.terminating) return;
  set_indexed(live_by_revision_, *member.pod, ordinal, change > 0);
  set_indexed(unavailable_by_revision_, *member.pod, ordinal,
              change > 0 && !available_.contains(ordinal));
}

void StatefulTally::count_available(std::int64_t ordinal, const Member& member,
                                    std::int64_t change) {
  counts_.available += change;
  if (member.terminating) return;
  set_member(available_, ordinal, change > 0);
  set_indexed(unavailable_by_revision_, *member.pod, ordinal, change < 0);
}

// The cutoff moves back if the clock is set back, or if minReadySeconds grows.
std::optional<Duration> StatefulTally::update_availability(std::chrono::seconds min_ready,
                                                           WallTime now) {
  const auto after = [this](WallTime time) {
    return ready_since_.upper_bound({time, std::numeric_limits<std::int64_t>::max()});
  };
  const WallTime cutoff = min_ready > Duration{} ? now - min_ready : WallTime::max();
  const auto end = after(std::max(cutoff, cutoff_));
  for (auto at = after(std::min(cutoff, cutoff_)); at != end; ++at) {
    count_available(at->second, members_.at(at->second), cutoff > cutoff_ ? 1 : -1);
  }
  cutoff_ = cutoff;
  const auto next = after(cutoff);
  if (next == ready_since_.end() || next->first == WallTime::max()) return std::nullopt;
  return next->first - cutoff;
}

std::int64_t StatefulTally::count_at_revision(const std::string& revision) const {
  const auto live = live_by_revision_.find(revision);
  return live == live_by_revision_.end() ? 0 : std::ssize(live->second);
}

std::vector<std::int64_t> StatefulTally::highest(std::int64_t first, std::int64_t end,
                                                 std::size_t count,
                                                 const std::string* except_revision) const {
  return highest_ordinals(live_by_revision_, first, end, count, except_revision);
}

std::vector<std::int64_t> StatefulTally::highest_unavailable(
    std::int64_t first, std::int64_t end, std::size_t count,
    const std::string* except_revision) const {
  return highest_ordinals(unavailable_by_revision_, first, end, count, except_revision);
}

}  // namespace skiff::controllers
