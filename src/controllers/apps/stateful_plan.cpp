// Plans a StatefulSet's pod and PVC changes and status.
#include <map>
#include <set>
#include "apps/replica_set.hpp"
#include "apps/revisions.hpp"
#include "apps/stateful_set.hpp"
#include "burst.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/base/budget.hpp"
#include "skiff/base/text.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kPodIndexLabel = "apps.kubernetes.io/pod-index";
constexpr std::int64_t kStatefulSetBurst = 500;  // pods created by one plan

std::string pod_name(const api::Object& set, std::int64_t ordinal) {
  return set.name() + "-" + std::to_string(ordinal);
}

std::string claim_name(const api::Object& set, const Value& claim_template, std::int64_t ordinal) {
  return claim_template["metadata"]["name"].as_string() + "-" + pod_name(set, ordinal);
}

Value new_claim(const api::Object& set, const Value& claim_template, std::int64_t ordinal) {
  Value claim = claim_template;
  claim.set("apiVersion", "v1");
  claim.set("kind", "PersistentVolumeClaim");
  claim.erase("status");
  Value& meta = claim.member("metadata");
  meta.set("name", claim_name(set, claim_template, ordinal));
  meta.set("namespace", set.ns());
  for (const api::Member& m : set["spec"]["selector"]["matchLabels"].members()) {
    meta.member("labels").set(m.name, m.value);
  }
  return claim;
}

const std::string& revision_of_pod(const api::Object& pod) {
  return pod.labels()[kRevisionLabel].as_string();
}

bool running_and_ready(const Value& pod) {
  return pod["status"]["phase"].as_string() == "Running" && api::is_ready(pod);
}

// The retention policy determines a PVC's owner: the StatefulSet for whenDeleted=Delete, a
// scaled-down pod for whenScaled=Delete, otherwise none.
class ClaimOwners {
 public:
  explicit ClaimOwners(const api::Object& set) : set_(set) {
    const Value& policy = set["spec"]["persistentVolumeClaimRetentionPolicy"];
    when_scaled_ = policy["whenScaled"].as_string() == "Delete";
    when_deleted_ = policy["whenDeleted"].as_string() == "Delete";
  }

  bool when_scaled() const { return when_scaled_; }

  void own_new(Value& claim) const {
    if (!when_deleted_) return;
    claim.member("metadata").member("ownerReferences").push_back(controller_reference(set_));
  }

  // Left by a pod of this name that is gone: the garbage collector is about to delete the claim.
  bool stale(const api::Object& claim, const std::string& pod) const {
    if (!when_scaled_) return false;
    return std::ranges::any_of(claim.metadata()["ownerReferences"].items(),
                               [&](const Value& o) { return is(o, "v1", "Pod", pod); });
  }

  // Returns the PVC with corrected owners, or nullopt if they are correct or it belongs to another
  // controller.
  std::optional<Value> corrected(const api::Object& claim, const api::Object& pod,
                                 bool scaled_down) const {
    std::vector<Value> others;
    std::vector<Value> ours;
    bool controlled = false;
    for (const Value& o : claim.metadata()["ownerReferences"].items()) {
      const bool of_set = is(o, "apps/v1", "StatefulSet", set_.name());
      const bool of_pod = is(o, "v1", "Pod", pod.name());
      if ((of_set && o["uid"].as_string() != set_.uid()) ||
          (of_pod && o["uid"].as_string() != pod.uid())) {
        return std::nullopt;  // left by a namesake: the garbage collector's business
      }
      if (!of_set && !of_pod) controlled = controlled || o["controller"].as_bool();
      (of_set || of_pod ? ours : others).push_back(o);
    }
    std::vector<Value> desired;
    const bool to_pod = when_scaled_ && scaled_down;
    if (!controlled && when_deleted_ && !to_pod) desired.push_back(controller_reference(set_));
    if (!controlled && to_pod) desired.push_back(controller_reference(pod));
    if (ours == desired) return std::nullopt;
    others.insert(others.end(), desired.begin(), desired.end());
    Value next = claim.root();
    next.member("metadata").set("ownerReferences", Value::array(std::move(others)));
    return next;
  }

 private:
  static bool is(const Value& owner, std::string_view version, std::string_view kind,
                 std::string_view name) {
    return owner["kind"].as_string() == kind && owner["name"].as_string() == name &&
           owner["apiVersion"].as_string() == version;
  }

  const api::Object& set_;
  bool when_scaled_ = false;
  bool when_deleted_ = false;
};

