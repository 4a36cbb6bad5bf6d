// The HorizontalPodAutoscaler (HPA) controller: periodically scales workloads based on metrics.
#include <set>

#include "autoscaling/hpa_replica_calculator.hpp"
#include "pod_index.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {
namespace {

const Ref kAutoscalers{"autoscaling", "v2", "horizontalpodautoscalers", "", "", ""};
constexpr std::chrono::hours kMaxPolicy{1};  // validation allows no longer window
constexpr int kWriteAttempts = 5;

// Tracks the pods that each HPA selects, because overlapping HPAs would never converge.
class Claims {
 public:
  // Replaces the pods of `who`, and returns all HPAs that select any of them, including `who`.
  std::set<NamespacedName> claim(const NamespacedName& who, const std::vector<ObjectPtr>& pods) {
    release(who);
    std::set<NamespacedName> all;
    std::vector<std::string>& mine = pods_[who];
    for (const ObjectPtr& pod : pods) {
      std::set<NamespacedName>& owners = owners_[pod->uid()];
      owners.insert(who);
      all.insert(owners.begin(), owners.end());
      mine.push_back(pod->uid());
    }
    return all;
  }
  void release(const NamespacedName& who) {
    const auto mine = pods_.find(who);
    if (mine == pods_.end()) return;
    for (const std::string& pod : mine->second) {
      const auto at = owners_.find(pod);
      at->second.erase(who);
      if (at->second.empty()) owners_.erase(at);
    }
    pods_.erase(mine);
  }

 private:
  std::map<std::string, std::set<NamespacedName>> owners_;  // by the pod's uid
  std::map<NamespacedName, std::vector<std::string>> pods_;
};

class HpaController final : public LoopController {
 public:
  HpaController(Context context, const Options& options)
      : LoopController(context),
        autoscalers_(informer(kAutoscalers)),
        pods_(informer(resources::kPods)),
        kinds_(informer(resources::kCustomResourceDefinitions)),
        metrics_(options.read_api),
        period_(options.autoscaler_period) {
    index_by_label(pods_);
  }

  std::string_view name() const override { return "horizontalpodautoscaler"; }

