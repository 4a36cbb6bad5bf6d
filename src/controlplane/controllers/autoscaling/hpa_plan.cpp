#include "autoscaling/hpa_plan.hpp"

#include <cmath>
#include <set>

#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/pod_resources.hpp"

namespace skiff::controllers {
namespace {

// A starting pod uses more CPU than it will later. During this period, only samples from after it
// became ready count.
constexpr Duration kCpuInitPeriod = 5min;
constexpr Duration kInitialReadinessDelay = 30s;
constexpr std::int64_t kPercent = 100;
// Without spec.behavior, a scale-up to this many pods is always allowed.
constexpr std::int64_t kScaleUpLimitMinimum = 4;
constexpr const char* kNoSelectedPods =
    "no pods returned by selector while calculating replica count";

struct PodGroups {
  std::int64_t ready = 0;
  std::set<std::string> unready;
  std::set<std::string> missing;  // running pods without metrics
};

bool is_unready_sample(corev1::Pod pod, const Sample& sample, WallTime now) {
  const auto ready = api::find_condition(pod.status(), "Ready");
  const auto started = time_of(pod.status().start_time());
  if (!ready.is_set() || !started) return true;
  const bool is_ready = ready.status() != "False";
  const WallTime since = time_of(ready.last_transition_time()).value_or(*started);
  if (*started + kCpuInitPeriod > now) return !is_ready || sample.at < since + sample.window;
  return !is_ready && *started + kInitialReadinessDelay > since;
}

// Classifies the pods, and removes the samples of those that are not ready.
PodGroups group_pods(std::span<const PodPtr> pods, Samples& samples, const std::string& resource,
                     WallTime now) {
  PodGroups out;
  for (const PodPtr& pod : pods) {
    const auto& name = pod->name();
    const auto& phase = pod->status().phase();
    const auto sample = samples.find(name);
    if (pod->deleting() || phase == "Failed") {
      samples.erase(name);
    } else if (phase != "Pending" && sample == samples.end()) {
      out.missing.insert(name);
    } else if (phase == "Pending" ||
               (resource == "cpu" && is_unready_sample(*pod, sample->second, now))) {
      out.unready.insert(name);
      samples.erase(name);
    } else {
      ++out.ready;
    }
  }
  return out;
}

Result<std::int64_t> request_of(corev1::Pod pod, const PodTarget& target) {
  const corev1::PodSpec spec = pod.spec();
  if (target.container.empty() && !spec.resources().requests().empty()) {
    const api::ResourceList all = api::pod_requests(pod.json());
    const auto at = all.find(target.resource);
    if (at != all.end()) return at->second.milli_value();
    return Error{Code::invalid, fmt::format("missing pod-level request for {} in Pod {}",
                                            target.resource, pod.name())};
  }
  std::int64_t sum = 0;
  bool found = target.container.empty();
  for (const bool init : {false, true}) {
    for (const auto c : init ? spec.init_containers() : spec.containers()) {
      if (init && !api::is_sidecar(c)) continue;
      const auto& name = c.name();
      if (!target.container.empty() && name != target.container) continue;
      found = true;
      const api::ResourceList requests = api::amounts_of(c.resources().requests().json());
      const auto at = requests.find(target.resource);
      if (at == requests.end()) {
        return Error{Code::invalid, "missing request for " + target.resource + " in container " +
                                        name + " of Pod " + pod.name()};
      }
      sum += at->second.milli_value();
    }
  }
  if (found) return sum;
  return Error{Code::invalid, "container " + target.container + " not found in Pod " + pod.name()};
}

// The ratio of the pods' usage to the target.
struct Ratio {
  double value = 0;
  std::int64_t average = 0;
  std::optional<std::int64_t> utilization;
};

Result<Ratio> ratio_of(const Samples& samples, const std::map<std::string, std::int64_t>& requests,
                       const PodTarget& target) {
  std::int64_t used = 0;
  std::int64_t requested = 0;
  std::int64_t count = 0;
  for (const auto& [name, sample] : samples) {
    if (target.utilization && !requests.contains(name)) continue;
    if (target.utilization) requested += requests.at(name);
    used += sample.value;
    ++count;
  }
  if (target.utilization && requested == 0)
    return Error{Code::invalid, "no metrics returned matched known pods"};
  Ratio out;
  out.average = used / count;
  if (target.utilization) {
    out.utilization = used * kPercent / requested;
    out.value = static_cast<double>(*out.utilization) / static_cast<double>(*target.utilization);
  } else {
    out.value = static_cast<double>(out.average) / static_cast<double>(target.average);
  }
  return out;
}

// Pods without metrics dampen the change: they count as idle on scale-up and as busy on scale-down.
void add_assumed_samples(Samples& samples, const PodGroups& groups,
                         const std::map<std::string, std::int64_t>& requests,
                         const PodTarget& target, double ratio) {
  for (const std::string& name : groups.missing) {
    Sample sample;
    if (ratio < 1.0 && target.utilization) {
      sample.value = requests.at(name) * std::max(kPercent, *target.utilization) / kPercent;
    } else if (ratio < 1.0) {
      sample.value = target.average;
    }
    samples[name] = sample;
  }
  if (ratio <= 1.0) return;
  for (const std::string& name : groups.unready) samples[name] = Sample{};
}

std::int64_t pods_for(double ratio, std::int64_t pods) {
  return static_cast<std::int64_t>(
      std::min(std::ceil(ratio * static_cast<double>(pods)), static_cast<double>(INT32_MAX)));
}

// How many replicas the policies allow at most (up) or at least (down).
std::int64_t rate_limit(autoscalingv2::HPAScalingRules rules, bool up, std::int64_t current,
                        const ScaleHistory& history, WallTime now) {
  const auto select = rules.select_policy();
  if (select == autoscalingv2::ScalingPolicySelect::kDisabled) return current;
  std::optional<std::int64_t> limit;
  for (const auto policy : rules.policies()) {
    const WallTime begin = now - std::chrono::seconds(policy.period_seconds());
    std::int64_t then = current;
    for (const auto& e : history.changes) then -= e.at > begin ? e.count : 0;
    const std::int64_t change = up ? policy.value() : -policy.value();
    std::int64_t to = then + change;
    if (policy.type() == autoscalingv2::HPAScalingPolicyType::kPercent) {
      // The change is rounded up, so that small workloads can scale too.
      const double factor = 1 + static_cast<double>(change) / 100;
      to = up ? pods_for(factor, then)
              : static_cast<std::int64_t>(factor * static_cast<double>(then));
    }
    // "Max" selects the largest change in either direction.
    const bool higher = (select != autoscalingv2::ScalingPolicySelect::kMin) == up;
    limit = !limit ? to : higher ? std::max(*limit, to) : std::min(*limit, to);
  }
  const std::int64_t bound = limit.value_or(current);
  return up ? std::max(bound, current) : std::min(bound, current);
}

// Applies the stabilization window: recent, more conservative recommendations take precedence.
std::int64_t stabilize(autoscalingv2::HPAScalingRules up, autoscalingv2::HPAScalingRules down,
                       std::int64_t current, std::int64_t desired, const ScaleHistory& history,
                       WallTime now) {
  std::int64_t minimum = desired;
  std::int64_t maximum = desired;
  const std::chrono::seconds up_window(up.stabilization_window_seconds());
  const std::chrono::seconds down_window(
      down.has_stabilization_window_seconds() ? down.stabilization_window_seconds() : 300);
  for (const auto& e : history.recommendations) {
    if (e.at > now - up_window) minimum = std::min(minimum, e.count);
    if (e.at > now - down_window) maximum = std::max(maximum, e.count);
  }
  return std::min(std::max(current, minimum), maximum);
}

}  // namespace

Result<Recommendation> replicas_for_pods(std::span<const PodPtr> pods, Samples samples,
                                         std::int64_t replicas, const PodTarget& target,
                                         Tolerance tolerance, WallTime now) {
  if (pods.empty()) return Error{Code::invalid, kNoSelectedPods};
  const PodGroups groups = group_pods(pods, samples, target.resource, now);
  if (samples.empty()) {
    return invalid("did not receive metrics for targeted pods (pods might be unready)");
  }
  std::map<std::string, std::int64_t> requests;
  if (target.utilization) {
    for (const PodPtr& pod : pods) {
      SKIFF_TRY(requests[pod->name()], request_of(*pod, target));
    }
  }
  SKIFF_TRY(const Ratio ratio, ratio_of(samples, requests, target));
  Recommendation out{replicas, ratio.average, ratio.utilization};
  const bool scale_up_with_unready = ratio.value > 1.0 && !groups.unready.empty();
  if (!scale_up_with_unready && groups.missing.empty()) {
    if (!tolerance.allows(ratio.value)) out.replicas = pods_for(ratio.value, groups.ready);
    return out;
  }
  add_assumed_samples(samples, groups, requests, target, ratio.value);
  SKIFF_TRY(const Ratio assumed, ratio_of(samples, requests, target));
  const double adjusted = assumed.value;
  const bool reversed = (ratio.value < 1.0) != (adjusted < 1.0);
  if (tolerance.allows(adjusted) || reversed) return out;
  const std::int64_t next = pods_for(adjusted, static_cast<std::int64_t>(samples.size()));
  // Never scale against the direction of the ratio.
  if ((adjusted < 1.0) == (next < replicas)) out.replicas = next;
  return out;
}

Result<Recommendation> replicas_for_value(std::int64_t value, std::int64_t target,
                                          std::int64_t replicas, std::span<const PodPtr> pods,
                                          Tolerance tolerance) {
  const double ratio = static_cast<double>(value) / static_cast<double>(target);
  Recommendation out{replicas, value, std::nullopt};
  if (replicas == 0) {
    out.replicas = pods_for(ratio, 1);
  } else if (!tolerance.allows(ratio)) {
    if (pods.empty())
      return invalid(fmt::format("unable to calculate ready pods: {}", kNoSelectedPods));
    const auto is_ready = [](const PodPtr& pod) {
      return pod->status().phase() == "Running" && api::is_ready(*pod);
    };
    out.replicas = pods_for(ratio, std::ranges::count_if(pods, is_ready));
  }
  return out;
}

Recommendation replicas_for_average(std::int64_t value, std::int64_t target, std::int64_t replicas,
                                    Tolerance tolerance) {
  const double needed = static_cast<double>(value) / static_cast<double>(target);
  Recommendation out{replicas,
                     replicas == 0 ? value : value / replicas + (value % replicas > 0 ? 1 : 0),
                     std::nullopt};
  if (replicas == 0 || !tolerance.allows(needed / static_cast<double>(replicas))) {
    out.replicas = pods_for(needed, 1);
  }
  return out;
}

LimitedReplicas limit_scaling(autoscalingv2::HorizontalPodAutoscalerSpec spec, std::int64_t current,
                              std::int64_t desired, ScaleHistory& history, WallTime now) {
  const auto up = spec.behavior().scale_up();
  const auto down = spec.behavior().scale_down();
  // Without spec.behavior, the highest recent recommendation applies even above the current count.
  const std::int64_t preferred = spec.has_behavior() ? current : INT32_MAX;
  const std::int64_t stable = stabilize(up, down, preferred, desired, history, now);
  for (auto* list : {&history.recommendations, &history.changes}) {
    std::erase_if(*list, [&](const auto& e) { return e.at < now - 1h; });  // the longest window
  }
  history.recommendations.push_back({now, desired});
  LimitedReplicas out;
  if (stable == desired) {
    out.able_to_scale = {"AbleToScale", "True", "ReadyForNewScale",
                         "recommended size matches current size"};
  } else if (desired > stable) {
    out.able_to_scale = {"AbleToScale", "True", "ScaleUpStabilized",
                         "recent recommendations were lower than current one, applying the "
                         "lowest recent recommendation"};
  } else {
    out.able_to_scale = {"AbleToScale", "True", "ScaleDownStabilized",
                         "recent recommendations were higher than current one, applying the "
                         "highest recent recommendation"};
  }
  const std::int64_t minimum = min_replicas(spec);
  const std::int64_t maximum = spec.max_replicas();
  // Without spec.behavior, scaling up at most doubles the count, and scaling down has no rate
  // limit.
  const std::int64_t most = spec.has_behavior() ? rate_limit(up, true, current, history, now)
                                                : std::max(2 * current, kScaleUpLimitMinimum);
  const std::int64_t least =
      spec.has_behavior() ? rate_limit(down, false, current, history, now) : 0;
  out.replicas = std::max({std::min({stable, most, maximum}), least, minimum});
  const auto limited = [](std::string_view reason, std::string_view message) {
    return api::ConditionUpdate{"ScalingLimited", "True", reason, message};
  };
  if (out.replicas == stable) {
    out.scaling_limited = {"ScalingLimited", "False", "DesiredWithinRange",
                           "the desired count is within the acceptable range"};
  } else if (out.replicas < stable && most < maximum) {
    out.scaling_limited =
        limited("ScaleUpLimit",
                "the desired replica count is increasing faster than the maximum scale rate");
  } else if (out.replicas < stable) {
    out.scaling_limited = limited(
        "TooManyReplicas", "the desired replica count is more than the maximum replica count");
  } else if (least > minimum) {
    out.scaling_limited =
        limited("ScaleDownLimit",
                "the desired replica count is decreasing faster than the maximum scale rate");
  } else {
    out.scaling_limited = limited(
        "TooFewReplicas", "the desired replica count is less than the minimum replica count");
  }
  return out;
}

Tolerance tolerance_of(autoscalingv2::HorizontalPodAutoscalerSpec spec) {
  Tolerance out;
  const auto read = [](autoscalingv2::HPAScalingRules rules, double& into) {
    const auto q = api::Quantity::parse(rules.tolerance().as_string());
    if (q) into = q->as_double();
  };
  read(spec.behavior().scale_up(), out.up);
  read(spec.behavior().scale_down(), out.down);
  return out;
}

}  // namespace skiff::controllers