// Plans one sync of a StatefulSet. A step that returns Next::stop defers the later steps.
class StatefulPlanner {
 public:
  StatefulPlanner(const StatefulView& view, WallTime now)
      : view_(view),
        set_(*view.set),
        spec_(set_["spec"]),
        owners_(set_),
        now_(now),
        min_ready_(std::chrono::seconds(spec_["minReadySeconds"].as_int())),
        start_(spec_["ordinals"]["start"].as_int()),
        ordered_(spec_["podManagementPolicy"].as_string() != "Parallel"),
        max_new_pods_(std::min(kStatefulSetBurst, unscheduled_headroom(set_.root(), view.pods))) {
    for (const ObjectPtr& pod : view.pods) {
      const std::optional<std::int64_t> ordinal = ordinal_of(set_.name(), pod->name());
      if (!ordinal) continue;
      if (in_range(*ordinal)) {
        replicas_[*ordinal] = pod;
      } else {
        condemned_.emplace_back(*ordinal, pod);
      }
    }
    std::ranges::sort(condemned_, [](const auto& a, const auto& b) { return a.first > b.first; });
  }

  StatefulPlan run() {
    if (!set_.deleting() && ensure_replicas() == Next::proceed &&
        remove_condemned() == Next::proceed) {
      update();
    }
    write_status();
    if (full() && max_new_pods_ > 0) plan_.requeue_after = Duration{};
    return std::move(plan_);
  }

 private:
  enum class Next : std::uint8_t { proceed, stop };

  std::int64_t wanted() const { return spec_["replicas"].as_int(1); }
  bool in_range(std::int64_t ordinal) const {
    return ordinal >= start_ && ordinal < start_ + wanted();
  }
  bool available(const ObjectPtr& pod) const {
    return pod && !pod->deleting() && running_and_ready(pod->root()) &&
           pod_available(pod->root(), min_ready_, now_);
  }
  std::int64_t partition() const {
    return spec_["updateStrategy"]["rollingUpdate"]["partition"].as_int();
  }

  bool full() const { return memory_.exceeded() || std::ssize(plan_.new_pods) >= max_new_pods_; }

  Next ensure_replicas();
  Next keep(ObjectPtr& pod, std::int64_t ordinal);
  bool waits_for_deleted_claim(const api::Object& pod, std::int64_t ordinal) const;
  void make(std::int64_t ordinal);
  bool add_missing_claims(std::int64_t ordinal);
  void correct_claims(const api::Object& pod, std::int64_t ordinal);
  void correct_labels(const api::Object& pod, std::int64_t ordinal);
  Next remove_condemned();
  void update();
  void update_within(std::int64_t unavailable_allowed);
  void write_status();

  const StatefulView& view_;
  const api::Object& set_;
  const Value& spec_;
  ClaimOwners owners_;
  WallTime now_;
  Duration min_ready_;
  std::int64_t start_;
  bool ordered_;
  std::int64_t max_new_pods_;
  Budget memory_{kBurstBytes};
  std::map<std::int64_t, ObjectPtr> replicas_;  // existing pods by ordinal; null: terminal
  std::vector<std::pair<std::int64_t, ObjectPtr>> condemned_;  // highest ordinal first
  StatefulPlan plan_;
};

StatefulPlanner::Next StatefulPlanner::ensure_replicas() {
  std::int64_t next = start_;
  const auto make_below = [&](std::int64_t end) {
    for (; next < end; ++next) {
      if (!full()) make(next);
      if (ordered_) return Next::stop;
      if (full()) break;
    }
    return Next::proceed;
  };
  for (auto& [ordinal, pod] : replicas_) {
    if (make_below(ordinal) == Next::stop) return Next::stop;
    if (keep(pod, ordinal) == Next::stop && ordered_) return Next::stop;
    next = ordinal + 1;
  }
  return make_below(start_ + wanted());
}

// `stop`: this replica is not what it should be yet, and in an ordered set the others wait for it.
StatefulPlanner::Next StatefulPlanner::keep(ObjectPtr& pod, std::int64_t ordinal) {
  if (api::is_pod_terminal(pod->root()) || waits_for_deleted_claim(*pod, ordinal)) {
    if (!pod->deleting()) plan_.removed_pods.push_back(std::move(pod));
    pod = nullptr;
    return Next::stop;
  }
  if ((*pod)["status"]["phase"].as_string() == "Pending") add_missing_claims(ordinal);
  if (ordered_ && !available(pod)) return Next::stop;
  correct_claims(*pod, ordinal);
  correct_labels(*pod, ordinal);
  return Next::proceed;
}

