#include "node/node_plan.hpp"
#include "skiff/api/helpers/scheduling.hpp"

namespace skiff::controllers {
namespace {

using corev1::TaintEffect;

constexpr const char* kUnschedulable = "node.kubernetes.io/unschedulable";

// The NoSchedule taint that a condition with this status stands for.
struct ConditionTaint {
  const char* condition;
  const char* status;
  const char* taint;
};
constexpr ConditionTaint kConditionTaints[] = {
    {"Ready", "False", kNotReady},
    {"Ready", "Unknown", kUnreachable},
    {"MemoryPressure", "True", "node.kubernetes.io/memory-pressure"},
    {"DiskPressure", "True", "node.kubernetes.io/disk-pressure"},
    {"PIDPressure", "True", "node.kubernetes.io/pid-pressure"},
    {"NetworkUnavailable", "True", "node.kubernetes.io/network-unavailable"},
};

// The conditions that become Unknown when a kubelet stops reporting.
constexpr const char* kReported[] = {"Ready", "MemoryPressure", "DiskPressure", "PIDPressure"};

auto is_taint(std::string_view key, TaintEffect::Constant effect) {
  return [=](corev1::Taint taint) { return taint.key() == key && taint.effect() == effect; };
}

bool has_eviction_taint(corev1::Node node) {
  return std::ranges::any_of(node.spec().taints(), is_taint(kNotReady, TaintEffect::kNoExecute)) ||
         std::ranges::any_of(node.spec().taints(), is_taint(kUnreachable, TaintEffect::kNoExecute));
}

}  // namespace

const api::String& node_readiness(corev1::Node node) {
  return api::find_condition(node.status(), "Ready").status();
}

Document<corev1::NodeStatus> unknown_status(corev1::Node node, WallTime now) {
  Document status(node.status());
  for (const char* type : kReported) {
    const corev1::NodeCondition present = api::find_condition(node.status(), type);
    if (present.status() == "Unknown") continue;
    Document<corev1::NodeCondition> unknown;
    unknown.edit()
        .set_type(type)
        .set_status("Unknown")
        .set_last_transition_time(format_time(now))
        .set_reason(present.is_set() ? "NodeStatusUnknown" : "NodeStatusNeverUpdated")
        .set_message(present.is_set() ? "Kubelet stopped posting node status."
                                      : "Kubelet never posted node status.")
        .set_last_heartbeat_time(present.last_heartbeat_time().empty()
                                     ? node.metadata().creation_timestamp()
                                     : present.last_heartbeat_time());
    set_condition(status.edit(), std::move(unknown));
  }
  return status;
}

bool wants_eviction_taint(corev1::Node node) {
  const auto& ready = node_readiness(node);
  return (ready == "False" || ready == "Unknown") && !has_eviction_taint(node);
}

Document<corev1::NodeSpec> tainted_spec(corev1::Node node, bool evict, WallTime now) {
  Document spec(node.spec());
  const auto taints = spec.edit().taints();
  const auto set_taint = [&](const char* key, TaintEffect::Constant effect, bool desired) {
    if (!desired) {
      taints.erase_if(is_taint(key, effect));
    } else if (!taints.find_if(is_taint(key, effect))) {
      taints.add().set_key(key).set_effect(effect).set_time_added(format_time(now));
    }
  };
  for (const ConditionTaint& c : kConditionTaints) {
    set_taint(c.taint, TaintEffect::kNoSchedule,
              api::find_condition(node.status(), c.condition).status() == c.status);
  }
  set_taint(kUnschedulable, TaintEffect::kNoSchedule, node.spec().unschedulable());
  // A node that turns from not ready to unreachable keeps being evicted without a new permit.
  evict = evict || has_eviction_taint(node);
  set_taint(kNotReady, TaintEffect::kNoExecute, evict && node_readiness(node) == "False");
  set_taint(kUnreachable, TaintEffect::kNoExecute, evict && node_readiness(node) == "Unknown");
  return spec;
}

void remove_eviction_taints(Document<corev1::NodeSpec>& spec) {
  for (const char* key : {kNotReady, kUnreachable}) {
    spec.edit().taints().erase_if(is_taint(key, TaintEffect::kNoExecute));
  }
}

ZoneState zone_state(std::size_t ready, std::size_t not_ready) {
  if (ready == 0 && not_ready > 0) return ZoneState::full;
  // Upstream's threshold: 55 percent of the zone, and more than two nodes.
  if (not_ready > 2 && not_ready * 100 >= (ready + not_ready) * 55) return ZoneState::partial;
  return ZoneState::normal;
}

std::optional<Duration> eviction_delay(corev1::Pod pod, ListView<corev1::Taint> taints) {
  std::optional<std::int64_t> seconds;
  for (const corev1::Taint taint : taints) {
    if (taint.effect() != TaintEffect::kNoExecute) continue;
    const corev1::Toleration used = pod.spec().tolerations().find_if(
        [&](corev1::Toleration t) { return api::tolerates(t.json(), taint.json()); });
    if (!used.is_set()) return Duration{};
    if (!used.has_toleration_seconds()) continue;
    keep_earliest(seconds, std::max<std::int64_t>(0, used.toleration_seconds()));
  }
  if (!seconds) return std::nullopt;
  return clamped_seconds(*seconds);
}

}  // namespace skiff::controllers
