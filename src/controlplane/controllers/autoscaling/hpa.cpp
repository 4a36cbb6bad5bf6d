// The HorizontalPodAutoscaler (HPA) controller: periodically scales workloads based on metrics.
#include <set>

#include "autoscaling/hpa_metrics.hpp"
#include "custom_resources.hpp"
#include "pod_index.hpp"
#include "skiff/api/editors/autoscaling.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/lib/base/shorten.hpp"

namespace skiff::controllers {
namespace {

// The current state of an HPA's scale target.
struct ScaleTarget {
  Ref ref;  // of the scale subresource
  Ptr<api::autoscalingv1::Scale> scale;
  std::string selector;  // of its pods
  std::vector<PodPtr> pods;
  std::int64_t replicas = 0;  // desired replicas
};

struct Measurement {
  Result<Recommendation> recommendation{Error{}};
  std::string name;         // "cpu resource utilization (percentage of request)"
  std::string description;  // for error messages: "cpu resource metric value"
  Document<autoscalingv2::MetricStatus> status;  // for status.currentMetrics
};

// Parameters common to all metric sources.
struct MetricQuery {
  const MetricsClient* metrics;
  const RestMapper* mapper;
  std::string ns;
  const ScaleTarget* target;
  Tolerance tolerance;
  WallTime now;
};

Value milli(std::int64_t thousandths) { return api::Quantity::milli(thousandths).to_string(); }

// Whole bytes are reported in binary units.
Value amount(const std::string& resource, std::int64_t thousandths) {
  if (resource != "memory" || thousandths % 1000 != 0) return milli(thousandths);
  return api::Quantity::of(thousandths / 1000, api::Quantity::Format::binary_si).to_string();
}

std::int64_t target_milli_value(const Value& quantity) {
  const auto q = api::Quantity::parse(quantity.as_string());
  // Validation rejects a zero target; this guards against division by zero.
  return std::max<std::int64_t>(1, q ? q->milli_value() : 1);
}

Task<void> measure_resource(MetricQuery q, autoscalingv2::MetricSpec metric, Measurement* out) {
  const bool of_container = metric.type() == autoscalingv2::MetricSourceType::kContainerResource;
  const auto metric_target =
      of_container ? metric.container_resource().target() : metric.resource().target();
  PodTarget pod_target;
  pod_target.resource =
      of_container ? metric.container_resource().name() : metric.resource().name();
  if (of_container) pod_target.container = metric.container_resource().container();
  const bool percent = !metric_target.has_average_value();
  if (percent) {
    pod_target.utilization = std::max<std::int64_t>(1, metric_target.average_utilization());
  } else {
    pod_target.average = target_milli_value(metric_target.average_value());
  }
  out->description = of_container ? pod_target.container + " container metric value"
                                  : pod_target.resource + " resource metric value";
  out->name = pod_target.resource + (of_container && percent ? " container" : "") + " resource" +
              (percent ? " utilization (percentage of request)" : "");
  const std::string what =
      "failed to get " + pod_target.resource + (percent ? " utilization" : " usage");
  auto samples = co_await q.metrics->of_resource(q.ns, q.target->selector, pod_target.resource,
                                                 pod_target.container);
  if (!samples) {
    out->recommendation = annotate(
        samples.error(), what + ": unable to get metrics for resource " + pod_target.resource);
    co_return;
  }
  out->recommendation = replicas_for_pods(q.target->pods, std::move(*samples), q.target->replicas,
                                          pod_target, q.tolerance, q.now);
  if (!out->recommendation) {
    out->recommendation = annotate(out->recommendation.error(), what);
    co_return;
  }
  Document<autoscalingv2::MetricValueStatus> current;
  current.edit().set_average_value(amount(pod_target.resource, out->recommendation->average));
  if (percent) current.edit().set_average_utilization(out->recommendation->utilization.value_or(0));
  const auto status = out->status.edit();
  if (of_container) {
    status.container_resource()
        .set_name(pod_target.resource)
        .set_current(std::move(current))
        .set_container(pod_target.container);
  } else {
    status.resource().set_name(pod_target.resource).set_current(std::move(current));
  }
}

Task<void> measure_pods(MetricQuery q, autoscalingv2::PodsMetricSource source, Measurement* out) {
  const auto metric = source.metric();
  const auto& name = metric.name();
  out->name = "pods metric " + name;
  out->description = "pods metric value";
  PodTarget pod_target;
  pod_target.average = target_milli_value(source.target().average_value());
  auto samples = co_await q.metrics->of_pods(q.ns, q.target->selector, metric);
  if (!samples) {
    out->recommendation = annotate(samples.error(), "unable to get metric " + name);
    co_return;
  }
  out->recommendation = replicas_for_pods(q.target->pods, std::move(*samples), q.target->replicas,
                                          pod_target, q.tolerance, q.now);
  if (!out->recommendation) co_return;
  out->status.edit().pods().set_metric(metric).current().set_average_value(
      milli(out->recommendation->average));
}

// Computes the replica count from a single value for all pods, and returns the value to report.
Document<autoscalingv2::MetricValueStatus> recommend_for_total(
    const MetricQuery& q, autoscalingv2::MetricTarget metric_target, std::int64_t value,
    Measurement& out) {
  const ScaleTarget& target = *q.target;
  Document<autoscalingv2::MetricValueStatus> current;
  const bool wants_value = metric_target.type() == autoscalingv2::MetricTargetType::kValue;
  if (metric_target.has_average_value() && !(wants_value && metric_target.has_value())) {
    out.recommendation =
        replicas_for_average(value, target_milli_value(metric_target.average_value()),
                             target.scale->status().replicas(), q.tolerance);
    current.edit().set_average_value(milli(out.recommendation->average));
  } else {
    out.recommendation = replicas_for_value(value, target_milli_value(metric_target.value()),
                                            target.replicas, target.pods, q.tolerance);
    current.edit().set_value(milli(value));
  }
  return current;
}

std::string describe_selector(autoscalingv2::MetricIdentifier metric) {
  const auto selector = api::LabelSelector::from(metric.selector().json());
  return !metric.has_selector() || !selector ? "nil" : selector->to_string();
}

Task<void> measure_object(MetricQuery q, autoscalingv2::ObjectMetricSource source,
                          Measurement* out) {
  const auto object = source.described_object();
  const auto metric = source.metric();
  const auto& kind = object.kind();
  const auto& name = metric.name();
  out->name = kind + " metric " + name;
  out->description = "object metric value";
  const auto goal = source.target();
  using Type = autoscalingv2::MetricTargetType;
  if (goal.type() == Type::kAverageValue && goal.has_average_value()) {
    out->name = fmt::format("external metric {}({})", name, describe_selector(metric));
    out->description += fmt::format(": failed to get {} object metric", name);
  } else if (goal.type() != Type::kValue || !goal.has_value()) {
    out->recommendation = Error{
        Code::invalid,
        "invalid object metric source: neither a value target nor an average value target was set"};
    co_return;
  }
  const auto ref = q.mapper->find(object.api_version(), kind);
  if (!ref) {
    out->recommendation = annotate(ref.error(), "unable to map kind " + kind + " to resource");
    co_return;
  }
  const std::string resource = ref->resource + (ref->group.empty() ? "" : "." + ref->group);
  const auto value = co_await q.metrics->of_object(q.ns, resource, object.name(), metric);
  if (!value) {
    out->recommendation =
        Error{value.error().code, fmt::format("unable to get metric {}: {} on {} {}/{}", name, kind,
                                              q.ns, object.name(), value.error().message)};
    co_return;
  }
  out->status.edit()
      .object()
      .set_metric(metric)
      .set_current(recommend_for_total(q, source.target(), *value, *out))
      .set_described_object(object);
}

Task<void> measure_external(MetricQuery q, autoscalingv2::ExternalMetricSource source,
                            Measurement* out) {
  const auto metric = source.metric();
  const auto& name = metric.name();
  const std::string selected = describe_selector(metric);
  out->name = "external metric " + name + "(" + selected + ")";
  out->description =
      name + " external metric value: failed to get " +
      (source.target().has_average_value() ? name + " external metric" : "external metric " + name);
  const auto value = co_await q.metrics->external(q.ns, metric);
  if (!value) {
    out->recommendation = annotate(
        value.error(), "unable to get external metric " + q.ns + "/" + name + "/" + selected);
    co_return;
  }
  out->status.edit().external().set_metric(metric).set_current(
      recommend_for_total(q, source.target(), *value, *out));
}

// Reads `metric` of `autoscaler`. Everything that the arguments refer to must outlive the task.
Task<Measurement> measure(const MetricsClient* metrics, const RestMapper* mapper,
                          autoscalingv2::HorizontalPodAutoscaler autoscaler,
                          autoscalingv2::MetricSpec metric, const ScaleTarget* target,
                          WallTime now) {
  using Type = autoscalingv2::MetricSourceType;
  const Type type = metric.type();
  const MetricQuery q{metrics, mapper, autoscaler.ns(), target, tolerance_of(autoscaler.spec()),
                      now};
  Measurement out;
  if (type == Type::kResource || type == Type::kContainerResource) {
    co_await measure_resource(q, metric, &out);
  } else if (type == Type::kPods) {
    co_await measure_pods(q, metric.pods(), &out);
  } else if (type == Type::kObject) {
    co_await measure_object(q, metric.object(), &out);
  } else if (type == Type::kExternal) {
    co_await measure_external(q, metric.external(), &out);
  } else {
    out.recommendation = Error{Code::invalid, "unknown metric source type \"" + type.str() + "\""};
  }
  // A metric that failed keeps its place in the list, so that clients find the others.
  if (!out.recommendation) out.status = {};
  out.status.edit().set_type(out.recommendation ? type.str() : "");
  co_return out;
}

using AutoscalerPtr = Ptr<autoscalingv2::HorizontalPodAutoscaler>;

constexpr int kWriteAttempts = 5;

// Tracks the pods that each HPA selects, because overlapping HPAs would never converge.
class SelectedPods {
 public:
  // Replaces the pods of `hpa`, and returns all HPAs that select any of them, including `hpa`.
  std::set<NamespacedName> replace(const NamespacedName& hpa, const std::vector<PodPtr>& pods) {
    erase(hpa);
    std::set<NamespacedName> selecting;
    std::vector<std::string>& pod_uids = pods_[hpa];
    for (const PodPtr& pod : pods) {
      std::set<NamespacedName>& hpas = hpas_by_pod_[pod->uid()];
      hpas.insert(hpa);
      selecting.insert(hpas.begin(), hpas.end());
      pod_uids.push_back(pod->uid());
    }
    return selecting;
  }
  void erase(const NamespacedName& hpa) {
    const auto pod_uids = pods_.find(hpa);
    if (pod_uids == pods_.end()) return;
    for (const std::string& pod : pod_uids->second) {
      const auto at = hpas_by_pod_.find(pod);
      at->second.erase(hpa);
      if (at->second.empty()) hpas_by_pod_.erase(at);
    }
    pods_.erase(pod_uids);
  }