// With stale caches, a pod can be created and scheduled after the deletion of its PVC began. The
// kubelet never starts that pod, and PVC protection keeps the PVC for it.
bool StatefulPlanner::waits_for_deleted_claim(const api::Object& pod, std::int64_t ordinal) const {
  if (pod["status"]["phase"].as_string() != "Pending") return false;
  return std::ranges::any_of(spec_["volumeClaimTemplates"].items(), [&](const Value& from) {
    const ObjectPtr claim = view_.claim(claim_name(set_, from, ordinal));
    return claim && claim->deleting() &&
           (*claim)["metadata"]["deletionTimestamp"].as_string() <=
               pod["metadata"]["creationTimestamp"].as_string();
  });
}

// Waits while one of the pod's PVCs is terminating.
void StatefulPlanner::make(std::int64_t ordinal) {
  for (const Value& claim_template : spec_["volumeClaimTemplates"].items()) {
    const ObjectPtr claim = view_.claim(claim_name(set_, claim_template, ordinal));
    if (claim && (claim->deleting() || owners_.stale(*claim, pod_name(set_, ordinal)))) {
      return;
    }
  }
  if (!add_missing_claims(ordinal)) return;
  const bool old = ordinal < start_ + partition();
  plan_.new_pods.push_back(stateful_pod(set_, old ? view_.current : view_.update, ordinal));
  memory_.spend(plan_.new_pods.back().footprint());
}

// False if some claims are left for the next plan.
bool StatefulPlanner::add_missing_claims(std::int64_t ordinal) {
  for (const Value& claim_template : spec_["volumeClaimTemplates"].items()) {
    if (view_.claim(claim_name(set_, claim_template, ordinal))) continue;
    if (memory_.exceeded()) return false;
    Value claim = new_claim(set_, claim_template, ordinal);
    owners_.own_new(claim);
    memory_.spend(claim.footprint());
    plan_.new_claims.push_back(std::move(claim));
  }
  return true;
}

void StatefulPlanner::correct_claims(const api::Object& pod, std::int64_t ordinal) {
  for (const Value& claim_template : spec_["volumeClaimTemplates"].items()) {
    const ObjectPtr claim = view_.claim(claim_name(set_, claim_template, ordinal));
    if (!claim) continue;
    std::optional<Value> next = owners_.corrected(*claim, pod, !in_range(ordinal));
    if (next) plan_.changed_claims.push_back(std::move(*next));
  }
}

void StatefulPlanner::correct_labels(const api::Object& pod, std::int64_t ordinal) {
  if (pod.labels()[kPodNameLabel].as_string() == pod.name()) return;
  Value next = pod.root();
  Value& labels = next.member("metadata").member("labels");
  labels.set(kPodNameLabel, pod.name());
  labels.set(kPodIndexLabel, std::to_string(ordinal));
  plan_.changed_pods.push_back(std::move(next));
}

// Removes pods beyond the replicas: the highest first and one at a time in an ordered set, where
// a sick one waits while there is a sick one below it. A finished pod will never be well again: it
// does not wait.
StatefulPlanner::Next StatefulPlanner::remove_condemned() {
  for (const auto& [ordinal, pod] : condemned_) correct_claims(*pod, ordinal);
  if (!ordered_) {
    for (const auto& [ordinal, pod] : condemned_) {
      if (!pod->deleting()) plan_.removed_pods.push_back(pod);
    }
    return Next::proceed;
  }
  if (condemned_.empty()) return Next::proceed;
  const ObjectPtr& last = condemned_.front().second;
  if (last->deleting()) return Next::stop;
  const auto sick = std::ranges::find_if(condemned_.rbegin(), condemned_.rend(),
                                         [&](const auto& c) { return !available(c.second); });
  if (available(last) || api::is_pod_terminal(last->root()) || sick->second == last) {
    plan_.removed_pods.push_back(last);
  }
  return Next::stop;
}

// A rolling update: the highest ordinal first.
void StatefulPlanner::update() {
  const Value& strategy = spec_["updateStrategy"];
  if (strategy["type"].as_string() == "OnDelete") return;
  const Value& limit = strategy["rollingUpdate"]["maxUnavailable"];
  if (!limit.is_null()) {
    return update_within(std::max<std::int64_t>(1, int_or_percent(limit, wanted(), false, 1)));
  }
  for (std::int64_t i = wanted() - 1; i >= partition(); --i) {
    const auto found = replicas_.find(start_ + i);
    if (found == replicas_.end()) return;
    const ObjectPtr& pod = found->second;
    if (pod && !pod->deleting() && revision_of_pod(*pod) != view_.update.name) {
      plan_.removed_pods.push_back(pod);
      return;
    }
    if (!available(pod)) return;
  }
}

