#include "status_writes.hpp"

#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"

namespace skiff::scheduler {
namespace {

constexpr const char* kPreempted = "PreemptionByScheduler";

corev1::PodCondition condition_of(const PodInfo& pod, std::string_view type) {
  return api::find_condition(pod.object->status(), type);
}

// In a patch, null deletes a field. Editors cannot write it.
void delete_in_patch(api::StructEditor parent, std::string_view field) {
  parent.json().set(field, nullptr);
}

client::Write status_patch(const PodInfo& pod) {
  client::Write w;
  w.type = client::Write::Type::patch;
  w.patch_type = api::PatchType::strategic;
  w.ref = client::ref_of<corev1::Pod>().at(pod.key).sub("status");
  api::edit<corev1::Pod>(w.object).metadata().set_uid(pod.uid);
  return w;
}

api::Editor<corev1::PodStatus> status_of(client::Write& patch) {
  return api::edit<corev1::Pod>(patch.object).status();
}

client::Write condition_patch(const PodInfo& pod, const api::ConditionUpdate& update,
                              WallTime now) {
  client::Write w = status_patch(pod);
  const auto condition = status_of(w).conditions().add();
  condition.set_type(update.type).set_status(update.status);
  condition.set_reason(update.reason).set_message(update.message);
  delete_in_patch(condition, "lastProbeTime");
  condition.set_last_transition_time(
      api::transition_time(condition_of(pod, update.type).json(), update.status, format_time(now)));
  condition.set_observed_generation(pod.object->generation());
  return w;
}

void set_nominated_node(client::Write& patch, const std::string& node) {
  if (node.empty()) return delete_in_patch(status_of(patch), "nominatedNodeName");
  status_of(patch).set_nominated_node_name(node);
}

}  // namespace

client::Write binding_write(const PodInfo& pod, const std::string& node) {
  api::Document<corev1::Binding> binding;
  binding.edit().metadata().set_name(pod.key.name).set_namespace(pod.key.ns).set_uid(pod.uid);
  binding.edit().target().set_kind("Node").set_name(node);
  client::Write w;
  w.type = client::Write::Type::create;
  w.ref = client::ref_of<corev1::Pod>().at(pod.key).sub("binding");
  w.object = std::move(binding).release();
  return w;
}

std::optional<client::Write> not_scheduled_patch(const PodInfo& pod, const NotScheduled& why,
                                                 WallTime now) {
  const char* reason = why.error ? "SchedulerError" : "Unschedulable";
  const corev1::PodCondition c = condition_of(pod, "PodScheduled");
  if (c.status() == "False" && c.reason() == reason && c.message() == why.message &&
      c.observed_generation() == pod.object->generation() &&
      pod.nominated_node == why.nominated_node) {
    return std::nullopt;
  }
  client::Write w = condition_patch(pod, {"PodScheduled", "False", reason, why.message}, now);
  set_nominated_node(w, why.nominated_node);
  // A binding whose response was lost may have succeeded.
  if (why.error)
    api::edit<corev1::Pod>(w.object).metadata().set_resource_version(
        pod.object->resource_version());
  return w;
}

client::Write nomination_patch(const PodInfo& pod, const std::string& node) {
  client::Write w = status_patch(pod);
  set_nominated_node(w, node);
  return w;
}

client::Write disruption_target_patch(const PodInfo& pod, const std::string& scheduler,
                                      WallTime now) {
  const std::string message = scheduler + ": preempting to accommodate a higher priority pod";
  return condition_patch(pod, {"DisruptionTarget", "True", kPreempted, message}, now);
}

client::Write delete_write(const PodInfo& pod) {
  client::Write w;
  w.type = client::Write::Type::remove;
  w.ref = client::ref_of<corev1::Pod>().at(pod.key);
  w.delete_options.uid = pod.uid;
  return w;
}

bool was_preempted(const PodInfo& pod) {
  const corev1::PodCondition condition = condition_of(pod, "DisruptionTarget");
  return condition.status() == "True" && condition.reason() == kPreempted;
}

}  // namespace skiff::scheduler
