// The HorizontalPodAutoscaler (HPA) controller: periodically scales workloads based on metrics.
#include <set>

#include "autoscaling/hpa_replica_calculator.hpp"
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
        period_(options.autoscaler_period) {}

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
  void report(SyncState& look, std::string_view type, bool is, std::string_view reason,
              std::string_view message) const {
    set_condition(look.status, make_condition(type, is ? "True" : "False", reason, message, now()));
  }
  // Records a failure as an Event and in the ScalingActive condition.
  void give_up(SyncState& look, std::string_view reason, const std::string& event_reason,
               const std::string& message) const {
    event(*look.autoscaler, "Warning", event_reason, message);
    report(look, "ScalingActive", false, reason, message);
  }

  Task<Result<void>> find_target(SyncState* look);
  Result<void> check_selector(SyncState& look);
  bool scaling_disabled(SyncState& look) const;
  Task<Decision> decide(SyncState* look);
  Task<Result<Decision>> compute_replicas(SyncState* look);
  Task<bool> rescale(SyncState* look, const Decision* decision);
  void record_zero(SyncState& look, std::int64_t replicas) const;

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

Task<Result<void>> HpaController::find_target(SyncState* look) {
  const Value& desired = (*look->autoscaler)["spec"]["scaleTargetRef"];
  ScaleTarget& target = look->target;
  SKIFF_CO_TRY(target.ref,
               kinds_.find(desired["apiVersion"].as_string(), desired["kind"].as_string()));
  target.ref = target.ref.at(look->autoscaler->ns(), desired["name"].as_string()).sub("scale");
  SKIFF_CO_TRY(target.scale, co_await context_.client->get(target.ref));
  target.replicas = (*target.scale)["spec"]["replicas"].as_int();
  target.present = (*target.scale)["status"]["replicas"].as_int();
  target.selector = (*target.scale)["status"]["selector"].as_string();
  co_return Result<void>();
}

Result<void> HpaController::check_selector(SyncState& look) {
  const std::string& text = look.target.selector;
  if (text.empty()) {
    event(*look.autoscaler, "Warning", "SelectorRequired", "selector is required");
    report(look, "ScalingActive", false, "InvalidSelector",
           "the HPA target's scale is missing a selector");
    return Error{Code::invalid, "selector is required"};
  }
  const auto selector = api::LabelSelector::parse(text);
  if (!selector) {
    give_up(look, "InvalidSelector", "InvalidSelector", selector.error().message);
    return selector.error();
  }
  for (ObjectPtr& pod : pods_.in_namespace(look.autoscaler->ns())) {
    if (selector->matches(pod->labels())) look.target.pods.push_back(std::move(pod));
  }
  const auto rivals = claims_.claim(look.autoscaler->key(), look.target.pods);
  if (rivals.size() < 2) return {};
  std::string names;
  for (const NamespacedName& rival : rivals)
    names += (names.empty() ? "" : " ") + rival.to_string();
  const std::string message =
      "pods by selector " + text + " are controlled by multiple HPAs: [" + names + "]";
  give_up(look, "AmbiguousSelector", "AmbiguousSelector", message);
  return Error{Code::conflict, message};
}

// Returns the highest recommendation of all metrics. Never scales down if a metric is unavailable.
Task<Result<HpaController::Decision>> HpaController::compute_replicas(SyncState* look) {
  SKIFF_CO_CHECK(check_selector(*look));
  const Value& metrics = (*look->autoscaler)["spec"]["metrics"];
  std::optional<std::int64_t> limit;
  std::string decisive;
  std::size_t failures = 0;
  std::string first_reason;
  std::string first_why;
  std::string error_message;
  Value current = Value::array();
  for (const Value& metric : metrics.items()) {
    Measured measured =
        co_await measure(&metrics_, &kinds_, look->autoscaler.get(), &metric, &look->target, now());
    current.push_back(std::move(measured.current));
    if (!measured.proposal) {
      const std::string reason = "FailedGet" + metric["type"].as_string() + "Metric";
      const std::string& cause = measured.proposal.error().message;
      event(*look->autoscaler, "Warning", reason, cause);
      if (failures++ > 0) continue;
      first_reason = reason;
      first_why = cause;
      error_message = "failed to get " + measured.value + ": " + cause;
    } else if (!limit || measured.proposal->replicas > *limit) {
      limit = measured.proposal->replicas;
      decisive = std::move(measured.name);
    }
  }
  look->status.set("currentMetrics", std::move(current));
  if (failures > 0 && (!limit || *limit < look->target.replicas)) {
    error_message = "invalid metrics (" + std::to_string(failures) + " invalid out of " +
                    std::to_string(metrics.size()) + "), first error is: " + error_message;
    event(*look->autoscaler, "Warning", "FailedComputeMetricsReplicas", error_message);
    report(*look, "ScalingActive", false, first_reason,
           "the HPA was unable to compute the replica count: " + first_why);
    co_return Error{Code::unavailable, std::move(error_message)};
  }
  report(*look, "ScalingActive", true, "ValidMetricFound",
         "the HPA was able to successfully calculate a replica count from " + decisive);
  const bool up = limit.value_or(0) > look->target.replicas;
  co_return Decision{limit.value_or(0),
                     up ? decisive + " above target" : "All metrics below target"};
}