void StatefulPlanner::update_within(std::int64_t unavailable_allowed) {
  const std::int64_t unavailable = wanted() - std::ranges::count_if(replicas_, [&](const auto& r) {
                                     return available(r.second);
                                   });
  std::int64_t left = unavailable_allowed - unavailable;
  for (auto it = replicas_.rbegin(); it != replicas_.rend() && left > 0; ++it) {
    const auto& [ordinal, pod] = *it;
    if (ordinal < start_ + partition()) break;
    if (!pod || pod->deleting() || revision_of_pod(*pod) == view_.update.name) continue;
    plan_.removed_pods.push_back(pod);
    --left;
  }
}

void StatefulPlanner::write_status() {
  std::int64_t ready = 0;
  std::int64_t now_available = 0;
  std::int64_t current = 0;
  std::int64_t updated = 0;
  for (const ObjectPtr& pod : view_.pods) {
    if (running_and_ready(pod->root())) {
      ++ready;
      if (pod_available(pod->root(), min_ready_, now_, &plan_.requeue_after)) ++now_available;
    }
    if (pod->deleting()) continue;
    if (revision_of_pod(*pod) == view_.current.name) ++current;
    if (revision_of_pod(*pod) == view_.update.name) ++updated;
  }
  const std::int64_t all = std::ssize(view_.pods);
  const bool rolling = spec_["updateStrategy"]["type"].as_string() != "OnDelete";
  const bool done = rolling && updated == wanted() && ready == wanted() && all == wanted();
  Value status = set_["status"];
  set_count(status, "observedGeneration", set_.generation());
  status.set("replicas", all);
  set_count(status, "readyReplicas", ready);
  set_count(status, "currentReplicas", done ? updated : current);
  set_count(status, "updatedReplicas", updated);
  status.set("currentRevision", done ? view_.update.name : view_.current.name);
  status.set("updateRevision", view_.update.name);
  status.set("collisionCount", view_.collisions);
  status.set("availableReplicas", now_available);
  plan_.status = std::move(status);
}

}  // namespace

StatefulPlan plan_stateful_set(const StatefulView& view, WallTime now) {
  return StatefulPlanner(view, now).run();
}

std::optional<std::int64_t> ordinal_of(std::string_view set, std::string_view pod) {
  if (pod.size() < set.size() + 2 || !pod.starts_with(set) || pod[set.size()] != '-') {
    return std::nullopt;
  }
  const std::string_view digits = pod.substr(set.size() + 1);
  if (digits.front() == '-') return std::nullopt;
  return parse_integer(digits);
}

Value stateful_pod(const api::Object& set, const TemplateRevision& revision, std::int64_t ordinal) {
  Value pod = pod_from_template(set, revision.pod_template);
  const std::string name = pod_name(set, ordinal);
  Value& meta = pod.member("metadata");
  meta.set("name", name);
  Value& labels = meta.member("labels");
  labels.set(kRevisionLabel, revision.name);
  labels.set(kPodNameLabel, name);
  labels.set(kPodIndexLabel, std::to_string(ordinal));
  Value& spec = pod.member("spec");
  spec.set("hostname", name);
  const std::string& service = set["spec"]["serviceName"].as_string();
  if (!service.empty()) spec.set("subdomain", service);
  const Value& claims = set["spec"]["volumeClaimTemplates"];
  if (claims.empty()) return pod;
  Value volumes = Value::array();
  std::set<std::string> claimed;
  for (const Value& claim : claims.items()) {
    claimed.insert(api::corev1::PersistentVolumeClaim(claim).metadata().name());
    Value source = Value::object({{"claimName", claim_name(set, claim, ordinal)}});
    volumes.push_back(Value::object(
        {{"name", claim["metadata"]["name"]}, {"persistentVolumeClaim", std::move(source)}}));
  }
  // A claim takes the place of the template's volume of the same name.
  for (const Value& volume : spec["volumes"].items()) {
    if (!claimed.contains(api::corev1::Volume(volume).name())) volumes.push_back(volume);
  }
  spec.set("volumes", std::move(volumes));
  return pod;
}

}  // namespace skiff::controllers