 private:
  std::map<std::string, std::set<NamespacedName>> hpas_by_pod_;  // by the pod's uid
  std::map<NamespacedName, std::vector<std::string>> pods_;
};

class HpaController final : public LoopController {
 public:
  HpaController(Context context, const Options& options)
      : LoopController(context, "horizontalpodautoscaler"),
        metrics_(context.env.clock, options.read_api),
        period_(options.autoscaler_period) {
    index_by_label(pods_);
    reconciles(autoscalers_, when::changed([](auto autoscaler) { return autoscaler.spec(); }));
    on_delete(autoscalers_, [this](auto autoscaler) { forget(autoscaler.key()); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  void forget(const NamespacedName& key) {
    histories_.erase(key);
    selected_pods_.erase(key);
  }

  struct Decision {
    std::int64_t replicas = 0;
    std::string reason;
  };
  // The inputs and the new status of one sync.
  struct SyncState {
    AutoscalerPtr autoscaler;
    ScaleTarget target;
    Document<autoscalingv2::HorizontalPodAutoscalerStatus> status;
  };
  void report(SyncState& state, std::string_view type, bool is_true, std::string_view reason,
              std::string_view message) const {
    // It may quote the target's selector, and name every other HPA of that target.
    constexpr std::size_t kMaxMessageBytes = 2048;
    const std::string text = shorten(message, kMaxMessageBytes);
    set_condition(state.status.edit(), {type, is_true ? "True" : "False", reason, text}, now());
  }
  // Records a failure as an Event and in the ScalingActive condition.
  void report_inactive(SyncState& state, std::string_view reason,
                       const std::string& message) const {
    event(*state.autoscaler, "Warning", reason, message);
    report(state, "ScalingActive", false, reason, message);
  }

  Task<Result<void>> find_target(SyncState* state);
  Result<void> select_pods(SyncState& state);
  bool report_if_scaling_disabled(SyncState& state) const;
  Task<Result<Decision>> decide(SyncState* state);
  Task<Result<Decision>> compute_replicas(SyncState* state);
  Task<bool> rescale(SyncState* state, const Decision* decision);
  void report_scaled_to_zero(SyncState& state, std::int64_t replicas) const;

  CachedResource<autoscalingv2::HorizontalPodAutoscaler> autoscalers_ =
      resource<autoscalingv2::HorizontalPodAutoscaler>();
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  RestMapper mapper_{resource<Crd>()};
  MetricsClient metrics_;
  Duration period_;
  std::map<NamespacedName, ScaleHistory> histories_;
  SelectedPods selected_pods_;
};

bool can_scale_from_zero(autoscalingv2::HorizontalPodAutoscalerSpec spec) {
  return std::ranges::any_of(spec.metrics(), [](autoscalingv2::MetricSpec metric) {
    using Type = autoscalingv2::MetricSourceType;
    return metric.type() == Type::kObject || metric.type() == Type::kExternal;
  });
}

Task<Result<void>> HpaController::find_target(SyncState* state) {
  const auto target_ref = state->autoscaler->spec().scale_target_ref();
  ScaleTarget& target = state->target;
  SKIFF_CO_TRY(target.ref, mapper_.find(target_ref.api_version(), target_ref.kind()));
  target.ref = target.ref.at(state->autoscaler->ns(), target_ref.name()).sub("scale");
  SKIFF_CO_TRY(ObjectPtr scale, co_await context_.client->get(target.ref));
  target.scale = Ptr<api::autoscalingv1::Scale>(std::move(scale));
  target.replicas = target.scale->spec().replicas();
  target.selector = target.scale->status().selector();
  co_return Result<void>();
}

Result<void> HpaController::select_pods(SyncState& state) {
  const std::string& text = state.target.selector;
  if (text.empty()) {
    event(*state.autoscaler, "Warning", "SelectorRequired", "selector is required");
    report(state, "ScalingActive", false, "InvalidSelector",
           "the HPA target's scale is missing a selector");
    return Error{Code::invalid, "selector is required"};
  }
  const auto selector = api::LabelSelector::parse(text);
  if (!selector) {
    const Error error =
        annotate(selector.error(),
                 "couldn't convert selector into a corresponding internal selector object");
    report_inactive(state, "InvalidSelector", error.message);
    return error;
  }
  for (PodPtr& pod : pod_candidates(pods_, state.autoscaler->ns(), *selector)) {
    if (selector->matches(pod->labels().json())) state.target.pods.push_back(std::move(pod));
  }
  const auto selecting = selected_pods_.replace(state.autoscaler->key(), state.target.pods);
  if (selecting.size() < 2) return {};
  std::string names;
  for (const NamespacedName& hpa : selecting) names += (names.empty() ? "" : " ") + hpa.to_string();
  const std::string message =
      "pods by selector " + text + " are controlled by multiple HPAs: [" + names + "]";
  report_inactive(state, "AmbiguousSelector", message);
  return Error{Code::conflict, message};
}

// Returns the highest recommendation of all metrics. Never scales down if a metric is unavailable.
Task<Result<HpaController::Decision>> HpaController::compute_replicas(SyncState* state) {
  SKIFF_CO_CHECK(select_pods(*state));
  const auto metrics = state->autoscaler->spec().metrics();
  std::optional<std::int64_t> highest;
  std::string decisive;
  std::size_t failures = 0;
  std::string first_reason;
  std::string first_cause;
  std::string error_message;
  const auto current = state->status.edit().current_metrics();
  for (const auto metric : metrics) {
    Measurement measured =
        co_await measure(&metrics_, &mapper_, *state->autoscaler, metric, &state->target, now());
    current.add(std::move(measured.status));
    co_await yield();  // measuring need not suspend
    if (!measured.recommendation) {
      const std::string reason = "FailedGet" + metric.type().str() + "Metric";
      const std::string& cause = measured.recommendation.error().message;
      event(*state->autoscaler, "Warning", reason, cause);
      if (failures++ > 0) continue;
      first_reason = reason;
      first_cause = cause;
      error_message = "failed to get " + measured.description + ": " + cause;
    } else if (highest.value_or(0) == 0 || measured.recommendation->replicas > *highest) {
      highest = measured.recommendation->replicas;
      decisive = std::move(measured.name);
    }
  }
  if (failures > 0 && (!highest || *highest < state->target.replicas)) {
    error_message = fmt::format("invalid metrics ({} invalid out of {}), first error is: {}",
                                failures, metrics.size(), error_message);
    report(*state, "ScalingActive", false, first_reason,
           "the HPA was unable to compute the replica count: " + first_cause);
    co_return Error{Code::unavailable, std::move(error_message)};
  }
  report(*state, "ScalingActive", true, "ValidMetricFound",
         "the HPA was able to successfully calculate a replica count from " + decisive);
  Decision decision{std::max<std::int64_t>(0, highest.value_or(0)), ""};
  if (decision.replicas > state->target.replicas) decision.reason = decisive + " above target";
  if (decision.replicas < state->target.replicas) decision.reason = "All metrics below target";
  co_return decision;
}

// A target without replicas is left alone, unless this HPA scaled it to zero and now has a positive
// minReplicas or an Object or External metric.
bool HpaController::report_if_scaling_disabled(SyncState& state) const {
  const auto spec = state.autoscaler->spec();
  const bool scaled_by_hpa = api::find_condition(*state.status, "ScaledToZero").status() == "True";
  if (state.target.replicas > 0 ||
      (scaled_by_hpa && (min_replicas(spec) > 0 || can_scale_from_zero(spec)))) {
    return false;
  }
  report(state, "ScalingActive", false, "ScalingDisabled",
         "scaling is disabled since the replica count of the target is zero");
  return true;
}

// Returns the desired replicas, and the reason if they differ from the current ones.
Task<Result<HpaController::Decision>> HpaController::decide(SyncState* state) {
  const auto spec = state->autoscaler->spec();
  const std::int64_t current = state->target.replicas;
  const std::int64_t minimum = min_replicas(spec);
  const std::int64_t maximum = spec.max_replicas();
  // Seed the stabilization window with the current count to prevent an immediate scale-down.
  auto& recommendations = histories_[state->autoscaler->key()].recommendations;
  if (recommendations.empty()) recommendations.push_back({now(), current});
  if (report_if_scaling_disabled(*state)) co_return Decision{current, ""};
  if (current > maximum)
    co_return Decision{maximum, "Current number of replicas above Spec.MaxReplicas"};
  if (current > 0 && current < minimum) {
    co_return Decision{minimum, "Current number of replicas below Spec.MinReplicas"};
  }
  SKIFF_CO_TRY(Decision requested, co_await compute_replicas(state));
  ScaleHistory& history = histories_[state->autoscaler->key()];
  LimitedReplicas limited = limit_scaling(spec, current, requested.replicas, history, now());
  set_condition(state->status.edit(), limited.able_to_scale, now());
  set_condition(state->status.edit(), limited.scaling_limited, now());
  co_return Decision{limited.replicas, std::move(requested.reason)};
}

// Tells a target that the HPA scaled to zero from one that a user stopped.
void HpaController::report_scaled_to_zero(SyncState& state, std::int64_t replicas) const {
  if (!api::feature_enabled("HPAScaleToZero")) return;
  const bool zero = replicas == 0;
  report(state, "ScaledToZero", zero, zero ? "ScaledToZero" : "NotScaledToZero",
         zero ? "the HPA controller scaled the workload to zero"
              : "the HPA controller did not scale the workload to zero");
}

Task<bool> HpaController::rescale(SyncState* state, const Decision* decision) {
  const std::int64_t replicas = decision->replicas;
  const std::int64_t before = state->target.replicas;
  Result<ObjectPtr> written = state->target.scale.object();
  for (int attempt = 0; attempt < kWriteAttempts; ++attempt) {
    Document<api::autoscalingv1::Scale> scale((*written)->root());
    scale.edit().spec().set_replicas(replicas);
    written = co_await context_.client->update(state->target.ref, std::move(scale).release());
    if (written || written.error().code != Code::conflict) break;
    auto fresh = co_await context_.client->get(state->target.ref);
    if (!fresh) break;
    if (attempt + 1 < kWriteAttempts) written = std::move(fresh);
  }
  const std::string summary = fmt::format("New size: {}; reason: {}", replicas, decision->reason);
  if (!written) {
    const std::string& message = written.error().message;
    event(*state->autoscaler, "Warning", "FailedRescale", summary + "; error: " + message);
    report(*state, "AbleToScale", false, "FailedUpdateScale",
           "the HPA controller was unable to update the target scale: " + message);
    co_return false;
  }
  event(*state->autoscaler, "Normal", "SuccessfulRescale", summary);
  report(*state, "AbleToScale", true, "SucceededRescale",
         fmt::format("the HPA controller was able to update the target scale to {}", replicas));
  report_scaled_to_zero(*state, replicas);
  state->status.edit().set_last_scale_time(format_time(now()));
  if (state->autoscaler->spec().has_behavior())
    histories_[state->autoscaler->key()].changes.push_back({now(), replicas - before});
  co_return true;
}

Task<Result<Outcome>> HpaController::reconcile(NamespacedName key) {
  Outcome outcome;
  SyncState state;
  state.autoscaler = autoscalers_.get(key);
  if (!state.autoscaler) {
    forget(key);  // again, since it may have been deleted during a reconcile
    co_return outcome;
  }
  outcome.requeue_after = period_;
  state.status = Document(state.autoscaler->status());
  if (!api::feature_enabled("HPAScaleToZero"))
    api::remove_condition(state.status.edit(), "ScaledToZero");
  const auto found = co_await find_target(&state);
  if (found) {
    report(state, "AbleToScale", true, "SucceededGetScale",
           "the HPA controller was able to get the target's current scale");
    const std::int64_t current = state.target.replicas;
    state.status.edit().set_current_replicas(omit_empty(current)).clear_current_metrics();
    const Result<Decision> decision = co_await decide(&state);
    if (decision) {
      bool applied = decision->replicas == current;
      if (!applied) applied = co_await rescale(&state, &*decision);
      if (applied) state.status.edit().set_desired_replicas(decision->replicas);
    } else {
      event(*state.autoscaler, "Warning", "FailedComputeMetricsReplicas", decision.error().message);
    }
  } else {
    const std::string& reason = found.error().message;
    event(*state.autoscaler, "Warning", "FailedGetScale", reason);
    report(state, "AbleToScale", false, "FailedGetScale",
           "the HPA controller was unable to get the target's current scale: " + reason);
  }
  if (api::feature_enabled("HPAGeneration")) {
    state.status.edit().set_observed_generation(state.autoscaler->generation());
    for (const auto condition : state.status.edit().conditions().items())
      condition.set_observed_generation(state.autoscaler->generation());
  }
  // Not retried with a backoff, which would scale faster at first and then hardly at all.
  const auto stored =
      co_await autoscalers_.store_status(state.autoscaler, std::move(state.status), &outcome);
  if (!stored) event(*state.autoscaler, "Warning", "FailedUpdateStatus", stored.error().message);
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_autoscaler(Context context, const Options& options) {
  return std::make_unique<HpaController>(context, options);
}

}  // namespace skiff::controllers