// A target without replicas is left alone, unless it was scaled to zero by this autoscaler and some
// metric says when it is needed again.
bool HpaController::scaling_disabled(SyncState& look) const {
  const Value& spec = (*look.autoscaler)["spec"];
  const bool by_us =
      api::find_condition(look.status, "ScaledToZero")["status"].as_string() == "True";
  if (look.target.replicas > 0 ||
      (by_us && (spec["minReplicas"].as_int(1) > 0 || can_scale_from_zero(spec)))) {
    return false;
  }
  report(look, "ScalingActive", false, "ScalingDisabled",
         "scaling is disabled since the replica count of the target is zero");
  return true;
}

// How many replicas there shall be, and why not as many as there are.
Task<HpaController::Decision> HpaController::decide(SyncState* look) {
  const Value& spec = (*look->autoscaler)["spec"];
  const std::int64_t current = look->target.replicas;
  const std::int64_t minimum = spec["minReplicas"].as_int(1);
  const std::int64_t limit = spec["maxReplicas"].as_int();
  if (scaling_disabled(*look)) co_return Decision{current, ""};
  if (current > limit)
    co_return Decision{limit, "Current number of replicas above Spec.MaxReplicas"};
  if (current > 0 && current < minimum) {
    co_return Decision{minimum, "Current number of replicas below Spec.MinReplicas"};
  }
  ScaleHistory& before = histories_[look->autoscaler->key()];
  // Seed the stabilization window with the current count to prevent an immediate scale-down.
  if (before.proposals.empty()) before.proposals.push_back({now(), current});
  auto requested = co_await compute_replicas(look);
  if (!requested) co_return Decision{current, ""};
  ScaleHistory& history = histories_[look->autoscaler->key()];
  history.prune_before(now() - kMaxPolicy);
  Limited limited = limit_scaling(spec, current, requested->replicas, history, now());
  set_condition(look->status, std::move(limited.able_to_scale));
  set_condition(look->status, std::move(limited.scaling_limited));
  co_return Decision{limited.replicas, std::move(requested->reason)};
}

// For HPAs that may scale to zero, records whether the HPA did so itself.
void HpaController::record_zero(SyncState& look, std::int64_t replicas) const {
  const Value& spec = (*look.autoscaler)["spec"];
  const bool known = !api::find_condition(look.status, "ScaledToZero").is_null();
  if (spec["minReplicas"].as_int(1) > 0 && !known) return;
  const bool zero = replicas == 0;
  report(look, "ScaledToZero", zero, zero ? "ScaledToZero" : "NotScaledToZero",
         zero ? "the HPA controller scaled the workload to zero"
              : "the HPA controller did not scale the workload to zero");
}

Task<bool> HpaController::rescale(SyncState* look, const Decision* decision) {
  const std::int64_t replicas = decision->replicas;
  const std::int64_t before = look->target.replicas;
  Result<ObjectPtr> written = look->target.scale;
  for (int attempt = 0; attempt < kWriteAttempts; ++attempt) {
    Value scale = (*written)->root();
    scale.member("spec").set("replicas", replicas);
    written = co_await update(look->target.ref, std::move(scale));
    if (written || written.error().code != Code::conflict) break;
    auto fresh = co_await context_.client->get(look->target.ref);
    if (!fresh) break;
    if (attempt + 1 < kWriteAttempts) written = std::move(fresh);
  }
  const std::string size =
      "New size: " + std::to_string(replicas) + "; reason: " + decision->reason;
  if (!written) {
    const std::string& message = written.error().message;
    event(*look->autoscaler, "Warning", "FailedRescale", size + "; error: " + message);
    report(*look, "AbleToScale", false, "FailedUpdateScale",
           "the HPA controller was unable to update the target scale: " + message);
    co_return false;
  }
  event(*look->autoscaler, "Normal", "SuccessfulRescale", size);
  report(*look, "AbleToScale", true, "SucceededRescale",
         "the HPA controller was able to update the target scale to " + std::to_string(replicas));
  record_zero(*look, replicas);
  look->status.set("lastScaleTime", format_time(now()));
  ScaleHistory& history = histories_[look->autoscaler->key()];
  auto& changes = replicas > before ? history.added : history.removed;
  changes.push_back({now(), std::abs(replicas - before)});
  co_return true;
}

Task<Result<Outcome>> HpaController::reconcile(NamespacedName key) {
  Outcome outcome;
  SyncState look;
  look.autoscaler = autoscalers_.get(key);
  if (!look.autoscaler || look.autoscaler->deleting()) co_return outcome;
  outcome.requeue_after = period_;
  look.status = (*look.autoscaler)["status"];
  look.status.set("observedGeneration", look.autoscaler->generation());
  const auto found = co_await find_target(&look);
  if (found) {
    report(look, "AbleToScale", true, "SucceededGetScale",
           "the HPA controller was able to get the target's current scale");
    const std::int64_t current = look.target.replicas;
    Decision decision = co_await decide(&look);
    if (decision.replicas != current) {
      const bool done = co_await rescale(&look, &decision);
      if (!done) decision.replicas = current;
    }
    look.status.set("currentReplicas", current);
    look.status.set("desiredReplicas", decision.replicas);
  } else {
    const std::string& reason = found.error().message;
    event(*look.autoscaler, "Warning", "FailedGetScale", reason);
    report(look, "AbleToScale", false, "FailedGetScale",
           "the HPA controller was unable to get the target's current scale: " + reason);
  }
  SKIFF_CO_CHECK(
      co_await store_status(autoscalers_, look.autoscaler, std::move(look.status), &outcome));
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_autoscaler(Context context, const Options& options) {
  return std::make_unique<HpaController>(context, options);
}

}  // namespace skiff::controllers