  void watch(WorkQueue& queue) override {
    autoscalers_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (!current) {
        histories_.erase(previous->key());
        claims_.release(previous->key());
      } else if (!previous || (*previous)["spec"] != (*current)["spec"]) {
        queue.add(current->key());
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  struct Decision {
    std::int64_t replicas = 0;
    std::string reason;
  };
  // The inputs and the new status of one sync.
  struct SyncState {
    ObjectPtr autoscaler;
    ScaleTarget target;
    Value status;
  };
  void report(SyncState& state, std::string_view type, bool is, std::string_view reason,
              std::string_view message) const {
    set_condition(state.status,
                  make_condition(type, is ? "True" : "False", reason, message, now()));
  }
  // Records a failure as an Event and in the ScalingActive condition.
  void give_up(SyncState& state, std::string_view reason, const std::string& event_reason,
               const std::string& message) const {
    event(*state.autoscaler, "Warning", event_reason, message);
    report(state, "ScalingActive", false, reason, message);
  }

  Task<Result<void>> find_target(SyncState* state);
  Result<void> check_selector(SyncState& state);
  bool scaling_disabled(SyncState& state) const;
  Task<Decision> decide(SyncState* state);
  Task<Result<Decision>> compute_replicas(SyncState* state);
  Task<bool> rescale(SyncState* state, const Decision* decision);
  void record_zero(SyncState& state, std::int64_t replicas) const;

  Informer& autoscalers_;
  Informer& pods_;
  Kinds kinds_;
  MetricsClient metrics_;
  Duration period_;
  std::map<NamespacedName, ScaleHistory> histories_;
  Claims claims_;
};

bool can_scale_from_zero(const Value& spec) {
  return std::ranges::any_of(spec["metrics"].items(), [](const Value& metric) {
    const std::string& type = metric["type"].as_string();
    return type == "Object" || type == "External";
  });
}

Task<Result<void>> HpaController::find_target(SyncState* state) {
  const Value& desired = (*state->autoscaler)["spec"]["scaleTargetRef"];
  ScaleTarget& target = state->target;
  SKIFF_CO_TRY(target.ref,
               kinds_.find(desired["apiVersion"].as_string(), desired["kind"].as_string()));
  target.ref = target.ref.at(state->autoscaler->ns(), desired["name"].as_string()).sub("scale");
  SKIFF_CO_TRY(target.scale, co_await context_.client->get(target.ref));
  target.replicas = (*target.scale)["spec"]["replicas"].as_int();
  target.present = (*target.scale)["status"]["replicas"].as_int();
  target.selector = (*target.scale)["status"]["selector"].as_string();
  co_return Result<void>();
}

Result<void> HpaController::check_selector(SyncState& state) {
  const std::string& text = state.target.selector;
  if (text.empty()) {
    event(*state.autoscaler, "Warning", "SelectorRequired", "selector is required");
    report(state, "ScalingActive", false, "InvalidSelector",
           "the HPA target's scale is missing a selector");
    return Error{Code::invalid, "selector is required"};
  }
  const auto selector = api::LabelSelector::parse(text);
  if (!selector) {
    give_up(state, "InvalidSelector", "InvalidSelector", selector.error().message);
    return selector.error();
  }
  for (ObjectPtr& pod : pod_candidates(pods_, state.autoscaler->ns(), *selector)) {
    if (selector->matches(pod->labels())) state.target.pods.push_back(std::move(pod));
  }
  const auto rivals = claims_.claim(state.autoscaler->key(), state.target.pods);
  if (rivals.size() < 2) return {};
  std::string names;
  for (const NamespacedName& rival : rivals)
    names += (names.empty() ? "" : " ") + rival.to_string();
  const std::string message =
      "pods by selector " + text + " are controlled by multiple HPAs: [" + names + "]";
  give_up(state, "AmbiguousSelector", "AmbiguousSelector", message);
  return Error{Code::conflict, message};
}

// Returns the highest recommendation of all metrics. Never scales down if a metric is unavailable.
Task<Result<HpaController::Decision>> HpaController::compute_replicas(SyncState* state) {
  SKIFF_CO_CHECK(check_selector(*state));
  const Value& metrics = (*state->autoscaler)["spec"]["metrics"];
  std::optional<std::int64_t> limit;
  std::string decisive;
  std::size_t failures = 0;
  std::string first_reason;
  std::string first_cause;
  std::string error_message;
  Value current = Value::array();
  for (const Value& metric : metrics.items()) {
    Measured measured = co_await measure(&metrics_, &kinds_, state->autoscaler.get(), &metric,
                                         &state->target, now());
    current.push_back(std::move(measured.current));
    if (!measured.proposal) {
      const std::string reason = "FailedGet" + metric["type"].as_string() + "Metric";
      const std::string& cause = measured.proposal.error().message;
      event(*state->autoscaler, "Warning", reason, cause);
      if (failures++ > 0) continue;
      first_reason = reason;
      first_cause = cause;
      error_message = "failed to get " + measured.value + ": " + cause;
    } else if (!limit || measured.proposal->replicas > *limit) {
      limit = measured.proposal->replicas;
      decisive = std::move(measured.name);
    }
  }
  state->status.set("currentMetrics", std::move(current));
  if (failures > 0 && (!limit || *limit < state->target.replicas)) {
    error_message = "invalid metrics (" + std::to_string(failures) + " invalid out of " +
                    std::to_string(metrics.size()) + "), first error is: " + error_message;
    event(*state->autoscaler, "Warning", "FailedComputeMetricsReplicas", error_message);
    report(*state, "ScalingActive", false, first_reason,
           "the HPA was unable to compute the replica count: " + first_cause);
    co_return Error{Code::unavailable, std::move(error_message)};
  }
  report(*state, "ScalingActive", true, "ValidMetricFound",
         "the HPA was able to successfully calculate a replica count from " + decisive);
  const bool up = limit.value_or(0) > state->target.replicas;
  co_return Decision{limit.value_or(0),
                     up ? decisive + " above target" : "All metrics below target"};
}

// A target without replicas is left alone, unless it was scaled to zero by this autoscaler and some
// metric says when it is needed again.
bool HpaController::scaling_disabled(SyncState& state) const {
  const Value& spec = (*state.autoscaler)["spec"];
  const bool by_us =
      api::find_condition(state.status, "ScaledToZero")["status"].as_string() == "True";
  if (state.target.replicas > 0 ||
      (by_us && (spec["minReplicas"].as_int(1) > 0 || can_scale_from_zero(spec)))) {
    return false;
  }
  report(state, "ScalingActive", false, "ScalingDisabled",
         "scaling is disabled since the replica count of the target is zero");
  return true;
}

// How many replicas there shall be, and why not as many as there are.
Task<HpaController::Decision> HpaController::decide(SyncState* state) {
  const Value& spec = (*state->autoscaler)["spec"];
  const std::int64_t current = state->target.replicas;
  const std::int64_t minimum = spec["minReplicas"].as_int(1);
  const std::int64_t limit = spec["maxReplicas"].as_int();
  if (scaling_disabled(*state)) co_return Decision{current, ""};
  if (current > limit)
    co_return Decision{limit, "Current number of replicas above Spec.MaxReplicas"};
  if (current > 0 && current < minimum) {
    co_return Decision{minimum, "Current number of replicas below Spec.MinReplicas"};
  }
  ScaleHistory& before = histories_[state->autoscaler->key()];
  // Seed the stabilization window with the current count to prevent an immediate scale-down.
  if (before.proposals.empty()) before.proposals.push_back({now(), current});
  auto requested = co_await compute_replicas(state);
  if (!requested) co_return Decision{current, ""};
  ScaleHistory& history = histories_[state->autoscaler->key()];
  history.prune_before(now() - kMaxPolicy);
  Limited limited = limit_scaling(spec, current, requested->replicas, history, now());
  set_condition(state->status, std::move(limited.able_to_scale));
  set_condition(state->status, std::move(limited.scaling_limited));
  co_return Decision{limited.replicas, std::move(requested->reason)};
}

// For HPAs that may scale to zero, records whether the HPA did so itself.
void HpaController::record_zero(SyncState& state, std::int64_t replicas) const {
  const Value& spec = (*state.autoscaler)["spec"];
  const bool known = !api::find_condition(state.status, "ScaledToZero").is_null();
  if (spec["minReplicas"].as_int(1) > 0 && !known) return;
  const bool zero = replicas == 0;
  report(state, "ScaledToZero", zero, zero ? "ScaledToZero" : "NotScaledToZero",
         zero ? "the HPA controller scaled the workload to zero"
              : "the HPA controller did not scale the workload to zero");
}

Task<bool> HpaController::rescale(SyncState* state, const Decision* decision) {
  const std::int64_t replicas = decision->replicas;
  const std::int64_t before = state->target.replicas;
  Result<ObjectPtr> written = state->target.scale;
  for (int attempt = 0; attempt < kWriteAttempts; ++attempt) {
    Value scale = (*written)->root();
    scale.member("spec").set("replicas", replicas);
    written = co_await update(state->target.ref, std::move(scale));
    if (written || written.error().code != Code::conflict) break;
    auto fresh = co_await context_.client->get(state->target.ref);
    if (!fresh) break;
    if (attempt + 1 < kWriteAttempts) written = std::move(fresh);
  }
  const std::string size =
      "New size: " + std::to_string(replicas) + "; reason: " + decision->reason;
  if (!written) {
    const std::string& message = written.error().message;
    event(*state->autoscaler, "Warning", "FailedRescale", size + "; error: " + message);
    report(*state, "AbleToScale", false, "FailedUpdateScale",
           "the HPA controller was unable to update the target scale: " + message);
    co_return false;
  }
  event(*state->autoscaler, "Normal", "SuccessfulRescale", size);
  report(*state, "AbleToScale", true, "SucceededRescale",
         "the HPA controller was able to update the target scale to " + std::to_string(replicas));
  record_zero(*state, replicas);
  state->status.set("lastScaleTime", format_time(now()));
  ScaleHistory& history = histories_[state->autoscaler->key()];
  auto& changes = replicas > before ? history.added : history.removed;
  changes.push_back({now(), std::abs(replicas - before)});
  co_return true;
}

Task<Result<Outcome>> HpaController::reconcile(NamespacedName key) {
  Outcome outcome;
  SyncState state;
  state.autoscaler = autoscalers_.get(key);
  if (!state.autoscaler || state.autoscaler->deleting()) co_return outcome;
  outcome.requeue_after = period_;
  state.status = (*state.autoscaler)["status"];
  state.status.set("observedGeneration", state.autoscaler->generation());
  const auto found = co_await find_target(&state);
  if (found) {
    report(state, "AbleToScale", true, "SucceededGetScale",
           "the HPA controller was able to get the target's current scale");
    const std::int64_t current = state.target.replicas;
    Decision decision = co_await decide(&state);
    if (decision.replicas != current) {
      const bool done = co_await rescale(&state, &decision);
      if (!done) decision.replicas = current;
    }
    state.status.set("currentReplicas", current);
    state.status.set("desiredReplicas", decision.replicas);
  } else {
    const std::string& reason = found.error().message;
    event(*state.autoscaler, "Warning", "FailedGetScale", reason);
    report(state, "AbleToScale", false, "FailedGetScale",
           "the HPA controller was unable to get the target's current scale: " + reason);
  }
  SKIFF_CO_CHECK(
      co_await store_status(autoscalers_, state.autoscaler, std::move(state.status), &outcome));
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_autoscaler(Context context, const Options& options) {
  return std::make_unique<HpaController>(context, options);
}

}  // namespace skiff::controllers
